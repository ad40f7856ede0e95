"""The step of a request that a finding is attributed to. Step N lasts from `100 N + 10` to `100 N + 50` ns."""

from dataclasses import replace

import pytest

from rashomon.checking.checkers.diagnosis import Diagnosis, FindingCause
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.request_steps import TriedStep
from rashomon.harness.diagnosis.explanation.request_steps import attribute_findings, name_confirmed_step
from tests.search.test_real_steps import COMMIT, LOST, injection, spec_of


@pytest.fixture
def spec(tmp_path):
    """A campaign with one step, whose losses are known to be absent without faults."""
    return spec_of(tmp_path, [COMMIT], [LOST, "failed assertion"])


def step(number=0, failed=(), retried_by=(), fault="kill", trigger="acknowledgment"):
    tried = TriedStep(number, f"step {number}", 100 * number + 10, retried_by, failed, fault, "store", trigger)
    return {**tried.as_event(), "time": 100 * number + 50}


def lost(called=11, returned=15, outcome="ok", **fields):
    return Finding(
        "records", LOST, "Lost.", operations=[{"type": outcome, "call": called, "return": returned}], **fields
    )


def violation(*findings):
    return CheckResult(findings[0].checker, "violation", "", list(findings))


def attributed(spec, steps, *findings):
    (found,) = attribute_findings(spec, [violation(*findings)], [*injection(), *steps]).values()
    return found


def named(spec, finding, tried=None):
    return name_confirmed_step(spec, [violation(finding)], [*injection(), tried or step()])[0].findings[0]


@pytest.mark.slow
@pytest.mark.parametrize(("called", "number"), [(50, 0), (51, 1)])
def test_a_request_belongs_to_the_first_step_that_had_not_ended(spec, called, number):
    assert attributed(spec, [step(0), step(1)], lost(called)).step.stream == number


@pytest.mark.slow
def test_a_request_that_was_sent_during_its_step_is_preferred(spec):
    before, during = lost(9), lost(10)
    assert attributed(spec, [step(trigger="response")], before, during).finding is during


@pytest.mark.slow
def test_a_request_with_a_step_is_preferred_to_one_without(spec):
    after, before = lost(900), lost(5)
    assert attributed(spec, [step(0), step(1)], after, before).finding is before


@pytest.mark.slow
def test_a_confirmed_finding_is_preferred(spec):
    early, confirmed = lost(prefix_end=9), lost(9, prefix_end=10)
    assert attributed(spec, [step()], early, confirmed).finding is confirmed


@pytest.mark.slow
def test_an_assertion_is_attributed_to_the_step_since_which_it_has_failed(spec):
    assertion = Finding("assertions", "failed assertion", "", assertion="paid")
    steps = [step(0, ["paid"]), step(1), step(2, ["paid"]), step(3, ["paid"]), step(4, ["paid"])]
    assert attributed(spec, steps, assertion).step.stream == 2
    assert attributed(spec, steps[:2], assertion).step is None


@pytest.mark.slow
def test_the_only_step_is_suspected_even_if_it_is_not_confirmed(spec):
    found = attributed(spec, [step()], Finding("liveness", "no progress", ""))
    assert (found.step.stream, found.is_confirmed) == (0, False)


@pytest.mark.slow
def test_the_only_step_is_confirmed_also_for_a_later_request(spec):
    found = attributed(spec, [step()], lost(900, 910))
    assert (found.step.stream, found.is_confirmed) == (0, True)


@pytest.mark.slow
def test_only_violations_are_attributed(spec):
    assert attribute_findings(spec, [replace(violation(lost()), verdict="unknown")], [*injection(), step()]) == {}


def test_the_check_with_the_confirmed_finding_comes_first(spec):
    checks = [violation(Finding("liveness", "no progress", "")), violation(lost())]
    assert [check.checker for check in name_confirmed_step(spec, checks, [*injection(), step()])] == [
        "records",
        "liveness",
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("finding", "tried", "cause"),
    [
        (lost(25, 35, "fail"), step(), "it was refused while store was down"),
        (lost(25, None, "info"), step(), "it was sent while store was being killed"),
        (lost(25, 35), step(trigger="response"), "step 0"),
        (lost(25, 35), step(fault="pause"), "step 0"),
    ],
)
def test_a_request_that_overlaps_the_kill_after_an_acknowledgment_is_described_itself(spec, finding, tried, cause):
    assert named(spec, finding, tried).sentence == f"The order was acknowledged but lost: {cause}."


@pytest.mark.slow
def test_a_finding_about_no_record_keeps_its_headline_and_its_facts(spec):
    assertion = Finding("assertions", "failed assertion", "It failed at X.\nFirst.\nSecond.", assertion="paid")
    assert named(spec, assertion).sentence == "It failed at X: step 0.\nFirst.\nSecond."


@pytest.mark.slow
@pytest.mark.parametrize(
    ("earlier", "kind"), [(None, ""), (FindingCause(phrase="restarted", kind="restart"), "restart")]
)
def test_a_confirmed_step_becomes_the_cause_of_the_diagnosis_and_keeps_its_kind(spec, earlier, kind):
    diagnosis = Diagnosis(anomaly=LOST, guarantee="writes are kept", cause=earlier)
    cause = FindingCause(phrase="step 0, and api tried again", kind=kind, replicas=["store"], evidence="step")
    assert named(spec, lost(diagnosis=diagnosis), step(retried_by=["api"])).diagnosis == replace(diagnosis, cause=cause)
