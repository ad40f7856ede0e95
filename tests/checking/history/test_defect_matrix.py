"""Every file format and kind of history, against every defect that a file can have: the behavior is the same everywhere.

The tables below are compared with the registries, so a new format, model or workload of transactions fails until it is added.
"""

from __future__ import annotations

import csv
import io
import json
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.formats import FORMATS, write_history
from rashomon.checking.history.formats.text import SECOND
from rashomon.common.errors import BadInput
from rashomon.harness.workloads import WORKLOADS
from tests.support.snapshots import message_matches, wording

Call = tuple[str, Any, Any]
"""A function, its value and its result."""


class Kind(NamedTuple):
    """Three operations, one after the other. The last one returns either the right result or `wrong_result`."""

    model: str
    calls: tuple[Call, Call, Call]
    wrong_result: Any


def transactions(model: str, f: str, write: str, right: Any, wrong: Any) -> Kind:
    first, second = ([[write, "x", value]] for value in (11, 12))
    read = (f, [["r", "x", None]], [["r", "x", right]])
    return Kind(model, ((f, first, first), (f, second, second), read), [["r", "x", wrong]])


def model_kind(model: str, first: Call, second: Call, last: Call, wrong_result: Any) -> dict[str, Kind]:
    return {model: Kind(model, (first, second, last), wrong_result)}


KINDS = {
    **model_kind("register", ("write", 11, None), ("write", 12, None), ("read", None, 12), 11),
    **model_kind("kv", ("put", "a1", None), ("put", "a2", None), ("get", None, "a2"), "a1"),
    **model_kind("write-once", ("read", None, None), ("write", 12, None), ("read", None, 12), None),
    **model_kind("counter", ("add", 11, None), ("add", 12, None), ("read", None, 23), 11),
    **model_kind("set", ("add", 11, None), ("add", 12, None), ("read", None, [11, 12]), [11]),
    **model_kind("queue", ("enqueue", 11, None), ("enqueue", 12, None), ("dequeue", None, 11), 12),
    **model_kind("stack", ("push", 11, None), ("push", 12, None), ("pop", None, 12), 11),
    **model_kind("lock", ("acquire", "a", 11), ("release", "a", None), ("acquire", "b", 12), 10),
    **model_kind("log", ("append", 11, None), ("append", 12, None), ("read", None, [11, 12]), [11]),
    **model_kind(
        "auction",
        ("register", "p", True),
        ("open", ["p", "x"], True),
        ("look", "x", ["open", None, 0]),
        ["closed", None, 0],
    ),
    **model_kind("mailbox", ("send", "a", None), ("mark", "a", True), ("list", None, [["a", True]]), []),
    **model_kind("revisions", ("put", 11, 2), ("put", 12, 3), ("get", None, [12, 3, 3]), [11, 2, 2]),
    **model_kind("eventual-set", ("add", 11, None), ("broadcast", 12, None), ("read", None, [11, 12]), [11, 12, 13]),
    **model_kind("records", ("create", 11, None), ("create", 12, None), ("list", None, [11, 12]), [11, 12, 12]),
    **model_kind("eventual-counter", ("add", 11, None), ("add", -2, None), ("read", None, 9), 12),
    **model_kind(
        "bank",
        ("read", None, {"a": 11, "b": 12}),
        ("transfer", {"from": "a", "to": "b", "amount": 1}, None),
        ("read", None, {"a": 10, "b": 13}),
        {"a": 10, "b": 12},
    ),
    **model_kind("echo", ("echo", 11, 11), ("echo", "a", "a"), ("echo", 12, 12), 11),
    **model_kind("unique-ids", ("generate", None, 11), ("generate", None, "a"), ("generate", None, 12), 11),
    **model_kind(
        "kafka",
        ("send", [["send", "x", 11]], [["send", "x", [0, 11]]]),
        ("send", [["send", "x", 12]], [["send", "x", [2, 12]]]),
        ("poll", [["poll"]], [["poll", {"x": [[0, 11], [2, 12]]}]]),
        [["poll", {"x": [[2, 12]]}]],
    ),
    "transactions": transactions("transactions", "transaction", "w", 12, 11),
    "list-append": transactions("strict-serializable", "txn", "append", [11, 12], [11]),
    "rw-register": transactions("strict-serializable", "txn", "w", 12, 11),
}
KIND_OF_WORKLOAD = {"list-append": "list-append", "rw-register": "rw-register", "bank": "list-append"}
KIND_OF_WORKLOAD |= {"txn-list-append": "list-append", "txn-rw-register": "rw-register"}


