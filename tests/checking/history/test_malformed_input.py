"""Histories that can't be checked as they are: the error says where and why, and there is no verdict."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import BadInput, check


def error_of(directory: Path, rows: list[dict[str, Any]], model: str, **options: Any) -> str:
    path = directory / "history.jsonl"
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))
    with pytest.raises(BadInput) as caught:
        check(path, model, **options)
    return str(caught.value).replace(f"{directory}/", "")


def committed(process: int, *steps: list[Any]) -> list[dict[str, Any]]:
    return [{"type": kind, "process": process, "f": "txn", "value": steps} for kind in ("invoke", "ok")]


@pytest.mark.slow
def test_a_version_that_is_not_an_integer(tmp_path: Path) -> None:
    assert error_of(tmp_path, committed(0, ["w", "x", 1, 1.5]), "serializable") == snapshot(
        'history.jsonl:2: the version in the step ["w", "x", 1, 1.5] is not an integer'
    )


def test_a_value_with_two_versions(tmp_path: Path) -> None:
    rows = [*committed(0, ["w", "x", 1, 1]), *committed(1, ["r", "x", 1, 2])]
    assert error_of(tmp_path, rows, "serializable") == snapshot(
        'the history cannot be checked: the value 1 of "x" has the versions 1 and 2'
    )


def test_nil_is_unknown_only_in_the_formats_of_jepsen(tmp_path: Path) -> None:
    rows = [{"process": 0, "f": "write", "value": 1, "call": 0, "return": 1}]
    assert error_of(tmp_path, rows, "register", nil_is_unknown=True) == snapshot(
        "history.jsonl: --nil-is-unknown applies only to Jepsen's formats, but this file is jsonl"
    )
