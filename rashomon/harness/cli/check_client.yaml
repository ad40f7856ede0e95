name: check-client
description: >-
  A single replica, whose connections with clients are torn, delayed and refused. It is never stopped, so it forgets nothing.
systems: []  # given by the command
replicas: 1
duration_seconds: 14
recovery_seconds: 10
clients: {concurrency: 20, timeout_seconds: 1}
faults:
  broken connections:  # between them the client has no excuse
    - reset: {links: clients, target: all, share: 0.1, at_seconds: [4, 9.8], for_seconds: 2}
    # Longer than clients and the harness wait: what they give up is carried out all the same. Each time only one operation of
    # each client gets through, and one in five is a change: so there are many clients, and two delays.
    - latency: {links: clients, latency_ms: 2500, jitter_ms: 0, at_seconds: [0.8, 6.5], for_seconds: 2}
    # What succeeds meanwhile was answered by the client itself.
    - partition: {shape: clients, target: all, block: refuse, at_seconds: [12, 13.2], for_seconds: 0.7}
