"""A search passes only once each kind of fault has taken effect, and compared systems get the same runs."""

from __future__ import annotations

import re
from dataclasses import replace
from itertools import islice

import pytest

from rashomon.checking.history.counts import Counts
from rashomon.harness.run_result import RunGuarantees
from rashomon.search.real.estimate import predict_trials
from rashomon.search.real.folding import fold_runs
from rashomon.search.real.resume import comparison_trials, new_state
from rashomon.search.real.search import Search
from rashomon.search.real.state import SearchState
from rashomon.search.real.subject import make_subjects
from rashomon.search.real.trials import RunOutcome
from tests.support.search_runs import STORE, capable_machine, damage, violation  # noqa: F401

pytestmark = pytest.mark.slow

FAULTS = ["partition", "pause"]


def search_of(*entries):
    subjects = make_subjects(
        [{"name": "store", "systems": str(STORE), "workloads": "register", **entry} for entry in entries]
    )
    return Search(subjects, new_state(subjects, 1))


def valid(*effective_kinds):
    guarantees = RunGuarantees(met=dict.fromkeys(effective_kinds, Counts()))
    return RunOutcome("valid", "fine", "run", guarantees=guarantees, faults_took_effect=True)


def play_first_pass(search, without=None):
    while trials := [trial for trial in search.patterns.openings() if trial.subject == 0]:
        search.record(trials[0], valid(*{*trials[0].choice.fault_kinds} - {without}))


@pytest.mark.long
def test_a_short_search_is_unknown_and_says_how_long_its_first_pass_is():
    search = search_of({})
    search.record(search.patterns.openings()[0], valid("network"))
    search.state.seconds = 600
    outcome = search.outcome()
    assert outcome.exit_code == 2
    match = re.search(
        r"\(missing: (.*)\). Trying each once needs about (\d+) min: run it again, or use `--minutes \2`",
        outcome.describe_exit_code(),
    )
    assert match[1] == "pause, crash, power loss, restart"
    assert int(match[2]) > 10


@pytest.mark.long
def test_the_first_pass_suffices():
    search = search_of({})
    play_first_pass(search)
    assert search.outcome().exit_code == 0


@pytest.mark.long
def test_a_kind_without_any_effect_is_not_a_matter_of_time():
    search = search_of({})
    play_first_pass(search, without="power loss")
    outcome = search.outcome()
    assert outcome.exit_code == 2
    assert "(missing: power loss), because no such fault took effect" in outcome.describe_exit_code()


@pytest.mark.long
def test_the_next_invocation_begins_with_a_kind_that_had_no_effect():
    search = search_of({})
    play_first_pass(search, without="power loss")
    resumed = Search(search.subjects, search.state)
    (trial,) = resumed.patterns.openings()
    assert resumed.next_trial().words == trial.words == "all lose power"
    resumed.record(trial, valid("power loss"))
    assert resumed.outcome().exit_code == 0


@pytest.mark.parametrize(("fault", "kind"), [("wipe", "disk"), ({"kill": {"target": "n1"}}, "crash")])
def test_a_fault_of_the_campaign_that_no_pattern_has_belongs_to_the_first_pass(fault, kind):
    search = search_of({"faults": ["partition", fault]})
    assert [trial.choice.fault_kinds for trial in search.patterns.openings()] == [["network"], [kind]]
    search.record(search.patterns.openings()[0], valid("network"))
    assert f"(missing: {kind}). Trying each once needs" in search.outcome().describe_exit_code()
    play_first_pass(search)
    assert search.outcome().exit_code == 0


@pytest.mark.long
def test_replicas_that_ignore_the_signal_of_a_clean_stop_can_pass():
    search = search_of({})
    play_first_pass(search, without="restart")
    assert search.outcome().exit_code == 2
    search.record(search.patterns.first_pass()[0], replace(valid("crash"), has_forced_stop=True))
    assert search.outcome().exit_code == 0


@pytest.mark.long
def test_earlier_invocations_count_and_the_saved_state_has_the_same_verdict():
    search = search_of({"faults": FAULTS})
    search.record(search.patterns.openings()[0], valid("network"))
    saved = SearchState.model_validate_json(search.state.model_dump_json())
    assert saved.tally(0).reason == search.outcome().tallies[0].reason
    saved.runs *= 40
    fold_runs(saved)
    resumed = Search(search.subjects, saved)
    assert resumed.outcome().exit_code == 2
    resumed.record(resumed.patterns.openings()[0], valid("pause"))
    assert resumed.outcome().exit_code == 0


def test_a_finding_is_reported_before_the_first_pass_is_over():
    search = search_of({})
    search.record(search.patterns.openings()[0], violation(damage("lost write", "network")))
    assert search.outcome().exit_code == 1


def compared(directory, **keys):
    """Return a search of two versions of the store. `keys` apply to the second."""
    path = directory / "store.yaml"
    path.write_text(STORE.read_text() + "options: {version: 1}\n")
    return search_of({"systems": {str(path): {"version": 1}}}, {"systems": {str(path): {"version": 2}}, **keys})


@pytest.mark.long
def test_each_compared_system_needs_its_own_faults(tmp_path):
    search = compared(tmp_path, faults="pause")
    play_first_pass(search)
    search.record(search.patterns.openings()[0], valid())
    assert [tally.untried_kinds for tally in search.outcome().tallies] == [[], ["pause"]]


@pytest.mark.long
def test_compared_systems_get_the_same_runs(tmp_path):
    search = compared(tmp_path)
    trials = [*search.patterns.first_pass(), *search.patterns.trials()]
    first, second = (
        [replace(trial.choice, system_options={}) for trial in trials if trial.subject == subject] for subject in (0, 1)
    )
    assert first and first == second


@pytest.mark.long
def test_compared_systems_share_runs_as_a_single_system_does(tmp_path):
    runs = list(islice(predict_trials(compared(tmp_path)), 16))
    first, second = (
        [(run.choice.faults, run.choice.seconds) for run in runs if run.subject == subject] for subject in (0, 1)
    )
    alone = [(run.choice.faults, run.choice.seconds) for run in islice(predict_trials(search_of({})), 5)]
    assert first[:5] == second[:5] == alone


@pytest.mark.long
def test_a_finding_is_tried_on_the_other_system_until_that_has_it_too(tmp_path):
    search = compared(tmp_path)
    found = search.patterns.openings()[0]
    search.record(found, violation(damage("lost write", "network")))
    (trial,) = comparison_trials(search, 0)
    assert (trial.subject, trial.choice.system_options["version"]) == (1, 2)
    assert (trial.choice.seed, trial.choice.faults) == (found.choice.seed, found.choice.faults)
    assert not list(comparison_trials(search, 1))
    search.record(trial, violation(damage("lost write", "network")))
    assert [tally.verdict for tally in search.outcome().tallies] == ["violation", "violation"]
    assert not list(comparison_trials(search, 0))


@pytest.mark.long
def test_a_finding_is_not_tried_with_faults_that_the_other_system_need_not_survive(tmp_path):
    search = compared(tmp_path, faults="pause")
    search.record(search.patterns.openings()[0], violation(damage("lost write", "network")))
    assert not list(comparison_trials(search, 0))
