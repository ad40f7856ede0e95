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
      point:
        statement: If a proposer dies after its first phase, the next proposer may choose its own value
        events:
          - {message: prepare-ok, receiver: n1, says: The acceptors give n1 their promises}
          - {inject: 2, says: n1 crashes before it has proposed a value}
          - {message: prepare-ok, receiver: n2, says: "n2 gets a promise for a higher number, which reports no accepted value"}
          - {complete: 2, results: [true], says: The value of n2 is chosen}
        never:
          - {message: accept, sender: n1, before: 4, says: n1 never asks the acceptors to accept its value}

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
      point:
        statement: A value that a majority has accepted stays chosen, although its proposer dies
        events:
          - {message: accept-ok, receiver: n1, says: "The acceptors accept the value of n1, so it is chosen"}
          - {inject: 2, says: n1 crashes before any replica knows that}
          - {message: prepare-ok, receiver: n2, says: The promises to the next proposer report the accepted value}
          - {complete: 2, results: [false], says: "n2 proposes that value instead of its own, so its client's write is rejected"}
          - {complete: 3, results: [first], says: A read returns the first value}
        never:
          - {message: decide, before: 2, says: n1 announces no decision before it crashes}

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
      point:
        statement: A proposer that ignores accepted values gets a second value chosen
        events:
          - {complete: 1, results: [true], says: "The value of n1 is chosen, but the other replicas do not hear of it"}
          - {message: prepare-ok, sender: n3, receiver: n2, says: The promise of n3 reports the accepted value}
          - {message: accept, sender: n2, says: "n2 ignores that, and proposes its own value"}
          - {complete: 2, results: [true], says: The second write succeeds too}
        anomaly: written twice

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
      point:
        statement: An acceptor that misses the decision learns it after its restart
        events:
          - {message: accept-ok, sender: n3, says: n3 accepts the value}
          - {inject: 2, says: n3 crashes}
          - {complete: 1, results: [true], says: The value is chosen while n3 is down}
          - {heal: 2, says: n3 restarts}
          - {message: decide, receiver: n3, says: Another replica tells n3 the decision}
          - {complete: 3, results: [first], says: n3 returns the chosen value}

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
      point:
        statement: Two competing proposers delay each other, but only one value is chosen
        events:
          - {message: prepare, sender: n1, says: n1 starts a proposal}
          - {message: prepare, sender: n2, says: n2 starts a proposal with a higher number}
          - {message: prepare-reject, receiver: n1, says: n1 is rejected}
          - {message: decide, says: One of the values is chosen}
          - {complete: 5, results: [first, second], says: A read returns it}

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
      point:
        statement: A proposer must adopt an accepted value, even if only one acceptor has accepted it
        events:
          - {inject: 2, says: The messages of n1 stop reaching the other replicas}
          - {message: accept, sender: n1, says: "n1 proposes its value, and is the only replica to accept it"}
          - {inject: 4, says: "n3 crashes, so the next proposer needs a promise from n1"}
          - {message: prepare-ok, sender: n1, receiver: n2, says: The promise of n1 reports the accepted value}
          - {complete: 2, results: [false], says: "n2 proposes that value instead of its own, so its client's write is rejected"}
        never:
          - {message: accept-ok, receiver: n1, before: 4, says: No other replica accepts the first proposal}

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
      point:
        statement: A value that only one acceptor has accepted is not chosen, and may be replaced
        events:
          - {inject: 2, says: The messages of n1 stop reaching the other replicas}
          - {message: accept, sender: n1, says: "n1 proposes its value, and is the only replica to accept it"}
          - {message: prepare-ok, sender: n3, receiver: n2, says: "n2 and n3 are a majority, and neither has accepted a value"}
          - {complete: 2, results: [true], says: The value of n2 is chosen}
          - {complete: 4, results: [second], says: n1 returns that value too}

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
      point:
        statement: A value that only a minority has accepted is not chosen, and may be replaced
        events:
          - {message: accept-ok, sender: n2, receiver: n1, says: "n1 proposes a value, and only n2 accepts it too"}
          - {inject: 6, says: n1 and n2 crash}
          - {complete: 2, results: [true], says: "The other three replicas are a majority, and choose another value"}
          - {complete: 4, results: [second], says: "After its restart, n1 returns that value too"}
        never:
          - {message: decide, before: 2, says: n1 announces no decision before it crashes}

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
      point:
        statement: Without back-off, competing proposers can block each other forever
        events:
          - {message: accept, says: "A proposer has a majority of promises, and proposes its value"}
          - {message: accept-reject, says: "Another proposer has prepared a higher number meanwhile, so the value is rejected"}
          - {complete: 5, outcome: info, says: This repeats until even the last client has timed out}
        never:
          - {message: decide, before: 3, says: No value is chosen in that time}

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
      point:
        statement: With random back-off, one of the competing proposers soon succeeds
        events:
          - {message: prepare-reject, says: "A proposer is rejected, because another proposer has prepared a higher number"}
          - {message: decide, says: "The rejected proposers wait for random times, until one proposer completes both phases"}
          - {complete: 1, outcome: ok, says: The first client gets its result}
