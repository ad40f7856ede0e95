"""Compares a `Behavior` with the entries of `accept`, and words the narrowest entry that accepts it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from itertools import chain, count
from operator import attrgetter
from typing import Final

from rashomon.checking.checkers.diagnosis import AcceptedDamage, Behavior
from rashomon.checking.checkers.guarantees import (
    DELETES_KEPT,
    READS_CURRENT,
    REPLICAS_RECOVER,
    RESULTS_CORRECT,
    WRITES_KEPT,
    severity_rank,
)
from rashomon.checking.history.operations import grouped
from rashomon.common.text import counted, join_names
from rashomon.harness.diagnosis.symptoms import covers
from rashomon.harness.spec.accept import AcceptEntry, Symptom, accept_line

# The values of `Behavior.kind`. Each is also the key of its entry.
LOST_BEFORE: Final = "lost_before"
LOST_AFTER: Final = "lost_after"
IN_MEMORY: Final = "in_memory"
STALE: Final = "stale_seconds"
FAILED_START: Final = "failed_start"
ISOLATION: Final = "isolation"
FINDING: Final = "finding"
TAKEOVER: Final = "takeover"
UNACKNOWLEDGED: Final = "unacknowledged"
"""In `Behavior.parts`, marks the loss of a write that was only read."""
WHOLE_FINDINGS: Final = "whole findings"
"""In `Behavior.parts`, marks a loss whose writes cannot be counted."""

_NOUN_BY_GUARANTEE = {
    WRITES_KEPT: "write",
    DELETES_KEPT: "delete",
    RESULTS_CORRECT: "write",
    READS_CURRENT: "read",
    REPLICAS_RECOVER: "failed start",
}
_ROUND_NUMBERS = (1, 1.5, 2, 3, 5, 7.5)


def accepting_entry(entries: Sequence[AcceptEntry], behavior: Behavior) -> AcceptEntry | None:
    return next((entry for entry in entries if _accepts(entry, behavior)), None)


def covering_entry(entries: Sequence[AcceptEntry], seen: Symptom) -> AcceptEntry | None:
    return next((entry for entry in entries for known in entry.symptoms or () if covers(known, seen)), None)


def are_accepted(entries: Sequence[AcceptEntry], behaviors: Sequence[Behavior]) -> bool:
    """Return whether the entries accept a finding with these behaviors. No entry accepts a finding without any."""
    return bool(behaviors) and all(accepting_entry(entries, behavior) for behavior in behaviors)


def _accepts(entry: AcceptEntry, behavior: Behavior) -> bool:
    if behavior.kind == STALE:
        return entry.stale_seconds is not None and behavior.seconds <= entry.stale_seconds
    if behavior.kind == IN_MEMORY:  # without a name, the copies on all replicas were gone
        return entry.in_memory is not None and behavior.name in ("", ", ".join(entry.named_holders))
    has_file = entry.file is None or any(fnmatchcase(name, entry.file) for name in behavior.parts)
    return (
        entry.conditions.get(behavior.kind) == behavior.name
        and behavior.seconds <= (entry.within_seconds or 0)
        and has_file
        and (entry.acknowledged is None or UNACKNOWLEDGED in behavior.parts)
        and {*(entry.statements or ())} <= {*behavior.parts}
    )


def widest(behaviors: Iterable[Behavior]) -> list[Behavior]:
    """Of the behaviors that differ only in their time, keep the longest."""
    ordered = sorted(behaviors, key=attrgetter("seconds"))
    return list({behavior.subject: behavior for behavior in ordered}.values())[::-1]


def needed_by_all(findings: Sequence[Sequence[Behavior]]) -> list[Behavior]:
    """Return the behaviors of several findings together, or none if no entry can accept one of the findings."""
    return widest(chain.from_iterable(findings)) if all(findings) else []


def narrowest_entries(behaviors: Iterable[Behavior]) -> str:
    """Return the line that accepts these behaviors, or an empty string if there are none."""
    by_subject = {behavior.subject: behavior for behavior in widest(behaviors) if behavior.kind != FINDING}
    entries = [
        _narrowest_entry(behavior)
        for behavior in by_subject.values()
        # The entry for acknowledged writes also covers the others.
        if not ((wider := by_subject.get(behavior.subject[:-1])) and wider.seconds >= behavior.seconds)
    ]
    return accept_line(entries) if entries else ""


def file_pattern(failed_start: Behavior) -> str:
    """Return the damaged file that an error names, or an empty string. The number of a log's segment differs between runs."""
    return re.sub(r"\d+", "*", failed_start.parts[0]) if failed_start.parts else ""


