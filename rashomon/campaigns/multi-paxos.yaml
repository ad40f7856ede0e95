name: multi-paxos
description: "Multi-Paxos under crashes, pauses and network faults, separately and combined. The history must stay linearizable."

replicas: 5
systems: multi-paxos
clients: {concurrency: 10, rate_per_second: 150}
duration_seconds: 30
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
      - everything: [partition, latency, reset, kill, pause]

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
          - {message: accept, says: The leader sends the operation to the followers}
          - {inject: 2, says: The leader crashes before it can reply}
          - {role: leader, says: Another replica becomes the leader}
          - {complete: 1, results: [true],
             says: "The client retries, and gets the result of a first execution: its `cas` succeeded"}
          - {complete: 3, results: [first], says: A later read returns the value}
