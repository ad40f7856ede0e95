"""Which guarantees a run covers, and which of them can still be `held` next to a finding."""

from __future__ import annotations

import pytest

from rashomon.checking.checkers.guarantees import (
    ASSERTIONS_HOLD,
    INVARIANTS_HOLD,
    LIMITS_MET,
    RESULTS_CORRECT,
    TRANSACTIONS_ISOLATED,
)
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.conditions import (
    CAUGHT_UP,
    DATA_SEEN_AGAIN,
    OPERATIONS_WORKED,
    WORKS_AGAIN,
    condition_event,
)
from rashomon.checking.checkers.run.liveness import SILENT, observation
from rashomon.checking.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.harness.campaign.checks import check_options, make_checkers
from rashomon.harness.diagnosis.acceptance.known_findings import KnownFindings
from rashomon.harness.diagnosis.guarantees import GuaranteeEvidence, has_guarantees
from tests.support.specs import spec_of
from tests.support.staged_runs import DELETES, READS, RECOVERY, WRITES, Run, with_data

EVERYTHING = {WRITES, DELETES, RESULTS_CORRECT, RECOVERY, READS, LIMITS_MET}
KEPT = {"a": 2, "b": None, "c": 3}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, True),
        ({"failover_plan": object()}, False),
        ({"interactive": True}, False),
        ({"probes_client": True}, False),
        ({"scenario": object()}, False),
        ({"workload": spec_of(workload={"name": "flows"}).workload}, False),
    ],
)
def test_only_a_planned_run_with_a_model_and_final_reads_has_guarantees(changes, expected):
    assert has_guarantees(spec_of().model_copy(update=changes)) is expected


TRANSACTIONS = {"system": {"name": "two-phase-commit"}, "machine": "", "workload": {"name": "list-append"}}


@pytest.mark.parametrize(
    ("spec", "checks", "names"),
    [
        ({}, {"checkers": ["linearizable"]}, [WRITES, DELETES, RESULTS_CORRECT, RECOVERY, READS]),
        ({}, {"checkers": ["availability"]}, [WRITES, DELETES, RECOVERY]),
        (
            {},
            {"checkers": ["invariants", "assertions", REQUIREMENTS]},
            [WRITES, DELETES, INVARIANTS_HOLD, ASSERTIONS_HOLD, LIMITS_MET, RECOVERY],
        ),
        (TRANSACTIONS, {"checkers": ["isolation"]}, [WRITES, TRANSACTIONS_ISOLATED, RECOVERY]),
        (
            TRANSACTIONS,
            {"checkers": ["isolation"], "options": {"isolation": {"durability": False}}},
            [TRANSACTIONS_ISOLATED, RECOVERY],
        ),
    ],
)
def test_a_run_covers_the_guarantees_that_its_checkers_can_refute(spec, checks, names):
    evidence = GuaranteeEvidence(spec_of(**spec, checks=checks), [], [], False)
    assert evidence.summarize([], is_sound=True).names == names


def run_with(anomaly, final=KEPT, checker="linearizable"):
    """Return a run with an overwritten key, a deleted key and a key that was written once, and with only this finding."""
    run = with_data(checker)
    run.send("write", "a", 2, replica="n2")
    run.send("write", "b", 1)
    run.read("b", 1)
    run.send("delete", "b")
    run.send("write", "c", 3)
    for event in run.events:
        event["process"] = 0  # so that the second write of `a` causally follows the first
    run.finish(final)
    run.spec.checks.checkers.append(REQUIREMENTS)
    run.checks = [CheckResult("some checker", "violation", "", [Finding("some checker", anomaly, "")])]
    return run


def held(run):
    tests = run.guarantees().tests
    assert {(test.reason, test.detail) for test in tests if test.outcome == "unknown"} == {("not hidden", "")}
    return {test.guarantee for test in tests if test.outcome == "held"}


@pytest.mark.parametrize(
    ("anomaly", "hidden"),
    [
        ("slow failover", {LIMITS_MET}),
        ("replica crashed", {RECOVERY}),
        ("stale read", {READS, RESULTS_CORRECT}),
        ("resurrected key", {DELETES, READS, RESULTS_CORRECT}),
        ("lost write", {WRITES, DELETES, READS, RESULTS_CORRECT}),
        ("value from nowhere", {WRITES, DELETES, READS, RESULTS_CORRECT}),
    ],
)
def test_a_finding_hides_the_violations_of_some_other_guarantees(anomaly, hidden):
    assert held(run_with(anomaly)) == EVERYTHING - hidden


@pytest.mark.parametrize("problem", ["a problem", None])
@pytest.mark.parametrize(
    ("condition", "hidden"),
    [
        (WORKS_AGAIN, {RESULTS_CORRECT, RECOVERY, READS}),
        (DATA_SEEN_AGAIN, {WRITES, DELETES}),
        (CAUGHT_UP, {WRITES, DELETES, RECOVERY}),
    ],
)
def test_next_to_a_finding_a_guarantee_still_needs_its_conditions(condition, hidden, problem):
    run = run_with("slow failover")
    run.events = [event for event in run.events if event.get("condition") != condition]
    if problem:
        run.add(condition_event(condition, problem))
    assert held(run) == EVERYTHING - hidden - {LIMITS_MET}


