name: primary-backup
description: The faults that primary-backup replication tolerates, and those that cause lost writes, stale reads or split brain.

replicas: 3
clients: {concurrency: 9, rate_per_second: 120}
duration_seconds: 20

cases:
  # Without faults, all variants are linearizable, including the variant in which backups execute the operations
  # themselves.
  - systems: [primary-backup, {primary-backup: {replication: async}}, {primary-backup: {ship: operations}}]

  # Slow links are tolerated as long as the delay is shorter than the failure detector's timeout.
  - systems: primary-backup
    faults: {latency: {latency_ms: 60, jitter_ms: 30}}

  # A crashed backup is removed from the view, and receives the state when it returns. A crashed primary is replaced by
  # a backup. Clients retry an operation of unknown outcome with the same id until they get a response.
  - systems: [primary-backup, {primary-backup: {ship: operations}}]
    workloads: [register, counter]
    clients: {concurrency: 9, rate_per_second: 120, attempts: 20}
    faults: {deaths: [kill: {target: one, every_seconds: 5, for_seconds: 2.5}]}

  # With this bug, the new primary executes a retried operation that the crashed primary had already executed.
  - systems: {primary-backup: {bugs: [no-idempotence]}}
    workloads: counter
    clients: {concurrency: 9, rate_per_second: 120, attempts: 20}
    faults:
      deaths:
        - kill: {target: primary, every_seconds: 4, for_seconds: 2}
        - latency: {links: replicas, latency_ms: 50, jitter_ms: 10, at_seconds: [0.5], for_seconds: 19}
    expect: violation

  # Writes that are acknowledged before the backups have them are lost when the primary crashes.
  - systems: {primary-backup: {replication: async}}
    faults: {kill: {target: primary, every_seconds: 5, for_seconds: 3}}
    expect: violation

  # Backups also serve reads. One backup can have the new value while another still has the old value, so reads can go
  # back in time.
  - systems: {primary-backup: {reads: any}}
    workloads: {register: {processes_per_key: 24, operations_per_key: 40, read: 8}}
    clients: {concurrency: 24, rate_per_second: 300, mode: pinned}
    faults: {uneven: [latency: {links: replicas, latency_ms: 40, jitter_ms: 35, at_seconds: [1], for_seconds: 18}]}
    expect: violation

  # One service with two levels of durability: a sent message is never lost, but marking a message as read may be lost
  # or delayed.
  - systems: {primary-backup: {replication_interval_seconds: 0.5}}
    workloads: {mailbox: {send: 1, mark: 4, list: 3}}
    faults: {kill: {target: primary, every_seconds: 5, for_seconds: 3}}

  # With asynchronous replication, the same service also loses messages.
  - systems: {primary-backup: {replication: async}}
    workloads: mailbox
    faults: {kill: {target: primary, every_seconds: 5, for_seconds: 3}}
    expect: violation

  # The backups suspect an isolated primary and replace it. The result is two primaries (split brain).
  - systems: primary-backup
    faults:
      - partition: {shape: isolate, target: primary, every_seconds: 6, for_seconds: 4}
      - partition: {shape: halves, block: refuse, every_seconds: 6, for_seconds: 4}
    clients: {concurrency: 9, rate_per_second: 120, mode: pinned}
    expect: violation
