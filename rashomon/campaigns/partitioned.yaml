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
  # the transaction within two seconds, before the client times out. The crash comes as late as possible, because a
  # message between real replicas takes up to twice the latency if it has to wait for a heartbeat on the same link.
  - systems: {partitioned: {groups: multi-paxos}}
    workloads: &scenario rw-register
    clients: {concurrency: 4, attempts: 1, timeout_seconds: 3.3, mode: pinned}
    minimum_operations: 0
    duration_seconds: 10
    scenario:
      name: the next leader decides
      faults:
        - {fault: latency, options: {latency_ms: 200, jitter_ms: 0}, at_seconds: 0.7, until_seconds: 2.4}
        - {fault: kill, options: {target: n4}, at_seconds: 2.4, until_seconds: 8}
      operations:
        - {at_seconds: 0.3, process: 1, replica: n2, f: transaction, key: "", value: [[r, a, null], [r, b, null]], outcome: ok}
        - {at_seconds: 1.1, process: 1, replica: n2, f: transaction, key: "", value: [[w, a, 1], [w, b, 1]], outcome: ok}
        - at_seconds: 4.4
          process: 2
          replica: n3
          f: transaction
          key: ""
          value: [[r, a, null], [r, b, null]]
          outcome: ok
          results: [[[r, a, 1], [r, b, 1]]]
      point:
        statement: Two-phase commit does not block if the coordinator is replicated
        events:
          - {message: lock, sender: n4, fields: {value: {transaction: p1/1 of group 1}},
             says: "n4, the leader of group 1, coordinates a transaction and asks group 2 for its vote"}
          - {inject: 2, says: The coordinator n4 crashes before it has decided}
          - {log: which has 1 transactions in doubt, replica: group 1,
             says: The next leader of group 1 finds the transaction in the group's log}
          - {message: finish, sender: group 1, fields: {value: {commit: true}},
             says: "The new leader decides, and tells group 2 to commit"}
          - {complete: 2, outcome: ok, says: The transaction succeeds}
          - {heal: 2, says: n4 restarts only after that}
        never:
          - {message: finish, fields: {value: {transaction: p1/1 of group 1}}, before: 2,
             says: n4 sends no decision before it crashes}

  # Here n1 is the only coordinator, and also crashes before it has decided. Group 1 has voted yes, so it keeps its lock on key a
  # until n1 restarts.
  - systems: {partitioned: {groups: multi-paxos, coordinator: single, answer_seconds: 20}}
    workloads: *scenario
    clients: &once {concurrency: 4, attempts: 1, timeout_seconds: 20, mode: pinned}
    minimum_operations: 0
    duration_seconds: 10
    scenario:
      name: a single coordinator is dead
      faults:
        - {fault: latency, options: {latency_ms: 200, jitter_ms: 0}, at_seconds: 0.7, until_seconds: 2.6}
        - {fault: kill, options: {target: n1}, at_seconds: 2.6, until_seconds: 6}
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
      point:
        statement: "Two-phase commit blocked: its only coordinator crashed after group 1 had voted yes"
        events:
          - {invoke: 2, says: p1 starts a transaction that writes key a in group 1 and key b in group 2}
          - {message: answer, sender: group 1, receiver: n1, fields: {to: lock, result: ["yes", [[w, a, 1]]]},
             says: "Group 1 votes yes. It may now neither commit nor abort on its own, so it keeps its lock on key a"}
          - {inject: 2, says: "n1, the only coordinator, crashes before it has sent a decision"}
          - {complete: 3, outcome: fail, says: "Another client's read of key a fails on that lock, although every replica of group 1 is running"}
          - {heal: 2, says: The coordinator restarts}
          - {state: unlocked, of: key a, replica: group 1, says: "Only now does group 1 learn the decision, and release the lock"}
        never:
          - {message: finish, fields: {value: {transaction: p1/1 of coordinator}}, before: 5,
             says: No replica sends a decision while the coordinator is down}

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
      point:
        statement: Transactions across groups continue while each group has a majority
        events:
          - {inject: 3, says: The leaders of all three groups crash}
          - {role: leader, replica: group 1, says: Group 1 elects a new leader}
          - {complete: 1, outcome: ok, says: A transaction across both data groups commits}
          - {heal: 1, says: The old leaders restart only after that}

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
      point:
        statement: The map appoints a new primary only after the old primary's lease has expired
        events:
          - {inject: 1, says: The primary of group 1 crashes}
          - {complete: 2, outcome: info, says: "A transaction times out, because the lease of n4 is still valid"}
          - {log: the lease of n4 has expired, replica: map, says: "The lease expires, and the map appoints another primary"}
          - {complete: 3, outcome: ok, says: The next transaction succeeds}

  # Key a belongs to group 1, and key b to group 2. No transaction uses both, so the groups have nothing to tell each
  # other. Group 1 does not even notice that all of group 2 crashes.
  - systems: {partitioned: {groups: multi-paxos}}
    workloads: *scenario
    clients: *once
    minimum_operations: 0
    duration_seconds: 5
    scenario:
      name: partitions that never interact
      faults:
        - {fault: kill, options: {target: n7}, at_seconds: 2, until_seconds: 4}
        - {fault: kill, options: {target: n8}, at_seconds: 2, until_seconds: 4}
        - {fault: kill, options: {target: n9}, at_seconds: 2, until_seconds: 4}
      operations:
        - {at_seconds: 1, process: 1, replica: n2, f: transaction, key: "", value: [[w, a, 1]], outcome: ok}
        - {at_seconds: 1.5, process: 2, replica: n3, f: transaction, key: "", value: [[w, b, 1]], outcome: ok}
        - {at_seconds: 3, process: 1, replica: n2, f: transaction, key: "", value: [[r, a, null], [w, a, 2]], outcome: ok}
      point:
        statement: Partitions never interact if each transaction stays within one partition
        events:
          - {message: accept, sender: group 1, says: Group 1 replicates a transaction on key a in its own log}
          - {message: accept, sender: group 2, says: Group 2 replicates a transaction on key b in its own log}
          - {inject: 3, says: All replicas of group 2 crash}
          - {complete: 3, results: [[[r, a, 1], [w, a, 2]]], says: Group 1 still commits a transaction}
          - {heal: 1, says: Group 2 restarts only after that}
        never:
          - {message: any, sender: group 1, receiver: group 2, says: Group 1 never sends a message to group 2}
          - {message: any, sender: group 2, receiver: group 1, says: Group 2 never sends a message to group 1}
          - {message: lock, says: No transaction needs two-phase commit}
