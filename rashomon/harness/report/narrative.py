"""Tells a small simulated run step by step, in words.

    1.931  n2 -> n1 n3: prepare ballot 2.2
    1.932  n3 persists: promise ballot 2.2
    3.600  n3 is paused

Heartbeats are left out, and repeated lines are counted. A protocol describes its messages and records itself
(`Protocol.message_templates`), and lists the messages to be left out (`Protocol.background_messages`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from rashomon.harness.history.events import Event
from rashomon.harness.history.faults import find_injections
from rashomon.harness.history.values import show
from rashomon.harness.simulator.trace import Step
from rashomon.node.describe import describe_operation
from rashomon.node.protocol import Protocol

MAX_LINES = 80  # of a longer narrative the beginning is left out

_CLIENT = "client"
_PERSISTS = " persists: "
_PERSIST = " persist: "
_REPLICA_EVENTS = {
    "kill": "{} is killed, and loses what it had not synced",
    "die": "{} exits: {why}",
    "pause": "{} is paused",
    "resume": "{} is resumed",
    "wipe": "{} loses its disk",
}
_MILESTONES = ("request", "reply", "start", "broken", *_REPLICA_EVENTS)
"""Equal lines are merged only if none of these steps lies between them."""


class Line(NamedTuple):
    """One line of the narrative."""

    time_ns: int
    """Time in the history's clock; below 0 before the clients begin."""
    text: str
    is_milestone: bool = False
    """Whether equal lines before and after this one stay apart."""

    def __str__(self) -> str:
        return f"{self.time_ns / 1e9:8.3f}  {self.text}"


@dataclass
class _Broadcast:
    """One message to several replicas at the same time."""

    source: str
    message: str
    targets: list[str] = field(default_factory=list)
    lost_to: list[str] = field(default_factory=list)
    delays: list[str] = field(default_factory=list)
    """In words."""

    def text(self) -> str:
        lost = [f"lost on the way to {' and '.join(self.lost_to)}"] if self.lost_to else []
        return "; ".join([f"{self.source} -> {' '.join(self.targets)}: {self.message}", *lost, *self.delays])


def narrate(
    trace: Iterable[Step], events: Sequence[Event], protocol: type[Protocol], until_ns: int | None = None
) -> list[Line]:
    """Describe the run in lines, up to `until_ns` if given."""
    lines = sorted(
        [*_describe_steps(list(trace), protocol), *_describe_environment_faults(events)], key=lambda line: line.time_ns
    )
    lines = [line for line in lines if until_ns is None or line.time_ns <= until_ns]
    lines = _count_repeated_lines(_join_persist_lines(lines))
    if len(lines) <= MAX_LINES:
        return lines
    left_out = len(lines) - MAX_LINES
    return [Line(lines[left_out].time_ns, f"({left_out} earlier lines are left out)"), *lines[left_out:]]


def _describe_environment_faults(events: Sequence[Event]) -> Iterator[Line]:
    """Faults of links, disks and clocks. Kills, pauses and wipes are steps of replicas: `_describe_steps` has them."""
    for injection in find_injections(events):
        if injection.fault in ("kill", "pause", "wipe") or injection.applied_at is None:
            continue
        yield Line(injection.applied_at, f"{injection.fault} begins: {injection.description}", is_milestone=True)
        if injection.healed_at is not None:
            yield Line(injection.healed_at, f"{injection.fault} ends ({injection.description})", is_milestone=True)


def _describe_steps(steps: Sequence[Step], protocol: type[Protocol]) -> Iterator[Line]:
    """One line for each step worth telling. Equal messages that are sent at the same time share a line."""
    lost = {(step["key"], step["time"]) for step in steps if step["what"] == "lost"}
    broadcasts: dict[tuple[int, str, str], _Broadcast] = {}
    requests: dict[tuple[str, str, int], str] = {}
    time_ns = 0
    for step in steps:
        if step["time"] != time_ns:
            yield from _finish_broadcasts(broadcasts, time_ns)
            time_ns = step["time"]
        if step["what"] == "send" and step["replica"] != _CLIENT and step["peer"] != _CLIENT:
            _add_to_broadcast(broadcasts, step, (step["key"], step["time"]) in lost, protocol)
        elif (text := _describe_step(step, protocol, requests)) is not None:
            yield from _finish_broadcasts(broadcasts, time_ns)
            yield Line(time_ns, text, is_milestone=step["what"] in _MILESTONES)
    yield from _finish_broadcasts(broadcasts, time_ns)


