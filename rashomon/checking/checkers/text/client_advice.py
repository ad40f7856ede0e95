"""Hints for ruling out a bug in a user's client, since such a bug can produce the same finding as a bug in the system."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from rashomon.checking.checkers.result import Finding
from rashomon.checking.checkers.run.assertions import FAILED_ASSERTION
from rashomon.checking.checkers.run.conditions import NOT_RECOVERED
from rashomon.checking.checkers.run.liveness import CRASHED, NO_PROGRESS
from rashomon.checking.history.functions import DELETE, READING
from rashomon.checking.history.operations import TRANSACTION

_REJECTION = (
    "does the client notice when a replica rejects an operation, for example with a redirect or an error field?"
)
_RETRY = "does the client or its library resend operations, for example after an error response from a follower?"
"""The hint about retries.

It is also given for a client that has passed `rashomon check-client`. That command uses a single replica, so it cannot
test how the client reacts to an error from a follower.
"""
_RETURNS_FALSE = (
    "does `cas` return False only if the system compared the values, and never for an error response from a follower?"
)
_NEWEST = "does a read request the latest value, or does the system's documentation allow it to be stale?"
_NOT_DONE = "does each error in `not_done` guarantee that the operation had no effect?"
_REMOVED = " Does `connect` or an expiry time remove values, or does each connection use different keys?"
_FENCING_QUESTION = "if the system has fencing tokens, does `acquire` return the token?"
_CAS_QUESTION = (
    "does `cas` return True when the system rejected the operation, or does the client compare the values itself?"
)


class ClientAdvice(NamedTuple):
    """The questions that depend on the kind of client."""

    rejection: str
    retry: str
    """Empty if the client never sends an operation twice."""
    if_described: str = ""
    """The first question about a client that a description defines. Such a client has no code of the user."""
    may_resend: bool = False
    """Whether the client is a program that may repeat a request by itself."""


CLASS_ADVICE = ClientAdvice(_REJECTION, _RETRY)
HTTP_ADVICE = ClientAdvice(
    "does a status below 300 always mean success, or can the response body report an error?",
    "",
    "does each request implement its operation, and does `result` select exactly the operation's return value?",
)
COMMAND_ADVICE = ClientAdvice(
    "does the command print an output in `acknowledged` only after a success?",
    "",
    "does each command implement its operation, and does `result_text` select exactly the operation's return value?",
    may_resend=True,
)


class _ClientQuestion(NamedTuple):
    """The questions to ask about a user's client after certain anomalies, because a client bug can cause the same
    anomalies.
    """

    anomalies: str
    if_unchecked: str
    """The question for a client class that has not passed `rashomon check-client`."""
    if_checked: str
    """The question for a client that has passed `rashomon check-client`, or that is defined by `http` requests.

    `rashomon check-client` uses a single replica, so it cannot test how the client handles rejections by followers or
    stale replicas. For `http` clients, Rashomon sends the requests itself and never repeats them.
    """


_QUESTIONS = (
    _ClientQuestion(
        "lost write, lost mail",
        "does a write return only after the response confirms the commit, in its status and its error fields?",
        _REJECTION,
    ),
    _ClientQuestion(
        "lost element, lost entry",
        "is the value added by the system and not by the client, and does the method return only if the response confirms it?",
        _REJECTION,
    ),
    _ClientQuestion(
        "counter too low",
        "is the sum computed by the system and not by the client, and does `add` return only if the response confirms it?",
        _REJECTION,
    ),
    _ClientQuestion(
        "dequeued twice, popped twice",
        "does the system remove a value when it returns it, and are automatic retries disabled in the client and its library?",
        _RETRY,
    ),
    _ClientQuestion(
        "stale read, order reversed, overwritten in its past, causal cycle, replicas disagree, value changed, "
        "empty although it was not",
        "does every read request the latest value from the replica, in a new transaction, and return empty values unchanged?",
        _NEWEST,
    ),
    _ClientQuestion("two CAS from one value, cas on a stale value, cas in a circle", _CAS_QUESTION, _REJECTION),
    _ClientQuestion("logs differ, no such place", "does a read return the whole log, oldest entry first?", _NEWEST),
    _ClientQuestion("out of order", "does `dequeue` take the oldest value?", _REJECTION),
    _ClientQuestion(
        "two holders, acquired twice, release refused wrongly, fencing token went back",
        "does `acquire` return a token when the lock was denied, or can the lock expire (option `lease_seconds`)?",
        _REJECTION,
    ),
    _ClientQuestion(
        "released without holding", "does `release` return True for a lock that another owner holds?", _REJECTION
    ),
    _ClientQuestion(
        "cas refused wrongly",
        "does `cas` send the expected and new values in the right order, and return False only if the system compared them?",
        _RETURNS_FALSE,
    ),
    _ClientQuestion(
        "acquire refused wrongly",
        "does `acquire` return False when the outcome is uncertain? If competing clients can all be refused, give the "
        "system the option `refuses_under_contention: true`.",
        _RETRY,
    ),
    _ClientQuestion("stale write", _FENCING_QUESTION, _FENCING_QUESTION),
    _ClientQuestion(
        "write refused wrongly",
        "does a method return False when the outcome is uncertain, for example after a retry?",
        _RETRY,
    ),
    _ClientQuestion(
        "counter too high, appended twice, written twice, created twice, resurrected element, log position taken twice",
        "does the client or its library retry operations automatically?",
        _RETRY,
    ),
    _ClientQuestion(
        "value from nowhere, value from the future, phantom element, mark from nowhere",
        'does a read use the whole key, keep the type of the value (5, not "5"), and ignore late responses to other requests?',
        _RETRY,
    ),
    _ClientQuestion("failed write seen", _NOT_DONE, _NOT_DONE),
    _ClientQuestion(
        f"{NO_PROGRESS}, {NOT_RECOVERED}", "does `close` end the connection, and `connect` open a new one?", ""
    ),
    _ClientQuestion(CRASHED, "", ""),
    _ClientQuestion(FAILED_ASSERTION, "", ""),
)
_QUESTION_BY_ANOMALY = {anomaly: question for question in _QUESTIONS for anomaly in question.anomalies.split(", ")}
_TRANSACTION_QUESTION = (
    "does `transaction` use the level given by the option `isolation`, and send a single COMMIT at the end?"
)
_COMMIT_QUESTION = "does `transaction` return only after its COMMIT has succeeded?"
_DEFAULT_QUESTION = _ClientQuestion(
    "", "does each method return the result from the response, and raise an exception if there is none?", _REJECTION
)


def may_come_from_resending(finding: Finding) -> bool:
    """Return whether a change that took effect twice could explain a finding. Only a delete can make a key disappear."""
    operations = finding.operations
    functions = {operation.get("f") for operation in operations}
    is_about_the_run = finding.anomaly in (NO_PROGRESS, NOT_RECOVERED, CRASHED, FAILED_ASSERTION)
    if finding.ignores_expected_value or is_about_the_run or functions <= {*READING}:
        return False
    return DELETE in functions or _empty_result(operations) is None


def question_of_client(
    finding: Finding, has_passed: bool = False, advice: ClientAdvice = CLASS_ADVICE, followers: Sequence[str] = ()
) -> str:
    """Return a question that helps to rule out a bug in the user's client, or "" if the client cannot have caused the
    finding.

    `has_passed` is true if the client has passed `rashomon check-client`. `followers` lists the replicas that
    acknowledged the lost writes, if none of them was the leader at the time.
    """
    if finding.ignores_expected_value:
        return ""
    anomaly = finding.anomaly
    question = _QUESTION_BY_ANOMALY.get(anomaly, _DEFAULT_QUESTION)
    operations = finding.operations
    if anomaly == "failed write seen" and all(operation.get("type") != "fail" for operation in operations):
        question = _QUESTION_BY_ANOMALY["value from nowhere"]  # a repeated cas is rejected because of its first attempt
    if any(operation.get("f") == TRANSACTION for operation in operations):
        return _COMMIT_QUESTION if anomaly == "lost write" else _TRANSACTION_QUESTION
    nothing = _empty_result(operations)
    if anomaly in ("lost write", "no order") and any(
        _may_be_rejected_cas(operation, nothing) for operation in operations
    ):
        question = question._replace(if_unchecked=_CAS_QUESTION)
    is_checked = has_passed or bool(advice.if_described)
    if followers:
        hint = f"all lost writes were acknowledged by {' and '.join(followers)}, not by the leader: {advice.rejection}"
    elif not is_checked:
        hint = question.if_unchecked
    else:
        hint = {_REJECTION: advice.rejection, _RETRY: advice.retry}.get(question.if_checked, question.if_checked)
    if nothing is None:
        return hint
    others = "" if is_checked else _REMOVED
    return (
        f"can the client mistake an error response for {nothing}?{others} {f'If not: {hint}' if hint else ''}".rstrip()
    )


def _empty_result(operations: Sequence[Mapping[str, Any]]) -> str | None:
    """Return the result of a finding's last read as JSON, if that result is empty although a write preceded the read.

    An empty result is a value such as null, 0 or an empty list. Returns None in all other cases.
    """
    reads = [operation for operation in operations if operation.get("f") in READING and operation.get("type") == "ok"]
    last = max(reads, key=lambda operation: _time(operation, "call"), default=None)
    if last is None or last.get("result"):
        return None
    done = [
        operation for operation in operations if operation.get("f") not in READING and operation.get("type") == "ok"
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
