"""Histories that can be read in two ways, such as those whose results may stand for a missing key or a refusal."""

from __future__ import annotations

import re
import shlex
from pathlib import Path
from typing import Any

import pytest

from rashomon import check
from rashomon.checking.checkers.result import CheckResult
from rashomon.common.errors import BadInput
from tests.support.typed_transactions import rashomon


@pytest.mark.slow
@pytest.mark.parametrize("word", ["NOT_FOUND", "fehlt", "-1"])
@pytest.mark.parametrize(
    ("rows", "is_suggested"),
    [
        (["put,k,a,", "delete,k,,", "get,k,,{}"], True),
        (["get,k,,{}", "put,k,a,", "get,k,,a", "delete,k,,", "get,k,,{}"], True),
        (["put,k,a,", "get,k,,{}"], False),
        (["put,k,a,", "delete,k,,", "get,k,,{}", "put,k,b,", "get,k,,{}"], False),
        (["put,j,{},", "put,k,a,", "delete,k,,", "get,k,,{}"], False),
    ],
)
def test_a_word_may_be_null_if_that_explains_every_read(
    tmp_path: Path, rows: list[str], word: str, is_suggested: bool
) -> None:
    lines = [f"1,{row.format(word)},{2 * number},{2 * number + 1}\n" for number, row in enumerate(rows)]
    path = tmp_path / "history.csv"
    path.write_text("process,f,key,value,result,call,return\n" + "".join(lines))
    assert check(path).verdict == check(path, verdict_only=True).verdict == ("unknown" if is_suggested else "violation")
    assert check(path, literal=True).verdict == "violation"
    assert not is_suggested or check(path, means={word: "null"})


def check_rows(directory: Path, *rows: str, model: str = "auto", **options: Any) -> CheckResult:
    """Check operations that ran one after the other. A row has `f,value,result,type,error`, or the first of these."""
    lines = [f"1,{2 * number},{2 * number + 1},{row}{',' * (4 - row.count(','))}\n" for number, row in enumerate(rows)]
    path = directory / "history.csv"
    path.write_text("process,call,return,f,value,result,type,error\n" + "".join(lines))
    return check(path, model, **options)


def check_jepsen(directory: Path, *completions: str) -> CheckResult:
    """Check an enqueue of 1, followed by dequeues with these completions."""
    events = [":type :invoke, :f :enqueue, :value 1", ":type :ok, :f :enqueue, :value 1"]
    for completion in completions:
        events += [":type :invoke, :f :dequeue, :value nil", f":f :dequeue, {completion}"]
    path = directory / "history.edn"
    path.write_text("".join(f"{{:process 0, {event}}}\n" for event in events))
    return check(path)


@pytest.mark.slow
@pytest.mark.parametrize(
    "reason", [":error :empty", ":value :exhausted", ':error "Queue is empty."', ":error [:empty]"]
)
def test_a_dequeue_that_fails_with_an_empty_queue_is_an_observation(tmp_path: Path, reason: str) -> None:
    assert check_jepsen(tmp_path, f":type :fail, {reason}").verdict == "violation"
    assert check_jepsen(tmp_path, ":type :ok, :value 1", f":type :fail, {reason}").verdict == "valid"


