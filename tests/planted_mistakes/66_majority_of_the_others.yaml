systems: tests.planted_mistakes.66_majority_of_the_others:MajorityOfTheOthers
workloads: register
cluster: simulated
replicas: {server: 3, spare: 2}
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: a cluster that has grown is split into halves
  operations:
    - {at_seconds: 0.5, process: 1, replica: n1, f: write, key: x, value: 1}
    - {at_seconds: 3.05, process: 1, replica: n1, f: write, key: x, value: 2}
    - {at_seconds: 6, process: 2, replica: n3, f: read, key: x}
    - {at_seconds: 6, process: 3, replica: n4, f: read, key: x}
  faults:
    - {fault: join, options: {target: n4}, at_seconds: 1, until_seconds: 9}
    - {fault: partition, options: {shape: halves}, at_seconds: 3, until_seconds: 7}
