"""The `requirements` checker, which verifies the limits that a campaign sets under `require`.

checker.py     the limits on latency, success rate and messages, and the verdict for all limits
assessment.py  the result for one limit, and the facts about the run that all limits need
waits.py       `failover_seconds` and `outage_seconds`
recovery.py    `all_replicas_recover`

Design decisions:

**A limit is broken only by time in which clients waited.** A failover or an outage has a measured length, which is an
upper bound, and a proved length, which leaves out the time in which clients sent nothing. A limit between the two is
`unknown`, and so is an excess that the harness's own scheduling delays can explain. Otherwise a low request rate or a
busy CI machine would fail builds.

**All times are those that clients observed,** including their retries. Limits cover the workload and the recovery after it,
but neither the final reads nor the liveness test of a simulated run. This has some consequences:

- A write to any key ends a failover, unless it changes nothing. The time is therefore short if a fault affects only some
  shards, or if an isolated leader keeps acknowledging writes. `success_rate` and `writes: {outage_seconds: ...}` cover these.
- A single replica cannot fail over. Its failover time is the fault's duration plus the time that it needs to restart.
- An aborted transaction counts against `success_rate`, because a client cannot tell a conflict from a fault. So do the
  requests of a client that is pinned to a standby.
"""
