name: members
description: Replicas join, leave and are replaced, with and without crashes and partitions. The history must stay linearizable.

replicas: {server: 3, spare: 2}
systems: raft
clients: {concurrency: 10, rate_per_second: 150}
duration_seconds: 20
minimum_operations: 300

faults:
  - join
  - leave: {target: follower}
  - leave: {target: leader}
  - replace: {target: follower}  # the follower rejoins with an empty disk, as a new member
  - replace: {target: leader, by: spare}
  - changes among crashes: [join, leave, replace, kill: {target: one}]
  - changes among partitions: [join, leave, replace, partition: {shape: isolate, target: leader}]
  - everything: [join, leave, replace, partition, latency, reset, kill, pause, clock]
