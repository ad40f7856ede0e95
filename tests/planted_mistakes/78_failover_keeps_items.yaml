# With locking, the stale copy also causes a lost update. With the default options, it causes only stale reads.
systems:
  - "tests.planted_mistakes.78_failover_keeps_items:FailoverKeepsItems": {concurrency: locking}
workloads: list-append
cluster: simulated
replicas: 3
duration_seconds: 10
clients: {attempts: 1, mode: pinned}
scenario:
  name: the server restarts while an evicted cache is cut off
  operations:
    - {at_seconds: 1, process: 3, replica: n3, f: transaction, key: "", value: [[append, x, 1]], outcome: ok}
    - {at_seconds: 4, process: 2, replica: n2, f: transaction, key: "", value: [[append, x, 2]], outcome: ok}
    - {at_seconds: 4.2, process: 2, replica: n2, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
    - {at_seconds: 8.5, process: 3, replica: n3, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
    - {at_seconds: 9, process: 3, replica: n3, f: transaction, key: "", value: [[r, x, null], [append, x, 3]], outcome: ok}
    - {at_seconds: 9.5, process: 3, replica: n3, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
  faults:
    - {fault: partition, options: {shape: isolate, target: n3}, at_seconds: 1.5, until_seconds: 5}
    - {fault: kill, options: {target: n1}, at_seconds: 4.5, until_seconds: 5.2}
