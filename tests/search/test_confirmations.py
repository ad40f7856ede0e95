"""What counts of a run next to other clusters, and what is repeated alone."""

from __future__ import annotations

from dataclasses import replace

import pytest
from inline_snapshot import snapshot

from rashomon.harness.run_result import GuaranteeTest, RunGuarantees
from rashomon.search.analysis.consistency import table_of_search
from rashomon.search.analysis.invocation import _describe_doubts
from rashomon.search.real.confirmations import ATTEMPTS, Confirmations
from rashomon.search.real.findings import known_damage
from rashomon.search.real.outcomes import after_announcement
from rashomon.search.real.search import Search
from rashomon.search.real.state import SearchState
from rashomon.search.real.trials import RunOutcome, Trial
from tests.support.search_runs import (  # noqa: F401
    KILL_ONE,
    capable_machine,
    choice_of,
    damage,
    no_required_kinds,
    subject_of,
    violation,
)

TRIAL = Trial("shape", 0, choice_of(KILL_ONE), "kill")
HELD = GuaranteeTest(guarantee="writes are kept", faults="crash", outcome="held")
VALID = RunOutcome("valid", "", "", guarantees=RunGuarantees(names=["writes are kept"], tests=[HELD]))
LOST = violation(damage("lost write", "crash"))
"""A violation that no wrong order of operations proves."""


def discount(outcome):
    return Confirmations(SearchState(fingerprint="", seed=1)).discount(TRIAL, outcome)


@pytest.fixture
def search():
    return Search([subject_of(faults="kill")], SearchState(fingerprint="", seed=1))


def record_shared(search, outcome, trial=TRIAL):
    search.record(trial, search.confirmations.discount(trial, outcome))


def repeat_alone(search, *outcomes):
    for outcome in outcomes:
        trial = search.next_trial()
        assert not trial.may_share_machine
        search.record(trial, outcome)
    assert not search.confirmations.pending


@pytest.mark.parametrize(
    "outcome",
    [
        RunOutcome("valid", "", ""),
        after_announcement(RunOutcome("failed", "", "")),
        RunOutcome("unknown", "", "", set_aside="faults"),
        violation(damage("stale read"), order_anomalies=["stale read"]),
    ],
)
def test_load_excuses_no_wrong_order_and_spoils_no_valid_run(outcome):
    assert discount(outcome) == outcome


@pytest.mark.parametrize(
    "outcome", [violation(damage("no progress")), RunOutcome("failed", "reason", "run", order_anomalies=["stale read"])]
)
def test_what_load_can_cause_is_set_aside(outcome):
    discounted = discount(outcome)
    assert [item.anomaly for item in discounted.doubted] == list(outcome.anomalies)
    assert replace(discounted, doubted=[]) == RunOutcome(
        "unknown", discounted.reason, "run", order_anomalies=outcome.order_anomalies, set_aside="load"
    )
    assert discounted.reason == snapshot("to be repeated without other clusters: reason")


def test_under_load_only_the_wrong_order_counts_and_no_guarantee_has_held():
    outcome = violation(damage("stale read"), damage("no progress"), order_anomalies=["stale read"])
    held = GuaranteeTest(guarantee="writes are kept", faults="crash", outcome="held")
    guarantees = replace(outcome.guarantees, tests=[held], passed={"writes are kept": ["crash"]})
    discounted = discount(replace(outcome, guarantees=guarantees))
    assert discounted == replace(outcome, anomalies=["stale read"], set_aside="load", doubted=[damage("no progress")])


def test_other_clusters_do_not_lower_the_load_of_later_runs():
    assert discount(replace(VALID, is_overloaded=True)) == VALID


@pytest.mark.slow
@pytest.mark.parametrize("misses", [0, ATTEMPTS - 1])
def test_a_violation_that_load_may_cause_counts_once_it_recurs_alone(search, misses):
    record_shared(search, LOST)
    assert not search.state.findings
    repeat_alone(search, *[VALID] * misses, LOST)
    assert [finding.anomalies for finding in search.state.findings] == [["lost write"]]
    assert (search.state.runs[0].set_aside, search.state.runs[0].doubted) == ("load", [])
    assert search.state.runs_by_shape == {"0 kill": 1}


@pytest.mark.slow
@pytest.mark.parametrize(("alone", "verdict"), [(VALID, "unknown"), (violation(damage("stale read")), "violation")])
def test_a_violation_that_never_recurs_keeps_its_cell_unknown(search, alone, verdict):
    record_shared(search, LOST)
    repeat_alone(search, VALID, *[alone] * (ATTEMPTS - 1))
    assert search.outcome().verdict == verdict
    (cell,) = [cell for cell in table_of_search(search.state, 0, "").rows[0].cells if cell.faults == "crash"]
    assert cell.state == "unknown"


@pytest.mark.slow
def test_one_repeat_confirms_all_runs_with_the_same_damage_and_later_ones_count_at_once(search):
    record_shared(search, LOST)
    record_shared(search, LOST, replace(TRIAL, words="other"))
    repeat_alone(search, LOST)
    record_shared(search, LOST)
    assert [run.verdict for run in search.state.runs] == ["unknown", "unknown", "violation", "violation"]


