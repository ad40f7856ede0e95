"""Renders findings as plain text, including a timeline with one bar for each operation.

    p1 write x 1    |-----------|                     0.100 - 0.104 s
    p2 write x 2          |-----------|               0.102 - 0.108 s
    p3 read x -> 1                          |-----|   61.000 - 61.002 s

The horizontal axis shows the order of calls and returns, and is not to scale. Two bars overlap if the operations were
concurrent, and operations that are a minute apart still fit on the line.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from rashomon.checking.history.formats.jepsen import RETURNING, is_transaction
from rashomon.checking.history.operations import TRANSACTION
from rashomon.checking.history.values import show, show_steps, single_line
from rashomon.common.text import shorten, visible

_MAX_AXIS_WIDTH = 48
_MAX_STEP_WIDTH = 6
_MAX_LABEL_WIDTH = 36


def first_line(sentence: str) -> str:
    """Return the line of a finding's `sentence` that says what happened, without the details that follow it."""
    return sentence.partition("\n")[0]


def render_bars(operations: Sequence[Mapping[str, Any]]) -> list[str]:
    """Render the operations of a finding (`Finding.operations`) as a timeline, with one line for each operation.

    A bar `|---|` extends from the call to the return. An open bar `|----` is an operation that never returned.
    """
    times = {operation["call"] for operation in operations} | {operation["return"] for operation in operations}
    ordered = sorted(times - {None})
    step = max(1, min(_MAX_STEP_WIDTH, _MAX_AXIS_WIDTH // max(1, len(ordered))))
    # An operation that returns at the time of its call still has two ends.
    column_by_time = {time: index * step for index, time in enumerate(ordered)}
    end = len(ordered) * step + 1
    labels = [_label(operation) for operation in operations]
    width = max(map(len, labels), default=0)
    return [
        f"{label:<{width}}  {_bar(operation, column_by_time, end):<{end + 1}}  {time_span(operation)}"
        for label, operation in zip(labels, operations, strict=True)
    ]


def _bar(operation: Mapping[str, Any], column_by_time: Mapping[int, int], end: int) -> str:
    begin = column_by_time[operation["call"]]
    if operation["return"] is None:
        return f"{' ' * begin}|{'-' * (end - begin)}"
    return f"{' ' * begin}|{'-' * (column_by_time[operation['return']] - begin - 1)}|"


def _label(operation: Mapping[str, Any]) -> str:
    process = operation["process"]
    name = f"p{process}" if isinstance(process, int) else process
    return shorten(single_line(visible(f"{name} {describe_operation(operation)}")), _MAX_LABEL_WIDTH)


def describe_operation(operation: Mapping[str, Any]) -> str:
    """Format an operation with its result: `cas x [1, 2] -> true`."""
    if operation["f"] in (TRANSACTION, "txn") and is_transaction(operation["value"]):
        steps = show_steps(operation.get("result") or operation["value"])
        return f"{operation['name']}: {steps}" if "name" in operation else steps
    words = [operation["f"], operation.get("key") or ""]
    words += [show(operation["value"])] if operation.get("value") is not None else []
    if operation["type"] == "ok" and (operation.get("result") is not None or operation["f"] in RETURNING):
        words += ["->", show(operation.get("result"))]
    return " ".join(filter(None, words))


def time_span(operation: Mapping[str, Any]) -> str:
    """Format the call and return times of an operation: `12.410 - 12.431 s`, or `12.410 - never`.

    If the history has no timestamps, the operation has a `span` field such as `line 3 - 4`, which is returned instead.
    """
    if "span" in operation:
        return str(operation["span"])
    end = operation["return"]
    return f"{operation['call'] / 1e9:.3f} - {'never' if end is None else f'{end / 1e9:.3f} s'}"