@pytest.mark.slow
@pytest.mark.parametrize("empty", ["dequeue,,EMPTY", "dequeue,,,fail,queue.Empty", "dequeue,,,,NoSuchElementException"])
def test_a_row_can_say_that_the_queue_was_empty(tmp_path: Path, empty: str) -> None:
    assert check_rows(tmp_path, "enqueue,1", empty).verdict == "violation"
    assert check_rows(tmp_path, "enqueue,1", "dequeue,,1", empty).verdict == "valid"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("reason", "verdict"), [("", "unknown"), ("leer", "unknown"), ("timeout", "valid"), ("connection refused", "valid")]
)
def test_other_failed_dequeues_count_if_they_could_hide_a_loss(tmp_path: Path, reason: str, verdict: str) -> None:
    enqueued = ["enqueue,1", "enqueue,2", "dequeue,,1"]
    failure = f"dequeue,,,fail,{reason}"
    assert check_rows(tmp_path, *enqueued, failure).verdict == verdict
    assert check_rows(tmp_path, *enqueued, "dequeue,,2", failure).verdict == "valid"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rows", "as_recorded"),
    [
        (["enqueue,1,OK", "enqueue,2,voll", "dequeue,,1", "dequeue"], "violation"),
        (["push,1,0", "push,2,-1", "pop,,1"], "violation"),
        (["write,1,OK", "write,2,READONLY", "read,,1"], "violation"),
        (["write,1", "write,2,MOVED 3999 n2", "write,3,LOADING", "read,,1", "delete", "read,,NOT_FOUND"], "violation"),
        (["enqueue,1", "dequeue,,1", "dequeue,,leer"], "violation"),
        (["write,1", "read,,1", "read,,,fail,not found"], "valid"),
        (["write,1", "read,,1", "read,,,,KeyError", "delete"], "valid"),
        (["write,1", "read,,1", "read,,,fail,fehlt"], "valid"),
        (["enqueue,1", "dequeue,,1", "enqueue,2", "dequeue,,,fail,drained"], "valid"),
        (["enqueue,1", "dequeue,,1", "enqueue,2", "dequeue,,,,drained"], "valid"),
        (["enqueue,1", "dequeue,,1", "enqueue,2", "dequeue,,,fail,Error: nothing to dequeue"], "valid"),
    ],
)
def test_the_options_that_unknown_names_give_the_two_verdicts(
    tmp_path: Path, rows: list[str], as_recorded: str
) -> None:
    result = check_rows(tmp_path, *rows)
    assert result.verdict == "unknown"
    options = shlex.split(re.findall(r": add (.*) if .*, or --literal if not", result.sentence)[0])
    exit_codes = [rashomon("check", tmp_path / "history.csv", *given).exit_code for given in (["--literal"], options)]
    assert exit_codes == ([0, 1] if as_recorded == "valid" else [1, 0])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rows", "verdict"),
    [
        (["enqueue,1,OK", "enqueue,2,FULL", "dequeue,,1", "dequeue"], "valid"),
        (["enqueue,1,successfull", "dequeue"], "violation"),
        (["enqueue,1,queued", "dequeue"], "violation"),
        (["write,1,gut", "read,,1", "write,2,gut", "read,,1"], "violation"),
        (["write,1", "write,2,READONLY", "write,3", "read,,1"], "violation"),
        (["enqueue,1,id-1", "enqueue,2,id-2", "dequeue,,1", "dequeue"], "violation"),
        (["enqueue,1", "dequeue,,1", "dequeue,,99"], "violation"),
        (["enqueue,EMPTY", "dequeue,,EMPTY", "dequeue"], "valid"),
        (["enqueue,1", "dequeue,,1", "enqueue,2", "dequeue,,,fail,error: connection refused"], "valid"),
        (["write,1", "read,,1", "read,,,fail,not leader"], "valid"),
        (["write,1", "read,,,,EOF", "read,,,fail,MOVED 3999 n2", "read,,,fail,Too Many Requests", "read,,1"], "valid"),
        (["write,1", "read,,,,no such host", "read,,,fail,leader not found", "read,,1"], "valid"),
        (["write,1,201 Created", "write,2,UPDATE 1", "read,,1"], "violation"),
        (["read", "write,1", "read,,1", "read,,,fail,besetzt"], "valid"),
        (["put,a,OK", "delete,,1", "get"], "valid"),
        (["put,a,OK", "delete,,0"], "violation"),
        (["put,a,0", "delete,,0", "get"], "valid"),
        (["put,a,200", "delete,,200", "get,,a"], "violation"),
    ],
)
def test_words_and_numbers_that_leave_no_doubt(tmp_path: Path, rows: list[str], verdict: str) -> None:
    assert check_rows(tmp_path, *rows).verdict == verdict


