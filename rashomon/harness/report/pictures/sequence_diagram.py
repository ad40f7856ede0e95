"""Lays out the story of a run as a sequence diagram.

                        map             group 1
             clients    n1     n2       n4     n5
    0.100       |--write->|     |        |      |
    0.101       |         |-----lock---->|      |
    0.102       |      killed   |        |      |

All clients share one lane, and the lanes of the replicas are grouped by part. Each event has its own row, so vertical
distances are not proportional to time. Horizontal positions are percentages. The browser wraps each label within its
row, so labels cannot overlap at any width.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby

from rashomon.checking.history.deliveries import CLIENT, Delivery
from rashomon.harness.report.narration.folding import StoryRow, shorten
from rashomon.harness.report.narration.story import Story
from rashomon.harness.report.text import plain_text

MAX_ROWS = 130
"""The number of rows to which a diagram is shortened."""
_MAX_UNFOLDED_LINES = 40
_MAX_LABEL_LENGTH = 300
_LONG_PAUSE_NS = 900_000_000
_LAST_LEFT_ALIGNED = 56.0  # a label that would start further right ends at its lane instead, to leave room for its text
_STYLES_BY_FATE = {"lost": "lost", "receiver down": "lost", "late": "odd", "duplicated": "odd"}


@dataclass(frozen=True)
class DiagramLane:
    """The lane of a replica or of the clients. `x` is its center."""

    name: str
    x: float


@dataclass(frozen=True)
class LaneGroup:
    """Adjacent lanes whose replicas have the same part, such as `group 1`."""

    name: str
    left: float
    width: float


@dataclass(frozen=True)
class LaneSegment:
    """The rows from `first` up to `end` during which a lane had one state: `up`, `leader`, `paused` or `down`."""

    x: float
    first: int
    end: int
    state: str


@dataclass(frozen=True)
class MessageArrow:
    """The arrow of one message. `style` is `sent`, `lost`, or `odd` if the message was delayed or duplicated."""

    left: float
    width: float
    points_right: bool
    style: str


@dataclass(frozen=True)
class DiagramRow:
    """One row of a diagram: a label between the positions `left` and `right`, and the arrows below it."""

    kind: str
    time: str
    label: str
    left: float
    right: float
    route: str = ""
    """The senders and receivers of the arrows, in words."""
    remark: str = ""
    """What happened to the row's message on the way, and how often it was repeated."""
    arrows: Sequence[MessageArrow] = ()
    steps: Sequence[tuple[int, str]] = ()
    """The number and the explanation of each event of the scenario's point that this row shows."""
    unfolded: Sequence[str] = ()
    """The first of the events that this row folds, in words."""

    @property
    def is_right_aligned(self) -> bool:
        return self.left > _LAST_LEFT_ALIGNED


@dataclass(frozen=True)
class Diagram:
    """The layout of a sequence diagram. Rows are numbered from 1."""

    lanes: list[DiagramLane]
    groups: list[LaneGroup]
    rows: list[DiagramRow]
    segments: list[LaneSegment]
    faulty_rows: list[tuple[int, int]]
    """The first row and the end row of each fault."""


def lay_out(story: Story) -> Diagram | None:
    """Return the diagram of a story, or None if there is nothing to draw."""
    return _DiagramBuilder(story).build() if story.parts and story.rows else None


