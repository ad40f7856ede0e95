name: gallery
description: Runs every protocol with every state machine that it supports, for a few seconds each and without faults.

replicas: 3
clients: {concurrency: 6, rate_per_second: 60}
duration_seconds: 2
minimum_operations: 30
workloads: [auction, counter, list-append, lock, log, mailbox, write-once, queue, register, set]

cases:
  - systems: [leased-primary, multi-paxos, naive-two-phase, raft, two-phase-commit]

  # The failure timeout is raised, so that a slow machine is not mistaken for a crashed replica.
  - systems: [{log-shipping: {failure_timeout_seconds: 3}}, {primary-backup: {failure_timeout_seconds: 3}}]

  # Single-decree Paxos decides only one value per key.
  - systems: paxos
    workloads: write-once

  # Quorum replication supports only reads and writes. Other operations require consensus.
  - systems: quorum
    workloads: {register: {cas: 0}}

  # Reads may be stale. The checker measures by how much.
  - systems: read-only-replicas
    workloads: {register: {cas: 0}}
    checks: {checkers: [staleness, availability, faults]}

  # Reads of these state machines may be stale too, so only availability is checked.
  - systems: read-only-replicas
    workloads: [auction, counter, lock, log, mailbox, write-once, queue, set]
    checks: {checkers: [availability, faults]}

  # Read-only transactions see an old but consistent state. The checker reports the isolation levels that
  # they violate.
  - systems: read-only-replicas
    workloads: list-append

  # These protocols support only transactions, because they must know which keys an operation uses.
  - systems: [partitioned, cached]
    workloads: list-append

  # Causal consistency holds only for clients that stay with one replica.
  - systems: causal
    workloads: causal
    clients: {concurrency: 6, rate_per_second: 60, mode: pinned}
