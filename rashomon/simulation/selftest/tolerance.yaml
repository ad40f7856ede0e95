name: selftest
description: The cases of `rashomon selftest`. They list the faults that each protocol tolerates, and the faults that break it.

# A case with `expect: valid` states a guarantee: the correct protocol must have no finding, and its seeded bugs must be found.
# A case with `expect: violation` shows a known limit of a protocol. The name of its faults describes what goes wrong.

cluster: simulated
replicas: 5
clients: {concurrency: 6, rate_per_second: 60}
duration_seconds: 10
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
  - systems: [multi-paxos, raft]

  - systems: paxos
    workloads: write-once

  # Compare-and-set is disabled, because it requires consensus.
  - systems: quorum
    workloads: {register: {cas: 0}}

  # Key ranges move between groups constantly.
  - systems: [{partitioned: {move_seconds: 0.5}}, {partitioned: {move_seconds: 0.5, groups: multi-paxos}}]
    workloads: list-append

  # Primaries hold leases, so clocks may drift but not jump. After many failures a group may have only one member left, and
  # must wait for that member to return.
  - systems: {partitioned: {move_seconds: 0.5, groups: primary-backup}}
    workloads: list-append
    faults: &without_clocks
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

  # Transactions block while a single coordinator is down, so a majority is not expected to make progress.
  - systems: [{partitioned: {coordinator: single}}, {partitioned: {coordinator: single, groups: multi-paxos}}]
    workloads: list-append
    replicas: 3
    duration_seconds: 6
    simulation: {liveness_seconds: 0}

  - systems: {partitioned: {coordinator: single, groups: primary-backup}}
    workloads: list-append
    replicas: 3
    duration_seconds: 6
    simulation: {liveness_seconds: 0}
    faults: *without_clocks

  # This protocol uses leases, so clocks may drift but not jump. Requests are not retried, because another cache could not
  # deduplicate them.
  - systems:
      - cached
      - cached: {cache: none}
      - cached: {cache: write-back}
      - cached: {cache: write-back, client_log: replicated}
      - cached: {concurrency: locking}
      - cached: {concurrency: locking, cache: write-back}
      - cached: {concurrency: locking, cache: write-back, client_log: replicated}
    replicas: 4
    workloads: list-append
    faults: *without_clocks

  # A single server needs no leases. All clients wait while the server or a cache is down.
  - systems:
      - cached: {server: single}
      - cached: {server: single, cache: none}
      - cached: {server: single, cache: write-back}
      - cached: {server: single, concurrency: locking, lock_order: true}
      - cached: {server: single, concurrency: locking, cache: write-back}
    replicas: 3
    duration_seconds: 6
    workloads: list-append

  # Clocks must not jump. They may drift by less than `max_drift`.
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

  # Reads can be stale. Only updates are totally ordered, which the replicas' observations verify.
  - systems: read-only-replicas
    workloads: {register: {cas: 0}}
    checks: {checkers: [staleness, invariants, liveness]}
    simulation: {liveness_seconds: 0}

  # With a time to live, no read is staler than that time under any fault except clock jumps.
  - systems: {read-only-replicas: {spread: pull}}
    workloads: {register: {cas: 0}}
    checks: {checkers: [staleness, invariants, liveness], staleness_limit_ms: 1000}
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
    simulation: {liveness_seconds: 0}
    explore: {timeouts: false}

  # Causal consistency is guaranteed only to clients that always use the same replica.
  - systems: causal
    workloads: causal
    clients: {concurrency: 6, rate_per_second: 60, mode: pinned}

  # Only backups may fail, and links are fast.
  - systems: naive-two-phase
    faults: {dying backups: [kill: {target: follower}]}
    explore: {network: false, timeouts: false}

  # It blocks while any replica is down, so progress isn't expected.
  - systems: two-phase-commit
    simulation: {liveness_seconds: 0}

  # These protocols are correct only if no live replica is suspected to be dead, so links are fast and timeouts keep their
  # defaults. After all replicas crash, recovery needs more than a majority, so the liveness check is disabled.
  - systems: [primary-backup, log-shipping]
    faults:
      crashes:
        - kill
        - disk-full
        - sync-fails
        - duplicate: {within_ms: 50}
        - reset: {links: clients}
        - latency: {latency_ms: 30, jitter_ms: 20}
    simulation: {liveness_seconds: 0, old_copies: 0.3}
    explore: {network: false, timeouts: false, replicas: [2, 3]}

  # Members join, leave and are replaced.
  - systems: [multi-paxos, raft]
    replicas: {server: 3, spare: 2}
    faults:
      members change:
        - join
        - leave
        - replace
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

  - systems: primary-backup
    replicas: {server: 3, spare: 2}
    faults:
      members change:
        - join
        - leave
        - replace
        - kill
        - disk-full
        - sync-fails
        - duplicate: {within_ms: 50}
        - reset: {links: clients}
        - latency: {latency_ms: 30, jitter_ms: 20}
    simulation: {liveness_seconds: 0, old_copies: 0.3}
    explore: {network: false, timeouts: false}

  # Clocks must not jump, because this protocol uses leases.
  - systems: {leased-primary: {max_drift: 0.3}}
    replicas: {server: 3, spare: 2}
    faults:
      members change:
        - join
        - leave
        - replace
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

  # Known limits: faults and options under which a protocol is expected to fail.
  - systems: {primary-backup: {replication: async}}
    faults: {the primary dies: [kill: {target: primary}]}
    simulation: {liveness_seconds: 0}
    explore: {network: false, timeouts: false, replicas: [2, 3], options: {replication_interval_seconds: [0.05, 0.5]}}
    expect: violation

  - systems: [primary-backup, log-shipping]
    faults: {a partition makes two primaries: [partition]}
    simulation: {liveness_seconds: 0}
    explore: {replicas: [2, 3]}
    expect: violation

  - systems: {primary-backup: {reads: any}}
    faults: {backups answer what is not acknowledged yet: [latency]}
    simulation: {liveness_seconds: 0}
    explore: {timeouts: false, replicas: [2, 3]}
    expect: violation

  - systems: read-only-replicas
    faults: {copies lag: [latency]}
    simulation: {liveness_seconds: 0}
    explore: {timeouts: false}
    expect: violation

  - systems: causal
    workloads: {register: {cas: 0}}
    faults: {no order for all: [latency]}
    expect: violation

  - systems: {naive-two-phase: {coordinators: all}}
    faults: {everybody coordinates: [disk-slow]}
    expect: violation

  - systems: naive-two-phase
    faults: {a partition makes two coordinators: [partition]}
    expect: violation

  - systems: naive-two-phase
    faults: {the coordinator dies: [kill: {target: leader}]}
    expect: violation

  - systems: {quorum: {read_quorum: 1, write_quorum: 1}}
    workloads: {register: {cas: 0}}
    faults: {quorums that don't overlap: [latency, partition]}
    expect: violation

  # These triggers guide the search. Without them 200 runs miss the violation, because randomized triggers never change a clock.
  - systems: {leased-primary: {max_drift: 0.0}}
    faults: {clocks beyond the bound: [partition, clock]}
    explore: {triggers: {partition: [isolate-leader], clock: [send heartbeat]}}
    expect: violation

  - systems: [multi-paxos, raft, leased-primary]
    faults: {a wiped disk: [wipe: {unnoticed: true}, kill, partition]}
    expect: violation

  - systems: paxos
    workloads: write-once
    faults: {a wiped disk: [wipe, kill, partition]}
    expect: violation
