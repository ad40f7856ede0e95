"""Renders the messages that precede a finding in a simulated run as a sequence diagram.

             clients     n1         n2
    0.100 s     |--write->|          |
    0.101 s     |         |--accept->|
    0.102 s     |         |        killed

All clients share one lane, and each replica has its own. Each step takes one row, so vertical distances are not
proportional to time. Heartbeats are omitted.
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import Any

from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.report.narration.narrator import CLIENT, REPLICA_PHRASES, Narrator
from rashomon.harness.report.narration.relevance import is_background, is_replica_event
from rashomon.harness.report.text import plain_text
from rashomon.node.protocol import Protocol, replica_number
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import imported_class

MAX_MESSAGES = 70
"""The maximum number of messages in a sequence diagram. If there are more, the last ones before the finding are shown."""
_MAX_STEPS = 6_000
_TOP, _ROW, _GAP = 44, 17, 22
_FIRST_LANE, _LAST_LANE = 150, 160
_WIDTH = 1120  # the preferred width of the diagram; the limits on the lane distance take precedence
_MIN_LANE_DISTANCE, _MAX_LANE_DISTANCE = 210, 330
_NAMES_AT = 20.0
_SCREEN_HEIGHT = 900  # a taller diagram repeats the lane names at the bottom
_LONG_PAUSE_NS = 100_000_000
_LETTER_PX = 7.1

Step = dict[str, Any]


@dataclass
class MessageArrow:
    """The arrow of one message in a sequence diagram. The arrow of a lost message ends halfway."""

    x1: float
    y1: float
    x2: float
    y2: float
    delivery: str
    label: str
    title: str


@dataclass
class Mark:
    """An event other than a message in a sequence diagram, such as a kill, the start of a fault, or a violated invariant."""

    x: float
    y: float
    kind: str
    text: str


@dataclass
class LaneSegment:
    """A part of a replica's lane during which the replica had one state: `up`, `paused` or `down`."""

    x: float
    y1: float
    y2: float
    state: str


@dataclass
class Diagram:
    """The layout of a sequence diagram, with positions in pixels."""

    width: int
    height: int
    lanes: list[tuple[float, str]]
    names_at: list[float]
    """The vertical positions of the lane names. They appear at the top, and also at the bottom of a long diagram."""
    lines: list[LaneSegment] = field(default_factory=list)
    arrows: list[MessageArrow] = field(default_factory=list)
    marks: list[Mark] = field(default_factory=list)
    times: list[tuple[float, str]] = field(default_factory=list)
    gaps: list[tuple[float, str]] = field(default_factory=list)
    left_out: int = 0
    """The number of earlier messages that the diagram omits."""
    up_to: str = "first"
    """Which of the run's findings the diagram ends with: `first` or `last`. Empty if the run has no finding."""


def read_diagram(
    directory: Path,
    protocol: str,
    replicas: Sequence[str],
    until_ns: int | None,
    faults: Iterable[RecordedInjection] = (),
) -> Diagram | None:
    """Build the sequence diagram of a stored run up to `until_ns`. Return None if the run has no trace, as on real
    replicas.
    """
    steps = read_steps(directory, until_ns)
    if steps is None:
        return None
    lanes = sorted(replicas, key=replica_number)
    fault_steps = [step for step in _fault_steps(faults) if until_ns is None or step["time"] <= until_ns]
    # The simulator checks a replica's output before sending it. Sort violations last, so that they appear below their
    # cause.
    all_steps = sorted([*steps, *fault_steps], key=lambda step: (int(step["time"]), step["what"] == "broken"))
    builder = _DiagramBuilder(all_steps, find_protocol(protocol), lanes)
    return builder.build() if lanes and builder.steps else None


def read_steps(directory: Path, until_ns: int | None = None) -> Sequence[Step] | None:
    """Return the last steps of the run's trace, up to `until_ns`; None if it has no trace."""
    try:
        with (directory / "trace.jsonl").open(encoding="utf-8", errors="replace") as file:
            return deque(_parse_steps(file, until_ns), _MAX_STEPS)
    except OSError:
        return None


def read_first_steps(directory: Path, count: int) -> list[Step]:
    """Return at most `count` steps from the start of the run's trace. The list is empty if the run has no trace."""
    try:
        with (directory / "trace.jsonl").open(encoding="utf-8", errors="replace") as file:
            return list(islice(_parse_steps(file, None), count))
    except OSError:
        return []


