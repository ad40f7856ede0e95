"""Renders availability estimates as an SVG chart, with each protocol's number of nines and the causes of its outages."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from html import escape

from rashomon.studies.availability.estimate import Estimate
from rashomon.studies.availability.outages import CAUSES

_COLORS = dict(zip(CAUSES, ("#0072b2", "#e69f00", "#009e73", "#d55e00", "#999999"), strict=True))
_NINES_X, _NINES_WIDTH, _CAUSES_X, _CAUSES_WIDTH, _WIDTH = 170, 360, 560, 330, 990
_TOP, _ROW, _BAR = 100, 26, 14
_HALF_MTTR, _DOUBLE_MTTF = "white", "#222"  # the colors of the dots


def format_seconds(seconds: float) -> str:
    """Format a number of seconds with a precision that suits its size, such as `2,190`, `27`, `0.85` or `<0.01`."""
    if 0 < seconds < 0.01:
        return "<0.01"
    return f"{seconds:,.0f}" if seconds >= 10 or not seconds else f"{seconds:.{1 if seconds >= 1 else 2}f}"


def is_chart(content: bytes) -> bool:
    """Return whether `render_svg` has produced the content of a file."""
    return "\n".join(_legend()).encode() in content


def render_svg(title: str, estimates: Sequence[Estimate]) -> str:
    """Return the source of an SVG chart that shows the availability estimates."""
    bottom = _TOP + _ROW * len(estimates)
    all_nines = (nines for estimate in estimates for nines in _all_nines(estimate) if nines is not None)
    max_nines = math.ceil(max(all_nines, default=0.0)) + 1
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{_WIDTH}" height="{bottom + 32}" '
        f'viewBox="0 0 {_WIDTH} {bottom + 32}" font-family="DejaVu Sans, Verdana, sans-serif" font-size="12">',
        f"<title>{escape(title)}</title>",
        _rectangle(0, 0, _WIDTH, bottom + 32, "white"),
        _text(16, 26, title, 'font-size="15" font-weight="bold"'),
        *_legend(),
    ]
    for nines in range(0, max_nines + 1, math.ceil(max_nines / 16)):
        x = _NINES_X + _NINES_WIDTH * nines / max_nines
        parts += [_rectangle(x, _TOP - 4, 1, bottom - _TOP + 4, "#e4e4e4")]
        parts += [_text(x, bottom + 16, str(nines), 'text-anchor="middle"')]
    for number, estimate in enumerate(estimates):
        parts += _row(estimate, _TOP + _ROW * number + 4, _NINES_WIDTH / max_nines)
    return "\n".join([*parts, "</svg>\n"])


def _all_nines(estimate: Estimate) -> tuple[float | None, ...]:
    return estimate.nines, estimate.nines_with_half_mttr, estimate.nines_with_double_mttf


def _legend() -> Iterator[str]:
    yield _text(_NINES_X, 58, "nines", 'font-weight="bold"')
    yield _dot(_NINES_X + 4, 74, _HALF_MTTR) + _text(_NINES_X + 14, 78, "with half the MTTR")
    yield _dot(_NINES_X + 154, 74, _DOUBLE_MTTF) + _text(_NINES_X + 164, 78, "with twice the MTTF")
    yield _text(_CAUSES_X, 58, "downtime in seconds per year, by cause", 'font-weight="bold"')
    x = _CAUSES_X
    for cause, color in _COLORS.items():
        yield _rectangle(x, 68, 11, 11, color) + _text(x + 15, 78, cause)
        x += 30 + 7 * len(cause)


def _row(estimate: Estimate, y: float, pixels_per_nine: float) -> Iterator[str]:
    name = estimate.title if len(estimate.title) <= 22 else f"…{estimate.title[-21:]}"
    yield _text(_NINES_X - 8, y + 11, name, 'text-anchor="end"')
    if estimate.nines is None:
        yield _text(_NINES_X + 4, y + 11, "no outage seen")
        return
    yield _rectangle(_NINES_X, y, estimate.nines * pixels_per_nine, _BAR, "#c5d3df")
    yield _text(_NINES_X + 4, y + 11, f"{estimate.nines:.1f}")
    for fill, nines, offset in zip((_HALF_MTTR, _DOUBLE_MTTF), _all_nines(estimate)[1:], (2, _BAR - 2), strict=True):
        if nines is not None:
            yield _dot(_NINES_X + nines * pixels_per_nine, y + offset, fill)
    x = float(_CAUSES_X)
    for cause, seconds in estimate.seconds_a_year.items():
        width = _CAUSES_WIDTH * seconds / estimate.total_seconds
        if width >= 0.1:
            yield _rectangle(x, y, width, _BAR, _COLORS[cause])
        x += width
    yield _text(_WIDTH - 12, y + 11, f"{format_seconds(estimate.total_seconds)} s", 'text-anchor="end"')


def _dot(x: float, y: float, fill: str) -> str:
    return f'<circle cx="{x:.1f}" cy="{y:.1f}" r="3.5" fill="{fill}" stroke="#222"/>'


def _rectangle(x: float, y: float, width: float, height: float, color: str) -> str:
    return f'<rect x="{x:.1f}" y="{y:.1f}" width="{width:.1f}" height="{height:.1f}" fill="{color}"/>'


def _text(x: float, y: float, text: str, attributes: str = "") -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" fill="#222" {attributes}>{escape(text)}</text>'
