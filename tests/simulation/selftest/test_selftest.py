"""The selftest's cases, its criteria for a found bug, and its result table. Most run functions are fake."""

from __future__ import annotations

import json
import threading
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

from rashomon.cli.catalog import describe_protocol
from rashomon.cli.main import main
from rashomon.cli.selftest import make_rows, selftest_simulated
from rashomon.common.errors import BadInput, RunFailed
from rashomon.harness.spec.run import ScenarioSpec
from rashomon.node.bugs import all_bugs, bugs_of
from rashomon.node.protocols import PROTOCOLS
from rashomon.search.budget import ExplorationBudget
from rashomon.simulation.explore.exploration import DistinctFinding, RunFunction
from rashomon.simulation.explore.simulate_and_check import FindingKind
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.selftest import attribution as attribution_module
from rashomon.simulation.selftest.attribution import Attribution, _faults_of_scenario, attribute_finding
from rashomon.simulation.selftest.cases import (
    Case,
    cases,
    focus_faults,
    promised_cases,
    tolerated_faults,
)
from rashomon.simulation.selftest.selftest import Selftest, selftest_run
from rashomon.simulation.selftest.table import (
    FALSE_ALARM,
    FOUND,
    NO_FALSE_ALARM,
    NOT_FOUND,
    UNKNOWN,
    SelftestRow,
    SelftestSummary,
    as_json_text,
    as_markdown,
    exit_code,
    read,
    summarize,
    write,
)
from tests.support import fake_runs
from tests.support.fake_runs import NEVER, STALE, ShuffledExecutor
from tests.support.snapshots import message_contains, wording


def rashomon(*arguments: str | Path | int) -> Result:
    return CliRunner().invoke(main, [str(argument) for argument in arguments])


def case_of(protocol: str, name: str) -> Case:
    return next(case for case in cases([protocol]) if case.name == name)


# The cases


@pytest.mark.slow
def test_there_is_a_case_for_every_bug_of_every_protocol() -> None:
    bugs = {(case.protocol, case.name) for case in cases() if case.sort in ("bug", "harmless")}
    assert bugs == {(protocol, name) for protocol in PROTOCOLS for name in bugs_of(protocol)}


@pytest.mark.slow
def test_there_is_a_case_for_the_promise_of_every_protocol() -> None:
    assert {spec.system.name for spec in promised_cases()} == set(PROTOCOLS)
    correct = {case.protocol: case for case in cases() if case.sort == "correct"}
    assert all(not case.expects_finding and case.spec.expect == "valid" for case in correct.values())


@pytest.mark.slow
def test_a_bug_is_explored_under_the_faults_that_the_protocol_promises_to_survive() -> None:
    with_bug, correct = case_of("primary-backup", "no-idempotence"), case_of("primary-backup", "")
    assert with_bug.spec.system.bugs == ["no-idempotence"]
    assert with_bug.spec.nemesis == correct.spec.nemesis and with_bug.spec.explore == correct.spec.explore
    assert with_bug.expects_finding and with_bug.spec.expect == "violation"
    assert with_bug.title == "primary-backup no-idempotence"


@pytest.mark.slow
def test_the_search_for_a_bug_without_a_hint_is_that_for_the_correct_protocol() -> None:
    case, correct = case_of("raft", "no-log-matching"), case_of("raft", "")
    assert not case.has_hint and case.spec.system.options == correct.spec.system.options
    assert all(focus_faults(case.spec, seed) == case.spec for seed in range(4))


def test_each_hint_has_its_reason() -> None:
    assert [name for _, name, bug in all_bugs() if bug.has_hint() and not bug.hint_reason] == []


@pytest.mark.slow
def test_options_that_a_bug_needs_and_faults_that_change_members_are_no_hint() -> None:
    pulling, joining = case_of("read-only-replicas", "time-to-live-never-ends"), case_of("raft", "two-changes-at-once")
    assert pulling.spec.system.options["spread"] == "pull" and joining.spec.nemesis.name == "members change"
    assert not pulling.has_hint and not joining.has_hint


def test_with_a_hint_odd_seeds_have_only_the_faults_that_bring_out_the_bug(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bugs_of("raft")["no-log-matching"], "hint_reason", "it is rare")
    case = case_of("raft", "no-log-matching").spec
    faults = [choice.fault for stream in focus_faults(case, 7).nemesis.streams for choice in stream.choices]
    assert sorted(faults) == ["kill", "partition"]
    assert focus_faults(case, 8) == case


