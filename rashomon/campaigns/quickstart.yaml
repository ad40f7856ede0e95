name: quickstart
description: "Start here. Shows two ways in which primary-backup loses writes, and that Multi-Paxos tolerates such faults."

replicas: 5
clients: {concurrency: 10, rate_per_second: 150}

cases:
  # The primary replies immediately, and sends updates to its backups only every ten seconds. When it is killed,
  # acknowledged writes are lost. Each key gets only a few writes, so that no later write hides the loss.
  - systems: {primary-backup: {replication: async, replication_interval_seconds: 10}}
    replicas: 3
    faults: {kill: {target: primary, at_seconds: [2.5], for_seconds: 1.5}}
    duration_seconds: 4
    expect: violation
    workloads: {register: {read: 1, write: 4, cas: 0, odd_values: 0, operations_per_key: 5}}

  # The primary waits for its backups. When it is cut off, each side suspects that the other has crashed, and the
  # backups choose a second primary. The writes that one of the two primaries acknowledges are lost when the partition
  # heals.
  - systems: {primary-backup: {replication: sync}}
    replicas: 3
    faults: {partition: {shape: isolate, target: primary, at_seconds: [1.5], for_seconds: 3}}
    clients: {concurrency: 10, rate_per_second: 150, mode: pinned}
    duration_seconds: 5
    expect: violation
    workloads: {register: {cas: 0, odd_values: 0, single_write: 2}}   # only integers, and no compare-and-set

  # Multi-Paxos needs a majority for every decision, and each replica syncs to disk before it responds. It stays
  # linearizable under all of these faults.
  - systems: multi-paxos
    clients: {concurrency: 20, rate_per_second: 200}
    faults:
      everything:
        - kill: {every_seconds: 9, for_seconds: 2}
        - partition: {every_seconds: 9, for_seconds: 3}
        - pause: {every_seconds: 9, for_seconds: 1.5}
        - latency: {latency_ms: 30, jitter_ms: 20, every_seconds: 9, for_seconds: 4}
    duration_seconds: 15
    minimum_operations: 100
    expect: valid
