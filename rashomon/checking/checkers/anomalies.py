"""The names of the anomalies that findings report.

All checkers of client histories use these names, so that each kind of violation has a single name.
docs/concepts/anomalies.md defines them. The `invariants` checker uses the names of the protocol's invariants instead.
"""

from __future__ import annotations

from typing import Final, Literal, get_args

Anomaly = Literal[
    # Any model
    "value from nowhere",
    "value from the future",
    "failed write seen",
    "no order",
    # Registers and key-value stores
    "stale read",
    "lost write",
    "resurrected key",
    "order reversed",
    "cas on a stale value",
    "append to a stale value",
    "two CAS from one value",
    "two appends behind one value",
    "cas in a circle",
    "cas refused wrongly",
    "appended twice",
    # Causality
    "overwritten in its past",
    "causal cycle",
    "replicas disagree",
    # Write-once registers
    "written twice",
    "value changed",
    "write refused wrongly",
    # Queues, stacks and sets
    "lost element",
    "phantom element",
    "resurrected element",
    "dequeued twice",
    "popped twice",
    "out of order",
    "empty although it was not",
    # Logs
    "lost entry",
    "log position taken twice",
    "logs differ",
    "no such place",
    # Counters
    "counter too low",
    "counter too high",
    "no such sum",
    # Locks
    "two holders",
    "acquired twice",
    "acquire refused wrongly",
    "release refused wrongly",
    "released without holding",
    "fencing token went back",
    "fencing token given twice",
    "stale write",
    # Stores with revision numbers
    "revision missing",
    "revision given twice",
    "revision went back",
    # Mailboxes
    "lost mail",
    "mark from nowhere",
]

RESURRECTED_KEY: Final = "resurrected key"
UNACKNOWLEDGED_WRITE_LOST: Final = "unacknowledged write lost"

ANOMALIES: tuple[Anomaly, ...] = get_args(Anomaly)

OTHER_ANOMALIES: tuple[str, ...] = (
    # Dependency cycles among transactions. The other transaction anomalies are in
    # `rashomon.checking.checkers.isolation.models.Contradiction`.
    "dirty write",
    "circular information flow",
    "read skew",
    "lost update",
    "write skew",
    "long fork",
    "read from the future",
    "writes out of order",
    # Bank
    "wrong total",
    "missing balance",
    # Records
    "created twice",
    # Flows
    "wrong state",
    "wrong status",
    "server error",
    "half-done request",
    # Echo and unique IDs
    "wrong echo",
    "duplicate id",
    # Kafka-style logs, which also have some of the anomalies of logs
    "skipped entry",
    "offset went back",
    "committed offset too high",
    # Liveness
    "no progress",
    "replica crashed",
    # The state after healing
    UNACKNOWLEDGED_WRITE_LOST,
    "unreadable key",
    "replica behind",
    "missing write",
    "missing delete",
    "failed assertion",
    # Limits under `require`
    "slow failover",
    "long outage",
    "high latency",
    "low success rate",
    "replica not recovered",
    "too many messages",
    "slow propagation",
)
"""The names of further anomalies, which rule models and the `isolation`, `bank`, `liveness`, `conditions`,
`assertions` and `requirements` checkers report.

A campaign can list any of these names under `expect`.
"""

IGNORED_ON_MISSING_KEY = "the system ignored the expected value of a cas on a key that had no acknowledged write yet"
"""The possible cause in a finding with `ignores_expected_value`. Versions up to 0.6.0 stored only this phrase."""
