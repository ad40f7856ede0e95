"""The horizontal axis of a finding's picture, which maps times to positions in percent of the picture's width."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise

from rashomon.harness.checkers.run.downtime import merge
from rashomon.harness.report.text import format_seconds

_BREAK_FACTOR = 5  # an idle period is omitted if it is this many times as long as everything else
_BREAK_PERCENT = 7.0  # the width of the break that replaces an omitted idle period
_ALL_BREAKS_PERCENT = 42.0  # the maximum width of all breaks together
_MIN_INTERVAL_SHARE = 0.12  # the minimum relative width of an interval between two breaks

# The smallest width of the axis in each of the two layouts of proof.css, and the width of a character of its labels.
_NARROW_AXIS_PX = 230
_WIDE_AXIS_PX = 540
_LETTER_PX = 7.2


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
        self.intervals, self.breaks = [(self.began, self.ended)], []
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
    size = 1
    while True:
        for factor in (1, 2, 5):
            if size * factor >= minimum:
                return size * factor
        size *= 10
