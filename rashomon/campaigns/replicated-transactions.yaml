name: replicated-transactions
description: Transactions on replicated services. Shows which protocols keep them strictly serializable, and which anomalies the others allow.

replicas: 3
workloads: list-append
clients: {concurrency: 10, rate_per_second: 150}
duration_seconds: 20

cases:
  # In a replicated log, a transaction is one entry like any other request. All clients see the transactions in the same
  # order.
  - systems: [raft, multi-paxos]
    workloads: [list-append, rw-register, bank]
    faults:
      everything: [partition, kill, pause, latency]

  # Both protocols wait for every live replica. Primary-backup continues without a crashed replica, whereas two-phase
  # commit blocks until the replica returns.
  - systems: [primary-backup, two-phase-commit]
    faults: {kill: {target: one, every_seconds: 5, for_seconds: 2}}
    clients: {concurrency: 10, rate_per_second: 150, attempts: 20}

  # Transactions that are acknowledged before the backups have them are lost when the primary crashes.
  - systems: {primary-backup: {replication: async}}
    faults: {kill: {target: primary, every_seconds: 5, for_seconds: 3}}
    expect: violation

  # Backups serve read-only transactions, and some backups are ahead of others. Readers can therefore see writes in an
  # order that contradicts real time.
  - systems: {primary-backup: {reads: any}}
    workloads: {list-append: {keys: 5, read_only: 0.6}}
    clients: {concurrency: 20, rate_per_second: 400}
    faults: {uneven: [latency: {links: replicas, latency_ms: 40, jitter_ms: 35, at_seconds: [1], for_seconds: 18}]}
    expect: violation

  # Each copy has an old but consistent state. The checker reports the isolation levels that are violated.
  - systems: read-only-replicas
