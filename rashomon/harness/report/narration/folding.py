"""Turns the events of a run into the rows of its story, and folds what a reader can skip.

Operations, faults, roles, states and findings are shown, and so is every event that the scenario's point names. The
rest is reduced in four steps:

1. Routine traffic is only counted. The protocol says what is routine (`background_messages`, `routine_traffic`).
2. A broadcast is one row, and so are equal responses that follow each other.
3. A retransmission is counted in the row of the first message.
4. If the story is still too long, the middle of each long exchange is replaced by a note.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby

from rashomon.checking.history.deliveries import Delivery
from rashomon.checking.history.operations import grouped
from rashomon.common.text import counted
from rashomon.harness.diagnosis.fault_timeline import replica_order
from rashomon.harness.report.narration.events import StoryEvent, is_background, routine_traffic
from rashomon.harness.report.narration.narrator import Line, Narrator
from rashomon.node.protocol import Protocol

_SETUP = "cluster setup"
_SECTION_STARTS = ("request", "reply", "fault")
"""The kinds of lines that divide a story into sections. Folding never moves an event to another section."""
_DETAILS = ("message", "log", "retry")
"""The kinds of lines that a long story may omit."""
_QUOTAS = ((sys.maxsize, sys.maxsize), (30, 16), (24, 8), (16, 4), (12, 2), (9, 0), (6, 0), (3, 0), (0, 0))
"""The numbers of details per section that are tried in turn: within the events of the point, and outside them."""
_MIN_OMITTED = 3
_MAX_OMITTED_NAMES = 5
_SIMULTANEOUS_NS = 5_000_000
_MIN_RETRY_NS, _MAX_PERIOD_NS = 50_000_000, 2_500_000_000


@dataclass
class StoryRow:
    """One row of a story: an event, several events that read as one, or a note about folded events."""

    events: list[StoryEvent]
    fold: str = ""
    """Empty for a row that is shown. Otherwise `routine` or `omitted`, depending on why the events were folded."""
    description: str = ""
    """The content of a message in words, or the name of the routine traffic."""
    steps: list[int] = field(default_factory=list)
    """The numbers of the point's events that this row shows."""
    repeats: list[StoryRow] = field(default_factory=list)
    """The later rows that sent the same message again."""

    @property
    def first(self) -> StoryEvent:
        return self.events[0]

    @property
    def kind(self) -> str:
        return "note" if self.fold else self.first.line.kind

    @property
    def sources(self) -> list[str]:
        return sorted({event.source for event in self.events if event.delivery}, key=replica_order)

    @property
    def deliveries(self) -> list[Delivery]:
        """The first delivery to each receiver."""
        deliveries = (event.delivery for event in self.events if event.delivery)
        return [same[0] for same in grouped(deliveries, lambda delivery: delivery.peer).values()]

    @property
    def peers(self) -> list[str]:
        return [delivery.peer for delivery in self.deliveries]

    def line(self, narrator: Narrator) -> Line:
        """Return the row in words."""
        first = self.first
        if self.fold == "routine":
            return Line(first.time_ns, "note", f"{self.description}: {counted(len(self.events), 'message')}")
        if self.fold:
            names = Counter(str(event.value) if event.key == "message" else event.line.kind for event in self.events)
            listed = ", ".join(f"{count:,} {name}" for name, count in names.most_common(_MAX_OMITTED_NAMES))
            more = ", ..." if len(names) > _MAX_OMITTED_NAMES else ""
            until = f"{self.events[-1].time_ns / 1e9:.3f}"
            return Line(first.time_ns, "note", f"({len(self.events):,} more events until {until}: {listed}{more})")
        if first.key == "state":
            states = [first.fields["before"], *(event.fields["after"] for event in self.events)]
            return narrator.state_changes(first.time_ns, first.line.replica, first.fields["subject"], states)
        if first.key != "message":
            return first.line
        line = narrator.broadcast(first.time_ns, " ".join(self.sources), self.description, self.deliveries)
        arrivals = "".join(
            f"; {remark}" for remark in narrator.arrivals(first.time_ns, self.deliveries, unless_all=True)
        )
        return line._replace(text=line.text + arrivals + self.repetition())

    def repetition(self) -> str:
        """Return a remark about the retransmissions of this row's message, or an empty string if there were none."""
        if not self.repeats:
            return ""
        others = dict.fromkeys(peer for row in self.repeats for peer in row.peers if peer not in self.peers)
        also = f", also to {' '.join(others)}" if others else ""
        when = "at" if len(self.repeats) == 1 else f"{len(self.repeats)} times until"
        return f" [repeated {when} {self.repeats[-1].first.time_ns / 1e9:.3f}{also}]"


@dataclass(frozen=True)
class FoldedEvents:
    """The rows of a story before it is shortened to fit a view."""

    rows: list[StoryRow]
    routine: Counter[str]
    """The number of routine messages of each kind."""


def fold_events(
    events: Iterable[StoryEvent], protocol: type[Protocol] | None, narrator: Narrator, steps: Mapping[int, int]
) -> FoldedEvents:
    """Fold routine traffic, broadcasts and retransmissions. `steps` maps the `id` of an event to its number in the point."""
    routine: Counter[str] = Counter()
    rows: list[StoryRow] = []
    routine_rows: dict[str, StoryRow] = {}
    for event in events:
        step = steps.get(id(event))
        if event.line.kind in _SECTION_STARTS or step:
            routine_rows.clear()
        may_be_routine = not step and (narrator.knows_routine_messages or event.time_ns < 0)
        if not may_be_routine or not _fold_if_routine(event, protocol, routine, routine_rows, rows):
            description = narrator.describe_message(event.fields) if event.key == "message" else ""
            row = StoryRow([event], description=description)
            if rows and _continues(rows[-1], row) and not (step and rows[-1].steps):
                rows[-1].events.append(event)
            else:
                rows.append(row)
            rows[-1].steps += [step] if step else []
    return FoldedEvents(list(_without_retransmissions(rows)), routine)


