"""Builds the consistency report of some runs."""

from __future__ import annotations

from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.diagnosis.consistency import TableBuilder
from rashomon.harness.outcome import ExecutedRun, Tally


def tally_of(*verdicts):
    return Tally.of("store", Expectation(), (ExecutedRun("run", verdict, "") for verdict in verdicts))


def table_of(*runs, **options):
    """Return the report on some `RunGuarantees`. The runs with damage are violations, and the others are valid."""
    builder = TableBuilder("store", **options)
    verdicts = ["violation" if run.damage else "valid" for run in runs]
    for number, (verdict, run) in enumerate(zip(verdicts, runs, strict=True)):
        builder.add_run(verdict, run, f"run {number}")
    return builder.build(tally_of(*verdicts))


def cell_of(table, kind, guarantee="writes are kept"):
    return next(cell for row in table.rows for cell in row.cells if (row.guarantee, cell.faults) == (guarantee, kind))
