"""The sentence for a violation of any model: the operations that contradict each other, and the model's own reason."""

from __future__ import annotations

from rashomon.harness.checkers.linearizable.abstraction import NEVER_READ
from rashomon.harness.checkers.linearizable.explain.sentences.violation import Explanation, Violation, did_during

_MAX_LISTED = 6
_MAX_REASONS = 2


def explain(violation: Violation) -> Explanation:
    """List the operations, and why the model refuses the last one."""
    listed = [did_during(one) for one in violation.shown[:_MAX_LISTED]]
    more = len(violation.shown) - len(listed)
    reason = _reason(violation)
    if len(violation.shown) == 1:
        return Explanation("no order", f"{listed[0]}, which can't have happened at any moment of its interval{reason}")
    sentence = f"no order explains what these saw: {'; '.join(listed)}" + (f"; and {more} more" if more else "")
    return Explanation("no order", sentence + reason)


def _reason(violation: Violation) -> str:
    """Say why the model refuses the last operation, unless there are too many reasons."""
    states = violation.possible_states
    if NEVER_READ in states:
        return ""  # the model doesn't know this state
    answers = [violation.model.step(state, violation.last) for state in states]
    reasons = list(dict.fromkeys(answer for answer in answers if isinstance(answer, str)))
    return f" ({'; or '.join(reasons)})" if 0 < len(reasons) <= _MAX_REASONS else ""