@dataclass(frozen=True)
class Row:
    """An operation with its times in seconds."""

    process: int
    f: str
    value: Any
    result: Any
    call: int
    returned: int


def rows_of(kind: Kind, is_valid: bool) -> list[Row]:
    rows = [Row(number, *call, 20 * number + 10, 20 * number + 20) for number, call in enumerate(kind.calls)]
    return rows if is_valid else [*rows[:2], replace(rows[2], result=kind.wrong_result)]


def events_of(rows: list[Row], unit: int) -> list[dict[str, Any]]:
    """Return the events of each row in turn, with their times multiplied by `unit`."""
    events = []
    for row in rows:
        event = {"process": row.process, "f": row.f, "value": row.value}
        result = {} if row.result is None else {"result": row.result}
        events += [{"type": "invoke", "time": row.call * unit, **event}]
        events += [{"type": "ok", "time": row.returned * unit, **event, **result}]
    return events


def mappings_of(rows: list[Row]) -> list[dict[str, Any]]:
    return [
        {
            "process": row.process,
            "call": row.call,
            "return": row.returned,
            "f": row.f,
            "value": row.value,
            "result": row.result,
        }
        for row in rows
    ]


def step_mappings_of(rows: list[Row]) -> list[dict[str, Any]]:
    def typed(steps: list[Any]) -> str:
        return "; ".join(f"{f} {key} {json.dumps(value).replace(',', '')}" for f, key, value in steps)

    return [
        {"client": row.process, "call": row.call, "return": row.returned, "transaction": typed(row.result)}
        for row in rows
    ]


def as_lines(items: list[dict[str, Any]]) -> str:
    return "".join(f"{json.dumps(item)}\n" for item in items)


def as_list(items: list[dict[str, Any]]) -> str:
    return "[" + ",\n".join(map(json.dumps, items)) + "]\n"


def as_table(items: list[dict[str, Any]], header: str) -> str:
    text = io.StringIO()
    cells = [[cell if isinstance(cell, str) else json.dumps(cell) for cell in item.values()] for item in items]
    csv.writer(text, lineterminator="\n").writerows(cells)
    return f"{header}\n{text.getvalue()}"


def as_go_operations(rows: list[Row], unit: int) -> str:
    return as_lines(
        [
            {
                "ClientId": row.process,
                "Input": {"Op": row.f, "Key": "k", "Value": row.value or ""},
                "Call": row.call * unit,
                "Return": row.returned * unit,
                "Output": {"Value": row.result or ""},
            }
            for row in rows
        ]
    )


Write = Callable[[list[Row], int, Path], object]
"""Writes rows to a file. Formats whose times are nanoseconds multiply the times by the second argument."""


def by_convert(format: str) -> Write:
    return lambda rows, unit, file: write_history(events_of(rows, unit), file, format)


def write_keyed_edn(rows: list[Row], unit: int, file: Path) -> None:
    """Write the rows with a key. The writer uses pairs only if there are two keys, so a failed operation has another one."""
    events = [{**event, "key": "a"} for event in events_of(rows, unit)]
    failed = [{**event, "process": 9, "key": "b", "type": kind} for event in events[:1] for kind in ("invoke", "fail")]
    write_history([*failed, *events], file, "edn")


def as_text(text: Callable[[list[Row], int], str]) -> Write:
    return lambda rows, unit, file: file.write_text(text(rows, unit))


