"""Puts `Counts` into words: what a cell counts, and which situations its runs have lacked."""

from __future__ import annotations

from typing import NamedTuple

from rashomon.checking.checkers.guarantees import (
    DELETES_KEPT,
    READS_CURRENT,
    REPLICAS_RECOVER,
    RESULTS_CORRECT,
    TRANSACTIONS_ISOLATED,
    WRITES_KEPT,
)
from rashomon.checking.history import counts
from rashomon.checking.history.counts import MIB, CountedKind, Counts
from rashomon.checking.history.sql_levels import SQL_LEVELS
from rashomon.common.text import capitalize, counted
from rashomon.harness.diagnosis.fault_kinds import CRASH, DISK, NETWORK, NO_FAULT, PAUSE, POWER_LOSS, PROMOTION, RESTART

RECENT_SECONDS = 0.5
"""After a longer time without writes, a store that saves them only periodically may have nothing left to lose."""
KEPT = (WRITES_KEPT, DELETES_KEPT)
_PLURAL_BY_KIND = {
    PAUSE: "pauses",
    CRASH: "crashes",
    POWER_LOSS: "power losses",
    RESTART: "restarts",
    PROMOTION: "promotions",
}
_RESTARTS = (CRASH, POWER_LOSS, RESTART)
_OUTAGES = (NETWORK, PAUSE, CRASH, POWER_LOSS)
_NO_FAILOVER = "no failover was tested, because no replica took over from the leader"
_PROMOTE_ADVICE = "If an operator has to promote a standby, add that command to the description as `promote`"
_COUNT_BY_GUARANTEE = {
    WRITES_KEPT: (counts.LASTING_WRITES, "write"),
    DELETES_KEPT: (counts.LASTING_DELETES, "delete"),
    READS_CURRENT: (counts.LATER_READS, "read"),
    TRANSACTIONS_ISOLATED: (counts.WRITES, "transaction"),
}
"""The count that a row shows, with its noun. The other rows count faults, or the writes before the first fault."""


class Zero(NamedTuple):
    """A count that matters to some cells if it is zero. Empty `guarantees` or `kinds` stand for all."""

    name: str
    phrase: str
    guarantees: tuple[str, ...] = ()
    kinds: tuple[str, ...] = ()

    def limits(self, guarantee: str, kind: str, met: Counts) -> bool:
        applies = guarantee in (self.guarantees or [guarantee]) and kind in (self.kinds or [kind])
        return applies and met.is_zero(self.name)


NO_DEQUEUE = Zero(counts.DEQUEUE, "no element was dequeued before the fault", (WRITES_KEPT,), _RESTARTS)
SPARED_LEADER = Zero(counts.LEADER_HITS, "the leader may have been spared", kinds=(NETWORK, PAUSE, CRASH, RESTART))
ZEROS = (
    SPARED_LEADER,
    Zero(counts.WRITES_DURING, "no write succeeded during the fault", (READS_CURRENT,), (NETWORK, PAUSE)),
    Zero(counts.MISSED_WRITES, "no replica had a write to catch up on", (REPLICAS_RECOVER,), _OUTAGES),
    Zero(counts.CAUGHT_UP_READS, "no replica was read after it had missed writes", (REPLICAS_RECOVER,), _OUTAGES),
    NO_DEQUEUE,
    Zero(counts.LASTING_OVERWRITES, "no overwrite could have shown a loss", (WRITES_KEPT,), (CRASH, POWER_LOSS)),
    Zero(counts.RECENT_WRITES, f"no write succeeded in the {RECENT_SECONDS} s before", KEPT, (CRASH, POWER_LOSS)),
    Zero(counts.CLEAN_EXITS, "no replica shut down without an error code", KEPT, (RESTART,)),
    Zero(counts.TOTAL_OUTAGES, "the replicas were never all stopped at once", KEPT, (CRASH, RESTART)),
    Zero(counts.DISK_ERRORS, "no disk error occurred", KEPT, (DISK,)),
    Zero(counts.RESTARTS_FROM_DISK, "the replicas were not restarted afterwards", KEPT, (DISK,)),
    *(
        Zero(name, f"no {name} committed", (TRANSACTIONS_ISOLATED,))
        for name in (CountedKind.of_transaction(True, level).name for level in SQL_LEVELS)
    ),
)


def name_of_fault(kind: str) -> str:
    return kind if kind in _PLURAL_BY_KIND else f"{kind} fault".removeprefix("other ")


def faults_in_plural(kind: str) -> str:
    return _PLURAL_BY_KIND.get(kind, f"{kind} faults")


def format_size(size_bytes: int) -> str:
    if size_bytes >= MIB:
        return f"{size_bytes / MIB:.1f} MiB"
    return f"{size_bytes // 1024} KiB" if size_bytes >= 1024 else counted(size_bytes, "byte")


def count_passed(guarantee: str, kind: str, met: Counts) -> str:
    """Return the text of a cell without a violation, such as `310 writes` or `3 faults`."""
    if guarantee in _COUNT_BY_GUARANTEE or guarantee == RESULTS_CORRECT or kind == NO_FAULT:
        name, noun = _COUNT_BY_GUARANTEE.get(guarantee, (counts.WRITES, "write"))
        return counted(met[name], noun)
    return counted(met[counts.FAULTS], "fault")


def gaps_of(guarantee: str, kind: str, met: Counts, has_leader: bool, can_fail_over: bool = False) -> list[str]:
    """Return a sentence for each situation in which a common bug shows, and that the runs of a cell have lacked.

    `can_fail_over` says that a replica has taken over at some other time.
    """
    zeros = (zero for zero in ZEROS if has_leader or zero is not SPARED_LEADER)
    phrases = [zero.phrase for zero in zeros if zero.limits(guarantee, kind, met)]
    if guarantee in KEPT and kind in _OUTAGES and met[counts.LEADER_HITS] and met.is_zero(counts.TAKEOVERS):
        phrases.append(_NO_FAILOVER if can_fail_over else f"{_NO_FAILOVER}. {_PROMOTE_ADVICE}")
    return [f"{capitalize(phrase)}." for phrase in phrases]
