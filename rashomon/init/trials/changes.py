"""Learns the delete and the compare-and-set of a store whose write and read are known."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from itertools import chain

from rashomon.checking.history.new_responses import PresumedOutcome
from rashomon.checking.history.response_forms import ResponseForm
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.init.trials.forms import LearnedOperation, StoreForms, is_listed, quote
from rashomon.init.trials.key_probe import SAMPLES, KeyProbe, LearnedChange, Unconfirmed, successful_response
from rashomon.init.trials.lines import Candidate, LabelledLines
from rashomon.init.trials.responses import NOT_FOUND, FaultResponses, ResponseMeanings
from rashomon.init.trials.sender import Attempt
from rashomon.init.trials.survey import responses_of
from rashomon.init.trials.working_requests import WorkingRequests

_SAMPLES_WITH_ROUTING = 12
"""The output of a program that chooses its server may depend on which replica has the key."""
_MAX_FAILURES = 2
"""A store with a bug may restore a key before it is read. Such a delete is still learned, so that a run finds the bug."""
_MISMATCH_STATUSES = (HTTPStatus.CONFLICT, HTTPStatus.PRECONDITION_FAILED)
"""The statuses that need no body to mean a mismatch."""
_UNSAFE_DELETE = "it was not sent, because it has no key, or has words that may select other keys"


@dataclass
class LearnedChanges:
    by_function: dict[str, LearnedChange] = field(default_factory=dict)
    left_out: dict[str, str] = field(default_factory=dict)
    """Why an operation is not described, although an example seems to show it."""

    def operations(
        self, forms: StoreForms, meanings: ResponseMeanings, faults: FaultResponses
    ) -> dict[str, LearnedOperation]:
        """Return the operations with their refusals. A response that also reports errors cannot mean a missing key."""
        operations = {}
        for f, change in self.by_function.items():
            operation = change.operation(forms)
            clear = (*NOT_FOUND, *_MISMATCH_STATUSES)
            under_faults = [response for response in faults.by_change[f] if response.http_status not in clear]
            errors = [*change.ineffective, *under_faults, *meanings.unacknowledged]
            if alike := [error for error in errors if is_listed(error, operation.lists.get("mismatch", ()))]:
                self.left_out[f] = f"a mismatch cannot be told from a refusal: both got {quote(alike[0])}"
                continue
            operation.lists["missing"] = [
                entry
                for entry in operation.lists.get("missing", ())
                if not any(error.matches(entry.pattern) for error in errors)
            ]
            meanings.add_refusals(f, operation, change.ineffective)
            operations[f] = operation
        return operations


def learn_changes(probe: KeyProbe | None, requests: WorkingRequests, lines: LabelledLines) -> LearnedChanges:
    """Try the candidates for each operation. `probe` is None if the responses to writes and reads are not understood."""
    changes = LearnedChanges()
    if requests.is_queue:
        return changes

    known = [requests.write, requests.read]

    def learn(f: str, experiment: Callable[[KeyProbe, Candidate], LearnedChange], lack: str) -> None:
        likely = [example for example in lines.shown(f) if all(example != request.example for request in known)]
        reasons = []
        for candidate in map(requests.variation.apply, lines.candidates(f, known)):
            try:
                if requests.only_creates:
                    raise Unconfirmed("without a `write:`, each key is written only once")
                if probe is None:
                    raise Unconfirmed("it cannot be tried before writes and reads work")
                changes.by_function[f] = experiment(probe, candidate)
                return
            except Unconfirmed as reason:
                if candidate.example in likely:
                    reasons.append(f"{candidate}: {reason}")
        if likely:
            changes.left_out[f] = reasons[0] if reasons else f"{likely[0]} (line {likely[0].line}): {lack}"
        elif f == "delete":
            changes.left_out[f] = "no example shows it. To test deletes, add a `delete:` line"

    learn("delete", _learn_delete, _UNSAFE_DELETE)
    if probe and (delete := changes.by_function.get("delete")):
        probe = probe.describing("delete", delete.operation(probe.sender.forms).keys)
    learn("cas", _learn_cas, "it lacks a key, an expected value or a new value")
    return changes


# ---- Whether a request deletes exactly one key, and how the store reports a deleted key


def _learn_delete(probe: KeyProbe, candidate: Candidate) -> LearnedChange:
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
    deleted = __learn_deleted_key(probe, read_by_key)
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


def __learn_deleted_key(probe: KeyProbe, read_by_key: dict[str, Attempt]) -> list[ObservedResponse]:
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


# ---- Whether a request is a compare-and-set of values, and how the store reports a mismatch


def _learn_cas(probe: KeyProbe, candidate: Candidate) -> LearnedChange:
    """Return the description of a compare-and-set. Raises `Unconfirmed`."""
    probe = probe.describing(
        "cas",
        {**candidate.operation, "mismatch": [probe.sender.unlikely_response(candidate.operation)]},
        candidate.needs_strings,
    )
    mismatches, acknowledgments = _swap_values(probe)
    forms = probe.sender.forms
    missing_keys = list(chain(*_groups_of_missing_keys(probe)))
    of_missing_keys = probe.change_missing_keys("cas", missing_keys, partial(_unused_values, probe))
    acknowledged = forms.entries(acknowledgments)
    mismatches += [response for response in of_missing_keys if not is_listed(response, acknowledged)]
    learned = LearnedChange(candidate, {"acknowledged": acknowledgments, "mismatch": mismatches}, probe.refusals("cas"))
    operation = learned.operation(forms)
    is_bare_error = mismatches[0].status not in _MISMATCH_STATUSES and mismatches[0].is_empty
    others = [*acknowledgments, *learned.ineffective]
    if is_bare_error or any(is_listed(response, operation.lists["mismatch"]) for response in others):
        raise Unconfirmed(f"a mismatch cannot be told from other outcomes: it got {quote(mismatches[0])}")
    # A creation that loses a race may be acknowledged, and the winner must then not depend on a missing key.
    if "create" in probe.section["operations"]["write"] or not _compares_null(probe.describing("cas", operation.keys)):
        learned.candidate = candidate._replace(operation={**candidate.operation, "compares_null": False})
    return learned


def _unused_values(probe: KeyProbe) -> list[int]:
    return [probe.sender.new_value(), probe.sender.new_value()]


def _swap_values(probe: KeyProbe) -> tuple[list[ObservedResponse], list[ObservedResponse]]:
    """Expect a wrong value of a key, and then the right one. Return the responses to each kind of request."""
    mismatches = []
    acknowledgments = []
    for number in range(SAMPLES):
        sample = probe.for_sample(number)
        written = sample.write_key(overwrites=number == 1)
        wrong = sample.send("cas", written.key, _unused_values(probe))
        new = probe.sender.new_value()
        right = successful_response(sample.send("cas", written.key, [written.value, new]))
        if wrong.response is None:
            raise Unconfirmed(f"a mismatch got {wrong}")
        if str(wrong.response) == str(right):
            raise Unconfirmed(f"the right and a wrong expected value both got {quote(right)}")
        if not probe.shows(written, new):
            raise Unconfirmed(f"the key did not get the new value after {quote(right)}")
        mismatches.append(wrong.response)
        acknowledgments.append(right)
    return mismatches, acknowledgments


def _groups_of_missing_keys(probe: KeyProbe) -> list[list[str]]:
    """Return keys that were never written, and deleted keys if the store has a delete."""
    groups = [[probe.sender.new_key() for _ in range(SAMPLES)]]
    if "delete" in probe.section["operations"]:
        groups.append([probe.write_key().key for _ in range(SAMPLES)])
        for key in groups[-1]:
            probe.send("delete", key)
    return groups


def _compares_null(probe: KeyProbe) -> bool:
    """Return whether a compare-and-set that expects null succeeds exactly if the key is missing."""

    def swaps(key: str) -> object:
        outcome = probe.send("cas", key, [None, probe.sender.new_value()]).outcome
        return None if isinstance(outcome, PresumedOutcome) else outcome.result

    missing = [group[0] for group in _groups_of_missing_keys(probe)]
    return all(swaps(key) is True for key in missing) and swaps(probe.write_key().key) is False
