systems:
  "tests.planted_mistakes.71_take_checks_ownership:TakeChecksOwnership": {groups: multi-paxos, move_seconds: 2, ranges: {group 1: [27, 27]}}
workloads: list-append
cluster: simulated
replicas: {map: 3, group 1: 3, group 2: 3}
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: a copy of take arrives after the range has moved back
  operations:
    - {at_seconds: 1, process: 1, replica: n3, f: transaction, key: "", value: [[append, a, 1]]}
    - {at_seconds: 2.5, process: 2, replica: n2, f: transaction, key: "", value: [[append, a, 2]]}
    - {at_seconds: 4.8, process: 2, replica: n2, f: transaction, key: "", value: [[append, a, 3], [r, a, null]]}
    - {at_seconds: 5, process: 1, replica: n3, f: transaction, key: "", value: [[r, a, null]]}
  messages:
    n1->n7 take 1: duplicated 2300
