"""The fallback explanation for any model. It lists the contradictory operations and gives the model's reason."""

from __future__ import annotations

from rashomon.checking.checkers.linearizable.abstraction import NEVER_READ
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation, did_during
from rashomon.checking.checkers.text.describe import what
from rashomon.checking.history.operations import in_call_order

_MAX_LISTED = 6
_MAX_REASONS = 2


def explain(violation: Violation) -> Explanation:
    """List the operations of the proof, and say why the model rejects the last of them."""
    count = len(violation.shown)
    if count == 1:
        lines = ["An operation returned a result that was impossible at every point between its call and its return."]
    else:
        lines = [f"The results of {count} operations contradict each other."]
    lines += [f"{did_during(operation)}." for operation in in_call_order(violation.shown)[:_MAX_LISTED]]
    if count > _MAX_LISTED:
        lines.append(f"The proof has {count - _MAX_LISTED} more.")
    if reason := _reason(violation):
        lines.append(f"The model rejects {what(violation.last)}: {reason.removesuffix('.')}.")
    return Explanation("no order", *lines)


def _reason(violation: Violation) -> str:
    """Return the model's reasons for rejecting the last operation, or an empty string if there are none or too many."""
    states = violation.possible_states
    if NEVER_READ in states:
        return ""  # this abstract state cannot be passed to the model
    results = [violation.model.step(state, violation.last) for state in states]
    reasons = list(dict.fromkeys(result for result in results if isinstance(result, str)))
    return "; or ".join(reasons) if len(reasons) <= _MAX_REASONS else ""
