"""The wording of the events in a run's trace. The callers decide which events to show.

Each event has a brief phrase, which a detailed narrator extends:

    brief                         detailed
    client sends to n1: read x    p0 sends to n1: read x
    n1 -> n2 n3: accept           n1 -> n2 n3: accept: slot 7 is p3's write x 17 (ballot 3.1); lost on the way to n3
    n2 n3 persist: promise        n2 n3 persist: promise ballot 3.1
    n1 is killed                  n1 is killed, and loses its unsynced data
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any, Literal, NamedTuple

from rashomon.harness.history.values import show
from rashomon.node.describe import describe_message, describe_operation
from rashomon.node.protocol import Protocol

Fields = Mapping[str, Any]
"""A JSON object from a trace: a message, a journal record, an operation or an outcome."""

CLIENT = "client"
"""The name that stands for any client in a trace."""
VIOLATION_PREFIX = "INVARIANT VIOLATED: "


class ReplicaPhrase(NamedTuple):
    """The wording of an event that happens to a replica, such as a kill or a restart."""

    label: str
    """The short label that marks the event on the replica's lane in a sequence diagram."""
    predicate: str
    detail: str = ""


REPLICA_PHRASES = {
    "kill": ReplicaPhrase("killed", "is killed", ", and loses its unsynced data"),
    "die": ReplicaPhrase("crashed", "crashes", ": {why}"),
    "start": ReplicaPhrase("restarted", "restarts", " from the data on its disk"),
    "pause": ReplicaPhrase("paused", "is paused"),
    "resume": ReplicaPhrase("resumed", "is resumed"),
    "wipe": ReplicaPhrase("lost its disk", "loses its disk"),
}
"""The wording of each kind of replica event, keyed by the `what` field of its trace step."""


class Line(NamedTuple):
    """One event of a run, described in words."""

    time_ns: int
    """The time of the event on the history's clock. It is negative for events before the clients start."""
    kind: Literal["request", "reply", "message", "store", "fault", "role", "log", "violation", "note"]
    text: str
    replica: str = ""
    """The replica that acted or was affected, if there is exactly one."""

    def __str__(self) -> str:
        return f"{self.time_ns / 1e9:8.3f}  {self.text}"


class Delivery(NamedTuple):
    """The fate of a message that was sent to one peer."""

    peer: str
    fate: str = "on time"
    """How the message was delivered: `on time`, `lost`, `late` or `duplicated`, as recorded in the trace."""
    late_ns: int = 0


