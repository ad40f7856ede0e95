name: naive-two-phase
description: "Two-phase agreement without ballots. It works with one coordinator, and fails if there are two or the coordinator is replaced."

replicas: 3
clients: {concurrency: 10, rate_per_second: 200}
workloads: {write-once: {processes_per_key: 5}}
duration_seconds: 12

cases:
  # Two phases are enough as long as there is one coordinator and it does not crash.
  - systems: naive-two-phase
    faults: [none, {backups-die: [kill: {target: follower, every_seconds: 4, for_seconds: 1.5}]}]

  # n1 and n2 cannot reach each other, so both act as coordinator. n3 acknowledges the proposals of both.
  - systems: naive-two-phase
    workloads: {write-once: {processes_per_key: 10, operations_per_key: 3}}
    clients: {concurrency: 10, rate_per_second: 300, mode: pinned}
    faults: {two-coordinators: [partition: {shape: bridge, every_seconds: 3, for_seconds: 2, first_seconds: 1}]}
    expect: violation

  # If every replica acts as a coordinator, the protocol fails even without faults.
  - systems: {naive-two-phase: {coordinators: all}}
    workloads: {write-once: {processes_per_key: 10, operations_per_key: 3}}
    clients: {concurrency: 10, rate_per_second: 300, mode: pinned}
    expect: violation

  # In the following two scenarios, every message between replicas takes 0.5 s, so that a fault can be placed between
  # two messages.

  # After 1 s, n1 and n2 cannot reach each other. n2 suspects that n1 has crashed, and becomes a second coordinator. n3
  # acknowledges the proposals of both.
  - systems: {naive-two-phase: {failure_timeout_seconds: 1, answer_seconds: 30}}
    clients: &patient {concurrency: 3, attempts: 1, timeout_seconds: 8, mode: pinned}
    duration_seconds: 10
    minimum_operations: 2
    expect: violation
    scenario:
      name: two coordinators in one slot
      faults:
        - {fault: latency, options: {latency_ms: 500, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 9}
        - {fault: partition, options: {shape: bridge}, seed: 5, at_seconds: 1, until_seconds: 9}
      operations:
        - {at_seconds: 4, process: 1, replica: n1, f: write, key: x, value: first, outcome: ok, results: [true]}
        - {at_seconds: 4.2, process: 2, replica: n2, f: write, key: x, value: second, outcome: ok, results: [true]}
      point:
        statement: Without ballots, two coordinators can commit different values for the same slot
        events:
          - {inject: 2, says: "n1 and n2 lose contact, but both still reach n3"}
          - {role: leader, replica: n2, says: "n2 suspects that n1 has crashed, and becomes a second coordinator"}
          - {message: ack, sender: n3, receiver: n1, says: n3 acknowledges the proposal of n1}
          - {message: ack, sender: n3, receiver: n2, says: n3 also acknowledges the proposal of n2}
          - {complete: 2, results: [true], says: Both writes succeed}
        anomaly: written twice

  # n1 receives both acknowledgments and replies to its client, but its commit message is lost. n2 takes over without
  # asking which values were acknowledged. Heartbeats are rare, so that they do not delay other messages.
  - systems: {naive-two-phase: {heartbeat_seconds: 10, failure_timeout_seconds: 12, answer_seconds: 30}}
    clients: *patient
    duration_seconds: 22
    minimum_operations: 2
    expect: violation
    scenario:
      name: the coordinator is gone before it says commit
      faults:
        - {fault: latency, options: {latency_ms: 500, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 21}
        - {fault: partition, options: {shape: one-way, target: n1}, at_seconds: 2.2, until_seconds: 21}
      operations:
        - {at_seconds: 1.5, process: 1, replica: n1, f: write, key: x, value: first, outcome: ok, results: [true]}
        - {at_seconds: 17, process: 2, replica: n2, f: write, key: x, value: second, outcome: ok, results: [true]}
      point:
        statement: A new coordinator that does not ask what was acknowledged overwrites a committed value
        events:
          - {inject: 2, says: The messages of n1 stop reaching the other replicas}
          - {complete: 1, results: [true], says: "n1 has all acknowledgments and replies to its client, but its commit is lost"}
          - {role: leader, replica: n2, says: n2 takes over}
          - {message: value, sender: n2, says: n2 proposes another value for the same slot}
          - {complete: 2, results: [true], says: The second write succeeds too}
        anomaly: written twice
