name: check-client
description: Sends concurrent operations to an embedded database, which has no connections that a fault could break.
systems: []  # set by the command
replicas: 1
duration_seconds: 3
recovery_seconds: 10
checks: {assertions: []}  # they say nothing about the client
clients: {concurrency: 5, timeout_seconds: 1}
faults: none
