"""Lays out the operations of a finding as bars on a time axis, with one lane for each replica.

    faults           #1 kill: n1 (primary)
                     =====
    n1     p3 write 17                           the operations that prove the finding, each in its own row
           |=======|
              ||  |-|                            other operations on the same key, in gray
    n2                         p8 read → 12
                               |======|
           2.1 s   ⋯ 5 s ⋯     7.2 s             long idle periods are omitted

If the history names no replicas, each client gets a lane instead.

The picture is a CSS grid, with horizontal positions in percent of its width. The browser wraps the labels, so the picture fits
any screen. It needs no script, and can be selected and printed.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import KW_ONLY, dataclass, replace
from itertools import count, pairwise

from rashomon.checking.checkers.result import CheckResult, CrashEvidence, Finding, MessageExplanation
from rashomon.checking.checkers.run.downtime import merge
from rashomon.checking.checkers.text.finding_lines import FindingLines, split_finding
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.scenes import SceneProof
from rashomon.harness.diagnosis.fault_timeline import replica_order
from rashomon.harness.report.operations import OUTCOME_NAMES, DisplayedOperation, operation_of_finding
from rashomon.harness.report.text import (
    as_sentences,
    format_duration,
    format_seconds,
    format_time,
    plain_text,
    shorten_with_length,
)

_MAX_OTHER_OPERATIONS = 80
_MAX_OTHER_LANES = 4
_MAX_FAULTS = 4
_MAX_LABEL_LENGTH = 160
_MAX_SHORT_NAME_LENGTH = 5
_UNKNOWN_REPLICA = "unknown replica"

_BREAK_FACTOR = 5  # an idle period is omitted if it is this many times as long as everything else
_BREAK_PERCENT = 7.0  # the width of the break that replaces an omitted idle period
_ALL_BREAKS_PERCENT = 42.0  # the maximum width of all breaks together
_MIN_INTERVAL_SHARE = 0.12  # the minimum relative width of an interval between two breaks

# The smallest width of the axis in each of the two layouts of proof.css, and the width of a character of its labels.
_NARROW_AXIS_PX = 230
_WIDE_AXIS_PX = 540
_LETTER_PX = 7.2


@dataclass(frozen=True)
class Bar:
    """The bar of an operation or a fault. `left` and `width` are percentages of the width of the axis."""

    left: float
    width: float
    outcome: str
    open: bool
    """Whether the operation has no known end, so that it may take effect at any later time."""
    title: str


@dataclass(frozen=True)
class Row:
    """A labeled bar, or the unlabeled bars of the operations that are not part of the proof."""

    bars: list[Bar]
    label: str = ""
    client: str = ""
    """The client that sent the operation. Empty if the lane already names the client."""
    remark: str = ""
    """Further facts about the operation: an unsuccessful outcome, retries, and the transactions that it must precede."""
    name: str = ""
    """The name of the row's transaction, such as `T1`, by which dependency arrows refer to it."""


@dataclass(frozen=True)
class Lane:
    """A horizontal band of a finding's picture, for one replica, one client, or all faults."""

    label: str
    kind: str
    """The type of lane: `faults`, `proof` (it has operations of the finding) or `other`."""
    rows: list[Row]


@dataclass(frozen=True)
class DependencyArrow:
    """An arrow in the right margin, from a transaction to another transaction that must follow it."""

    source: int
    """The row of the earlier transaction. The rows of all lanes are numbered consecutively, starting at 1."""
    target: int
    track: int
    """The distance from the axis, starting at 1. Arrows on the same track do not overlap."""
    title: str


@dataclass(frozen=True)
class Gap:
    """An idle period that is omitted from the time axis. The label gives its duration."""

    left: float
    width: float
    label: str


@dataclass(frozen=True)
class Tick:
    """A label below the axis."""

    position: float
    label: str
    is_minor: bool
    """Whether the label is hidden on a narrow screen, where it would overlap another label."""


