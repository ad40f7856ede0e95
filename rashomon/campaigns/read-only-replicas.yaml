name: read-only-replicas
description: "One origin with read-only copies behind a load balancer. Measures how stale reads get with push and with pull."

replicas: 4
workloads: {register: {processes_per_key: 5, read: 8, write: 2, cas: 0}}
clients: {concurrency: 10, rate_per_second: 150, mode: pinned}
duration_seconds: 10
checks: {checkers: [staleness, availability, faults]}

cases:
  # Reads are stale even without faults, so the history is not linearizable.
  - systems: [{read-only-replicas: {spread: push}}, {read-only-replicas: {spread: pull}}]
    checks: {checkers: [linearizable, staleness, availability, faults]}
    expect: violation

  # With push, staleness depends on the origin's push interval and on the message delay.
  - systems: {read-only-replicas: {spread: push}}
    checks: {checkers: [staleness, availability, faults], staleness_limit_ms: 1500}

  # With pull, staleness never exceeds the time to live, under any fault.
  - systems: {read-only-replicas: {spread: pull, ttl_seconds: 0.5}}
    checks: {checkers: [staleness, availability, faults], staleness_limit_ms: 510}
    faults:
      - none
      - storm:
          - partition: {every_seconds: 4, for_seconds: 2}
          - kill: {target: one, every_seconds: 4, for_seconds: 1}
          - pause: {target: one, every_seconds: 3, for_seconds: 1}
          - latency: {latency_ms: 300, every_seconds: 5, for_seconds: 2}

  # Failover: a hardware load balancer switches to another copy at once. With DNS, a client switches only when its
  # cached address expires.
  - systems:
      - read-only-replicas: {balancer: hardware}
      - read-only-replicas: {balancer: dns, dns_seconds: 3}
    clients: {concurrency: 10, rate_per_second: 150, mode: leader}
    faults: {copy-dies: [kill: {target: n3, at_seconds: [2], for_seconds: 5}]}

  # A copy is cut off from the origin. With push, it keeps serving stale values. With pull, its values expire and reads
  # fail.
  - systems: {read-only-replicas: {spread: push, balancer: none}}
    faults: {cut-off: [partition: {shape: isolate, target: n3, at_seconds: [2], for_seconds: 6}]}
    checks: {checkers: [staleness, availability, faults], staleness_limit_ms: 2500}
    expect: violation
  - systems: {read-only-replicas: {spread: pull, balancer: none, answer_seconds: 1}}
    faults: {cut-off: [partition: {shape: isolate, target: n3, at_seconds: [2], for_seconds: 6}]}
    checks: {checkers: [staleness, availability, faults], staleness_limit_ms: 510}

  # With this bug, a fetched value never expires.
  - systems: {read-only-replicas: {spread: pull, bugs: [time-to-live-never-ends]}}
    checks: {checkers: [staleness, availability, faults], staleness_limit_ms: 2500}
    expect: violation
