name: consensus
description: "Shows that consensus and total order multicast are equivalent, by building each from the other."

replicas: 3
clients: {concurrency: 6, rate_per_second: 30, mode: pinned}
duration_seconds: 8

cases:
  # Total order multicast built from consensus, with one instance of single-decree Paxos per slot. All clients see the
  # same log.
  - systems: &total-order rashomon.node.examples.total_order:TotalOrder
    workloads: log
    faults: &storm
      storm:
        - partition: {every_seconds: 4, for_seconds: 1}
        - kill: {target: one, every_seconds: 4, for_seconds: 1}

  # Consensus built from total order multicast: every proposal is appended to a log, and the first proposal in the log
  # is chosen. The log is either Raft's, or the Paxos-based log of the previous case.
  - systems: [raft, *total-order]
    workloads: write-once
    clients: {concurrency: 6, rate_per_second: 30}
    faults: *storm

  # Two replicas propose a message for slot 1. The loser proposes its message for slot 2, and all replicas deliver both
  # messages in that order.
  - systems: *total-order
    workloads: log
    cluster: simulated
    simulation: {delay_ms: 10, jitter_ms: 0}
    scenario:
      name: two messages for one slot
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: append, key: l, value: a, outcome: ok, results: [1]}
        - {at_seconds: 1, process: 2, replica: n2, f: append, key: l, value: b, outcome: ok, results: [0]}
        - {at_seconds: 2, process: 1, replica: n1, f: read, key: l, outcome: ok, results: [[b, a]]}
        - {at_seconds: 3, process: 2, replica: n2, f: read, key: l, outcome: ok, results: [[b, a]]}
        - {at_seconds: 4, process: 3, replica: n3, f: read, key: l, outcome: ok, results: [[b, a]]}
      point:
        statement: One instance of consensus per slot puts concurrent messages into one order
        events:
          - {message: decide, sender: n2, says: "n1 and n2 compete for slot 1, and the message of n2 is chosen"}
          - {message: prepare, sender: n1, says: n1 proposes its message again for the next slot}
          - {complete: 1, results: [1], says: That message gets the second position}
          - {complete: 5, results: [[b, a]], says: "n3, which proposed neither message, delivers them in the same order"}

  # This scenario shows why the order matters. n2 receives `open` before `register`, so it rejects an auction that n1
  # has opened.
  - systems: {primary-backup: {ship: operations, reads: any, bugs: [applies-out-of-order]}}
    workloads: auction
    cluster: simulated
    checks: {checkers: [linearizable, scenario]}
    expect: violation
    scenario:
      name: replicas in different orders diverge
      messages: {n1->n2 update 1: late 50}
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: register, key: h, value: ann}
        - {at_seconds: 1.02, process: 2, replica: n1, f: open, key: h, value: [ann, vase], outcome: ok, results: [true]}
        - {at_seconds: 5, process: 3, replica: n2, f: look, key: h, value: vase}
      point:
        statement: Replicas that apply the same operations in different orders diverge
        events:
          - {message: update, receiver: n2, says: "The primary sends `register` to n2, and the message is delayed"}
          - {message: update, receiver: n2, says: "`open` overtakes it"}
          - {complete: 2, results: [true], says: "The primary has opened the auction, because the seller is registered"}
          - {complete: 3, results: [null], says: "n2 applied `open` first and rejected it, so it has no such auction"}
        anomaly: no order
