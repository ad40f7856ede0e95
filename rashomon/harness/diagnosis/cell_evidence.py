"""Puts `Counts` into words: what a `held` rests on, and which zeros limit it. The manual shows the table of zeros."""

from __future__ import annotations

from typing import NamedTuple

from rashomon.harness.checkers.guarantees import (
    DELETES_KEPT,
    READS_CURRENT,
    REPLICAS_RECOVER,
    RESULTS_CORRECT,
    TRANSACTIONS_ISOLATED,
    WRITES_KEPT,
)
from rashomon.harness.diagnosis.fault_kinds import CRASH, DISK, NETWORK, NO_FAULT, PAUSE, POWER_LOSS, PROMOTION, RESTART
from rashomon.harness.diagnosis.fault_timeline import replica_order
from rashomon.harness.history import counts
from rashomon.harness.history.counts import MIB, CountedKind, Counts
from rashomon.harness.history.sql_levels import SQL_LEVELS
from rashomon.harness.text import counted, list_first

RECENT_SECONDS = 0.5
"""After a longer time without writes, a store that saves them only periodically may have nothing left to lose."""
KEPT = (WRITES_KEPT, DELETES_KEPT)
_MIN_WRITES = 10
_MIN_DELETES = 3
_PLURAL_BY_KIND = {
    PAUSE: "pauses",
    CRASH: "crashes",
    POWER_LOSS: "power losses",
    RESTART: "restarts",
    PROMOTION: "promotions",
}
_RESTARTS = (CRASH, POWER_LOSS, RESTART)
_OUTAGES = (NETWORK, PAUSE, CRASH, POWER_LOSS)
_OF_DATA = (*KEPT, RESULTS_CORRECT, TRANSACTIONS_ISOLATED, READS_CURRENT)


class Zero(NamedTuple):
    """A count that matters to some cells if it is zero. Empty `guarantees` or `kinds` stand for all."""

    name: str
    phrase: str
    guarantees: tuple[str, ...] = ()
    kinds: tuple[str, ...] = ()
    is_thin: bool = True
    """False if a thorough test of a correct store often has this zero too."""

    def limits(self, guarantee: str, kind: str, met: Counts) -> bool:
        applies = guarantee in (self.guarantees or [guarantee]) and kind in (self.kinds or [kind])
        # Earlier versions did not record all counts, so a zero can still weaken a cell, but is no fact about all its runs.
        return applies and met.is_zero(self.name) and (self.is_thin or not met[counts.EARLIER_RUNS])


NO_DEQUEUE = Zero(counts.DEQUEUE, "no dequeue", (WRITES_KEPT,), _RESTARTS)
SPARED_LEADER = Zero(counts.LEADER_HITS, "the leader may have been spared", kinds=(NETWORK, PAUSE, CRASH, RESTART))
ZEROS = (
    SPARED_LEADER,
    Zero(counts.TAKEOVERS, "no other replica took over", _OF_DATA, _OUTAGES, is_thin=False),
    Zero(counts.WRITES_ELSEWHERE, "no other replica acknowledged a write meanwhile", KEPT, _OUTAGES, is_thin=False),
    Zero(counts.WRITES_DURING, "no write succeeded during the fault", (READS_CURRENT,), (NETWORK, PAUSE)),
    Zero(counts.MISSED_WRITES, "no write to catch up on", (REPLICAS_RECOVER,), _OUTAGES),
    Zero(counts.CAUGHT_UP_READS, "no replica was read after it had missed writes", (REPLICAS_RECOVER,), _OUTAGES),
    NO_DEQUEUE,
    Zero(counts.LASTING_OVERWRITES, "no overwrite could have shown a loss", (WRITES_KEPT,), (CRASH, POWER_LOSS)),
    Zero(counts.RECENT_WRITES, f"no write in the {RECENT_SECONDS} s before", KEPT, (CRASH, POWER_LOSS)),
    Zero(counts.CLEAN_EXITS, "no replica shut down without an error code", KEPT, (RESTART,)),
    Zero(counts.TOTAL_OUTAGES, "never all replicas at once", KEPT, (RESTART,)),
    Zero(counts.DISK_ERRORS, "no disk error", KEPT, (DISK,)),
    Zero(counts.RESTARTS_FROM_DISK, "the replicas were not restarted afterwards", KEPT, (DISK,)),
    Zero(
        counts.EARLIER_RESTARTS, "no replica was restarted twice in one run", (WRITES_KEPT,), _RESTARTS, is_thin=False
    ),
    Zero(counts.PARTIAL_FILES, "no file was left partly written", (WRITES_KEPT,), (POWER_LOSS,), is_thin=False),
    *(
        Zero(name, f"no {name} committed", (TRANSACTIONS_ISOLATED,))
        for name in (CountedKind.of_transaction(True, level).name for level in SQL_LEVELS)
    ),
)
PHRASE_BY_ZERO = {zero.name: zero.phrase for zero in ZEROS}


