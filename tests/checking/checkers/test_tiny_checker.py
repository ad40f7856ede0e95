"""Tests the tiny checker that verifies protocols in tests."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.tiny_checker import NEVER, ClientOperation, unexplained_keys

pytestmark = pytest.mark.slow


def op(f: str, value: Any, result: Any, call: int, end: int, type: Any = "ok") -> ClientOperation:
    return ClientOperation("c", f, "x", value, call, NEVER if type == "info" else end, type, result)


WRITE_1 = op("write", 1, None, 0, 1)
MAYBE_1 = op("write", 1, None, 0, 1, "info")


@pytest.mark.parametrize(
    ("name", "operations", "fits"),
    [
        ("nothing", [], True),
        ("a read of what was written", [WRITE_1, op("read", None, 1, 2, 3)], True),
        ("a stale read", [WRITE_1, op("read", None, None, 2, 3)], False),
        ("the previous value during a write", [op("write", 1, None, 0, 5), op("read", None, None, 1, 2)], True),
        ("new, then old", [op("write", 1, None, 0, 9), op("read", None, 1, 1, 2), op("read", None, None, 3, 4)], False),
        ("a value from nowhere", [op("read", None, 7, 0, 1)], False),
        ("a failed write that is read", [op("write", 1, None, 0, 1, "fail"), op("read", None, 1, 2, 3)], False),
        ("an unknown write that is read", [MAYBE_1, op("read", None, 1, 8, 9)], True),
        ("an unknown write that is not read", [MAYBE_1, op("read", None, None, 8, 9)], True),
        ("an unknown write, read and gone", [MAYBE_1, op("read", None, 1, 4, 5), op("read", None, None, 6, 7)], False),
        ("two cas from one value", [WRITE_1, op("cas", [1, 2], True, 2, 3), op("cas", [1, 3], True, 4, 5)], False),
        ("a cas that says rightly no", [WRITE_1, op("cas", [2, 3], False, 2, 3), op("read", None, 1, 4, 5)], True),
        ("a cas that says wrongly no", [WRITE_1, op("cas", [1, 3], False, 2, 3)], False),
    ],
)  # fmt: skip
def test_the_tiny_checker_recognizes_linearizable_histories(
    name: str, operations: list[ClientOperation], fits: bool
) -> None:
    assert unexplained_keys(operations) == ([] if fits else ["x"]), name
