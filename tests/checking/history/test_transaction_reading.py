"""Transactions are read as they were meant, or rejected: their steps, values, columns and places."""

from __future__ import annotations

import json
import random
import tracemalloc
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from inline_snapshot import snapshot

from rashomon import BadInput, check
from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.isolation import check_list
from rashomon.checking.checkers.isolation.recorder import read_file
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.formats import open_history
from rashomon.checking.history.formats.python import record_from
from rashomon.checking.history.formats.steps import StepParser
from tests.support.mutate import mutate_value
from tests.support.snapshots import message_contains, message_matches, wording
from tests.support.tiers import first_is_fast
from tests.support.typed_transactions import events, rashomon, write
from tests.support.verdicts import verdict_of_checker

STRICT = "strict-serializable"


def check_text(directory: Path, text: str, model: str = "serializable", **options: Any) -> CheckResult:
    (directory / "history").write_text(text)
    return check(directory / "history", model, **options)


def serial(*transactions: list[Any]) -> list[dict[str, Any]]:
    """Return the events of transactions that run one after the other."""
    return [
        {"process": process, "type": kind, "f": "txn", "value": steps}
        for process, steps in enumerate(transactions)
        for kind in ("invoke", "ok")
    ]


def anomalies(result: CheckResult) -> list[str]:
    return [finding.anomaly for finding in result.findings]


# ---- steps as text


@pytest.mark.parametrize(
    ("text", "steps"),
    [
        ('r x ["a b", "c;d" "e]"]', [["r", "x", ["a b", "c;d", "e]"]]]),
        ("append x 'pen'; r x ['pen', 'red ink']", [["append", "x", "pen"], ["r", "x", ["pen", "red ink"]]]),
        ("w x \u201cgreen tea\u201d", [["w", "x", "green tea"]]),
        ("r x [[1, 2] [3]];", [["r", "x", [[1, 2], [3]]]]),
        ('w "a b" {"c": "; "}', [["w", "a b", {"c": "; "}]]),
        ("R x None; W o'neil True", [["r", "x", None], ["w", "o'neil", True]]),
        ("w id=7 -1; w none YQ==", [["w", "id=7", -1], ["w", "none", "YQ=="]]),
        ('w "" "\\""', [["w", "", '"']]),
        ("w YQ== Yg==; w user: 1; r x", [["w", "YQ==", "Yg=="], ["w", "user:", 1], ["r", "x", None]]),
        ("w a[0] 1,5; r a,b c[1]; r x[1]", [["w", "a[0]", "1,5"], ["r", "a,b", "c[1]"], ["r", "x", [1]]]),
        ("r 7 [0 10, 007]; r nil [3,4 5]", [["r", 7, [0, 10, "007"]], ["r", "nil", [3, 4, 5]]]),
        ('[["r", "x", 1]]', [["r", "x", 1]]),
        pytest.param(f"w x{' ' * 100_000}1{' ' * 100_000}", [["w", "x", 1]], id="many blanks"),
    ],
)
def test_steps_are_parsed(text: str, steps: list[Any]) -> None:
    assert json.dumps(StepParser().parse(text, True, 1)) == json.dumps(steps)


@pytest.mark.parametrize(
    "text",
    [
        *(
            "r x=1",
            "r x->1",
            "r x = 1",
            "r x -> 1",
            "r x =1",
            "r x= 1",
            "r x: 1",
            "r x:1",
            "r x=1 y=2",
            "r x=[1]",
            "w x=1",
        ),
        *(
            "w x",
            "r x,1",
            "append x 1,2",
            "r x:[1]",
            "r x := 1",
            "r(x) 1",
            "r x, 1",
            "w x 1, w y 2",
            "r x [1",
            "r x 1]",
            'r x "a',
            "r x {1, 2}",
            "r x (1, 2)",
        ),
        pytest.param(f"r x {'[' * 10_000}", id="deep"),
    ],
)
def test_steps_that_could_be_misread_are_rejected(text: str) -> None:
    with pytest.raises(BadInput, check=message_contains(snapshot("operation 1 of the history"))):
        check([{"transaction": "w x 1"}, {"transaction": text}])


