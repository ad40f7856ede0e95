systems:
  "tests.planted_mistakes.72_empty_log_has_term_zero:EmptyLogHasTermZero": {snapshot_every: 3}
workloads: register
cluster: simulated
replicas: 3
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: a replica restarts from a snapshot and votes for a lagging candidate
  operations:
    - {at_seconds: 0.5, process: 1, replica: n1, f: write, key: x, value: 1}
    - {at_seconds: 1.5, process: 1, replica: n1, f: write, key: x, value: 2}
    - {at_seconds: 6, process: 2, replica: n2, f: read, key: x}
    - {at_seconds: 6, process: 3, replica: n3, f: read, key: x}
  faults:
    - {fault: partition, options: {shape: isolate, target: n3}, at_seconds: 1, until_seconds: 2.5}
    - {fault: kill, options: {target: n1}, at_seconds: 2, until_seconds: 10}
    - {fault: kill, options: {target: n2}, at_seconds: 2, until_seconds: 2.3}
