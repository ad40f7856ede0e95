name: leased-primary
description: "A primary that serves reads under a lease. Reads are correct while clock drift stays within the bound, and can be stale otherwise."

replicas: 3
clients: {concurrency: 9, rate_per_second: 120}
duration_seconds: 14
minimum_operations: 100

cases:
  # The protocol is linearizable under all of these faults, because the clocks are accurate.
  - systems: leased-primary
    replicas: 5
    faults:
      - none
      - partition: {shape: isolate, target: primary}
      - partition: {shape: one-way, target: primary}
      - partition: {shape: bridge}
      - kill: {target: primary}
      - kill: {target: all, every_seconds: 8}
      - pause: {target: primary}
      - everything: [partition, latency, reset, kill, pause]

  # Clocks drift by 10%, which is within the bound. Healing the fault makes a clock jump, which also counts against the
  # bound.
  - systems: {leased-primary: {max_drift: 0.3}}
    faults:
      clocks within the bound:
        - clock: {target: primary, rate: 0.9, offset_seconds: 0, every_seconds: 4, for_seconds: 3, first_seconds: 0.5}
        - clock: {target: follower, rate: 1.1, offset_seconds: 0, every_seconds: 4, for_seconds: 3, first_seconds: 0.7}
        - partition: {shape: isolate, target: primary, every_seconds: 4, for_seconds: 2.5, first_seconds: 1}

  # The primary is cut off, and a new primary is elected and accepts a write. Then every replica receives a read,
  # including the old primary.
  - systems: leased-primary
    clients: &persistent {concurrency: 10, attempts: 8, timeout_seconds: 0.5}
    duration_seconds: 10
    scenario:
      name: the primary is cut off
      faults:
        - {fault: partition, options: {shape: isolate, target: primary}, at_seconds: 2.3, until_seconds: 7}
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: old, outcome: ok}
        - {at_seconds: 4.3, process: 2, replica: n1, f: write, key: x, value: new}
        - {at_seconds: 4.3, process: 3, replica: n2, f: write, key: x, value: newer}
        - {at_seconds: 5.6, process: 4, replica: n1, f: read, key: x}
        - {at_seconds: 5.6, process: 5, replica: n2, f: read, key: x}
        - {at_seconds: 5.6, process: 6, replica: n3, f: read, key: x}
      point:
        statement: A primary that is cut off gives up its lease before another primary is elected
        events:
          - {inject: 1, says: The primary is cut off from the other replicas}
          - {log: stops leading, says: "The primary cannot renew its lease, and steps down"}
          - {role: primary, says: Another replica becomes the primary}
          - {complete: 3, outcome: ok, says: The new primary acknowledges a write}
          - {complete: 4, results: [new, newer], says: A later read returns a new value}

  # The old primary is cut off again, but its clock runs at a fifth of the normal rate. It believes that its lease is
  # still valid.
  - systems: leased-primary
    clients: *persistent
    duration_seconds: 10
    scenario:
      name: the clock of the primary is beyond the bound
      faults:
        - {fault: clock, options: {target: primary, rate: 0.2, offset_seconds: 0}, at_seconds: 1.5, until_seconds: 7}
        - {fault: partition, options: {shape: isolate, target: primary}, at_seconds: 2.3, until_seconds: 7}
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: old, outcome: ok}
        - {at_seconds: 4.3, process: 2, replica: n1, f: write, key: x, value: new}
        - {at_seconds: 4.3, process: 3, replica: n2, f: write, key: x, value: newer}
        - {at_seconds: 5.6, process: 4, replica: n1, f: read, key: x}
        - {at_seconds: 5.6, process: 5, replica: n2, f: read, key: x}
        - {at_seconds: 5.6, process: 6, replica: n3, f: read, key: x}
      point:
        statement: A lease does not prevent a stale read if the primary's clock drifts beyond the bound
        events:
          - {inject: 1, says: The clock of the primary slows to a fifth of the normal rate}
          - {inject: 2, says: The primary is cut off from the other replicas}
          - {role: primary, says: "The lease expires on the other clocks, and another replica becomes the primary"}
          - {complete: 3, outcome: ok, says: The new primary acknowledges a write}
          - {complete: 4, results: [old], says: "On its slow clock, the old primary still has the lease, and serves the old value"}
        anomaly: stale read
    expect: violation

  # The clocks are accurate, but with this bug the primary keeps serving after its lease has expired.
  - clients: *persistent
    duration_seconds: 10
    systems: {leased-primary: {bugs: [serves-after-expiry]}}
    scenario:
      name: the primary serves after its lease
      faults:
        - {fault: partition, options: {shape: isolate, target: primary}, at_seconds: 2.3, until_seconds: 7}
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: old, outcome: ok}
        - {at_seconds: 4.3, process: 2, replica: n1, f: write, key: x, value: new}
        - {at_seconds: 4.3, process: 3, replica: n2, f: write, key: x, value: newer}
        - {at_seconds: 5.6, process: 4, replica: n1, f: read, key: x}
        - {at_seconds: 5.6, process: 5, replica: n2, f: read, key: x}
        - {at_seconds: 5.6, process: 6, replica: n3, f: read, key: x}
      point:
        statement: A primary that ignores the expiry of its lease serves a stale read
        events:
          - {inject: 1, says: The primary is cut off from the other replicas}
          - {role: primary, says: "The lease expires, and another replica becomes the primary"}
          - {complete: 3, outcome: ok, says: The new primary acknowledges a write}
          - {complete: 4, results: [old], says: The old primary still serves the old value}
        anomaly: stale read
    expect: violation

  # The clocks are accurate, but with this bug the backups elect a new primary before the old lease has expired.
  - clients: *persistent
    duration_seconds: 10
    systems: {leased-primary: {lease_seconds: 6, bugs: [new-primary-does-not-wait]}}
    scenario:
      name: the others don't wait
      faults:
        - {fault: partition, options: {shape: isolate, target: primary}, at_seconds: 2.3, until_seconds: 7}
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: old, outcome: ok}
        - {at_seconds: 4.3, process: 2, replica: n1, f: write, key: x, value: new}
        - {at_seconds: 4.3, process: 3, replica: n2, f: write, key: x, value: newer}
        - {at_seconds: 5.6, process: 4, replica: n1, f: read, key: x}
        - {at_seconds: 5.6, process: 5, replica: n2, f: read, key: x}
        - {at_seconds: 5.6, process: 6, replica: n3, f: read, key: x}
      point:
        statement: Backups that do not wait for the lease to expire cause a stale read
        events:
          - {inject: 1, says: The primary is cut off from the other replicas}
          - {role: primary, says: The backups elect a new primary during the six-second lease}
          - {complete: 3, outcome: ok, says: The new primary acknowledges a write}
          - {complete: 4, results: [old], says: "The old primary relies on its lease, and serves the old value"}
        anomaly: stale read
    expect: violation

  # A six-second lease lasts longer on a slow clock. The backups wait long enough to cover the maximum drift.
  - clients: *persistent
    duration_seconds: 12
    systems: {leased-primary: {max_drift: 0.3, lease_seconds: 6}}
    scenario:
      name: a slow clock within the bound
      faults:
        - {fault: clock, options: {target: primary, rate: 0.7, offset_seconds: 0}, at_seconds: 1.5, until_seconds: 11.5}
        - {fault: partition, options: {shape: isolate, target: primary}, at_seconds: 2.3, until_seconds: 11.5}
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: old, outcome: ok}
        - {at_seconds: 9.4, process: 2, replica: n1, f: write, key: x, value: new}
        - {at_seconds: 9.4, process: 3, replica: n2, f: write, key: x, value: newer}
        - {at_seconds: 10, process: 4, replica: n1, f: read, key: x}
        - {at_seconds: 10, process: 5, replica: n2, f: read, key: x}
        - {at_seconds: 10, process: 6, replica: n3, f: read, key: x}
      point:
        statement: Backups that allow for clock drift wait until a slow primary's lease has expired
        events:
          - {inject: 1, says: "The clock of the primary slows by 30%, which is within the bound"}
          - {inject: 2, says: The primary is cut off from the other replicas}
          - {complete: 4, results: [old], says: "More than six seconds later, the primary still serves reads under its lease"}
        never:
          - {message: vote, after: 2, before: 3, says: "Until then, no backup asks for votes, so the value is still current"}

  # With this bug, the backups do not allow for drift, and elect a new primary too early.
  - clients: *persistent
    duration_seconds: 12
    systems: {leased-primary: {max_drift: 0.3, lease_seconds: 6, bugs: [ignores-drift]}}
    scenario:
      name: a slow clock within the bound
      faults:
        - {fault: clock, options: {target: primary, rate: 0.7, offset_seconds: 0}, at_seconds: 1.5, until_seconds: 11.5}
        - {fault: partition, options: {shape: isolate, target: primary}, at_seconds: 2.3, until_seconds: 11.5}
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: old, outcome: ok}
        - {at_seconds: 9.4, process: 2, replica: n1, f: write, key: x, value: new}
        - {at_seconds: 9.4, process: 3, replica: n2, f: write, key: x, value: newer}
        - {at_seconds: 10, process: 4, replica: n1, f: read, key: x}
        - {at_seconds: 10, process: 5, replica: n2, f: read, key: x}
        - {at_seconds: 10, process: 6, replica: n3, f: read, key: x}
      point:
        statement: Backups that do not allow for clock drift elect a new primary too early
        events:
          - {inject: 1, says: "The clock of the primary slows by 30%, which is within the bound"}
          - {inject: 2, says: The primary is cut off from the other replicas}
          - {role: primary, says: "The backups wait only six seconds, and elect a new primary"}
          - {complete: 3, outcome: ok, says: The new primary acknowledges a write}
          - {complete: 4, results: [old], says: "On its slow clock, the old primary still has the lease, and serves the old value"}
        anomaly: stale read
    expect: violation

  # The backups grant an eight-second lease and are then restarted. They no longer remember the grant, so they wait for
  # a full lease period before they vote.
  - clients: *persistent
    duration_seconds: 12
    systems: {leased-primary: {max_drift: 0.3, lease_seconds: 8}}
    scenario:
      name: the others are restarted
      faults:
        - {fault: partition, options: {shape: isolate, target: primary}, at_seconds: 2.3, until_seconds: 11.5}
        - {fault: kill, options: {target: follower}, at_seconds: 2.6, until_seconds: 3.4}
        - {fault: kill, options: {target: follower}, at_seconds: 3, until_seconds: 3.8}
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: old, outcome: ok}
        - {at_seconds: 8, process: 2, replica: n1, f: write, key: x, value: new}
        - {at_seconds: 8, process: 3, replica: n2, f: write, key: x, value: newer}
        - {at_seconds: 9.2, process: 4, replica: n1, f: read, key: x}
        - {at_seconds: 9.2, process: 5, replica: n2, f: read, key: x}
        - {at_seconds: 9.2, process: 6, replica: n3, f: read, key: x}
      point:
        statement: Restarted backups wait for a full lease period, because they may have granted a lease
        events:
          - {inject: 1, says: The primary is cut off from the other replicas}
          - {heal: 3, says: "Both backups restart, and no longer remember the lease that they granted"}
          - {complete: 4, results: [old], says: The primary still serves reads under that lease}
        never:
          - {message: vote, after: 1, before: 3, says: "Until then, no backup asks for votes, so the value is still current"}

  # With this bug, the restarted backups vote without waiting.
  - clients: *persistent
    duration_seconds: 12
    systems: {leased-primary: {max_drift: 0.3, lease_seconds: 8, bugs: [forgets-grants]}}
    scenario:
      name: the others are restarted
      faults:
        - {fault: partition, options: {shape: isolate, target: primary}, at_seconds: 2.3, until_seconds: 11.5}
        - {fault: kill, options: {target: follower}, at_seconds: 2.6, until_seconds: 3.4}
        - {fault: kill, options: {target: follower}, at_seconds: 3, until_seconds: 3.8}
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: old, outcome: ok}
        - {at_seconds: 8, process: 2, replica: n1, f: write, key: x, value: new}
        - {at_seconds: 8, process: 3, replica: n2, f: write, key: x, value: newer}
        - {at_seconds: 9.2, process: 4, replica: n1, f: read, key: x}
        - {at_seconds: 9.2, process: 5, replica: n2, f: read, key: x}
        - {at_seconds: 9.2, process: 6, replica: n3, f: read, key: x}
      point:
        statement: Restarted backups that forget the lease they granted cause a stale read
        events:
          - {inject: 1, says: The primary is cut off from the other replicas}
          - {heal: 3, says: "Both backups restart, and no longer remember the lease that they granted"}
          - {role: primary, says: They elect a new primary without waiting}
          - {complete: 3, outcome: ok, says: The new primary acknowledges a write}
          - {complete: 4, results: [old], says: "The old primary relies on its lease, and serves the old value"}
        anomaly: stale read
    expect: violation
