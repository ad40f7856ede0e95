"""What a search learns from the stored result and history of a run."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.client_errors import OVERLOAD
from rashomon.checking.checkers.run.conditions import OPERATIONS_WORKED, TEST_SOUND
from rashomon.checking.checkers.run.fault_evidence import UNTRACKED_FILES
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.flow_trials import FlowEnd, FlowPlan, UnfinishedRecording, flow_event
from rashomon.checking.history.operations import OperationCounts
from rashomon.checking.history.point_coverage import PointCoverage
from rashomon.checking.history.request_steps import Exchange, TriedStep, watched_request
from rashomon.common.crash_points import HeldCall
from rashomon.flows.search_state import UnfinishedFlow
from rashomon.harness.run_result import Durations, FaultCounts, RunGuarantees, RunResult
from rashomon.harness.runs.stale_read_chance import MISSED_CHANCE
from rashomon.search.real.outcomes import (
    after_announcement,
    crash_in_value_test,
    discount_own_clients,
    outcome_of,
)
from rashomon.search.real.trials import RunOutcome, Trial
from tests.support.search_runs import (
    KILL_AT_STEP,
    KILL_ONE,
    LOST_RESPONSE,
    PARTITION,
    POWER_LOSS,
    capable_machine,  # noqa: F401
    choice_of,
    damage,
    kill_at,
    subject_of,
    violation,
)

SECOND = 10**9
LOSS = Finding("linearizable", "lost write", "A write was lost.")
STALE = Finding("linearizable", "stale read", "A read was stale.")
MIX = {"mix": [KILL_ONE, {"pause": {}}]}
WITH_STEPS = choice_of(LOST_RESPONSE, KILL_AT_STEP)


@pytest.fixture
def outcome_after(tmp_path):
    def outcome_after(*faults, choice=None, purpose="shape", events=(), verdict="valid", printed=(), **fields):
        choice = choice or choice_of(*faults)
        numbered = ({"index": index, "time": 0, **event} for index, event in enumerate(events))
        (tmp_path / "history.jsonl").write_text("".join(json.dumps(event) + "\n" for event in numbered))
        result = RunResult(tmp_path, verdict=verdict, reason="reason", **fields)
        return outcome_of(Trial(purpose, 0, choice), subject_of().case(choice), result, printed)

    return outcome_after


def found(*findings, checker="linearizable"):
    """Return the fields of a result with these findings."""
    items = [damage(finding.anomaly, finding=index) for index, finding in enumerate(findings)]
    return {
        "verdict": "violation",
        "checks": [CheckResult(checker, "violation", "wrong", list(findings))],
        "anomalies": [finding.anomaly for finding in findings],
        "guarantees": RunGuarantees(damage=items),
    }


def injection(fault, proof="verified", second=2, **fields):
    return RecordedInjection(1, fault, second * SECOND, healing_at=(second + 3) * SECOND, proof=proof, **fields)


def operation(f, second, seconds=0.01, value=1, outcome="ok"):
    event = {"process": 0, "f": f, "key": "x", "value": None if f == "read" else value, "replica": "n1"}
    completion = {"type": outcome, "time": int((second + seconds) * SECOND), "result": value if f == "read" else None}
    return [{"type": "invoke", "time": int(second * SECOND), **event}, {**event, **completion}]


def test_a_violation_keeps_its_damage_and_the_sentences_of_its_findings(outcome_after, tmp_path):
    fields = found(LOSS, STALE)
    outcome = outcome_after(**fields, operations=OperationCounts(ok=30, fail=2), failover_seconds=1.5)
    assert (outcome.verdict, outcome.reason, outcome.folder) == ("violation", "reason", str(tmp_path))
    assert (outcome.anomalies, outcome.guarantees) == (fields["anomalies"], fields["guarantees"])
    assert outcome.sentences == {0: LOSS.sentence, 1: STALE.sentence}
    assert (outcome.operations, outcome.failover_seconds) == (32, None)  # no replica has taken over
    assert (outcome.has_doubts, outcome.was_interrupted) == (False, False)


def test_a_doubt_is_kept_with_the_reason_for_setting_the_run_aside(outcome_after):
    doubt = CheckResult("conditions", "unknown", "", statistics={OVERLOAD: True}, unmet=OPERATIONS_WORKED)
    outcome = outcome_after(verdict="unknown", checks=[doubt])
    assert (outcome.has_doubts, outcome.is_overloaded, outcome.set_aside) == (True, True, "operations")


def test_a_power_loss_that_missed_the_data_has_its_own_reason(outcome_after):
    doubt = CheckResult("faults", "unknown", "", statistics={UNTRACKED_FILES: ["n1/table"]}, unmet=TEST_SOUND)
    assert outcome_after(verdict="unknown", checks=[doubt]).set_aside == "untracked"


def test_only_a_valid_run_can_have_missed_its_chance(outcome_after):
    assert outcome_after(missed_stale_reads=True).missed_chance.startswith(MISSED_CHANCE)
    assert outcome_after(missed_stale_reads=True, verdict="unknown").missed_chance == ""
    assert outcome_after().missed_chance == ""


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        (
            {**found(LOSS), "faults": FaultCounts(1, ineffective=1)},
            snapshot("""\
