"""`rashomon cost`: measures the cost of a write and a read in each protocol, within a data center and across an ocean."""

from __future__ import annotations

from collections.abc import Sequence
from html import escape
from pathlib import Path
from typing import NamedTuple

import click
from rich.table import Table
from rich.text import Text

from rashomon.cli.options import Duration, results_option, systems_option
from rashomon.cli.output.terminal import LiveDisplay, console, plain_table, print_indented, print_plain
from rashomon.common.errors import BadInput, RunFailed
from rashomon.common.files import write_atomically
from rashomon.harness.campaign.check_traits import check_protocol
from rashomon.harness.spec.run import TRANSATLANTIC_DELAY_MS
from rashomon.node.protocols import PROTOCOLS
from rashomon.studies.cost import (
    FUNCTIONS,
    NEAR_MS,
    MeasuredLatency,
    Variant,
    measure_cost,
    measure_latency,
    variants_of,
)

_COLORS = {"write": "#2563eb", "read": "#d97706"}
_NAME_WIDTH, _BAR_WIDTH, _LABEL_WIDTH, _ROW_HEIGHT, _TOP = 270, 330, 130, 34, 36  # pixels
_TIMER_NOTE = "* The figure depends on a timer of the protocol, and was measured with the timer's default setting."


class Figures(NamedTuple):
    """The measured cost of one operation. A latency is None if the operation did not succeed."""

    round_trips: float
    messages: int
    near_ms: float | None
    ocean_ms: float | None
    timer_dependent: frozenset[str] = frozenset()
    """The names of the fields whose values depend on a timer of the protocol, and not only on message delays."""

    def format(self, field: str) -> str:
        """Format a field's value. An asterisk marks a value that depends on a timer, and a dash stands for None."""
        figure = getattr(self, field)
        return "-" if figure is None else f"{round(figure, 2):g}{'*' if field in self.timer_dependent else ''}"


_TITLE_BY_FIELD = {
    "round_trips": "{}:\nround\ntrips",
    "messages": "messages",
    "near_ms": "near\nms",
    "ocean_ms": "ocean\nms",
}


Rows = dict[str, dict[str, Figures]]
"""The measured costs, indexed by protocol and then by operation (`write` or `read`)."""


@click.command("cost")
@systems_option("The protocols to measure. Default: all protocols.")
@click.option("--replicas", type=click.IntRange(2, 9), default=3, show_default=True, metavar="N",
              help="The number of replicas in the cluster.")  # fmt: skip
@click.option("--ocean-ms", type=Duration("milliseconds", maximum=500), default=TRANSATLANTIC_DELAY_MS, show_default=True,
              metavar="MS",
              help="The one-way latency between replicas that are an ocean apart.")  # fmt: skip
@results_option
def cost_command(systems: tuple[str, ...], replicas: int, ocean_ms: float, results: Path) -> None:
    """Measure the round trips, messages and latency of a write and a read in each protocol.

    Latency is measured twice: with all replicas in one data center, and with the replicas an ocean apart. The clusters
    are simulated, with no faults and no disk latency. Each protocol's timers are slowed down to suit the distance, so
    that no timeout expires. An asterisk marks a figure that depends on a timer nevertheless.

    The command prints a table, and writes a chart to cost.svg in the results directory.

    Examples:

    \b
    rashomon cost
    rashomon cost --systems two-phase-commit,paxos,raft --replicas 5 --ocean-ms 75
    """
    if ocean_ms < NEAR_MS:
        raise BadInput(
            f"--ocean-ms {ocean_ms:g} is less than the latency within a data center: use at least {NEAR_MS:g}"
        )
    names = list(systems or PROTOCOLS)
    for name in names:
        check_protocol(name, "--systems")
    out = console(log_columns=120)
    variants = variants_of(names)
    legend = (
        f"The table shows how many messages the {replicas} replicas exchange for one operation, and how many round trips "
        f"between replicas the client must wait for. A message takes {NEAR_MS:g} ms in the `near` columns and {ocean_ms:g} ms "
        "in the `ocean` columns. The client is next to the replica that it contacts. Timeouts are scaled to suit the distance."
    )
    print_indented(out, legend, "")
    rows: Rows = {}

    def progress() -> str:
        return f"measured {len(rows)} of {len(variants)}"

    with LiveDisplay(out, lambda: Text(progress()), line=progress) as display:
        for variant in variants:
            rows[str(variant)] = {function: measure(variant, function, replicas, ocean_ms) for function in FUNCTIONS}
            display.update()
    out.print(_table(rows))
    measured = [figures for row in rows.values() for figures in row.values()]
    if any(figures.timer_dependent for figures in measured):
        out.print(_TIMER_NOTE)
    if any(None in figures for figures in measured):
        out.print("A dash means that the operation depends on a timer, and did not succeed with its default setting.")
    results.mkdir(parents=True, exist_ok=True)
    picture = write_atomically(results / "cost.svg", render_chart(rows, f"{replicas} replicas, {ocean_ms:g} ms apart"))
    print_plain(out, f"In a browser: {picture}")


