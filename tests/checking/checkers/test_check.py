"""Checking anybody's history: the function and the command."""

from __future__ import annotations

import json
import math
import os
import re
import sys
import textwrap
from collections.abc import Iterator
from contextlib import contextmanager
from enum import IntEnum, StrEnum
from io import StringIO
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result
from inline_snapshot import snapshot
from rich.console import Console

from rashomon import check
from rashomon.checking.checkers import check as checking
from rashomon.checking.checkers.checker import CheckProgress, Limits
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.register import Register
from rashomon.checking.checkers.models.user_model import ModelError, guard_model, model_by_name
from rashomon.checking.checkers.text.finding_text import render_bars
from rashomon.checking.history.operations import HistoryOperation
from rashomon.cli.check import show_progress
from rashomon.cli.main import main
from rashomon.cli.output.json_document import json_text
from rashomon.common.errors import BadInput
from tests.support import models
from tests.support.manual import example
from tests.support.snapshots import message_contains, message_matches, wording

STALE = [
    {"process": 0, "f": "write", "value": 1, "call": 0, "return": 10},
    {"process": 1, "f": "write", "value": 2, "call": 20, "return": 30},
    {"process": 0, "f": "read", "result": 1, "call": 40, "return": 50},
]
FRESH = [*STALE[:2], {**STALE[2], "result": 2}]
ETCD = "INFO  jepsen.util - {}\t:{}\t:{}\t{}\n"


