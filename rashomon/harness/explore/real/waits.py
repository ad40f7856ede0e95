"""Corrects the waits of a search if a run contradicts the measured times. Only an outage of the leader times a failover."""

from __future__ import annotations

from rashomon.harness.explore.real.state import Learned
from rashomon.harness.explore.real.trials import RunOutcome, Trial

_TOLERANCE_FACTOR = 1.5
_TOLERANCE_SECONDS = 2.0
"""Election timeouts are random, and a run has more load than the measurement had."""


def correct_waits(learned: Learned, trial: Trial, outcome: RunOutcome) -> str:
    """Make later runs wait longer if this one contradicts a time. Return a sentence about that, or an empty string."""
    expected = learned.failover_seconds
    if (seconds := outcome.failover_seconds) and _exceeds(seconds, expected):
        learned.failover_seconds = seconds
        instead = f"instead of {expected:g} s" if expected else "although none was measured"
        return f"A failover took {seconds:.1f} s {instead}, so later faults of the leader last longer."
    # Outside the opening, other faults may rightly prevent a failover.
    if expected and trial.is_opening and not seconds and _exceeds(outcome.seconds_without_failover, expected):
        missed = f"No replica took over within {outcome.seconds_without_failover:.0f} s"
        if learned.needs_settling:
            learned.failover_seconds, learned.needs_settling = 0.0, False
            return f"{missed} either, so later runs do not wait for a failover."
        learned.failover_seconds, learned.needs_settling = round(outcome.seconds_without_failover, 1), True
        return f"{missed}, although {expected:g} s were measured, so later faults of the leader begin later and last longer."
    if outcome.recovery_seconds > learned.recovery_seconds / 2:
        learned.restart_seconds = outcome.recovery_seconds
        return f"The recovery took {outcome.recovery_seconds:.0f} s, so later runs wait {learned.recovery_seconds} s for it."
    return ""


def _exceeds(seconds: float, expected: float | None) -> bool:
    return seconds > _TOLERANCE_FACTOR * (expected or 0.0) + _TOLERANCE_SECONDS