class Layout(NamedTuple):
    """One way in which a format holds a history."""

    format: str
    has_events: bool
    write: Write


LAYOUTS = {
    "jsonl events": Layout("jsonl", True, by_convert("jsonl")),
    "json list": Layout("jsonl", True, as_text(lambda rows, unit: as_list(events_of(rows, unit)))),
    "jsonl operations": Layout("jsonl", False, as_text(lambda rows, _: as_lines(mappings_of(rows)))),
    "jsonl steps": Layout("jsonl", False, as_text(lambda rows, _: as_lines(step_mappings_of(rows)))),
    "edn": Layout("edn", True, by_convert("edn")),
    "edn-keyed": Layout("edn-keyed", True, write_keyed_edn),
    "jepsen-log": Layout("jepsen-log", True, by_convert("jepsen-log")),
    "porcupine log": Layout("porcupine", True, by_convert("porcupine")),
    "porcupine json": Layout("porcupine", False, as_text(as_go_operations)),
    "csv events": Layout("csv", True, by_convert("csv")),
    "csv operations": Layout(
        "csv", False, as_text(lambda rows, _: as_table(mappings_of(rows), "process,call,return,f,value,result"))
    ),
    "csv steps": Layout(
        "csv", False, as_text(lambda rows, _: as_table(step_mappings_of(rows), "client,call,return,transaction"))
    ),
}

ONLY_KINDS = {
    "porcupine log": ({"kv"}, "Porcupine's logs have only get, put and append"),
    "porcupine json": ({"kv"}, "only the operations of Porcupine's key-value model are known"),
    "jsonl steps": (set(KIND_OF_WORKLOAD.values()), "the column `transaction` is for isolation levels"),
    "csv steps": (set(KIND_OF_WORKLOAD.values()), "the column `transaction` is for isolation levels"),
}
"""The layouts that can't hold every kind of history: the kinds that they can hold, and why."""
NOT_APPLICABLE = {
    ("jepsen-log", "time_runs_backwards"): "the format has no times",
    ("porcupine log", "time_runs_backwards"): "the format has no times",
    ("porcupine json", "overlapping_calls"): "Porcupine needs no ClientId, so all operations may have the same",
}
"""The pairs of a layout and a defect that are not tested, and why."""


@dataclass
class Case:
    """One kind of history in one layout."""

    layout: Layout
    kind: Kind
    file: Path

    def check(self, rows: list[Row], unit: int = SECOND) -> CheckResult:
        self.layout.write(rows, unit, self.file)
        return self.check_file()

    def check_file(self) -> CheckResult:
        return check(self.file, self.kind.model, format=self.layout.format)

    def verdicts(self, change: Callable[[Row], Row], unit: int = SECOND) -> list[str]:
        """Return the verdicts on the valid and on the invalid history, after changing each row."""
        return [self.check(list(map(change, rows_of(self.kind, is_valid))), unit).verdict for is_valid in (True, False)]


def intact(case: Case) -> None:
    assert case.verdicts(lambda row: row) == ["valid", "violation"]
    assert check(case.file, case.kind.model).verdict == "violation"  # the format is recognized too


def time_runs_backwards(case: Case) -> None:
    """Events out of order are rejected. Rows may be in any order, but none may return before its call."""
    for is_valid, verdict in ((True, "valid"), (False, "violation")):
        first, second, last = rows_of(case.kind, is_valid)
        for unit in (SECOND, 1):
            if case.layout.has_events:
                with pytest.raises(
                    BadInput, check=message_matches(snapshot(r"history:\d+: .*time must not go backward"))
                ):
                    case.check([last, first, second], unit)
            else:
                assert case.check([last, first, second], unit).verdict == verdict
        with pytest.raises(
            BadInput, check=message_matches(snapshot(r"history:\d+: .*(time must not go backward|before its call)"))
        ):
            case.check([first, second, replace(last, returned=last.call - 5)])