def _parse_steps(lines: Iterable[str], until_ns: int | None) -> Iterable[Step]:
    for line in lines:
        try:
            step = json.loads(line)
        except (ValueError, RecursionError):
            return
        if not _is_step(step):
            return
        if until_ns is not None and step["time"] > until_ns:
            return
        yield step


def _is_step(step: Any) -> bool:
    """Return whether a trace step has all the fields that the diagram needs. The trace file may be damaged."""
    if not isinstance(step, dict) or type(step.get("time")) is not int or not isinstance(step.get("what"), str):
        return False
    message = step.get("message", {})
    is_message = step["what"] in ("send", "deliver")
    names = ("replica", "peer", "key") if is_message else ("key",) if step["what"] == "lost" else ("replica",)
    return (
        all(isinstance(step.get(name), str) for name in names)
        and (not is_message or "message" in step)
        and isinstance(message, dict)
        and isinstance(message.get("type", ""), str)
    )


def _fault_steps(faults: Iterable[RecordedInjection]) -> Iterator[Step]:
    """Yield the starts and ends of faults in the form of trace steps.

    Kills, pauses and wipes are skipped, because the diagram already shows them on the lane of their target.
    """
    narrator = Narrator(None, detailed=True)
    for fault in faults:
        if recorded_fault_traits(fault.fault).target_state is not None:  # shown on the lane of its target instead
            continue
        for time_ns, phrase in ((fault.began, narrator.fault_begins), (fault.ended, narrator.fault_ends)):
            if time_ns is not None:
                yield {"time": time_ns, "what": "fault", "text": phrase(time_ns, fault.fault, fault.description).text}


def find_protocol(name: str) -> type[Protocol] | None:
    """Return the class of a built-in protocol, or of a custom protocol that is already imported. Otherwise return None."""
    if name not in PROTOCOLS:  # a report must not import code that a run directory names
        return imported_class(name, Protocol)  # type: ignore[type-abstract]
    protocol = PROTOCOLS[name]
    return protocol if issubclass(protocol, Protocol) else None