class TimeAxis:
    """Maps times in nanoseconds to horizontal positions in percent.

    The operations of a finding often take milliseconds, but lie many seconds apart. Long idle periods between them are
    therefore compressed into short breaks. The rest of the axis is linear.
    """

    def __init__(self, spans: Sequence[tuple[int, int]]) -> None:
        """Create an axis that shows these time spans, each given by its beginning and its end."""
        busy = merge(spans)
        groups = merge(busy, _longest_linear_gap(busy))
        linear_duration = sum(ended - began for began, ended in groups)
        margin = max(linear_duration * 0.08, 200_000)
        self.intervals = [(began - margin, ended + margin) for began, ended in groups]
        self.breaks = [(earlier[1], later[0]) for earlier, later in pairwise(self.intervals)]
        self.began, self.ended = self.intervals[0][0], self.intervals[-1][1]
        self._times, self._positions = self._known_positions()

    def _known_positions(self) -> tuple[list[float], list[float]]:
        """Return the times at which the axis's intervals begin and end, and their positions. Other times are interpolated."""
        linear_duration = sum(ended - began for began, ended in self.intervals)
        # Widths are proportional to durations, but short intervals stay visible.
        shares = [max((ended - began) / linear_duration, _MIN_INTERVAL_SHARE) for began, ended in self.intervals]
        break_percent = min(_BREAK_PERCENT, _ALL_BREAKS_PERCENT / max(1, len(self.breaks)))
        unit = (100 - break_percent * len(self.breaks)) / sum(shares)
        times: list[float] = []
        positions: list[float] = []
        position = 0.0
        for (began, ended), share in zip(self.intervals, shares, strict=True):
            times += [began, ended]
            positions += [position, position + share * unit]
            position += share * unit + break_percent
        return times, positions

    def percent(self, time: float) -> float:
        if time <= self.began or time >= self.ended:
            return 0.0 if time <= self.began else 100.0
        after = bisect_right(self._times, time)
        (t0, t1), (p0, p1) = self._times[after - 1 : after + 1], self._positions[after - 1 : after + 1]
        return round(p0 + (time - t0) / (t1 - t0) * (p1 - p0), 3)

    def shows(self, began: int, ended: int | None) -> bool:
        """Return whether any part of a time span is visible, rather than outside the axis or inside a break."""
        return any(
            began <= interval_end and (ended is None or ended >= interval_began)
            for interval_began, interval_end in self.intervals
        )

    def span(self, began: float, ended: float | None) -> tuple[float, float]:
        """Return the left end and the width of a time span. A span without an end extends to the end of the axis."""
        left = self.percent(began)
        return left, round((100.0 if ended is None else self.percent(ended)) - left, 3)

    def gaps(self) -> list[Gap]:
        """Return the breaks in the axis."""
        return [Gap(*self.span(began, ended), format_seconds((ended - began) / 1e9)) for began, ended in self.breaks]

    def gap_labels(self) -> list[Tick]:
        """Return a label with the omitted duration for each break that has room for it."""
        return _spaced([(gap.left + gap.width / 2, f"⋯ {gap.label} ⋯") for gap in self.gaps()])

    def ticks(self) -> list[Tick]:
        """Return the ticks of the axis. They lie at round times, and far enough apart to be readable."""
        step = _round_step(sum(ended - began for began, ended in self.intervals) / 6)
        decimals = next(digits for digits in range(10) if step * 10**digits % 10**9 == 0)
        firsts: list[tuple[float, str]] = []
        others: list[tuple[float, str]] = []
        for began, ended in self.intervals:
            times = range(max(0, -(-int(began) // step) * step), int(ended) + 1, step)
            first, *rest = [
                (self.percent(time), f"{time / 1e9:.{max(decimals, 0 if times else 3)}f} s")
                for time in times or [int((began + ended) / 2)]
            ]
            firsts.append(first)
            others += rest
        return _spaced([*firsts, *others])


class OrderAxis(TimeAxis):
    """An axis for a history without timestamps. It spaces the calls and returns evenly, and has no ticks."""

    def __init__(self, spans: Sequence[tuple[int, int]]) -> None:
        times = sorted({time for span in spans for time in span})
        self.began, self.ended = times[0] - 1, times[-1] + 1
        self.intervals = [(self.began, self.ended)]
        self.breaks = []
        self._times = [self.began, *times, self.ended]
        self._positions = [0.0, *((rank + 0.5) / len(times) * 100 for rank in range(len(times))), 100.0]

    def ticks(self) -> list[Tick]:
        return []


def _spaced(labels: Sequence[tuple[float, str]]) -> list[Tick]:
    """Select labels that do not overlap, for a narrow and for a wide axis. Earlier labels have priority."""
    ticks: list[Tick] = []
    for axis_px in (_NARROW_AXIS_PX, _WIDE_AXIS_PX):
        for position, label in labels:
            candidate = Tick(round(position, 3), label, is_minor=axis_px == _WIDE_AXIS_PX)
            left, right = _extent(candidate, axis_px)
            if all(right <= begin or end <= left for begin, end in (_extent(tick, axis_px) for tick in ticks)):
                ticks.append(candidate)
    return sorted(ticks, key=lambda tick: tick.position)


def _extent(tick: Tick, axis_px: int) -> tuple[float, float]:
    """Return the left and right end of a label in pixels. A label is centered on its tick, but stays inside the axis."""
    width = (len(tick.label) + 1) * _LETTER_PX
    left = min(max(tick.position / 100 * axis_px - width / 2, 0), axis_px - width)
    return left, left + width


def _longest_linear_gap(busy: Sequence[tuple[float, float]]) -> float:
    """Return the longest idle period that is shown to scale. Longer idle periods become breaks in the axis."""
    linear_duration = sum(ended - began for began, ended in busy) + 200_000
    longest = 0.0
    for gap in sorted(later[0] - earlier[1] for earlier, later in pairwise(busy)):
        if gap > linear_duration * _BREAK_FACTOR:
            break
        linear_duration += gap
        longest = gap
    return longest


def _round_step(minimum: float) -> int:
    steps = (factor * int(10**digits) for digits in count() for factor in (1, 2, 5))
    return next(step for step in steps if step >= minimum)


@dataclass(frozen=True)
class Picture:
    """The layout of a finding's picture."""

    lanes: list[Lane]
    bands: list[Bar]
    """The durations of the faults, which are shaded across all lanes."""
    gaps: list[Gap]
    gap_labels: list[Tick]
    ticks: list[Tick]
    arrows: list[DependencyArrow]
    has_replicas: bool
    """Whether the lanes are replicas rather than clients."""
    has_times: bool
    has_others: bool
    """Whether the picture shows operations that are not part of the proof."""

    @property
    def has_long_names(self) -> bool:
        """Whether the names of the lanes are too long for a column, so that each is shown above its lane."""
        return any(len(lane.label) > _MAX_SHORT_NAME_LENGTH for lane in self.lanes if lane.kind != "faults")


@dataclass(frozen=True)
class FindingView:
    """One finding, ready for display. Times are nanoseconds since the run began."""

    number: int
    checker: str
    anomaly: str
    sentence: str
    key: str | None
    operations: list[DisplayedOperation]
    prefix_end: int | None
    began: int
    ended: int
    picture: Picture | None
    """The picture of the finding's operations, or None if it has no operations."""
    _: KW_ONLY
    crash: CrashEvidence | None = None
    scene: SceneProof | None = None
    served_by: str | None = None
    """The replica that responded to the stale read. None for other anomalies, and if that read or replica is unknown."""
    missed_write: DisplayedOperation | None = None
    has_other_key: bool = False
    """Whether a read returned a value that was written only to another key."""
    explanation: str = ""
    """What the messages behind a finding about a program show, or why a value cannot be followed."""
    cause: str = ""
    facts: Sequence[str] = ()
    """The lines about the path of the value in recorded traffic."""

    @property
    def lines(self) -> FindingLines:
        """The finding's text, split into a label, a headline and details."""
        return split_finding(self.checker, self.anomaly, self.sentence)


def read_findings(
    checks: Sequence[CheckResult],
    operations: Sequence[DisplayedOperation],
    faults: Sequence[RecordedInjection],
    end: int,
    allowed: bool = False,
    numbers: Sequence[int] = (),
) -> list[FindingView]:
    """Prepare the findings of all checkers, or those with these `numbers`, for display, each with a picture of its operations.

    For context, a picture also shows the `faults` and the `operations` on the finding's key that overlap its time axis.
    If `allowed` is set, return the anomalies that the isolation level allows instead of the violations.
    """
    findings = [(check, finding) for check in checks for finding in (check.allowed if allowed else check.findings)]
    return [
        _view(number, plain_text(check.checker, 60), finding, operations, faults, end)
        for number in numbers or range(len(findings))
        for check, finding in [findings[number]]
    ]


def _view(
    number: int,
    checker: str,
    finding: Finding,
    operations: Sequence[DisplayedOperation],
    faults: Sequence[RecordedInjection],
    end: int,
) -> FindingView:
    proof = _with_attempts(
        [operation_of_finding(operation, finding.operations) for operation in finding.operations], operations
    )
    prefix_end = finding.prefix_end
    times = [operation.call for operation in proof]
    times += [operation.returned for operation in proof if operation.returned is not None]
    began = min(times, default=0 if prefix_end is None else prefix_end)
    ended = max(times, default=end if prefix_end is None else prefix_end)
    key_text = plain_text(finding.key, 200) if finding.key else None
    has_one_key = all(operation.key == key_text and not operation.is_transaction for operation in proof)
    same_key = [operation for operation in operations if operation.key == key_text] if has_one_key else []
    reader = finding.omission.node if finding.omission and finding.anomaly == "stale read" else None
    write = finding.diagnosis.write if finding.diagnosis else None
    explanation = finding.explanation or MessageExplanation("", [], [])
    return FindingView(
        number=number,
        checker=checker,
        anomaly=plain_text(finding.anomaly or "violation", 80),
        sentence=plain_text(finding.sentence, 2000),
        key=key_text,
        operations=proof,
        prefix_end=prefix_end,
        began=began,
        ended=ended,
        picture=render_picture(proof, same_key, faults) if proof else None,
        explanation=plain_text(explanation.summary),
        cause=plain_text(finding.cause),
        missed_write=next((operation for operation in proof if operation.index == write is not None), None),
        has_other_key=finding.other_key is not None,
        crash=finding.crash,
        scene=finding.scene,
        served_by=plain_text(reader, 80) if reader else None,
        facts=as_sentences(explanation.facts),
    )


def _with_attempts(
    proof: Sequence[DisplayedOperation], operations: Sequence[DisplayedOperation]
) -> list[DisplayedOperation]:
    """Add the retries from the history to the operations of a finding, which records only the last attempt."""
    calls = {operation.call for operation in proof}
    retried = {
        (operation.process, operation.call): operation
        for operation in operations
        if operation.call in calls and operation.retries
    }
    return [
        replace(operation, attempts=recorded.attempts, first_replica=recorded.first_replica)
        if (recorded := retried.get((operation.process, operation.call)))
        else operation
        for operation in proof
    ]


def render_picture(
    proof: Sequence[DisplayedOperation], same_key: Sequence[DisplayedOperation], faults: Sequence[RecordedInjection]
) -> Picture:
    """Lay out the picture of a finding.

    The operations in `proof` get labeled bars, and determine the time axis. The operations in `same_key` get gray bars
    if they overlap the visible part of the axis.
    """
    has_times = not any(operation.span for operation in proof)
    spans = [(operation.call, max(operation.call, _certain_end(operation) or 0)) for operation in proof]
    axis = TimeAxis(spans) if has_times else OrderAxis(spans)
    others = _nearby(axis, proof, same_key) if has_times else []
    has_replicas = any(operation.replica for operation in proof)
    fault_lanes = _fault_lanes(axis, faults)
    lanes = [*fault_lanes, *_operation_lanes(axis, proof, others, has_replicas)]
    return Picture(
        lanes=lanes,
        bands=[bar for lane in fault_lanes for row in lane.rows for bar in row.bars],
        gaps=axis.gaps(),
        gap_labels=axis.gap_labels(),
        ticks=axis.ticks(),
        arrows=_arrows(lanes, proof),
        has_replicas=has_replicas,
        has_times=has_times,
        has_others=bool(others),
    )


def _nearby(
    axis: TimeAxis, proof: Sequence[DisplayedOperation], same_key: Sequence[DisplayedOperation]
) -> list[DisplayedOperation]:
    """Return the operations that are not part of the proof, and that a client was waiting for in a visible period."""
    proving = {(operation.process, operation.call) for operation in proof}
    return [
        operation
        for operation in same_key
        if (operation.process, operation.call) not in proving and axis.shows(operation.call, operation.returned)
    ][:_MAX_OTHER_OPERATIONS]


def _fault_lanes(axis: TimeAxis, faults: Sequence[RecordedInjection]) -> list[Lane]:
    """Return the lane of the faults that overlap the axis, or no lane if there are none.

    Faults during an omitted idle period are included, because they are often the cause.
    """
    active = [
        fault for fault in faults if fault.began < axis.ended and (fault.ended is None or fault.ended > axis.began)
    ]
    rows = [
        Row(
            [Bar(*axis.span(fault.began, fault.ended), "fault", False, label)],
            shorten_with_length(label, _MAX_LABEL_LENGTH),
        )
        for fault in active[:_MAX_FAULTS]
        for label in [_fault_label(fault)]
    ]
    title = "faults" if len(rows) == len(active) else f"{len(rows)} of {len(active)} faults"
    return [Lane(title, "faults", rows)] if rows else []


def _fault_label(fault: RecordedInjection) -> str:
    only_names_targets = fault.description in ("", " ".join(fault.targets))
    description = fault.targets_with_roles if only_names_targets else fault.description
    return plain_text(f"#{fault.number} {fault.fault}" + (f": {description}" if description else ""))


def _operation_lanes(
    axis: TimeAxis, proof: Sequence[DisplayedOperation], others: Sequence[DisplayedOperation], has_replicas: bool
) -> list[Lane]:
    """Return a lane for each replica, or else for each client. The lanes of the proof are in order of their first call."""

    def lane_of(operation: DisplayedOperation) -> str:
        return (operation.replica or _UNKNOWN_REPLICA) if has_replicas else operation.client

    has_several_keys = len({operation.key for operation in proof}) > 1
    rows_by_lane: dict[str, list[Row]] = {}
    for operation in sorted(proof, key=lambda operation: operation.call):
        label = operation.label_with_key if has_several_keys else operation.label
        row = Row(
            bars=[_bar(axis, operation, _certain_end(operation))],
            label=label if operation.is_transaction else shorten_with_length(label, _MAX_LABEL_LENGTH),
            client=operation.client if has_replicas else "",
            remark=_remark(operation),
            name=operation.name,
        )
        rows_by_lane.setdefault(lane_of(operation), []).append(row)
    other_bars: dict[str, list[Bar]] = {}
    for operation in others:
        other_bars.setdefault(lane_of(operation), []).append(_bar(axis, operation, operation.returned))
    lanes = [
        Lane(name, "proof", [*rows, Row(other_bars[name])] if name in other_bars else rows)
        for name, rows in rows_by_lane.items()
    ]
    other_names = sorted(other_bars.keys() - rows_by_lane.keys(), key=replica_order)[:_MAX_OTHER_LANES]
    return [*lanes, *(Lane(name, "other", [Row(other_bars[name])]) for name in other_names)]


def _remark(operation: DisplayedOperation) -> str:
    outcome = {"ok": "", "fail": "failed", "info": OUTCOME_NAMES["info"]}[operation.outcome]
    order = f"must precede {', '.join(operation.before)}" if operation.before else ""
    return "; ".join(filter(None, (operation.span, outcome, operation.retries, order)))


def _arrows(lanes: Sequence[Lane], proof: Sequence[DisplayedOperation]) -> list[DependencyArrow]:
    """Return the dependency arrows between transactions. Short arrows get the inner tracks."""
    rows = [row for lane in lanes for row in lane.rows]
    row_by_name = {row.name: number for number, row in enumerate(rows, 1) if row.name}
    edges = [
        (row_by_name[operation.name], row_by_name[later], f"{operation.name} must precede {later}")
        for operation in proof
        for later in operation.before
        if operation.name != later and {operation.name, later} <= row_by_name.keys()
    ]
    taken: set[tuple[int, int]] = set()
    """The track and the row of each gap between two rows that an arrow passes."""
    arrows = []
    for source, target, title in sorted(edges, key=lambda edge: abs(edge[0] - edge[1])):
        passed = range(min(source, target), max(source, target))
        track = next(track for track in count(1) if taken.isdisjoint((track, row) for row in passed))
        taken.update((track, row) for row in passed)
        arrows.append(DependencyArrow(source, target, track, title))
    return arrows


def _certain_end(operation: DisplayedOperation) -> int | None:
    """Return when an operation ended, or None if its outcome is unknown and it may still take effect later."""
    return None if operation.outcome == "info" else operation.returned


def _bar(axis: TimeAxis, operation: DisplayedOperation, end: int | None) -> Bar:
    duration = format_duration(operation.call, operation.returned)
    when = operation.span or f"{format_time(operation.call)} to {format_time(operation.returned)} ({duration})"
    replica = f" at {operation.replica}" if operation.replica else ""
    title = f"{operation.client}: {operation.label}{replica}, {OUTCOME_NAMES[operation.outcome]}, {when}"
    return Bar(*axis.span(operation.call, end), operation.outcome, end is None, title)