def _fold_if_routine(
    event: StoryEvent,
    protocol: type[Protocol] | None,
    counts: Counter[str],
    routine_rows: dict[str, StoryRow],
    rows: list[StoryRow],
) -> bool:
    """Count the event and return True if it is routine. Background messages and the cluster's setup get no row."""
    if event.key != "message":
        return event.time_ns < 0 and event.line.kind in ("log", "state", "role")
    if is_background(event.fields, protocol):
        counts[str(event.value)] += 1
    elif event.time_ns < 0:
        counts[_SETUP] += 1
    elif name := routine_traffic(event.fields, protocol):
        counts[name] += 1
        if name not in routine_rows:
            routine_rows[name] = StoryRow([], "routine", name)
            rows.append(routine_rows[name])
        routine_rows[name].events.append(event)
    else:
        return False
    return True


def _continues(row: StoryRow, next_row: StoryRow) -> bool:
    """Return whether two adjacent rows read as one: a broadcast, equal responses, or a sequence of states."""
    first, event = row.first, next_row.first
    if row.fold or event.key != first.key or event.time_ns - row.events[-1].time_ns > _SIMULTANEOUS_NS:
        return False
    if event.key == "state":
        return (event.line.replica, event.fields["subject"]) == (first.line.replica, first.fields["subject"])
    if event.key != "message" or next_row.description != row.description:
        return False
    (delivery,), deliveries = next_row.deliveries, row.deliveries
    if row.sources == [event.source]:
        return delivery.peer not in row.peers
    return event.source not in row.sources and [other[:3] for other in deliveries] == [delivery[:3]]


def _without_retransmissions(rows: Iterable[StoryRow]) -> Iterator[StoryRow]:
    """Move each retransmission into the row of the first message.

    After an operation starts or ends, the same message may have a new cause, so it is shown again unless it has become
    periodic. After a fault it is always shown again.
    """
    originals: dict[tuple[str, ...], StoryRow] = {}
    for row in rows:
        if row.kind == "fault":
            originals.clear()
        elif row.kind in _SECTION_STARTS:
            originals = {name: original for name, original in originals.items() if len(original.repeats) > 1}
        elif row.kind == "message":
            to_anyone = " ".join(row.sources), row.description
            names = (*to_anyone, *row.peers), to_anyone
            earlier = [originals[name] for name in names if name in originals and not row.steps]
            if original := next((original for original in earlier if _is_retransmission(row, original)), None):
                original.repeats.append(row)
                continue
            originals.update(dict.fromkeys(names, row))
        yield row


def _is_retransmission(row: StoryRow, original: StoryRow) -> bool:
    previous = original.repeats[-1] if original.repeats else original
    fates = {delivery.peer: delivery.fate for delivery in original.deliveries}
    return (
        row.first.time_ns - original.first.time_ns >= _MIN_RETRY_NS
        and row.first.time_ns - previous.first.time_ns <= _MAX_PERIOD_NS
        and (fates.keys() >= set(row.peers) or row.first.fields == original.first.fields)
        and all(fates.get(delivery.peer, delivery.fate) == delivery.fate for delivery in row.deliveries)
    )


def shorten(rows: Sequence[StoryRow], limit: int) -> list[StoryRow]:
    """Omit details until about `limit` rows are left. The result still reaches from the first event to the last."""
    marked = [index for index, row in enumerate(rows) if row.steps]
    sections: list[tuple[bool, list[StoryRow]]] = []
    for index, row in enumerate(rows):
        if not sections or row.kind in _SECTION_STARTS:
            sections.append((not marked or marked[0] <= index < marked[-1], []))
        if row.steps:
            sections[-1] = (index < marked[-1] or sections[-1][0], sections[-1][1])
        sections[-1][1].append(row)
    shortened: list[StoryRow] = []
    for inside, outside in _QUOTAS:
        shortened = [row for is_in, section in sections for row in _keep(section, inside if is_in else outside)]
        if len(shortened) <= limit:
            break
    if len(shortened) <= 2 * limit:
        return shortened
    middle = shortened[limit // 2 : -limit // 2]
    return _omit(shortened, {id(row) for row in middle if not row.steps and row.kind != "violation"})


def _keep(section: Sequence[StoryRow], quota: int) -> list[StoryRow]:
    """Keep the first and the last details of a section, `quota` in total."""
    details = [row for row in section if (row.kind in _DETAILS or row.fold) and not row.steps]
    if len(details) <= quota + 1:
        return list(section)
    return _omit(section, set(map(id, details[quota - quota // 3 : len(details) - quota // 3])))


def _omit(rows: Iterable[StoryRow], omitted: set[int]) -> list[StoryRow]:
    """Replace each run of omitted rows with a note. `omitted` has the `id` of these rows. Short runs stay as they are."""
    kept: list[StoryRow] = []
    for is_omitted, group in groupby(rows, lambda row: id(row) in omitted):
        run = list(group)
        kept += [StoryRow(_all_events(run), "omitted")] if is_omitted and len(run) >= _MIN_OMITTED else run
    return kept


def _all_events(rows: Iterable[StoryRow]) -> list[StoryEvent]:
    events = [event for row in rows for part in (row, *row.repeats) for event in part.events]
    return sorted(events, key=lambda event: event.time_ns)
