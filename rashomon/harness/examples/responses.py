"""Finds out by experiment how the replicas report a success, a refusal and a missing key."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any

from rashomon.faults.parallel import in_parallel
from rashomon.harness.examples.requests_search import WorkingRequests
from rashomon.harness.examples.sender import Attempt, ExampleSender
from rashomon.harness.systems.http.observed import (
    ObservedResponse,
    distinguishing_pattern,
    pattern_of_missing_key,
    strict_pattern,
)

_SETTLING_SECONDS = 15.0
"""The time that the other replicas have to join and to catch up, after one has served a write and a read."""
_REPLICATION_SECONDS = 1.0
_POLL_SECONDS = 0.05
_SAYS_MISSING = re.compile(
    r"(?i)not.?found|no.?such|exist|missing|(unknown|no|invalid).?(key|value)|empty|deleted|gone|tombstone"
)
_UNKNOWN_MISSING_KEY = "Cannot tell how the store says that a key does not exist"


@dataclass
class LearnedKey:
    """The value of a key of the description, and the response behind it."""

    value: Any
    evidence: str


@dataclass
class LearnedResponses:
    refused: list[LearnedKey] = field(default_factory=list)
    keys_by_operation: dict[str, dict[str, LearnedKey]] = field(default_factory=lambda: {"write": {}, "read": {}})
    evidence_by_operation: dict[str, str] = field(default_factory=dict)
    """A successful response to `write`, and one to `read`."""
    writers: list[str] = field(default_factory=list)
    """The replicas whose writes take effect."""
    problems: list[str] = field(default_factory=list)
    """A sentence for each thing that could not be learned."""


@dataclass
class _Survey:
    """The responses of all replicas in one round of writes and reads."""

    acknowledgments: list[ObservedResponse] = field(default_factory=list)
    values: list[ObservedResponse] = field(default_factory=list)
    missing: list[Attempt] = field(default_factory=list)
    """The reads of keys that were never written, on the replicas that serve reads."""
    ineffective_writes: list[Attempt] = field(default_factory=list)
    failed_reads: list[Attempt] = field(default_factory=list)
    """The reads that did not return the value of an existing key."""


def learn_responses(sender: ExampleSender, requests: WorkingRequests) -> LearnedResponses:
    """Survey the replicas, until their responses can be told apart or the cluster has had time to settle."""
    deadline = time.monotonic() + _SETTLING_SECONDS
    while True:
        learned = _interpret(_survey(sender, requests.http), requests)
        if not learned.problems or time.monotonic() > deadline:
            return learned
        time.sleep(_REPLICATION_SECONDS)


def _survey(sender: ExampleSender, http: dict[str, Any]) -> _Survey:
    value_by_key: dict[str, int] = {}

    def write_to(replica: str) -> list[tuple[str, Attempt]]:
        """Write two keys, and overwrite the second, which may get another response."""
        attempts = []
        first_key, second_key = sender.new_key(), sender.new_key()
        for key in (first_key, second_key, second_key):
            value_by_key[key] = sender.new_value()
            attempts.append((key, sender.send(replica, http, "write", key, value_by_key[key])))
            if attempts[-1][1].response is None:
                break
        return attempts

    def read_from(replica: str) -> dict[str, Attempt]:
        deadline = time.monotonic() + _REPLICATION_SECONDS
        attempts: dict[str, Attempt] = {}
        while True:
            for key in acknowledged:
                if key not in attempts or attempts[key].outcome.result != value_by_key[key]:
                    attempts[key] = sender.send(replica, http, "read", key)
                    if attempts[key].response is None:
                        return attempts
            if time.monotonic() > deadline or all(
                attempts[key].outcome.result == value_by_key[key] for key in attempts
            ):
                return attempts
            time.sleep(_POLL_SECONDS)

    writes = [write for attempts in in_parallel(write_to, sender.replicas) for write in attempts]
    acknowledged = {key for key, attempt in writes if attempt.outcome.type == "ok"}
    reads = [read for attempts in in_parallel(read_from, sender.replicas) for read in attempts.items()]
    existing = {key for key, attempt in reads if attempt.outcome.result == value_by_key[key]}
    survey = _Survey()
    for key, attempt in writes:
        if key in existing and attempt.outcome.type == "ok" and attempt.response:
            survey.acknowledgments.append(attempt.response)
        else:
            survey.ineffective_writes.append(attempt)
    for key, attempt in reads:
        if attempt.outcome.result == value_by_key[key] and attempt.response:
            survey.values.append(attempt.response)
        elif key in existing:
            survey.failed_reads.append(attempt)
    readers = dict.fromkeys(response.replica for response in survey.values)
    survey.missing = [sender.send(replica, http, "read", sender.new_key()) for replica in readers for _ in range(2)]
    return survey


def _interpret(survey: _Survey, requests: WorkingRequests) -> LearnedResponses:
    learned = LearnedResponses(writers=sorted({response.replica for response in survey.acknowledgments}))
    if not survey.acknowledgments:
        learned.problems.append(f"The store stopped accepting writes: {survey.ineffective_writes[0]}")
        return learned
    path = requests.location["result"]
    for f, responses in (("write", survey.acknowledgments), ("read", survey.values)):
        learned.evidence_by_operation[f] = quote(responses[0])
        pattern = strict_pattern(responses, without=path if f == "read" else None)
        if pattern:
            learned.keys_by_operation[f]["acknowledged"] = LearnedKey([pattern], "")
    missing = _learn_missing_key(survey, path, learned)
    failed_reads = [attempt for attempt in survey.failed_reads if not (attempt.response and missing(attempt.response))]
    accepted = [*survey.acknowledgments, *survey.values, *_responses(survey.missing)]
    for attempts in (survey.ineffective_writes, failed_reads):
        _learn_refusals(attempts, accepted, learned)
    return learned


def _learn_missing_key(survey: _Survey, path: str, learned: LearnedResponses) -> Callable[[ObservedResponse], bool]:
    """Learn how a replica says that a key does not exist. Return the test for such a response."""
    # A replica that forwards the read may turn the leader's response into another error.
    responses = list(filter(may_mean_missing, _responses(survey.missing)))
    responses = [response for response in responses if response.status == responses[0].status]
    pattern = pattern_of_missing_key(responses, path) if responses else None
    if not pattern:
        learned.problems.append(f"{_UNKNOWN_MISSING_KEY}: {survey.missing[0]}")
        return lambda _: False
    first = responses[0]
    read_keys = learned.keys_by_operation["read"]
    others = (*_responses(survey.failed_reads), *survey.values)
    if alike := next((response for response in others if response.matches(pattern)), None):
        learned.problems.append(
            f"{_UNKNOWN_MISSING_KEY}, because a key that exists gets the same response from {quote(alike)}. The replicas "
            "may not have formed a cluster, or only the leader may serve reads"
        )
    elif pattern in ({"status": first.status}, {"status": first.status, "body": {"": ""}}):
        read_keys["results"] = LearnedKey({first.status: None}, quote(first))
    elif "acknowledged" in read_keys or not all(map(_returns_null, survey.missing)):
        read_keys["missing"] = LearnedKey([pattern], quote(first))
    return lambda response: response.matches(pattern)


def may_mean_missing(response: ObservedResponse) -> bool:
    """Return whether a response can be trusted to mean no such key. Other errors may also have other causes."""
    return (
        response.status < 300
        or response.status in (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)
        or _SAYS_MISSING.search(str(response)) is not None
    )


def _learn_refusals(
    attempts: Sequence[Attempt], accepted: Sequence[ObservedResponse], learned: LearnedResponses
) -> None:
    """Learn patterns for the responses of operations that had no effect, or that returned no value."""
    for attempt in attempts:
        response = attempt.response
        if response is None:
            if "timed out" not in str(attempt).lower():  # a follower may wait for a leader that it will never reach
                learned.problems.append(f"A replica does not respond: {attempt}")
                return
            continue
        if any(response.matches(known.value) for known in learned.refused):
            continue
        alike = [other for other in _responses(attempts) if other.status == response.status]
        pattern = distinguishing_pattern(alike, accepted) or distinguishing_pattern([response], accepted)
        if pattern is None and attempt.outcome.type == "ok":
            learned.problems.append(
                f"An operation had no effect, or missed a value, although its response looks like a success: "
                f"{quote(response)}. If that is no refusal, the store loses writes, or has not formed a cluster"
            )
            return
        if pattern is not None:
            learned.refused.append(LearnedKey(pattern, quote(response)))


def _returns_null(attempt: Attempt) -> bool:
    return attempt.outcome.type == "ok" and attempt.outcome.result is None


def _responses(attempts: Sequence[Attempt]) -> list[ObservedResponse]:
    return [attempt.response for attempt in attempts if attempt.response]


def quote(response: ObservedResponse) -> str:
    return f"{response.replica}: {response}"
