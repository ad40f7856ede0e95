name: consistency
description: "Small scenarios whose histories are linearizable, only sequentially consistent, only causally consistent, or none of these."

cluster: simulated
replicas: 4
workloads: {register: {cas: 0}}
clients: {attempts: 1, mode: pinned}
duration_seconds: 6
checks: {checkers: [consistency, scenario]}
# Messages between n1 and n3, and between n2 and n4, take one second. All other messages take 10 ms. Heartbeats are
# rare, so that no replica relays the updates of another replica.
simulation:
  places: {a: [n1], b: [n2], c: [n3], d: [n4]}
  between_places_ms: {a-b: 10, a-c: 1000, a-d: 10, b-c: 10, b-d: 1000, c-d: 10}
systems: {causal: {heartbeat_seconds: 30}}

cases:
  - scenario:
      name: "linearizable: a read after the write has arrived"
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: a}
        - {at_seconds: 3, process: 3, replica: n3, f: read, key: x, outcome: ok, results: [a]}
      point:
        statement: A read that returns the latest write is linearizable
        events:
          - {complete: 1, outcome: ok, says: n1 acknowledges a write}
          - {message: updates, sender: n1, receiver: n3, says: n1 sends the write to n3}
          - {complete: 2, results: [a], says: A later read at n3 returns it}

  # The read is stale, but a single server could have executed it before the write.
  - scenario:
      name: "sequential: a stale read"
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: a}
        - {at_seconds: 1.5, process: 3, replica: n3, f: read, key: x, outcome: ok, results: [null]}
      point:
        statement: A stale read is sequentially consistent, but not linearizable
        events:
          - {complete: 1, outcome: ok, says: n1 acknowledges a write}
          - {invoke: 2, says: "Another client starts to read after that, before the write has reached n3"}
          - {complete: 2, results: [null], says: "The read misses the write, as if it had come first"}

  # Neither write is a cause of the other, so causal consistency allows p3 and p4 to see them in opposite orders.
  - scenario:
      name: "causal: concurrent writes in two orders"
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: a}
        - {at_seconds: 1, process: 2, replica: n2, f: write, key: y, value: b}
        - {at_seconds: 1.5, process: 3, replica: n3, f: read, key: y, outcome: ok, results: [b]}
        - {at_seconds: 1.6, process: 3, replica: n3, f: read, key: x, outcome: ok, results: [null]}
        - {at_seconds: 1.5, process: 4, replica: n4, f: read, key: x, outcome: ok, results: [a]}
        - {at_seconds: 1.6, process: 4, replica: n4, f: read, key: y, outcome: ok, results: [null]}
      point:
        statement: Causal consistency lets two clients see concurrent writes in opposite orders
        events:
          - {complete: 3, results: [b], says: p3 sees the write of y}
          - {complete: 4, results: [a], says: p4 sees the write of x}
          - {complete: 5, results: [null], says: "p3 does not see x yet, so for p3, y was written first"}
          - {complete: 6, results: [null], says: "p4 does not see y yet, so for p4, x was written first"}

  # p2 reads a before it writes b, so a is a cause of b. With this bug, n3 shows b without a, which violates causal
  # consistency.
  - systems: {causal: {heartbeat_seconds: 30, bugs: [ignores-causes]}}
    expect: violation
    scenario:
      name: "not causal: an effect before its cause"
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: a}
        - {at_seconds: 1.15, process: 2, replica: n2, f: read, key: x, outcome: ok, results: [a]}
        - {at_seconds: 1.2, process: 2, replica: n2, f: write, key: y, value: b}
        - {at_seconds: 1.5, process: 3, replica: n3, f: read, key: y, outcome: ok, results: [b]}
        - {at_seconds: 1.6, process: 3, replica: n3, f: read, key: x, outcome: ok, results: [null]}
      point:
        statement: A replica that ignores causes shows an effect before its cause
        events:
          - {complete: 2, results: [a], says: p2 reads the write of x}
          - {complete: 3, outcome: ok, says: "p2 then writes y, so the write of x is a cause of the write of y"}
          - {complete: 4, results: [b], says: n3 shows y as soon as it arrives}
          - {complete: 5, results: [null], says: n3 does not have x yet}
        anomaly: overwritten in its past

  # Without the bug, n3 receives b early, but hides it until a has arrived.
  - scenario:
      name: "sequential: the effect waits for its cause"
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: a}
        - {at_seconds: 1.15, process: 2, replica: n2, f: read, key: x, outcome: ok, results: [a]}
        - {at_seconds: 1.2, process: 2, replica: n2, f: write, key: y, value: b}
        - {at_seconds: 1.5, process: 3, replica: n3, f: read, key: y, outcome: ok, results: [null]}
        - {at_seconds: 2.5, process: 3, replica: n3, f: read, key: y, outcome: ok, results: [b]}
        - {at_seconds: 2.6, process: 3, replica: n3, f: read, key: x, outcome: ok, results: [a]}
      point:
        statement: A causal replica hides a write until its cause has arrived
        events:
          - {complete: 2, results: [a], says: p2 reads the write of x}
          - {message: updates, sender: n2, receiver: n3, says: "p2 then writes y, and n2 sends this write with its cause"}
          - {complete: 4, results: [null], says: "n3 does not have x yet, so it hides y"}
          - {complete: 5, results: [b], says: "After x has arrived, n3 shows y"}
          - {complete: 6, results: [a], says: n3 also shows x}