@pytest.mark.slow
def test_a_second_delivery_gets_advice(tmp_path: Path) -> None:
    result = check_rows(tmp_path, "enqueue,1", "dequeue,,1", "dequeue,,1")
    assert "delivery: at-least-once" in result.statistics["warning"]


@pytest.mark.slow
def test_a_meaning_may_be_a_pattern_and_must_have_an_effect(tmp_path: Path) -> None:
    rows = ["write,1", "read,,1", "read,,,fail,key 7 not found"]
    assert check_rows(tmp_path, *rows, means={"*not found": "null"}).verdict == "violation"
    assert check_rows(tmp_path, *rows, means={"*not found": "fail"}).verdict == "valid"
    for means in ({"not found": "null"}, {"*not found": "nothing"}):
        with pytest.raises(BadInput, match="--means"):
            check_rows(tmp_path, *rows, means=means)


def write_events(directory: Path, *operations: tuple[int, str, object, object]) -> Path:
    """Write a Jepsen history. An operation has its process, its function, and its two values."""
    path = directory / "history.edn"
    with path.open("w") as file:
        for process, f, *values in operations:
            for kind, value in zip(("invoke", "ok"), values, strict=True):
                print(f"{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}", file=file)
    return path


@pytest.mark.slow
def test_a_read_of_nil_alone_proves_no_violation(tmp_path: Path) -> None:
    lost = [(0, "write", 1, 1), (1, "read", "nil", "nil")]
    path = write_events(tmp_path, *lost)
    verdicts = [check(path, **options).verdict for options in ({}, {"literal": True}, {"nil_is_unknown": True})]
    assert verdicts == ["unknown", "violation", "valid"]
    assert check(write_events(tmp_path, *lost, (0, "write", 2, 2), (1, "read", "nil", 1))).verdict == "violation"


@pytest.mark.slow
def test_unmarked_final_reads_alone_prove_no_violation(tmp_path: Path) -> None:
    path = write_events(tmp_path, (0, "add", 1, 1), (0, "read", "nil", [1]), (1, "read", "nil", []))
    assert check(path, "eventual-set").verdict == "unknown"
    assert check(path, "eventual-set", literal=True).verdict == "violation"
    path = write_events(tmp_path, (0, "add", 1, 1), (0, "read", "nil", [1]), (1, "read", "nil", [7]))
    assert check(path, "eventual-set").verdict == "violation"


@pytest.mark.slow
def test_rounded_times_matter_only_if_real_time_does() -> None:
    def rows(*operations: dict[str, Any], returned: float = 1.76e9) -> list[dict[str, Any]]:
        return [{"process": number, "call": 1.76e9, "return": returned, **row} for number, row in enumerate(operations)]

    register = {"f": "write", "value": 1}, {"f": "read", "result": None}
    assert check(rows(*register)).verdict == "unknown"
    assert check(rows(*register), literal=True)
    assert check(rows(*register), consistency="sequential")
    assert check(rows(*register, returned=1.76e9 + 1))
    assert check(rows({"f": "write", "key": "a", "value": 1}, {"f": "read", "key": "b", "result": None}))
    transactions = rows({"transaction": "w x 1"}, {"transaction": "r x null"})
    assert check(transactions, "strict-serializable").verdict == "unknown"
    assert check(transactions, "serializable")


@pytest.mark.parametrize(
    ("model", "message"),
    [("auto", "`:drain` is not supported"), ("queue", "`:drain` is not supported"), ("at-least-once", "own runs")],
)
def test_the_limits_of_queue_histories_are_named(tmp_path: Path, model: str, message: str) -> None:
    with pytest.raises(BadInput, match=message):
        check_rows(tmp_path, "enqueue,1", "drain,,[1]", model=model)


