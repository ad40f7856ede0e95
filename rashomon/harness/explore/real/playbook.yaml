# The faults that an exploration of real replicas tries, in order. They use the syntax of campaigns. `plan.py` reads this file.
# The names are stored in explore-real.json, so they must not change.

# A fault with `for_seconds` is injected halfway through the other faults of its pattern. In a system without a leader,
# `target: leader` hits a random replica.
shapes:
  the leader is isolated:
    partition: {shape: isolate, target: leader}
  the leader is paused:
    pause: {target: leader}
  the leader is killed:
    kill: {target: leader}
  the leader is not heard:
    partition: {shape: one-way, target: leader, direction: outgoing}
  the leader hears nobody:
    partition: {shape: one-way, target: leader, direction: incoming}
  one replica connects two sides:
    partition: {shape: bridge}
  all are restarted:
    kill: {target: all, for_seconds: 0.5}
  all lose power:
    kill: {target: all, power: true, for_seconds: 0.5}
  the leader is isolated while all are restarted:
    partition: {shape: isolate, target: leader}
    kill: {target: all, for_seconds: 0.5}
  the leader is killed while packets are lost:
    packet-loss: {}
    kill: {target: leader, for_seconds: 0.5}
  the leader is replaced:
    replace: {target: leader}
  connections of clients are reset:
    reset: {links: clients, target: leader}
  messages are lost:
    message-loss: {}
  messages are reordered:
    reorder: {}
  messages are duplicated:
    duplicate: {}

# The faults to inject when a replica changes a file or logs a line. The keys are the fields of `Reaction`.
reactions:
  file:
    - {words: the only replica is killed, fault: kill, options: {for_seconds: 0.5}, keeps_faults: false, is_alone: true}
    - &kill {words: killed, fault: kill, options: {for_seconds: 0.5}, keeps_faults: true}
    - {words: all lose power, fault: kill, options: {target: all, power: true, for_seconds: 0.5}, keeps_faults: false}
    - &kill-all {words: all are killed, fault: kill, options: {target: all, for_seconds: 0.5}, keeps_faults: true}
    - &pause {words: paused, fault: pause, options: {for_seconds: 5}, keeps_faults: true}
  log:
    - *kill
    - {words: isolated, fault: partition, options: {shape: isolate, for_seconds: 5}, keeps_faults: true}
    - *pause
    - *kill-all
