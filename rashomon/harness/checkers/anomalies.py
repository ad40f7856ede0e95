"""The names of violations, as findings have them.

Every checker of client histories uses these names, so that one kind of violation has one name. docs/verdicts.md says what each
means. The checker `invariants` uses the names that a protocol gives to its invariants instead.
"""

from __future__ import annotations

from typing import Literal, get_args

Anomaly = Literal[
    # Any model
    "value from nowhere",
    "value from the future",
    "failed write seen",
    "no order",
    # Registers and key-value stores
    "stale read",
    "lost write",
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
    # Stores that number their changes
    "revision missing",
    "revision given twice",
    "revision went back",
    # Mailboxes
    "lost mail",
    "mark from nowhere",
]

ANOMALIES: tuple[Anomaly, ...] = get_args(Anomaly)

OTHER_ANOMALIES: tuple[str, ...] = (
    # Cycles of transactions; `rashomon.harness.checkers.isolation.models.Contradiction` has the other anomalies of transactions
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
    # Liveness
    "no progress",
    "replica crashed",
)
"""The names that the checkers of transactions and of liveness use in addition. A campaign can expect any of them."""

IGNORED_ON_MISSING_KEY = "the system ignored the expected value of a cas on a key that had no acknowledged write yet"
"""Part of the sentence of a `value from nowhere` that points at the system, not at the client.

A stored finding records this fact only by this phrase (`client_advice.points_at_system` reads it), so do not reword it.
"""
