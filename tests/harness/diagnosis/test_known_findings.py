"""Which findings an entry of `accept` with a finding's file covers, and that a covered one hides no other violation."""

from __future__ import annotations

import json
import shutil
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest
import yaml
from click.testing import CliRunner

from rashomon.checking.checkers.result import CheckResult, Finding, MessageExplanation, ReplicaExit
from rashomon.checking.checkers.run.conditions import (
    CAUGHT_UP,
    DATA_SEEN_AGAIN,
    NOT_RECOVERED,
    SERVES_AGAIN,
    Circumstances,
    condition_event,
    decide,
)
from rashomon.checking.checkers.run.final_reads import LAST_ROUND, STOPPED_WAITING
from rashomon.checking.checkers.run.recovery_findings import silent_replica_finding
from rashomon.checking.history.events import FINAL_READS
from rashomon.cli.main import main
from rashomon.common import yaml_document
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.checks import check_options, checker_names, checkers_of_values, make_checkers
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.diagnosis.acceptance.entries import summarize_accepted
from rashomon.harness.diagnosis.acceptance.known_findings import KnownFindings
from rashomon.harness.diagnosis.causes import RULES
from rashomon.harness.diagnosis.explanation.recorded_findings import _DeletePath
from rashomon.harness.diagnosis.facts import map_findings
from rashomon.harness.diagnosis.record import RunEvidence, diagnose
from rashomon.harness.diagnosis.symptoms import covers
from rashomon.harness.runs.run import _Run
from rashomon.harness.spec.accept import AcceptEntry, Symptom
from tests.harness.diagnosis.test_acceptance import case_of, kill, nanoseconds, operation, read, statuses, write
from tests.support.search_runs import STORE

LOSS = {"guarantee": "writes are kept", "anomaly": "lost write", "workload": "register", "faults": ["network"]}
STALE = {**LOSS, "guarantee": "reads are current", "anomaly": "stale read", "faults": ["crash"]}
BEHIND = {**STALE, "guarantee": "replicas recover", "anomaly": "replica behind"}
CRASH = {**BEHIND, "anomaly": "replica crashed", "error": "exit code 1 KeyError"}


@pytest.mark.parametrize(
    ("known", "change", "is_covered"),
    [
        pytest.param(LOSS, {"faults": ["pause"]}, False, id="another way to fail over"),
        pytest.param(STALE, {"faults": ["restart"]}, False, id="another way to stop"),
        pytest.param(LOSS, {"faults": ["network", "crash"]}, False, id="a further fault"),
        pytest.param({**LOSS, "faults": ["network", "crash"]}, {"faults": ["crash"]}, False, id="one of its faults"),
        pytest.param(LOSS, {"anomaly": "cas on a stale value"}, True, id="another proof of a loss"),
        pytest.param({**LOSS, "cause": "election"}, {"cause": ""}, False, id="a run that shows no cause"),
        pytest.param({**LOSS, "cause_rule": "took over"}, {"cause_rule": "rival leaders"}, False, id="another rule"),
        pytest.param({**LOSS, "cause_rule": "took over"}, {"cause_rule": "none"}, False, id="no rule"),
        pytest.param({**LOSS, "cause_rule": "none"}, {"cause_rule": "took over"}, False, id="a first rule"),
        pytest.param(LOSS, {"cause_rule": "took over"}, True, id="a file from before the rules were stored"),
        pytest.param(LOSS, {"guarantee": "deletes are kept"}, False, id="another guarantee"),
        pytest.param({**LOSS, "cause": "election"}, {"cause": "restart"}, False, id="another cause"),
        pytest.param(LOSS, {"cause": "restart"}, False, id="a first cause"),
        pytest.param(LOSS, {"faults": ["power loss"]}, False, id="another fault"),
        pytest.param(LOSS, {"faults": []}, False, id="no fault"),
        pytest.param(LOSS, {"faults": ["crash"], "were_all_down": True}, False, id="all down"),
        pytest.param(
            {**LOSS, "faults": ["power loss"], "were_all_down": True}, {"faults": ["crash"]}, False, id="milder"
        ),
        pytest.param({**LOSS, "faults": []}, {"faults": ["crash"]}, False, id="a bug that needs no fault"),
        pytest.param({**LOSS, "faults": []}, {"workload": "set"}, False, id="that bug in another workload"),
        pytest.param(BEHIND, {"anomaly": "no progress"}, False, id="another failure to recover"),
        pytest.param(CRASH, {"error": "exit code 1 OSError"}, False, id="another crash"),
        pytest.param({**LOSS, "cause": "a scene with `update`"}, {"cause": ""}, False, id="no scene"),
    ],
)
def test_which_symptoms_are_the_known_bug(known, change, is_covered):
    assert covers(Symptom(**known), Symptom(**known))
    assert covers(Symptom(**known), Symptom(**known | change)) == is_covered


