name: bugs
description: Runs the protocols on real replicas under all faults that they tolerate, and then with one seeded bug each.

# `rashomon selftest` tries all seeded bugs in simulated runs. Real runs are slow, so this campaign has only bugs that a
# few faults reliably expose.

clients: {concurrency: 10, rate_per_second: 150}
replicas: 5
duration_seconds: 60
faults:
  everything:
    - partition: {every_seconds: 9, for_seconds: 3}
    - latency: {every_seconds: 11, for_seconds: 3}
    - slow: {every_seconds: 13, for_seconds: 3}
    - reset: {every_seconds: 10, for_seconds: 1}
    - kill: {every_seconds: 8, for_seconds: 2}
    - pause: {every_seconds: 12, for_seconds: 2}
    - clock: {every_seconds: 14, for_seconds: 4}

cases:
  - systems: [multi-paxos, raft]

  - systems: paxos
    workloads: write-once

  - systems: quorum
    workloads: {register: {cas: 0}}

  - systems: leased-primary
    faults:
      everything but clocks:
        - partition: {every_seconds: 9, for_seconds: 3}
        - latency: {every_seconds: 11, for_seconds: 3}
        - slow: {every_seconds: 13, for_seconds: 3}
        - reset: {every_seconds: 10, for_seconds: 1}
        - kill: {every_seconds: 8, for_seconds: 2}
        - pause: {every_seconds: 12, for_seconds: 2}

  - systems: two-phase-commit

  - systems: naive-two-phase
    replicas: 3
    faults: {dying backups: [kill: {target: follower, every_seconds: 8, for_seconds: 3}]}

  - systems: read-only-replicas
    workloads: {register: {cas: 0}}
    checks: {checkers: [staleness, availability, faults]}

  - systems: causal
    workloads: causal
    clients: {concurrency: 10, rate_per_second: 150, mode: pinned}

  # The failure timeout is raised, so that a slow machine is not mistaken for a crashed replica.
  - systems: [{primary-backup: {failure_timeout_seconds: 3}}, {log-shipping: {failure_timeout_seconds: 3}}]
    replicas: 3
    faults:
      crashes:
        - kill: {every_seconds: 12, for_seconds: 5}
        - reset: {links: clients, every_seconds: 10, for_seconds: 1}
        - latency: {latency_ms: 30, jitter_ms: 20, every_seconds: 11, for_seconds: 3}

  - systems: {multi-paxos: {bugs: [local-reads]}}
    faults: {latency: {links: replicas, latency_ms: 100, jitter_ms: 50, every_seconds: 4, for_seconds: 3}}
    clients: {concurrency: 10, mode: pinned}
    duration_seconds: 10
    expect: violation

  - systems: {raft: {bugs: [majority-off-by-one]}}
    faults: {partition: {shape: halves, every_seconds: 5, for_seconds: 3}}
    clients: {concurrency: 10, rate_per_second: 150, mode: pinned}
    duration_seconds: 20
    expect: violation

  - systems: {paxos: {bugs: [majority-off-by-one]}}
    workloads: write-once
    faults: {partition: {shape: halves, every_seconds: 4, for_seconds: 3}}
    clients: {concurrency: 10, rate_per_second: 150, mode: pinned}
    duration_seconds: 20
    expect: violation

  - systems: {quorum: {bugs: [quorums-do-not-overlap]}}
    workloads: {register: {cas: 0}}
    faults: {partition: {shape: halves, every_seconds: 4, for_seconds: 2}}
    clients: {concurrency: 10, rate_per_second: 150, mode: pinned}
    duration_seconds: 20
    expect: violation

  - systems: {leased-primary: {bugs: [serves-after-expiry]}}
    workloads: {register: {read: 10, write: 1, cas: 0, processes_per_key: 20}}
    faults: {partition: {shape: isolate, target: primary, every_seconds: 8, for_seconds: 6}}
    clients: {concurrency: 20, rate_per_second: 150, mode: pinned}
    duration_seconds: 25
    expect: violation

  - systems: {two-phase-commit: {bugs: [reads-in-doubt]}}
    faults: {latency: {links: replicas, latency_ms: 100, jitter_ms: 50, every_seconds: 4, for_seconds: 3}}
    clients: {concurrency: 10, mode: pinned}
    duration_seconds: 10
    expect: violation

  - systems: {primary-backup: {bugs: [acknowledges-before-backups]}}
    replicas: 3
    faults:
      a primary dies with what is under way:
        - latency: {links: replicas, latency_ms: 300, jitter_ms: 50, first_seconds: 1, every_seconds: 6, for_seconds: 3}
        - kill: {target: primary, first_seconds: 2, every_seconds: 6, for_seconds: 3}
    duration_seconds: 20
    expect: violation

  - systems: {log-shipping: {passive: true, bugs: [promoted-without-replay]}}
    replicas: 3
    faults: {kill: {target: primary, every_seconds: 5, for_seconds: 2}}
    duration_seconds: 20
    expect: violation

  # This protocol needs no seeded bug. It is incorrect by design when there are several coordinators.
  - systems: {naive-two-phase: {coordinators: all}}
    replicas: 3
    workloads: {write-once: {processes_per_key: 10, operations_per_key: 3}}
    faults:
      everybody coordinates: [latency: {links: replicas, latency_ms: 40, jitter_ms: 30, every_seconds: 4, for_seconds: 3}]
    clients: {concurrency: 10, rate_per_second: 300, mode: pinned}
    duration_seconds: 12
    expect: violation

  - systems: {read-only-replicas: {spread: pull, bugs: [time-to-live-never-ends]}}
    workloads: {register: {processes_per_key: 5, read: 8, write: 2, cas: 0}}
    faults: none
    clients: {concurrency: 10, rate_per_second: 150, mode: pinned}
    duration_seconds: 10
    checks: {checkers: [staleness, availability, faults], staleness_limit_ms: 2500}
    expect: violation

  - systems: {causal: {bugs: [last-to-arrive-wins]}}
    workloads: causal
    faults: {latency: {links: replicas, latency_ms: 100, jitter_ms: 90, every_seconds: 4, for_seconds: 3}}
    clients: {concurrency: 10, rate_per_second: 200, mode: pinned}
    duration_seconds: 20
    expect: violation