def test_a_read_that_did_not_commit_has_no_result(tmp_path: Path) -> None:
    assert check_text(tmp_path, "transaction,type\nr x; w x 1,fail\nr x; w x 2,info\nr x 2,ok\n").verdict == "valid"
    with pytest.raises(BadInput, check=message_contains(snapshot(r"history:3: the step 'r x=1' has a symbol"))):
        check_text(tmp_path, "client,transaction\nann,w x 1\nbob,r x=1\n")


def test_a_string_with_blanks_is_one_element(tmp_path: Path) -> None:
    assert check_text(tmp_path, 'client\ttransaction\nann\tappend x "a b"\nbob\tr x ["a b"]\n').verdict == "valid"


# ---- values


@pytest.mark.parametrize(
    ("appended", "read"), [(0, False), (True, 1), (1.0, True), ([0], [False]), ({"a": 1}, {"a": True})]
)
@pytest.mark.parametrize("is_longer", [False, True])
def test_booleans_differ_from_numbers_in_lists(appended: Any, read: Any, is_longer: bool) -> None:
    def verdict(element: Any) -> str:
        last = [["append", "x", 8], ["r", "x", [7, element, 8]]] if is_longer else [["r", "x", [7, element]]]
        return check(
            serial([["append", "x", 7], ["append", "x", appended]], [["r", "x", [7, appended]]], last), STRICT
        ).verdict

    assert (verdict(appended), verdict(read)) == ("valid", "violation")


@pytest.mark.parametrize(
    ("appended", "read"), [(1, 1.0), ([1], (1.0,)), (float("nan"), float("nan")), (np.int64(1), 1)]
)
def test_equal_values_of_other_types_agree_in_lists(appended: Any, read: Any) -> None:
    assert check(serial([["append", "x", appended]], [["r", "x", [appended]]], [["r", "x", [read]]]), STRICT)


def test_boolean_keys_are_keys_of_their_own() -> None:
    history = serial([["w", 1, 5], ["w", True, 6], ["w", False, 7]], [["r", True, 6], ["r", 1, 5], ["r", 0, None]])
    assert check(history, STRICT)


def test_numbers_of_numpy_are_numbers() -> None:
    history = serial([["w", np.int64(3), np.int32(5)]], [["r", 3, np.float64(5)], ["r", np.str_("y"), None]])
    history = [
        {**event, "process": np.int64(event["process"]), "time": np.int64(at)} for at, event in enumerate(history)
    ]
    assert check(history).statistics["strongest"] == [STRICT]
    with pytest.raises(BadInput, check=message_matches(snapshot(r"event 1: .* is not a JSON value"))):
        check(serial([["w", "x", object()]]))


def test_values_that_are_nested_too_deeply_are_rejected(tmp_path: Path) -> None:
    deep = json.loads("[" * 150 + "]" * 150)
    with pytest.raises(BadInput, check=message_contains(snapshot("nested too deeply"))):
        check(write(tmp_path, "jsonl", serial([["w", "x", 1]], [["append", "y", deep]])))


@pytest.mark.parametrize("initial", [0, 0.0, "", False, 2**70])
def test_null_is_an_unwritten_value_if_registers_have_another_initial_value(initial: Any) -> None:
    assert check(serial([["r", "x", initial]], [["w", "x", None]], [["r", "x", None]]), STRICT, initial=initial)
    lost = check(serial([["r", "x", initial]], [["r", "x", None]]), STRICT, initial=initial)
    assert anomalies(lost) == [snapshot("value from nowhere")]
    assert lost.findings[0].operations[0]["value"] == [["r", "x", None]]


@pytest.mark.slow
def test_findings_show_the_initial_value_that_was_read() -> None:
    (finding,) = check(serial([["w", "x", 1]], [["r", "x", 0]]), STRICT, initial=0).findings
    assert "read 0 in x" in finding.sentence
    assert finding.operations[-1]["value"] == [["r", "x", 0]]


def test_null_is_still_an_empty_list_with_an_initial_value() -> None:
    assert check(serial([["r", "x", None], ["r", "y", 0], ["r", "z", None]], [["append", "x", 1]]), STRICT, initial=0)


# ---- events