def test_the_rules_that_saved_findings_name_still_exist():
    saved = {"never_repaired", "too_few_copies", "elected_without_write", "lost_by_all_holders", "not_received"}
    saved |= {
        "missing_after_receipt",
        "missing_after_restarts",
        "state_without_write_prevailed",
        "older_write_repeated",
    }
    saved |= {"older_value_kept_in_backlog", "_promoted_without", "_took_over", "_acknowledged_while_cut_off"}
    saved |= {"_reader_cut_off", "_rival_leaders", "_new_leader_answered"}
    assert saved <= {rule.__name__ for _, rule in RULES}
    assert {"_new_leader", "_sent_back", "_restarted", "_missed_in_outage"} <= {*vars(_DeletePath)}


@pytest.mark.slow
def test_only_the_same_crash_has_the_same_error():
    def error_of(log):
        finding = Finding("liveness", "replica crashed", "")
        crash = replace(finding, replica_exit=ReplicaExit("n1", "exit code 1", log))
        (check,) = diagnose([CheckResult("liveness", "violation", "", [crash])], RunEvidence.of(case_of(), (), ()))
        return check.findings[0].diagnosis.error

    assert error_of("served 7 / KeyError: 'k12'") == error_of("started / KeyError: 'k3'") != error_of("OSError: closed")


def condition(name, finding=None, problem=None):
    return [{**condition_event(name, problem, finding), "time": nanoseconds(30)}]


RECOVERED = [*condition(DATA_SEEN_AGAIN), *condition(CAUGHT_UP)]


def check(known, *parts, explain=list, **keys):
    """Return the verdict of a history, its anomalies, and what was accepted."""
    events = sorted((event for part in parts for event in part), key=lambda event: event["time"])
    history = [{**event, "index": index} for index, event in enumerate(events)]
    spec = case_of(accept=[{"finding": "bug.yaml", "symptoms": [known], "reason": "Ticket 17."}], **keys)
    spec = spec.model_copy(update={"minimum_operations": 0})
    others = set(checker_names(spec)) - set(checkers_of_values(checker_names(spec)))
    acceptance = KnownFindings(spec, history, lambda: statuses(100), explain)
    results = acceptance.check(make_checkers(spec, others), replace(check_options(spec), verifies_recovery=True))
    anomalies = {finding.anomaly for result in results for finding in result.findings}
    return decide(results, Circumstances()).verdict, anomalies, summarize_accepted(acceptance.accepted())


def stale_read(at, key):
    return [
        *write(at, 1, key=key),
        *write(at + 0.01, 2, key=key),
        *read(at + 0.02, 1, key=key),
        *read(at + 0.025, 2, key=key),
    ]


KILL = kill(2, until=4)
ACCEPTED = ["accepted: 1 finding, stale read. Reason: Ticket 17."]


@pytest.mark.slow
def test_the_known_finding_is_accepted():
    assert check(STALE, KILL, stale_read(3, "x"), RECOVERED) == ("valid", set(), ACCEPTED)


@pytest.mark.slow
def test_the_same_anomaly_without_the_fault_is_new():
    assert check(STALE, KILL, stale_read(3, "x"), stale_read(1, "y"), RECOVERED) == (
        "violation",
        {"stale read"},
        ACCEPTED,
    )


