"""Renders the operations of a finding as bars on a time axis, with one lane for each client.

    faults     |=== #1 kill: n1 ======== ...
    process 3   |write 17|                      the operations that prove the finding, with labels
    process 8                       |read 12|
    process 5        ||     |-|                 other operations on the same key, in gray
                2.1 s      ... 5 s ...  7.2 s   long idle periods are omitted

The picture is plain HTML, with positions in percent of its width. It needs no script, and can be selected and printed.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise

from rashomon.harness.checkers.finding_lines import FindingLines, split_finding
from rashomon.harness.checkers.result import CheckResult, Finding
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.report.fault_timeline import replica_order
from rashomon.harness.report.operations import OUTCOME_NAMES, DisplayedOperation, operation_of_finding
from rashomon.harness.report.text import format_duration, format_seconds, format_time, plain_text

_MAX_OTHER_OPERATIONS = 80
_MAX_OTHER_LANES = 4
_MAX_FAULTS = 8
_MIN_WIDTH_PX = 620
"""The minimum width of the time axis in pixels (see `.picture` in report.css). Labels are laid out to fit this width."""

_MAX_FAULT_LABEL_LENGTH = 46
_BREAK_FACTOR = 5  # an idle period is omitted if it is this many times as long as everything else
_BREAK_PERCENT = 7.0  # the width of the break that replaces an omitted idle period
_MIN_INTERVAL_SHARE = 0.12  # the minimum relative width of an interval between two breaks
_MIN_TICK_PERCENT = 9.0  # the minimum distance between two ticks of the axis
_LETTER_PX = 7.4

# These vertical sizes must match report.css.
_PICTURE_PADDING_PX = 10
_LANE_PADDING_PX = 4
_ROW_PX = {"faults": 24, "proof": 36, "other": 20}
_TO_MIDDLE_PX = 11
"""The distance in pixels from the bottom of a row to the middle of its bars."""
_HALF_BAR_PX = 6


@dataclass(frozen=True)
class Bar:
    """The bar of an operation or a fault in a finding's picture. `left` and `width` are percentages of the picture's
    width.
    """

    left: float
    width: float
    outcome: str
    open: bool
    """Whether the operation has no known end, so that it may take effect at any later time."""
    title: str
    label: str = ""
    label_from_right: bool = False
    name: str = ""
    """The name of the bar's transaction, such as `T1`, by which dependency arrows refer to it. Empty for other bars."""


@dataclass(frozen=True)
class Lane:
    """A horizontal band of a finding's picture, for one client or for all faults. It has several rows if labels would
    overlap.
    """

    label: str
    kind: str
    """The type of lane: `faults`, `proof` (a client with operations of the finding) or `other` (any other client)."""
    rows: list[list[Bar]]


@dataclass(frozen=True)
class Band:
    """The shaded background that marks the duration of a fault in a finding's picture."""

    left: float
    width: float
    title: str


@dataclass(frozen=True)
class Gap:
    """An idle period that is omitted from the time axis. The label gives its duration."""

    left: float
    width: float
    label: str


@dataclass(frozen=True)
class DependencyArrow:
    """An arrow from a transaction to another transaction that must follow it.

    The arrow starts at (`left`, `top`) and ends at (`right`, `bottom`). Horizontal positions are percentages of the
    picture's width, and vertical positions are pixels.
    """

    left: float
    top: float
    right: float
    bottom: float
    title: str


@dataclass(frozen=True)
class Picture:
    """The layout of a finding's picture. Each tick is a position on the time axis together with its label."""

    lanes: list[Lane]
    bands: list[Band]
    gaps: list[Gap]
    ticks: list[tuple[float, str]]
    arrows: list[DependencyArrow]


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
) -> list[FindingView]:
    """Prepare the findings of all checkers for display, each with a picture of its operations.

    For context, a picture also shows the `faults` and the `operations` on the finding's key that overlap its time axis.
    If `allowed` is set, return the anomalies that the isolation level allows instead of the violations.
    """
    findings = [(check, finding) for check in checks for finding in (check.allowed if allowed else check.findings)]
    return [
        _view(number, plain_text(check.checker, 60), finding, operations, faults, end)
        for number, (check, finding) in enumerate(findings)
    ]