def faults_in_plural(kind: str) -> str:
    return _PLURAL_BY_KIND.get(kind, f"{kind} faults")


def format_size(size_bytes: int) -> str:
    if size_bytes >= MIB:
        return f"{size_bytes / MIB:.1f} MiB"
    return f"{size_bytes // 1024} KiB" if size_bytes >= 1024 else counted(size_bytes, "byte")


def _count_changes(guarantee: str, met: Counts) -> str:
    if guarantee == WRITES_KEPT:
        return f"{counted(met[counts.LASTING_WRITES], 'write')} read back"
    if guarantee == DELETES_KEPT:
        return f"{counted(met[counts.LASTING_DELETES], 'deleted key')} read again"
    return counted(met[counts.WRITES], "write")


def _has_few_changes(guarantee: str, met: Counts) -> bool:
    if guarantee == DELETES_KEPT:
        return met[counts.LASTING_DELETES] < _MIN_DELETES
    return met[counts.LASTING_WRITES if guarantee == WRITES_KEPT else counts.WRITES] < _MIN_WRITES


def describe_evidence(guarantee: str, kind: str, met: Counts, runs: int = 1) -> str:
    """Return what `held` rests on, such as `3 crashes in 2 runs, 310 writes read back, no other replica took over`."""
    in_runs = f" in {runs:,} runs" if runs > 1 else ""
    changes = _count_changes(guarantee, met)
    if guarantee == REPLICAS_RECOVER and met[counts.MISSED_WRITES]:
        changes = f"{counted(met[counts.MISSED_WRITES], 'write')} to catch up on"
    if kind == NO_FAULT:
        parts = [changes + in_runs]
    else:
        faults = counted(
            met[counts.FAULTS], kind if kind in _PLURAL_BY_KIND else f"{kind} fault", faults_in_plural(kind)
        )
        names = f" ({', '.join(met.fault_names)})" if met.fault_names and kind not in _PLURAL_BY_KIND else ""
        parts = [faults + names + in_runs, changes]
    if guarantee == WRITES_KEPT and kind in _RESTARTS:
        parts += [f"up to {format_size(size)} written"] if (size := met[counts.WRITTEN_BYTES]) else []
        parts += [f"data in {list_first(met.data_files, 1)}"] if met.data_files else []
    return ", ".join([*parts, *zeros_of(guarantee, kind, met, True), *zeros_of(guarantee, kind, met, False)])


def zeros_of(guarantee: str, kind: str, met: Counts, is_thin: bool) -> list[str]:
    """Return the zeros that make a cell thin, or else those that are only shown with it."""
    phrases = [zero.phrase for zero in ZEROS if zero.is_thin == is_thin and zero.limits(guarantee, kind, met)]
    if is_thin and guarantee in KEPT and met.renamed_files:
        files = list_first(met.renamed_files, 1, "file")
        phrases.append(f"a real power loss could undo the unsynced rename of {files}, but the simulated one did not")
    if not is_thin and guarantee in (*_OF_DATA, REPLICAS_RECOVER):
        phrases += map(_describe_unread, met.unread)
    return phrases


def _describe_unread(name: str) -> str:
    """`name` is that of a role or a replica. For the role `replica`, the usual phrase would seem to include the leader."""
    role = 'server in the role "replica"' if name == "replica" else name
    return f"{name} was not read" if replica_order(name)[0] else f"no {role} was read"


def why_thin(guarantee: str, kind: str, met: Counts) -> str:
    """Return why the evidence of a `held` is thin, such as `only 2 writes read back`, or an empty string."""
    few = [f"only {_count_changes(guarantee, met)}"] if _has_few_changes(guarantee, met) else []
    return ", ".join([*few, *zeros_of(guarantee, kind, met, True)])


def needs_more_work(guarantee: str, kind: str, met: Counts) -> bool:
    """Return whether the evidence is thin for a reason that more operations before the fault can remove."""
    return _has_few_changes(guarantee, met) or NO_DEQUEUE.limits(guarantee, kind, met)
