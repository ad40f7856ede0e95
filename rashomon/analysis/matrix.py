"""Joins the consistency reports of a search's systems into one table, in which their cells stand next to each other."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from rashomon.harness.checkers.guarantees import severity_rank
from rashomon.harness.diagnosis.consistency import Cell, ConsistencyTable
from rashomon.harness.diagnosis.fault_kinds import in_order

OPEN_STATES = ("unknown", "not tested")


class MatrixRow(NamedTuple):
    """One kind of fault. For each system, `cells` has a cell for each guarantee, or None if it has no such cell."""

    kind: str
    cells: list[list[Cell | None]]

    @property
    def is_untested(self) -> bool:
        return all(cell is None or cell.state == "not tested" for cells in self.cells for cell in cells)

    def differs(self, column: int) -> bool:
        """Return whether the systems have different results. A cell that was not tested is no result."""
        cells = (cells[column] for cells in self.cells)
        return len({cell.state for cell in cells if cell and cell.state not in OPEN_STATES}) > 1


@dataclass(frozen=True)
class Matrix:
    tables: Sequence[ConsistencyTable]

    @property
    def guarantees(self) -> list[str]:
        names = {row.guarantee for table in self.tables for row in table.rows}
        return sorted(names, key=lambda name: (severity_rank(name), name))

    @property
    def states(self) -> set[str]:
        return {cell.state for table in self.tables for row in table.rows for cell in row.cells}

    @property
    def rows(self) -> list[MatrixRow]:
        by_place = [
            {(row.guarantee, cell.faults): cell for row in table.rows for cell in row.cells} for table in self.tables
        ]
        return [
            MatrixRow(kind, [[cells.get((name, kind)) for name in self.guarantees] for cells in by_place])
            for kind in in_order(kind for table in self.tables for kind in table.columns)
        ]

    @property
    def differences(self) -> dict[str, list[str]]:
        """For each guarantee, the kinds of fault under which the systems differ."""
        rows = self.rows
        kinds = {name: [row.kind for row in rows if row.differs(column)] for column, name in enumerate(self.guarantees)}
        return {name: differing for name, differing in kinds.items() if differing}
