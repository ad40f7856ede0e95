systems: tests.planted_mistakes.89_catches_up_by_heartbeats:CatchesUpByHeartbeats
workloads: register
cluster: simulated
replicas: 3
duration_seconds: 6
clients: {attempts: 1, mode: pinned}
scenario:
  name: a returning replica misses the last slot before its election
  operations:
    - {at_seconds: 0.5, process: 1, replica: n1, f: write, key: x, value: 1, outcome: ok}
    - {at_seconds: 3.29, process: 2, replica: n2, f: write, key: x, value: 2, outcome: ok}
    - {at_seconds: 3.32, process: 1, replica: n1, f: read, key: x, outcome: ok}
  faults:
    - {fault: kill, options: {target: n1}, at_seconds: 1, until_seconds: 3}
  messages:
    "n2->n1 accept @3.29": lost
    "n2->n1 commit @3.29": lost