def _view(
    number: int,
    checker: str,
    finding: Finding,
    operations: Sequence[DisplayedOperation],
    faults: Sequence[RecordedInjection],
    end: int,
) -> FindingView:
    proof = [operation_of_finding(operation) for operation in finding.operations]
    prefix_end = finding.prefix_end
    times = [operation.call for operation in proof]
    times += [operation.returned for operation in proof if operation.returned is not None]
    began = min(times, default=0 if prefix_end is None else prefix_end)
    ended = max(times, default=end if prefix_end is None else prefix_end)
    key_text = None if finding.key is None else plain_text(finding.key, 200)
    same_key = [operation for operation in operations if operation.key == key_text]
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
    )


def render_picture(
    proof: Sequence[DisplayedOperation], same_key: Sequence[DisplayedOperation], faults: Sequence[RecordedInjection]
) -> Picture:
    """Lay out the picture of a finding.

    The operations in `proof` get labeled bars, and determine the time axis. The operations in `same_key` get gray bars
    if they overlap the visible part of the axis.
    """
    axis = _TimeAxis(proof)
    proving = {(operation.process, operation.call) for operation in proof}
    others = [
        operation
        for operation in same_key
        if (operation.process, operation.call) not in proving and axis.shows(operation.call, _certain_end(operation))
    ][:_MAX_OTHER_OPERATIONS]
    # Include faults that occurred during an omitted idle period, because they are often the cause.
    shown = [
        fault for fault in faults if fault.began < axis.ended and (fault.ended is None or fault.ended > axis.began)
    ]
    bands = [Band(*axis.span(fault.began, fault.ended), _fault_label(fault)) for fault in shown[:_MAX_FAULTS]]
    title = "faults" if len(bands) == len(shown) else f"{len(bands)} of {len(shown)} faults"
    lanes = [Lane(title, "faults", _rows(_fault_bar(band) for band in bands))] if bands else []
    processes = list(dict.fromkeys(operation.process for operation in proof))
    for process in processes:
        rows = _rows(_bar(axis, operation, operation.label) for operation in _operations_of(process, proof))
        rows[0][:0] = [_bar(axis, operation) for operation in _operations_of(process, others)]
        lanes.append(Lane(f"process {process}", "proof", rows))
    other_processes = sorted({operation.process for operation in others} - set(processes), key=replica_order)
    lanes += [
        Lane(f"process {process}", "other", [[_bar(axis, operation) for operation in _operations_of(process, others)]])
        for process in other_processes[:_MAX_OTHER_LANES]
    ]
    return Picture(lanes, bands, axis.gaps(), axis.ticks(), _arrows(lanes, proof))


def _arrows(lanes: Sequence[Lane], proof: Sequence[DisplayedOperation]) -> list[DependencyArrow]:
    """Return the dependency arrows between transactions. Each attaches to its bars at a different offset, to avoid
    overlap.
    """
    bars_by_name: dict[str, tuple[Bar, float]] = {}
    """For each transaction name, its bar and the vertical position of the bar's middle."""
    top = float(_PICTURE_PADDING_PX)
    for lane in lanes:
        height = _ROW_PX[lane.kind]
        for row in lane.rows:
            top += height
            bars_by_name |= {bar.name: (bar, top - _TO_MIDDLE_PX) for bar in row if bar.name}
        top += _LANE_PADDING_PX
    pairs = [
        (operation.name, later)
        for operation in proof
        for later in operation.before
        if {operation.name, later} <= bars_by_name.keys()
    ]
    arrows = []
    for number, (name, later) in enumerate(pairs, 1):
        (source, begin), (target, end) = bars_by_name[name], bars_by_name[later]
        share = number / (len(pairs) + 1)
        left, right = source.left + share * source.width, target.left + share * target.width
        half = _HALF_BAR_PX if begin < end else -_HALF_BAR_PX if begin > end else 0
        arrows.append(
            DependencyArrow(
                round(left, 3), begin + half, round(right, 3), end - half, f"{name} must come before {later}"
            )
        )
    return arrows


def _operations_of(process: str, operations: Sequence[DisplayedOperation]) -> list[DisplayedOperation]:
    return [operation for operation in operations if operation.process == process]


def _certain_end(operation: DisplayedOperation) -> int | None:
    """Return when an operation ended, or None if its outcome is unknown and it may still take effect later."""
    return None if operation.outcome == "info" else operation.returned


def _fault_label(fault: RecordedInjection) -> str:
    return plain_text(f"#{fault.number} {fault.fault}" + (f": {fault.description}" if fault.description else ""))


def _fault_bar(band: Band) -> Bar:
    label = (
        band.title if len(band.title) <= _MAX_FAULT_LABEL_LENGTH else f"{band.title[: _MAX_FAULT_LABEL_LENGTH - 1]}…"
    )
    return Bar(band.left, band.width, "fault", False, band.title, label, _from_right(band.left, band.width, label))


