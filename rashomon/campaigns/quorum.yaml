name: quorum
description: "Reads and writes with quorums. They are linearizable if R + W > N, and reads can be stale if the quorums do not overlap."

replicas: 5
workloads: {register: {cas: 0}}
clients: {concurrency: 10, rate_per_second: 150, mode: pinned}
duration_seconds: 14
minimum_operations: 100

cases:
  # Majority quorums. A write waits while the replica that assigns its version is down, so writes are less available
  # than with an elected leader.
  - systems: quorum
    faults:
      - none
      - partition: {shape: isolate}
      - partition: {shape: ring}
      - latency
      - kill: {target: minority, every_seconds: 5, for_seconds: 2.5}
      - pause
      - clock
      - everything: [partition, latency, reset, kill, pause, clock]

  # Other overlapping quorums: R = 2 with W = 4, and R = 5 with W = 1.
  - systems: [{quorum: {read_quorum: 2, write_quorum: 4}}, {quorum: {read_quorum: 5, write_quorum: 1}}]
    faults: {trouble: [kill: {target: one, every_seconds: 4, for_seconds: 1.5}, latency: {every_seconds: 5}]}
    simulation: {liveness_seconds: 0}

  # R + W = N: a write needs three replicas and a read needs two. A read that reaches only the other two replicas is
  # stale. There are eight writes, so that some of them get their version from a replica on their own side of the
  # partition.
  - systems: {quorum: {read_quorum: 2, write_quorum: 3, answer_seconds: 1.5}}
    clients: {concurrency: 20, attempts: 1, timeout_seconds: 3, mode: pinned}
    duration_seconds: 10
    expect: violation
    scenario:
      name: two that were cut off are asked
      faults:
        - {fault: partition, options: {shape: halves}, at_seconds: 2, until_seconds: 5}
        - {fault: latency, options: {target: n3, latency_ms: 300, jitter_ms: 0}, at_seconds: 5.5, until_seconds: 9}
        - {fault: latency, options: {target: n4, latency_ms: 300, jitter_ms: 0}, at_seconds: 5.5, until_seconds: 9}
        - {fault: latency, options: {target: n5, latency_ms: 300, jitter_ms: 0}, at_seconds: 5.5, until_seconds: 9}
      operations:
        - {at_seconds: 1, process: 1, replica: n3, f: write, key: x, value: old, outcome: ok}
        - {at_seconds: 2.6, process: 2, replica: n5, f: write, key: x, value: new 1}
        - {at_seconds: 2.6, process: 3, replica: n3, f: write, key: x, value: new 2}
        - {at_seconds: 2.6, process: 4, replica: n4, f: write, key: x, value: new 3}
        - {at_seconds: 2.6, process: 5, replica: n5, f: write, key: x, value: new 4}
        - {at_seconds: 2.6, process: 6, replica: n3, f: write, key: x, value: new 5}
        - {at_seconds: 2.6, process: 7, replica: n4, f: write, key: x, value: new 6}
        - {at_seconds: 2.6, process: 8, replica: n5, f: write, key: x, value: new 7}
        - {at_seconds: 2.6, process: 9, replica: n3, f: write, key: x, value: new 8}
        - {at_seconds: 7, process: 10, replica: n1, f: read, key: x, outcome: ok, results: [old]}
        - {at_seconds: 7, process: 11, replica: n2, f: read, key: x, outcome: ok, results: [old]}
      point:
        statement: If R + W = N, a read can miss an acknowledged write
        events:
          - {inject: 1, says: n1 and n2 are cut off from the other three replicas}
          - {complete: 9, outcome: ok, says: "A write reaches n3, n4 and n5, which are a write quorum"}
          - {inject: 4, says: "The partition heals, but n3, n4 and n5 are slow"}
          - {complete: 10, results: [old], says: "n1 and n2 are a read quorum, and both have only the old value"}
        anomaly: stale read

  # R = W = 1: every replica responds on its own. This is fast, but reads can be stale.
  - systems: {quorum: {read_quorum: 1, write_quorum: 1}}
    workloads: &shared {register: {cas: 0, processes_per_key: 10, read: 2, write: 1, delete: 0, single_write: 0}}
    faults: &uneven {uneven links: [latency: {latency_ms: 60, jitter_ms: 55, every_seconds: 3, for_seconds: 2.5, first_seconds: 0.5}]}
    expect: violation

  # W = 5 and R = 1 overlap. Without write-back, however, one read can return the new value, and a later read from
  # another replica the old value.
  - systems: {quorum: {read_quorum: 1, write_quorum: 5, bugs: [no-write-back]}}
    workloads: *shared
    faults: *uneven
    expect: violation

  # With this bug, versions are timestamps from different clocks, so a later write can get a lower version.
  - systems: {quorum: {bugs: [versions-by-clock]}}
    workloads: *shared
    faults: {clocks differ: [clock: {target: one, offset_seconds: 2, every_seconds: 3, for_seconds: 2.5, first_seconds: 0.5}]}
    expect: violation
