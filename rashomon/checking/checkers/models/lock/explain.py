"""Explains violations of a lock: two holders, wrongly rejected operations, releases by non-holders, and bad fencing
tokens.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Hashable, Sequence
from itertools import permutations

from msgspec.structs import replace

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.linearizable.algorithms import decide
from rashomon.checking.checkers.linearizable.explain.core import Core, find_core, is_contradiction
from rashomon.checking.checkers.linearizable.explain.explainer import ModelExplainer
from rashomon.checking.checkers.linearizable.explain.prefixes import interval_of, prefix_until
from rashomon.checking.checkers.linearizable.explain.sentences import any_model
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.models.lock.model import ReentrantLock, holder_of
from rashomon.checking.checkers.models.lock.terms import is_number
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.shared.wording import timeline
from rashomon.checking.checkers.text.describe import REENTRANT_LOCK, called, via, what, who
from rashomon.checking.history.operations import (
    HistoryOperation,
    PairedOperations,
    begin_of,
    calls_of,
    end_of,
    in_call_order,
    indexed,
    precedes,
    successes_of,
    unrejected,
)
from rashomon.checking.history.values import canonical, show

_MAX_ACQUIRES = 4
"""A `no order` finding also shows the acquires that its releases may belong to, unless there are more than this many."""

_MAX_WITHOUT_OWNERS = 16
"""If a lock's history names no owners and has more operations than this, the explainer may assume that each process
releases only a lock that it acquired itself.
"""
_MAY_BE_REENTRANT = (
    "a client acquired a lock that it already held, which is correct only for a reentrant lock; choose the model with "
    "--model lock or --model rashomon:ReentrantLock"
)


class LockExplainer(ModelExplainer[Model]):
    named_operations_suffice = False
    """False for locks, because the operations that the fast algorithm named may not be a complete proof. An
    indeterminate release may explain their results, and ruling that out requires operations that returned later.
    """

    def explain(self, violation: Violation) -> Explanation:
        """Explain a violation of a lock."""
        explanation = (
            _wrong_token(violation)
            or _wrong_rejection(violation)
            or _wrong_release(violation)
            or _two_holders(violation)
            or any_model.explain(violation)
        )
        if explanation.anomaly != "no order":
            return explanation
        acquires = {operation for release in _releases(violation) for operation in _acquires_of(violation, release)}
        if len(acquires) <= _MAX_ACQUIRES:
            explanation.also_named = tuple(acquires)
        return explanation

    def find_core(
        self, operations: Sequence[HistoryOperation], certain: Sequence[HistoryOperation], end: int, budget: Budget
    ) -> Core | None:
        """Find the operations that contradict each other, and report whether that needed an assumption about owners.

        If owners are unnamed, any process may have released the lock, and a proof can need a hundred operations. A long
        history is therefore explained under the assumption that each process releases only a lock that it acquired
        itself. This is done only if the history is linearizable under that assumption up to the failing return.
        """
        model = self.model
        if len(operations) > _MAX_WITHOUT_OWNERS and all(operation.value is None for operation in operations):
            owned = {operation: replace(operation, value=operation.process) for operation in operations}
            before, after = (prefix_until(list(owned.values()), position, model) for position in (end, end + 1))
            if decide(before, model, budget).linearizable and not decide(after, model, budget).linearizable:
                core = find_core(list(owned.values()), [owned[operation] for operation in certain], model, budget)
                if core is not None and core.is_minimal:
                    return dataclasses.replace(core, assumes_owners=True)
        return super().find_core(operations, certain, end, budget)

    def operations_around(
        self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]
    ) -> Sequence[HistoryOperation] | None:
        return _holds_between(*interval_of(named), operations)


def _holds_between(since: int, until: int, operations: Sequence[HistoryOperation]) -> Sequence[HistoryOperation]:
    """Return the operations that affect who held the lock between the events `since` and `until`.

    These are the acquires and releases of every possible holder in that interval, and of the last holder before it.
    Indeterminate operations, and operations rejected within the interval, are included too. If acquires and releases
    cannot be paired with certainty, returns all operations.
    """
    holds: list[list[HistoryOperation]] = []
    hold_by_owner: dict[Hashable, list[HistoryOperation]] = {}
    for operation in operations:
        if operation.type == "info" or operation.result is False:
            continue
        owner = canonical(operation.value)
        hold = hold_by_owner.get(owner)
        if owner is None or (hold is not None and end_of(hold[-1]) >= operation.began):
            return operations
        if hold is None or hold[-1].f == "release" or operation.f == "acquire":
            hold = hold_by_owner[owner] = []
            holds.append(hold)
        hold.append(operation)
    earlier = [hold for hold in holds if hold[-1].f == "release" and end_of(hold[-1]) < since]
    kept = [hold for hold in holds if hold[0].began < until and (hold[-1].f == "acquire" or end_of(hold[-1]) >= since)]
    kept.append(max(earlier, key=lambda hold: end_of(hold[-1]), default=[]))
    # An indeterminate operation may have started or ended any of these holds.
    others = [
        operation
        for operation in operations
        if operation.type == "info"
        or (operation.result is False and since <= operation.began and end_of(operation) <= until)
    ]
    return in_call_order([*others, *(operation for hold in kept for operation in hold)])


def _wrong_token(violation: Violation) -> Explanation | None:
    """Explain a fencing token that is not greater than an earlier token.

    Applies only if the operations would be linearizable without their tokens.
    """
    released = _released_holds(violation)
    known = indexed((*violation.core, *released))
    with_tokens = [operation for operation in calls_of(known.values(), "acquire") if is_number(operation.result)]
    explanations = (
        _compare_tokens(violation, early, late, released.get(early))
        for late, early in permutations(reversed(with_tokens), 2)
        if early.result >= late.result
    )
    explanation = next(filter(None, explanations), None)
    if explanation is None:
        return None
    without_tokens = [
        replace(operation, result=True) if is_number(operation.result) else operation for operation in violation.known
    ]
    # Each other owner adds a state to the test, and is rarely needed to linearize the core.
    owners = [operation.value for operation in violation.core]
    for operations in ([operation for operation in without_tokens if operation.value in owners], without_tokens):
        if is_contradiction(violation.core, operations, violation.model, violation.budget) is False:
            return explanation
    return None


def _compare_tokens(
    violation: Violation, early: HistoryOperation, late: HistoryOperation, release: HistoryOperation | None
) -> Explanation | None:
    if early.result == late.result:
        return Explanation(
            "fencing token given twice",
            "The same fencing token was issued twice.",
            *timeline([early, late], _did),
            also_named=[early, late],
        )
    proof: tuple[HistoryOperation, ...]
    reason = []
    if precedes(early, late):
        proof = (early, late)
    elif release is not None and precedes(release, late):
        proof = (early, release, late)
    elif set(violation.core) == {early, late} and _may_be_released_between(violation, early, late):
        proof = (early, late)
        reason = [
            f"The acquire with token {show(late.result)} was the later one, because its lock cannot have been released "
            "before the other acquire returned.",
            _assumption(violation),
        ]
    else:
        return None
    return Explanation(
        "fencing token went back",
        "A later acquire received a smaller fencing token.",
        *timeline(proof, _did),
        *reason,
        also_named=proof,
    )


def _may_be_released_between(violation: Violation, early: HistoryOperation, late: HistoryOperation) -> bool:
    return not precedes(late, early) and any(
        not precedes(release, early) and not precedes(late, release)
        for release in unrejected(violation.history, "release")
        if holder_of(release) == holder_of(early)
        or (None in (release.value, early.value) and not violation.assumes_owners)
    )


def _releases(violation: Violation) -> list[HistoryOperation]:
    return unrejected(violation.core, "release")


def _acquires_of(violation: Violation, release: HistoryOperation) -> list[HistoryOperation]:
    """Return the acquires whose hold on the lock this release may have ended."""
    owner = canonical(release.value)
    return [
        operation
        for operation in unrejected(violation.history, "acquire")
        if not precedes(release, operation)
        and (owner is None or operation.value is None or canonical(operation.value) == owner)
    ]


def _released_holds(violation: Violation) -> dict[HistoryOperation, HistoryOperation]:
    """Map acquires to their releases, for each release in the proof that can belong to only one acquire.

    Such an acquire has certainly taken effect.
    """
    holds = {}
    for release in [] if violation.assumes_owners else _releases(violation):
        acquires = _acquires_of(violation, release)
        if len(acquires) == 1:
            holds[acquires[0]] = release
    return holds


def _did(operation: HistoryOperation) -> str:
    """Describe an operation on a lock: `p1 acquired the lock for "ann" with token 5 (n1)`."""
    if operation.type != "ok":
        verb = f"tried to {operation.f}"
    elif operation.result is False:
        return f"{who(operation)}'s {operation.f}{_owner(operation)}{via(operation)} was rejected"
    else:
        verb = f"{operation.f}d"
    token = f" with token {show(operation.result)}" if is_number(operation.result) else ""
    return f"{who(operation)} {verb} the lock{_owner(operation)}{token}{via(operation)}"


def _assumption(violation: Violation) -> str:
    return "This assumes that each process releases only a lock that it acquired." if violation.assumes_owners else ""


def _wrong_rejection(violation: Violation) -> Explanation | None:
    """Explain an acquire that was rejected although the lock was free."""
    rejected = next((operation for operation in calls_of(violation.core, "acquire") if operation.result is False), None)
    if rejected is None:
        return None
    others = [operation for operation in successes_of(violation.core) if operation is not rejected]
    freed = [operation for operation in unrejected(others, "release") if precedes(operation, rejected)]
    if freed:
        last = max(freed, key=end_of)
        others = [operation for operation in others if not precedes(operation, last)]
    pending = _pending_acquires(violation, rejected)
    regardless = ""
    if pending:
        more = f" and {len(pending) - 1} more" if len(pending) > 1 else ""
        regardless = f"That is true whatever the outcome of {what(pending[0])} at {called(pending[0])}{more}."
    return Explanation(
        "acquire refused wrongly",
        "An acquire was rejected although the lock was free.",
        *timeline([*others, rejected], _did),
        "No client can have held the lock during the rejected acquire.",
        regardless,
        _assumption(violation),
        also_named=pending[:1],
    )


def _pending_acquires(violation: Violation, rejected: HistoryOperation) -> list[HistoryOperation]:
    """Return the acquires that were still pending at the violation and may have taken effect before the rejected acquire."""
    return [
        operation
        for operation in unrejected(violation.history, "acquire")
        if not precedes(rejected, operation) and end_of(operation) > end_of(violation.last)
    ]


def _wrong_release(violation: Violation) -> Explanation | None:
    """Explain a successful release by a process that did not hold the lock, or a rejected release by the holder."""
    release = violation.last
    if release.f != "release":
        return None
    facts = timeline([*_last_change(violation), release], _did)
    if release.result is False:
        holder = "the lock was held" if release.value is None else "its owner held the lock"
        return Explanation("release refused wrongly", f"A release was rejected although {holder}.", *facts)
    if _two_holders(violation) is not None:
        return None
    if release.value is None and not violation.assumes_owners:
        headline = "A release succeeded although the lock was free."
    else:
        headline = "A client released a lock that it did not hold."
    return Explanation("released without holding", headline, *facts)


def _owner(operation: HistoryOperation) -> str:
    """Return ` for "ann"` if the operation names an owner other than its own process, and otherwise an empty string."""
    return "" if operation.value is None or operation.value == who(operation) else f" for {show(operation.value)}"


def _last_change(violation: Violation) -> list[HistoryOperation]:
    """Return the last successful acquire or release among the proof's other operations, as a list of at most one item."""
    changes = successes_of(unrejected(violation.others, "acquire", "release"))
    return [max(changes, key=end_of)] if changes else []


