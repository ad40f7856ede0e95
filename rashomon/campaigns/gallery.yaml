name: gallery
description: Every protocol with every machine that it can replicate, a few seconds each, without faults.

replicas: 3
clients: {concurrency: 6, rate_per_second: 60}
duration_seconds: 2
minimum_operations: 30
workloads: [auction, counter, list-append, lock, log, mailbox, write-once, queue, register, set]

cases:
  - systems: [leased-primary, multi-paxos, naive-two-phase, raft, two-phase-commit]

  # With a longer timeout, so that a slow machine doesn't look like a dead replica.
  - systems: [{log-shipping: {failure_timeout_seconds: 3}}, {primary-backup: {failure_timeout_seconds: 3}}]

  # One decision for each key.
  - systems: paxos
    workloads: write-once

  # Only reads and writes: other functions would need consensus.
  - systems: quorum
    workloads: {register: {cas: 0}}

  # Reads are stale; the checker measures by how much.
  - systems: read-only-replicas
    workloads: {register: {cas: 0}}
    checks: {checkers: [staleness, availability, faults]}

  # Reads of these machines may be stale as well, so only availability is checked.
  - systems: read-only-replicas
    workloads: [auction, counter, lock, log, mailbox, write-once, queue, set]
    checks: {checkers: [availability, faults]}

  # Transactions that only read see an old state, but a whole one: the checker names the level that is left.
  - systems: read-only-replicas
    workloads: list-append

  # They have to know which keys an operation needs.
  - systems: [partitioned, cached]
    workloads: list-append

  # Causal consistency holds for clients that stay with their replica.
  - systems: causal
    workloads: causal
    clients: {concurrency: 6, rate_per_second: 60, mode: pinned}
