"""Every output reads the diagnosis of a finding, and no diagnosis depends on the finding's sentence."""

from __future__ import annotations

import html
import json
import threading
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from rashomon.checking.checkers import result as result_module
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.liveness import DIED, observation
from rashomon.checking.history.faults import find_injections
from rashomon.cli.explore_real import _job_summary
from rashomon.cli.output.real_progress import describe_finding
from rashomon.cli.output.terminal import console
from rashomon.cli.output.verdict import print_verdict
from rashomon.harness.campaign.checks import check_options, make_checkers, run_checkers
from rashomon.harness.diagnosis import causes
from rashomon.harness.diagnosis.explanation.failed_starts import explain_failed_starts
from rashomon.harness.diagnosis.explanation.path_cause import FoundCause
from rashomon.harness.diagnosis.facts import with_facts
from rashomon.harness.diagnosis.guarantees import find_damage
from rashomon.harness.report import make_report
from rashomon.harness.report.headline import read_shown_findings
from rashomon.harness.report.junit import case_of_run
from rashomon.harness.report.run_directory import RunDirectory, read_results, read_run_directory
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.results import RunRecord, write_results
from rashomon.harness.runs.run import NoProgress, run
from rashomon.search.real.earlier_formats import result_of
from rashomon.search.real.subject import load_entry
from tests.support.recorded_traffic import MILLISECOND, ScriptedCluster
from tests.support.specs import spec_of
from tests.support.sql_histories import checked, lost_update
from tests.support.staged_search import StagedSearch, summary_of

PARTITIONS = [{"partition": {"every_seconds": 3, "first_seconds": 1, "for_seconds": 2}}]
CASES = {
    "a loss in a failover": {
        "systems": {"primary-backup": {"replication": "async", "replication_interval_seconds": 10}},
        "faults": {"kill": {"target": "primary", "at_seconds": [2.5], "for_seconds": 1.5}},
        "duration_seconds": 4,
    },
    "two leaders": {"systems": {"multi-paxos": {"bugs": ["majority-off-by-one"]}}, "faults": PARTITIONS, "seeds": 6},
    "a loss behind a stale read": {
        "systems": {"multi-paxos": {"bugs": ["replies-before-commit"]}},
        "faults": PARTITIONS,
    },
}


def execute(case, directory):
    clients = {"concurrency": 6, "rate_per_second": 60}
    campaign = {
        "name": "test",
        "cluster": "simulated",
        "duration_seconds": 8,
        "recovery_seconds": 5,
        "clients": clients,
    }
    (spec,) = load_entry({**campaign, "replicas": 3, "seeds": 1, **CASES[case]})
    return run(spec, directory, NoProgress(), threading.Event())


def outputs_of_worst_finding(result, staged, capsys):
    """Return the text of each output that names a cause."""
    print_verdict(console(), result)
    staged.add_run(result)
    saved = staged.search.state.findings[staged.search.state.worst_first()[0]]
    return {
        "terminal": " ".join(capsys.readouterr().out.split()),
        "page": html.unescape(result.report.read_text("utf-8")),
        "junit": html.unescape((result.directory / "junit.xml").read_text("utf-8")),
        "json": json.loads((result.directory / "results.json").read_text("utf-8"))["headline"],
        "search": describe_finding(saved, result_of(saved)),
        "analysis": staged.analyze().findings[0].headline,
    }


def conclusions(directory):
    """Return what the report of a run says about its findings, apart from their sentences."""
    shown = read_shown_findings(directory)
    groups = [(group.cause, [view.number for view in group.findings]) for group in shown.group_by_cause()]
    return [(finding.anomaly, finding.diagnosis) for finding in directory.results.findings], groups


def replace_sentences(monkeypatch):
    monkeypatch.setattr(result_module, "round_times", lambda sentence, **_: "placeholder")


@pytest.mark.long
def test_all_outputs_name_the_same_loss_and_cause(tmp_path, capsys):
    staged = StagedSearch(tmp_path)
    result = execute("a loss in a failover", staged.directory.with_name("run"))
    outputs = outputs_of_worst_finding(result, staged, capsys)
    assert [name for name, text in outputs.items() if "n2 took over without it" not in text] == []
    assert [name for name, text in outputs.items() if "lost" not in text] == []


@pytest.mark.long
def test_a_new_rule_appears_in_all_outputs(tmp_path, capsys, monkeypatch):
    def full_moon(proof):
        return FoundCause("the moon was full", kind="moon") if proof.write else None

    monkeypatch.setattr(causes, "RULES", [(causes.TimedProof, full_moon), *causes.RULES])
    staged = StagedSearch(tmp_path)
    result = execute("a loss in a failover", staged.directory.with_name("run"))
    monkeypatch.undo()  # the outputs of a search read the stored record
    outputs = outputs_of_worst_finding(result, staged, capsys)
    assert [name for name, text in outputs.items() if "the moon was full" not in text] == []
    assert result.guarantees.damage[0].cause == staged.search.state.findings[0].cause == "moon"


@pytest.mark.long
@pytest.mark.parametrize("case", CASES)
def test_the_page_and_the_damage_agree_about_each_finding(case, tmp_path):
    result = execute(case, tmp_path)
    view_by_number = {view.number: view for view in read_shown_findings(read_run_directory(tmp_path)).findings}
    shown = [view_by_number[damage.finding].lines.label for damage in result.guarantees.damage]
    assert shown == [damage.anomaly for damage in result.guarantees.damage]
    for number, view in view_by_number.items():
        finding = result.findings[number]
        assert view.cause == finding.cause
        if view.cause:
            assert (finding.diagnosis.write, finding.diagnosis.read) == (finding.omission.update, finding.omission.read)
            assert finding.diagnosis.cause.replicas[0] == finding.omission.origin


