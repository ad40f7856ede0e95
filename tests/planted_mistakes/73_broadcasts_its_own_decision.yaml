systems:
  "tests.planted_mistakes.73_broadcasts_its_own_decision:BroadcastsItsOwnDecision": {groups: multi-paxos, vote_seconds: 0.2}
workloads: list-append
cluster: simulated
replicas: {map: 3, group 1: 3, group 2: 3}
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: a new leader gets a yes vote before it applies an inherited abort
  operations:
    - {at_seconds: 1, process: 1, replica: n2, f: transaction, key: "", value: [[append, a, 1], [append, b, 1]]}
    - {at_seconds: 5, process: 2, replica: n3, f: transaction, key: "", value: [[r, a, null], [r, b, null]]}
  faults:
    - {fault: kill, options: {target: n4}, at_seconds: 1.4, until_seconds: 9}
  messages:
    n7->n4 answer 1: lost
    n5->n4 accepted @1.1: lost
    n6->n4 accepted @1.1: lost
    n6->n5 accepted 1: late 100
