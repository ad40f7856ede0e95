systems:
  "tests.planted_mistakes.67_command_ids_start_again:CommandIdsStartAgain": {groups: multi-paxos}
workloads: list-append
cluster: simulated
replicas: {map: 3, group 1: 3, group 2: 3}
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: a response reaches a replica after its restart
  operations:
    - {at_seconds: 1, process: 1, replica: n2, f: transaction, key: "", value: [[r, a, null]]}
    - {at_seconds: 1.5, process: 3, replica: n3, f: transaction, key: "", value: [[append, a, 1]]}
    - {at_seconds: 1.6, process: 2, replica: n2, f: transaction, key: "", value: [[r, a, null]]}
  faults:
    - {fault: kill, options: {target: n2}, at_seconds: 1.1, until_seconds: 1.3}
  messages:
    n4->n2 answer 1: late 250
    n2->n4 read @1.6: lost
    n4->n5 accept 1: lost
    n4->n6 accept 1: lost
