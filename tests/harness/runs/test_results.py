"""The counts and the verdict in results.json."""

from __future__ import annotations

import json
from dataclasses import asdict, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.fault_evidence import FaultsChecker
from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.operations import count_operations
from rashomon.cli.output.terminal import console
from rashomon.cli.output.verdict import print_verdict
from rashomon.common.errors import RunFailed
from rashomon.harness.campaign.checks import check_options, run_checkers
from rashomon.harness.runs.results import RunRecord, count_faults, write_results
from tests.support.snapshots import message_matches, wording
from tests.support.specs import spec_of


def operation(kind: str, f: str = "read", process: int = 1) -> Event:
    return {"type": kind, "time": 0, "process": process, "f": f}


def injection(kind: str, number: int, effective: bool | None = None, f: str = "inject") -> Event:
    evidence = {} if kind in ("invoke", "fail") else {"evidence": {"effective": effective, "detail": ""}}
    return {"type": kind, "time": 0, "process": "nemesis", "f": f, "number": number, **evidence}


def account(**fields: Any) -> RunRecord:
    events = fields.pop("events", [operation(kind) for _ in range(20) for kind in ("invoke", "ok")])
    fields = {"spec": spec_of(), **fields}
    record = RunRecord(directory=Path("results/a b"), started=datetime(2024, 5, 6, tzinfo=UTC), **fields)
    record.read(events)
    if record.checks and all(check.verdict != "violation" for check in record.checks):
        record.checks = [
            *record.checks,
            *run_checkers([], events, replace(check_options(record.spec), faults_expected=False)),
        ]
    return record


def test_operations_are_counted_by_outcome_and_function() -> None:
    events = [
        *(operation(kind) for kind in ("invoke", "ok", "invoke", "fail", "invoke", "info")),
        *(operation(kind, "write") for kind in ("invoke", "ok", "invoke")),
        injection("invoke", 1),
        {"type": "info", "process": "harness", "f": "note", "value": "hello"},
    ]
    assert asdict(count_operations(events)) == {
        "ok": 2,
        "fail": 1,
        "info": 2,
        "by_function": {"read": {"ok": 1, "fail": 1, "info": 1}, "write": {"ok": 1, "fail": 0, "info": 1}},
    }


def test_faults_are_counted_by_what_was_measured() -> None:
    events = [injection("invoke", number) for number in range(1, 6)]
    events += [injection("ok", 1, True), injection("info", 2, False), injection("info", 3, None), injection("fail", 4)]
    events += [injection("invoke", 1, f="heal"), injection("ok", 1, True, f="heal")]
    assert asdict(count_faults(find_injections(events))) == {
        "injected": 5,
        "verified": 1,
        "ineffective": 1,
        "unverified": 3,
    }


VALID = CheckResult("a", "valid", "all is well")
UNKNOWN = CheckResult("b", "unknown", "too large")
VIOLATION = CheckResult("c", "violation", "something is wrong", [Finding("c", "lost write", "x was lost")])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fields", "verdict", "reason"),
    [
        ({"checks": [VALID, VALID]}, "valid", snapshot("all is well")),
        ({"checks": [VALID, UNKNOWN]}, "unknown", "too large"),
        ({"checks": [UNKNOWN, VIOLATION, VALID]}, "violation", "x was lost"),
        ({"checks": []}, "unknown", snapshot("the history is empty")),
        (
            {"checks": [VALID], "events": []},
            "unknown",
            snapshot("only 0 operations succeeded, but a verdict needs at least 10"),
        ),
        ({"checks": [VIOLATION], "events": []}, "violation", "x was lost"),
        ({"checks": [VIOLATION], "tainted": "a restart"}, "unknown", snapshot("can't be trusted: a restart")),
        ({"checks": [VIOLATION], "audit": ["a gap"]}, "unknown", snapshot("the history is malformed: a gap")),
        ({"checks": [VIOLATION], "error": "no disk"}, "unknown", snapshot("the run failed: no disk")),
        ({"checks": [VALID], "events": [], "interrupted": True}, "unknown", snapshot("the run was interrupted")),
    ],
)
def test_a_doubtful_history_is_unknown_regardless_of_the_checkers(
    fields: dict[str, Any], verdict: str, reason: str
) -> None:
    results = account(**fields).results()
    assert results.verdict == verdict
    assert reason in wording(results.reason)
    assert results.as_expected == (verdict == "valid")


