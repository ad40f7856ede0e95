systems:
  "tests.planted_mistakes.65_repeated_give_reads_again:RepeatedGiveReadsAgain": {groups: multi-paxos, move_seconds: 3, ranges: {group 1: [27, 27], group 2: [41, 41]}}
workloads: list-append
cluster: simulated
replicas: {map: 3, group 1: 3, group 2: 3}
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: the response to give is lost
  operations:
    - {at_seconds: 1, process: 1, replica: n2, f: transaction, key: "", value: [[append, a, 1]]}
    - {at_seconds: 4.5, process: 2, replica: n3, f: transaction, key: "", value: [[append, a, 2], [r, a, null]]}
    - {at_seconds: 5, process: 2, replica: n3, f: transaction, key: "", value: [[r, a, null]]}
  messages:
    n4->n1 answer 1: lost