class _DiagramBuilder:
    def __init__(self, story: Story) -> None:
        self.story = story
        self.lane_width = 100 / (len(story.parts) + 1)
        self.x = {name: round((index + 0.5) * self.lane_width, 2) for index, name in enumerate([CLIENT, *story.parts])}
        self.explanations = {step.number: step.says for step in (story.point.conditions if story.point else ())}

    def build(self) -> Diagram:
        rows: list[DiagramRow] = []
        numbered: list[tuple[int, StoryRow]] = []
        last_ns = None
        for row in shorten(self.story.rows, MAX_ROWS):
            if last_ns is not None and (idle_ns := row.first.time_ns - last_ns) >= _LONG_PAUSE_NS:
                rows.append(DiagramRow("gap", "", f"{idle_ns / 1e9:.1f} s later", 0, 100))
            last_ns = (row.events[-1] if row.fold == "omitted" else row.first).time_ns
            rows.append(self._row(row))
            numbered.append((len(rows), row))
        lanes = [DiagramLane("clients" if name == CLIENT else name, x) for name, x in self.x.items()]
        end = len(rows) + 1
        segments = [segment for name in self.x for segment in self._segments(name, numbered, end)]
        return Diagram(lanes, list(self._groups()), rows, segments, _faulty_rows(numbered, end))

    def _groups(self) -> Iterator[LaneGroup]:
        if len(set(self.story.parts.values())) < 2:
            return
        for part, group in groupby(self.story.parts, self.story.parts.__getitem__):
            names = list(group)
            left, width = self.x[names[0]] - self.lane_width / 2, len(names) * self.lane_width
            yield LaneGroup(plain_text(part, 40), round(left, 2), round(width, 2))

    def _row(self, row: StoryRow) -> DiagramRow:
        first = row.first
        time = f"{row.first.time_ns / 1e9:.3f}"
        steps = [(number, self.explanations[number]) for number in row.steps]
        if row.fold:
            ends = [self.x.get(name, 0) for name in (*row.sources, *(sent.peer for sent in row.deliveries))]
            left, right = (min(ends), max(ends)) if row.fold == "routine" else (0, 100)
            return DiagramRow("folded", time, self.story.text(row), left, right, unfolded=self._unfolded(row))
        kind = f"{row.kind} {_outcome_class(row)}".strip()
        pairs = [
            (source, sent) for source in row.sources for sent in row.deliveries if {source, sent.peer} <= set(self.x)
        ]
        if not pairs:
            lane = CLIENT if row.kind == "reply" else first.line.replica
            left, right = (self.x[lane], self.x[lane]) if lane in self.x else (0, 100)
            return DiagramRow(
                f"{kind} mark" if right < 100 else kind, time, self.story.text(row), left, right, steps=steps
            )
        ends = [self.x[name] for source, sent in pairs for name in (source, sent.peer)]
        return DiagramRow(
            kind,
            time,
            plain_text(row.description or first.label, _MAX_LABEL_LENGTH),
            min(ends),
            max(ends),
            route=f"{' '.join(row.sources)} → {' '.join(sent.peer for sent in row.deliveries)}",
            remark=plain_text(self._remark(row)),
            arrows=[self._arrow(source, sent) for source, sent in pairs],
            steps=steps,
        )

    def _arrow(self, source: str, delivery: Delivery) -> MessageArrow:
        start, end = self.x[source], self.x[delivery.peer]
        style = _STYLES_BY_FATE.get(delivery.fate, "sent")
        if style == "lost":  # the arrow stops short of its receiver
            end -= self.lane_width / 4 * (1 if end > start else -1)
        return MessageArrow(round(min(start, end), 2), round(abs(end - start), 2), end > start, style)

    def _remark(self, row: StoryRow) -> str:
        narrator = self.story.narrator
        remarks = [*narrator.arrivals(row.first.time_ns, row.deliveries), *narrator.mishaps(row.deliveries)]
        return f"{'; '.join(remarks)}{row.repetition()}".strip()

    def _unfolded(self, row: StoryRow) -> list[str]:
        lines = []
        for event in row.events[:_MAX_UNFOLDED_LINES]:
            description = self.story.narrator.describe_message(event.fields) if event.key == "message" else ""
            lines.append(f"{event.time_ns / 1e9:.3f}  {self.story.text(StoryRow([event], description=description))}")
        more = len(row.events) - len(lines)
        return [*lines, f"and {more:,} more"] if more else lines

    def _segments(self, lane: str, rows: Sequence[tuple[int, StoryRow]], end: int) -> Iterator[LaneSegment]:
        """Yield the parts of a lane. After a restart, a replica is not drawn as the leader until it reports that role."""
        process = self.story.process_states.get(lane, "up")
        role = self.story.roles.get(lane)

        def state() -> str:
            return "leader" if process == "up" and role == self.story.leader_role is not None else process

        first = 1
        drawn = state()
        for number, row in rows:
            for event in row.events:
                if event.line.replica == lane and event.key == "role":
                    role = str(event.value)
                elif event.line.replica == lane and event.process_state:
                    process, role = event.process_state, None if event.process_state == "down" else role
            if state() != drawn:
                if number > first:
                    yield LaneSegment(self.x[lane], first, number, drawn)
                first = number
                drawn = state()
        yield LaneSegment(self.x[lane], first, end, drawn)


def _outcome_class(row: StoryRow) -> str:
    """Return the CSS class for the outcome of an operation, or for a replica that resumes its work."""
    if row.kind == "reply":
        return {"fail": "failed", "info": "unknown"}.get(str(row.first.fields.get("type")), "")
    return "healed" if row.first.key == "heal" or row.first.process_state == "up" else ""


def _faulty_rows(rows: Sequence[tuple[int, StoryRow]], end: int) -> list[tuple[int, int]]:
    firsts: dict[object, int] = {}
    ends: dict[object, int] = {}
    for number, row in rows:
        for event in row.events:
            if event.key == "inject":
                firsts.setdefault(event.value, number)
            elif event.key == "heal":
                ends[event.value] = number + 1
    return [(firsts.get(fault, 1), ends.get(fault, end)) for fault in {**firsts, **ends}]
