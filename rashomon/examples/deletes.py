"""Finds out by experiment whether a request deletes exactly one key, and how the store reports a deleted key."""

from __future__ import annotations

from functools import partial

from rashomon.examples.forms import is_listed, quote
from rashomon.examples.key_probe import SAMPLES, KeyProbe, LearnedChange, Unconfirmed, successful_response
from rashomon.examples.lines import Candidate
from rashomon.examples.sender import Attempt
from rashomon.examples.survey import responses_of
from rashomon.harness.history.new_responses import PresumedOutcome
from rashomon.harness.history.response_forms import ResponseForm
from rashomon.harness.systems.http.observed import ObservedResponse

_SAMPLES_WITH_ROUTING = 12
"""The output of a program that chooses its server may depend on which replica has the key."""
_MAX_FAILURES = 2
"""A store with a bug may restore a key before it is read. Such a delete is still learned, so that a run finds the bug."""


def learn_delete(probe: KeyProbe, candidate: Candidate) -> LearnedChange:
    """Return the description of a delete. Raises `Unconfirmed`."""
    probe = probe.describing("delete", candidate.operation)
    prefix = probe.sender.new_key()
    neighbor = probe.write_key(f"{prefix}0")
    acknowledgments, read_by_key = _delete_keys(probe, prefix)
    if not probe.shows(neighbor, neighbor.value):
        raise Unconfirmed("it also deletes other keys")
    never_written = [probe.sender.new_key() for _ in range(SAMPLES)]
    acknowledged = probe.sender.forms.entries(acknowledgments)
    of_missing_keys = probe.change_missing_keys("delete", [*never_written, *read_by_key], lambda: None)
    missing = [response for response in of_missing_keys if not is_listed(response, acknowledged)]
    samples = {"acknowledged": acknowledgments, "missing": missing}
    deleted = _learn_deleted_key(probe, read_by_key)
    return LearnedChange(candidate, samples, probe.refusals("delete"), deleted)


def _delete_keys(probe: KeyProbe, first_key: str) -> tuple[list[ObservedResponse], dict[str, Attempt]]:
    """Write and delete keys. Return the responses to the deletes, and the reads that no longer got the values."""
    acknowledgments: list[ObservedResponse] = []
    reads: dict[str, Attempt] = {}
    samples = _SAMPLES_WITH_ROUTING if probe.sender.settings.get("chooses_server") else SAMPLES
    for number in range(samples + _MAX_FAILURES):
        sample = probe.for_sample(number)
        written = sample.write_key(None if number else first_key, overwrites=number == 1)
        response = successful_response(sample.send("delete", written.key))
        if read := probe.read_until(written, partial(_lacks_value, probe, written.value)):
            acknowledgments.append(response)
            reads[written.key] = read
        if len(reads) == samples:
            return acknowledgments, reads
        if number + 1 - len(reads) > _MAX_FAILURES:
            break
    raise Unconfirmed(f"no read found the key missing after {quote(response)}")


def _lacks_value(probe: KeyProbe, value: int, read: Attempt) -> bool:
    if read.response is None or not probe.may_mean_missing(read.response):
        return False
    if not probe.sender.has_value(read):
        return True
    # A tombstone may still have the last value, next to a flag that no existing key has.
    usual = [ResponseForm(**pattern).fields for pattern in probe.section["operations"]["read"]["acknowledged"]]
    flags = {path: flag for path, flag in probe.sender.forms.of(read.response).fields.items() if isinstance(flag, bool)}
    has_new_flag = any(all(fields.get(path) is not flag for fields in usual) for path, flag in flags.items())
    return read.outcome.result == value and has_new_flag


def _is_understood(read: Attempt) -> bool:
    return read.outcome.type == "ok" and not isinstance(read.outcome, PresumedOutcome)


def _learn_deleted_key(probe: KeyProbe, read_by_key: dict[str, Attempt]) -> list[ObservedResponse]:
    """Return the responses for deleted keys, unless they are those for a key that was never written."""
    responses = responses_of(read for read in read_by_key.values() if not _is_understood(read))
    if not responses:
        return []
    operation = probe.section["operations"]["read"]
    patterns = [entry.pattern for entry in probe.sender.forms.entries(responses)]
    probe = probe.describing("read", {**operation, "missing": [*operation["missing"], *patterns]})
    written = probe.write_key()
    if probe.shows(written, written.value):  # the patterns must not hide a value, also at its second read
        probe.send("delete", written.key)
        if probe.read_until(written, lambda read: _is_understood(read) and read.outcome.result is None):
            return responses
    raise Unconfirmed(
        f"a read of the deleted key got {quote(responses[0])}, which does not say that the key is missing"
    )
