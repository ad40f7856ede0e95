systems:
  "tests.planted_mistakes.75_own_client_entries_win:OwnClientEntriesWin": {groups: multi-paxos, move_seconds: 3, ranges: {group 1: [27, 27], group 2: [41, 41]}}
workloads: list-append
cluster: simulated
replicas: {map: 3, group 1: 3, group 2: 3}
duration_seconds: 10
clients: {attempts: 3, timeout_seconds: 2}
scenario:
  name: a client retries a request after its key has moved
  operations:
    - {at_seconds: 1, process: 1, replica: n2, f: transaction, key: "", value: [[append, b, 1]]}
    - {at_seconds: 2, process: 1, replica: n2, f: transaction, key: "", value: [[append, a, 1]]}
    - {at_seconds: 5, process: 2, replica: n3, f: transaction, key: "", value: [[r, a, null], [r, b, null]]}
  faults:
    - {fault: pause, options: {target: n2}, at_seconds: 2.1, until_seconds: 6}
  messages:
    n4->n2 answer 1: lost