def test_a_replica_that_stayed_behind_leaves_the_data_held():
    run = run_with("replica behind")
    run.add(condition_event(CAUGHT_UP, None, Finding("conditions", "replica behind", "")))
    assert held(run) == EVERYTHING - {RECOVERY}


@pytest.mark.parametrize(
    ("final", "lagging", "hidden"),
    [
        ({**KEPT, "c": None}, {}, {WRITES}),
        ({**KEPT, "a": 1}, {}, {WRITES}),
        ({**KEPT, "b": 1}, {}, {DELETES}),
        (KEPT, {"c": None}, {RECOVERY}),
    ],
)
def test_the_final_reads_can_refute_a_guarantee_without_a_finding(final, lagging, hidden):
    run = run_with("slow failover", final)
    for key, value in lagging.items():
        run.read(key, value, "n3")
    assert held(run) == EVERYTHING - hidden - {LIMITS_MET}


def test_a_missing_write_may_be_lag_if_the_replica_that_took_it_was_not_read():
    run = run_with("slow failover", {**KEPT, "c": None})
    run.events = [event for event in run.events if (event.get("f"), event.get("replica")) != ("read", "n1")]
    assert RECOVERY not in held(run)


@pytest.mark.parametrize(("final", "is_held"), [({**KEPT, "a": 1}, True), ({**KEPT, "c": None}, False)])
def test_with_stale_reads_a_write_may_lose_a_conflict_but_not_vanish(final, is_held):
    assert (WRITES in held(run_with("slow failover", final, "staleness"))) == is_held


def test_the_doubt_that_causes_the_others_explains_a_cell():
    run = run_with("slow failover")
    run.checks += [
        CheckResult("causal", "unknown", "effect"),
        CheckResult("", "unknown", "cause", unmet=OPERATIONS_WORKED),
    ]
    assert {test.detail for test in run.guarantees().tests} == {"cause"}


def test_a_measurement_has_the_worst_stale_read():
    run = with_data("staleness")
    run.send("write", "a", 2)
    run.wait(2)
    run.read("a", 1, "n2")
    run.send("write", "a", 3)
    run.read("a", 2, "n2")
    run.inject("pause")
    run.send("write", "a", 4)
    run.heal()
    run.read("a", 4)
    run.finish({"a": 4})
    tests = [test for test in run.guarantees().tests if test.guarantee == READS]
    assert [(test.outcome, test.stale_ms) for test in tests] == [("measured", 4500), ("measured", 0)]


def run_with_stale_read(**spec):
    run = with_data("staleness", **spec)
    run.send("write", "a", 2)
    run.wait(2)
    run.read("a", 1, "n2")
    return run


def stale_ms_in_table(run):
    return max(test.stale_ms for test in run.guarantees().tests)


def test_the_table_has_the_staleness_that_the_checker_has_measured():
    run = run_with_stale_read()
    run.finish({"a": 2})
    assert stale_ms_in_table(run) == run.checks[0].statistics["most_ms"] > 0


def test_an_accepted_loss_is_no_staleness():
    run = with_data("staleness", accept=[{"lost_before": "crash", "within_seconds": 5, "reason": "It syncs late."}])
    run.send("write", "a", 2)
    run.inject("kill")
    run.heal()
    run.finish({"a": 1})
    run.checks = KnownFindings(run.spec, run.events, list).check(make_checkers(run.spec), check_options(run.spec))
    assert stale_ms_in_table(run) == run.checks[0].statistics["most_ms"] == 0


def test_the_reads_after_a_loss_are_not_shown_as_staleness():
    run = run_with_stale_read()
    run.finish({"a": 1}, caught_up=Finding("conditions", "lost write", "A write was lost.", "a"))
    assert stale_ms_in_table(run) == 0


@pytest.mark.parametrize(
    ("targets", "serves_until", "kind"),
    [
        (["n1", "n2", "n2"], 0, "pause"),  # the first fault that hit it
        (["n1", "n1", "n1"], 0, "network"),
        (["n2", "n1", "n1"], 1, "pause"),
        (["n2", "n2", "n1"], 3, "crash"),
    ],
)
def test_a_silence_is_blamed_on_the_first_fault_after_the_last_success_of_its_replica(targets, serves_until, kind):
    run = Run()
    for number, (fault, target) in enumerate(zip(["partition", "pause", "kill"], targets, strict=True)):
        run.inject(fault, [target])
        run.heal()
        if number < serves_until:
            run.read("a", None, "n2")
    run.finish({}, observation(SILENT, "", ["n2"]))
    assert [test.faults for test in run.guarantees().tests if test.outcome == "silent"] == [kind]
