"""Guesses from the timing of a run which of its crash points have caused a finding. Only further runs can confirm that."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from rashomon.checking.checkers.result import Finding
from rashomon.checking.checkers.run.liveness import CRASHED, NO_PROGRESS
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.operations import grouped
from rashomon.common.crash_points import HeldCall
from rashomon.harness.spec.trigger import MAX_CALL_PATTERNS

_FEW = 3
_RANK_BY_PREVIOUS = {"delete": 0, "truncate": 0, "rename": 1}

Suspects = list[HeldCall]
"""Crashes at distinct points."""


def suspects_of(findings: Sequence[Finding], injections: Sequence[RecordedInjection]) -> list[Suspects]:
    """Return the sets of crashes that may suffice to cause an anomaly, the likeliest first. The last set has them all.

    `findings` are the proofs of that anomaly in one run.
    """
    windows = [_distinct(_crashes_behind(finding, injections)) for finding in findings]
    window = min(filter(None, windows), key=len, default=[])
    end = max(map(_end_of, findings))
    crashes = [fault.held for fault in injections if fault.held and fault.begun_at <= end]
    everything = _distinct([*window, *crashes])[:MAX_CALL_PATTERNS]
    likely = _riskiest_first(window)
    outages = [held for held in everything if not held.is_recovering]
    guesses = [likely[:1], window[:1], outages, *_parts(likely), window, *_parts(_riskiest_first(everything))]
    smaller = (suspects for suspects in guesses if 0 < len(suspects) < len(everything))
    by_points = grouped(smaller, lambda suspects: frozenset(held.point for held in suspects))
    return [*(same[0] for same in by_points.values()), everything]


def _end_of(finding: Finding) -> float:
    has_time = finding.operations or finding.anomaly == CRASHED
    return finding.prefix_end if finding.prefix_end and has_time else math.inf


def _crashes_behind(finding: Finding, injections: Sequence[RecordedInjection]) -> list[HeldCall]:
    """Return the crashes between the last two operations of a proof, or those of the outage before a replica failed."""
    calls = sorted(operation["call"] for operation in finding.operations if operation.get("call") is not None)
    earlier = [fault for fault in injections if fault.begun_at <= _end_of(finding)]
    if len(calls) > 1:
        return [fault.held for fault in earlier if fault.held and fault.began >= calls[-2]]
    crashes = [fault.held for fault in earlier if fault.held and finding.anomaly in (CRASHED, NO_PROGRESS)]
    last_outage = max((number for number, held in enumerate(crashes) if not held.is_recovering), default=0)
    return crashes[last_outage:]


def _riskiest_first(suspects: Suspects) -> Suspects:
    """Put first the crashes that came just after a file was removed, emptied or replaced."""
    return sorted(suspects, key=lambda held: _RANK_BY_PREVIOUS.get(held.previous.partition(" ")[0], math.inf))


def _distinct(crashes: Sequence[HeldCall]) -> Suspects:
    return [same[0] for same in grouped(crashes, lambda held: held.point).values()]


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
