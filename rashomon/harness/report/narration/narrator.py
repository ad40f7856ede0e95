"""The wording of the events in a run's trace. The callers decide which events to show.

Each event has a brief phrase, which a detailed narrator extends:

    brief                         detailed
    client sends to n1: read x    p0 sends to n1: read x
    n1 -> n2 n3: accept           n1 -> n2 n3: accept: slot 7 is p3's write x 17 (ballot 3.1); lost on the way to n3
    n2 n3 persist: promise        n2 n3 persist: promise ballot 3.1
    n1 is killed                  n1 is killed, and loses its unsynced data
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Literal, NamedTuple

from rashomon.checking.history.deliveries import CLIENT, Delivery
from rashomon.checking.history.formats.jepsen import is_transaction
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.maelstrom_messages import describe_error
from rashomon.checking.history.message_bodies import MAX_ENTRIES, describe_body, describe_json
from rashomon.checking.history.values import show
from rashomon.node.describe import describe_message, describe_operation, describe_value
from rashomon.node.protocol import Protocol

Fields = Mapping[str, Any]
"""A JSON object from a trace: a message, a journal record, an operation or an outcome."""

VIOLATION_PREFIX = "INVARIANT VIOLATED: "

_SLOW_MESSAGE_NS = 50_000_000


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
    kind: Literal["request", "reply", "retry", "message", "store", "fault", "role", "state", "log", "violation", "note"]
    text: str
    replica: str = ""
    """The replica that acted or was affected, if there is exactly one."""

    def __str__(self) -> str:
        return f"{self.time_ns / 1e9:8.3f}  {self.text}"


class Narrator:
    """Describes the events of a trace in words.

    `protocol` supplies the descriptions of its own messages and records, and is None for external systems. The details
    of a violation of `explained_invariant` are omitted, because the caller shows them elsewhere.
    """

    knows_routine_messages = True
    """Whether a message's type shows that the message is routine. A program's `heartbeat` may carry anything."""

    def __init__(
        self, protocol: type[Protocol] | None = None, detailed: bool = True, explained_invariant: str | None = None
    ) -> None:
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

    # ---- clients

    def request(self, time_ns: int, replica: str, client: str, operation: Fields) -> Line:
        text = f"{client if self._detailed else CLIENT} sends to {replica}: {self._operation(operation)}"
        return Line(time_ns, "request", text, replica)

    def retry(self, time_ns: int, replica: str, client: str, operation: Fields) -> Line:
        return Line(time_ns, "retry", f"{client} retries at {replica}: {self._operation(operation)}", replica)

    def reply(self, time_ns: int, replica: str, client: str, operation: Fields, outcome: Fields) -> Line:
        if not self._detailed:
            text = f"{replica} replies: {self._content(operation, outcome) or outcome['type']}"
        else:
            text = f"{replica} replies to {client}'s {self._operation(operation)}: {self._outcome(operation, outcome)}"
        return Line(time_ns, "reply", text, replica)

    def completion(self, time_ns: int, replica: str, client: str, event: Fields) -> Line:
        """Describe the end of an operation as its client saw it. An operation can fail without any reply."""
        if event.get("type") == "ok":
            return self.reply(time_ns, replica, client, event, event)
        ending = "fails" if event.get("type") == "fail" else "ends with an unknown outcome"
        text = (
            f"{client}'s {self._operation(event)} {ending} at {replica}: {event.get('error') or 'no reason was given'}"
        )
        return Line(time_ns, "reply", text, replica)

    def label_request(self, client: str, operation: Fields, is_retry: bool = False) -> str:
        """Return the label of a request in a diagram."""
        return f"{client}{' retries' if is_retry else ''}: {self._operation(operation)}"

    def label_reply(self, client: str, operation: Fields, outcome: Fields) -> str:
        """Return the label of a reply in a diagram."""
        return f"{client}'s {self._operation(operation)}: {self._outcome(operation, outcome)}"

    def _operation(self, operation: Fields) -> str:
        if self._detailed and is_transaction(operation.get("value")):
            return f"{operation['f']} ({describe_value(operation['value'], 'steps')})"
        return describe_operation(operation)

    def _outcome(self, operation: Fields, outcome: Fields) -> str:
        status = outcome.get("type")
        content = self._content(operation, outcome)
        return f"{status}, {content}" if content else str(status)

    def _content(self, operation: Fields, outcome: Fields) -> str | None:
        """Return the result or the error of an operation. For a transaction, the result is the values that it read."""
        value, result = operation.get("value"), outcome.get("result")
        if outcome.get("type") != "ok":
            return outcome.get("error")
        if self._detailed and is_transaction(value) and is_transaction(result):
            steps = zip(operation["value"], outcome["result"], strict=False)
            return ", ".join(
                f"{key} = {show(read)}" for (_, _, written, *_), (_, key, read, *_) in steps if written is None
            )
        has_no_result = value is not None or operation.get("f") == DELETE
        return None if result is None and has_no_result else show(result)  # null is the result of a read

    # ---- replicas

    def broadcast(self, time_ns: int, source: str, description: str, deliveries: Sequence[Delivery]) -> Line:
        """Describe a replica sending the same message to one or more peers. `description` comes from `describe_message`."""
        route = f"{source} -> {' '.join(delivery.peer for delivery in deliveries)}"
        return Line(time_ns, "message", "; ".join([f"{route}: {description}", *self.mishaps(deliveries)]), source)

    def mishaps(self, deliveries: Sequence[Delivery]) -> list[str]:
        """Describe the deliveries of a message that were lost, delayed or duplicated."""
        parts = []
        if lost_to := [delivery.peer for delivery in deliveries if delivery.fate == "lost"]:
            parts.append(f"lost on the way to {' and '.join(lost_to)}")
        if down := [delivery.peer for delivery in deliveries if delivery.fate == "receiver down"]:
            parts.append(f"{', '.join(down)} {'is' if len(down) == 1 else 'are'} down on arrival")
        for peer, fate, late_ns, _ in deliveries:
            delay = f"{late_ns / 1e6:.3g} ms"
            if fate == "late":
                parts.append(f"delayed by {delay} on the way to {peer}")
            elif fate == "duplicated":
                parts.append(f"a duplicate reaches {peer} {delay} later")
        return parts

    def arrivals(self, sent_ns: int, deliveries: Sequence[Delivery], unless_all: bool = False) -> list[str]:
        """Say when a slow message arrived. With `unless_all`, say nothing if it was slow for all of its receivers."""
        times = {peer: at for peer, fate, _, at in deliveries if at is not None and fate == "on time"}
        slow = {peer: at for peer, at in times.items() if at - sent_ns >= _SLOW_MESSAGE_NS}
        if slow and len(slow) == len(times) and max(slow.values()) - min(slow.values()) < _SLOW_MESSAGE_NS:
            return [] if unless_all else [f"arrives at {min(slow.values()) / 1e9:.3f}"]
        return [f"reaches {peer} at {at / 1e9:.3f}" for peer, at in slow.items()]

    def persist(self, time_ns: int, replicas: Sequence[str], description: str) -> Line:
        """Describe one or more replicas writing the same journal record. `description` comes from `describe_record`."""
        verb = "persists" if len(replicas) == 1 else "persist"
        return Line(time_ns, "store", f"{' '.join(replicas)} {verb}: {description}")

    def replica_event(self, time_ns: int, replica: str, kind: str, reason: str = "") -> Line:
        """Describe an event such as a kill or a restart of a replica. `kind` is a key of `REPLICA_PHRASES`."""
        phrase = REPLICA_PHRASES[kind]
        detail = phrase.detail.format(why=reason) if self._detailed else ""
        return Line(time_ns, "fault", f"{replica} {phrase.predicate}{detail}", replica)

    def new_role(self, time_ns: int, replica: str, role: str, is_exact: bool) -> Line:
        """Describe a change of role. Unless `is_exact`, a periodic sample noticed the change some time after it happened."""
        return Line(time_ns, "role", f"{replica} {'becomes' if is_exact else 'has become'} {role}", replica)

    def state_changes(self, time_ns: int, replica: str, subject: str, states: Sequence[str]) -> Line:
        """Describe something in a replica passing through these states."""
        return Line(time_ns, "state", f"{replica}: {subject} goes from {' to '.join(states)}", replica)

    def log(self, time_ns: int, replica: str, text: str) -> Line:
        return Line(time_ns, "log", f"{replica}: {text}", replica)

    # ---- the harness

    def fault_begins(self, time_ns: int, fault: str, description: str) -> Line:
        return Line(time_ns, "fault", f"{fault} begins: {description}")

    def fault_ends(self, time_ns: int, fault: str, description: str) -> Line:
        return Line(time_ns, "fault", f"{fault} ends ({description})" if self._detailed else f"{fault} ends")

    def violation(self, time_ns: int, invariant: str, sentence: str) -> Line:
        """Describe the violation of an invariant in a single line: first what went wrong, then the invariant's name."""
        text = f'{" ".join(sentence.splitlines())} (invariant: "{invariant}")'
        return Line(
            time_ns, "violation", VIOLATION_PREFIX + ("see below" if invariant == self._explained_invariant else text)
        )


