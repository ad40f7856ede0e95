name: check-client
description: Sends operations to every replica of a healthy cluster, and tests whether the client understands the responses.
systems: []  # set by the command, like the replicas and the clients
duration_seconds: 1.5
recovery_seconds: 30  # the run ends as soon as an operation has succeeded
minimum_operations: 1
checks: {assertions: []}  # they say nothing about the client
faults: none
