"""Puts `FaultCircumstances` into words: the evidence of a `held`, why that is thin, and what no fault has met."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from rashomon.harness.checkers.guarantees import DELETES_KEPT, REPLICAS_RECOVER, WRITES_KEPT
from rashomon.harness.diagnosis.fault_kinds import CRASH, DISK, NO_FAULT, PAUSE, POWER_LOSS, RESTART
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.history.circumstances import (
    CLEAN_EXIT,
    EARLIER_RESTART,
    EVENT_BY_FILE_STATE,
    MIB,
    FaultCircumstances,
    format_size,
)
from rashomon.harness.text import counted, join_names, list_first

_MIN_WRITES = 10
_MIN_DELETES = 3
_MAX_IDLE_SECONDS = 0.5
"""After a longer time without writes, a store that saves them only periodically may have nothing left to lose."""
_LITTLE_DATA_BYTES = 4 * MIB
_PLURAL_BY_KIND = {PAUSE: "pauses", CRASH: "crashes", POWER_LOSS: "power losses", RESTART: "restarts"}
_RESTARTING_KINDS = (CRASH, POWER_LOSS, RESTART)


def faults_in_plural(kind: str) -> str:
    return _PLURAL_BY_KIND.get(kind, f"{kind} faults")


def _count_faults(kind: str, met: FaultCircumstances) -> str:
    return counted(met.faults, kind if kind in _PLURAL_BY_KIND else f"{kind} fault", faults_in_plural(kind))


def _count_changes(guarantee: str, met: FaultCircumstances) -> str:
    if guarantee == WRITES_KEPT:
        return f"{counted(met.lasting_writes, 'write')} read back"
    if guarantee == DELETES_KEPT:
        return f"{counted(met.lasting_deletes, 'deleted key')} read again"
    return counted(met.writes, "write")


def describe_evidence(guarantee: str, kind: str, met: FaultCircumstances, runs: int = 1) -> str:
    """Return what `held` rests on, such as `3 crashes in 2 runs, 310 writes read back, up to 12 KiB written`."""
    in_runs = f" in {runs:,} runs" if runs > 1 else ""
    changes = _count_changes(guarantee, met)
    if kind == NO_FAULT:
        return changes + in_runs
    if guarantee == REPLICAS_RECOVER:
        changes = f"{counted(met.missed_writes, 'write') if met.missed_writes else 'no write'} to catch up on"
    names = f" ({', '.join(met.fault_names)})" if met.fault_names and kind not in _PLURAL_BY_KIND else ""
    parts = [_count_faults(kind, met) + names + in_runs, changes]
    if guarantee == WRITES_KEPT and kind in _RESTARTING_KINDS:
        parts += [f"up to {format_size(met.written_bytes)} written"] if met.written_bytes else []
        parts += [f"data in {list_first(met.data_files, 1)}"] if met.data_files else []
    return ", ".join([*parts, *_blind_spots(guarantee, kind, met)])


def _has_few_changes(guarantee: str, met: FaultCircumstances) -> bool:
    if guarantee == DELETES_KEPT:
        return met.lasting_deletes < _MIN_DELETES
    return (met.lasting_writes if guarantee == WRITES_KEPT else met.writes) < _MIN_WRITES


def misses_dequeue(guarantee: str, kind: str, met: FaultCircumstances) -> bool:
    return guarantee == WRITES_KEPT and kind in _RESTARTING_KINDS and met.lacks_dequeue


def _blind_spots(guarantee: str, kind: str, met: FaultCircumstances) -> Iterator[str]:
    """Yield what the faults would have had to meet to provoke a common way of losing data."""
    if guarantee not in (WRITES_KEPT, DELETES_KEPT):
        return
    if misses_dequeue(guarantee, kind, met):
        yield "no dequeue"
    if met.renamed_files:
        yield met.describe_renames()
    if kind in (CRASH, POWER_LOSS) and met.idle_seconds > _MAX_IDLE_SECONDS:
        yield f"no write in the {met.idle_seconds:g} s before"
    if kind == RESTART and met.failed_exits and CLEAN_EXIT not in met.events:
        yield "the replicas exited with an error code whenever they were asked to stop, so a clean shutdown was not tested"
    if met.spared_replica:
        yield "never all replicas at once"
    if kind == DISK and met.fault_names and all(map(_only_slows_disk, met.fault_names)):
        yield "no disk error"


def _only_slows_disk(fault: str) -> bool:
    traits = recorded_fault_traits(fault)
    return traits.intercepts_disk_calls and traits.category == DISK


def why_thin(guarantee: str, kind: str, met: FaultCircumstances) -> str:
    """Return why the evidence of a `held` is thin, such as `only 2 writes read back`, or an empty string."""
    few = [f"only {_count_changes(guarantee, met)}"] if _has_few_changes(guarantee, met) else []
    return ", ".join([*few, *_blind_spots(guarantee, kind, met)])


def needs_more_work(guarantee: str, kind: str, met: FaultCircumstances) -> bool:
    """Return whether the evidence is thin for a reason that more operations before the fault can remove."""
    return _has_few_changes(guarantee, met) or misses_dequeue(guarantee, kind, met)


def describe_never_met(met_by_kind: Mapping[str, FaultCircumstances]) -> Iterator[str]:
    """Yield a sentence for each circumstance that none of a system's faults of some kind has met."""
    restarts = {kind: met_by_kind[kind] for kind in _RESTARTING_KINDS if kind in met_by_kind}
    sizes = {kind: met.written_bytes for kind, met in restarts.items() if met.written_bytes is not None}
    if small := {kind: size for kind, size in sizes.items() if size < _LITTLE_DATA_BYTES}:
        yield f"No {_either(list(small))} came after more than {format_size(max(small.values()))} of written values."
    if kinds := [kind for kind, met in restarts.items() if met.lacks_dequeue]:
        yield f"No {_either(kinds)} came after a dequeue."
    if sizes and not any(EARLIER_RESTART in met.events for met in restarts.values()):
        yield "No replica was restarted twice in one run."
    if POWER_LOSS not in sizes:
        return
    power = restarts[POWER_LOSS]
    if states := [f"a {event}" for event in EVENT_BY_FILE_STATE.values() if event not in power.events]:
        yield f"No power loss left {_either(states)}."
    if power.renamed_files:
        yield f"No power loss undid the rename of {join_names(power.renamed_files)}, although its directory was not synced."
    else:
        yield "No power loss undid the creation or removal of a file."


def _either(names: list[str]) -> str:
    return " or ".join(filter(None, [", ".join(names[:-1]), names[-1]]))