@pytest.fixture(autouse=True)
def nothing_to_clean_up(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep these tests independent of anything that other runs have left on this machine."""
    monkeypatch.setattr("rashomon.harness.clusters.cleanup.clean_up", list)


def rashomon(*arguments: str | Path) -> Result:
    return CliRunner().invoke(main, [str(argument) for argument in arguments])


@pytest.mark.slow
def test_a_plain_list_is_checked() -> None:
    assert check(FRESH, "register").verdict == "valid"
    result = check(STALE, Register())
    assert result.verdict == "violation"
    (finding,) = result.findings
    assert finding.anomaly == "stale read"
    assert "40.000 s" in finding.sentence
    assert result.statistics["model"] == "register"
    assert json.loads(json.dumps(result.as_json()))["verdict"] == "violation"


def test_the_example_of_the_manual_does_what_it_says(capsys: pytest.CaptureFixture[str]) -> None:
    texts = [
        checking.__doc__ or "",
        example("how-to/check-a-history.md", "check_history.py"),
    ]
    for text in texts:
        start = text.index("from rashomon import check")
        code = text[text.rfind("\n", 0, start) + 1 :]
        code = textwrap.dedent(re.split(r"\n```|\Z", code, maxsplit=1)[0].rstrip().removesuffix('"""'))
        exec(compile(code, "example", "exec"), {})
        output = capsys.readouterr().out
        assert output.splitlines()[0] == "violation", code
        assert wording(output).startswith(snapshot("violation\nstale read A read returned ")), code


def test_an_empty_history_is_unknown(tmp_path: Path) -> None:
    result = check([], "queue")
    assert (result.verdict, result.sentence) == (
        "unknown",
        snapshot("there is nothing to check: no operation succeeded"),
    )
    (tmp_path / "empty.edn").write_text("; nothing\n")
    completed = rashomon("check", tmp_path / "empty.edn")
    assert (completed.exit_code, completed.stdout.split()[0]) == (2, "unknown")
    assert result.sentence in completed.stdout


def test_a_result_is_true_only_if_something_was_checked_and_is_valid() -> None:
    timeout = {"f": "write", "value": 1, "call": 0}
    assert check(FRESH)
    check(FRESH).assert_valid()
    for result, output in [
        (check(STALE), snapshot("^stale read: A read returned a value that had already been overwritten")),
        (check([], "register"), snapshot("^there is nothing to check")),
        (check([timeout]), snapshot("^there is nothing to check")),
        (check([{**FRESH[0], "type": "fail"}]), snapshot("^there is nothing to check")),
        (check(FRESH, limits=Limits(time_seconds=0)), snapshot("undecided: the time limit")),
    ]:
        assert not result
        with pytest.raises(AssertionError, check=message_matches(output)):
            result.assert_valid()


class Color(IntEnum):
    RED = 1


class Name(StrEnum):
    ANN = "ann"


class Scalar:
    """Imitates the scalar that numpy and pandas return for an array element."""

    ndim = 0

    def __init__(self, value: Any) -> None:
        self.value = value

    def item(self) -> Any:
        return self.value


@pytest.mark.slow
@pytest.mark.parametrize(
    ("value", "same", "another"),
    [
        (Color.RED, 1, True),
        (Name.ANN, "ann", "ANN"),
        (Scalar(5), 5, 6),
        (Scalar(True), True, 1),
        ([Scalar(0.5), {Name.ANN: Color.RED}], [0.5, {"ann": 1}], [0.5, {"ann": True}]),
        ((1, 2), [1, 2], [1, 3]),
    ],
)
def test_values_may_be_enumerations_and_scalars_of_numpy(value: Any, same: Any, another: Any) -> None:
    write = {"process": Scalar(7), "f": Scalar("write"), "value": value, "call": Scalar(0), "return": Scalar(1.0)}
    read = {"process": 8, "f": "read", "call": 2, "return": 3}
    assert check([write, {**read, "result": same}]).verdict == "valid"
    result = check([write, {**read, "result": another}])
    assert result.verdict == "violation"
    json.dumps(result.as_json())
    events = [{"process": 0, "type": kind, "f": "write", "value": value} for kind in ("invoke", "ok")]
    events += [{"process": 0, "type": kind, "f": "read", "result": same} for kind in ("invoke", "ok")]
    assert check(events).verdict == "valid"
    assert check([{**read, "result": same}], "register", initial=value).verdict == "valid"


def operations(*parts: tuple[str, Any, Any]) -> list[dict[str, Any]]:
    return [
        {"process": 0, "f": f, "value": value, "result": result, "call": 2 * number, "return": 2 * number + 1}
        for number, (f, value, result) in enumerate(parts)
    ]


@pytest.mark.parametrize(
    ("model", "good", "bad"),
    [
        ("register", [("write", 1, None), ("read", None, 1)], [("write", 1, None), ("read", None, 2)]),
        ("kv", [("put", "a", None), ("append", "b", None), ("get", None, "ab")], [("append", "b", None), ("get", None, "bb")]),
        ("counter", [("add", 2, None), ("read", None, 2)], [("add", 2, None), ("read", None, 3)]),
        ("set", [("add", 2, None), ("read", None, [2])], [("add", 2, None), ("read", None, [2, 3])]),
        ("set", [("add", 2, True), ("contains", 2, True)], [("remove", 2, True), ("contains", 2, False)]),
        ("queue", [("enqueue", 1, None), ("dequeue", None, 1)], [("enqueue", 1, None), ("dequeue", None, None)]),
        ("stack", [("push", 1, None), ("push", 2, None), ("pop", None, 2)], [("pop", None, 2)]),
        ("lock", [("acquire", None, 1), ("release", None, True)], [("acquire", "a", 1), ("acquire", "b", 2)]),
        ("log", [("append", 5, 0), ("read", None, [5])], [("append", 5, 1), ("read", None, [5])]),
    ],
)  # fmt: skip
def test_the_model_is_found_by_the_functions(model: str, good: list[Any], bad: list[Any]) -> None:
    result = check(operations(*good))
    assert (result.verdict, result.statistics["model"]) == ("valid", model)
    assert check(operations(*bad)).verdict == "violation"


@pytest.mark.parametrize(
    ("history", "model", "message"),
    [
        (operations(("add", 1, None)), "auto", snapshot("the operations add match the models counter and set:")),
        (
            operations(("barter", 1, None)),
            "auto",
            snapshot("event 0 of the history: no built-in model supports the operation barter"),
        ),
        (
            operations(("enqueue", 1, None), ("push", 1, None)),
            "auto",
            snapshot("no built-in model supports all of the operations enqueue, push"),
        ),
        (
            [*FRESH, {"f": "barter", "call": 60, "return": 70}],
            "auto",
            snapshot("event 6 of the history: no built-in model"),
        ),
        (
            FRESH,
            "stack",
            snapshot("event 0 of the history: the model stack has no function 'write'; its functions are push, pop"),
        ),
        (
            operations(("cas", 1, True)),
            "register",
            snapshot(r"event 0 of the history: a cas takes the value \[from, to\], not 1"),
        ),
        (FRESH, "registr", snapshot("unknown model 'registr': did you mean 'register'")),
        (FRESH, "os:path", snapshot("os:path is not a model: derive the class")),
        (FRESH, "os.nothing:Model", snapshot("cannot import model 'os.nothing:Model'")),
        (FRESH, "tests.support.models:Demanding", snapshot("cannot be created without arguments")),
        (
            FRESH,
            "tests.support.models:ExitsWhenMade",
            snapshot("cannot be created without arguments \\(SystemExit: 5\\)"),
        ),
        (FRESH, models.Demanding, snapshot("the model Demanding cannot be created without arguments")),
        (FRESH, dict, snapshot("dict is not a model: derive the class")),
        (FRESH, 5, snapshot("the model must be a name, a model class or a model object, not 5")),
        (None, "register", snapshot("history must be a path or a list of operations or events, not None")),
        (5, "register", snapshot("a list of operations or events, not 5")),
        ([{"f": "read", "result": 1}], "register", snapshot("operation 0 of the history: the operation has no `call`")),
        (
            [*FRESH, {"f": "read", "return": 90}],
            "register",
            snapshot("operation 3 of the history: the operation has no `call`"),
        ),
    ],
)
def test_input_that_does_not_fit_the_model_is_reported(history: Any, model: Any, message: str) -> None:
    with pytest.raises(BadInput, check=message_matches(message)):
        check(history, model)


@pytest.mark.long
def test_a_class_is_a_model_if_it_needs_no_arguments() -> None:
    assert check(STALE, Register).verdict == "violation"
    assert check(operations(("read", None, 7)), Register, initial=7).verdict == "valid"
    assert check(operations(("bid", 3, True), ("bid", 2, True)), models.Auction).verdict == "violation"


@pytest.mark.slow
def test_an_initial_value() -> None:
    history = operations(("read", None, 0), ("cas", [0, 1], True))
    assert check(history).verdict == "unknown"
    assert check(history, literal=True).verdict == "violation"
    assert check(history, initial=0).verdict == "valid"
    assert check(history, "register", initial=0).verdict == "valid"
    with pytest.raises(BadInput, match="`initial` has no effect on a model object"):
        check(history, Register(), initial=0)
    with pytest.raises(BadInput, check=message_contains(snapshot("the model counter takes no initial value"))):
        check(operations(("add", 1, None)), "counter", initial=0)


@pytest.mark.slow
def test_a_missing_key_of_porcupine_holds_the_empty_string(tmp_path: Path) -> None:
    log = tmp_path / "c.txt"
    log.write_text(
        '{:process 0, :type :invoke, :f :get, :key "0", :value nil}\n'
        '{:process 0, :type :ok, :f :get, :key "0", :value ""}\n'
    )
    assert check(log).verdict == check(log, "kv").verdict == "valid"
    assert check(log, "kv", initial="x").verdict == "violation"


@pytest.mark.long
def test_a_user_defined_model(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    history = operations(("bid", 3, True), ("bid", 2, False), ("bid", 5, True))
    assert check(history, "tests.support.models:Auction").verdict == "valid"
    history[1]["result"] = True
    assert check(history, models.Auction()).verdict == "violation"
    # A module in the working directory is found too.
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend("/nowhere")
    source = Path(models.__file__).read_text()
    (tmp_path / "my_own_models.py").write_text(source)
    (tmp_path / "bids.csv").write_text("f,value,result,call,return\nbid,3,true,0,1\nbid,2,true,2,3\n")
    completed = rashomon("check", "bids.csv", "--model", "my_own_models:Auction")
    assert completed.exit_code == 1, completed.output
    (tmp_path / "broken_models.py").write_text("1 / 0\n")
    completed = rashomon("check", "bids.csv", "--model", "broken_models:Auction")
    assert completed.exit_code == 3
    assert snapshot("cannot import model 'broken_models:Auction' (ZeroDivisionError") in wording(completed.stderr)


@pytest.mark.long
def test_a_model_in_a_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    (tmp_path / "mine").mkdir()
    (tmp_path / "mine/my_bidding.py").write_text(Path(models.__file__).read_text())
    (tmp_path / "mine/queue.py").write_text(Path(models.__file__).read_text())
    (tmp_path / "bids.csv").write_text("f,value,result,call,return\nbid,3,true,0,1\nbid,2,true,2,3\n")
    completed = rashomon("check", "bids.csv", "--model", "mine/my_bidding.py:Auction")
    assert completed.exit_code == 1, completed.output
    assert snapshot("row 3  bid 2 -> true") in wording(completed.stdout)
    for name, output in (
        ("mine/queue.py", snapshot("rename the file")),
        ("mine/nothing.py", snapshot("no such file")),
    ):
        completed = rashomon("check", "bids.csv", "--model", f"{name}:Auction")
        assert completed.exit_code == 3
        assert output in wording(completed.stderr)


def test_the_command_shows_the_order_of_a_valid_history(tmp_path: Path) -> None:
    rows = "".join(f"write,{number},k,,{number},{number + 0.5}\n" for number in range(60))
    (tmp_path / "writes.csv").write_text(f"f,value,key,result,call,return\n{rows}read,,k,59,70,71\n")
    completed = rashomon("check", tmp_path / "writes.csv", "--linearization")
    assert completed.exit_code == 0
    assert snapshot("a linearization of key k:") in wording(completed.stdout)
    assert "    50       49.000 - 49.500 s  row 51  write k 49" in completed.stdout
    assert snapshot("and 11 more operations: use --json to print all of them") in wording(completed.stdout)
    completed = rashomon("check", tmp_path / "writes.csv", "--linearization", "--json", "--jobs", "2")
    (order,) = json.loads(completed.stdout)[0]["linearization"].values()
    assert [operation["value"] for operation in order] == [*range(60), None]
    assert "linearization" not in rashomon("check", tmp_path / "writes.csv", "--json").stdout


def test_progress_is_one_line_on_a_terminal_only() -> None:
    for is_terminal in (True, False):
        out = Console(file=StringIO(), force_terminal=is_terminal, width=120)
        with show_progress(out, delay_seconds=0) as progress:
            progress(CheckProgress("reading", operations=4096))
            progress(CheckProgress("judging", 300, 12, 40_000, 1_200, 1_234_567))
        shown = out.file.getvalue()  # type: ignore[attr-defined]
        output = "judging: 12 of 300 keys, 1,200 of 40,000 operations, 1,234,567 configurations, 0 s"
        assert (output in shown) is is_terminal
        assert bool(shown) is is_terminal


@pytest.mark.slow
def test_a_check_can_be_cancelled_while_it_reads(tmp_path: Path) -> None:
    (tmp_path / "writes.csv").write_text(
        "f,value,call,return\n" + "".join(f"write,{number},{number},{number}\n" for number in range(9_000))
    )
    updates: list[CheckProgress] = []

    def look_on(status: CheckProgress) -> bool:
        updates.append(status)
        return False

    result = check(tmp_path / "writes.csv", "register", progress=look_on)
    assert (result.verdict, [progress.phase for progress in updates]) == ("unknown", ["reading"])
    assert snapshot("was canceled while") in wording(result.sentence)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("model", "message"),
    [
        (
            models.RaisesInStep(),
            snapshot("step\\(\\) for bid\\(3\\) = true \\(event 0\\) in the state 0 raised KeyError: 'highest'"),
        ),
        (
            models.ExitsInStep(),
            snapshot("step\\(\\) for bid\\(3\\) = true \\(event 0\\) in the state 0 raised SystemExit: 5"),
        ),
        (models.GivesNothing(), snapshot("returned None; it must return a non-empty list of states")),
        (models.GivesEmptyList(), snapshot("returned \\[\\]; it must return a non-empty list of states")),
        (models.GivesLists(), snapshot("which is not hashable; use tuples")),
        (models.BeginsWithList(), snapshot("initial\\(\\) returned the state \\[\\]")),
        (models.RaisesInPure(), snapshot("pure\\(\\) for bid\\(3\\) = true \\(event 0\\) raised")),
        (models.RaisesInPartition(), snapshot("partition\\(\\) for bid")),
        (models.PartitionsByNumber(), snapshot("returned 3, which is not a string")),
        (models.RaisesInProblem(), snapshot("problem\\(\\) for bid")),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_broken_model_gives_a_message_and_no_verdict(model: Model, message: str) -> None:
    with pytest.raises(ModelError, check=message_matches(message)) as caught:
        check(operations(("bid", 3, True), ("bid", 4, True)), model)
    assert "\n" not in str(caught.value)


@pytest.mark.slow
def test_a_slow_step_is_stopped_in_time() -> None:
    history = [{**row, "call": 0} for row in operations(*[("bid", number, None) for number in range(12)])]
    for number, row in enumerate(history):
        row["process"] = number
    result = check(history, models.Slow(), limits=Limits(time_seconds=0.2))
    assert result.verdict == "unknown"
    assert snapshot("time limit of 0.2 s") in wording(result.sentence)


def test_builtin_models_are_not_guarded() -> None:
    assert isinstance(guard_model(model_by_name("queue")), type(model_by_name("queue")))
    assert guard_model(models.Auction()).name == "auction"


@pytest.mark.slow
def test_a_crash_of_the_checker_is_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    def crash(*arguments: object) -> None:
        raise RuntimeError("boom")

    monkeypatch.setattr("rashomon.checking.checkers.check.Linearizable.check_validated_record", crash)
    result = check(FRESH, "register")
    assert result.verdict == "unknown"
    assert "RuntimeError: boom" in result.sentence


@pytest.mark.slow
def test_operations_are_placed_in_their_file(tmp_path: Path) -> None:
    log = tmp_path / "etcd.log"
    log.write_text("something else\n" + ETCD.format(0, "invoke", "read", "nil") + ETCD.format(1, "invoke", "cas", "5"))
    with pytest.raises(BadInput, check=message_matches(snapshot(r"etcd.log:3: a cas takes the value"))):
        check(log, "register")
    table = tmp_path / "operations.csv"
    table.write_text("f,value,result,call,return\nread,,1,5,6\n\ncas,7,true,1,2\n")
    with pytest.raises(BadInput, check=message_matches(snapshot(r"operations.csv:4: a cas takes the value"))):
        check(table, "register")


@pytest.mark.slow
def test_the_command_on_a_table_of_three_lines(tmp_path: Path) -> None:
    table = tmp_path / "operations.csv"
    table.write_text("f,value,result,call,return\nwrite,5,,0,1\nread,,4,2,3\n")
    completed = rashomon("check", table)
    assert completed.exit_code == 1
    assert snapshot("value from nowhere") in wording(completed.stdout)
    assert "read -> 4" in completed.stdout
    assert rashomon("check", table, "--initial", "4").exit_code == 1
    table.write_text("f,value,result,call,return\nwrite,5,,0,1\nread,,5,2,3\n")
    assert rashomon("check", table).exit_code == 0


@pytest.mark.slow
def test_a_finding_is_rendered_as_bars(tmp_path: Path) -> None:
    table = tmp_path / "operations.csv"
    table.write_text(
        "process,f,value,result,call,return\n0,write,1,,0,1\n1,write,2,,2,500\n2,read,,2,3,4\n3,read,,1,600,601\n"
    )
    completed = rashomon("check", table, "--explain")
    assert completed.exit_code == 1
    rendered = [line.strip() for line in completed.stdout.splitlines() if "|" in line]
    assert [line.split("  ")[0] for line in rendered] == ["p0 write 1", "p1 write 2", "p3 read -> 1"]
    first, write, late = ((line.index("|"), line.rindex("|")) for line in rendered)
    assert first[0] < first[1] < write[0] < write[1] < late[0] < late[1]
    assert rendered[2].endswith("600.000 - 601.000 s")


@pytest.mark.slow
def test_the_verdict_alone(tmp_path: Path) -> None:
    result = check(STALE, "register", verdict_only=True)
    assert (result.verdict, result.findings) == ("violation", [])
    assert result.sentence == check(STALE, "register").sentence
    table = tmp_path / "operations.csv"
    table.write_text("f,value,result,call,return\nwrite,1,,0,1\nread,,2,2,3\n")
    completed = rashomon("check", table, "--verdict-only", "--json")
    assert completed.exit_code == 1
    assert json.loads(completed.stdout)[0]["findings"] == []


@pytest.mark.slow
def test_bars_of_operations_that_never_returned_or_took_no_time() -> None:
    never = {"process": "a", "f": "write", "key": "k", "value": "x" * 50, "type": "info", "call": 5, "return": None}
    instant = {"process": 1, "f": "read", "key": "k", "value": None, "result": 1, "type": "ok", "call": 7, "return": 7}
    first, second = render_bars([never, instant])
    assert re.fullmatch(r'a write k "x+\.\.\.  \|-+  0\.000 - never', first), first
    assert re.fullmatch(r"p1 read k -> 1 +\|\| +0\.000 - 0\.000 s", second), second
    assert render_bars([]) == []
    first, second = render_bars([{**instant, "return": 20}, {**instant, "call": 9, "return": 12}])
    assert first.index("|") < second.index("|") < second.rindex("|") < first.rindex("|")
    many = [{**instant, "call": number, "return": number + 1} for number in range(200)]
    assert len({len(line) for line in render_bars(many)}) == 1


@pytest.mark.slow
def test_the_command_on_edn_and_with_json(tmp_path: Path) -> None:
    history = tmp_path / "history.edn"
    history.write_text(
        "[{:process 0 :type :invoke :f :acquire} {:process 1 :type :invoke :f :acquire}\n"
        " {:process 0 :type :ok :f :acquire} {:process 1 :type :ok :f :acquire}]\n"
    )
    completed = rashomon("check", history, "--json")
    assert completed.exit_code == 1
    (result,) = json.loads(completed.stdout)
    assert (result["verdict"], result["statistics"]["model"]) == ("violation", "lock")
    assert rashomon("check", history, "--model", "register").exit_code == 3


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--format", "xml"], snapshot("unknown format 'xml'")),
        (["--initial", "{"], snapshot("--initial '{' is not JSON")),
        (["--initial", "NaN"], snapshot("--initial 'NaN' is not JSON")),
        (["--initial", "[1e400]"], snapshot("--initial '[1e400]' is not JSON")),
        (["--model", "nothing"], snapshot("unknown model 'nothing'")),
        (["--model", "queue"], snapshot("operations.csv:2: the model queue has no function 'write'")),
        (["--format", "edn"], snapshot("operations.csv:1: \"f\" is not an operation map")),
    ],
)  # fmt: skip
def test_bad_input_gives_one_message_and_exit_code_3(tmp_path: Path, arguments: list[str], message: str) -> None:
    table = tmp_path / "operations.csv"
    table.write_text("f,value,result,call,return\nwrite,5,,0,1\n")
    completed = rashomon("check", table, *arguments)
    assert completed.exit_code == 3
    assert message in wording(completed.stderr)
    assert completed.output.count("\n") == 1


TABLE = b"f,value,result,call,return\nwrite,5,,0,1\nread,,4,2,3\n"


@contextmanager
def piped(text: bytes) -> Iterator[int]:
    """The end of a pipe out of which this comes."""
    out, into = os.pipe()
    try:
        with os.fdopen(into, "wb") as file:
            file.write(text)
        yield out
    finally:
        os.close(out)


@pytest.mark.slow
def test_a_history_comes_through_a_pipe() -> None:
    with piped(TABLE) as out:
        completed = rashomon("check", f"/dev/fd/{out}")
    assert completed.exit_code == 1
    assert "row 3 read 4" in completed.stdout
    with piped(TABLE.replace(b"read", b"flub")) as out, pytest.raises(BadInput, match=rf"^/dev/fd/{out}:3: .* flub"):
        check(f"/dev/fd/{out}")


@pytest.mark.slow
def test_a_dash_is_standard_input(tmp_path: Path) -> None:
    before = os.dup(0)
    try:
        with piped(TABLE) as out:
            os.dup2(out, 0)
            assert rashomon("check", "-").exit_code == 1
        with piped(TABLE) as out:
            os.dup2(out, 0)
            assert rashomon("convert", "-", tmp_path / "history.edn", "--to", "edn").exit_code == 0
    finally:
        os.dup2(before, 0)
        os.close(before)
    assert rashomon("check", tmp_path / "history.edn").exit_code == 1


@pytest.mark.slow
def test_dev_null_is_an_empty_history() -> None:
    completed = rashomon("check", "/dev/null")
    assert completed.exit_code == 2
    assert snapshot("there is nothing to check") in wording(completed.stdout)


def test_a_check_can_be_cancelled_while_it_waits_on_a_pipe() -> None:
    out, into = os.pipe()
    try:
        result = check(f"/dev/fd/{out}", limits=Limits(cancelled=lambda: True))
    finally:
        os.close(out)
        os.close(into)
    assert (result.verdict, snapshot("was being read") in wording(result.sentence)) == ("unknown", True)


@pytest.mark.slow
def test_a_function_that_no_model_supports_is_reported_with_its_line(tmp_path: Path) -> None:
    table = tmp_path / "operations.csv"
    table.write_text("f,value,result,call,return\nwrite,5,,0,1\nflub,,4,2,3\nflub,,4,4,5\n")
    completed = rashomon("check", table)
    assert completed.exit_code == 3
    assert snapshot(
        "operations.csv:3: no built-in model supports the operation flub (register: read, write, cas, delete; "
    ) in wording(completed.stderr)


def test_models_are_listed() -> None:
    completed = rashomon("list", "models")
    assert completed.exit_code == 0
    for name in checking.MODELS:
        assert name in completed.output


def test_operations_of_a_record_are_taken_as_they_are() -> None:
    record = checking.record_from(STALE)
    assert check(record, "register").verdict == "violation"
    assert all(isinstance(operation, HistoryOperation) for operation in record.operations)


def test_the_model_from_the_manual_checks_histories() -> None:
    names: dict[str, Any] = {}
    exec(compile(example("reference/models.md", "auctions.py"), "model", "exec"), names)
    auction = names["Auction"]()
    assert check(operations(("bid", 3, True), ("bid", 2, False)), auction).verdict == "valid"
    assert check(operations(("bid", 3, True), ("bid", 2, True)), auction).verdict == "violation"


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("torn.jsonl", '{"process": 0, "type"', snapshot(r"torn.jsonl:1: not JSON")),
        (
            "early.csv",
            "f,value,call,return\nwrite,1,-0.5,2\n",
            snapshot("early.csv:2: the time of the call, -0.5 s, is negative"),
        ),
        (
            "back.csv",
            "f,value,call,return\nwrite,1,5,2\n",
            snapshot("back.csv:2: the operation returns at 2 s, before its call at 5 s"),
        ),
        (
            "late.csv",
            "f,value,call,return\nwrite,1,1e400,1e400\n",
            snapshot("late.csv:2: call '1e400' is not a time"),
        ),
        (
            "late.csv",
            "time_ns,process,type,f,value\n1e10332563,0,invoke,read,\n",
            snapshot("late.csv:2: time '1e10332563' is not a time"),
        ),
        (
            "process.edn",
            "{:process [], :type :invoke, :f :write, :value 1}\n",
            snapshot(r"process \[\] is neither a number nor a name"),
        ),
        ("f.edn", "{:process 0, :type :ok, :f [], :value 1}\n", snapshot("which it did not invoke")),
        (
            "late.jsonl",
            f'{{"process":0,"type":"invoke","f":"read","time":1{"0" * 400}}}\n',
            snapshot("is too large"),
        ),
    ],
)
def test_files_with_nothing_to_check_are_rejected(tmp_path: Path, name: str, text: str, message: str) -> None:
    (tmp_path / name).write_text(text)
    with pytest.raises(BadInput, check=message_matches(message)):
        check(tmp_path / name, "register")


