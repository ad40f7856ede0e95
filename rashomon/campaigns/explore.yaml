name: explore
description: "For `rashomon explore`: the linearizable protocols, each under all faults that it promises to tolerate."

cluster: simulated
replicas: 5
clients: {concurrency: 6, rate_per_second: 60}
duration_seconds: 15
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
  # These protocols are linearizable under every fault except a lost disk.
  - systems: [multi-paxos, raft]

  # Single-decree Paxos tolerates the same faults, but decides only one value per key.
  - systems: paxos
    workloads: write-once

  # Quorum replication tolerates the same faults. It does not support compare-and-set, which requires consensus.
  - systems: quorum
    workloads: {register: {cas: 0}}

  # Leases tolerate the same faults except clock jumps. Clocks may only drift, and by less than `max_drift`.
  - systems: {leased-primary: {max_drift: 0.3}}
    faults:
      everything but clocks:
        - partition
        - latency
        - slow
        - reset
        - kill
        - pause
        - message-loss
        - duplicate
        - reorder
        - disk-slow
        - disk-full
        - sync-fails

  # Two-phase commit blocks while any replica is down, so the liveness check is disabled.
  - systems: two-phase-commit
    simulation: {liveness_seconds: 0}

  # These protocols are correct only if no live replica is suspected to have crashed, so links stay fast and timeouts
  # keep their defaults. After all replicas have crashed, recovery needs more than a majority, so the liveness check is
  # disabled.
  - systems: [primary-backup, log-shipping]
    faults:
      crashes:
        - kill
        - disk-full
        - sync-fails
        - duplicate: {within_ms: 50}
        - reset: {links: clients}
        - latency: {latency_ms: 30, jitter_ms: 20}
    simulation: {liveness_seconds: 0}
    explore: {network: false, timeouts: false}
