systems:
  "tests.planted_mistakes.69_state_installed_again:StateInstalledAgain": {groups: primary-backup}
workloads: list-append
cluster: simulated
replicas: {map: 3, group 1: 3, group 2: 3}
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: a copy of a state transfer arrives before the primary crashes
  operations:
    - {at_seconds: 1.5, process: 1, replica: n2, f: transaction, key: "", value: [[append, a, 1]]}
    - {at_seconds: 7, process: 2, replica: n3, f: transaction, key: "", value: [[append, a, 2], [r, a, null]]}
    - {at_seconds: 8, process: 2, replica: n3, f: transaction, key: "", value: [[r, a, null]]}
  faults:
    - {fault: kill, options: {target: n4}, at_seconds: 4, until_seconds: 9}
  messages:
    n4->n5 state 1: duplicated 2500
