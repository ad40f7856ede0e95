"""The client is checked on the whole cluster before a run, and on a single replica after a finding."""

from __future__ import annotations

import json
import re
import sys
import threading
from pathlib import Path

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.cli.main import main
from rashomon.common.errors import NOTICES, RunFailed
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.runs import checked_clients
from rashomon.harness.runs.client_check import ClientCheck
from tests.checking.checkers.test_client_errors import DOUBT, checked, found
from tests.harness.diagnosis.test_acceptance import case_of, read, write
from tests.support import styled_store
from tests.support.snapshots import wording
from tests.support.wired import require_networks

pytestmark = pytest.mark.slow

ENVELOPE = """
  values: strings
  operations:
    read: {request: "GET /kv/{key}", result: data.value, missing: [{body: {error: no such key}}]}
    write: {request: "PUT /kv/{key}", body: {value: "{value}"}}
"""
FIELD = """
  operations:
    read: {request: "GET /key/{key}", result: "{key}"}
    write: {request: POST /key, body: {"{key}": "{value}"}}
"""


@pytest.fixture(autouse=True)
def _no_earlier_checks(tmp_path, monkeypatch):
    monkeypatch.setattr(checked_clients, "state_directory", lambda: tmp_path)


def describe(directory, arguments, http):
    path = directory / "store.yaml"
    path.write_text(f"run: exec {sys.executable} {styled_store.__file__} $ME {arguments}\nhttp:\n  port: 8000{http}")
    return path


def run(directory, **keys):
    campaign = {"systems": "store.yaml", "replicas": 3, "duration_seconds": 2, "recovery_seconds": 2, **keys}
    (directory / "test.yaml").write_text(json.dumps({**campaign, "minimum_operations": 1}))
    done = CliRunner().invoke(main, ["run", str(directory / "test.yaml"), "--results", str(directory / "results")])
    return done.exit_code, " ".join(done.output.split())


@pytest.mark.long
def test_a_refusal_with_status_200_is_no_lost_write(tmp_path):
    require_networks()
    description = describe(tmp_path, "envelope", ENVELOPE)
    code, output = run(tmp_path)
    assert code == 2, output
    assert (
        'n2 responded `200 {"ok": false, "error": "not leader", "leader": "n1"}`, whereas n1 responded `200 {"ok": true'
        in output
    )
    assert "refused: [{body: {ok: false}}]" in output and "violation" not in output
    description.write_text(f"{description.read_text()}  refused: [{{body: {{error: not leader}}}}]\n")
    code, output = run(tmp_path)
    assert code == 0, output


@pytest.mark.long
def test_the_advice_for_a_missing_key_can_be_followed(tmp_path):
    require_networks()
    description = describe(tmp_path, "field", FIELD)
    code, output = run(tmp_path, replicas=1)
    assert code == 2, output
    (line,) = re.findall(r"add this to `read`: (.*) The campaign", output)
    description.write_text(description.read_text().replace('result: "{key}"', f'result: "{{key}}", {line}'))
    assert run(tmp_path, replicas=1)[0] == 0


@pytest.mark.long
def test_the_check_waits_for_the_first_election(tmp_path):
    require_networks()
    describe(tmp_path, "envelope slow-election", ENVELOPE)
    code, output = run(tmp_path)
    assert code == 2 and "refused: [{body: {ok: false}}]" in output, output


@pytest.mark.long
def test_a_follower_that_acknowledges_and_drops_writes_is_a_violation(tmp_path):
    require_networks()
    describe(tmp_path, "envelope drops", f"{ENVELOPE}  refused: [{{body: {{error: not leader}}}}]\n")
    code, output = run(tmp_path)
    assert code == 1 and "acknowledged writes were lost" in output, output
    assert output.index("were lost") < output.index("The client of store passed its check")
    assert json.loads((tmp_path / "results/latest/results.json").read_text())["client_checked"]


class ScriptedCheck(ClientCheck):
    """Every run of the check has the same outcome."""

    def __init__(self, directory, outcome):
        super().__init__(directory, threading.Event())
        self.outcome = outcome if isinstance(outcome, RunFailed) else parse_results(directory, outcome)
        self.replicas = []

    def run_case(self, title, case):
        self.replicas.append(case.replicas)
        return self.outcome, self.results


def cases_of(directory, **keys):
    return parse_campaign(
        {"systems": str(describe(directory, "field", FIELD)), "replicas": 3, **keys}, Path("test.yaml")
    )


