"""Finds out by experiment whether a request deletes exactly one key, and how the store reports a deleted key."""

from __future__ import annotations

import re
from functools import partial

from rashomon.harness.examples.candidates import Candidate
from rashomon.harness.examples.key_probe import SAMPLES, KeyProbe, LearnedChange, Unconfirmed, successful_response
from rashomon.harness.examples.responses import LearnedKey, may_mean_missing, quote
from rashomon.harness.examples.sender import Attempt
from rashomon.harness.systems.http.observed import (
    ObservedResponse,
    ResponsePattern,
    pattern_of_missing_key,
    specific_pattern,
)

_TOMBSTONE_FIELD = re.compile(r"(?i)delete|tombstone|removed")
_MAX_FAILURES = 2
"""A store with a bug may restore a key before it is read. Such a delete is still learned, so that a run finds the bug."""


def learn_delete(probe: KeyProbe, candidate: Candidate) -> LearnedChange:
    """Return the description of a delete. Raises `Unconfirmed`."""
    probe = probe.describing("delete", candidate.operation)
    prefix = probe.sender.new_key()
    neighbor = probe.write_key(f"{prefix}0")
    acknowledgments, reads = _delete_keys(probe, prefix)
    if not probe.shows(neighbor, neighbor.value):
        raise Unconfirmed("it also deletes other keys")
    refusals = probe.refusals("delete", lambda _: None)
    keys = {}
    if pattern := specific_pattern(acknowledgments, refusals, with_status=False):
        keys["acknowledged"] = LearnedKey([pattern], "")
    learned = LearnedChange(candidate, quote(acknowledgments[0]), keys, _learn_deleted_key(probe, reads))
    never_written = [probe.sender.new_key() for _ in range(SAMPLES)]
    deleted = [response.key for response in acknowledgments]
    probe = probe.describing("delete", learned.operation)
    missing = probe.learn_missing_keys("delete", lambda: None, [never_written, deleted], refusals)
    if missing.value:
        keys["missing"] = missing
    return learned


def _delete_keys(probe: KeyProbe, first_key: str) -> tuple[list[ObservedResponse], list[Attempt]]:
    """Write and delete keys. Return the responses to the deletes, and the reads that no longer got the values."""
    acknowledgments: list[ObservedResponse] = []
    reads: list[Attempt] = []
    for number in range(SAMPLES + _MAX_FAILURES):
        written = probe.write_key(None if number else first_key)
        response = successful_response(probe.send("delete", written.key))
        if read := probe.read_until(written, partial(_lacks_value, written.value)):
            acknowledgments.append(response)
            reads.append(read)
        if len(reads) == SAMPLES:
            return acknowledgments, reads
        if number + 1 - len(reads) > _MAX_FAILURES:
            break
    raise Unconfirmed(f"the key kept its value after {quote(response)}")


def _tombstone_pattern(read: Attempt) -> ResponsePattern | None:
    """Return a pattern for a response that marks its key as deleted. Such a response may still have the last value."""
    fields = read.response.fields if read.response else {}
    marks = {path: True for path, value in fields.items() if value is True and _TOMBSTONE_FIELD.search(path)}
    return {"body": marks} if marks else None


def _lacks_value(value: int, read: Attempt) -> bool:
    if _tombstone_pattern(read):
        return True
    if read.outcome.type == "ok":
        return bool(read.outcome.result != value)
    return read.response is not None and may_mean_missing(read.response)


def _learn_deleted_key(probe: KeyProbe, reads: list[Attempt]) -> list[LearnedKey]:
    """Return the pattern that a read needs in order to return null for a deleted key, if it needs one."""
    if all(read.outcome.type == "ok" and read.outcome.result is None for read in reads):
        return []
    responses = [read.response for read in reads if read.response]
    operation = probe.http["operations"]["read"]
    pattern = _tombstone_pattern(reads[0]) or pattern_of_missing_key(responses, operation["result"])
    if pattern:
        probe = probe.describing("read", {**operation, "missing": [*operation.get("missing", []), pattern]})
        written = probe.write_key()  # the pattern must not hide a value
        probe.send("delete", written.key)
        if probe.shows(written, None):
            return [LearnedKey(pattern, quote(responses[0]))]
    raise Unconfirmed(f"a read of the deleted key got {reads[0]}, which does not say that the key is missing")
