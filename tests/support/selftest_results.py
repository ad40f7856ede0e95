"""The stored results of the self-test, whose failing seeds the tests repeat.

    python -m tests.support.selftest_results results/selftest/<directory>/selftest.json

This command merges new results into tests/support/selftest.json. A partial self-test (`--system`, `--bug`, `--only`) replaces
only its own rows.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from rashomon.common.errors import BadInput
from rashomon.common.files import write_atomically
from rashomon.simulation.selftest.cases import cases
from rashomon.simulation.selftest.table import SelftestRow, as_json_text, read

TABLE = Path(__file__).resolve().with_name("selftest.json")


def merge_rows(stored: Sequence[SelftestRow], new: Sequence[SelftestRow]) -> tuple[SelftestRow, ...]:
    """Return a row for each current case of the self-test, in order. A new row replaces the stored row of its case."""
    rows = {(row.sort, row.title): row for row in [*stored, *new]}
    names = [(case.sort, case.title) for case in cases()]
    return tuple(_shorten(rows[name]) for name in names if name in rows)


def _shorten(row: SelftestRow) -> SelftestRow:
    """Remove the details of the findings from a row. The tests need only the names of the checkers."""
    checkers = tuple(dict.fromkeys(kind.partition(":")[0] for kind in row.by))
    return replace(row, by=checkers, sentence=None, mattered=None, folder=None)


def main(arguments: Sequence[str]) -> int:
    try:
        for argument in arguments:
            new = read(Path(argument))
            stored = read(TABLE).rows if TABLE.exists() else ()
            write_atomically(TABLE, as_json_text(replace(new, rows=merge_rows(stored, new.rows))))
    except BadInput as error:
        print(error, file=sys.stderr)
        return error.exit_code
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
