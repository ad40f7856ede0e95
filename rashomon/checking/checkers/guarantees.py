"""The guarantees that a consistency report lists, and the guarantee that each anomaly violates."""

from __future__ import annotations

from typing import Final

from rashomon.checking.checkers.anomalies import RESURRECTED_KEY

WRITES_KEPT: Final = "writes are kept"
DELETES_KEPT: Final = "deletes are kept"
RESULTS_CORRECT: Final = "results are correct"
TRANSACTIONS_ISOLATED: Final = "transactions are isolated"
INVARIANTS_HOLD: Final = "invariants hold"
ASSERTIONS_HOLD: Final = "assertions hold"
REPLICAS_RECOVER: Final = "replicas recover"
READS_CURRENT: Final = "reads are current"
DELIVERED_ONCE: Final = "elements arrive once"
ORDER_KEPT: Final = "elements arrive in order"
LIMITS_MET: Final = "limits are met"

DATA_GUARANTEES: Final = (
    WRITES_KEPT,
    DELETES_KEPT,
    RESULTS_CORRECT,
    TRANSACTIONS_ISOLATED,
    INVARIANTS_HOLD,
    ASSERTIONS_HOLD,
)
"""The guarantees whose violation means that data is lost or wrong."""
GUARANTEES: Final = (*DATA_GUARANTEES, REPLICAS_RECOVER, READS_CURRENT, DELIVERED_ONCE, ORDER_KEPT, LIMITS_MET)
"""All guarantees, beginning with those whose violation is worst."""

LOSSES: Final = frozenset({"lost write", "lost element", "lost entry", "lost mail"})
"""The anomalies that only the recovery time distinguishes from stale reads."""
MISSING_WRITE: Final = "missing write"
MISSING_DELETE: Final = "missing delete"
UPDATES_OF_STALE_VALUES: Final = (
    "cas on a stale value",
    "append to a stale value",
    "two CAS from one value",
    "two appends behind one value",
)
"""An update that is based on an old value discards the newer write."""

_ANOMALIES_BY_GUARANTEE = {
    WRITES_KEPT: (
        *LOSSES,
        MISSING_WRITE,
        "unreadable key",
        "resurrected element",  # a lost `remove`
        *UPDATES_OF_STALE_VALUES,
        "log position taken twice",
    ),
    DELETES_KEPT: (RESURRECTED_KEY, MISSING_DELETE),
    INVARIANTS_HOLD: ("broken invariant",),
    ASSERTIONS_HOLD: ("failed assertion",),
    REPLICAS_RECOVER: (
        "no progress",
        "replica crashed",
        "replica behind",
        "replicas disagree",
        "replica not recovered",
    ),
    READS_CURRENT: (
        "stale read",
        "order reversed",
        "cas refused wrongly",
        "overwritten in its past",
        "empty although it was not",
        "revision went back",
    ),
    LIMITS_MET: (
        "slow failover",
        "long outage",
        "high latency",
        "low success rate",
        "too many messages",
        "slow propagation",
    ),
}
_GUARANTEE_BY_ANOMALY = {
    anomaly: guarantee for guarantee, anomalies in _ANOMALIES_BY_GUARANTEE.items() for anomaly in anomalies
}


def guarantee_of(anomaly: str, has_transactions: bool = False) -> str:
    """Return the guarantee that an anomaly violates. An unlisted anomaly, such as that of a user's checker, is wrong data."""
    return _GUARANTEE_BY_ANOMALY.get(anomaly, TRANSACTIONS_ISOLATED if has_transactions else RESULTS_CORRECT)


def severity_rank(guarantee: str) -> int:
    """Return a sort key that puts the guarantee with the worst violations first."""
    return GUARANTEES.index(guarantee if guarantee in GUARANTEES else RESULTS_CORRECT)
