"""Guesses from the timing of a run which of its crash points have caused a finding. Only further runs can confirm that."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from rashomon.harness.checkers.result import Finding
from rashomon.harness.checkers.run.liveness import CRASHED, NO_PROGRESS
from rashomon.harness.crash_points import HeldCall
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.spec.trigger import MAX_CALL_PATTERNS

_FEW = 3

Suspects = list[HeldCall]
"""Crashes at distinct points, in the order in which they occurred."""


def suspects_of(finding: Finding, injections: Sequence[RecordedInjection]) -> list[Suspects]:
    """Return the sets of crashes that may suffice to cause a finding, the likeliest first. The last set has them all."""
    calls = [operation["call"] for operation in finding.operations if operation.get("call") is not None]
    end = finding.prefix_end if finding.prefix_end and (calls or finding.anomaly == CRASHED) else math.inf
    earlier = [fault for fault in injections if fault.begun_at <= end]
    crashes = [fault.held for fault in earlier if fault.held]
    if calls:  # the data was intact when the proof began
        likely = [fault.held for fault in earlier if fault.held and fault.began >= min(calls)]
    elif finding.anomaly in (CRASHED, NO_PROGRESS):
        last_outage = max((number for number, held in enumerate(crashes) if not held.is_recovering), default=0)
        likely = crashes[last_outage:]
    else:
        likely = []
    likely = _distinct(likely)
    everything = _distinct(crashes[::-1])[:MAX_CALL_PATTERNS][::-1]
    guesses = [likely[:1], likely[-1:], *_parts(likely), likely, *_parts(everything)]
    by_points: dict[frozenset[str], Suspects] = {}
    for suspects in guesses:
        if 0 < len(suspects) < len(everything):
            by_points.setdefault(frozenset(held.point for held in suspects), suspects)
    return [*by_points.values(), likely if len(likely) == len(everything) else everything]


def _distinct(crashes: Sequence[HeldCall]) -> Suspects:
    by_point: dict[str, HeldCall] = {}
    for held in crashes:
        by_point.setdefault(held.point, held)
    return list(by_point.values())


def _parts(suspects: Suspects) -> Iterator[Suspects]:
    """Yield smaller sets. Some lack only a quarter, because a bug may need two crashes."""
    if len(suspects) <= _FEW:
        yield from ([held] for held in suspects)
        yield from ([other for other in suspects if other is not held] for held in suspects[::-1])
        return
    middle = len(suspects) // 2
    yield suspects[:middle]
    yield suspects[middle:]
    quarter = math.ceil(len(suspects) / 4)
    for start in range(0, len(suspects), quarter):
        yield suspects[:start] + suspects[start + quarter :]
