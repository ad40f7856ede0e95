name: explore-bugs
description: "For `rashomon explore`: seeded bugs in Multi-Paxos. The search finds each bug within a minute on one core."

cluster: simulated
replicas: 5
clients: {concurrency: 6, rate_per_second: 60}
duration_seconds: 15
expect: violation
faults:
  everything:
    - partition
    - latency
    - slow
    - reset
    - kill
    - pause
    - clock
    - message-loss
    - duplicate
    - reorder
    - disk-slow
    - disk-full
    - sync-fails

cases:
  - systems:
      - multi-paxos: {bugs: [promise-not-persisted]}
      - multi-paxos: {bugs: [accepted-not-persisted]}
      - multi-paxos: {bugs: [majority-off-by-one]}
      - multi-paxos: {bugs: [new-leader-ignores-accepted]}
      - multi-paxos: {bugs: [lowest-ballot-wins]}
      - multi-paxos: {bugs: [same-ballot-twice]}
      - multi-paxos: {bugs: [replies-before-commit]}
      - multi-paxos: {bugs: [local-reads]}
      - multi-paxos: {bugs: [leader-reads-locally]}
      - multi-paxos: {bugs: [retries-applied-twice]}
      - multi-paxos: {bugs: [gap-skipped]}
      - multi-paxos: {bugs: [snapshot-without-clients]}
      - multi-paxos: {bugs: [replies-before-sync]}
      - multi-paxos: {bugs: [sync-skipped]}
