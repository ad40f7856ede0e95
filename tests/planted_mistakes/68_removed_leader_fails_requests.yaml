systems: tests.planted_mistakes.68_removed_leader_fails_requests:RemovedLeaderFailsRequests
workloads: register
cluster: simulated
replicas: {server: 3, spare: 2}
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: a write is uncommitted when the removed leader steps down
  operations:
    - {at_seconds: 0.5, process: 1, replica: n1, f: write, key: x, value: 1}
    - {at_seconds: 3.01, process: 1, replica: n1, f: write, key: x, value: 2}
    - {at_seconds: 6, process: 2, replica: n2, f: read, key: x}
    - {at_seconds: 6, process: 3, replica: n3, f: read, key: x}
  faults:
    - {fault: leave, options: {target: n1}, at_seconds: 3, until_seconds: 8}
  messages:
    n2->n1 appended @3.01: late 300
