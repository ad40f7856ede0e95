# The shapes of faults that an exploration of real replicas tries, in order. Faults are written as in a campaign.
#
# A fault with `for_seconds` is injected halfway through the others. In a system without a leader, `target: leader` hits any
# replica.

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
