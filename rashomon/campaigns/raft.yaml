name: raft
description: Raft under crashes, pauses, clock errors and network faults, separately and combined, and with two seeded bugs.

replicas: 5
systems: raft
clients: {concurrency: 10, rate_per_second: 150}
duration_seconds: 20
minimum_operations: 300

cases:
  # The history must be linearizable under each of these faults.
  - faults:
      - none
      - partition: {shape: isolate, target: leader}
      - partition: {shape: bridge}
      - partition: {shape: ring}
      - partition: {shape: one-way, target: leader}
      - partition: {shape: random-halves, block: refuse}
      - latency
      - slow
      - reset
      - kill: {target: leader}
      - kill: {target: minority}
      - kill: {target: all, every_seconds: 10}
      - pause: {target: leader}
      - clock
      - everything: [partition, latency, reset, kill, pause, clock]

  # The log is compacted often, so lagging replicas must catch up from a snapshot.
  - systems: {raft: {snapshot_every: 20}}
    faults: {laggards: [kill: {target: minority, every_seconds: 4, for_seconds: 2}]}

  # The leader crashes while an operation is pending. The client resends the operation to the next leader with the same
  # id. That leader returns the stored result if the operation was already executed, and executes it otherwise.
  - replicas: 3
    clients: {concurrency: 10, attempts: 20, timeout_seconds: 1}
    duration_seconds: 12
    scenario:
      name: did it happen
      faults:
        - {fault: latency, options: {latency_ms: 200, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 4}
        - {fault: kill, options: {target: leader}, at_seconds: 2.3, until_seconds: 8}
      operations:
        - {at_seconds: 2, process: 1, replica: n1, f: cas, key: x, value: [null, first], outcome: ok, results: [true]}
        - {at_seconds: 7, process: 2, replica: n2, f: cas, key: x, value: [null, second], outcome: ok, results: [false]}
        - {at_seconds: 10.5, process: 3, replica: n1, f: read, key: x, outcome: ok, results: [first]}
      point:
        statement: A retried operation takes effect only once, although its leader crashed
        events:
          - {message: append, says: The leader sends the operation to the followers}
          - {inject: 2, says: The leader crashes before it can reply}
          - {role: leader, says: Another replica becomes the leader}
          - {complete: 1, results: [true],
             says: "The client retries, and gets the result of a first execution: its `cas` succeeded"}
          - {complete: 3, results: [first], says: A later read returns the value}

  # The leader is cut off, and its clock runs at a tenth of the normal rate. It still believes that it is the leader
  # while a new leader accepts a write. It confirms its leadership with a majority before each read, so the slow clock
  # does no harm.
  - replicas: 3
    clients: &persistent {concurrency: 10, attempts: 8, timeout_seconds: 0.5}
    duration_seconds: 10
    scenario:
      name: a deposed leader is asked
      faults:
        - {fault: clock, options: {target: leader, rate: 0.1, offset_seconds: 0}, at_seconds: 1.5, until_seconds: 7}
        - {fault: partition, options: {shape: isolate, target: leader}, at_seconds: 2.3, until_seconds: 7}
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: old, outcome: ok}
        - {at_seconds: 4.3, process: 2, replica: n1, f: write, key: x, value: new}
        - {at_seconds: 4.3, process: 3, replica: n2, f: write, key: x, value: newer}
        - {at_seconds: 5.6, process: 4, replica: n1, f: read, key: x}
        - {at_seconds: 5.6, process: 5, replica: n2, f: read, key: x}
        - {at_seconds: 5.6, process: 6, replica: n3, f: read, key: x}
      point:
        statement: A deposed leader serves no stale read, because it confirms its leadership before each read
        events:
          - {inject: 1, says: "The leader's clock slows down, so the leader will not notice that it is isolated"}
          - {inject: 2, says: The leader is cut off}
          - {role: leader, says: Another replica becomes the leader}
          - {complete: 3, outcome: ok, says: The new leader acknowledges a write}
          - {complete: 4, results: [new, newer],
             says: "A later read returns a new value, because only the new leader reaches a majority"}

  # With this bug, the old leader skips that confirmation and serves a stale read.
  - replicas: 3
    clients: *persistent
    duration_seconds: 10
    systems: {raft: {bugs: [stale-reads]}}
    scenario:
      name: a deposed leader answers
      faults:
        - {fault: clock, options: {target: leader, rate: 0.1, offset_seconds: 0}, at_seconds: 1.5, until_seconds: 7}
        - {fault: partition, options: {shape: isolate, target: leader}, at_seconds: 2.3, until_seconds: 7}
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: old, outcome: ok}
        - {at_seconds: 4.3, process: 2, replica: n1, f: write, key: x, value: new}
        - {at_seconds: 4.3, process: 3, replica: n2, f: write, key: x, value: newer}
        - {at_seconds: 5.6, process: 4, replica: n1, f: read, key: x}
        - {at_seconds: 5.6, process: 5, replica: n2, f: read, key: x}
        - {at_seconds: 5.6, process: 6, replica: n3, f: read, key: x}
      point:
        statement: A deposed leader that does not confirm its leadership serves a stale read
        events:
          - {inject: 1, says: "The leader's clock slows down, so the leader will not notice that it is isolated"}
          - {inject: 2, says: The leader is cut off}
          - {role: leader, says: Another replica becomes the leader}
          - {complete: 3, outcome: ok, says: The new leader acknowledges a write}
          - {complete: 4, results: [old], says: The old leader serves the old value without asking a majority}
        anomaly: stale read
    expect: violation

  # With this bug, two of five replicas count as a majority, so both sides of a partition accept writes.
  - systems: {raft: {bugs: [majority-off-by-one]}}
    workloads: {register: {processes_per_key: 10}}
    clients: {concurrency: 10, rate_per_second: 150, mode: pinned}
    faults: {halves: [partition: {shape: random-halves, every_seconds: 4, for_seconds: 3, first_seconds: 1}]}
    expect: violation
