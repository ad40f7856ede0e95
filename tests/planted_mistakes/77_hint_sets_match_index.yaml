systems: tests.planted_mistakes.77_hint_sets_match_index:HintSetsMatchIndex
workloads: register
cluster: simulated
replicas: 3
duration_seconds: 9
clients: {attempts: 1, mode: pinned, timeout_seconds: 7}
scenario:
  name: a leader with an uncommitted entry returns two elections later
  operations:
    - {at_seconds: 0.5, process: 1, replica: n1, f: write, key: x, value: 1, outcome: ok}
    - {at_seconds: 1.01, process: 1, replica: n1, f: write, key: x, value: 2}
    - {at_seconds: 3, process: 2, replica: n2, f: write, key: y, value: 1}
    - {at_seconds: 3, process: 3, replica: n3, f: write, key: y, value: 2}
    - {at_seconds: 8, process: 2, replica: n2, f: read, key: x}
    - {at_seconds: 8, process: 3, replica: n3, f: read, key: x}
  faults:
    - {fault: partition, options: {shape: isolate, target: n1}, at_seconds: 1, until_seconds: 6}
    - {fault: kill, options: {target: leader}, at_seconds: 3.5, until_seconds: 3.8}