@pytest.mark.slow
def test_a_function_that_never_succeeds_proves_nothing() -> None:
    reads = [operation(kind) for _ in range(40) for kind in ("invoke", "ok")]
    writes = [{**operation(kind, "write"), "error": "status\n 405"} for _ in range(20) for kind in ("invoke", "info")]
    results = account(events=[*reads, *writes], checks=[VALID]).results()
    assert results.verdict == "unknown"
    assert wording(results.reason).startswith(snapshot("none of 20 write operations succeeded (status 405)"))
    assert "no write took effect" in account(events=[*reads, *writes[:2]], checks=[VALID]).results().reason
    failed_cas = [{**operation(kind, "cas"), "value": [1, 2]} for _ in range(20) for kind in ("invoke", "fail")]
    working = [*reads, operation("invoke", "write"), operation("ok", "write")]
    assert account(events=[*working, *failed_cas], checks=[VALID]).results().verdict == "unknown"
    assert account(events=[*working, *failed_cas[:-2]], checks=[VALID]).results().verdict == "valid"
    assert account(events=[*reads, *writes], checks=[VIOLATION]).results().verdict == "violation"


@pytest.mark.slow
def test_a_violation_says_how_many_operations_are_lost() -> None:
    check = replace(VIOLATION, gone="at least 7 acknowledged writes are gone")
    assert account(checks=[VALID, check]).results().gone == snapshot("at least 7 acknowledged writes are gone")
    assert account(checks=[VIOLATION]).results().gone is None
    assert account(checks=[check], tainted="a restart").results().gone is None


@pytest.mark.slow
def test_a_run_that_failed_is_never_as_expected() -> None:
    assert not account(spec=spec_of(expect="unknown"), error="no disk").results().as_expected
    assert account(spec=spec_of(expect="unknown"), checks=[UNKNOWN]).results().as_expected


@pytest.mark.slow
def test_results_are_json_and_name_the_command_that_repeats_the_run(tmp_path: Path) -> None:
    results = account(checks=[VIOLATION]).results()
    write_results(replace(results, directory=tmp_path))
    assert json.loads((tmp_path / "results.json").read_text("utf-8")) == results.as_json()
    assert results.replay == "rashomon replay 'results/a b'"
    assert results.started == "2024-05-06T00:00:00.000+00:00"
    assert results.findings_total == 1
    assert {"rashomon", "python", "requests"} <= set(results.versions)


@pytest.mark.slow
def test_results_that_cannot_be_written_give_a_short_error(tmp_path: Path) -> None:
    with pytest.raises(RunFailed, check=message_matches(snapshot(r"cannot write .*results\.json"))):
        write_results(replace(account().results(), directory=tmp_path / "nowhere"))


@pytest.mark.slow
def test_caveats_are_shown_next_to_a_valid_verdict(capsys: pytest.CaptureFixture[str]) -> None:
    outage = "no operation succeeded during 2 of 2 kill"
    record = account(checks=[VALID])
    record.caveats = [outage]
    results = record.results()
    print_verdict(console(), results)
    assert outage in capsys.readouterr().out
    record.checks = [VIOLATION]
    assert record.results().caveats == []


@pytest.mark.slow
def test_a_bug_in_the_client_is_named_with_its_operations(capsys: pytest.CaptureFixture[str]) -> None:
    wrong = {**operation("info"), "error": "IndexError (mistake in client.py:14): list index out of range"}
    late = {**operation("info"), "error": "[red]\x1b[31mTimeoutError[/]"}
    events = [operation(kind) for _ in range(20) for kind in ("invoke", "ok")]
    results = account(events=[*events, operation("invoke"), wrong, operation("invoke"), late], checks=[VALID]).results()
    assert results.client_errors[0].as_json() == {
        "f": "read",
        "error": "IndexError",
        "place": "client.py:14",
        "text": snapshot("IndexError (client.py:14): list index out of range"),
        "is_mistake": True,
        "count": 1,
        "without_fault": 1,
    }
    print_verdict(console(), results, verbose=True)
    output = " ".join(capsys.readouterr().out.split())
    assert snapshot("1 read operation ended with IndexError (client.py:14): list index out of range") in wording(output)
    assert snapshot("ended with errors: 1 [red]\\u001b[31mTimeoutError[/]") in wording(output)


def test_the_verdict_shows_the_evidence_of_triggered_faults(capsys: pytest.CaptureFixture[str]) -> None:
    events = [
        {**injection("ok", 1), "evidence": {"effective": True, "detail": "scheduled"}},
        {**injection("ok", 2), "evidence": {"effective": True, "detail": "triggered"}, "after_ms": 0},
    ]
    print_verdict(
        console(),
        account(events=events, checks=[FaultsChecker().check(events, CheckOptions())]).results(),
        verbose=True,
    )
    output = capsys.readouterr().out
    assert "triggered" in output and "scheduled" not in output
