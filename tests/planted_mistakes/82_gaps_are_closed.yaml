systems: tests.planted_mistakes.82_gaps_are_closed:ClosesGaps
workloads: register
cluster: simulated
replicas: 3
duration_seconds: 7
clients: {attempts: 1, mode: pinned}
scenario:
  name: a leader is cut off after only the second of two slots was chosen
  operations:
    - {at_seconds: 1, process: 1, replica: n1, f: write, key: y, value: 1}
    - {at_seconds: 1.01, process: 4, replica: n1, f: write, key: z, value: 1}
    - {at_seconds: 2.8, process: 2, replica: n2, f: write, key: x, value: 2, outcome: ok}
    - {at_seconds: 3, process: 2, replica: n2, f: read, key: x, outcome: ok}
    - {at_seconds: 6, process: 5, replica: n1, f: read, key: x, outcome: ok}
  faults:
    - {fault: partition, options: {shape: isolate, target: n1}, at_seconds: 1.05, until_seconds: 4}
  messages:
    "n1->n2 accept 1": lost
    "n1->n3 accept 1": lost