reason
No fault of this run took effect.\
"""),
        ),
        (
            {**found(LOSS), "interrupted": True},
            snapshot("""\
reason
The run was interrupted before the replicas had time to recover, so missing data may be lost or only late.\
"""),
        ),
        ({**found(LOSS), "faults": FaultCounts(2, ineffective=1)}, "reason"),
        ({**found(LOSS), "faults": FaultCounts()}, "reason"),
        (
            {**found(STALE), "interrupted": True},
            snapshot("""\
reason
The run was interrupted before the replicas had time to recover, so missing data may be lost or only late.\
"""),
        ),
        ({"verdict": "unknown", "faults": FaultCounts(1, ineffective=1)}, "reason"),
    ],
)
def test_a_violation_says_what_limits_its_meaning(outcome_after, fields, reason):
    outcome = outcome_after(**fields)
    assert outcome.reason == reason
    assert outcome.was_interrupted == fields.get("interrupted", False)


@pytest.mark.parametrize(
    ("choice", "injections", "ineffective"),
    [
        (choice_of(), [], []),
        (choice_of(KILL_ONE), [injection("kill", "ineffective"), injection("kill")], []),
        (choice_of(KILL_ONE), [], ["crash"]),
        (choice_of(KILL_ONE), [injection("kill", "ineffective")], ["crash"]),
        (choice_of(POWER_LOSS), [injection("kill", "unverified")], ["power loss"]),
        (choice_of(KILL_ONE, PARTITION), [injection("kill"), injection("kill")], ["network"]),
        (choice_of(KILL_ONE, PARTITION), [injection("kill"), injection("partition")], []),
        (choice_of(MIX), [injection("pause")], []),
        (choice_of(MIX, PARTITION), [injection("partition")], ["pause", "crash"]),
        (choice_of(MIX, PARTITION), [], ["network", "pause", "crash"]),
        (WITH_STEPS, [injection("kill")], []),  # a request need not reach every step
        (WITH_STEPS, [injection("kill", "ineffective")], ["network", "crash"]),
    ],
)
def test_each_fault_needs_a_measured_effect(outcome_after, choice, injections, ineffective):
    outcome = outcome_after(choice=choice, injections=injections)
    assert (outcome.ineffective_kinds, outcome.faults_took_effect) == (ineffective, not ineffective)


@pytest.mark.parametrize("tried", [[], ["write log"]])
def test_a_run_at_crash_points_has_an_effect_only_if_it_tried_a_point(outcome_after, tried):
    points = PointCoverage(["write log"], tried)
    outcome = outcome_after(kill_at(), events=[points.as_event()], injections=[injection("kill")])
    assert outcome.points == points
    assert outcome.faults_took_effect is bool(tried)


def test_the_suspects_of_a_finding_are_the_crashes_before_its_own_proofs(outcome_after):
    early, late = (HeldCall("n1", point, point, "start") for point in ("write log", "sync log"))
    injections = [injection("kill", second=1, held=early), injection("kill", second=5, held=late)]
    loss = replace(LOSS, operations=[{}], prefix_end=3 * SECOND)
    outcome = outcome_after(kill_at(), injections=injections, **found(loss, STALE))
    assert (outcome.suspects[0][-1], outcome.suspects[1][-1]) == ([early], [early, late])


@pytest.mark.parametrize(("total", "overhead"), [(13.26, 3.3), (4, 0), (None, 0)])
def test_the_overhead_is_the_time_beyond_the_planned_duration(outcome_after, total, overhead):
    assert outcome_after(seconds=Durations(total=total)).overhead_seconds == overhead


@pytest.mark.parametrize(
    ("f", "fault_second", "is_overloaded"), [("write", 9, True), ("write", 0, False), ("read", 9, False)]
)
def test_slow_writes_before_the_first_fault_mean_overload(outcome_after, f, fault_second, is_overloaded):
    injections = [injection("kill", second=fault_second), injection("kill", second=20)]
    outcome = outcome_after(KILL_ONE, events=operation(f, 1, seconds=5), injections=injections)
    assert outcome.is_overloaded is is_overloaded


def test_without_a_fault_slow_writes_are_no_overload(outcome_after):
    assert not outcome_after(events=operation("write", 1, seconds=5)).is_overloaded


@pytest.mark.parametrize(("anomalies", "acceptance"), [([], "accepted"), (["replica crashed"], "harmful")])
def test_a_test_of_values_learns_how_they_are_treated(outcome_after, anomalies, acceptance):
    events = operation("write", 1, value=2**60 + 1) + operation("read", 2, value=2**60 + 1)
    assert (
        outcome_after(purpose="values", events=events, anomalies=anomalies).acceptance["large-integers"] == acceptance
    )


def test_a_run_with_steps_says_how_many_no_request_reached(outcome_after):
    exchanges = [Exchange("client", "n1", "PUT /x", 1)]
    step = TriedStep(0, "a response was lost", 0, []).as_event()
    outcome = outcome_after(choice=WITH_STEPS, events=[watched_request(exchanges), step])
    assert (outcome.exchanges, outcome.overhead_seconds) == (exchanges, None)
    assert outcome.reason == snapshot("reason; no request reached 1 of the messages")
    assert outcome_after(choice=WITH_STEPS, events=[step, step]).reason == "reason"


def test_a_violation_with_steps_is_attributed_to_a_step(outcome_after):
    step = TriedStep(0, "a response was lost", 0, []).as_event()
    outcome = outcome_after(choice=WITH_STEPS, events=[step], **found(LOSS))
    assert (outcome.reason, outcome.step_findings["lost write"].finding) == ("reason", LOSS)


@pytest.mark.parametrize(("verdict", "limits"), [("valid", ["a note"]), ("unknown", ["time was up"])])
def test_the_notes_of_a_flow_limit_only_a_valid_verdict(outcome_after, verdict, limits):
    check = CheckResult("flows", verdict, "", statistics={"note": "a note", "unfinished": "time was up"})
    outcome = outcome_after(purpose="flow", verdict=verdict, checks=[check])
    assert (outcome.notes, outcome.limits, outcome.unfinished) == (["a note"], limits, None)


@pytest.mark.parametrize("recording", [None, UnfinishedRecording({"pay": "begun"}, 3)])
def test_a_flow_whose_time_was_up_keeps_its_findings_and_its_progress(outcome_after, recording):
    parts = [FlowPlan("order", "p", (), {}), FlowEnd("order", is_cut_short=True, unfinished=recording)]
    outcome = outcome_after(purpose="flow", events=map(flow_event, parts), **found(LOSS))
    assert [finding.sentence for finding in outcome.violations] == [LOSS.sentence]
    assert outcome.unfinished == UnfinishedFlow(frozenset(), recording is not None, recording)


@pytest.mark.parametrize(
    ("checker", "anomalies"),
    [("linearizable", ["lost write", "stale read"]), ("isolation", ["stale read"]), ("conditions", [])],
)
def test_the_anomalies_that_do_not_depend_on_the_speed_of_the_machine(outcome_after, checker, anomalies):
    assert outcome_after(**found(LOSS, STALE, checker=checker)).order_anomalies == anomalies


def test_a_run_that_fails_after_its_violation_was_printed_is_not_set_aside():
    assert after_announcement(RunOutcome("failed", "disk full", "run")).verdict == "unknown"
    assert after_announcement(violation(damage("stale read"))).verdict == "violation"


def test_too_many_clients_excuse_only_a_stall():
    stall = discount_own_clients(violation(damage("no progress")))
    assert (stall.verdict, stall.anomalies) == ("unknown", ())
    worse = violation(damage("no progress"), damage("lost write"))
    assert discount_own_clients(worse) == worse


def test_only_a_crash_is_a_violation_in_a_test_of_values():
    assert crash_in_value_test(violation(damage("no progress"))) is None
    both = violation(damage("no progress"), damage("replica crashed"))
    assert crash_in_value_test(both).anomalies == ["replica crashed"]
