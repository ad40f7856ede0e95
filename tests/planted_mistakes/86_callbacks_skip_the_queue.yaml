# With locking, the stale copy also causes a lost update. With the default options, it causes only stale reads.
systems:
  - "tests.planted_mistakes.86_callbacks_skip_the_queue:CallbacksSkipTheQueue": {concurrency: locking}
workloads: list-append
cluster: simulated
replicas: 3
duration_seconds: 4
clients: {attempts: 1, mode: pinned}
scenario:
  name: a callback overtakes a grant
  operations:
    - {at_seconds: 1, process: 2, replica: n2, f: transaction, key: "", value: [[append, x, 1]], outcome: ok}
    - {at_seconds: 2, process: 3, replica: n3, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
    - {at_seconds: 2.03, process: 2, replica: n2, f: transaction, key: "", value: [[append, x, 2]], outcome: ok}
    - {at_seconds: 2.5, process: 2, replica: n2, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
    - {at_seconds: 2.8, process: 3, replica: n3, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
    - {at_seconds: 3, process: 3, replica: n3, f: transaction, key: "", value: [[r, x, null], [append, x, 3]], outcome: ok}
    - {at_seconds: 3.5, process: 2, replica: n2, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
  messages:
    "n1->n3 grant 1": late 150
