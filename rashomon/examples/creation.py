"""Learns a store that creates a key with one request, and changes it with another or not at all."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from rashomon.examples.forms import LearnedOperation, ListedResponse, StoreForms, is_listed, quote
from rashomon.examples.key_probe import SAMPLES, Unconfirmed
from rashomon.examples.lines import Candidate
from rashomon.examples.sender import ExampleSender
from rashomon.examples.working_requests import Creation, WorkingRequests
from rashomon.faults.parallel import in_parallel
from rashomon.harness.systems.executables.http_operations import base64_of
from rashomon.harness.systems.http.observed import ObservedResponse


class _KeyResponses(NamedTuple):
    """The responses for one key. `missing` and `changed` are those of the change before and after the creation."""

    missing: ObservedResponse | None
    created: ObservedResponse
    exists: ObservedResponse | None
    """The response to a second creation, unless that has replaced the value."""
    changed: ObservedResponse | None


def learn_creation(sender: ExampleSender, creating: WorkingRequests, change: Candidate | None) -> WorkingRequests:
    """Combine requests whose write creates a key with the request that changes a key, if any. Raises `Unconfirmed`."""
    changing = replace(creating, write=change) if change else None
    if changing and not changing.problem_as_register(sender):
        return changing

    def sample(replica: str) -> list[_KeyResponses]:
        try:
            return [_try_key(sender, replica, creating, changing, digits) for digits in range(SAMPLES)]
        except Unconfirmed:
            if replica == creating.writer:
                raise
            return []

    keys = [key for own in in_parallel(sample, sender.replicas) for key in own]
    created = [key.created for key in keys]
    changed = [key.changed for key in keys if key.changed]
    samples = {
        "missing": [key.missing for key in keys if key.missing],
        "exists": [key.exists for key in keys if key.exists],
    }
    creation = Creation(creating.write if change else None, samples, {"missing": changed, "exists": created + changed})
    if lists := _lists_of(sender.forms, creation):
        return replace(changing or creating, creation=replace(creation, lists=lists))
    if samples["exists"]:
        raise Unconfirmed(
            f"a request that changed nothing got {quote(samples['exists'][0])}, like a success. Use a request that reports "
            "its effect, or one `write:` that both creates and changes a key"
        )
    return creating


def _try_key(
    sender: ExampleSender, replica: str, creating: WorkingRequests, changing: WorkingRequests | None, digits: int
) -> _KeyResponses:
    key = sender.new_key()
    unused, first, second, last = (sender.new_value(digits) for _ in range(4))

    def send(requests: WorkingRequests, value: int, has_effect: bool = False) -> ObservedResponse:
        attempt = sender.send(replica, requests.section, "write", key, value)
        if attempt.response is None or (has_effect and attempt.outcome.type != "ok"):
            raise Unconfirmed(f"{requests.write} then got {attempt}")
        if has_effect and (read := creating.await_value(sender, key, value)).outcome.result != value:
            raise Unconfirmed(f"after {requests.write} with the value {value} had got {attempt}, a read got {read}")
        return attempt.response

    missing = send(changing, unused) if changing else None
    created = send(creating, first, has_effect=True)
    again = send(creating, second)
    is_alike = sender.forms.of(again).shape == sender.forms.of(created).shape
    read = creating.await_value(sender, key, second if is_alike else first)
    body = str(read.response and read.response.body)
    if all(str(value) in body or base64_of(str(value)) in body for value in (first, second)):
        raise Unconfirmed("a key that is created twice has two values. Make the key unique, as PRIMARY KEY does")
    if read.outcome.result not in (first, second):
        raise Unconfirmed(f"after a second creation of a key, a read got {read}")
    changed = send(changing, last, has_effect=True) if changing else None
    return _KeyResponses(missing, created, again if read.outcome.result == first else None, changed)


def _lists_of(forms: StoreForms, creation: Creation) -> dict[str, list[ListedResponse]]:
    """Return those of the lists `missing` and `exists` that no success matches."""
    lists = {name: forms.entries(responses) for name, responses in creation.samples.items() if responses}
    return {
        name: entries
        for name, entries in lists.items()
        if not any(is_listed(success, entries) for success in creation.successes[name])
    }


def complete_write(
    write: LearnedOperation, creation: Creation, forms: StoreForms, errors: Sequence[ObservedResponse]
) -> list[str]:
    """Give a write the lists of its creation, with the numbers that faults have shown to vary. Return its problems."""
    lists = creation.lists | _lists_of(forms, creation)
    write.request = {name: part for name, part in write.request.items() if name not in lists}
    write.lists |= lists
    deciding = lists.get("missing") or lists["exists"]
    return [
        f"Cannot tell whether a write has found its key, because an error gets the same response: {quote(error)}. Use one "
        "`write:` that both creates and changes a key"
        for error in errors
        if is_listed(error, deciding)
    ][:1]
