systems:
  "tests.planted_mistakes.63_lock_timeouts_not_logged:LockTimeoutsNotLogged": {groups: multi-paxos}
workloads: list-append
cluster: simulated
replicas: {map: 3, group 1: 3, group 2: 3}
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: a copy of a rejected command arrives after the lock is released
  operations:
    - {at_seconds: 1, process: 1, replica: n2, f: transaction, key: "", value: [[append, a, 1], [append, b, 1]]}
    - {at_seconds: 1.1, process: 2, replica: n3, f: transaction, key: "", value: [[append, a, 2]]}
    - {at_seconds: 5, process: 3, replica: n2, f: transaction, key: "", value: [[r, a, null], [r, b, null]]}
  faults:
    - {fault: pause, options: {target: n7}, at_seconds: 0.9, until_seconds: 2}
    - {fault: pause, options: {target: n8}, at_seconds: 0.9, until_seconds: 2}
  messages:
    n3->n4 run 1: duplicated 2500
