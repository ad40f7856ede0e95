description: Real systems in settings that are known to lose, hide or block writes, each with a control that must hold.
# `sudo scripts/install-systems` installs them. The first seed that finds a bug is enough; a control has to hold with each seed.
# Each case expects the anomaly of its bug, and tolerates the others that an old or lost value causes on a busy key.
replicas: 3
seeds: [1, 2, 3]
cases:
  # etcd: a replica answers reads from its own copy, which may be old.
  - systems: {etcd: {serializable: true}}
    faults: partition
    duration_seconds: 15
    expect: &stale {violation: stale read, tolerate: [order reversed, cas on a stale value]}
    until_violation: true
  - systems: etcd
    faults: partition
    duration_seconds: 15

  # Consul: as etcd.
  - systems: {consul: {reads: stale}}
    faults: partition
    duration_seconds: 10
    expect: *stale
    until_violation: true
  - systems: consul
    faults: partition
    duration_seconds: 10

  # Tarantool: as etcd.
  - systems: {tarantool: {local_reads: true}}
    faults: partition
    duration_seconds: 10
    expect: *stale
    until_violation: true
  - systems: tarantool
    faults: &restart {the master restarts: [kill: {target: leader, at_seconds: [2, 6], for_seconds: 0.5}]}
    duration_seconds: 10
  # Synchronous writes that wait when the master is killed wait for ever after its restart, and so does all that comes later:
  # https://github.com/tarantool/tarantool/issues/5856
  - systems: {tarantool: {synchronous: true}}
    faults: *restart
    duration_seconds: 10
    recovery_seconds: 10
    expect: {violation: no progress}
    until_violation: true

  # Redis: the isolated primary goes on acknowledging writes, and loses them when it becomes a backup of the new one.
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

  # Galera, with its own default: a replica answers before it has applied what others acknowledged. No fault is needed.
  - systems: {galera: {sync_wait: 0}}
    faults: none
    duration_seconds: 10
    expect: *stale
    until_violation: true
  # With 0, which MariaDB's manual recommends for Galera, each replica keeps the last second in memory only.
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

  # MongoDB: as Redis if one replica may acknowledge a write. Linearizable reads would wait there, so clients only write.
  - systems: {mongodb: {write_concern: "1"}}
    workloads: {register: {read: 0}}
    faults: &once {the primary is isolated: [partition: {shape: isolate, target: primary, at_seconds: [3], for_seconds: 7}]}
    duration_seconds: 14
    expect: *lost
    recovery_seconds: 20
    until_violation: true
  # With `local` reads, the default, the isolated primary returns old values.
  - systems: {mongodb: {read_concern: local}}
    faults: *once
    duration_seconds: 14
    expect: *stale
    until_violation: true
  - systems: mongodb
    faults: *once
    duration_seconds: 14

  # ZooKeeper: as etcd, unless `sync` comes before each read.
  - systems: zookeeper
    faults: &followers {followers are isolated: [partition: {shape: isolate, target: follower, at_seconds: [2, 7, 12]}]}
    duration_seconds: 17
    expect: *stale
    until_violation: true
  - systems: {zookeeper: {sync: true}}
    faults: *followers
    duration_seconds: 17
  # A leader that wakes up and doesn't know that there is a new one answers `sync` and reads. A majority would contradict it.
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

  # NATS 2.9: of two compare-and-sets from the same value both may succeed. Direct reads are as in etcd.
  - systems: nats
    faults: *followers
    duration_seconds: 17
    expect: {violation: two CAS from one value, tolerate: [stale read, order reversed, cas on a stale value]}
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

  # PySyncObj 0.3.14 forgets its term when it restarts. So a majority that restarts while the third replica is cut off begins again
  # with a lower term than that replica has in its log. It takes over as soon as it is back, without what was acknowledged meanwhile.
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

  # Version 0.3.17, found with Rashomon: a leader that was cut off gets a snapshot, and meanwhile acknowledges what only its own
  # log has. By default there is a snapshot every 5000 entries. The control has none.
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

  # Version 0.3.17, found with Rashomon: a child process writes the snapshot, and the journal is trimmed up to 50 ms later. A
  # replica that is killed in between clears its journal, with all that it acknowledged while the snapshot was written. Of
  # several replicas a majority would have to be killed at such a moment. The control is killed before the snapshot is in place.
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

  # Local reads of the same service are as in etcd.
  - systems: {pysyncobj: {local_reads: true}}
    faults: partition
    duration_seconds: 10
    expect: *stale
    until_violation: true
  - systems: pysyncobj
    faults: partition
    duration_seconds: 10

  # PostgreSQL: the isolated primary acknowledges writes until its lease ends, and the new one lacks them. Synchronous, it waits.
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

  # With Patroni 3.0.2 they are lost even so: the old primary overwrites the lock of the new one when it is back, and leads again.
  # That takes a request at the moment when etcd has a majority again. About one run in four has it, so there are more seeds.
  - systems: {postgresql: {synchronous: true, patroni: 3.0.2}}
    faults:
      the primary is isolated:
        - partition: {shape: isolate, block: refuse, target: primary, at_seconds: [2], for_seconds: 17}
    seeds: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15]
    duration_seconds: 25
    expect: *lost
    until_violation: true
