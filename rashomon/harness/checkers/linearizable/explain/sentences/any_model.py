"""The fallback explanation for any model. It lists the contradictory operations and gives the model's reason."""

from __future__ import annotations

from rashomon.harness.checkers.linearizable.abstraction import NEVER_READ
from rashomon.harness.checkers.linearizable.explain.sentences.violation import Explanation, Violation, did_during

_MAX_LISTED = 6
_MAX_REASONS = 2


def explain(violation: Violation) -> Explanation:
    """List the operations of the proof, and say why the model rejects the last of them."""
    listed = [did_during(operation) for operation in violation.shown[:_MAX_LISTED]]
    more = len(violation.shown) - len(listed)
    reason = _reason(violation)
    if len(violation.shown) == 1:
        return Explanation("no order", f"{listed[0]}, which can't have happened at any moment of its interval{reason}")
    sentence = f"no order explains what these saw: {'; '.join(listed)}" + (f"; and {more} more" if more else "")
    return Explanation("no order", sentence + reason)


def _reason(violation: Violation) -> str:
    """Return the model's reasons for rejecting the last operation, or an empty string if there are none or too many."""
    states = violation.possible_states
    if NEVER_READ in states:
        return ""  # this abstract state cannot be passed to the model
    results = [violation.model.step(state, violation.last) for state in states]
    reasons = list(dict.fromkeys(result for result in results if isinstance(result, str)))
    return f" ({'; or '.join(reasons)})" if 0 < len(reasons) <= _MAX_REASONS else ""