@pytest.mark.slow
def test_what_was_found_with_a_hint_is_marked() -> None:
    chosen = [
        case_of("raft", "retries-applied-twice"),
        case_of("leased-primary", "clocks beyond the bound"),
        case_of("raft", "votes-twice"),
    ]
    selftest, _ = run_selftest(fake_runs.stale_from_12_on, chosen, runs=20)
    page = as_markdown(summary_of(make_rows(selftest)))
    assert snapshot("3 of 3 found (2 with a hint)") in wording(page)
    assert snapshot("| raft retries-applied-twice | found with a hint |") in wording(page) and snapshot(
        "| raft votes-twice | found |"
    ) in wording(page)


@pytest.mark.slow
def test_options_that_bring_out_a_bug_are_set_and_its_timeouts_are_not_randomized(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(bugs_of("raft")["votes-twice"], "shows_with", {"election_seconds": 0.11})
    case = case_of("raft", "votes-twice")
    assert case.has_hint
    assert case.spec.system.options["election_seconds"] == 0.11
    assert case.spec.explore is not None and not case.spec.explore.timeouts
    for seed in range(30):
        PROTOCOLS["raft"].Options.model_validate(generate_run(case.spec, seed).system.options)


@pytest.mark.slow
def test_a_bug_that_correct_protocols_survive_expects_no_finding() -> None:
    harmless = {name for _, name, bug in all_bugs() if bug.harmless}
    sorts = {(case.protocol, case.name): case.sort for case in cases() if case.name}
    assert {sorts[protocol, name] for protocol in PROTOCOLS for name in harmless} == {"harmless"}
    assert sorts["paxos", "retried-under-new-name"] == "harmless"
    assert sorts["raft", "retried-under-new-name"] == "bug"


@pytest.mark.slow
def test_protocols_and_bugs_can_be_chosen() -> None:
    few = cases(["raft", "paxos"], ["majority-off-by-one"])
    assert [case.title for case in few] == ["raft majority-off-by-one", "paxos majority-off-by-one"]
    assert [case.title for case in cases(["paxos"], sorts=["correct", "limit"])] == [
        snapshot("paxos: a wiped disk"),
        "paxos",
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["--system", "raaft"], snapshot("unknown system 'raaft': did you mean 'raft'?")),
        (["--bug", "votes-twise"], snapshot("unknown bug 'votes-twise': did you mean 'votes-twice'?")),
        (["--system", "paxos", "--bug", "votes-twice"], snapshot("unknown bug of paxos 'votes-twice'")),
        (["--bug", "votes-twice", "--only", "limit"], snapshot("--only limit: no case matches")),
        (["--runs", "0"], snapshot("0 is not in the range")),
        (["--minutes", "nan"], snapshot("nan is not a number of minutes")),
    ],
)
def test_impossible_arguments_are_rejected_with_one_sentence_and_code_3(arguments: list[str], sentence: str) -> None:
    result = rashomon("selftest", *arguments)
    assert result.exit_code == 3, result.output
    assert sentence in wording(" ".join(result.output.split()))
    assert result.output.count("\n") == 1


@pytest.mark.slow
def test_a_dry_run_lists_the_cases() -> None:
    result = rashomon("selftest", "--system", "raft", "--dry-run")
    assert result.exit_code == 0
    assert snapshot("bug       raft votes-twice\n") in wording(result.output)
    assert "correct   raft\n" in result.output


# The outcomes


def run_selftest(
    run_function: RunFunction, chosen: Sequence[Case], **budget: Any
) -> tuple[Selftest, list[tuple[str, int]]]:
    """Run a selftest without attribution. Return it, and the calls of `on_found`: titles of cases with seeds."""
    selftest = Selftest(
        chosen, ExplorationBudget(**budget), jobs=3, run_function=run_function, executor=ShuffledExecutor()
    )
    found: list[tuple[str, int]] = []

    def on_found(index: int, seed: int, new: list[DistinctFinding]) -> None:
        found.append((selftest.cases[index].title, seed))

    selftest.run(NEVER, on_found, lambda: None)
    return selftest, found


def summary_of(rows: Sequence[SelftestRow], **more: Any) -> SelftestSummary:
    plain = {"started": "2020-01-01T00:00:00+00:00", "jobs": 2, "interrupted": False}
    return SelftestSummary(**{**plain, "seconds": 12.5, "rows": tuple(rows), **more})


RAFT = [case_of("raft", "votes-twice"), case_of("raft", "handled-twice"), case_of("raft", "")]
"""A bug, a harmless variant, and the correct protocol."""


