"""After a finding that would recur in every run, a search continues with runs that allow it."""

from dataclasses import replace
from pathlib import Path

import pytest

from rashomon.checking.checkers.diagnosis import Diagnosis
from rashomon.checking.checkers.guarantees import REPLICAS_RECOVER, TRANSACTIONS_ISOLATED, guarantee_of
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.common.errors import BadInput
from rashomon.harness.diagnosis.consistency import TableBuilder
from rashomon.harness.run_result import Damage, GuaranteeTest, RunGuarantees, RunResult
from rashomon.search.analysis.consistency import table_of_search
from rashomon.search.real.allowances import combine_allowances, needed_allowances
from rashomon.search.real.choice import Allowances
from rashomon.search.real.resume import fit_choice, new_state
from rashomon.search.real.search import Search
from rashomon.search.real.state import SearchState
from rashomon.search.real.subject import Subject, load_entry
from tests.support.consistency_tables import tally_of
from tests.support.search_runs import STORE, capable_machine, choice_of, damage, subject_of, violation  # noqa: F401
from tests.support.sql_histories import checked, lost_update

EVENTUAL = Allowances(consistency="eventual")


def needed_for(check, *faults):
    def diagnosed(finding):
        diagnosis = Diagnosis(anomaly=finding.anomaly, guarantee=guarantee_of(finding.anomaly), faults=list(faults))
        return replace(finding, diagnosis=diagnosis)

    result = RunResult(Path(), checks=[replace(check, findings=list(map(diagnosed, check.findings)))])
    return needed_allowances(subject_of().case(choice_of()), result)


@pytest.mark.parametrize(
    ("anomaly", "faults", "needed"),
    [
        ("stale read", [], EVENTUAL),
        ("cas on a stale value", [], EVENTUAL),
        ("stale read", ["network"], Allowances()),
        ("value from nowhere", [], Allowances()),
        ("lost write", [], Allowances()),
    ],
)
def test_only_stale_values_without_a_fault_lower_the_promise(anomaly, faults, needed):
    finding = Finding("linearizable", anomaly, "", "k", [], 0)
    assert needed_for(CheckResult("linearizable", "violation", "", [finding]), *faults) == needed


@pytest.mark.slow
def test_a_broken_level_gets_the_strongest_model_that_held():
    check = checked(lost_update("x@rr"))
    assert needed_for(check) == Allowances(levels={"repeatable read": "causal"})
    assert needed_for(check, "crash") == Allowances()


@pytest.mark.slow
def test_the_proof_of_a_broken_level_precedes_the_first_fault_if_it_can():
    fault = {"type": "invoke", "process": "nemesis", "f": "inject", "fault": "kill", "number": 1, "time": 10**8}
    for first, second in ("xy", "yx"):
        early = lost_update(f"{first}@rr")
        later = [{**event, "time": event["time"] + 10**9} for event in lost_update(f"{second}@rr")]
        (finding,) = checked([*early, fault, *later]).findings
        assert f"{first}@rr" in finding.sentence


def after_finding(outcome, subject=None):
    subjects = [subject or subject_of()]
    search = Search(subjects, new_state(subjects, 1))
    first = search.next_trial()
    search.record(first, outcome)
    return search, first


@pytest.mark.long
def test_the_pattern_is_tried_again_with_the_weaker_promise_also_after_resuming():
    search, first = after_finding(violation(damage("cas on a stale value"), allowances=EVENTUAL))
    resumed = Search(search.subjects, SearchState.model_validate_json(search.state.model_dump_json()))
    for current in (search, resumed):
        trial = current.next_trial()
        assert trial.words == first.words
        assert "staleness" in current.case_of(trial).checks.checkers
        assert fit_choice(trial.choice, subject_of()).allowances == EVENTUAL
        assert current.case_of(next(current.repeats.of_worst_finding())).consistency is None
        assert current.outcome().verdict == "violation"
        assert "`consistency: eventual`" in table_of_search(current.state, 0, "").advice[0]


@pytest.mark.slow
def test_stale_reads_hide_nothing_so_their_pattern_is_not_tried_again():
    search, first = after_finding(violation(damage("stale read"), allowances=EVENTUAL))
    following = search.next_trial()
    assert following.words != first.words
    assert following.choice.allowances == EVENTUAL


@pytest.mark.long
def test_a_finding_about_a_file_of_the_setup_does_not_end_its_pattern():
    crash = Damage(guarantee=REPLICAS_RECOVER, anomaly="replica crashed", faults=["power loss"])
    search, first = after_finding(violation(crash, allowances=Allowances(synced_setup=True)))
    again = search.next_trial()
    assert again.words == first.words
    assert search.case_of(again).synced_setup
    search.record(again, violation(crash, allowances=Allowances(synced_setup=True)))
    assert search.next_trial().words != first.words


def test_a_campaign_that_chooses_its_checkers_keeps_its_promise():
    entry = {"name": "store", "systems": str(STORE), "checks": {"checkers": ["linearizable"]}}
    assert combine_allowances(Subject(entry, load_entry(entry)), Allowances(), EVENTUAL) == Allowances()


@pytest.mark.parametrize(("weakened", "state"), [([], "unknown"), ([TRANSACTIONS_ISOLATED], "held")])
def test_a_weaker_promise_can_hold_next_to_a_finding_without_a_fault(weakened, state):
    builder = TableBuilder("store", weakened=weakened)
    builder.add_finding("finding 1", Damage(guarantee=TRANSACTIONS_ISOLATED, anomaly="write skew"), "first")
    held = GuaranteeTest(guarantee=TRANSACTIONS_ISOLATED, faults="pause", outcome="held", detail="runs")
    builder.add_tests("valid", RunGuarantees(tests=[held]), "second")
    assert [cell.state for cell in builder.build(tally_of("violation", "valid")).rows[0].cells] == ["violated", state]


def test_levels_without_an_isolation_setting_are_rejected():
    with pytest.raises(BadInput, match="isolation"):
        load_entry({"name": "store", "systems": str(STORE), "levels": {"serializable": "causal"}})