@pytest.mark.slow
def test_a_known_stall_does_not_explain_one_under_another_fault(search):
    search.record(TRIAL, violation(damage("no progress", "crash")))
    assert not next(search.repeats.of_worst_finding()).may_share_machine
    for kind in ("crash", "pause"):
        record_shared(search, violation(damage("no progress", kind)))
    assert [run.verdict for run in search.state.runs] == ["violation", "violation", "unknown"]


@pytest.mark.slow
def test_a_known_crash_does_not_explain_a_failed_start_with_a_new_error(search):
    search.record(TRIAL, violation(damage("replica crashed", "crash")))
    record_shared(search, violation(damage("replica crashed", "crash", cause="failed start: out of memory")))
    assert [finding.cause for finding in search.state.findings] == [""]


@pytest.mark.slow
@pytest.mark.parametrize(("anomaly", "verdict"), [("lost write", "unknown"), ("no progress", "valid")])
@pytest.mark.usefixtures("no_required_kinds")
def test_the_next_invocation_forgets_only_a_doubted_stall(search, anomaly, verdict):
    record_shared(search, violation(damage(anomaly, "crash")))
    search.state.set_aside_earlier_doubts()
    search.record(TRIAL, VALID)
    assert search.outcome().verdict == verdict


@pytest.mark.usefixtures("no_required_kinds")
def test_a_run_that_also_fails_alone_is_set_aside(search):
    failed = RunOutcome("failed", "no quorum", "run")
    search.record(TRIAL, VALID)
    record_shared(search, failed)
    repeat_alone(search, failed)
    assert search.outcome().verdict == "valid"


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "is_doubted"), [("crash", False), ("pause", True)])
def test_another_run_settles_a_doubt_only_under_the_same_faults(search, kind, is_doubted):
    record_shared(search, LOST)
    repeat_alone(search, *[VALID] * ATTEMPTS)
    search.record(TRIAL, violation(damage("lost write", kind)))
    assert bool(search.state.runs[0].doubted) == is_doubted


# ---- Known findings, and the end of the budget

CRASHED = violation(damage("replica crashed", "crash"))
MISSING = damage("missing write", "crash", is_confirmed=False)


def test_a_doubt_that_a_new_finding_explains_is_not_repeated(search):
    record_shared(search, LOST)
    record_shared(search, violation(damage("lost write", "crash", "power loss")), replace(TRIAL, words="other"))
    repeat_alone(search, LOST)
    (finding,) = search.state.findings
    assert [(run.doubted, run.findings) for run in search.state.runs[1:]] == [([], [0]), ([], [0])]
    assert ["crash", "power loss"] in [sighting.faults for sighting in finding.sightings]


@pytest.mark.slow
def test_an_undecided_run_that_misses_data_as_in_a_finding_is_not_repeated(search):
    search.record(TRIAL, LOST)
    record_shared(search, RunOutcome("unknown", "", "", guarantees=RunGuarantees(damage=[MISSING])))
    assert (search.confirmations.pending, search.state.runs[-1].findings) == ([], [0])


@pytest.mark.slow
def test_the_repeat_of_a_doubt_waits_in_full_because_it_could_not_settle_the_doubt_otherwise(search):
    search.record(TRIAL, LOST)
    record_shared(search, violation(damage("resurrected key", "disk")))
    (repeat,) = search.confirmations.pending
    assert [known_damage(search.state, trial).has_loss for trial in (TRIAL, repeat)] == [True, False]


def run_after_budget(search, outcome):
    """Return the indexes of the runs that were repeated."""
    repeated = []
    while trial := search.confirmations.after_budget():
        repeated.append(trial.confirms)
        search.record(trial, outcome)
    search.confirmations.postpone()
    return repeated


def resumed(search):
    state = SearchState.model_validate_json(search.state.model_dump_json())
    state.set_aside_earlier_doubts()
    return Search(search.subjects, state)


@pytest.mark.slow
@pytest.mark.parametrize("anomaly", ["replica crashed", "no progress"])
def test_after_the_budget_only_the_worst_doubt_becomes_a_finding_and_the_next_invocation_has_the_rest(search, anomaly):
    milder = violation(damage(anomaly, "crash"))
    record_shared(search, milder)
    record_shared(search, LOST)
    assert run_after_budget(search, LOST) == [1]
    assert list(_describe_doubts(search)) == [
        f"Not confirmed: run 1 showed {anomaly} only next to other clusters. The next invocation repeats it alone. See run"
    ]
    search = resumed(search)
    repeat_alone(search, milder)
    search.confirmations.postpone()
    assert [finding.anomalies for finding in search.state.findings] == [["lost write"], [anomaly]]
    assert not list(_describe_doubts(search))


@pytest.mark.slow
def test_few_runs_exceed_the_budget_if_no_doubt_recurs(search):
    for _ in range(3):
        record_shared(search, CRASHED)
    assert len(run_after_budget(search, VALID)) == 4
    assert search.outcome().verdict == "unknown"


@pytest.mark.slow
@pytest.mark.usefixtures("no_required_kinds")
def test_a_run_without_damage_that_is_left_to_the_next_invocation_is_set_aside(search):
    for _ in range(2):
        record_shared(search, RunOutcome("failed", "no quorum", "run"))
    assert run_after_budget(search, VALID) == [0]
    assert (search.outcome().verdict, search.state.runs[1].set_aside) == ("valid", "postponed")
    assert resumed(search).next_trial().confirms == 1