class _TimeAxis:
    """Maps times in nanoseconds to horizontal positions in percent.

    The operations of a finding often take milliseconds, but lie many seconds apart. Long idle periods between them are
    therefore compressed into short breaks. The rest of the axis is linear.
    """

    def __init__(self, proof: Sequence[DisplayedOperation]) -> None:
        busy = _merge([(operation.call, _certain_end(operation) or operation.call) for operation in proof])
        groups = _merge(busy, _longest_linear_gap(busy))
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
        unit = (100 - _BREAK_PERCENT * len(self.breaks)) / sum(shares)
        times: list[float] = []
        positions: list[float] = []
        position = 0.0
        for (began, ended), share in zip(self.intervals, shares, strict=True):
            times += [began, ended]
            positions += [position, position + share * unit]
            position += share * unit + _BREAK_PERCENT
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

    def span(self, began: int, ended: int | None) -> tuple[float, float]:
        left = self.percent(began)
        return left, round((100.0 if ended is None else self.percent(ended)) - left, 3)

    def gaps(self) -> list[Gap]:
        """Return the breaks in the axis, each labeled with the omitted duration."""
        return [
            Gap(
                self.percent(began),
                round(self.percent(ended) - self.percent(began), 3),
                format_seconds((ended - began) / 1e9),
            )
            for began, ended in self.breaks
        ]

    def ticks(self) -> list[tuple[float, str]]:
        """Return the position and label of each tick. Ticks lie at round times, and far enough apart to be readable."""
        step = _round_step(sum(ended - began for began, ended in self.intervals) / 6)
        decimals = next(digits for digits in range(10) if step * 10**digits % 10**9 == 0)
        ticks: list[tuple[float, str]] = []
        for began, ended in self.intervals:
            times = range(max(0, -(-int(began) // step) * step), int(ended) + 1, step)
            for time in times or [int((began + ended) / 2)]:
                position = self.percent(time)
                if not ticks or position - ticks[-1][0] > _MIN_TICK_PERCENT:
                    ticks.append((position, f"{time / 1e9:.{max(decimals, 0 if times else 3)}f} s"))
        return ticks


def _merge(spans: Sequence[tuple[float, float]], gap: float = 0) -> list[tuple[float, float]]:
    """Sort time spans, and merge spans that are at most `gap` apart."""
    merged: list[tuple[float, float]] = []
    for began, ended in sorted(spans):
        if merged and began - merged[-1][1] <= gap:
            merged[-1] = (merged[-1][0], max(merged[-1][1], ended))
        else:
            merged.append((began, ended))
    return merged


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
    size = 1
    while True:
        for factor in (1, 2, 5):
            if size * factor >= minimum:
                return size * factor
        size *= 10


def _bar(axis: _TimeAxis, operation: DisplayedOperation, label: str = "") -> Bar:
    left, width = axis.span(operation.call, _certain_end(operation))
    duration = format_duration(operation.call, operation.returned)
    title = (
        f"process {operation.process}: {operation.label} on {operation.replica or '?'}, {OUTCOME_NAMES[operation.outcome]}, "
        f"{format_time(operation.call)} to {format_time(operation.returned)} ({duration})"
    )
    is_open, name = _certain_end(operation) is None, operation.name if label else ""
    return Bar(left, width, operation.outcome, is_open, title, label, _from_right(left, width, label), name)


def _label_width(label: str) -> float:
    """Return the width of a label as a percentage of the picture's minimum width."""
    return len(label) * _LETTER_PX / _MIN_WIDTH_PX * 100


def _from_right(left: float, width: float, label: str) -> bool:
    """Return whether to align a label with the right end of its bar, because it would otherwise overflow the picture.

    If the label fits on neither side, it takes the side with more room.
    """
    return left + _label_width(label) > 100 and left + width > 100 - left


def _rows(bars: Iterable[Bar]) -> list[list[Bar]]:
    """Distribute bars over rows. Each bar goes into the first row where it and its label overlap nothing else."""
    rows: list[list[Bar]] = []
    taken: list[float] = []
    for bar in sorted(bars, key=lambda bar: bar.left):
        label_width, right = _label_width(bar.label), bar.left + bar.width
        first, last = (
            (min(bar.left, right - label_width), right) if bar.label_from_right else (bar.left, bar.left + label_width)
        )
        row = next((position for position, end in enumerate(taken) if first > end), len(rows))
        if row == len(rows):
            rows.append([])
            taken.append(-100.0)
        rows[row].append(bar)
        taken[row] = max(last, right)
    return rows
