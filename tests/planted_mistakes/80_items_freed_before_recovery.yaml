systems:
  - "tests.planted_mistakes.80_items_freed_before_recovery:FreesItemsBeforeRecovery": {cache: write-back}
workloads: list-append
cluster: simulated
replicas: 3
duration_seconds: 8
clients: {attempts: 1, mode: pinned}
scenario:
  name: an owner is down for longer than its lease
  operations:
    - {at_seconds: 1, process: 3, replica: n3, f: transaction, key: "", value: [[append, x, 1]], outcome: ok}
    - {at_seconds: 1.2, process: 3, replica: n3, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
    - {at_seconds: 4, process: 2, replica: n2, f: transaction, key: "", value: [[append, x, 2], [r, x, null]]}
    - {at_seconds: 7, process: 2, replica: n2, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
  faults:
    - {fault: kill, options: {target: n3}, at_seconds: 1.5, until_seconds: 5.5}
