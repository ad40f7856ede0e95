systems: tests.planted_mistakes.70_removed_voter_skips_log_check:RemovedVoterSkipsLogCheck
workloads: register
cluster: simulated
replicas: {server: 3, spare: 2}
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: the leader crashes while only the leaving replica knows of the removal
  operations:
    - {at_seconds: 0.5, process: 1, replica: n1, f: write, key: x, value: 1}
    - {at_seconds: 2.95, process: 1, replica: n1, f: write, key: x, value: 2}
    - {at_seconds: 4.05, process: 2, replica: n2, f: read, key: x}
  faults:
    - {fault: leave, options: {target: n3}, at_seconds: 3, until_seconds: 9}
    - {fault: kill, options: {target: n1}, at_seconds: 3.05, until_seconds: 10}
  messages:
    n1->n2 append @2.95: lost
    n1->n2 append @3: lost