@pytest.mark.long
@pytest.mark.parametrize("shape", ["log", "events.csv", "operations.csv", "edn", "porcupine"])
def test_a_file_cut_in_its_last_line_gives_no_false_violation(tmp_path: Path, shape: str) -> None:
    """Cut everywhere: within a number it still looks like one."""
    text = {
        "log": "0\t:invoke\t:write\t12\n0\t:ok\t:write\t12\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\t12\n",
        "events.csv": "process,type,f,value\n0,invoke,write,12\n0,ok,write,12\n1,invoke,read,\n1,ok,read,12\n",
        "operations.csv": "f,value,result,call,return\nwrite,1,,0,0.5\nread,,1,3,4\nwrite,2,,1,250\n",
        "edn": "{:process 0 :type :invoke :f :write :value 12}{:process 0 :type :ok :f :write :value 12}\n"
        "{:process 1, :type :invoke, :f :read, :value nil}\n{:process 1, :type :ok, :f :read, :value 12}\n",
        "porcupine": '{:process 0, :type :invoke, :f :put, :key "a", :value "12"}\n'
        '{:process 0, :type :ok, :f :put, :key "a", :value "12"}\n{:process 1, :type :invoke, :f :get, :key "a", :value nil}\n'
        '{:process 1, :type :ok, :f :get, :key "a", :value "12"}\n',
    }[shape]
    file = tmp_path / shape
    file.write_text(text)
    assert check(file).verdict == "valid"
    for end in range(text.index("\n", text.index("\n") + 1), len(text)):
        file.write_text(text[:end])
        assert check(file).verdict != "violation", text[:end]


