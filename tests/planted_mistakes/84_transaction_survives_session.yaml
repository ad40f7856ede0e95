systems:
  - "tests.planted_mistakes.84_transaction_survives_session:TransactionSurvivesSession": {concurrency: locking}
workloads: list-append
cluster: simulated
replicas: 3
duration_seconds: 7
clients: {attempts: 1, mode: pinned}
scenario:
  name: a partition heals while an evicted cache waits for its second lock
  operations:
    - {at_seconds: 1, process: 3, replica: n3, f: transaction, key: "", value: [[append, x, 1]], outcome: ok}
    - {at_seconds: 4, process: 2, replica: n2, f: transaction, key: "", value: [[append, x, 2]], outcome: ok}
    - {at_seconds: 4.5, process: 3, replica: n3, f: transaction, key: "", value: [[append, x, 3], [append, y, 1]], outcome: ok}
    - {at_seconds: 6, process: 2, replica: n2, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
  faults:
    - {fault: partition, options: {shape: isolate, target: n3}, at_seconds: 1.5, until_seconds: 4.8}