class _DiagramBuilder:
    """Builds a diagram from the steps of a trace, row by row."""

    def __init__(self, steps: list[Step], protocol: type[Protocol] | None, replicas: list[str]) -> None:
        self.protocol = protocol
        self.narrator = Narrator(protocol, detailed=True)
        self.lane_distance = min(
            _MAX_LANE_DISTANCE, max(_MIN_LANE_DISTANCE, (_WIDTH - _FIRST_LANE - _LAST_LANE) // max(1, len(replicas)))
        )
        self.lane = {
            name: _FIRST_LANE + self.lane_distance * position for position, name in enumerate([CLIENT, *replicas])
        }
        relevant = [step for step in steps if self._is_relevant(step)]
        self.queries = {
            _request_name(step)
            for step in relevant
            if step["what"] == "send" and step["replica"] == CLIENT and step["message"].get("value") is None
        }
        """The names of requests that carry no value, such as reads. A `null` in their replies is a result, and is shown."""
        sent = [position for position, step in enumerate(relevant) if step["what"] == "send"]
        first = sent[-MAX_MESSAGES] if len(sent) > MAX_MESSAGES else 0
        self.left_out = max(0, len(sent) - MAX_MESSAGES)
        self.steps = relevant[first:]
        self.earlier_steps = relevant[:first]

    def _is_relevant(self, step: Step) -> bool:
        kind = step["what"]
        if kind in ("send", "deliver"):
            known = step["replica"] in self.lane and step["peer"] in self.lane
            return known and not is_background(step["message"], self.protocol)
        return kind in ("lost", "broken", "fault") or (is_replica_event(step) and step["replica"] in self.lane)

    def build(self) -> Diagram:
        lanes = [(float(x), "clients" if name == CLIENT else name) for name, x in self.lane.items()]
        width = _FIRST_LANE + self.lane_distance * (len(lanes) - 1) + _LAST_LANE
        self.diagram = Diagram(width, 0, lanes, [_NAMES_AT], left_out=self.left_out)
        self.y = float(_TOP)
        self.sent: dict[str, tuple[float, Step]] = {}
        self.lines = {name: LaneSegment(x, _TOP - 14, 0, "up") for name, x in self.lane.items()}
        for step in self.earlier_steps:
            self._change_state(step, _TOP - 14)
        last: int | None = None
        for step in self.steps:
            if step["what"] == "lost" and step.get("key") not in self.sent:
                continue
            self._next_row(step["time"], last)
            last = step["time"]
            self._add_step(step)
        self.y += _ROW
        for name, (y, step) in sorted(self.sent.items(), key=lambda entry: entry[1][0]):
            self._add_arrow(name, y, step, "under way", None)
        for line in self.lines.values():
            self._end_line(line, self.y)
        if self.y > _SCREEN_HEIGHT:
            self.y += _NAMES_AT
            self.diagram.names_at.append(self.y)
        self.diagram.height = int(self.y + 12)
        return self.diagram

    def _next_row(self, time_ns: int, last: int | None) -> None:
        """Advance to the next row. Label it with the time if that has changed, and insert a gap after a long idle period."""
        if last is not None and time_ns - last > _LONG_PAUSE_NS:
            self.diagram.gaps.append((self.y + _GAP * 0.8, f"{(time_ns - last) / 1e9:.2f} s later"))
            self.y += _GAP
        self.y += _ROW
        if last is None or time_ns - last >= 1_000_000:
            self.diagram.times.append((self.y, f"{time_ns / 1e9:.3f} s"))

    def _add_step(self, step: Step) -> None:
        kind = step["what"]
        if kind == "send":
            self.sent[step["key"]] = (self.y, step)
        elif kind == "lost":
            y, sent = self.sent.pop(step["key"])
            self._add_arrow(step["key"], y, sent, "lost", None)
        elif kind == "deliver":
            departure = self.sent.get(step["key"])
            if departure is not None:
                delivery = departure[1].get("fate", "on time")
                self._add_arrow(step["key"], departure[0], departure[1], delivery, self.y)
                if delivery != "duplicated":
                    del self.sent[step["key"]]
        elif kind == "fault":
            self.diagram.marks.append(Mark(_FIRST_LANE, self.y, "fault", plain_text(step["text"], 120)))
        elif kind == "broken":
            replica = step["replica"] if step["replica"] in self.lane else CLIENT
            text = plain_text(f'{step.get("text", "")}\nViolated invariant: "{step.get("invariant", "")}"', 600)
            self.diagram.marks.append(Mark(self.lane[replica], self.y, "broken", text))
        else:
            self.diagram.marks.append(Mark(self.lane[step["replica"]], self.y, kind, REPLICA_PHRASES[kind].label))
            self._change_state(step, self.y)

    def _change_state(self, step: Step, y: float) -> None:
        """Begin a new part of the lane if the step changes the state of the replica."""
        states = {"kill": "down", "die": "down", "start": "up", "pause": "paused", "resume": "up"}
        state = states.get(step["what"])
        if state is None or step["replica"] not in self.lines:
            return
        line = self.lines[step["replica"]]
        self._end_line(line, y)
        self.lines[step["replica"]] = LaneSegment(line.x, y, 0, state)

    def _end_line(self, line: LaneSegment, y: float) -> None:
        line.y2 = y
        if line.y2 > line.y1:
            self.diagram.lines.append(line)

    def _add_arrow(self, key: str, y1: float, step: Step, delivery: str, y2: float | None) -> None:
        x1, x2 = float(self.lane[step["replica"]]), float(self.lane[step["peer"]])
        text = self.narrator.label_arrow(step["message"], step["peer"], _request_name(step) in self.queries)
        longest = int(abs(x2 - x1) / _LETTER_PX) - 1
        if y2 is None:
            x2, y2 = x1 + (x2 - x1) * 0.45, y1 + 8
        label = text if len(text) <= longest else text[: longest - 1] + "…"
        route = f"{step['replica']} to {step['peer']}"
        title = plain_text(f"{route}, sent at {step['time'] / 1e9:.6f} s, {delivery}: {text}", 600)
        self.diagram.arrows.append(
            MessageArrow(x1, y1, x2, y2, delivery.replace(" ", "-"), plain_text(label, 200), title)
        )


def _request_name(step: Step) -> str:
    """Return the name that a request and its reply share: `p0 1` for both `client->n1 p0 1` and `n1->client p0 1`."""
    return str(step["key"]).partition(" ")[2]
