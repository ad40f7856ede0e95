"""The runs that `explore` chooses for flows, within an invocation and after it."""

from __future__ import annotations

from dataclasses import replace

import pytest
import yaml
from click.testing import CliRunner

from rashomon.cli.explore import explore_command
from rashomon.flows.search_runs import unfinished_recording
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.checkers.run.conditions import OPERATIONS_WORKED, TEST_SOUND
from rashomon.harness.explore.real import runner
from rashomon.harness.explore.real.resume import new_state
from rashomon.harness.explore.real.search import Search
from rashomon.harness.explore.real.trials import FlowFinding, RunOutcome, UnfinishedFlow
from rashomon.harness.history.flow_trials import FlowEnd, RecordedFlow, UnfinishedRecording, find_flows
from rashomon.harness.outcome import Tally, conclude
from rashomon.harness.run_result import RunResult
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


def test_other_machines_are_rejected_because_flows_cannot_use_them(campaign):
    result = CliRunner().invoke(explore_command, [str(campaign), "--dry-run", "--executor", "dask:unused"])
    assert "only flows" in str(result.exception)


def test_messages_are_also_lost_with_one_replica(campaign):
    (subject,) = subjects_of(campaign)
    assert [name for item in subject.step_faults({"flow": "bills"}) for name in item] == [
        "reset",
        "lose-response",
        "kill",
    ]


@pytest.mark.parametrize(("has_anomaly", "verdict"), [(False, "valid"), (True, "unknown")])
def test_a_run_that_lacked_time_is_continued_after_the_others(campaign, has_anomaly, verdict):
    search = search_of(campaign)
    first = search.next_trial()
    search.record(first, RunOutcome("unknown", "late", "run", unfinished_flow=UnfinishedFlow(frozenset(), has_anomaly)))
    search.record(search.next_trial(), VALID)
    assert search.outcome().verdict == "unknown"
    rest = search.next_trial()
    assert (rest.choice, rest.settled) == (first.choice, frozenset())
    search.record(rest, VALID)
    assert (search.next_trial(), search.outcome().verdict) == (None, verdict)


def test_a_resumed_search_runs_its_earlier_flows_last_and_keeps_the_numbers_of_findings(campaign):
    found = [FlowFinding("wrong state", "Race.", {"pair": ["pay", "pay"], "hold": ""})]
    search = search_of(campaign)
    search.record(search.next_trial(), RunOutcome("violation", "Race.", "first", flow_findings=found))
    resumed = search_of(campaign, search.state)
    new, earlier = resumed.targeted_trials()
    assert (new.words, earlier.words) == ("the flow bills with faults", "the flow bills")
    resumed.record(earlier, RunOutcome("violation", "Race.", "second", flow_findings=found))
    assert [finding.folder for finding in resumed.state.findings] == ["second"]


@pytest.mark.slow
@pytest.mark.smoke
def test_earlier_runs_alone_never_pass_an_invocation(campaign, monkeypatch):
    outcomes = iter([VALID, RunOutcome("failed", "no cluster", "run")])
    monkeypatch.setattr(runner, "observe_files", lambda *arguments: None)
    monkeypatch.setattr(runner.SearchRunner, "_execute", lambda *arguments, is_alone: next(outcomes))
    arguments = [str(campaign), "--results", str(campaign.parent / "results"), "--minutes", "1e-9"]
    assert [CliRunner().invoke(explore_command, arguments).exit_code for _ in range(2)] == [0, 4]


def test_a_case_without_runs_does_not_pass_even_if_it_expects_unknown():
    assert conclude([Tally("case", Expectation("unknown"))]).exit_code == 2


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
    search.record(search.next_trial(), RunOutcome("unknown", "late", "run", unfinished_flow=unfinished))
    search.record(search.next_trial(), VALID)
    assert list(search.races.minutes_left_by_key.values()) == [7]
    assert not Search.is_finished(subjects_of(campaign), search.state)
    resumed = search_of(campaign, search.state.model_copy(deep=True))
    assert resumed.next_trial().progress_by_pair == search.next_trial().progress_by_pair == rest.progress_by_pair
    search.record(search.next_trial(), VALID)
    assert search.outcome().verdict == verdict
    assert Search.is_finished(subjects_of(campaign), search.state)