@pytest.mark.parametrize("kind", ["jsonl", "edn", "json"])
@pytest.mark.parametrize(
    "completed",
    [
        [["append", "x", 1]],
        [["append", "x", 1], ["append", "y", 3]],
        [["append", "x", 1], ["r", "y", None]],
        [["append", "x", 1], ["append", "z", 2]],
        [["append", "x", 1], ["w", "y", 2]],
        [["append", "x", 1], ["append", "y", None]],
    ],
)
def test_a_completion_has_the_writes_of_its_invocation(tmp_path: Path, kind: str, completed: list[Any]) -> None:
    invocation, completion = serial([["append", "x", 1], ["append", "y", 2]])
    history = [invocation, {**completion, "value": completed}]
    for source in (history, write(tmp_path, kind, history)):
        with pytest.raises(
            BadInput, check=message_contains(snapshot("a completion must repeat every step of its invocation"))
        ):
            check(source)


@pytest.mark.slow
@pytest.mark.parametrize("instead", [[["append", "x", [1]]], [["w", "x", 2]], [["r", "y", [1]]], []])
def test_a_completion_has_the_reads_of_its_invocation(tmp_path: Path, instead: list[Any]) -> None:
    invocation, completion = serial([["append", "x", 1], ["r", "x", None]])
    history = [invocation, {**completion, "value": [["append", "x", 1], *instead]}]
    for source in (history, write(tmp_path, "edn", history)):
        with pytest.raises(BadInput, match="must repeat every step"):
            check(source)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["jsonl", "edn", "json"])
def test_events_need_no_process_unless_they_overlap(tmp_path: Path, kind: str) -> None:
    def anonymous(overlapping: bool) -> Path:
        history = events("+x1 +y1 | x=1 y=", overlapping)
        return write(tmp_path, kind, [{"type": event["type"], "value": event["value"]} for event in history])

    assert check(anonymous(False), "serializable").verdict == "violation"
    with pytest.raises(BadInput, check=message_contains(snapshot("give every event a process"))):
        check(anonymous(True))


def test_a_completion_needs_an_invocation_if_others_have_one() -> None:
    history = serial([["w", "x", 1]], [["r", "x", 1]])
    assert check(history[1::2], "serializable")
    with pytest.raises(
        BadInput, check=message_contains(snapshot("event 0: process 0 completes 'txn', which it did not invoke"))
    ):
        check(history[1:], "serializable")


def test_indexes_may_have_gaps_in_the_histories_of_elle_only(tmp_path: Path) -> None:
    history = [{**event, "index": 2 * at + 1} for at, event in enumerate(serial([["w", "x", 1]], [["r", "x", 1]]))]
    assert check(write(tmp_path, "jsonl", history), STRICT)
    with pytest.raises(BadInput, check=message_contains(snapshot("events are missing"))):
        check(write(tmp_path, "jsonl", [{**event, "f": "transaction"} for event in history]), STRICT)


@pytest.mark.slow
@pytest.mark.parametrize(("delay_ns", "is_accepted"), [(100, True), (50_000_000, True), (3_000_000_000, False)])
def test_jepsen_may_record_an_event_slightly_late(tmp_path: Path, delay_ns: int, is_accepted: bool) -> None:
    start = 10**10
    times = (start, start - delay_ns, start + 1, start + 2)
    file = write(tmp_path, "edn", [{**event, "time": at} for event, at in zip(events("x:1 | x~1"), times, strict=True)])
    assert rashomon("check", file, "--model", STRICT).exit_code == (0 if is_accepted else 3)


@pytest.mark.slow
def test_the_history_of_a_run_is_never_rejected_for_its_times() -> None:
    times = (50 * 10**9, 60 * 10**9, 5, -1)
    history = [{**event, "time": at} for event, at in zip(events("+x1 | x=", overlapping=False), times, strict=True)]
    (finding,) = check_list(history, STRICT, Limits(), is_run=True).findings
    assert [operation["index"] - 1 for operation in finding.operations] == [1, 3]


