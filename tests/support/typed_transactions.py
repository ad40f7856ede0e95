"""Small histories of transactions in a short notation, and their files."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from click.testing import CliRunner, Result

from rashomon.checking.history.formats import edn
from rashomon.cli.main import main


def transactions(text: str) -> list[list[list[Any]]]:
    """Parse transactions from a short notation.

    In `+x1 x=1,2 | x=`, the first transaction appends 1 to x and reads [1, 2], and the second reads an empty x. For
    registers, `x:1 x~1 y~` writes 1 to x, reads 1 from x, and finds y empty.
    """
    return [[step(word) for word in transaction.split()] for transaction in text.split("|")]


def step(word: str) -> list[Any]:
    if word[0] == "+":
        return ["append", word[1], int(word[2:])]
    if word[1] == ":":
        return ["w", word[0], int(word[2:])]
    if word[1] == "~":
        return ["r", word[0], int(word[2:]) if word[2:] else None]
    return ["r", word[0], [int(element) for element in word[2:].split(",") if element]]


def events(text: str, overlapping: bool = True) -> list[dict[str, Any]]:
    """Return a history in which either all transactions overlap, or each begins after the previous transaction has
    returned.

    The prefix `!` marks a failed transaction, and `?` marks a transaction with an unknown outcome.
    """
    calls, ends = [], []
    for process, transaction in enumerate(text.split("|")):
        mark = transaction.strip()[0]
        (steps,) = transactions(transaction.strip().lstrip("!?"))
        invoked = [[f, key, None if f == "r" else value] for f, key, value in steps]
        kind = {"!": "fail", "?": "info"}.get(mark, "ok")
        calls.append({"process": process, "type": "invoke", "f": "txn", "value": invoked})
        ends.append({"process": process, "type": kind, "f": "txn", "value": steps if kind == "ok" else invoked})
    return [*calls, *ends] if overlapping else [event for pair in zip(calls, ends, strict=True) for event in pair]


def rashomon(*arguments: str | Path) -> Result:
    return CliRunner().invoke(main, [str(argument) for argument in arguments])


SKEW = "x= +y1 | y= +x2"


def as_map(event: dict[str, Any]) -> str:
    parts = [f":{name} {f':{field}' if name in ('type', 'f') else edn.dumps(field)}" for name, field in event.items()]
    return f"{{{', '.join(parts)}}}".replace('["append"', "[:append").replace('["r"', "[:r")


def write(directory: Path, kind: str, history: list[dict[str, Any]]) -> Path:
    file = directory / f"history.{kind}"
    if kind == "edn":
        file.write_text("\n".join(map(as_map, history)))
    elif kind == "jsonl":
        file.write_text("".join(f"{json.dumps(event)}\n" for event in history))
    else:
        file.write_text(json.dumps(history, indent=1))
    return file
