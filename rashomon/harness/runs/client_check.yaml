name: check-client
description: >-
  Resets, delays and refuses the connections between the clients and a single replica. The replica is never stopped, so it
  loses no data.
systems: []  # set by the command
replicas: 1
duration_seconds: 14
recovery_seconds: 10
checks: {assertions: []}  # they say nothing about the client
clients: {concurrency: 20, timeout_seconds: 1}
faults:
  broken connections:  # between these faults, operations must succeed
    - reset: {links: clients, target: all, share: 0.1, at_seconds: [4, 9.8], for_seconds: 2}
    # The delay exceeds the timeouts of the clients and the harness, so operations take effect after they have timed out. Each
    # delay affects only one operation per client, and only one operation in five is a write. Hence many clients and two delays.
    - latency: {links: clients, latency_ms: 2500, jitter_ms: 0, at_seconds: [0.8, 6.5], for_seconds: 2}
    # If an operation succeeds during this partition, the client produced the result without contacting the replica.
    - partition: {shape: clients, target: all, block: refuse, at_seconds: [12, 13.2], for_seconds: 0.7}
