systems: tests.planted_mistakes.85_candidate_ignores_own_grant:IgnoresOwnGrant
workloads: register
cluster: simulated
replicas: 3
duration_seconds: 6
clients: {attempts: 1, mode: pinned}
scenario:
  name: the primary loses contact with its backups one after the other
  operations:
    - {at_seconds: 0.5, process: 1, replica: n1, f: write, key: x, value: 1, outcome: ok}
    - {at_seconds: 3.82, process: 3, replica: n3, f: write, key: x, value: 2}
    - {at_seconds: 3.86, process: 1, replica: n1, f: read, key: x, outcome: ok}
  faults:
    - {fault: partition, options: {shape: isolate, target: n2}, at_seconds: 1, until_seconds: 3.01}
    - {fault: partition, options: {shape: isolate, target: n1}, at_seconds: 3, until_seconds: 5}