@pytest.mark.slow
def test_a_finding_of_a_correct_protocol_is_a_false_alarm() -> None:
    selftest, found = run_selftest(fake_runs.stale_from_12_on, RAFT, runs=200)
    assert sorted(found) == [("raft", 12), ("raft handled-twice", 12), ("raft votes-twice", 12)]
    bug, harmless, correct = make_rows(selftest)
    assert (bug.outcome, bug.seed, bug.runs, bug.by) == (FOUND, 12, 12, (str(STALE),))
    assert harmless.outcome == correct.outcome == FALSE_ALARM
    assert exit_code(summary_of([bug])) == 0
    assert exit_code(summary_of([bug, correct])) == 1


def test_a_bug_without_a_finding_is_not_found() -> None:
    selftest, found = run_selftest(fake_runs.no_finding, RAFT, runs=50)
    bug, harmless, correct = make_rows(selftest)
    assert found == []
    assert (bug.outcome, bug.runs) == (NOT_FOUND, 50)
    assert (harmless.outcome, harmless.runs) == (NO_FALSE_ALARM, 5)
    assert (correct.outcome, correct.runs) == (NO_FALSE_ALARM, 50)
    assert exit_code(summary_of([harmless, correct])) == 0
    assert exit_code(summary_of([bug, correct])) == 1
    assert exit_code(summary_of([bug, correct], interrupted=True)) == 130


@pytest.mark.slow
def test_a_case_without_a_run_is_unknown() -> None:
    selftest, _ = run_selftest(fake_runs.no_finding, RAFT, runs=50)
    rows = [replace(row, runs=0, verdict="unknown") for row in make_rows(selftest)]
    assert {row.outcome for row in rows} == {UNKNOWN}
    assert exit_code(summary_of(rows)) == 2
    assert summarize([replace(rows[0], runs=1)]) == snapshot("0 of 1 found, no false alarm; 1 run")


@pytest.mark.slow
def test_failed_and_undecided_runs_are_neither_valid_nor_findings() -> None:
    selftest, _ = run_selftest(fake_runs.third_raises, RAFT, runs=7)
    assert exit_code(summary_of(make_rows(selftest))) == 4
    selftest, _ = run_selftest(fake_runs.third_is_undecided, RAFT[2:], runs=7)
    assert exit_code(summary_of(make_rows(selftest))) == 2


@pytest.mark.slow
def test_a_finding_that_the_same_run_has_without_the_bug_is_a_false_alarm() -> None:
    selftest, _ = run_selftest(fake_runs.stale_from_12_on, RAFT[:1], runs=20)
    selftest.attributions[0] = Attribution("No order explains the operations.", needed_faults=("kill",))
    (row,) = make_rows(selftest)
    assert row.outcome == FALSE_ALARM and row.sentence == snapshot("No order explains the operations.")
    assert exit_code(summary_of([row])) == 1


# The table


ROWS = [
    SelftestRow("raft", "raft", "bug", "a|b", "violation", 12, 0.5, 12, (str(STALE), "invariants: x"), "It was stale.",
        ("kill", "partition"), 4, 1, 2, True, "results/selftest/a run"),
    SelftestRow("raft", "raft", "bug", "c", "valid", 1000, 80.0, sentence="no finding in 1,000 runs"),
    SelftestRow("quorum", "quorum(read_quorum=1)", "limit", "a partition", "violation", 1, 0.1, 1, (str(STALE),), "Stale.", ()),
    SelftestRow("raft", "raft", "correct", "", "valid", 1000, 81.0, sentence="no finding in 1,000 runs"),
]  # fmt: skip


@pytest.mark.slow
def test_the_result_is_read_back_as_it_was_written(tmp_path: Path) -> None:
    summary = summary_of(ROWS, shrunk=True)
    data, page = write(tmp_path / "new", summary)
    assert read(data) == summary
    assert json.loads(data.read_text())["runs"] == 2013
    assert page.read_text() == as_markdown(summary)


def test_the_result_as_markdown() -> None:
    page = as_markdown(summary_of(ROWS))
    assert snapshot(
        "| raft a&#124;b | found | linearizable: stale read (+ 1) | 12 | 0.5 | kill, partition |"
    ) in wording(page)
    assert snapshot("4 operations, 1 fault, 2 messages |") in wording(page)
    assert snapshot("| raft c | not found |  | 1,000 | 80.0 |  |  |") in wording(page)
    assert snapshot(
        "| quorum(read_quorum=1): a partition | found | linearizable: stale read | 1 | 0.1 | load alone |  |"
    ) in wording(page)
    assert snapshot("| raft | no false alarm | 1,000 | 81 |  |") in wording(page)
    assert snapshot("2 of 3 found, no false alarm in 1,000 runs of correct protocols; 2,013 runs in 12 s") in wording(
        page
    )