@pytest.mark.slow
@pytest.mark.parametrize("nothing", ["false", "0", "[]", "{}"])
def test_an_empty_value_may_stand_for_an_empty_stack(tmp_path: Path, nothing: str) -> None:
    rows = "push,4", "pop,,4", f"pop,,{nothing}"
    assert check_rows(tmp_path, *rows).verdict == "unknown"
    assert check_rows(tmp_path, *rows, means={nothing: "null"}).verdict == "valid"
    assert check_rows(tmp_path, "push,4", f"pop,,{nothing}").verdict == "violation"
    assert check_rows(tmp_path, f"push,{nothing}", f"pop,,{nothing}", f"pop,,{nothing}").verdict == "violation"


def test_false_may_stand_for_a_missing_key(tmp_path: Path) -> None:
    assert "--means false=null" in check_rows(tmp_path, "put,4", "delete", "get,,false").sentence


@pytest.mark.parametrize("field", ["ok", "success"])
@pytest.mark.parametrize(("seen", "verdict"), [(1, "valid"), (2, "valid"), (3, "violation")])
def test_an_operation_that_is_not_ok_may_have_taken_effect(field: str, seen: int, verdict: str) -> None:
    history = [
        {"f": "write", "value": 1, "call": 0, "return": 1, field: True},
        {"f": "write", "value": 2, "call": 2, "return": 3, field: False},
        {"f": "read", "result": seen, "call": 4, "return": 5, field: True},
    ]
    assert check(history).verdict == verdict


@pytest.mark.slow
@pytest.mark.parametrize(
    ("transactions", "verdict"),
    [
        (["r a 100; r b 50; w a 90; w b 60", "r a 90; r b 60"], "unknown"),
        (["r a 100; r b 50; w a 90; w b 60", "r a 90; r b 60; w a 100; w b 50"], "unknown"),
        (["r a 100; r b null"], "unknown"),
        (["w a 100; w b 50", "r a 100; r b 50; w a 90; w b 60", "r a 90; r b 60"], "valid"),
        (["r a 100; r b 50; w a 90; w b 60", "r a 90; r b 50"], "violation"),
        (["r a 100", "r a 50"], "violation"),
        (["r a 100", "r a null"], "violation"),
        (["w a 1", "r a 100"], "violation"),
    ],
)
def test_each_register_of_transactions_may_have_its_own_initial_value(transactions: list[str], verdict: str) -> None:
    history = [{"transaction": steps, "call": 2 * at, "return": 2 * at + 1} for at, steps in enumerate(transactions)]
    result = check(history, "serializable")
    assert result.verdict == verdict
    if verdict == "unknown":
        assert '"a": 100' in result.sentence
        assert check(history, "serializable", literal=True).verdict == "violation"


@pytest.mark.slow
@pytest.mark.parametrize(("last", "verdict"), [(90, "unknown"), (100, "violation")])
def test_each_key_may_have_its_own_initial_value(last: int, verdict: str) -> None:
    operations = [
        {"f": "get", "key": "a", "result": 100},
        {"f": "get", "key": "b", "result": 50},
        {"f": "get", "key": "c", "result": None},
        {"f": "put", "key": "a", "value": 90},
        {"f": "get", "key": "a", "result": last},
    ]
    history = [{**operation, "call": 2 * at, "return": 2 * at + 1} for at, operation in enumerate(operations)]
    assert check(history).verdict == verdict


@pytest.mark.slow
@pytest.mark.parametrize(
    ("last", "verdict"),
    [
        ([7, 8, 3], "unknown"),
        ([7, 8], "violation"),
        ([7], "violation"),
        (None, "violation"),
        ([7, 8, 3, 9], "violation"),
    ],
)
def test_lists_may_start_with_elements(last: list[int] | None, verdict: str) -> None:
    transactions = [
        [["r", "a", [7, 8]], ["append", "a", 3]],
        [["append", "b", 4], ["r", "b", [5, 4]]],
        [["r", "a", last]],
    ]
    history = [{"transaction": steps, "call": 2 * at, "return": 2 * at + 1} for at, steps in enumerate(transactions)]
    result = check(history, "strict-serializable")
    assert result.verdict == verdict
    assert ('{"a": [7, 8], "b": [5]}' in result.sentence) == (verdict == "unknown")
    assert check(history, "strict-serializable", literal=True).verdict == "violation"
