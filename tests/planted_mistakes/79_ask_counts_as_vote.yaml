systems: tests.planted_mistakes.79_ask_counts_as_vote:AskCountsAsVote
workloads: register
cluster: simulated
replicas: 3
duration_seconds: 3
clients: {attempts: 1, mode: pinned}
scenario:
  name: a replica misses a decision and the next prepare
  operations:
    - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: 1, outcome: ok}
    - {at_seconds: 1.01, process: 4, replica: n1, f: write, key: x, value: 2, outcome: ok}
    - {at_seconds: 2, process: 2, replica: n2, f: read, key: x, outcome: ok}
  messages:
    "n1->n2 decide 1": lost
    "n1->n2 prepare 2": lost
    "n1->n2 prepare 3": lost
