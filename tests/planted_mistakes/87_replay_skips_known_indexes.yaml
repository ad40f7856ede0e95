systems: tests.planted_mistakes.87_replay_skips_known_indexes:ReplaySkipsKnownIndexes
workloads: register
cluster: simulated
replicas: 3
duration_seconds: 9
clients: {attempts: 1, mode: pinned, timeout_seconds: 5}
scenario:
  name: a deposed leader restarts after its log was repaired, and leads again
  operations:
    - {at_seconds: 0.5, process: 1, replica: n1, f: write, key: x, value: 1, outcome: ok}
    - {at_seconds: 1.01, process: 1, replica: n1, f: write, key: x, value: 2, outcome: fail}
    - {at_seconds: 4.1, process: 2, replica: n2, f: write, key: y, value: 1, outcome: ok}
    - {at_seconds: 8, process: 1, replica: n1, f: read, key: x, outcome: ok}
  faults:
    - {fault: partition, options: {shape: isolate, target: n1}, at_seconds: 1, until_seconds: 3}
    - {fault: kill, options: {target: n3}, at_seconds: 4, until_seconds: 5}
    - {fault: kill, options: {target: n1}, at_seconds: 4.5, until_seconds: 5}
    - {fault: kill, options: {target: n2}, at_seconds: 4.5, until_seconds: 8.5}
