"""The runs that `explore` chooses for flows, within an invocation and after it."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
import yaml
from click.testing import CliRunner

from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.conditions import OPERATIONS_WORKED, TEST_SOUND
from rashomon.checking.history.flow_trials import FlowEnd, RecordedFlow, UnfinishedRecording, find_flows
from rashomon.cli.explore import explore_command
from rashomon.flows.search_runs import step_faults, unfinished_recording
from rashomon.flows.search_state import FlowOutcome, FlowViolation, UnfinishedFlow
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.outcome import Tally, conclude
from rashomon.harness.run_result import RunResult
from rashomon.home.catalog import read_exploration
from rashomon.search.analysis.analysis import analyze_saved_search
from rashomon.search.real import runner
from rashomon.search.real.earlier_formats import read_state
from rashomon.search.real.resume import STATE, campaign_path, find_resumption, new_state, save_state
from rashomon.search.real.search import Search
from rashomon.search.real.trials import RunOutcome
from tests.support.flow_histories import Payments
from tests.support.search_runs import subjects_of
from tests.support.wired import require_networks

VALID = RunOutcome("valid", "fine", "run")


@pytest.fixture
def campaign(tmp_path):
    require_networks()
    flow = {"actions": {"pay": {"request": "POST /{unique}"}}, "observe": {"bill": {"request": "GET /{unique}"}}}
    (tmp_path / "app.yaml").write_text(
        yaml.safe_dump({"run": "sleep 9", "http": {"port": 80, "flows": {"bills": flow}}})
    )
    (path := tmp_path / "plan.yaml").write_text("{systems: app.yaml, replicas: 1}")
    return path


def search_of(campaign, state=None):
    subjects = subjects_of(campaign)
    return Search(subjects, state or new_state(subjects, 1))


@pytest.mark.slow
def test_other_machines_are_rejected_because_flows_cannot_use_them(campaign):
    result = CliRunner().invoke(explore_command, [str(campaign), "--dry-run", "--executor", "dask:unused"])
    assert "only flows" in str(result.exception)


@pytest.mark.slow
def test_messages_are_also_lost_with_one_replica(campaign):
    (subject,) = subjects_of(campaign)
    assert [name for item in step_faults(subject, {"flow": "bills"}) for name in item] == [
        "reset",
        "lose-response",
        "kill",
    ]


@pytest.mark.slow
@pytest.mark.parametrize(("has_anomaly", "verdict"), [(False, "valid"), (True, "unknown")])
def test_a_run_that_lacked_time_is_continued_after_the_others(campaign, has_anomaly, verdict):
    search = search_of(campaign)
    first = search.next_trial()
    search.record(first, FlowOutcome("unknown", "late", "run", unfinished=UnfinishedFlow(frozenset(), has_anomaly)))
    search.record(search.next_trial(), VALID)
    assert search.outcome().verdict == "unknown"
    rest = search.next_trial()
    assert (rest.choice, rest.settled) == (first.choice, frozenset())
    search.record(rest, VALID)
    assert (search.next_trial(), search.outcome().verdict) == (None, verdict)


@pytest.mark.slow
def test_a_resumed_search_runs_its_earlier_flows_last_and_keeps_the_numbers_of_findings(campaign):
    found = [FlowViolation("wrong state", "Race.", {"pair": ["pay", "pay"], "hold": ""})]
    search = search_of(campaign)
    search.record(search.next_trial(), FlowOutcome("violation", "Race.", "first", violations=found))
    resumed = search_of(campaign, search.state)
    new, earlier = resumed.targeted_trials()
    assert (new.words, earlier.words) == ("the flow bills with faults", "the flow bills")
    resumed.record(earlier, FlowOutcome("violation", "Race.", "second", violations=found))
    assert [finding.folder for finding in resumed.state.findings] == ["second"]


def search_with_race(campaign):
    """Return a search whose first run has found a race, and has not finished a recording."""
    found = [
        FlowViolation("wrong state", "Race.\nIt was paid twice.", {"pair": ["pay", "pay"], "hold": ""}, 1, ["paid"])
    ]
    unfinished = UnfinishedFlow(frozenset(), True, UnfinishedRecording({"pay with itself": "finished"}, 7))
    search = search_of(campaign)
    outcome = FlowOutcome("violation", "Race.", "first", ["wrong state"], violations=found, unfinished=unfinished)
    search.record(search.next_trial(), outcome)
    return search


def test_the_search_neither_repeats_nor_reduces_the_finding_of_a_flow(campaign, tmp_path):
    search = search_with_race(campaign)
    assert not [*search.repeats.trials(), *search.repeats.of_worst_finding(), *search.repeats.reductions()]
    save_state(tmp_path, search.state, search.subjects)
    saved = yaml.safe_load(campaign_path(tmp_path, 0).read_text())
    assert (saved["description"], saved["expect"]) == ("Race.", {"violation": ["wrong state"]})
    assert saved.keys().isdisjoint({"faults", "until_violation", "symptoms"})
    assert read_state((tmp_path / STATE).read_bytes()) == search.state


@pytest.mark.slow
@pytest.mark.parametrize("format", [2, 3])
def test_a_search_of_an_earlier_format_resumes_with_its_finding_and_its_progress(campaign, tmp_path, format):
    search = search_with_race(campaign)
    saved = search.state.model_dump(mode="json", exclude={"flows": True, "findings": {0: {"kind", "headline"}}})
    saved["findings"][0] |= {"is_final": True, "runs": 1, "sightings": [], "anchor": None}
    key = "0 the flow bills"
    saved |= {"format": format, "flow_runs": [key], "unfinished_recordings": {key: {"pay with itself": "finished"}}}
    path = tmp_path / "results" / "plan" / "20260101T000000-explore" / STATE
    path.parent.mkdir(parents=True)
    path.write_text(json.dumps(saved))
    assert read_state(path.read_bytes()) == search.state
    resumption = find_resumption(search.subjects, tmp_path / "results")
    assert (resumption.directory, resumption.regressions) == (path.parent, [])
    assert resumption.state.flows == search.state.flows
    assert [(found.harm, found.damage) for found in resumption.state.findings] == [(1, ["paid"])]
    assert [case.sentence for case in read_exploration(path, "").cases] == ["Race."]
    (listed,) = analyze_saved_search(resumption.state, path.parent).findings
    assert (listed.headline, listed.summary.expected) == ("Race", "")


@pytest.mark.slow
def test_earlier_runs_alone_never_pass_an_invocation(campaign, monkeypatch):
    outcomes = iter([VALID, RunOutcome("failed", "no cluster", "run")])
    monkeypatch.setattr(runner, "observe_files", lambda *arguments: None)
    monkeypatch.setattr(runner.SearchRunner, "_execute", lambda *arguments, is_alone: next(outcomes))
    arguments = [str(campaign), "--results", str(campaign.parent / "results"), "--minutes", "1e-9"]
    assert [CliRunner().invoke(explore_command, arguments).exit_code for _ in range(2)] == [0, 4]


def test_a_case_without_runs_does_not_pass_even_if_it_expects_unknown():
    assert conclude([Tally("case", Expectation("unknown"))]).exit_code == 2


@pytest.mark.slow
@pytest.mark.parametrize(("paid", "verdict"), [(2, "valid"), (1, "unknown")])
def test_an_unfinished_recording_is_continued_and_keeps_an_unconfirmed_anomaly(campaign, paid, verdict):
    search = search_of(campaign)
    rest = UnfinishedRecording({"pay with itself": "finished"}, 7)
    payments = Payments(lambda run, count: {"paid": count}).serial(2).hold(lambda run: {"paid": paid})
    (pair,) = find_flows(payments.events)
    recording = RecordedFlow(pair.plan, [], FlowEnd("a.har", "late", unfinished=rest))
    doubt = CheckResult("flows", "unknown", "any wording", unmet=OPERATIONS_WORKED)
    result = RunResult(campaign.parent, verdict="unknown", checks=[doubt], unmet=OPERATIONS_WORKED)
    for other_doubt in ({"unmet": TEST_SOUND}, {"checks": [replace(doubt, checker="client"), doubt]}):
        assert unfinished_recording([recording, pair], replace(result, **other_doubt)) is None
    unfinished = unfinished_recording([recording, pair], result)
    search.record(search.next_trial(), FlowOutcome("unknown", "late", "run", unfinished=unfinished))
    search.record(search.next_trial(), VALID)
    assert next(search.flows.describe_untried()) == "The rest of the recording needs about 7 minutes."
    assert not Search.is_finished(subjects_of(campaign), search.state)
    resumed = search_of(campaign, search.state.model_copy(deep=True))
    assert resumed.next_trial().progress_by_pair == search.next_trial().progress_by_pair == rest.progress_by_pair
    search.record(search.next_trial(), VALID)
    assert search.outcome().verdict == verdict
    assert Search.is_finished(subjects_of(campaign), search.state)