def with_cause(cause, checks):
    explanation = MessageExplanation("", [], [], "n1 lost it", cause_kind=cause)
    return map_findings(lambda finding: replace(finding, explanation=explanation), checks)


@pytest.mark.slow
def test_the_same_anomaly_with_another_cause_is_new():
    def verdict_with(cause):
        explain = partial(with_cause, cause)
        return check({**STALE, "cause": "restart"}, KILL, stale_read(3, "x"), RECOVERED, explain=explain)[0]

    assert (verdict_with("restart"), verdict_with("wrong order")) == ("valid", "violation")


@pytest.mark.slow
def test_more_accepted_findings_than_a_checker_reports_hide_no_other_key():
    accepted = [stale_read(2.1 + number / 30, f"k{number}") for number in range(45)]
    power_loss = [{**event, "number": 2} for event in kill(15, power=True, until=16)]
    limit = {"checks": {"checkers": ["staleness"], "staleness_limit_ms": 1}}
    assert check(STALE, KILL, *accepted, RECOVERED, **limit)[0] == "valid"
    assert check(STALE, KILL, *accepted, power_loss, stale_read(15.5, "z"), RECOVERED, **limit)[0] == "violation"


@pytest.mark.slow
@pytest.mark.parametrize(("end", "anomaly"), [(LAST_ROUND, "resurrected key"), (STOPPED_WAITING, "missing delete")])
def test_an_accepted_loss_is_no_part_of_a_second_bug(end, anomaly):
    def read_twice(at, result, key):
        return [*read(at, result, key=key), *read(at + 1, result, key=key)]

    deleted = [*write(1, 1, key="y"), *operation(1.5, "delete", key="y"), *read_twice(21, 1, "y")]
    lost = [*write(1.1, 1), *read_twice(21.1, None, "x")]
    overwritten = [*write(1.2, 1, key="z"), *read(5, None, key="z"), *write(6, 2, key="z"), *read_twice(21.2, 2, "z")]
    notes = [("note", FINAL_READS), (LAST_ROUND, "still missing"), (end, "still missing")]
    final_reads = [
        {"type": "info", "process": "harness", "f": f, "value": value, "time": nanoseconds(20)} for f, value in notes
    ]
    unseen = condition(DATA_SEEN_AGAIN, Finding("", "lost write", "x is lost", "x"))
    parts = KILL, deleted, lost, overwritten, final_reads, unseen, condition(CAUGHT_UP)
    assert check({**LOSS, "faults": ["crash"]}, *parts)[:2] == ("violation", {anomaly})


@pytest.mark.slow
@pytest.mark.parametrize("key", [None, "", "x"])
def test_accepted_damage_does_not_hide_a_replica_that_never_serves_again(key):
    lost = condition(DATA_SEEN_AGAIN, Finding("", "lost write", "A write is lost.", key))
    parts = {**LOSS, "faults": ["crash"]}, KILL, write(3, 1), read(5, 1), lost, condition(CAUGHT_UP)
    silent = condition(SERVES_AGAIN, silent_replica_finding("n2", None, None, 5))
    assert check(*parts)[0] == "valid"
    assert check(*parts, silent)[:2] == ("violation", {NOT_RECOVERED})


