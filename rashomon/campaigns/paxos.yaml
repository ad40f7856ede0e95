name: paxos
description: Single-decree Paxos under random faults, and in scripted scenarios of the classic failures.

replicas: 3
workloads: write-once
systems: paxos
clients: {concurrency: 10, rate_per_second: 100}
duration_seconds: 12
minimum_operations: 30

cases:
  # With many proposers and random faults, no key may ever get two different values.
  - replicas: 5
    clients: {concurrency: 10, rate_per_second: 100, mode: pinned}
    faults:
      - none
      - kill: {target: minority, every_seconds: 3, for_seconds: 1.5}
      - partition: {every_seconds: 3, for_seconds: 1.5}
      - everything: [partition, latency, kill, pause]

  # In the following scenarios, every message between replicas takes 0.5 s unless a scenario sets another latency, so
  # that a fault can be placed between two messages. `prepare` is sent at 1.5 s and arrives at 2.0 s. `prepare-ok`
  # arrives at 2.5 s, `accept` at 3.0 s, and `accept-ok` at 3.5 s.

  # Two acceptors have promised but have not accepted a value, so the next proposer may propose its own value.
  - systems: &scene {paxos: {retry_seconds: 2.2}}
    clients: &patient {concurrency: 10, attempts: 1, timeout_seconds: 8, mode: pinned}
    duration_seconds: 14
    scenario:
      name: the proposer dies after prepare
      faults:
        - {fault: latency, options: {latency_ms: 500, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 4}
        - {fault: kill, options: {target: n1}, at_seconds: 2.2, until_seconds: 5.5}
      operations:
        - {at_seconds: 1.5, process: 1, replica: n1, f: write, key: x, value: first, outcome: info}
        - {at_seconds: 4.5, process: 2, replica: n2, f: write, key: x, value: second, outcome: ok, results: [true]}
        - {at_seconds: 6, process: 3, replica: n3, f: read, key: x, outcome: ok, results: [second]}
        - {at_seconds: 11, process: 4, replica: n1, f: read, key: x, outcome: ok, results: [second]}

  # A majority has accepted the value, so it is chosen, but no replica knows that. The next proposer must find the value
  # and propose it again.
  - systems: *scene
    clients: *patient
    duration_seconds: 16
    scenario:
      name: the proposer dies after accept
      faults:
        - {fault: latency, options: {latency_ms: 500, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 4}
        - {fault: kill, options: {target: n1}, at_seconds: 3.2, until_seconds: 8}
      operations:
        - {at_seconds: 1.5, process: 1, replica: n1, f: write, key: x, value: first, outcome: info}
        - {at_seconds: 4.5, process: 2, replica: n2, f: write, key: x, value: second, outcome: ok, results: [false]}
        - {at_seconds: 10, process: 3, replica: n3, f: read, key: x, outcome: ok, results: [first]}
        - {at_seconds: 13.5, process: 4, replica: n1, f: read, key: x, outcome: ok, results: [first]}

  # The value is chosen, and only n1 and its client know that. With this bug, the next proposer ignores accepted values,
  # and a second value is chosen.
  - systems: {paxos: {retry_seconds: 2.2, bugs: [ignores-accepted]}}
    clients: *patient
    duration_seconds: 14
    expect: violation
    scenario:
      name: the next proposer takes no notice
      faults:
        - {fault: latency, options: {latency_ms: 500, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 5}
        - {fault: partition, options: {shape: one-way, target: n1}, at_seconds: 3.2, until_seconds: 13}
      operations:
        - {at_seconds: 1.5, process: 1, replica: n1, f: write, key: x, value: first, outcome: ok, results: [true]}
        - {at_seconds: 4.5, process: 2, replica: n2, f: write, key: x, value: second, outcome: ok, results: [true]}

  # One acceptor is down when the decision is sent. It learns the decision after its restart.
  - systems: *scene
    clients: *patient
    duration_seconds: 16
    scenario:
      name: an acceptor dies after accept
      faults:
        - {fault: latency, options: {latency_ms: 500, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 4}
        - {fault: kill, options: {target: n3}, at_seconds: 3.2, until_seconds: 5}
      operations:
        - {at_seconds: 1.5, process: 1, replica: n1, f: write, key: x, value: first, outcome: ok, results: [true]}
        - {at_seconds: 5, process: 2, replica: n2, f: read, key: x, outcome: ok, results: [first]}
        - {at_seconds: 10.5, process: 3, replica: n3, f: read, key: x, outcome: ok, results: [first]}

  # Two proposers prepare at the same time. One of them is rejected and retries, and all replicas eventually agree.
  - systems: *scene
    clients: *patient
    duration_seconds: 14
    scenario:
      name: two proposers
      faults:
        - {fault: latency, options: {latency_ms: 300, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 5}
      operations:
        - {at_seconds: 1.5, process: 1, replica: n1, f: write, key: x, value: first, outcome: ok}
        - {at_seconds: 1.6, process: 2, replica: n2, f: write, key: x, value: second, outcome: ok}
        - {at_seconds: 11, process: 3, replica: n1, f: read, key: x, outcome: ok, results: [first, second]}
        - {at_seconds: 11, process: 4, replica: n2, f: read, key: x, outcome: ok, results: [first, second]}
        - {at_seconds: 11, process: 5, replica: n3, f: read, key: x, outcome: ok, results: [first, second]}

  # n1 collects the promises, but its later messages are lost, so only n1 accepts its value. When n1 is reachable again,
  # n3 is down. The next proposer therefore needs a promise from n1, and learns its value.
  - systems: *scene
    clients: *patient
    duration_seconds: 18
    scenario:
      name: accepted by one only, and the next proposer hears of it
      faults:
        - {fault: latency, options: {latency_ms: 500, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 4}
        - {fault: partition, options: {shape: one-way, target: n1}, at_seconds: 2.2, until_seconds: 4}
        - {fault: kill, options: {target: n1}, at_seconds: 2.9, until_seconds: 4.2}
        - {fault: kill, options: {target: n3}, at_seconds: 4.1, until_seconds: 11}
      operations:
        - {at_seconds: 1.5, process: 1, replica: n1, f: write, key: x, value: first, outcome: info}
        - {at_seconds: 7.5, process: 2, replica: n2, f: write, key: x, value: second, outcome: ok, results: [false]}
        - {at_seconds: 10, process: 3, replica: n2, f: read, key: x, outcome: ok, results: [first]}
        - {at_seconds: 16, process: 4, replica: n3, f: read, key: x, outcome: ok, results: [first]}

  # Again only n1 accepts its value, but n1 stays cut off. The other replicas choose another value, which n1 learns
  # later.
  - systems: *scene
    clients: *patient
    duration_seconds: 14
    scenario:
      name: accepted by one only, and the next proposer does not hear of it
      faults:
        - {fault: latency, options: {latency_ms: 500, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 4}
        - {fault: partition, options: {shape: one-way, target: n1}, at_seconds: 2.2, until_seconds: 8}
      operations:
        - {at_seconds: 1.5, process: 1, replica: n1, f: write, key: x, value: first}
        - {at_seconds: 5, process: 2, replica: n2, f: write, key: x, value: second, outcome: ok, results: [true]}
        - {at_seconds: 7, process: 3, replica: n3, f: read, key: x, outcome: ok, results: [second]}
        - {at_seconds: 9.5, process: 4, replica: n1, f: read, key: x, outcome: ok, results: [second]}

  # n1 proposes a value, only n2 accepts it too, and both crash. The value was not chosen, because none of the other
  # three replicas accepted it. They may choose another value.
  - replicas: 5
    systems: *scene
    clients: *patient
    duration_seconds: 19
    scenario:
      name: the proposer and the one that accepted both die
      faults:
        - {fault: latency, options: {latency_ms: 500, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 4}
        - {fault: kill, options: {target: n3}, at_seconds: 2.6, until_seconds: 4}
        - {fault: kill, options: {target: n4}, at_seconds: 2.6, until_seconds: 4}
        - {fault: kill, options: {target: n5}, at_seconds: 2.6, until_seconds: 4}
        - {fault: kill, options: {target: n1}, at_seconds: 3.3, until_seconds: 10}
        - {fault: kill, options: {target: n2}, at_seconds: 3.3, until_seconds: 10}
      operations:
        - {at_seconds: 1.5, process: 1, replica: n1, f: write, key: x, value: first, outcome: info}
        - {at_seconds: 9, process: 2, replica: n3, f: write, key: x, value: second, outcome: ok, results: [true]}
        - {at_seconds: 10, process: 3, replica: n5, f: read, key: x, outcome: ok, results: [second]}
        - {at_seconds: 15.5, process: 4, replica: n1, f: read, key: x, outcome: ok, results: [second]}
        - {at_seconds: 15.5, process: 5, replica: n2, f: read, key: x, outcome: ok, results: [second]}

  # Five proposers retry immediately when they are rejected. A new `prepare` always arrives in time to invalidate the
  # other proposers' `accept` messages. This livelock gives no wrong result, because it gives no result at all.
  - replicas: 5
    systems: {paxos: {back_off: false, retry_seconds: 5}}
    clients: &impatient {concurrency: 10, attempts: 1, timeout_seconds: 6, mode: pinned}
    scenario:
      name: a duel without back-off
      faults:
        - {fault: latency, options: {latency_ms: 100, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 11}
      operations:
        - {at_seconds: 2, process: 1, replica: n1, f: write, key: x, value: 1, outcome: info}
        - {at_seconds: 2.05, process: 2, replica: n2, f: write, key: x, value: 2, outcome: info}
        - {at_seconds: 2.1, process: 3, replica: n3, f: write, key: x, value: 3, outcome: info}
        - {at_seconds: 2.15, process: 4, replica: n4, f: write, key: x, value: 4, outcome: info}
        - {at_seconds: 2.2, process: 5, replica: n5, f: write, key: x, value: 5, outcome: info}

  # With a random delay before each retry, one proposer soon succeeds.
  - replicas: 5
    systems: {paxos: {retry_seconds: 2}}
    clients: *impatient
    scenario:
      name: a duel with back-off
      faults:
        - {fault: latency, options: {latency_ms: 100, jitter_ms: 0}, at_seconds: 0.2, until_seconds: 11}
      operations:
        - {at_seconds: 2, process: 1, replica: n1, f: write, key: x, value: 1, outcome: ok}
        - {at_seconds: 2.05, process: 2, replica: n2, f: write, key: x, value: 2, outcome: ok}
        - {at_seconds: 2.1, process: 3, replica: n3, f: write, key: x, value: 3, outcome: ok}
        - {at_seconds: 2.15, process: 4, replica: n4, f: write, key: x, value: 4, outcome: ok}
        - {at_seconds: 2.2, process: 5, replica: n5, f: write, key: x, value: 5, outcome: ok}
