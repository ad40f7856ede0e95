"""Results and errors that may stand for a missing key, an empty queue or a refusal."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon import check
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.errors import BadInput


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
def test_null_is_suggested_if_it_explains_every_read(
    tmp_path: Path, rows: list[str], word: str, is_suggested: bool
) -> None:
    lines = [f"1,{row.format(word)},{2 * number},{2 * number + 1}\n" for number, row in enumerate(rows)]
    path = tmp_path / "history.csv"
    path.write_text("process,f,key,value,result,call,return\n" + "".join(lines))
    result = check(path)
    assert result.verdict == "violation"
    assert ("stands for a missing key" in result.statistics.get("warning", "")) is is_suggested


def check_rows(directory: Path, *rows: str, model: str = "auto") -> CheckResult:
    """Check operations that ran one after the other. A row has `f,value,result,type,error`, or the first of these."""
    lines = [f"1,{2 * number},{2 * number + 1},{row}{',' * (4 - row.count(','))}\n" for number, row in enumerate(rows)]
    path = directory / "history.csv"
    path.write_text("process,call,return,f,value,result,type,error\n" + "".join(lines))
    return check(path, model)


def check_jepsen(directory: Path, *completions: str) -> CheckResult:
    """Check an enqueue of 1, followed by dequeues with these completions."""
    events = [":type :invoke, :f :enqueue, :value 1", ":type :ok, :f :enqueue, :value 1"]
    for completion in completions:
        events += [":type :invoke, :f :dequeue, :value nil", f":f :dequeue, {completion}"]
    path = directory / "history.edn"
    path.write_text("".join(f"{{:process 0, {event}}}\n" for event in events))
    return check(path)


@pytest.mark.parametrize(
    "reason", [":error :empty", ":value :exhausted", ':error "Queue is empty."', ":error [:empty]"]
)
def test_a_dequeue_that_fails_with_an_empty_queue_is_an_observation(tmp_path: Path, reason: str) -> None:
    assert check_jepsen(tmp_path, f":type :fail, {reason}").verdict == "violation"
    assert check_jepsen(tmp_path, ":type :ok, :value 1", f":type :fail, {reason}").verdict == "valid"


@pytest.mark.parametrize("empty", ["dequeue,,EMPTY", "dequeue,,,fail,queue.Empty", "dequeue,,,,NoSuchElementException"])
def test_a_row_can_say_that_the_queue_was_empty(tmp_path: Path, empty: str) -> None:
    assert check_rows(tmp_path, "enqueue,1", empty).verdict == "violation"
    assert check_rows(tmp_path, "enqueue,1", "dequeue,,1", empty).verdict == "valid"


@pytest.mark.parametrize(
    ("reason", "has_warning"),
    [("", True), ("leer", True), ("timeout", False), ("connection refused", False)],
)
def test_other_failed_dequeues_get_a_warning_if_they_could_hide_a_loss(
    tmp_path: Path, reason: str, has_warning: bool
) -> None:
    enqueued = ["enqueue,1", "enqueue,2", "dequeue,,1"]
    failure = f"dequeue,,,fail,{reason}"
    result = check_rows(tmp_path, *enqueued, failure)
    assert result.verdict == "valid"
    assert ("1 failed dequeue" in result.statistics.get("warning", "")) is has_warning
    assert "warning" not in check_rows(tmp_path, *enqueued, "dequeue,,2", failure).statistics


@pytest.mark.parametrize(
    ("rows", "verdict", "warning"),
    [
        (["enqueue,1,OK", "enqueue,2,FULL", "dequeue,,1", "dequeue"], "valid", ""),
        (["enqueue,1,successfull", "dequeue"], "violation", ""),
        (["enqueue,1,queued", "dequeue"], "violation", ""),
        (["enqueue,1,id-1", "enqueue,2,id-2", "dequeue,,1", "dequeue"], "violation", ""),
        (["enqueue,1,OK", "enqueue,2,voll", "dequeue,,1", "dequeue"], "violation", "the enqueue was rejected"),
        (["push,1,0", "push,2,-1", "pop,,1"], "violation", "the push was rejected"),
        (["enqueue,1", "dequeue,,1", "dequeue,,leer"], "violation", "stands for an empty queue"),
        (["enqueue,EMPTY", "dequeue,,EMPTY", "dequeue"], "valid", ""),
        (["enqueue,1", "dequeue,,1", "dequeue,,1"], "violation", "delivery: at-least-once"),
        (["write,1", "read,,1", "read,,,fail,not found"], "valid", "stands for a missing key"),
        (
            ["enqueue,1", "dequeue,,1", "enqueue,2", "dequeue,,,fail,Error: nothing to dequeue"],
            "valid",
            "stands for an empty queue",
        ),
        (["enqueue,1", "dequeue,,1", "enqueue,2", "dequeue,,,fail,error: connection refused"], "valid", ""),
        (["put,a,OK", "delete,,1", "get"], "valid", ""),
        (["put,a,OK", "delete,,0"], "violation", ""),
        (["put,a,0", "delete,,0", "get"], "valid", ""),
        (["put,a,200", "delete,,200", "get,,a"], "violation", ""),
    ],
)
def test_words_and_numbers_as_results(tmp_path: Path, rows: list[str], verdict: str, warning: str) -> None:
    result = check_rows(tmp_path, *rows)
    assert result.verdict == verdict
    assert warning in result.statistics["warning"] if warning else "warning" not in result.statistics


@pytest.mark.parametrize(
    ("model", "message"),
    [("auto", "`:drain` is not supported"), ("queue", "`:drain` is not supported"), ("at-least-once", "own runs")],
)
def test_the_limits_of_queue_histories_are_named(tmp_path: Path, model: str, message: str) -> None:
    with pytest.raises(BadInput, match=message):
        check_rows(tmp_path, "enqueue,1", "drain,,[1]", model=model)