class Narrator:
    """Describes the events of a trace in words.

    `protocol` supplies the descriptions of its own messages and records, and is None for external systems. The details
    of a violation of `explained_invariant` are omitted, because the caller shows them elsewhere.
    """

    def __init__(self, protocol: type[Protocol] | None, detailed: bool, explained_invariant: str | None = None) -> None:
        self._protocol = protocol
        self._detailed = detailed
        self._explained_invariant = explained_invariant

    # ---- the contents of messages and records

    def describe_message(self, message: Fields) -> str:
        return self._describe(message) if self._detailed else str(message.get("type", "message"))

    def describe_record(self, record: Fields) -> str:
        return self._describe(record) if self._detailed else str(record.get("type", "record"))

    def _describe(self, fields: Fields) -> str:
        try:
            return self._protocol.describe(fields) if self._protocol else describe_message(fields)
        except (KeyError, TypeError, ValueError):  # the trace was written by another version of the protocol
            return describe_message(fields)

    def label_arrow(self, message: Fields, peer: str, is_reply_to_query: bool) -> str:
        """Return the label of a request, a reply or a message between replicas in a diagram."""
        if "f" in message:
            return describe_operation(message)
        if peer != CLIENT:
            return self.describe_message(message)
        content = message.get("result", message.get("error"))
        has_content = content is not None or (message.get("type") == "ok" and is_reply_to_query)
        return f"{message.get('type')}" + (f" {json.dumps(content, ensure_ascii=False)}" if has_content else "")

    # ---- clients

    def request(self, time_ns: int, replica: str, client: str, operation: Fields) -> Line:
        text = f"{client if self._detailed else CLIENT} sends to {replica}: {describe_operation(operation)}"
        return Line(time_ns, "request", text, replica)

    def reply(self, time_ns: int, replica: str, client: str, operation: Fields, outcome: Fields) -> Line:
        status, result = outcome["type"], outcome.get("result")
        if status != "ok":
            content = outcome.get("error")
        else:  # show a null result only for an operation without a value, such as a read
            content = None if result is None and operation.get("value") is not None else show(result)
        if not self._detailed:
            return Line(time_ns, "reply", f"{replica} replies: {content or status}", replica)
        text = f"{replica} replies to {client}'s {describe_operation(operation)}: {status}"
        return Line(time_ns, "reply", f"{text}, {content}" if content else text, replica)

    # ---- replicas

    def broadcast(self, time_ns: int, source: str, description: str, deliveries: Sequence[Delivery]) -> Line:
        """Describe a replica sending the same message to one or more peers. `description` comes from `describe_message`."""
        parts = [f"{source} -> {' '.join(delivery.peer for delivery in deliveries)}: {description}"]
        if lost_to := [delivery.peer for delivery in deliveries if delivery.fate == "lost"]:
            parts.append(f"lost on the way to {' and '.join(lost_to)}")
        for peer, fate, late_ns in deliveries:
            delay = f"{late_ns / 1e6:.3g} ms"
            if fate == "late":
                parts.append(f"delayed by {delay} on the way to {peer}")
            elif fate == "duplicated":
                parts.append(f"a duplicate reaches {peer} {delay} later")
        return Line(time_ns, "message", "; ".join(parts), source)

    def persist(self, time_ns: int, replicas: Sequence[str], description: str) -> Line:
        """Describe one or more replicas writing the same journal record. `description` comes from `describe_record`."""
        verb = "persists" if len(replicas) == 1 else "persist"
        return Line(time_ns, "store", f"{' '.join(replicas)} {verb}: {description}")

    def replica_event(self, time_ns: int, replica: str, kind: str, reason: str = "") -> Line:
        """Describe an event such as a kill or a restart of a replica. `kind` is a key of `REPLICA_PHRASES`."""
        phrase = REPLICA_PHRASES[kind]
        detail = phrase.detail.format(why=reason) if self._detailed else ""
        return Line(time_ns, "fault", f"{replica} {phrase.predicate}{detail}", replica)

    def new_leader(self, time_ns: int, replica: str, role: str | None) -> Line:
        return Line(time_ns, "role", f"{replica} becomes {role or 'leader'}", replica)

    def log(self, time_ns: int, replica: str, text: str) -> Line:
        return Line(time_ns, "log", f"{replica}: {text}", replica)

    # ---- the harness

    def fault_begins(self, time_ns: int, fault: str, description: str) -> Line:
        return Line(time_ns, "fault", f"{fault} begins: {description}")

    def fault_ends(self, time_ns: int, fault: str, description: str) -> Line:
        return Line(time_ns, "fault", f"{fault} ends ({description})" if self._detailed else f"{fault} ends")

    def violation(self, time_ns: int, invariant: str, sentence: str) -> Line:
        """Describe the violation of an invariant in a single line: first what went wrong, then the invariant's name."""
        if invariant == self._explained_invariant:
            return Line(time_ns, "violation", f"{VIOLATION_PREFIX}see below")
        return Line(
            time_ns, "violation", f'{VIOLATION_PREFIX}{" ".join(sentence.splitlines())} (invariant: "{invariant}")'
        )

    def repeated(self, line: Line, count: int) -> Line:
        return line if count == 1 else line._replace(text=f"{line.text} [{count} times]")

    def omission(self, time_ns: int, count: int) -> Line:
        return Line(time_ns, "note", f"({count} earlier lines are omitted)")
