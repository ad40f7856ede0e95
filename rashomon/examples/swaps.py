"""Finds out by experiment whether a request is a compare-and-set of values, and how the store reports a mismatch."""

from __future__ import annotations

from functools import partial
from http import HTTPStatus
from itertools import chain

from rashomon.examples.forms import is_listed, quote
from rashomon.examples.key_probe import SAMPLES, KeyProbe, LearnedChange, Unconfirmed, successful_response
from rashomon.examples.lines import Candidate
from rashomon.harness.history.new_responses import PresumedOutcome
from rashomon.harness.systems.http.observed import ObservedResponse

MISMATCH_STATUSES = (HTTPStatus.CONFLICT, HTTPStatus.PRECONDITION_FAILED)
"""The statuses that need no body to mean a mismatch."""


def learn_cas(probe: KeyProbe, candidate: Candidate) -> LearnedChange:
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
    is_bare_error = mismatches[0].status not in MISMATCH_STATUSES and mismatches[0].is_empty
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