@pytest.mark.long
def test_the_quick_and_the_general_reader_of_json_lines_agree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def read(file: Path) -> str:
        try:
            return repr(read_file(open_history(file, "jsonl"), lambda count: None))
        except BadInput as error:
            return str(error)

    history = events("+x1 y~ | ? x=1 y:2 | ! x= y:3 | x=1 y~2")
    history = [{**event, "time": at, "replica": f"n{at}"} for at, event in enumerate(history)]
    accepted = 0
    for seed in range(300):
        rng = random.Random(seed)
        damaged = [
            mutate_value(rng, event, 1) if rng.random() < 0.1 else event for event in history[: rng.randint(4, 8)]
        ]
        file = tmp_path / "history"
        file.write_text("".join(json.dumps(event, default=str) + rng.choice(["\n", "\n\n"]) for event in damaged))
        quick = read(file)
        accepted += quick.startswith("TransactionHistory(")
        with monkeypatch.context() as patch:
            patch.setattr("rashomon.checking.history.formats.reader.read_operations", lambda *arguments: None)
            assert read(file) == quick, f"seed {seed}"
    assert 50 < accepted < 300


@pytest.mark.long
def test_only_the_longest_list_of_a_key_is_kept(tmp_path: Path) -> None:
    elements = list(range(1000, 3000))
    file = write(tmp_path, "jsonl", serial(*([["r", "x", elements[:length]]] for length in range(1800, 2000))))
    tracemalloc.start()
    try:
        assert len(read_file(open_history(file), lambda count: None)) == 200
        assert tracemalloc.get_traced_memory()[1] < file.stat().st_size / 2
    finally:
        tracemalloc.stop()


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["jsonl", "edn"])
@pytest.mark.parametrize(
    "invoked",
    [
        [["r", "x", None], ["w", "x", None], ["w", "y", 2]],
        [["r", "x"], ["w", "x"], ["w", "y", 2]],
        [["r", "x", None]],
        [["w", "y", 2], ["w", "x", 1]],
        [["r", "x", None], ["increment", "x", None]],
    ],
)
def test_a_completion_may_add_to_its_invocation(tmp_path: Path, kind: str, invoked: list[Any]) -> None:
    for seen, verdict in ((1, "valid"), (None, "violation")):
        history = serial([["r", "x", None], ["w", "x", 1], ["w", "y", 2]], [["r", "x", seen]])
        history[0] = {**history[0], "f": "update", "value": invoked}
        assert check(history, STRICT).verdict == check(write(tmp_path, kind, history), STRICT).verdict == verdict


@pytest.mark.parametrize("invoked", [[["w", "x", None]], [["r", "y", None]], []])
def test_an_unknown_outcome_may_hide_a_computed_write(invoked: list[Any]) -> None:
    def history(outcome: str, seen: int) -> list[dict[str, Any]]:
        reads = [step for step in invoked if step[0] == "r"]
        first, *rest = serial([*reads, ["w", "x", 1]], invoked, invoked, [["r", "x", seen]])
        rest = [{**event, "type": outcome} if at in (2, 4) else event for at, event in enumerate(rest)]
        return [{**first, "value": invoked}, *rest]

    assert check(history("info", 1), STRICT)
    assert anomalies(check(history("fail", 2), STRICT)) == [snapshot("value from nowhere")]
    with pytest.raises(
        BadInput, check=message_contains(snapshot("may come from a transaction with an unknown outcome"))
    ):
        check(history("info", 2), STRICT)


@pytest.mark.slow
def test_indexes_may_have_gaps_after_an_event_of_jepsens_nemesis(tmp_path: Path) -> None:
    history = [{"process": "nemesis", "type": "info", "f": "start"}, *serial([["w", "x", 1]])]
    assert check(write(tmp_path, "jsonl", [{**event, "index": 2 * at} for at, event in enumerate(history)]), STRICT)


# ---- rows


@pytest.mark.slow
@pytest.mark.parametrize("header", ["txn,steps", "transaction,steps", "txn,transaction"])
def test_a_column_next_to_the_steps_may_be_an_identifier(tmp_path: Path, header: str) -> None:
    result = check_text(tmp_path, f"client,{header}\nann,1,w x 1\nbob,2,r x 7\n", literal=True)
    assert anomalies(result) == [snapshot("value from nowhere")]
    assert f"ignored: {header.partition(',')[0]}" in result.statistics["read_as"]