@pytest.mark.slow
def test_a_violation_before_the_cut_is_certain(tmp_path: Path) -> None:
    stale = "0\t:invoke\t:read\tnil\n0\t:ok\t:read\t7\n"
    file = tmp_path / "history.txt"
    file.write_text(f"{stale}0\t:inv")
    assert check(file, literal=True).verdict == "violation"
    file.write_text(stale.removesuffix("\n"))
    result = check(file, literal=True)
    assert result.verdict == "unknown"
    assert snapshot("add a line break if the file is complete") in wording(result.sentence)


@pytest.mark.slow
def test_nothing_in_a_file_controls_the_terminal(tmp_path: Path) -> None:
    evil = "\x1b]0;title\x07\x9b31m\u202e"
    rows = [
        {"f": "write", "value": 1, "process": evil, "key": evil},
        {"f": "read", "result": 2, "process": evil, "key": evil},
    ]
    events = [{"type": kind, **row} for row in rows for kind in ("invoke", "ok")]
    for event in events:
        if event["type"] == "invoke":
            event.pop("result", None)
    (tmp_path / "history.jsonl").write_text("".join(json.dumps(event) + "\n" for event in events))
    for options in ([], ["--explain"], ["--model", "queue"]):
        output = rashomon("check", tmp_path / "history.jsonl", *options).output
        assert not set(evil) & set(output) - set("]0;title31m"), options


