"""`rashomon check` gives advice that helps, and names no times that the history does not have."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot
from rich.console import Console

from rashomon import BadInput, check
from rashomon.checking.checkers.result import CheckResult
from rashomon.cli.check import _print_result
from tests.support.snapshots import message_contains, wording
from tests.support.typed_transactions import SKEW, events, rashomon, write

SECONDS = re.compile(r"\d\.\d+ s\b|\d\.000")


def serial(*calls: tuple[str, Any, Any]) -> list[dict[str, Any]]:
    return [
        {"process": number, "f": f, "value": value, "result": result, "call": 2 * number, "return": 2 * number + 1}
        for number, (f, value, result) in enumerate(calls)
    ]


def test_a_default_that_is_written_later_gets_the_advice_initial() -> None:
    history = serial(("read", None, 0), ("write", 7, None), ("write", 0, None))
    assert "--initial 0" in check(history, literal=True).findings[0].sentence
    assert check(history, initial=0)
    assert (
        "--initial" not in check(serial(("write", 7, None), ("read", None, 0), ("write", 0, None))).findings[0].sentence
    )


def test_the_advice_initial_is_given_once_and_adds_no_stored_field() -> None:
    result = check(serial(("read", None, 0), ("write", 7, None), ("write", 0, None)), literal=True)
    assert "warning" not in result.statistics
    (stored,) = result.as_json()["findings"]
    assert list(stored) == ["checker", "anomaly", "sentence", "key", "operations", "prefix_end", "minimal"]


@pytest.mark.parametrize("first", [("read", None, 100), ("cas", [100, 5], True)])
@pytest.mark.parametrize("last_value", [100, 8])
@pytest.mark.parametrize("options", [{}, {"verdict_only": True}, {"consistency": "linearizable"}])
def test_the_verdict_is_unknown_if_another_initial_value_explains_the_history(
    first: tuple[str, Any, Any], last_value: int, options: dict[str, Any]
) -> None:
    calls = [first, ("write", 7, None), ("write", last_value, None)]
    result = check(serial(*calls), **options)
    assert (result.verdict, "--initial 100" in result.sentence) == ("unknown", True)
    assert check(serial(*calls), initial=100, **options).verdict == "valid"
    assert check(serial(*calls), literal=True, **options).verdict == "violation"
    assert check(serial(*calls, ("read", None, 7)), **options).verdict == "violation"


@pytest.mark.parametrize(
    ("write_f", "written", "read_f", "read"),
    [
        ("write", 58, "read", "58"),
        ("write", "58", "read", 58),
        ("put", True, "get", "True"),
        ("enqueue", 58, "dequeue", "58"),
        ("append", 58, "read", ["58"]),
    ],
)
def test_a_value_that_was_written_with_another_type_is_shown(
    write_f: str, written: Any, read_f: str, read: Any
) -> None:
    (finding,) = check(serial((write_f, written, None), (read_f, None, read))).findings
    assert snapshot("differs only in its type") in wording(finding.sentence)
    assert [operation["f"] for operation in finding.operations] == [write_f, read_f]


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--explain"], ["--consistency", "linearizable"]])
def test_a_history_without_times_is_explained_with_line_numbers(tmp_path: Path, options: list[str]) -> None:
    file = tmp_path / "history.txt"
    file.write_text("\n0\t:invoke\t:write\t3\n0\t:ok\t:write\t3\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\tnil\n")
    assert rashomon("convert", file, tmp_path / "converted.jsonl", "--to", "jsonl").exit_code == 0
    for history, span in ((file, "line 4 - 5"), (tmp_path / "converted.jsonl", "line 3 - 4")):
        checked = rashomon("check", history, "--literal", *options)
        assert checked.exit_code == 1
        assert span in checked.stdout
        assert not SECONDS.search(checked.stdout), checked.stdout


@pytest.mark.slow
def test_no_other_output_has_made_up_seconds(tmp_path: Path) -> None:
    history = [{"process": 0, "type": kind, "f": "write", "value": 1} for kind in ("invoke", "ok")]
    ordered = rashomon("check", write(tmp_path, "jsonl", history), "--linearization").stdout
    rendered = rashomon("check", write(tmp_path, "jsonl", events(SKEW)), "--explain").stdout
    assert "write 1" in ordered
    assert "|--" in rendered
    assert not SECONDS.search(ordered + rendered)
    history += [{"process": 0, "type": kind, "f": "read", "result": "7.000 s"} for kind in ("invoke", "ok")]
    assert snapshot('read "7.000 s" between event 2 and event 3') in wording(check(history).findings[0].sentence)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["rw-register", "list-append", "txn-list-append"])
def test_the_workloads_of_elle_stand_for_isolation(name: str) -> None:
    assert check(events(SKEW), name).statistics["strongest"] == ["strong-snapshot-isolation"]


def test_a_name_in_the_wrong_option_suggests_the_right_option(tmp_path: Path) -> None:
    with pytest.raises(BadInput, match="use --model serializable"):
        check(events(SKEW), consistency="serializable")
    with pytest.raises(BadInput, match="use --consistency sequential"):
        check(serial(("write", 1, None)), "sequential")
    with pytest.raises(BadInput, match="strict-serializable"):
        check(events(SKEW), "linearizable")
    (tmp_path / "table.csv").write_text("client,transaction\nann,w x 1\n")
    with pytest.raises(BadInput, check=message_contains(snapshot("did you mean 'snapshot-isolation'"))):
        check(tmp_path / "table.csv", "snapshot")
    with pytest.raises(BadInput, check=message_contains(snapshot("this is a table of transactions"))):
        check(tmp_path / "table.csv", "register")


@pytest.mark.slow
@pytest.mark.parametrize("is_also_a_finding", [False, True])
def test_an_allowed_anomaly_is_printed_once(is_also_a_finding: bool) -> None:
    findings = check(events(SKEW), "serializable").findings
    result = CheckResult("isolation", "valid", "it fits", findings if is_also_a_finding else [], allowed=findings)
    out = Console(width=500)
    with out.capture() as capture:
        _print_result(out, result, explain=False)
    verdict, allowed, first_edge, second_edge, *operations = capture.get().splitlines()
    assert verdict == snapshot("valid (isolation): it fits")
    assert wording(allowed).startswith(snapshot("  allowed: write skew: Transactions missed"))
    assert first_edge.strip().startswith("T1") and second_edge.strip().startswith("But T2")
    assert len(operations) == 2