def _finish_broadcasts(broadcasts: dict[tuple[int, str, str], _Broadcast], time_ns: int) -> Iterator[Line]:
    yield from (Line(time_ns, broadcast.text()) for broadcast in broadcasts.values())
    broadcasts.clear()


def _add_to_broadcast(
    broadcasts: dict[tuple[int, str, str], _Broadcast], step: Step, is_lost: bool, protocol: type[Protocol]
) -> None:
    message = step["message"]
    if message.get("type") in protocol.background_messages:
        return
    text = protocol.describe(message)
    broadcast = broadcasts.setdefault((step["time"], step["replica"], text), _Broadcast(step["replica"], text))
    broadcast.targets.append(step["peer"])
    delivery = step.get("fate", "on time")
    milliseconds = f"{step.get('late_ns', 0) / 1e6:.3g} ms"
    if delivery == "lost" or is_lost:
        broadcast.lost_to.append(step["peer"])
    elif delivery == "late":
        broadcast.delays.append(f"{milliseconds} late at {step['peer']}")
    elif delivery == "duplicated":
        broadcast.delays.append(f"again at {step['peer']} {milliseconds} later")


def _describe_step(step: Step, protocol: type[Protocol], requests: dict[tuple[str, str, int], str]) -> str | None:
    """The step in words; None if it isn't worth a line. `requests` has the unanswered requests of clients."""
    what, replica = step["what"], step["replica"]
    if what in _REPLICA_EVENTS:
        return _REPLICA_EVENTS[what].format(replica, why=step.get("why", ""))
    if what == "start":
        return f"{replica} restarts with what is on its disk" if step["incarnation"] > 1 else None
    if what == "append":
        return f"{replica}{_PERSISTS}{protocol.describe(step['record'])}"
    if what == "log":
        return None if step["text"].startswith("starts") else f"{replica}: {step['text']}"
    if what == "request":
        operation = describe_operation(step["operation"])
        requests[replica, step["client"], step["sequence"]] = operation
        return f"{step['client']} asks {replica}: {operation}"
    if what == "reply":
        operation = requests.pop((replica, step["client"], step["sequence"]), "")
        if not operation:  # the client has its answer already
            return None
        return f"{replica} answers {step['client']}'s {operation}: {_describe_outcome(step['outcome'], operation)}"
    if what == "broken":
        return f"INVARIANT VIOLATED: {step['invariant']}. {step['text']}"
    return None


def _describe_outcome(outcome: Mapping[str, Any], operation: str) -> str:
    if outcome["type"] != "ok":
        return f"{outcome['type']}, {outcome.get('error')}"
    result = outcome.get("result")
    return "ok" if result is None and not operation.startswith("read") else f"ok, {show(result)}"


def _join_persist_lines(lines: Iterable[Line]) -> Iterator[Line]:
    """Join consecutive lines in which replicas persist the same record: `n2 n3 persist: promise ballot 3.1`."""
    replicas: list[str] = []
    first = Line(0, "")

    def joined() -> Iterator[Line]:
        if replicas:
            names = list(dict.fromkeys(replicas))
            verb = _PERSISTS if len(names) == 1 else _PERSIST
            yield first._replace(text=f"{' '.join(names)}{verb}{first.text.partition(_PERSISTS)[2]}")

    for line in lines:
        replica, persists, record = line.text.partition(_PERSISTS)
        if replicas and persists and first.text.endswith(_PERSISTS + record):
            replicas.append(replica)
            continue
        yield from joined()
        first, replicas = line, [replica] if persists else []
        if not persists:
            yield line
    yield from joined()


def _count_repeated_lines(lines: Iterable[Line]) -> list[Line]:
    """Show each text once between two milestones, with the number of its repetitions: `... [3 times]`."""
    shown: list[Line] = []
    indexes: dict[str, int] = {}
    counts: Counter[int] = Counter()
    for line in lines:
        if line.is_milestone:
            indexes.clear()
        index = len(shown) if line.is_milestone else indexes.setdefault(line.text, len(shown))
        counts[index] += 1
        if index == len(shown):
            shown.append(line)
    return [
        line if counts[index] == 1 else line._replace(text=f"{line.text} [{counts[index]} times]")
        for index, line in enumerate(shown)
    ]