@pytest.mark.slow
@pytest.mark.parametrize("key", first_is_fast(["YQ==", "user:", "user:1", "seats[3]"]))
def test_keys_may_contain_signs(tmp_path: Path, key: str) -> None:
    for seen, verdict in (("1", "valid"), ("null", "violation")):
        table = f"transaction,call,return\nw {key} 1,0,1\nr {key} {seen},2,3\n"
        assert check_text(tmp_path, table, STRICT).verdict == verdict


@pytest.mark.slow
def test_a_sign_in_a_write_is_a_typing_error_if_reads_lack_it(tmp_path: Path) -> None:
    with pytest.raises(BadInput, check=message_contains(snapshot("history:2: the step 'w x= 1' has a symbol"))):
        check_text(tmp_path, "transaction\nw x= 1\nr x 1\n")


@pytest.mark.slow
@pytest.mark.parametrize("key", ["x", "user:1"])
def test_a_read_without_a_value_read_null(tmp_path: Path, key: str) -> None:
    result = check_text(tmp_path, f"transaction\nr {key}; w {key} 1\nr {key}; w {key} 2\n")
    assert anomalies(result) == ["lost update"]
    assert snapshot("without a value = read of null") in wording(result.statistics["read_as"])


def test_a_missing_column_is_named_without_a_model(tmp_path: Path) -> None:
    with pytest.raises(BadInput, check=message_contains(snapshot("history:1: no column return"))):
        check_text(tmp_path, "client,transaction,call\nann,w x 1,0\n", "auto")


@pytest.mark.slow
@pytest.mark.parametrize("word", ["aborted", "ROLLBACK", "rolled back", "fail"])
def test_outcomes_may_be_the_words_of_databases(tmp_path: Path, word: str) -> None:
    result = check_text(tmp_path, f"session,txn,status\n1,W x 1,{word}\n2,R x 1,committed\n")
    assert anomalies(result) == ["aborted read"]


def test_an_aborted_single_operation_is_not_taken_for_a_failure(tmp_path: Path) -> None:
    with pytest.raises(BadInput, check=message_contains(snapshot("'aborted' is not one of"))):
        check_text(tmp_path, "f,value,status,call,return\nwrite,1,aborted,0,1\n", "register")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "verdict"),
    [
        ("transaction,error,call,return\nw x 1,timeout,0,1\nr x null,,2,3\n", "valid"),
        ("transaction,call,return\nw x 1,0,None\nr x null,2,3\n", "valid"),
        ("transaction,call,return\nw x 1,0,1\nr x null,2,3\n", "violation"),
        (
            "steps,start,end\nw x 1,2026-03-02T10:00:00Z,2026-03-02T10:00:01Z\n"
            "r x null,2026-03-02T10:00:02Z,2026-03-02T10:00:03Z\n",
            "violation",
        ),
        (
            '{"f": "txn", "value": [["w", "x", 1]], "result": "timeout", "call": 0, "return": 1}\n'
            '{"f": "txn", "value": [["r", "x", null]], "call": 2, "return": 3}\n',
            "valid",
        ),
    ],
)
def test_rows_have_the_times_and_errors_of_other_tables(tmp_path: Path, table: str, verdict: str) -> None:
    assert verdict_of_checker(check_text(tmp_path, table, STRICT)) == verdict


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "problem"),
    [
        ("client,transaction,call,return\nann,w x 1,0,1\nTotal,,0,1\n", snapshot("history:3: .*row of totals")),
        ("client,transaction\nann,\nbob,\n", snapshot("history:2: the transaction has no steps")),
        ("client,transaction,call\nann,w x 1,0\n", snapshot("history:1: no column return")),
        ("client,transaction,result\nann,w x 1,5\n", snapshot("history:1: the field 'result' is not one of")),
        (
            "transaction,call,return\nw x 1,1e999999999,1e999999999\n",
            snapshot("history:2: call '1e999999999' is not a time"),
        ),
        (
            '{"transaction": "w x 1", "call": 0, "return": 1}\n{"transaction": "r x 1"}\n',
            snapshot("history:2: this row has no `call`"),
        ),
        ('{"process": 0, "type": "ok", "value": []}\n', snapshot("no committed transaction has a step")),
    ],
)
def test_rows_that_are_not_transactions_are_rejected(tmp_path: Path, table: str, problem: str) -> None:
    with pytest.raises(BadInput, check=message_matches(problem)):
        check_text(tmp_path, table)


