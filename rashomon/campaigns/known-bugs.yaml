description: Real systems in configurations that are known to lose writes, serve stale reads or stall. Control cases must stay valid.
# `rashomon run` says how to install missing systems. A bug case stops at the first seed that shows the bug. A
# control case must be valid with every seed. Each bug case expects the anomaly of its bug, and tolerates the other
# anomalies that a stale or lost value causes on a busy key.
replicas: 3
seeds: [1, 2, 3]
cases:
  # etcd: with serializable reads, a replica serves reads from its own copy, which may be stale.
  - systems: {etcd: {serializable: true}}
    faults: partition
    duration_seconds: 15
    expect: &stale {violation: stale read, tolerate: [order reversed, cas on a stale value, cas refused wrongly]}
    until_violation: true
  - systems: etcd
    faults: partition
    duration_seconds: 15
  # A rolling restart loses nothing. The summary reports its longest outage.
  - systems: etcd
    faults: {rolling restart: [restart: {rolling: true, at_seconds: [2]}]}
    duration_seconds: 20
  # etcd confirms each read with a majority instead of relying on a lease, so clock jumps do not affect its register.
  - systems: etcd
    workloads: register
    faults:
      clocks jump:
        - clock: {target: leader, offset_seconds: -30, at_seconds: [1], for_seconds: 6}
        - partition: {shape: isolate, target: leader, at_seconds: [2], for_seconds: 4}
        - clock: {target: leader, offset_seconds: 30, monotonic: true, at_seconds: [9], for_seconds: 3}
    duration_seconds: 15

  # Consul: in the `stale` mode, a replica serves reads from its own copy.
  - systems: {consul: {reads: stale}}
    faults: partition
    duration_seconds: 10
    expect: *stale
    until_violation: true
  - systems: consul
    faults: partition
    duration_seconds: 10

  # Tarantool: with local reads, a replica serves reads from its own copy, which may be stale.
  - systems: {tarantool: {local_reads: true}}
    faults: partition
    duration_seconds: 10
    expect: *stale
    until_violation: true
  - systems: tarantool
    faults: &restart {the master restarts: [kill: {target: leader, at_seconds: [2, 6], for_seconds: 0.5}]}
    duration_seconds: 10
  # If the master is killed while synchronous writes are pending, these writes and all later writes hang after its
  # restart: https://github.com/tarantool/tarantool/issues/5856
  - systems: {tarantool: {synchronous: true}}
    faults: *restart
    duration_seconds: 10
    recovery_seconds: 10
    expect: {violation: no progress}
    until_violation: true

  # Redis: an isolated primary keeps acknowledging writes, and loses them when it becomes a backup of the new primary.
  - systems: redis
    faults: {the primary is isolated: [partition: {shape: isolate, target: primary, at_seconds: [3], for_seconds: 6}]}
    duration_seconds: 25
    expect: &lost
      violation: lost write
      tolerate: [stale read, order reversed, cas on a stale value, two CAS from one value, cas refused wrongly]
    recovery_seconds: 20
    until_violation: true
  - systems: redis
    faults: {a backup is isolated: [partition: {shape: isolate, target: follower, at_seconds: [3], for_seconds: 6}]}
    duration_seconds: 25

  # Redlock: Redis expires keys by the wall clock, so a jump frees the lock while its holder's lease is still valid.
  - systems: redlock
    faults: {clocks jump: [clock: {target: majority, offset_seconds: 30, at_seconds: [2, 5], for_seconds: 1}]}
    clients: &rivals {concurrency: 9, rate_per_second: 90}
    duration_seconds: 8
    expect: {violation: two holders, tolerate: [release refused wrongly]}
    until_violation: true
  # Redlock has no fencing tokens, so a client that is paused beyond its lease overwrites its successor's write. With
  # etcd's revisions as tokens, the resource rejects that write.
  - systems: redlock
    faults: &holder {a holder is paused: [pause-client: {at_seconds: [1, 2], for_seconds: 4}]}
    clients: *rivals
    duration_seconds: 8
    expect: {violation: stale write}
    until_violation: true
  - systems: redlock
    faults: none
    clients: *rivals
    duration_seconds: 8
  - systems: etcd
    workloads: lock
    faults: *holder
    clients: *rivals
    duration_seconds: 8

  # Galera: with the default `sync_wait: 0`, a replica serves reads before it has applied writes that other replicas
  # acknowledged. No fault is needed.
  - systems: {galera: {sync_wait: 0}}
    faults: none
    duration_seconds: 10
    expect: *stale
    until_violation: true
  # With `flush: 0`, which MariaDB's manual recommends for Galera, each replica keeps the last second of writes only in
  # memory.
  - systems: {galera: {flush: 0}}
    faults: &outage {all replicas are killed: [kill: {target: all, at_seconds: [5], for_seconds: 1}]}
    duration_seconds: 10
    expect:
      violation: [lost write, stale read]  # a stale read, if the key is written again after the restart
      tolerate: [order reversed, cas on a stale value, two CAS from one value, cas refused wrongly]
    until_violation: true
  - systems: galera
    faults: *outage
    duration_seconds: 10

  # MongoDB: with write concern 1, an isolated primary acknowledges writes that are later lost. Linearizable reads would
  # block on that primary, so the clients send no reads.
  - systems: {mongodb: {write_concern: "1"}}
    workloads: {register: {read: 0}}
    faults: &once {the primary is isolated: [partition: {shape: isolate, target: primary, at_seconds: [3], for_seconds: 7}]}
    duration_seconds: 14
    expect: *lost
    recovery_seconds: 20
    until_violation: true
  # With the default read concern `local`, an isolated primary serves stale reads. It can also show a write that is rolled
  # back later.
  - systems: {mongodb: {read_concern: local}}
    faults: *once
    duration_seconds: 14
    expect: {violation: stale read, tolerate: [order reversed, cas on a stale value, cas refused wrongly, lost write]}
    until_violation: true
  - systems: mongodb
    faults: *once
    duration_seconds: 14

  # ZooKeeper: a replica serves reads from its own copy, which may be stale unless `sync` precedes each read.
  - systems: zookeeper
    faults: &followers {followers are isolated: [partition: {shape: isolate, target: follower, at_seconds: [2, 7, 12]}]}
    duration_seconds: 17
    expect: *stale
    until_violation: true
  - systems: {zookeeper: {sync: true}}
    faults: *followers
    duration_seconds: 17
  # A leader that resumes after a pause does not know that it has been replaced. It serves `sync` and reads without
  # consulting a majority.
  - systems: {zookeeper: {sync: true}}
    faults: &sleepy {the leader is paused: [pause: {target: leader, at_seconds: [2, 9], for_seconds: 3}]}
    clients: &patient {timeout_seconds: 5}
    duration_seconds: 15
    expect: *stale
    until_violation: true
  - systems: {zookeeper: {majority_reads: true}}
    faults: *sleepy
    clients: *patient
    duration_seconds: 15

  # NATS 2.9: two compare-and-sets from the same value can both succeed. Direct reads use a replica's own copy, which
  # may be stale.
  - systems: nats
    faults: *followers
    duration_seconds: 17
    expect:
      violation: two CAS from one value
      tolerate: [stale read, order reversed, cas on a stale value, cas refused wrongly]
    until_violation: true
  - systems: {nats: {direct_reads: true}}
    workloads: {register: {cas: 0}}
    faults: *followers
    duration_seconds: 17
    expect: *stale
    until_violation: true
  - systems: nats
    workloads: {register: {cas: 0}}
    faults: *followers
    duration_seconds: 17

  # PySyncObj 0.3.14 forgets its term when it restarts. If a majority restarts while the third replica is cut off, the
  # majority continues with a lower term than the third replica has in its log. When that replica reconnects, it becomes
  # the leader, and the writes that were acknowledged in its absence are lost.
  - systems: {pysyncobj: {version: 0.3.14}}
    workloads: &resting {register: {shared_keys: false}}
    faults: &restarts
      a majority restarts while one is isolated:
        - partition: {shape: isolate, target: n3, at_seconds: [2, 11, 22], for_seconds: 7}
        - kill: {target: n1, at_seconds: [14, 25], for_seconds: 0.5}
        - kill: {target: n2, at_seconds: [14, 25], for_seconds: 0.5}
    duration_seconds: 32
    expect: *lost
    until_violation: true
  - systems: pysyncobj
    workloads: *resting
    faults: *restarts
    duration_seconds: 32

  # PySyncObj 0.3.17, found with Rashomon: while a formerly isolated leader receives a snapshot, it acknowledges writes
  # that are only in its own log. By default, a snapshot is taken every 5,000 entries. The control case takes no
  # snapshots.
  - systems: {pysyncobj: {snapshot_entries: 50}}
    workloads: &own_keys {register: {shared_keys: false, processes_per_key: 1}}
    faults: &twice {the leader is isolated: [partition: {shape: isolate, target: leader, at_seconds: [2, 11], for_seconds: 5}]}
    clients: {concurrency: 40}
    duration_seconds: 20
    expect: *lost
    recovery_seconds: 20
    until_violation: true
  - systems: {pysyncobj: {snapshot_entries: 1000000}}
    workloads: *own_keys
    faults: *twice
    clients: {concurrency: 40}
    duration_seconds: 20

  # PySyncObj 0.3.17, found with Rashomon: a child process writes the snapshot, and the journal is trimmed up to 50 ms
  # later. A replica that is killed in between clears its journal, and loses the writes that it acknowledged while the
  # snapshot was being written. In a larger cluster, a majority would have to be killed in that interval. The control
  # case kills the replica before the snapshot is in place.
  - systems: &snapshots {pysyncobj: {snapshot_entries: 50, state_kb: 500}}
    replicas: 1
    workloads: *own_keys
    faults: {killed after a snapshot: [kill: {trigger: {file: dump, is: replaced}, for_seconds: 0.5}]}
    duration_seconds: 15
    expect: *lost
    recovery_seconds: 20
    until_violation: true
  - systems: *snapshots
    replicas: 1
    workloads: *own_keys
    faults: {killed during a snapshot: [kill: {trigger: {file: dump.tmp, is: created}, for_seconds: 0.5}]}
    duration_seconds: 15

  # PySyncObj: with local reads, a replica serves reads from its own copy, which may be stale.
  - systems: {pysyncobj: {local_reads: true}}
    faults: partition
    duration_seconds: 10
    expect: *stale
    until_violation: true
  - systems: pysyncobj
    faults: partition
    duration_seconds: 10

  # PostgreSQL: an isolated primary acknowledges writes until its lease expires, and the new primary lacks them. With
  # synchronous replication, these writes wait instead.
  - systems: postgresql
    faults: &long
      the primary is isolated for long:
        - partition: {shape: isolate, block: refuse, target: primary, at_seconds: [2], for_seconds: 30}
    duration_seconds: 35
    expect: *lost
    until_violation: true
  - systems: {postgresql: {synchronous: true}}
    faults: *long
    duration_seconds: 35

  # With Patroni 3.0.2, even synchronous writes are lost. When the old primary reconnects, it overwrites the new
  # primary's lock and becomes the primary again. This requires a request to arrive just as etcd regains its majority.
  # That happens in about one run in four, so the case has more seeds.
  - systems: {postgresql: {synchronous: true, patroni: 3.0.2}}
    faults:
      the primary is isolated:
        - partition: {shape: isolate, block: refuse, target: primary, at_seconds: [2], for_seconds: 17}
    seeds: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15]
    duration_seconds: 25
    expect: *lost
    until_violation: true

  # etcd and PostgreSQL stop when they cannot write or sync their logs, and lose no acknowledged write.
  - &disk_errors
    systems: etcd
    workloads: *resting
    faults:
      - syncs fail before a crash:
          - sync-fails: {target: all, at_seconds: [2], for_seconds: 2}
          - &crash {kill: {target: all, at_seconds: [14], for_seconds: 0.5}}
      - disks are full before a crash:
          - disk-full: {target: all, at_seconds: [2], for_seconds: 2}
          - *crash
    clients: {rate_per_second: 50}
    duration_seconds: 18
  - <<: *disk_errors
    systems: postgresql-plain
    replicas: 1

  # etcd's database file has no checksums for its data: https://github.com/etcd-io/bbolt/issues/492. Most flips hit
  # unused bytes or make the member exit, so the case has more seeds. The write-ahead log does have checksums.
  - systems: etcd
    workloads: &written_once {register: {shared_keys: false, operations_per_key: 1, processes_per_key: 1, read: 0, cas: 0}}
    faults: {bits flip in the database: [corrupt: {file: snap/db, bits: 3, at_seconds: [2], for_seconds: 0.5}]}
    seeds: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30]
    clients: {rate_per_second: 100}
    duration_seconds: 3
    recovery_seconds: 10
    expect: {violation: [stale read, lost write, value from nowhere]}
    until_violation: true
  - systems: etcd
    workloads: *written_once
    faults: {bits flip in the log: [corrupt: {file: "wal/*.wal", bits: 3, at_seconds: [2], for_seconds: 0.5}]}
    clients: {rate_per_second: 100}
    duration_seconds: 3