def _two_holders(violation: Violation) -> Explanation | None:
    """Explain two successful acquires, where the first was released too late for the second, or never.

    If both acquires have the same holder, the anomaly is `acquired twice` instead of `two holders`.
    """
    acquires = successes_of(unrejected(violation.core, "acquire"))
    for early, late in permutations(sorted(acquires, key=end_of), 2):
        owner = canonical(early.value)
        releases = [
            operation
            for operation in _releases(violation)
            if canonical(operation.value) == owner and not precedes(operation, early)
        ]
        is_same = holder_of(early) == holder_of(late)
        anomaly: Anomaly = "acquired twice" if is_same else "two holders"
        headline = (
            "A client acquired a lock that it already held."
            if is_same
            else "Two clients held the lock at the same time."
        )
        if releases:
            release = min(releases, key=begin_of)
            if release.began <= end_of(late) or end_of(early) >= end_of(late):
                continue
            reason = [f"{who(release)} did not begin to release the lock{via(release)} until {called(release)}."]
        elif len(acquires) == 2 and len(violation.core) == 2:
            reason = ["The lock cannot have been released in between.", _assumption(violation)]
        else:
            continue
        hint = f"Hint: {REENTRANT_LOCK}" if is_same else ""
        return Explanation(anomaly, headline, *timeline([early, late], _did), *reason, hint)
    return None


def suspect_reentrant_lock(record: PairedOperations, limits: Limits) -> str | None:
    """Return a message for the user if the history is valid for a reentrant lock, and None otherwise.

    The model `lock` is guessed from the function names `acquire` and `release`, which do not show whether the lock is
    reentrant. If an operation names no owner, its process counts as the owner.
    """
    operations = [
        replace(operation, value=operation.process) if operation.value is None else operation
        for operation in record.operations
    ]
    result = Linearizable(verdict_only=True).check_record(PairedOperations(operations), ReentrantLock(), limits)
    return _MAY_BE_REENTRANT if result else None