def truncated(case: Case) -> None:
    """A file that is cut within its last lines is neither rejected nor a false violation."""
    case.layout.write(rows_of(case.kind, True), SECOND, case.file)
    text = case.file.read_text()
    last_line = len(text) - text.rindex("\n", 0, -1) - 1
    for missing in {*range(1, 7), last_line // 2, last_line - 1}:
        case.file.write_text(text[:-missing])
        if not text[:-missing].endswith("\n"):
            assert case.check_file().verdict in ("valid", "unknown"), text[:-missing]


def truncated_after_a_violation(case: Case) -> None:
    """A violation before the cut is never valid. Events prove it, whereas a table may lack any row."""
    rows = rows_of(case.kind, False)
    case.layout.write([*rows, replace(rows[-1], process=3, call=70, returned=80)], SECOND, case.file)
    case.file.write_text(case.file.read_text()[:-4])
    assert case.check_file().verdict in (("violation",) if case.layout.has_events else ("violation", "unknown"))


def rounded_times(case: Case) -> None:
    """Event formats are ordered by position, regardless of their times. Rows are ordered only by time, so they are
    never valid.
    """

    def rounded(row: Row) -> Row:
        return replace(row, call=1_770_000_000, returned=1_770_000_000)

    if case.layout.has_events:
        assert case.verdicts(rounded) == ["valid", "violation"]
    else:
        assert case.verdicts(rounded)[0] == "unknown"
        assert case.verdicts(rounded)[1] != "valid"


def epoch_milliseconds(case: Case) -> None:
    for start in (1_770_000_000_000, 1_770_000_000_000_000_000, 10**20):
        verdicts = case.verdicts(
            lambda row, at=start: replace(row, call=at + row.call, returned=at + row.returned), unit=1
        )
        assert verdicts == ["valid", "violation"], start


def overlapping_calls(case: Case) -> None:
    first, second, last = rows_of(case.kind, True)
    if case.layout.has_events:
        case.layout.write([first, replace(second, process=0), last], SECOND, case.file)
        lines = case.file.read_text().splitlines(keepends=True)
        case.file.write_text("".join(lines[:-5] + lines[-4:]))  # without the completion of the first operation
    else:
        case.layout.write([replace(first, returned=35), replace(second, process=0), last], SECOND, case.file)
    with pytest.raises(
        BadInput, check=message_matches(snapshot(r"history:\d+: .*a process can have only one pending operation"))
    ):
        case.check_file()


def empty(case: Case) -> None:
    """Neither a file without operations nor one without any text passes."""
    without_operations = case.check([])
    case.file.write_text("")
    for result in (without_operations, case.check_file()):
        assert not result
        assert result.verdict != "violation"
        assert snapshot("there is nothing to check") in wording(result.sentence)


DEFECTS = (
    intact,
    time_runs_backwards,
    truncated,
    truncated_after_a_violation,
    rounded_times,
    epoch_milliseconds,
    overlapping_calls,
    empty,
)
CELLS = [
    pytest.param(layout, kind, defect, id=f"{layout}-{kind}-{defect.__name__}")
    for layout in LAYOUTS
    for kind in KINDS
    for defect in DEFECTS
    if (layout not in ONLY_KINDS or kind in ONLY_KINDS[layout][0]) and (layout, defect.__name__) not in NOT_APPLICABLE
]


@pytest.mark.long
@pytest.mark.parametrize(("layout", "kind", "defect"), CELLS)
def test_a_defect_has_the_same_effect_everywhere(
    tmp_path: Path, layout: str, kind: str, defect: Callable[[Case], None]
) -> None:
    defect(Case(LAYOUTS[layout], KINDS[kind], tmp_path / "history"))


def test_the_matrix_has_every_format() -> None:
    assert {layout.format for layout in LAYOUTS.values()} == set(FORMATS)


def test_the_matrix_has_every_kind_of_history() -> None:
    assert {name for name in WORKLOADS.paths if WORKLOADS[name].has_transactions()} == set(KIND_OF_WORKLOAD)
    assert set(KINDS) == {*MODELS.paths, *KIND_OF_WORKLOAD.values()}
