systems:
  "tests.planted_mistakes.61_moves_ignore_read_locks:MovesIgnoreReadLocks": {groups: multi-paxos, move_seconds: 3, ranges: {group 1: [27, 27], group 2: [41, 41]}, retry_seconds: 2}
workloads: list-append
cluster: simulated
replicas: {map: 3, group 1: 3, group 2: 3}
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: a key moves between the two reads of a transaction
  operations:
    - {at_seconds: 2.2, process: 1, replica: n2, f: transaction, key: "", value: [[r, a, null], [r, b, null]]}
    - {at_seconds: 3.2, process: 2, replica: n3, f: transaction, key: "", value: [[append, a, 1], [append, b, 1]]}
    - {at_seconds: 5, process: 3, replica: n5, f: transaction, key: "", value: [[r, a, null], [r, b, null]]}
  messages:
    n4->n7 lock 1: late 1500
