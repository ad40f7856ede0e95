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
      point:
        statement: With a single acceptor, nothing can be read or chosen while that acceptor is down
        events:
          - {inject: 1, says: The only acceptor crashes}
          - {complete: 2, outcome: info, says: A read of the chosen value times out}
          - {complete: 3, outcome: info, says: A write of another key times out too}
          - {heal: 1, says: The acceptor restarts}
          - {complete: 4, results: [red], says: The value can be read again}
  - systems: paxos
    scenario:
      name: n1 dies
      faults: *n1-dies
      operations:
        - {at_seconds: 0.5, process: 1, replica: n2, f: write, key: x, value: red, outcome: ok, results: [true]}
        - {at_seconds: 2, process: 2, replica: n3, f: read, key: x, outcome: ok, results: [red]}
        - {at_seconds: 2, process: 3, replica: n2, f: write, key: y, value: blue, outcome: ok, results: [true]}
      point:
        statement: Paxos keeps working while one of three acceptors is down
        events:
          - {inject: 1, says: n1 crashes}
          - {complete: 2, results: [red], says: The chosen value can still be read}
          - {complete: 3, results: [true], says: "n2 and n3 are a majority, and choose a value for another key"}
          - {heal: 1, says: n1 restarts only after that}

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
      point:
        statement: If each acceptor keeps the first value that it receives, a split vote blocks forever
        events:
          - {message: holds, says: "Three proposers start at once, and each acceptor keeps its own value"}
          - {complete: 1, outcome: info, says: "No value has a majority, so the write times out"}
          - {complete: 5, results: [true], says: A key with only one proposer gets its value}
          - {complete: 4, outcome: info, says: "A later write of the first key times out too, although nothing has failed"}
  - systems: paxos
    scenario:
      name: three proposers at once
      operations:
        - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: red, outcome: ok}
        - {at_seconds: 1, process: 2, replica: n2, f: write, key: x, value: blue, outcome: ok}
        - {at_seconds: 1, process: 3, replica: n3, f: write, key: x, value: green, outcome: ok}
        - {at_seconds: 5, process: 4, replica: n1, f: write, key: x, value: red, outcome: ok, results: [false]}
      point:
        statement: Paxos resolves a split vote, because a higher proposal number wins
        events:
          - {message: prepare-reject, says: "Three proposers start at once, and acceptors reject the lower numbers"}
          - {message: decide, says: "One proposer gets a majority, and its value is chosen"}
          - {complete: 4, results: [false], says: A later write learns that the key already has a value}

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