class ProgramNarrator(Narrator):
    """Describes the events of programs that speak Maelstrom's protocol. Nothing is known about their messages and disks."""

    knows_routine_messages = False

    def describe_message(self, message: Fields) -> str:
        return describe_body(message)

    def replica_event(self, time_ns: int, replica: str, kind: str, reason: str = "") -> Line:
        return Narrator(detailed=bool(reason)).replica_event(time_ns, replica, kind, reason)

    def _operation(self, operation: Fields) -> str:
        key = str(operation.get("key") or "")
        value = operation.get("value")
        if is_transaction(value):
            return super()._operation(operation)
        # Programs see only numeric keys. Any other key is the history's name for the only set or counter.
        shown_key = f"(key {key})" if key.isdecimal() else ""
        words = str(operation["f"]), "" if value is None else describe_json(value), shown_key
        return " ".join(filter(None, words))

    def _outcome(self, operation: Fields, outcome: Fields) -> str:
        if "error_code" not in outcome:
            return super()._outcome(operation, outcome)
        error = describe_error({"type": "error", "code": outcome["error_code"]})
        return f"{error}, which counts as {show(outcome.get('result'))}"

    def _content(self, operation: Fields, outcome: Fields) -> str | None:
        result = outcome.get("result")
        if isinstance(result, list | dict) and not is_transaction(operation.get("value")):
            is_long = isinstance(result, list) and len(result) > MAX_ENTRIES
            return (
                f"{len(result):,} values" if is_long else describe_json(result)
            )  # `...` would seem to hide a missing value
        return super()._content(operation, outcome)


class PacketNarrator(Narrator):
    """Describes the events of real replicas, whose messages are excerpts of recorded traffic."""

    knows_routine_messages = False

    def describe_message(self, message: Fields) -> str:
        sent = " ".join(str(message[part]) for part in ("request", "text") if message.get(part))
        return f"{sent} → {message['response']}" if message.get("response") else sent
