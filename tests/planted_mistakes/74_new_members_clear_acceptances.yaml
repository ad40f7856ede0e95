systems: tests.planted_mistakes.74_new_members_clear_acceptances:NewMembersClearAcceptances
workloads: register
cluster: simulated
replicas: {server: 3, spare: 2}
duration_seconds: 10
clients: {attempts: 1, mode: pinned, timeout_seconds: 6}
scenario:
  name: a member accepts a write before it learns of the preceding change
  operations:
    - {at_seconds: 0.5, process: 1, replica: n1, f: write, key: x, value: 1}
    - {at_seconds: 3.02, process: 1, replica: n1, f: write, key: x, value: 2}
    - {at_seconds: 6, process: 2, replica: n2, f: read, key: x}
  faults:
    - {fault: join, options: {target: n4}, at_seconds: 1, until_seconds: 3}
    - {fault: kill, options: {target: n1}, at_seconds: 3.03, until_seconds: 10}
  messages:
    n1->n2 commit @3: lost
    n1->n2 heartbeat @3: lost
    n1->n3 accept @3.02: lost
    n1->n2 decrees @3: lost
    n1->n3 commit @3.02: lost
    n1->n2 commit @3.02: lost
    n1->n4 commit @3.02: lost
    n1->n5 commit @3.02: lost
