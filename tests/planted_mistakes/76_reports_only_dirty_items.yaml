systems:
  - "tests.planted_mistakes.76_reports_only_dirty_items:ReportsOnlyDirtyItems": {cache: write-back}
workloads: list-append
cluster: simulated
replicas: 3
duration_seconds: 7
clients: {attempts: 1, mode: pinned}
scenario:
  name: the server crashes while a released item is in flight
  operations:
    - {at_seconds: 1, process: 2, replica: n2, f: transaction, key: "", value: [[append, x, 1]], outcome: ok}
    - {at_seconds: 1.5, process: 2, replica: n2, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
    - {at_seconds: 2, process: 3, replica: n3, f: transaction, key: "", value: [[r, x, null]]}
    - {at_seconds: 6, process: 3, replica: n3, f: transaction, key: "", value: [[append, x, 2]], outcome: ok}
    - {at_seconds: 6.5, process: 3, replica: n3, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
  faults:
    - {fault: kill, options: {target: n1}, at_seconds: 2.02, until_seconds: 2.5}
  messages:
    "n2->n1 released 1": late 50
