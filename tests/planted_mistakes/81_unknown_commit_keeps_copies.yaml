# With locking, the stale copy also causes a lost update. With the default options, it causes only stale reads.
systems:
  - "tests.planted_mistakes.81_unknown_commit_keeps_copies:UnknownCommitKeepsCopies": {concurrency: locking}
workloads: list-append
cluster: simulated
replicas: 3
duration_seconds: 7
clients: {attempts: 1, mode: pinned}
scenario:
  name: the server crashes before it confirms a commit
  operations:
    - {at_seconds: 1, process: 3, replica: n3, f: transaction, key: "", value: [[append, x, 1]], outcome: ok}
    - {at_seconds: 2, process: 3, replica: n3, f: transaction, key: "", value: [[append, x, 2]], outcome: info}
    - {at_seconds: 5, process: 2, replica: n2, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
    - {at_seconds: 5.3, process: 4, replica: n3, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
    - {at_seconds: 5.6, process: 4, replica: n3, f: transaction, key: "", value: [[r, x, null], [append, x, 3]], outcome: ok}
    - {at_seconds: 6, process: 2, replica: n2, f: transaction, key: "", value: [[r, x, null]], outcome: ok}
  faults:
    - {fault: kill, options: {target: n1}, at_seconds: 2.05, until_seconds: 6.5}
  messages:
    "n1->n3 committed 2": lost
