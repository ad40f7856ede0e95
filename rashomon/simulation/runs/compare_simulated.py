"""Compares the files of two simulated runs.

A replay writes the same bytes. A changed program, such as one that logs more, may lead to other notes or internal steps.
Two runs therefore count as the same if their clients observed the same results under the same faults.
Any other difference is reported only as a note.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.checking.history.events import HARNESS, NEMESIS
from rashomon.common.errors import BadInput
from rashomon.common.text import shorten
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.runs.simulated_steps import Label

_HISTORY = "history.jsonl"
_INTERNAL_FILES = ("statuses.jsonl", "trace.jsonl")
_CLIENT_FIELDS = ("time", "type", "process", "f", "key", "value", "result", "replica")
_FAULT_FIELDS = ("time", "type", "process", "f", "fault", "number", "targets", "links")
_MAX_LINE_LENGTH = 200


class _Line(NamedTuple):
    number: int
    text: bytes
    data: Any
    """The line parsed as JSON, or its raw bytes if it is not valid JSON."""


def compare_simulated(first: Path, second: Path) -> Iterator[tuple[Label, str]]:
    """Compare each file that both runs have, and yield a label and a message for it.

    Raises `BadInput` if a history cannot be read.
    """
    was_interrupted = _was_interrupted(first) or _was_interrupted(second)
    for name in (_HISTORY, *_INTERNAL_FILES):
        if name != _HISTORY and not ((first / name).exists() and (second / name).exists()):
            continue
        left, right = _read_lines(first / name), _read_lines(second / name)
        common = min(len(left), len(right))
        if left == right:
            yield "same", f"{name} is byte-identical: {len(left)} lines"
        elif was_interrupted and left[:common] == right[:common]:
            yield "same", f"{name} is byte-identical up to the end of the shorter run: {common} lines"
        elif name == _HISTORY:
            yield _compare_histories(_parse(left), _parse(right), was_interrupted)
        else:
            yield _compare_internals(name, _parse(left), _parse(right))


def _compare_histories(left: list[_Line], right: list[_Line], was_interrupted: bool) -> tuple[Label, str]:
    lengths = f"{len(left)} lines in the first run and {len(right)} in the second"
    left, right = ([line for line in lines if _field(line, "process") != HARNESS] for lines in (left, right))
    for old, new in zip(left, right, strict=False):
        if _essential_fields(old) != _essential_fields(new):
            return "differs", _describe_difference(_HISTORY, old, new)
    if len(left) != len(right) and not was_interrupted:
        return "differs", f"{_HISTORY} has {lengths}"
    return "same", f"{_HISTORY} has the same operations, results and faults: {min(len(left), len(right))} events"


def _essential_fields(line: _Line) -> str:
    """Return the fields of an event that must be equal, encoded as JSON so that 0 and false differ."""
    if not isinstance(line.data, dict):
        return repr(line.text)
    fields = _FAULT_FIELDS if line.data.get("process") == NEMESIS else _CLIENT_FIELDS
    return json.dumps([line.data.get(name) for name in fields], sort_keys=True)


def _compare_internals(name: str, left: list[_Line], right: list[_Line]) -> tuple[Label, str]:
    for old, new in zip(left, right, strict=False):
        if old.text != new.text:
            return "note", _describe_difference(name, old, new)
    return "note", f"{name} has {len(left)} lines in the first run and {len(right)} in the second"


def _field(line: _Line, name: str) -> Any:
    return line.data.get(name) if isinstance(line.data, dict) else None


def _describe_difference(name: str, old: _Line, new: _Line) -> str:
    return f"{name} first differs at line {old.number}: {_quote(old.text)} versus {_quote(new.text)}"


def _read_lines(path: Path) -> list[bytes]:
    try:
        return path.read_bytes().splitlines()
    except OSError as error:
        raise BadInput(f"cannot read {path} ({error.strerror}): the runs cannot be compared without it") from error


def _parse(lines: list[bytes]) -> list[_Line]:
    parsed = []
    for number, text in enumerate(lines, 1):
        try:
            parsed.append(_Line(number, text, json.loads(text)))
        except (ValueError, RecursionError):
            parsed.append(_Line(number, text, text))
    return parsed


def _quote(line: bytes) -> str:
    return shorten(line.decode("utf-8", "replace"), _MAX_LINE_LENGTH, start=_MAX_LINE_LENGTH)


def _was_interrupted(directory: Path) -> bool:
    problems: list[str] = []
    result = read_results(directory, problems)
    return result.interrupted or bool(problems) or not result.started  # a run without results was cut short