def bound_for(seconds: float) -> float:
    """Return the round number of seconds with which an entry accepts a time."""
    limits = (round(factor * 10.0**exponent, 2) for exponent in count(-1) for factor in _ROUND_NUMBERS)
    return next(int(limit) if limit.is_integer() else limit for limit in limits if limit > seconds)


def _narrowest_entry(behavior: Behavior) -> dict[str, object]:
    kind, name = behavior.kind, behavior.name
    if kind == FAILED_START:
        return {kind: name} | ({"file": file_pattern(behavior)} if behavior.parts else {})
    if kind == ISOLATION:
        return {kind: name, "statements": list(behavior.parts)}
    if kind == IN_MEMORY:
        return {kind: True}
    seconds = bound_for(behavior.seconds)
    if kind == STALE:
        return {kind: seconds}
    return {kind: name, "within_seconds": seconds} | ({"acknowledged": False} if behavior.parts else {})


def add_up(damage: Sequence[AcceptedDamage]) -> AcceptedDamage:
    """Return the worst of several records of one entry and guarantee, with their total count."""
    worst = max(damage, key=lambda item: item.behavior.seconds)
    return replace(worst, count=sum(item.count for item in damage))


def totals_by_guarantee(damage: Iterable[AcceptedDamage]) -> list[AcceptedDamage]:
    """Add up the records of each guarantee. The most severe guarantee comes first."""
    by_guarantee = grouped(damage, attrgetter("guarantee"))
    return [add_up(by_guarantee[guarantee]) for guarantee in sorted(by_guarantee, key=severity_rank)]


def count_accepted(damage: AcceptedDamage) -> str:
    """Return a phrase such as `41 writes`."""
    is_whole = damage.behavior.kind == FINDING or WHOLE_FINDINGS in damage.behavior.parts
    noun = None if is_whole else _NOUN_BY_GUARANTEE.get(damage.guarantee)
    return counted(damage.count, noun or "finding")


def describe_accepted(damage: AcceptedDamage) -> str:
    """Return a phrase such as `41 writes, the oldest 1.04 s before a takeover`."""
    behavior = damage.behavior
    seconds = f"{behavior.seconds:.2f} s"
    circumstances = {
        LOST_BEFORE: ", ".join([*behavior.parts, f"the oldest {seconds} before a {behavior.name}"]),
        LOST_AFTER: f"on the old primary, up to {seconds} after a takeover",
        IN_MEMORY: "lost when all copies were gone",
        STALE: f"stale by up to {seconds}",
        FAILED_START: " for ".join([f"with the error `{behavior.name}`", *behavior.parts[:1]]),
        ISOLATION: f"at {behavior.name} with {join_names(behavior.parts)}",
        FINDING: behavior.name,
    }
    return f"{count_accepted(damage)}, {circumstances.get(behavior.kind, '')}"


def summarize_accepted(damage: Iterable[AcceptedDamage]) -> list[str]:
    """Return a sentence for each entry that has matched, with its reason."""
    return [
        f"accepted: {'; '.join(map(describe_accepted, totals_by_guarantee(records)))}. Reason: {reason}"
        for (_, reason), records in grouped(damage, attrgetter("entry", "reason")).items()
    ]


def describe_unmatched(entries: Iterable[AcceptEntry], damage: Iterable[AcceptedDamage]) -> list[str]:
    matched = {item.entry for item in damage}
    return [f"never matched: {entry}" for entry in dict.fromkeys(map(str, entries)) if entry not in matched]
