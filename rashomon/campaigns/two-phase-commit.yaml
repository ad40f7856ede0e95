name: two-phase-commit
description: "Two-phase commit under faults. It never returns a wrong result, but blocks while its leader or any other replica is down."

replicas: 3
clients: {concurrency: 9, rate_per_second: 120}
duration_seconds: 12
minimum_operations: 30

cases:
  # All results are correct, whichever replica is down. Nothing commits while the leader is down, which the checker
  # `availability` reports.
  - systems: two-phase-commit
    faults:
      - none
      - blocking: [kill: {target: leader, at_seconds: [2, 7], for_seconds: 3}]
      - one-dead: [kill: {target: follower, at_seconds: [2, 7], for_seconds: 3}]
      - storm:
          - kill: {every_seconds: 4, for_seconds: 1}
          - partition: {every_seconds: 4, for_seconds: 1}
          - pause: {every_seconds: 5, for_seconds: 1}
          - latency: {every_seconds: 5, for_seconds: 2}

  # Every replica serves reads. A replica that has voted but does not know the decision yet must wait.
  - systems: two-phase-commit
    workloads: {register: {processes_per_key: 5}}
    clients: {concurrency: 10, rate_per_second: 120, mode: pinned}
    faults: {split: [partition: {shape: isolate, every_seconds: 3, for_seconds: 1}]}

  # With this bug, the leader commits without all votes. A replica that missed the write then serves stale reads.
  - systems: {two-phase-commit: {bugs: [commits-without-all]}}
    workloads: {register: {processes_per_key: 5}}
    clients: {concurrency: 10, rate_per_second: 120, mode: pinned}
    faults: {split: [partition: {shape: isolate, every_seconds: 3, for_seconds: 1}]}
    expect: violation

  # With this bug, a replica that has not received the decision decides on its own.
  - systems: {two-phase-commit: {bugs: [decides-alone]}}
    workloads: {register: {processes_per_key: 5}}
    clients: {concurrency: 10, rate_per_second: 120, mode: pinned}
    faults: {split: [partition: {shape: isolate, every_seconds: 3, for_seconds: 1}]}
    expect: violation

  # In this scenario, every message between replicas takes 0.5 s, and both votes are in flight when the leader crashes.
  # n2 and n3 have voted yes and do not know the decision, so they wait. The leader aborts the operation after its
  # restart.
  - systems: {two-phase-commit: {retry_seconds: 2, vote_seconds: 4}}
    workloads: register
    clients: {concurrency: 4, attempts: 1, timeout_seconds: 8, mode: pinned}
    duration_seconds: 18
    scenario:
      name: the leader dies between the phases
      faults:
        - {fault: latency, options: {latency_ms: 500, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 4}
        - {fault: kill, options: {target: n1}, at_seconds: 2.2, until_seconds: 11}
      operations:
        - {at_seconds: 1.5, process: 1, replica: n1, f: write, key: x, value: first, outcome: info}
        - {at_seconds: 3, process: 2, replica: n2, f: read, key: x, outcome: fail}
        - {at_seconds: 3, process: 3, replica: n3, f: write, key: x, value: second, outcome: fail}
        - {at_seconds: 9.5, process: 2, replica: n2, f: read, key: x, outcome: ok, results: [null]}
        - {at_seconds: 16, process: 3, replica: n3, f: read, key: x, outcome: ok, results: [null]}
      point:
        statement: "Two-phase commit blocked: replicas that voted yes had to wait for their crashed leader"
        events:
          - {message: prepare, sender: n1, says: The leader n1 asks the other replicas to vote on a write}
          - {inject: 2, says: The leader n1 crashes before it has decided}
          - {message: ask, sender: n2,
             says: "n2 has voted yes, so it may neither commit nor abort on its own. It can only ask n1"}
          - {complete: 2, outcome: fail, says: "A read at n2 fails, because n2 does not know whether the write took effect"}
          - {message: decide, sender: n1, says: "The leader restarts, and aborts the write"}
          - {complete: 4, results: [null], says: Only now can n2 serve a read}