def test_a_log_without_a_single_operation_is_no_history(tmp_path: Path) -> None:
    (tmp_path / "jepsen.log").write_text("INFO something began\nINFO something ended\n")
    with pytest.raises(BadInput, check=message_contains(snapshot("no line of this file is an operation"))):
        check(tmp_path / "jepsen.log", "register", format="jepsen-log")


def test_invalid_times_are_rejected_in_a_list_too() -> None:
    for call in (1e301, 1e25, float("nan")):
        with pytest.raises(BadInput, check=message_contains(snapshot("operation 0 of the history"))):
            check([{"f": "write", "value": 1, "call": call, "return": call}], "register")


@pytest.mark.slow
def test_long_messages_wrap_with_a_hanging_indent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "100")  # else a file has them in one line
    (tmp_path / "stale.csv").write_text("f,value,result,call,return\nwrite,1,,0,1\nwrite,2,,2,3\nread,,1,4,5\n")
    output = rashomon("check", tmp_path / "stale.csv").stdout.splitlines()
    assert output[1].startswith("  stale read: ")
    assert output[2].startswith("    ") and not output[2].startswith("     ")
    assert not any(line.endswith(" ") for line in output)


def test_json_output_is_valid_and_safe_to_print(tmp_path: Path) -> None:
    names = ["\ud800", "\x1b]0;title\x07", "\u202e", "\x7f"]
    events = [
        {"type": kind, "process": name, "f": "read", "key": name, **({"result": name} if kind == "ok" else {})}
        for name in names
        for kind in ("invoke", "ok")
    ]
    (tmp_path / "history.jsonl").write_text("".join(f"{json.dumps(event)}\n" for event in events))
    completed = rashomon("check", tmp_path / "history.jsonl", "--json", "--literal")
    assert completed.exit_code == 1, completed.output
    assert re.search("[^\n -~]", completed.stdout) is None
    (result,) = json.loads(completed.stdout)
    assert sorted(finding["operations"][0]["process"] for finding in result["findings"]) == sorted(names)


