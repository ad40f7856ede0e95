"""A correct HTTP service is never accused, whatever its habits, and every `unknown` names its cause.

`RASHOMON_SERVICES=100` tests more services, starting at the seed `RASHOMON_SERVICES_SEED`.
"""

from __future__ import annotations

import os
import re
import threading

import pytest
from click.testing import CliRunner

from rashomon.cli.main import main
from rashomon.common.errors import RunFailed
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.clusters import waiting
from rashomon.harness.engine import phases
from rashomon.harness.runs.client_check import ClientCheck
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.simulator.run import simulate
from tests.support.correct_services import HABITS, Service, generate_service, run_service, write_campaign
from tests.support.wired import require_networks

pytestmark = pytest.mark.slow

FIRST = int(os.environ.get("RASHOMON_SERVICES_SEED", "0"))
SEEDS = range(FIRST, FIRST + int(os.environ.get("RASHOMON_SERVICES", len(HABITS))))
QUICK_SEEDS = (1, 3)
NEEDS_LOGIN = Service({"login": True}, is_described_well=False)


@pytest.mark.long
@pytest.mark.parametrize(
    "seed", [seed if seed in QUICK_SEEDS else pytest.param(seed, marks=pytest.mark.long) for seed in SEEDS]
)
def test_a_correct_service_is_not_accused(tmp_path, seed):
    require_networks()
    service = generate_service(seed)
    result = run_service(service, tmp_path)
    print("seed", seed, service, result.reason, sep="\n")
    assert result.verdict != "violation"
    assert result.verdict == "valid" or any(re.search(cause, result.reason) for cause in service.causes)


def test_the_sample_has_every_habit():
    assert {habit for seed in range(len(HABITS)) for habit in generate_service(seed).habits} == set(HABITS)


@pytest.mark.long
def test_a_page_that_fills_during_the_final_lists_is_not_a_loss(tmp_path):
    service = Service({"page": (20, "oldest"), "delay": 8}, is_described_well=True)
    result = run_service(service, tmp_path, cluster="simulated", recovery_seconds=20)
    assert (result.verdict, "stayed at 20 records" in result.reason) == ("unknown", True)


@pytest.mark.long
@pytest.mark.parametrize("seconds", [pytest.param(5, id="short backlog"), pytest.param(25, id="full backlog")])
def test_an_overloaded_service_has_not_stalled(tmp_path, seconds):
    require_networks()
    kill = {"kill": {"at_seconds": [0], "for_seconds": 0.1}}
    service = Service({"slow": 0.3}, is_described_well=True, faults=kill, concurrency=10)
    result = run_service(service, tmp_path, duration_seconds=seconds, minimum_operations=1)
    assert result.verdict == "unknown"
    assert any("the clients overloaded it" in check.sentence for check in result.checks)


@pytest.mark.long
def test_a_wrong_request_ends_a_run_in_virtual_time(tmp_path):
    result = run_service(NEEDS_LOGIN, tmp_path, cluster="simulated", duration_seconds=600)
    assert (result.verdict, result.findings) == ("unknown", [])
    assert result.seconds.work < 10, "in virtual time"
    assert re.match(r"`create` \(POST /tickets\) has never succeeded: .* status 401: .*log in first", result.reason)


@pytest.mark.long
def test_a_search_in_virtual_time_names_the_wrong_request(tmp_path):
    (spec,) = load_campaign(write_campaign(NEEDS_LOGIN, tmp_path, cluster="simulated"))
    findings, undecided = check_run(spec, simulate(spec))
    assert not findings
    assert "status 401" in undecided[0]


@pytest.mark.long
def test_a_wrong_request_is_printed_at_once_and_ends_the_client_check(tmp_path, monkeypatch):
    require_networks()
    monkeypatch.setattr(phases, "_OPERATIONS_CHECK_SECONDS", 0.7)
    campaign = write_campaign(NEEDS_LOGIN, tmp_path)
    done = CliRunner().invoke(main, ["run", str(campaign), "--results", str(tmp_path / "results")])
    assert done.exit_code == 3
    notice, verdict = done.output.split("the client failed its check")
    assert "status 401" in notice
    assert "(POST /tickets) has never succeeded" in verdict
    assert "progress" not in done.output


@pytest.mark.long
def test_the_client_check_has_no_more_load_than_any_case(tmp_path):
    class Check(ClientCheck):
        def run_case(self, title, case):
            checked.append((case.clients.concurrency, case.clients.rate_per_second, case.minimum_operations))
            return RunFailed("not started"), tmp_path

    def cases(**clients):
        return load_campaign(write_campaign(NEEDS_LOGIN, tmp_path, clients=clients))

    checked = []
    Check(tmp_path, threading.Event()).check_new([*cases(concurrency=2), *cases(concurrency=5, rate_per_second=3)])
    Check(tmp_path, threading.Event()).check_new(cases(concurrency=100))
    assert checked == [(2, 3, 1), (100, 0, 1)]


@pytest.mark.long
@pytest.mark.parametrize("script", ["assemble", "ready", "run"])
def test_a_start_that_keeps_failing_prints_its_last_error(tmp_path, monkeypatch, script):
    require_networks()
    monkeypatch.setattr(waiting, "_NOTICE_SECONDS", 0.2)
    campaign = write_campaign(NEEDS_LOGIN, tmp_path)
    description = tmp_path / "tickets.yaml"
    text = re.sub(rf"(?m)^{script}: .*\n", "", description.read_text())
    end = "exec sleep 60" if script == "run" else "exit 1"
    description.write_text(f"{text}{script}: echo no migration yet; {end}\nready_seconds: 2\n")
    done = CliRunner().invoke(main, ["run", str(campaign), "--results", str(tmp_path / "results")])
    assert done.exit_code == 4
    assert re.search(r"still waiting after \d+ s: .*no migration yet", done.output)
