systems: tests.planted_mistakes.64_resigning_leader_truncates:ResigningLeaderTruncates
workloads: register
cluster: simulated
replicas: 3
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: a new leader resigns before it has committed its no-op
  operations:
    - {at_seconds: 0.5, process: 1, replica: n1, f: write, key: x, value: 1}
    - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: 2}
    - {at_seconds: 8, process: 2, replica: n2, f: read, key: x}
    - {at_seconds: 8, process: 3, replica: n3, f: read, key: x}
  faults:
    - {fault: kill, options: {target: n1}, at_seconds: 1.01, until_seconds: 10}
    - {fault: partition, options: {shape: isolate, target: n2}, at_seconds: 2.4, until_seconds: 4}
  messages:
    n1->n3 append @1: lost
    n2->n3 append 1: lost
    n2->n3 append 2: lost
    n2->n3 append 3: lost