@pytest.mark.slow
def test_numbers_that_are_too_large_never_become_infinite(tmp_path: Path) -> None:
    (tmp_path / "history.csv").write_text("f,value,result,call,return\nwrite,1e400,,0,1\nread,,1e401,2,3\n")
    completed = rashomon("check", tmp_path / "history.csv", "--json")
    assert completed.exit_code == 1
    assert "Infinity" not in completed.stdout
    (tmp_path / "history.edn").write_text(
        "{:process 0 :type :invoke :f :write :value 1e400}{:process 0 :type :ok :f :write :value 1e400}"
        "{:process 0 :type :invoke :f :read}{:process 0 :type :ok :f :read :value 1e401}\n"
    )
    assert rashomon("check", tmp_path / "history.edn").exit_code == 1
    (tmp_path / "history.jsonl").write_text('{"process":0,"type":"invoke","f":"write","value":1e400}\n')
    completed = rashomon("check", tmp_path / "history.jsonl")
    assert (
        completed.exit_code,
        snapshot("history.jsonl:1: not JSON (the number 1e400 is too large)") in wording(completed.stderr),
    ) == (3, True)
    assert json.loads(json_text([math.inf, {"x": -math.inf}])) == ["Infinity", {"x": "-Infinity"}]


@pytest.mark.slow
def test_reads_of_nil_are_reads_of_null_or_have_an_unknown_result(tmp_path: Path) -> None:
    log = tmp_path / "etcd.log"
    log.write_text("".join(ETCD.format(0, kind, "read", "nil") for kind in ("invoke", "ok") * 2))
    assert rashomon("check", log).exit_code == 0
    completed = rashomon("check", log, "--initial", "0")
    assert completed.exit_code == 2
    assert "--nil-is-unknown" in completed.stdout
    assert rashomon("check", log, "--initial", "0", "--literal").exit_code == 1
    completed = rashomon("check", log, "--initial", "0", "--nil-is-unknown")
    assert completed.exit_code == 2  # no other operation is left
    assert snapshot("2 reads of nil ignored") in wording(" ".join(completed.stdout.split()))
    log.write_text(log.read_text() + "".join(ETCD.format(0, kind, "read", "7") for kind in ("invoke", "ok")))
    completed = rashomon("check", log, "--initial", "0", "--nil-is-unknown")
    assert (completed.exit_code, completed.stderr) == (1, "")
    assert rashomon("check", tmp_path / "none.csv", "--nil-is-unknown").exit_code == 3