@pytest.mark.slow
def test_a_truncated_table_proves_only_violations_that_no_missing_row_can_explain(tmp_path: Path) -> None:
    assert check_text(tmp_path, "transaction\nw x 12\nr x 1").verdict == "unknown"
    late_read = "client,transaction\nann,append x 1\nann,r x []\nann,r x [1"
    assert check_text(tmp_path, late_read, "auto").verdict != "violation"
    assert check_text(tmp_path, "transaction\nr x 12\nw x 1").verdict == "unknown"
    assert check_text(tmp_path, "transaction\nr x null; w x 1\nr x null; w x 2\nw y 1").verdict == "violation"


def test_a_row_of_json_that_is_cut_behind_a_bracket_is_incomplete(tmp_path: Path) -> None:
    rows = '{"f": "read", "result": [1], "call": 2, "return": 3}\n{"f": "write", "value": [1]'
    assert check_text(tmp_path, rows, "register").verdict == "unknown"


@pytest.mark.slow
def test_a_finding_names_the_row_as_it_stands_in_the_history(tmp_path: Path) -> None:
    rows = [
        {"process": 1, "call": 2, "return": 3, "value": [["r", "x", 777]]},
        {"process": 0, "call": 0, "return": 1, "value": [["w", "x", 1]]},
    ]
    assert "(operation 1)" in check(rows, "serializable").findings[0].sentence
    assert "(line 1)" in check(write(tmp_path, "jsonl", rows), "serializable").findings[0].sentence
    assert "(operation 1)" in check_text(tmp_path, json.dumps(rows)).findings[0].sentence


@pytest.mark.slow
def test_the_operations_of_the_caller_keep_their_steps() -> None:
    record = record_from([{"f": "txn", "value": [["w", "x", 1]], "call": 0, "return": 1}])
    assert check(record)
    assert check(record.operations)
    assert record.operations[0].value == [["w", "x", 1]]


# ---- converting


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "client,transaction\nann,w x 12\nbob,r x 1",
        "f,value,call,return,result\nwrite,12,0,1,\nread,,2,3,1",
        '{"f": "read", "call": 0, "return": 1}\n{"f": "read", "call": 2, "return": 3}',
    ],
)
@pytest.mark.parametrize("end", ["", "\n"])
def test_converting_rejects_a_file_that_may_have_been_cut(tmp_path: Path, text: str, end: str) -> None:
    (tmp_path / "history").write_text(text + end if end else text.removesuffix("}"))
    converted = rashomon("convert", tmp_path / "history", tmp_path / "out", "--to", "edn")
    assert (converted.exit_code, (tmp_path / "out").exists()) == ((0, True) if end else (3, False))
    assert ("may be truncated" in converted.stderr) == (not end)


@pytest.mark.slow
@pytest.mark.parametrize("format", ["csv", "jsonl", "edn", "jepsen-log"])
@pytest.mark.parametrize("text", ["", "a\0b", "a\rb", "null", " a", "a;b"])
def test_converted_transactions_keep_their_keys_and_values(tmp_path: Path, format: str, text: str) -> None:
    source = write(tmp_path, "jsonl", serial([["w", text, text]], [["r", text, None]]))
    assert rashomon("convert", source, tmp_path / "out", "--to", format).exit_code == 0
    (finding,) = check(tmp_path / "out", STRICT).findings
    assert finding.operations[0]["value"] == [["w", text, text]]


@pytest.mark.parametrize("text", ["", "a\0b", "a\rb", "a\nb", "null"])
def test_values_survive_a_conversion_to_csv(tmp_path: Path, text: str) -> None:
    source = write(tmp_path, "jsonl", [{"f": "read", "result": text, "call": 0, "return": 1}])
    assert rashomon("convert", source, tmp_path / "out", "--to", "csv").exit_code == 0
    assert check(tmp_path / "out", literal=True).findings[0].operations[0]["result"] == text


def test_a_key_that_csv_cannot_hold_is_rejected(tmp_path: Path) -> None:
    source = write(tmp_path, "jsonl", [{"f": "read", "key": "a\0b", "call": 0, "return": 1}])
    assert snapshot("CSV can't express the key") in wording(
        rashomon("convert", source, tmp_path / "out", "--to", "csv").stderr
    )