def test_an_accepted_finding_does_not_stand_in_for_the_conditions_of_valid():
    unread = [*condition(DATA_SEEN_AGAIN, problem="no final read succeeded"), *condition(CAUGHT_UP)]
    assert check(STALE, KILL, stale_read(3, "x"), unread)[0] == "unknown"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("data_seen", "verdict"),
    [
        pytest.param({}, "valid", id="alone"),
        pytest.param({"problem": "no final read of y succeeded"}, "unknown", id="with a doubt"),
        pytest.param({"finding": Finding("", "unreadable key", "y is unreadable", "y")}, "violation", id="with a loss"),
    ],
)
def test_a_replica_that_stays_behind_is_accepted(data_seen, verdict):
    behind = condition(CAUGHT_UP, Finding("", "replica behind", "n3 lacks x", "x"))
    assert check(BEHIND, KILL, write(3, 1), read(5, 1), condition(DATA_SEEN_AGAIN, **data_seen), behind)[0] == verdict


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (None, "cannot read the accepted finding"),
        ("systems: raft", "no valid `symptoms`"),
        ("symptoms:\n- anomaly: stale read\n\tworkload: set", "bug.yaml:3: not valid YAML"),
        ("- " * 400, "nested too deeply"),
        ("#" * 20_000, "is larger than"),
    ],
    ids=["missing", "ordinary campaign", "no YAML", "deep nesting", "too large"],
)
@pytest.mark.parametrize("place", ["store.yaml", "plan.yaml"])
def test_a_file_that_is_no_finding_is_rejected(tmp_path, monkeypatch, place, text, problem):
    monkeypatch.setattr(yaml_document, "MAX_FILE_BYTES", 10_000)
    shutil.copytree(STORE.parent, tmp_path, dirs_exist_ok=True)
    (tmp_path / "plan.yaml").write_text("systems: store.yaml\n")
    with (tmp_path / place).open("a") as file:
        file.write("accept: [{finding: bug.yaml, reason: Ticket 17.}]\n")
    if text:
        (tmp_path / "bug.yaml").write_text(text)
    with pytest.raises(BadInput, match=problem):
        load_campaign(tmp_path / "plan.yaml")


@pytest.mark.slow
def test_each_accepted_file_is_parsed_once_until_it_changes(tmp_path, monkeypatch):
    entries = [AcceptEntry(finding=f"{number}.yaml", reason="Known.") for number in range(100)]
    for entry in entries:
        (tmp_path / entry.finding).write_text(f"symptoms: [{json.dumps(LOSS)}]\nseeds: {entry.finding[:-5]}")
    parse = Mock(wraps=yaml_document.Document)
    monkeypatch.setattr("rashomon.harness.spec.accept.Document", parse)
    assert all(entry.with_symptoms(tmp_path).symptoms == [Symptom(**LOSS)] for entry in 2 * entries)
    assert parse.call_count == len(entries)
    (tmp_path / "0.yaml").write_text(json.dumps({"symptoms": [STALE]}))
    assert entries[0].with_symptoms(tmp_path).symptoms == [Symptom(**STALE)]


@pytest.mark.long
@pytest.mark.parametrize("cause", ["its own", "wrong order"])
def test_a_stored_run_keeps_its_verdict_without_the_file(tmp_path, monkeypatch, cause):
    monkeypatch.chdir(tmp_path)
    # Only real replicas have recorded traffic, and a run does not store it.
    monkeypatch.setattr(_Run, "_with_traffic", lambda self, history, checks: with_cause("restart", checks))
    Path("plan.yaml").write_text(
        "cluster: simulated\nsystems: {primary-backup: {replication: async, replication_interval_seconds: 0.7}}\n"
        "duration_seconds: 5\nclients: {concurrency: 4, rate_per_second: 50}\n"
        "faults: {kill: {target: leader, at_seconds: [2.5]}}\n"
    )

    def run():
        code = CliRunner().invoke(main, ["run", "plan.yaml"]).exit_code
        return code, json.loads(Path("results/latest/results.json").read_text())

    code, results = run()
    assert code == 1
    facts = ("guarantee", "anomaly", "faults", "cause")
    symptoms = [{name: damage[name] for name in facts} for damage in results["guarantees"]["damage"]]
    assert any(symptom["cause"] for symptom in symptoms)
    changed = {"workload": "register"} | ({} if cause == "its own" else {"cause": cause})
    Path("bug.yaml").write_text(yaml.safe_dump({"symptoms": [symptom | changed for symptom in symptoms]}))
    with Path("plan.yaml").open("a") as file:
        file.write("accept: [{finding: bug.yaml, reason: Ticket 17.}]\n")
    expected = 0 if cause == "its own" else 1
    code, results = run()
    assert code == expected
    assert results["reason"].startswith("apart from the accepted findings") == (expected == 0)
    Path("bug.yaml").unlink()
    assert CliRunner().invoke(main, ["check", "results/latest"]).exit_code == expected
    assert CliRunner().invoke(main, ["replay", "results/latest"]).exit_code == expected