def measure(variant: Variant, function: str, replicas: int, ocean_ms: float) -> Figures:
    """Measure all figures of a write or read."""

    def latency(between_ms: float) -> MeasuredLatency | None:
        try:
            return measure_latency(variant, function, replicas, between_ms)
        except RunFailed:
            return None

    cost = measure_cost(variant, function, replicas)
    near = latency(NEAR_MS)
    ocean = latency(ocean_ms)
    depends_on_timer = {
        "round_trips": cost.delays_depend_on_timer,
        "messages": cost.messages_depend_on_timer,
        "near_ms": near is not None and near.depends_on_timer,
        "ocean_ms": ocean is not None and ocean.depends_on_timer,
    }
    return Figures(
        cost.round_trips,
        cost.total,
        near.milliseconds if near else None,
        ocean.milliseconds if ocean else None,
        frozenset(field for field, depends in depends_on_timer.items() if depends),
    )


def _table(rows: Rows) -> Table:
    table = plain_table("protocol")
    for function in FUNCTIONS:
        for title in _TITLE_BY_FIELD.values():
            table.add_column(title.format(function), justify="right", no_wrap=True)
    for name, row in rows.items():
        table.add_row(Text(name), *(row[function].format(field) for function in FUNCTIONS for field in _TITLE_BY_FIELD))
    return table


def render_chart(rows: Rows, setting: str) -> str:
    """Return an SVG bar chart of each protocol's write and read latency across the ocean."""
    longest_ms = max(figures.ocean_ms or NEAR_MS for row in rows.values() for figures in row.values())
    parts = [f'<text x="10" y="22" font-weight="bold">Latency seen by the client, in milliseconds: {setting}</text>']
    for row_index, (name, row) in enumerate(rows.items()):
        top = _TOP + row_index * _ROW_HEIGHT
        parts.append(f'<text x="{_NAME_WIDTH - 10}" y="{top + 17}" text-anchor="end">{escape(name)}</text>')
        for bar_index, (function, figures) in enumerate(row.items()):
            parts += _bar(function, figures, longest_ms, top + 14 * bar_index)
    width, height = _NAME_WIDTH + _BAR_WIDTH + _LABEL_WIDTH, _TOP + len(rows) * _ROW_HEIGHT
    if any("ocean_ms" in figures.timer_dependent for row in rows.values() for figures in row.values()):
        parts.append(f'<text x="10" y="{height + 12}" font-size="11">{_TIMER_NOTE}</text>')
        height += 22
    head = f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" font-size="13">'
    return "\n".join([head, '<rect width="100%" height="100%" fill="white"/>', *parts, "</svg>", ""])


def _bar(function: str, figures: Figures, longest_ms: float, top: int) -> Sequence[str]:
    length = round((figures.ocean_ms or 0) / longest_ms * _BAR_WIDTH, 1)
    label = f"{function} {figures.format('ocean_ms')}"
    return (
        f'<rect x="{_NAME_WIDTH}" y="{top}" width="{length}" height="12" fill="{_COLORS[function]}"/>',
        f'<text x="{_NAME_WIDTH + length + 5:.1f}" y="{top + 10}" font-size="11">{label}</text>',
    )
