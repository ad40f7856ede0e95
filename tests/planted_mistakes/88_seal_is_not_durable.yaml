systems:
  - "tests.planted_mistakes.88_seal_is_not_durable:SealIsNotDurable": {cache: write-back, client_log: replicated}
workloads: list-append
cluster: simulated
replicas: 3
duration_seconds: 8
clients: {attempts: 1, mode: pinned}
scenario:
  name: a replica restarts after a seal, and then receives an entry from the owner
  operations:
    - {at_seconds: 1, process: 3, replica: n3, f: transaction, key: "", value: [[append, x, 1]], outcome: ok}
    - {at_seconds: 3, process: 3, replica: n3, f: transaction, key: "", value: [[append, x, 2], [r, x, null]]}
    - {at_seconds: 6.5, process: 2, replica: n2, f: transaction, key: "", value: [[append, x, 3]], outcome: ok}
    - {at_seconds: 7, process: 2, replica: n2, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
  faults:
    - {fault: partition, options: {shape: isolate, target: n3}, at_seconds: 2, until_seconds: 4.1}
    - {fault: partition, options: {from: n1, to: n3}, at_seconds: 4.05, until_seconds: 5}
    - {fault: kill, options: {target: n2}, at_seconds: 4, until_seconds: 4.1}
