"""Hints for ruling out a bug in a user's client, since such a bug can produce the same finding as a bug in the system."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from rashomon.harness.checkers.anomalies import IGNORED_ON_MISSING_KEY
from rashomon.harness.checkers.error_counts import READING_FUNCTIONS
from rashomon.harness.checkers.liveness import CRASHED, NO_PROGRESS
from rashomon.harness.checkers.result import Finding
from rashomon.harness.history.operations import TRANSACTION

_REFUSAL = "does it notice when a replica refuses an operation, as by a redirect, a referral or an error field?"
_REFUSAL_IN_HTTP = "does a status below 300 always mean that it was done, or may the answer itself say otherwise?"
_AGAIN = "does the client, or its library, send an operation again, as after an error answer of a follower?"
"""Asked also of a client that has passed its check: a single replica never gives such answers."""
_RETURNS_FALSE = (
    "does it return False only if the system has compared, and never for an error answer, such as that of a follower?"
)
_NEWEST = "does a read ask for the newest value, or may it be old by the system's own manual?"
_NOT_DONE = "is it certain that nothing has happened after each of the errors in `not_done`?"
_REMOVED = ", does `connect` or a time limit remove values, or has each connection keys of its own"
_CAS_QUESTION = "does `cas` return True though it was refused, or does the client compare, not the system?"


class _ClientQuestion(NamedTuple):
    """The questions to ask about a user's client after certain anomalies, because a client bug can cause the same
    anomalies.
    """

    anomalies: str
    first: str
    """The question for a client class that has not passed `rashomon check-client`."""
    left: str
    """The question for a client that has passed `rashomon check-client`, or that is defined by `http` requests.

    That command uses a single replica, so it cannot test how the client handles rejections by followers or stale
    replicas. For `http` clients, Rashomon sends the requests itself and never repeats them.
    """


_QUESTIONS = (
    _ClientQuestion(
        "lost write, lost mail",
        "does a write return only if it is committed, and the answer says so (its status, its error fields)?",
        _REFUSAL,
    ),
    _ClientQuestion(
        "lost element, lost entry",
        "does the system add the value, not the client, and does the method return only if the answer says that it was done?",
        _REFUSAL,
    ),
    _ClientQuestion(
        "counter too low",
        "does the system do the sum, not the client, and does `add` return only if the answer says that it was done?",
        _REFUSAL,
    ),
    _ClientQuestion(
        "dequeued twice, popped twice",
        "does the system take a value out as it answers, and does the client, or its library, never ask again by itself?",
        _AGAIN,
    ),
    _ClientQuestion(
        "stale read, order reversed, overwritten in its past, causal cycle, replicas disagree, value changed, "
        "empty although it was not",
        "does a read ask the replica anew each time, in a new transaction, for the newest value, and return an empty value as "
        "it is?",
        _NEWEST,
    ),
    _ClientQuestion("two CAS from one value, cas on a stale value, cas in a circle", _CAS_QUESTION, _REFUSAL),
    _ClientQuestion("logs differ, no such place", "does a read return the whole log, its first entry first?", _NEWEST),
    _ClientQuestion("out of order", "does `dequeue` take the oldest value?", _REFUSAL),
    _ClientQuestion(
        "two holders, acquired twice, release refused wrongly, fencing token went back",
        "does `acquire` return a token though the lock was refused, or can a time limit free it?",
        _REFUSAL,
    ),
    _ClientQuestion(
        "released without holding", "does `release` return True for a lock that another owner holds?", _REFUSAL
    ),
    _ClientQuestion(
        "cas refused wrongly",
        "does `cas` pass on the old value as the old one, and return False only if the system itself has compared them?",
        _RETURNS_FALSE,
    ),
    _ClientQuestion(
        "write refused wrongly, acquire refused wrongly",
        "does a method return False without being sure, as after a second attempt?",
        _AGAIN,
    ),
    _ClientQuestion(
        "counter too high, appended twice, written twice, resurrected element, log position taken twice",
        "does the client, or its library, send an operation again by itself?",
        _AGAIN,
    ),
    _ClientQuestion(
        "value from nowhere, value from the future, phantom element, mark from nowhere",
        'does a read return the value of its whole key as written, 5 and not "5", and no late answer to another request?',
        _AGAIN,
    ),
    _ClientQuestion("failed write seen", _NOT_DONE, _NOT_DONE),
    _ClientQuestion(NO_PROGRESS, "does `close` end the connection, and `connect` open a new one?", ""),
    _ClientQuestion(CRASHED, "", ""),
)
_QUESTION = {anomaly: question for question in _QUESTIONS for anomaly in question.anomalies.split(", ")}
_TRANSACTION_QUESTION = (
    "does `transaction` run at the level that the option `isolation` names, and send one COMMIT, at the end?"
)
_COMMIT_QUESTION = "does `transaction` return only after its COMMIT has succeeded?"
_ANY_QUESTION = _ClientQuestion(
    "", "does each method return what the answer says, and raise an error if there is none?", _REFUSAL
)


def points_at_system(finding: Finding) -> bool:
    """Return whether a finding indicates a known kind of bug in the system itself, which can occur even with a single
    replica.
    """
    return IGNORED_ON_MISSING_KEY in finding.sentence


def question_of_client(
    finding: Finding, has_passed: bool = False, is_http: bool = False, followers: Sequence[str] = ()
) -> str:
    """Return a question that helps to rule out a bug in the user's client, or "" if the client cannot have caused the
    finding.

    `has_passed` is true if the client has passed `rashomon check-client`. `is_http` is true if the client is defined by
    HTTP requests in the system description. `followers` lists the replicas that acknowledged the lost writes, if none
    of them was the leader at the time.
    """
    if points_at_system(finding):
        return ""
    anomaly = finding.anomaly
    question = _QUESTION.get(anomaly, _ANY_QUESTION)
    operations = finding.operations
    if any(operation.get("f") == TRANSACTION for operation in operations):
        return _COMMIT_QUESTION if anomaly == "lost write" else _TRANSACTION_QUESTION
    nothing = _empty_result(operations)
    if anomaly in ("lost write", "no order") and any(
        _may_be_rejected_cas(operation, nothing) for operation in operations
    ):
        question = question._replace(first=_CAS_QUESTION)
    refusal = _REFUSAL_IN_HTTP if is_http else _REFUSAL
    if followers:
        verb = "acknowledged all that is lost, but did not lead"
        asked = f"{' and '.join(followers)} {verb}: {refusal}"
    elif not (has_passed or is_http):
        asked = question.first
    else:
        asked = {_REFUSAL: refusal, _AGAIN: "" if is_http else _AGAIN}.get(question.left, question.left)
    if nothing is None:
        return asked
    others = "" if has_passed or is_http else _REMOVED
    return f"can an error answer read as {nothing}{others}? {f'If not: {asked}' if asked else ''}".rstrip()


def _empty_result(operations: Sequence[Mapping[str, Any]]) -> str | None:
    """Return the result of a finding's last read as JSON, if it was empty although a write had already been acknowledged."""
    reads = [
        operation
        for operation in operations
        if operation.get("f") in READING_FUNCTIONS and operation.get("type") == "ok"
    ]
    last = max(reads, key=lambda operation: _time(operation, "call"), default=None)
    if last is None or last.get("result"):
        return None
    done = [
        operation
        for operation in operations
        if operation.get("f") not in READING_FUNCTIONS and operation.get("type") == "ok"
    ]
    is_late = any(_time(operation, "return") < _time(last, "call") for operation in done)
    return json.dumps(last.get("result")) if is_late else None


def _time(operation: Mapping[str, Any], name: str) -> int:
    """Return the `call` or `return` time of an operation, or 0 if it is missing, for example in a damaged file."""
    time = operation.get(name)
    return time if isinstance(time, int) else 0


def _may_be_rejected_cas(operation: Mapping[str, Any], nothing: str | None) -> bool:
    """Return whether the operation is a cas that the system may really have rejected, so that reads still see the old
    value.
    """
    if operation.get("f") != "cas" or operation.get("result") is False:
        return False
    value = operation.get("value")
    return nothing is None or not isinstance(value, list) or json.dumps(value[:1]) == f"[{nothing}]"
