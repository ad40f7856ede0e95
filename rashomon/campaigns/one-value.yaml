name: one-value
description: "Two flawed ways to agree on a value, each with a scenario in which it makes no progress. Paxos handles both scenarios."

cluster: simulated
replicas: 3
workloads: write-once
clients: {concurrency: 9, attempts: 1, timeout_seconds: 2, mode: pinned}
simulation: {delay_ms: 10, jitter_ms: 0}
duration_seconds: 8

cases:
  # The scenarios are `valid`, because no client gets a wrong result. They show the flaws by expecting operations to
  # time out (`outcome: info`).

  # A value is chosen, and then the only acceptor crashes. Until it restarts, the other two replicas can neither read
  # nor choose a value.
  - systems: &one-acceptor rashomon.node.examples.one_value:OneAcceptor
    scenario:
      name: n1 dies
      faults: &n1-dies [{fault: kill, options: {target: n1}, at_seconds: 1, until_seconds: 5}]
      operations:
        - {at_seconds: 0.5, process: 1, replica: n2, f: write, key: x, value: red, outcome: ok, results: [true]}
        - {at_seconds: 2, process: 2, replica: n3, f: read, key: x, outcome: info}
        - {at_seconds: 2, process: 3, replica: n2, f: write, key: y, value: blue, outcome: info}
        - {at_seconds: 6, process: 4, replica: n3, f: read, key: x, outcome: ok, results: [red]}
  - systems: paxos
    scenario:
      name: n1 dies
      faults: *n1-dies
      operations:
        - {at_seconds: 0.5, process: 1, replica: n2, f: write, key: x, value: red, outcome: ok, results: [true]}
        - {at_seconds: 2, process: 2, replica: n3, f: read, key: x, outcome: ok, results: [red]}
        - {at_seconds: 2, process: 3, replica: n2, f: write, key: y, value: blue, outcome: ok, results: [true]}

  # Each acceptor receives a different value first. No value is ever chosen for x, although nothing fails. The key y has
  # only one proposer, so its value is chosen.
  - systems: &first-wins rashomon.node.examples.one_value:FirstValueWins
    scenario:
      name: three proposers at once
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: red, outcome: info}
        - {at_seconds: 1, process: 2, replica: n2, f: write, key: x, value: blue, outcome: info}
        - {at_seconds: 1, process: 3, replica: n3, f: write, key: x, value: green, outcome: info}
        - {at_seconds: 5, process: 4, replica: n1, f: write, key: x, value: red, outcome: info}
        - {at_seconds: 5, process: 5, replica: n2, f: write, key: y, value: red, outcome: ok, results: [true]}
  - systems: paxos
    scenario:
      name: three proposers at once
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: red, outcome: ok}
        - {at_seconds: 1, process: 2, replica: n2, f: write, key: x, value: blue, outcome: ok}
        - {at_seconds: 1, process: 3, replica: n3, f: write, key: x, value: green, outcome: ok}
        - {at_seconds: 5, process: 4, replica: n1, f: write, key: x, value: red, outcome: ok, results: [false]}

  # The checker `liveness` kills a minority, and requires the remaining replicas to respond. With this seed, it kills
  # n1.
  - &without-n1
    systems: *one-acceptor
    clients: {concurrency: 3, rate_per_second: 30, mode: pinned}
    simulation: {delay_ms: 10, jitter_ms: 0, liveness_seconds: 10}
    duration_seconds: 1
    recovery_seconds: 10
    minimum_operations: 10
    seeds: 2
    expect: violation
  - {<<: *without-n1, systems: paxos, expect: valid}
