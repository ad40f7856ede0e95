"""Terminal tables never split or truncate a word, at any width."""

from __future__ import annotations

from io import StringIO

import pytest
from rich.console import Console
from rich.text import Text

from rashomon.cli.output.terminal import plain_table, verdict_cell

HEADINGS = ["case", "repeatable read", "faults verified"]
ROWS = [
    ["primary-backup(replication=async), register, seed 1", "prevented", "7 of 7"],
    ["raft", "possible with serializable reads", "none injected"],
]


def render(width: int, expand: bool = False) -> str:
    table = plain_table(expand=expand)
    table.add_column(HEADINGS[0], overflow="fold", ratio=1)
    table.add_column(HEADINGS[1], max_width=6)
    table.add_column(HEADINGS[2], no_wrap=True)
    for row in ROWS:
        table.add_row(*row)
    output = StringIO()
    Console(file=output, width=width).print(table)
    return output.getvalue()


@pytest.mark.long
@pytest.mark.parametrize("expand", [False, True])
def test_every_word_is_printed_whole_at_every_width(expand: bool) -> None:
    words = {word for row in (HEADINGS, *ROWS) for cell in row for word in cell.split()}
    for width in range(max(map(len, words)), 130):
        output = render(width, expand)
        assert {word.removesuffix(":") for word in output.split()} == words, output
        assert max(map(len, output.splitlines())) <= width


def test_rows_become_blocks_if_the_columns_do_not_fit() -> None:
    assert render(45).endswith(
        "\n\ncase: raft\nrepeatable read: possible with serializable \nreads\nfaults verified: none injected\n"
    )


@pytest.mark.parametrize(
    ("verdict", "as_expected", "expectation", "cell"),
    [
        ("valid", True, "valid", "valid"),
        ("violation", True, "lost write", "violation (expected)"),
        ("violation", False, "valid", "violation (expected: valid)"),
        ("valid", False, "lost write", "valid (expected: lost write)"),
    ],
)
def test_an_unexpected_verdict_names_the_expected_one(
    verdict: str, as_expected: bool, expectation: str, cell: str
) -> None:
    assert Text.from_markup(verdict_cell(verdict, as_expected, f"expected: {expectation}")).plain == cell
