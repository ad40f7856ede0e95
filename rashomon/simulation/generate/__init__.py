"""Generates the randomized runs of an exploration. The entry point is `run.generate_run`.

A campaign restricts what is randomized:

- Options of the system, the workload and the faults that it sets are kept, and so are `clients.mode`, `clients.attempts`
  and `clients.spread`. The schedule of a fault is always replaced.
- `replicas`, `duration_seconds`, and the clients' `concurrency`, `rate_per_second` and `timeout_seconds` are upper limits.
  Only runs with bursts have more clients.
- If `simulation` has any key other than `liveness_seconds`, the network, disks and clocks are not randomized.
- A case with limits under `require` runs each odd seed as it is written. Its even seeds are randomized, and are checked
  for everything but the limits.

Omitted keys default to the conditions that the protocol tolerates, from `simulation/selftest/tolerance.yaml`. A Maelstrom
program gets `partition`, `pause`, `message-loss` and `reorder` by default, and the last two also with a listed `partition`.
"""
