name: consensus
description: "Consensus and total order multicast are the same problem: each is built from the other."

replicas: 3
clients: {concurrency: 6, rate_per_second: 30, mode: pinned}
duration_seconds: 8

cases:
  # Total order from consensus: one agreement of single-decree Paxos for each slot. All clients see one log.
  - systems: &total-order rashomon.node.examples.total_order:TotalOrder
    workloads: log
    faults: &storm
      storm:
        - partition: {every_seconds: 4, for_seconds: 1}
        - kill: {target: one, every_seconds: 4, for_seconds: 1}

  # Consensus from total order: each proposal goes into the log, and the first one there is the decision.
  # With Raft's log; and with the one above, which leads from consensus back to consensus.
  - systems: [raft, *total-order]
    workloads: write-once
    clients: {concurrency: 6, rate_per_second: 30}
    faults: *storm

  # Two replicas propose for slot 1. The one that loses proposes for slot 2, and all deliver both in that order.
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

  # Why the order matters. n2 gets `open` before `register`, and refuses to open an auction that is open on n1.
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
