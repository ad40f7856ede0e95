name: causal
description: "Causal replication under faults. Reads may be stale, but no client sees an effect before its cause."

replicas: 3
workloads: {causal: {processes_per_key: 9}}
clients: {concurrency: 9, rate_per_second: 150, mode: pinned}
duration_seconds: 12

cases:
  # The protocol is causally consistent and convergent under every fault except a lost disk. Both sides of a partition
  # stay available.
  - systems: causal
    faults:
      - none
      - split: [partition: {shape: halves, every_seconds: 4, for_seconds: 3, first_seconds: 1}]
      - storm:
          - partition: {shape: bridge, every_seconds: 4, for_seconds: 2}
          - kill: {every_seconds: 4, for_seconds: 1}
          - pause: {every_seconds: 5, for_seconds: 1}
          - latency: {every_seconds: 5, for_seconds: 2}

  # The protocol is not linearizable, because reads can be stale.
  - systems: causal
    checks: {checkers: [linearizable, availability, faults]}
    expect: violation

  # n1 and n3 cannot reach each other, so n2 relays their writes. With this bug, a write can become visible before the
  # writes that caused it.
  - systems: {causal: {heartbeat_seconds: 1, bugs: [ignores-causes]}}
    faults: {triangle: [partition: {shape: bridge, every_seconds: 3, for_seconds: 2.5, first_seconds: 0.5}]}
    expect: violation

  # With this bug, each replica keeps the write that arrives last, so the replicas never converge.
  - systems: {causal: {bugs: [last-to-arrive-wins]}}
    clients: {concurrency: 9, rate_per_second: 300, mode: pinned}
    workloads: {causal: {processes_per_key: 9, read: 3}}
    expect: violation