@pytest.mark.parametrize(
    "text", ["", "[]", "{}", '{"rows": [{}]}', as_json_text(summary_of(ROWS)).replace("bug", "fly")]
)
def test_other_files_are_rejected(tmp_path: Path, text: str) -> None:
    (tmp_path / "selftest.json").write_text(text)
    with pytest.raises(BadInput, check=message_contains(snapshot("is not the result of a selftest"))):
        read(tmp_path / "selftest.json")
    with pytest.raises(BadInput, match="cannot read"):
        read(tmp_path / "nothing.json")


# With simulated runs


def test_late_and_repeated_messages_are_named_among_the_faults_of_a_scenario() -> None:
    messages = {"n1->n2 accept 1": "late 731.5", "n1->n3 accept 1": "duplicated 20", "n2->n1 accepted 1": "on time"}
    assert _faults_of_scenario(ScenarioSpec(messages=messages)) == ("duplicated messages", "late messages")


@pytest.mark.long
def test_the_faults_that_a_finding_needs_are_found_out() -> None:
    case = case_of("paxos", "sync-skipped")
    attribution = attribute_finding(case.spec, *first_anomaly(case), shrink_seconds=0.0)
    assert attribution.finding_without_bug is None
    assert attribution.needed_faults == ("kill",)
    assert attribution.size is None


@pytest.mark.long
def test_a_finding_that_can_not_be_shrunk_in_time_is_attributed_all_the_same(monkeypatch: pytest.MonkeyPatch) -> None:
    def shrink(*arguments: object) -> None:
        raise RunFailed("the time was up")

    monkeypatch.setattr(attribution_module, "shrink", shrink)
    case = case_of("paxos", "sync-skipped")
    assert attribute_finding(case.spec, *first_anomaly(case), shrink_seconds=1.0).needed_faults == ("kill",)


def first_anomaly(case: Case) -> tuple[int, FindingKind]:
    """Return the first finding that clients see. An invariant can show a bug without any fault."""
    findings = ((seed, finding.kind) for seed in range(1, 50) for finding in selftest_run(case.spec, seed).findings)
    return next((seed, kind) for seed, kind in findings if kind.checker != "invariants")


def first_finding(case: Case) -> tuple[int, FindingKind]:
    for seed in range(1, 50):
        if findings := selftest_run(case.spec, seed).findings:
            return seed, findings[0].kind
    pytest.fail(f"{case.title} was not found in 50 runs")


@pytest.mark.long
def test_the_command_saves_the_table_and_the_runs_with_findings(tmp_path: Path) -> None:
    chosen = ["--system", "paxos", "--bug", "same-number-twice"]
    result = rashomon("selftest", *chosen, "--runs", 20, "--jobs", 1, "--shrink", "--results", tmp_path)
    assert result.exit_code == 0, result.output
    (data,) = tmp_path.glob("selftest/*-selftest/selftest.json")
    (row,) = read(data).rows
    assert (row.name, row.outcome, row.problem) == ("same-number-twice", FOUND, None)
    assert row.operations is not None and row.operations <= 4
    assert row.folder is not None and (Path(row.folder) / "report.html").is_file()
    assert rashomon("replay", row.folder, "--results", tmp_path).exit_code == 0  # a violation, as expected


@pytest.mark.slow
def test_an_interrupted_selftest_saves_the_table_so_far(tmp_path: Path) -> None:
    interrupt = threading.Event()
    interrupt.set()
    summary, code = selftest_simulated(cases(["paxos"]), ExplorationBudget(runs=100), tmp_path, interrupt, jobs=1)
    assert code == 130 and summary.interrupted
    assert len(summary.rows) == len(cases(["paxos"]))
    assert list(tmp_path.glob("selftest/*-selftest/selftest.md"))


def test_the_list_of_protocols_says_what_each_promises() -> None:
    text = describe_protocol("raft", PROTOCOLS["raft"])
    assert snapshot(
        "consistency: linearizable\navailable without: f of 2f + 1 replicas\nsurvives: partition, latency"
    ) in wording(text)
    assert tolerated_faults("module:ProtocolOfAnotherPackage") == ()