@pytest.mark.long
def test_an_older_run_gets_the_diagnoses_that_a_new_run_stores(tmp_path):
    result = execute("a loss in a failover", tmp_path)
    stored = json.loads((tmp_path / "results.json").read_text("utf-8"))
    for finding in (finding for check in stored["checks"] for finding in check["findings"]):
        del finding["diagnosis"]
    (tmp_path / "results.json").write_text(json.dumps(stored))
    loaded = read_run_directory(tmp_path).results
    # Older runs did not store which findings are the effects of a loss.
    old, new = ([replace(found.diagnosis, is_effect=False) for found in run.findings] for run in (loaded, result))
    assert old == new


@pytest.mark.long
@pytest.mark.parametrize("case", CASES)
def test_no_conclusion_of_a_run_depends_on_a_sentence(case, tmp_path, monkeypatch):
    worded = execute(case, tmp_path / "worded")
    expected = conclusions(read_run_directory(worded.directory))
    replace_sentences(monkeypatch)
    result = execute(case, tmp_path / "placeholders")
    assert {finding.sentence for finding in result.findings} == {"placeholder"}
    assert (result.anomalies, result.guarantees.damage) == (worded.anomalies, worded.guarantees.damage)
    assert conclusions(read_run_directory(result.directory)) == expected


def test_failed_starts_and_values_of_other_keys_do_not_depend_on_a_sentence(tmp_path, monkeypatch):
    cluster = ScriptedCluster()
    cluster.read(900, "n2", 9_000_001, key="k1.0")
    cluster.fault("kill", 1000, 2000, "n1")
    death = "n1 exited unexpectedly: exit code 1; last output: ERROR: bad checksum"
    cluster.events[-1] |= {"type": "fail", "error": death}
    cluster.events.append({**observation(DIED, death, ["n1"]), "time": 2100 * MILLISECOND})
    history = cluster.history()
    spec = spec_of(checks={"checkers": ["linearizable", "liveness"]})

    def examine():
        faults = find_injections(history)
        checks = with_facts(run_checkers(make_checkers(spec), history, check_options(spec)))
        checks = explain_failed_starts(checks, faults, history)
        directory = RunDirectory(tmp_path, RunResult(tmp_path, checks=checks), events=history)
        return find_damage(spec, checks, faults, False, history), *conclusions(directory)

    damage, _, groups = expected = examine()
    assert [item.cause for item in damage] == ["", "failed start: ERROR bad checksum"]
    assert [cause for cause, _ in groups] == [
        "A read returned a value that was written only to another key",
        "Replica crashed: n1 could not start again after kill #1",
    ]
    replace_sentences(monkeypatch)
    assert examine() == expected


def junit_lines(staged):
    """Return the lines that the JUnit file of a search has for its first finding."""
    search = staged.search
    return _job_summary("title", summary_of(search), search, staged.directory, staged.directory).sections[0].lines


@pytest.mark.slow
def test_the_junit_file_of_a_search_names_the_seed_of_its_proof(tmp_path):
    staged = StagedSearch(tmp_path)
    staged.add_stale_read()
    staged.search.state.findings[0].best.showed.append(4242)
    assert "seed 4242 " in junit_lines(staged)[0]


@pytest.mark.long
def test_the_junit_file_of_a_search_names_the_cause(tmp_path):
    staged = StagedSearch(tmp_path)
    run = staged.add_stale_read(cause="n3 answered from its own copy")
    write_results(read_run_directory(run).results)  # with the diagnosis
    assert "Cause: n3 answered from its own copy." in junit_lines(staged)


def outputs_of_checks(checks, directory, capsys):
    """Return the stored result of a run with these checks, and what the terminal, the page and JUnit show of it."""
    write_results(RunRecord(spec_of(minimum_operations=0), directory, datetime.now(UTC), checks=checks).results())
    result = read_results(directory, [])
    print_verdict(console(), result)
    return result, capsys.readouterr().out, make_report(directory)[0].read_text(), case_of_run(result)[-1].text


@pytest.mark.slow
def test_a_proof_that_two_checkers_report_is_counted_and_shown_once(tmp_path, capsys):
    def check(checker, *numbers):
        dequeue = {"process": 1, "f": "dequeue", "value": None, "type": "ok", "call": 1, "return": 2}
        findings = [
            Finding(checker, "dequeued twice", "It came twice.", "q", [{**dequeue, "index": number}])
            for number in numbers
        ]
        return CheckResult(checker, "violation", "", findings)

    checks = [check("linearizable", 1, 2), check("queue", 2, 3)]
    result, terminal, page, junit = outputs_of_checks(checks, tmp_path, capsys)
    assert json.loads((tmp_path / "results.json").read_text())["findings_total"] == result.findings_total == 3
    assert "3 findings" in terminal and "3 findings" in page
    assert page.count('<details class="finding"') == junit.count("- It came twice.") == 3


@pytest.mark.slow
def test_the_summary_of_a_violation_does_not_call_the_same_anomaly_allowed(tmp_path, capsys):
    check = replace(checked(lost_update("x@rr")), allowed=checked(lost_update("x@rc")).allowed)
    _, terminal, page, _ = outputs_of_checks([check], tmp_path, capsys)
    assert "allows" not in terminal + page.partition("</header>")[0]
    assert "The level was read committed." in page.partition('<section id="allowed"')[2]


@pytest.mark.slow
def test_similar_findings_without_a_cause_are_not_said_to_share_one(tmp_path, capsys):
    findings = [
        Finding("linearizable", "value from nowhere", "It is not of this key.", key, other_key="z") for key in "xy"
    ]
    _, _, page, _ = outputs_of_checks([CheckResult("linearizable", "violation", "", findings)], tmp_path, capsys)
    assert "1 more like this" in page
