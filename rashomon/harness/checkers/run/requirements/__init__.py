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
"""
