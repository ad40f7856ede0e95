systems:
  - "tests.planted_mistakes.90_restart_frees_items:RestartFreesItems": {cache: write-back}
workloads: list-append
cluster: simulated
replicas: 3
duration_seconds: 5
clients: {attempts: 1, mode: pinned}
scenario:
  name: an owner restarts within its lease, and its report is lost
  operations:
    - {at_seconds: 1, process: 3, replica: n3, f: transaction, key: "", value: [[append, x, 1]], outcome: ok}
    - {at_seconds: 1.5, process: 3, replica: n3, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
    - {at_seconds: 2.3, process: 2, replica: n2, f: transaction, key: "", value: [[append, x, 2], [r, x, null]], outcome: ok}
    - {at_seconds: 4, process: 2, replica: n2, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
  faults:
    - {fault: kill, options: {target: n3}, at_seconds: 2, until_seconds: 2.2}
  messages:
    "n3->n1 holds @2.2": lost