@pytest.mark.slow
def test_reads_that_were_called_with_their_result(tmp_path: Path) -> None:
    history = tmp_path / "history.edn"
    write = "{:process 0 :type :invoke :f :write :value 4}{:process 0 :type :ok :f :write :value 4}"
    read = "{{:process 1 :type :invoke :f :read :value {}}}{{:process 1 :type :ok :f :read :value {}}}\n"
    for called, returned, code in ((4, 4, 0), ("nil", 4, 0), (5, 5, 1), (4, 5, 3)):
        history.write_text(write + read.format(called, returned))
        assert rashomon("check", history).exit_code == code, (called, returned)


def test_the_suggested_initial_value_can_be_pasted_into_a_shell() -> None:
    result = check([{"process": 0, "f": "read", "result": "a b", "call": 0, "return": 1}], "register", literal=True)
    assert """--initial '"a b"'""" in result.findings[0].sentence


@pytest.mark.parametrize("option", ["linearization", "nil_is_unknown"])
def test_an_option_without_effect_on_transactions_is_rejected(option: str) -> None:
    history = [{"process": 0, "f": "txn", "type": kind, "value": [["w", "x", 1]]} for kind in ("invoke", "ok")]
    with pytest.raises(BadInput, match=f"--{option.replace('_', '-')} does not apply to transactions"):
        check(history, "serializable", **{option: True})
