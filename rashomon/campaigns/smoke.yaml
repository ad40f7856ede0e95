name: smoke
description: Short runs of primary-backup and Multi-Paxos without faults, as a quick check of an installation or for CI.

replicas: 3
systems: [primary-backup, multi-paxos]
clients: {concurrency: 6, rate_per_second: 100}
duration_seconds: 5