def test_a_check_without_followers_does_not_count_for_a_campaign_that_meets_them(tmp_path):
    check = ScriptedCheck(tmp_path, checked())
    for keys in ({"replicas": 1}, {"replicas": 1}, {"clients": {"mode": "n1"}}, {}, {}, {"replicas": 5}):
        assert check.check_new(cases_of(tmp_path, **keys)).blocking is None
    assert check.replicas == [1, 3]


def test_a_violation_on_the_whole_cluster_is_not_blamed_on_the_client(tmp_path):
    checked_clients = ScriptedCheck(tmp_path, found("linearizable", type="ok")).check_new(cases_of(tmp_path))
    assert (checked_clients.blocking, checked_clients.bug_by_system) == (None, {})


def test_a_violation_in_the_check_is_reported_until_a_check_has_none(tmp_path):
    check = ScriptedCheck(tmp_path, found("linearizable", type="ok"))
    for _ in range(2):
        (violation,) = check.check_new(cases_of(tmp_path)).violations
        assert violation.result is check.outcome
    assert len(check.check_new(cases_of(tmp_path, expect={"violation": "lost write"})).violations) == 1
    assert check.check_new(cases_of(tmp_path, expect="violation")).violations == []


def test_the_check_accepts_what_the_campaign_accepts(tmp_path):
    cases = cases_of(tmp_path, accept=[{"stale_seconds": 1, "reason": "Backups cache responses."}])
    (violation,) = ScriptedCheck(tmp_path, found("linearizable", type="ok")).check_new(cases).violations
    assert violation.case.accept == cases[0].accept != ()


def finding_of(directory, cases, **changes):
    stored = {
        **found("linearizable", type="ok"),
        "system": {"name": cases[0].system.name},
        "question": "does it retry?",
    }
    return parse_results(directory, stored | changes)


def test_a_finding_is_followed_by_the_thorough_check(tmp_path):
    cases = cases_of(tmp_path)
    check = ScriptedCheck(tmp_path, checked(checks=[DOUBT]))
    unsuspicious = [finding_of(tmp_path, cases, question=""), finding_of(tmp_path, cases, as_expected=True)]
    assert check.check_after(unsuspicious, cases) == {}
    runs = [finding_of(tmp_path, cases)]
    (bug,) = check.check_after(runs, cases).values()
    assert check.replicas == [1]
    assert snapshot("client.py:9: KeyError") in wording(bug)
    assert runs[0].client_bug == json.loads((tmp_path / "results.json").read_text())["client_bug"] == bug
    assert [*check.check_new(cases).bug_by_system.values()] == [bug]


def test_the_check_after_a_finding_raises_no_alarm(tmp_path, caplog):
    class NoisyCheck(ScriptedCheck):
        def run_case(self, title, case):
            NOTICES.warning("`read` has never succeeded")
            return super().run_case(title, case)

    cases = cases_of(tmp_path)
    NoisyCheck(tmp_path, RunFailed("no leader")).check_after([finding_of(tmp_path, cases)], cases)
    assert "never succeeded" not in caplog.text
    NoisyCheck(tmp_path, RunFailed("no leader")).check(cases[0].system.name)
    assert "never succeeded" in caplog.text


def test_a_store_that_cannot_run_alone_keeps_its_finding_and_is_tried_once(tmp_path):
    cases = cases_of(tmp_path)
    check = ScriptedCheck(tmp_path, RunFailed("no replica became leader"))
    for _ in range(2):
        runs = [finding_of(tmp_path, cases)]
        assert check.check_after(runs, cases) == {}
        assert (runs[0].verdict, runs[0].client_bug) == ("violation", None)
    assert check.replicas == [1]


@pytest.mark.long
def test_the_campaign_stops_if_only_reads_succeed(tmp_path):
    require_networks()
    description = describe(
        tmp_path,
        "field no-leader",
        FIELD.replace('result: "{key}"', 'result: "{key}", missing: [{body: {"{key}": ""}}]'),
    )
    description.write_text(f"ready_seconds: 3\n{description.read_text()}")
    code, output = run(tmp_path)
    assert code == 3, output
    assert (
        "no replica has acknowledged a write: `write` ended with status 500" in output and "was not started" in output
    )


@pytest.mark.parametrize(("probes_client", "anomaly"), [(True, "stale read"), (False, "lost write")])
def test_the_short_check_does_not_wait_for_a_write_and_so_calls_none_lost(probes_client, anomaly):
    events = [*write(0.5, 1), *write(1.36, 2), *read(1.37, 1, on="n2"), *read(1.41, 1, on="n2")]
    history = [{**event, "index": index} for index, event in enumerate(events)]
    options = check_options(case_of().model_copy(update={"probes_client": probes_client}))
    assert {finding.anomaly for finding in Linearizable().check(history, options).findings} == {anomaly}
