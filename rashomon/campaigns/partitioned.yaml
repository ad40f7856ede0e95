name: partitioned
description: "Transactions across groups of replicas (shards), while coordinators and members crash and key ranges move between groups."

cluster: simulated
replicas: {map: 3, group 1: 3, group 2: 3}
workloads: list-append
clients: {concurrency: 10, rate_per_second: 100}
duration_seconds: 20

cases:
  # All of these runs must be strictly serializable. A range of keys moves to another group every second.
  - systems: &moving [{partitioned: {move_seconds: 1}}, {partitioned: {move_seconds: 1, groups: multi-paxos}}]

  # The faults do not overlap. A transaction needs several groups, so on a small machine few transactions would commit
  # under overlapping faults.
  - systems: *moving
    workloads: [list-append, bank]
    faults: {everything: {mix: [partition, latency, reset, kill, pause, clock], every_seconds: 4}}

  # The map appoints each group's primary with a lease, so clocks may drift but not jump. The timeouts are raised,
  # because with the defaults the heartbeats of nine containers would keep two cores busy.
  - systems:
      partitioned:
        move_seconds: 1
        groups: primary-backup
        group_options: {retry_seconds: 0.4, failure_timeout_seconds: 1.5, lease_seconds: 2}
    faults: {everything but clocks: {mix: [partition, latency, reset, kill, pause], every_seconds: 4}}

  # The coordinator crashes after it has requested the votes. Until then, every message between replicas takes 0.2 s.
  # Key a belongs to group 1, whose leader is n4, and key b belongs to group 2. The next leader of group 1 must finish
  # the transaction within two seconds, before the client times out.
  - systems: {partitioned: {groups: multi-paxos}}
    workloads: &scenario rw-register
    clients: {concurrency: 4, attempts: 1, timeout_seconds: 3, mode: pinned}
    minimum_operations: 0
    duration_seconds: 10
    scenario:
      name: the next leader decides
      faults:
        - {fault: latency, options: {latency_ms: 200, jitter_ms: 0}, at_seconds: 0.7, until_seconds: 2.1}
        - {fault: kill, options: {target: n4}, at_seconds: 2.1, until_seconds: 8}
      operations:
        - {at_seconds: 0.3, process: 1, replica: n2, f: transaction, key: "", value: [[r, a, null], [r, b, null]], outcome: ok}
        - {at_seconds: 1.1, process: 1, replica: n2, f: transaction, key: "", value: [[w, a, 1], [w, b, 1]], outcome: ok}
        - at_seconds: 4.1
          process: 2
          replica: n3
          f: transaction
          key: ""
          value: [[r, a, null], [r, b, null]]
          outcome: ok
          results: [[[r, a, 1], [r, b, 1]]]

  # Here n1 is the only coordinator, and crashes at the same point. Group 1 has voted yes, so it keeps its lock on key a
  # until n1 restarts.
  - systems: {partitioned: {groups: multi-paxos, coordinator: single, answer_seconds: 20}}
    workloads: *scenario
    clients: &once {concurrency: 4, attempts: 1, timeout_seconds: 20, mode: pinned}
    minimum_operations: 0
    duration_seconds: 10
    scenario:
      name: a single coordinator is dead
      faults:
        - {fault: latency, options: {latency_ms: 200, jitter_ms: 0}, at_seconds: 0.7, until_seconds: 2.1}
        - {fault: kill, options: {target: n1}, at_seconds: 2.1, until_seconds: 6}
      operations:
        - {at_seconds: 0.3, process: 1, replica: n2, f: transaction, key: "", value: [[r, a, null], [r, b, null]], outcome: ok}
        - {at_seconds: 1.1, process: 1, replica: n2, f: transaction, key: "", value: [[w, a, 1], [w, b, 1]], outcome: ok}
        - {at_seconds: 5, process: 2, replica: n3, f: transaction, key: "", value: [[r, a, null]], outcome: fail}
        - at_seconds: 9.5
          process: 2
          replica: n3
          f: transaction
          key: ""
          value: [[r, a, null], [r, b, null]]
          outcome: ok
          results: [[[r, a, 1], [r, b, 1]]]

  # The leader of every group crashes. Each group still has a majority, so transactions across groups continue.
  - systems: {partitioned: {groups: multi-paxos}}
    workloads: *scenario
    clients: *once
    minimum_operations: 0
    duration_seconds: 10
    scenario:
      name: one member of every group is dead
      faults:
        - {fault: kill, options: {target: n1}, at_seconds: 1, until_seconds: 9}
        - {fault: kill, options: {target: n4}, at_seconds: 1, until_seconds: 9}
        - {fault: kill, options: {target: n7}, at_seconds: 1, until_seconds: 9}
      operations:
        - {at_seconds: 4, process: 1, replica: n2, f: transaction, key: "", value: [[w, a, 1], [w, b, 1]], outcome: ok}
        - {at_seconds: 5, process: 2, replica: n5, f: transaction, key: "", value: [[r, a, null], [w, b, 2]], outcome: ok}

  # The primary of group 1 crashes. The map appoints a new primary only after the three-second lease has expired,
  # because until then the old primary might still be serving reads.
  - systems: {partitioned: {groups: primary-backup, group_options: {lease_seconds: 3}}}
    workloads: *scenario
    clients: {concurrency: 4, attempts: 1, timeout_seconds: 1, mode: pinned}
    minimum_operations: 0
    duration_seconds: 10
    scenario:
      name: the map names another primary
      faults:
        - {fault: kill, options: {target: n4}, at_seconds: 2, until_seconds: 9}
      operations:
        - {at_seconds: 1, process: 1, replica: n2, f: transaction, key: "", value: [[w, a, 1], [w, b, 1]], outcome: ok}
        - {at_seconds: 3.5, process: 2, replica: n3, f: transaction, key: "", value: [[w, a, 2]], outcome: info}
        - {at_seconds: 7, process: 3, replica: n3, f: transaction, key: "", value: [[r, a, null], [w, b, 3]], outcome: ok}
