"""Finds out by experiment whether a request is a compare-and-set of values, and how the store reports a mismatch."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from http import HTTPStatus

from rashomon.harness.examples.candidates import Candidate
from rashomon.harness.examples.key_probe import SAMPLES, KeyProbe, LearnedChange, Unconfirmed, successful_response
from rashomon.harness.examples.responses import LearnedKey, quote
from rashomon.harness.systems.http.observed import ObservedResponse, specific_pattern

_MISMATCH_STATUSES = (HTTPStatus.CONFLICT, HTTPStatus.PRECONDITION_FAILED)
"""The statuses that need no body to mean a mismatch."""


def learn_cas(probe: KeyProbe, candidate: Candidate) -> LearnedChange:
    """Return the description of a compare-and-set. Raises `Unconfirmed`."""
    values = {"values": "strings"} if candidate.needs_strings else {}
    probe = probe.describing("cas", {**candidate.operation, "mismatch": [{"status": 412}]}, **values)
    mismatches, acknowledgments = _swap_values(probe)
    refusals = probe.refusals("cas", lambda written: [written.value, probe.sender.new_value()])
    mismatch = specific_pattern(mismatches, [*acknowledgments, *refusals])
    acknowledged = specific_pattern(acknowledgments, [*mismatches, *refusals], with_status=False)
    if not mismatch or (mismatch.keys() == {"status"} and mismatch["status"] not in _MISMATCH_STATUSES):
        raise Unconfirmed(f"a mismatch cannot be told from other outcomes: it got {quote(mismatches[0])}")
    keys = {"acknowledged": LearnedKey([acknowledged], "")} if acknowledged else {}
    keys["mismatch"] = LearnedKey([mismatch], quote(mismatches[0]))
    learned = LearnedChange(candidate, quote(acknowledgments[0]), keys)
    probe = probe.describing("cas", learned.operation)
    missing = probe.learn_missing_keys(
        "cas", partial(_unused_values, probe), _groups_of_missing_keys(probe), [*acknowledgments, *refusals]
    )
    keys["mismatch"] = replace(keys["mismatch"], value=[mismatch, *missing.value])
    if not _compares_null(probe.describing("cas", learned.operation)):
        keys["compares_null"] = LearnedKey(False, "null does not stand for a missing key")
    return learned


def _unused_values(probe: KeyProbe) -> list[int]:
    return [probe.sender.new_value(), probe.sender.new_value()]


def _swap_values(probe: KeyProbe) -> tuple[list[ObservedResponse], list[ObservedResponse]]:
    """Expect a wrong value of a key, and then the right one. Return the responses to each kind of request."""
    mismatches = []
    acknowledgments = []
    for _ in range(SAMPLES):
        written = probe.write_key()
        wrong = probe.send("cas", written.key, _unused_values(probe))
        new = probe.sender.new_value()
        right = successful_response(probe.send("cas", written.key, [written.value, new]))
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
    if "delete" in probe.http["operations"]:
        groups.append([probe.write_key().key for _ in range(SAMPLES)])
        for key in groups[-1]:
            probe.send("delete", key)
    return groups


def _compares_null(probe: KeyProbe) -> bool:
    """Return whether a compare-and-set that expects null succeeds exactly if the key is missing."""

    def swaps(key: str) -> object:
        return probe.send("cas", key, [None, probe.sender.new_value()]).outcome.result

    missing = [group[0] for group in _groups_of_missing_keys(probe)]
    return all(swaps(key) is True for key in missing) and swaps(probe.write_key().key) is False
