systems: tests.planted_mistakes.62_leaving_leader_counts_itself:LeavingLeaderCountsItself
workloads: register
cluster: simulated
replicas: {server: 3, spare: 2}
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: the last write of a leaving leader reaches one of three members
  operations:
    - {at_seconds: 0.5, process: 1, replica: n1, f: write, key: x, value: 1}
    - {at_seconds: 3.01, process: 1, replica: n1, f: write, key: x, value: 2}
    - {at_seconds: 6, process: 2, replica: n3, f: read, key: x}
    - {at_seconds: 6, process: 3, replica: n4, f: read, key: x}
  faults:
    - {fault: join, options: {target: n4}, at_seconds: 1, until_seconds: 9}
    - {fault: leave, options: {target: n1}, at_seconds: 3, until_seconds: 8}
    - {fault: partition, options: {shape: isolate, target: n2}, at_seconds: 3.3, until_seconds: 7}
  messages:
    n1->n3 append @3.01: lost
    n1->n4 append @3.01: lost
