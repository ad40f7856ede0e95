systems: tests.planted_mistakes.83_replays_last_numbered_write:ReplaysLastNumberedWrite
workloads: {register: {cas: 0}}
cluster: simulated
replicas: 3
duration_seconds: 5
clients: {attempts: 1, mode: pinned}
scenario:
  name: a replica restarts and forms a quorum with a replica that missed a write
  operations:
    - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: 1, outcome: ok}
    - {at_seconds: 1.1, process: 1, replica: n1, f: write, key: y, value: 1, outcome: ok}
    - {at_seconds: 1.2, process: 1, replica: n1, f: write, key: y, value: 2, outcome: ok}
    - {at_seconds: 1.3, process: 1, replica: n1, f: write, key: y, value: 3, outcome: ok}
    - {at_seconds: 1.4, process: 1, replica: n1, f: write, key: y, value: 4, outcome: ok}
    - {at_seconds: 4, process: 3, replica: n3, f: read, key: x, outcome: ok}
  faults:
    - {fault: kill, options: {target: n2}, at_seconds: 2, until_seconds: 2.5}
    - {fault: kill, options: {target: n1}, at_seconds: 3, until_seconds: 4.5}
  messages:
    "n2->n3 store 1": lost
