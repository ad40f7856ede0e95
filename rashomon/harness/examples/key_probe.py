"""Prepares keys for the experiments with deletes and compare-and-sets, with the write and the read that were learned."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from rashomon.faults.parallel import in_parallel
from rashomon.harness.examples.candidates import Candidate
from rashomon.harness.examples.responses import LearnedKey, may_mean_missing, quote
from rashomon.harness.examples.sender import Attempt, ExampleSender
from rashomon.harness.systems.http.observed import ObservedResponse, specific_pattern

SAMPLES = 2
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
    evidence: str
    keys: dict[str, LearnedKey]
    """The keys of the operation that describe its responses."""
    deleted: list[LearnedKey] = field(default_factory=list)
    """The responses to the read of a deleted key, if they differ from those for a key that was never written."""

    @property
    def operation(self) -> dict[str, Any]:
        return {**self.candidate.operation, **{name: key.value for name, key in self.keys.items()}}


@dataclass(frozen=True)
class KeyProbe:
    """Sends the operations of an `http` section. It changes only keys that it has made up."""

    sender: ExampleSender
    http: dict[str, Any]
    writers: Sequence[str]

    def describing(self, f: str, operation: dict[str, Any], **general: Any) -> KeyProbe:
        """Return a probe whose `http` section has this operation, and these other keys."""
        operations = {**self.http["operations"], f: operation}
        return KeyProbe(self.sender, {**self.http, **general, "operations": operations}, self.writers)

    def send(self, f: str, key: str, value: Any = None, replica: str | None = None) -> Attempt:
        return self.sender.send(replica or self.writers[0], self.http, f, key, value)

    def write_key(self, key: str | None = None) -> WrittenKey:
        """Write a new key, and wait until a replica returns its value. Raises `Unconfirmed`."""
        key = key or self.sender.new_key()
        value = self.sender.new_value()
        attempt = self.send("write", key, value)
        deadline = time.monotonic() + _EFFECT_SECONDS
        while attempt.outcome.type == "ok" and time.monotonic() < deadline:
            for reader in dict.fromkeys([*self.writers, *self.sender.replicas]):
                if self.send("read", key, replica=reader).outcome.result == value:
                    return WrittenKey(key, value, reader)
            time.sleep(_POLL_SECONDS)
        raise Unconfirmed(f"no key could be prepared for it: a write got {attempt}")

    def read_until(self, written: WrittenKey, is_awaited: Callable[[Attempt], bool]) -> Attempt | None:
        """Read a key until a read is as awaited. Return that read, or None if none comes soon."""
        deadline = time.monotonic() + _EFFECT_SECONDS
        while not is_awaited(attempt := self.send("read", written.key, replica=written.reader)):
            if time.monotonic() > deadline:
                return None
            time.sleep(_POLL_SECONDS)
        return attempt

    def shows(self, written: WrittenKey, value: int | None) -> bool:
        """Return whether a read of a key soon returns a value."""
        return (
            self.read_until(written, lambda read: read.outcome.type == "ok" and read.outcome.result == value)
            is not None
        )

    def refusals(self, f: str, argument: Callable[[WrittenKey], Any]) -> list[ObservedResponse]:
        """Send a valid change to each replica that takes no writes, and return the responses after which nothing changed."""

        def refusal(replica: str) -> ObservedResponse | None:
            written = self.write_key()
            attempt = self.send(f, written.key, argument(written), replica)
            is_ok = attempt.outcome.type == "ok"
            has_effect = is_ok and self.read_until(written, lambda read: read.outcome.result != written.value)
            return None if has_effect else attempt.response

        others = [replica for replica in self.sender.replicas if replica not in self.writers]
        return [response for response in in_parallel(refusal, others) if response]

    def learn_missing_keys(
        self, f: str, argument: Callable[[], Any], groups: Sequence[Sequence[str]], others: Sequence[ObservedResponse]
    ) -> LearnedKey:
        """Send a change to each group of missing keys. Return patterns for the responses that are not understood yet.

        The patterns match none of the `others`.
        """
        learned = LearnedKey([], "")
        for keys in groups:
            attempts = [self.send(f, key, argument()) for key in keys]
            responses = [attempt.response for attempt in attempts if attempt.response and attempt.outcome.type != "ok"]
            if len(responses) < len(keys) or not all(map(may_mean_missing, responses)):
                continue
            pattern = specific_pattern(responses, others)
            if pattern and pattern not in learned.value:
                learned = LearnedKey([*learned.value, pattern], learned.evidence or quote(responses[0]))
        return learned


def successful_response(attempt: Attempt) -> ObservedResponse:
    """Return the response to an operation that should have succeeded. Raises `Unconfirmed`."""
    if attempt.outcome.type != "ok" or attempt.response is None:
        raise Unconfirmed(f"it got {attempt}")
    return attempt.response
