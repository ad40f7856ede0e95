"""The write and the read that the first experiments have confirmed, and on which the others build."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.init.trials.forms import LearnedOperation, ListedResponse
from rashomon.init.trials.lines import Candidate
from rashomon.init.trials.sender import Attempt, ExampleSender
from rashomon.init.trials.variations import Variation

REPLICATION_SECONDS = 1.5
_REPEATED_READS = 2
"""A queue may deliver a value twice."""
_OVERWRITES_WITH_IDS = 8
"""Random IDs pass for sequence numbers as long as they happen to increase."""


@dataclass(frozen=True)
class Creation:
    """How a store creates keys, if its write does not both create and change them."""

    create: Candidate | None
    """The other request, or None if the write only creates."""
    samples: dict[str, list[ObservedResponse]]
    """The responses for the write's lists `missing` and `exists`."""
    successes: dict[str, list[ObservedResponse]]
    """The responses that each of these lists must not match."""
    lists: dict[str, list[ListedResponse]] = field(default_factory=dict)


@dataclass(frozen=True)
class WorkingRequests:
    """A write and a read with which a key has returned the value that was written last."""

    write: Candidate
    variation: Variation
    read: Candidate
    location: dict[str, Any] = field(default_factory=dict)
    """The key `result`, and perhaps `result_text` or `result_base64`."""
    writer: str = ""
    reader: str = ""
    creation: Creation | None = None
    is_queue: bool = False
    """Whether the write is an enqueue, and the read a dequeue."""

    @property
    def only_creates(self) -> bool:
        return self.creation is not None and self.creation.create is None

    @property
    def section(self) -> dict[str, Any]:
        """The keys of the `http` or `command` section."""
        variation = self.variation
        section: dict[str, Any] = {"learned": True}
        if variation.keys != "any":
            section["keys"] = variation.keys
        if variation.encodes_values or self.write.needs_strings:
            section["values"] = "base64" if variation.encodes_values else "strings"
        read = {**variation.apply(self.read).operation, **self.location}
        write = LearnedOperation(
            variation.apply(self.write).operation, self.creation.lists if self.creation else {}
        ).keys
        if self.creation and self.creation.create:
            write["create"] = variation.apply(self.creation.create).operation
        return {**section, "operations": {"write": write, "read": read}}

    def problem_as_register(self, sender: ExampleSender) -> str | None:
        """Return a problem unless a write replaces the value of its key, and leaves other keys alone."""
        key = sender.new_key()
        has_ids = any(str(value).startswith("{") for value in self.variation.replacements.values())
        for keys in [*[[key]] * (_OVERWRITES_WITH_IDS if has_ids else 1), [key, sender.new_key()]]:
            value_by_key = {written: sender.new_value() for written in keys}
            for written, value in value_by_key.items():
                attempt = sender.send(self.writer, self.section, "write", written, value)
                if attempt.outcome.type != "ok":
                    return f"a second write got {attempt}"
            for written, value in reversed(value_by_key.items()):
                read = self.await_value(sender, written, value)
                if read.response is None:
                    return f"a later read got {read}"
                if read.outcome.result != value:
                    return f"it does not replace the value of its key: after a write of {value}, a read got {read}"
        return None

    def consumes(self, sender: ExampleSender) -> bool:
        """Return whether the read removes the value that it returns."""
        key = sender.new_key()
        value = sender.new_value()
        sender.send(self.writer, self.section, "write", key, value)
        if self.await_value(sender, key, value).outcome.result != value:
            return False
        return any(self.await_value(sender, key, value).outcome.result != value for _ in range(_REPEATED_READS))

    def await_value(self, sender: ExampleSender, key: str, value: int) -> Attempt:
        """Return the first read that shows a value, or the last one that was tried."""
        return sender.await_value(self.reader, self.section, key, value, REPLICATION_SECONDS)
