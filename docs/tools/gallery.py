"""Writes docs/gallery.md: what each protocol promises and costs, and which seeded bugs the last self-test found.

    python -m docs.tools.gallery                                            from the protocols and docs/gallery.json
    python -m docs.tools.gallery results/selftest/<folder>/selftest.json    the same, with the rows of this self-test

docs/gallery.json has the results of the last self-test. Those of a part (`--system`, `--bug`, `--only`) replace the rows of
this part. A row has a size only if it was run with `--shrink`.
"""

from __future__ import annotations

import functools
import sys
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from rashomon.harness.checkers.invariants import SIMULATION_CHECKERS
from rashomon.harness.errors import BadInput
from rashomon.harness.explore.selftest.cases import cases
from rashomon.harness.explore.selftest.table import (
    FOUND,
    SelftestRow,
    SelftestSummary,
    as_json_text,
    markdown_table,
    read,
    summarize,
)
from rashomon.harness.files import write_atomically
from rashomon.harness.studies.cost import FUNCTIONS, Variant, formula, measure_cost, variants_of
from rashomon.node.protocols import PROTOCOLS

DOCS = Path(__file__).resolve().parents[1]
PAGE, TABLE = DOCS / "gallery.md", DOCS / "gallery.json"

PROTOCOLS_SECTION = """\
# The shipped protocols

A name leads to the protocol's file, with the idea, the messages, what it survives, where it fails, and the sources.
`rashomon list systems` prints the options. `rashomon run raft` and the like show what a protocol promises, and where it fails.
"""

COST = """\
The costs are the messages between n replicas, without heartbeats; and the message delays from the client's request to its
answer, these two included. They are measured without faults; [`rashomon cost`](wide-area.md) adds milliseconds. A write to
`quorum` asks for the newest version first, and goes through the replica that numbers it.

A new primary doesn't wait until all clients have signed off on their open operations. It has the last request of each
client with its result, so a client just sends its request again. The bug `no-idempotence` shows what happens without both.

Two campaigns play small protocols of [`node/examples/`](../node/examples). `rashomon run consensus` builds total order
multicast from single-decree Paxos, and consensus from total order. `rashomon run one-value` stops two bad approaches to
choosing a value: one acceptor, and acceptors that keep the first value.
"""

RESULTS = """\
`rashomon selftest` on {date}: {summary}, in {minutes:.0f} minutes of one processor.{shrunk}
Most [seeded bugs](bugs.md) were found in the first run, the others in the one whose number is behind them.
A † marks those for which the search had a [hint](bugs.md#hints).
"""


def page(summary: SelftestSummary) -> str:
    """The whole page, as Markdown."""
    results = RESULTS.format(
        date=summary.started[:10],
        summary=summarize(summary.rows),
        minutes=summary.processor_seconds / 60,
        shrunk=_describe_sizes(summary),
    )
    parts = [
        PROTOCOLS_SECTION,
        f"{_protocol_table()}\n",
        COST,
        "## The last self-test\n",
        textwrap.fill(results, 120, break_on_hyphens=False) + "\n",
        _result_table(summary.rows),
    ]
    return "\n".join(parts) + "\n"


@functools.cache
def _protocol_table() -> str:
    columns = ("protocol", "promises to be", "goes on without", "a write costs", "a read")
    rows, names = [], set()
    for variant in variants_of(PROTOCOLS.paths):
        name = variant.protocol
        protocol = PROTOCOLS[name]
        file = f"{protocol.__module__.removeprefix('rashomon.').replace('.', '/')}.py"
        promise = ("", "") if name in names else (protocol.consistency, protocol.tolerates.removesuffix(" replicas"))
        rows.append((f"[`{variant}`](../{file})", *promise, *(_cost(variant, function) for function in FUNCTIONS)))
        names.add(name)
    return markdown_table(columns, rows)


def _cost(variant: Variant, function: str) -> str:
    costs = {replicas: measure_cost(variant, function, replicas) for replicas in (3, 5)}
    return f"{formula(costs)}, {costs[3].delays}"


def _describe_sizes(summary: SelftestSummary) -> str:
    if summary.interrupted:
        return " It was interrupted, so this is what it had found by then."
    shrunk = sorted(row.operations for row in summary.rows if row.operations is not None)
    if not shrunk:
        return ""
    most, median = shrunk[len(shrunk) * 9 // 10], shrunk[len(shrunk) // 2]
    return f" Of {len(shrunk)} runs that were shrunk, half have {median} operations or less, nine of ten {most}."


def _result_table(rows: Iterable[SelftestRow]) -> str:
    """One row for each protocol."""
    columns = ("protocol", "clients saw", "only invariants showed", "its promise ends with", "correct runs")
    by_protocol: dict[str, list[SelftestRow]] = {}
    for row in rows:
        by_protocol.setdefault(row.protocol, []).append(row)
    return markdown_table(
        columns, [(f"`{name}`", *_cells(by_protocol[name])) for name in PROTOCOLS if name in by_protocol]
    )


def _cells(rows: Sequence[SelftestRow]) -> Iterator[str]:
    bugs = [row for row in rows if row.sort == "bug"]
    inside = [row for row in bugs if row.by and row.by[0] in SIMULATION_CHECKERS]
    yield ", ".join(_bug(row) for row in bugs if row not in inside)
    yield ", ".join(_bug(row) for row in inside)
    yield "; ".join(_limit(row) for row in rows if row.sort == "limit")
    correct = [row for row in rows if not row.expects_finding]
    problems = [f"; **{row.title}: {row.outcome}**" for row in correct if row.outcome != "no false alarm"]
    yield f"{sum(row.runs for row in correct):,}" + "".join(problems)


def _bug(row: SelftestRow) -> str:
    runs = f" {row.runs:,}" if row.runs > 1 else ""
    return f"`{row.name}`{runs}{_marks(row)}"


def _limit(row: SelftestRow) -> str:
    options = row.form.removeprefix(row.protocol)
    return row.name + (f" `{options}`" if options else "") + _marks(row)


def _marks(row: SelftestRow) -> str:
    return (" †" if row.hinted else "") + ("" if row.outcome == FOUND else f" (**{row.outcome}**)")


def merge_rows(kept: Sequence[SelftestRow], new: Sequence[SelftestRow]) -> tuple[SelftestRow, ...]:
    """The rows of all present cases, in their order, with what the page shows. New rows replace kept ones."""
    rows = {(row.sort, row.title): row for row in [*kept, *new]}
    names = [(case.sort, case.title) for case in cases()]
    return tuple(_shorten(rows[name]) for name in names if name in rows)


def _shorten(row: SelftestRow) -> SelftestRow:
    """The row without the names and sentences of its findings, which say more than a table needs."""
    checkers = tuple(dict.fromkeys(kind.partition(":")[0] for kind in row.by))
    return replace(row, by=checkers, sentence=None, mattered=None, folder=None)


def main(arguments: Sequence[str]) -> int:
    try:
        for argument in arguments:
            new = read(Path(argument))
            kept = read(TABLE).rows if TABLE.exists() else ()
            write_atomically(TABLE, as_json_text(replace(new, rows=merge_rows(kept, new.rows))))
        write_atomically(PAGE, page(read(TABLE)))
    except BadInput as error:
        print(f"gallery: {error}", file=sys.stderr)
        return error.exit_code
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
