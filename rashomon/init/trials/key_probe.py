"""Prepares keys for the experiments with deletes and compare-and-sets, with the write and the read that were learned."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from rashomon.faults import timing
from rashomon.faults.parallel import in_parallel
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.init.trials.forms import LearnedOperation, StoreForms, is_listed
from rashomon.init.trials.lines import Candidate
from rashomon.init.trials.sender import Attempt, ExampleSender
from rashomon.init.trials.survey import responses_of

SAMPLES = 3
"""The number of keys on which a request is tried, so that a pattern leaves out what varies between responses."""
_EFFECT_SECONDS = 1.5
_POLL_SECONDS = 0.05


class Unconfirmed(Exception):
    """An experiment has not shown that a request does what it seems to do. The message says why."""


class WrittenKey(NamedTuple):
    key: str
    value: int
    reader: str
    """A replica that has returned the value."""


@dataclass
class LearnedChange:
    """A delete or a compare-and-set that has worked."""

    candidate: Candidate
    samples: dict[str, list[ObservedResponse]]
    """The responses for each list of the operation, other than `refused`."""
    ineffective: list[ObservedResponse]
    deleted: list[ObservedResponse] = field(default_factory=list)
    """The responses to the read of a deleted key, if they differ from those for a key that was never written."""

    def operation(self, forms: StoreForms) -> LearnedOperation:
        """Return the operation without its refusals. The numbers that tell two lists apart stay constant."""
        lists = {name: forms.entries(responses) for name, responses in self.samples.items()}
        for name, responses in self.samples.items():
            others = [other for kind, samples in self.samples.items() if kind != name for other in samples]
            if any(is_listed(other, lists[name]) for other in others):
                lists[name] = forms.entries(responses, SAMPLES)
        return LearnedOperation(self.candidate.operation, lists)


@dataclass(frozen=True)
class KeyProbe:
    """Sends the operations of an `http` or `command` section. It changes only keys that it has made up."""

    sender: ExampleSender
    section: dict[str, Any]
    writers: Sequence[str]

    def describing(self, f: str, operation: dict[str, Any], needs_strings: bool = False) -> KeyProbe:
        """Return a probe whose section has this operation, and sends strings if the operation needs them."""
        general = {"values": "strings"} if needs_strings and "values" not in self.section else {}
        operations = {**self.section["operations"], f: operation}
        return replace(self, section={**self.section, **general, "operations": operations})

    def through(self, writer: str) -> KeyProbe:
        return replace(self, writers=[writer])

    def for_sample(self, number: int) -> KeyProbe:
        """Return a probe for one of several samples. The replicas take turns, because their responses may differ."""
        return self.through(self.writers[number % len(self.writers)])

    def change(self, f: str, written: WrittenKey, replica: str) -> Attempt:
        """Send a delete or a compare-and-set that should succeed."""
        return self.send(f, written.key, [written.value, self.sender.new_value()] if f == "cas" else None, replica)

    def send(self, f: str, key: str, value: Any = None, replica: str | None = None) -> Attempt:
        return self.sender.send(replica or self.writers[0], self.section, f, key, value)

    def write_key(self, key: str | None = None, overwrites: bool = False) -> WrittenKey:
        """Write a new key, and wait until a replica returns its value. Raises `Unconfirmed`."""
        key = key or self.sender.new_key()
        if overwrites:  # a response may have the version of the key
            self.write_key(key)
        value = self.sender.new_value()
        attempt = self.send("write", key, value)
        replicas = dict.fromkeys([*self.writers, *self.sender.replicas])

        def find_reader() -> str | None:
            return next(
                (name for name in replicas if self.send("read", key, replica=name).outcome.result == value), None
            )

        seconds = self.sender.timings.visibility_limit(_EFFECT_SECONDS)
        if attempt.outcome.type == "ok" and (reader := timing.read_until(find_reader, bool, seconds, _POLL_SECONDS)):
            return WrittenKey(key, value, reader)
        raise Unconfirmed(f"no key could be prepared for it: a write got {attempt}")

    def read_until(self, written: WrittenKey, is_awaited: Callable[[Attempt], bool]) -> Attempt | None:
        """Read a key until a read is as awaited. Return that read, or None if none comes soon."""
        seconds = self.sender.timings.visibility_limit(_EFFECT_SECONDS)
        attempt = timing.read_until(lambda: self._read(written), is_awaited, seconds, _POLL_SECONDS)
        return attempt if is_awaited(attempt) else None

    def _read(self, written: WrittenKey) -> Attempt:
        """Read a key. A replica that forwards the read may turn a missing key into a server error, so others are tried then."""
        for replica in dict.fromkeys([written.reader, *self.writers]):
            attempt = self.send("read", written.key, replica=replica)
            if attempt.response is None or self.may_mean_missing(attempt.response):
                break
        return attempt

    def shows(self, written: WrittenKey, value: int | None) -> bool:
        """Return whether a read of a key soon returns a value."""
        return (
            self.read_until(written, lambda read: read.outcome.type == "ok" and read.outcome.result == value)
            is not None
        )

    def refusals(self, f: str) -> list[ObservedResponse]:
        """Send a valid change to each replica that takes no writes, and return the responses after which nothing changed."""

        def refusal(replica: str) -> ObservedResponse | None:
            written = self.write_key()
            attempt = self.change(f, written, replica)
            is_ok = attempt.outcome.type == "ok"
            has_effect = is_ok and self.read_until(written, lambda read: read.outcome.result != written.value)
            return None if has_effect else attempt.response

        others = [replica for replica in self.sender.replicas if replica not in self.writers]
        return [response for response in in_parallel(refusal, others) if response]

    def change_missing_keys(self, f: str, keys: Sequence[str], argument: Callable[[], Any]) -> list[ObservedResponse]:
        """Send a change to keys that do not exist, and return the responses that can be trusted to say so."""
        attempts = (self.for_sample(number).send(f, key, argument()) for number, key in enumerate(keys))
        return list(filter(self.may_mean_missing, responses_of(attempts)))

    def may_mean_missing(self, response: ObservedResponse) -> bool:
        """Return False for a server error, unless a read reports a missing key in the same way."""
        is_like_read = any(map(response.matches, self.section["operations"]["read"]["missing"]))
        return response.http_status < 300 or 400 <= response.http_status < 500 or is_like_read


def successful_response(attempt: Attempt) -> ObservedResponse:
    """Return the response to an operation that should have succeeded. Raises `Unconfirmed`."""
    if attempt.outcome.type != "ok" or attempt.response is None:
        raise Unconfirmed(f"it got {attempt}")
    return attempt.response
