"""The workload `flows` finds the races of `tests/programs/flows/application.py`, and passes its fixed version."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
import yaml
from inline_snapshot import snapshot

from tests.support import ROOT
from tests.support.snapshots import wording
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

PROGRAMS = ROOT / "tests/programs/flows"
POSTGRESQL = str(PROGRAMS / "postgresql.yaml")
COUPONS = {
    "setup": [{"request": "POST /create/{unique}", "save": {"coupon": "id"}}],
    "actions": {"redeem": {"request": "POST /redeem/{coupon}"}},
    "observe": {"coupon": {"request": "GET /show/{coupon}"}},
}


@pytest.fixture
def trial(tmp_path):
    require_networks()
    return Trial(tmp_path)


@pytest.fixture
def databases():
    if not (shutil.which("redis-server") and list(Path("/usr/lib/postgresql").glob("*/bin/postgres"))):
        pytest.skip("needs PostgreSQL and Redis")


def execute(trial, command, campaign, *options):
    (path := trial.folder / "plan.yaml").write_text(yaml.safe_dump(campaign))
    return trial.run(command, str(path), "--results", str(trial.results), *options)


def run_flow(trial, flow, keys=None, **options):
    campaign = {"systems": {POSTGRESQL: options}, "workloads": {"flows": {"flow": flow}}, **(keys or {})}
    code, output = execute(trial, "run", campaign)
    assert code in (0, 1, 2), output
    return trial.outcome()


def run_with_sqlite(trial, fixed=False, replicas=1, **changes):
    description = {
        "run": f"exec $PYTHON {PROGRAMS / 'application.py'}",
        "options": {"fixed": fixed},
        "http": {"port": 8000, "flows": {"coupons": COUPONS | changes}},
    }
    (trial.folder / "sqlite.yaml").write_text(yaml.safe_dump(description))
    code, output = execute(trial, "run", {"systems": "sqlite.yaml", "replicas": replicas})
    assert code in (0, 1, 2), output
    return trial.outcome()


def test_a_race_is_found_saved_and_repeated_and_its_campaign_passes_after_the_fix(trial, databases):
    code, output = execute(
        trial, "explore", {"systems": POSTGRESQL, "workloads": {"flows": {"flow": "coupons"}}, "faults": "none"}
    )
    assert code == 1, output
    for line in (
        "finding 1: race between redeem and redeem",
        "The second redeem ran between the first one's `SELECT FROM coupons` and its `UPDATE coupons`.",
        "responses   200, 200   one at a time: 200, 409",
        "credits     2          one at a time: 1",
        "1 distinct finding",
    ):
        assert line in wording(output)
    code, output = trial.run("check", str(trial.run_directory()))
    assert (code, "Race between redeem and redeem" in output) == (1, True), output
    code, output = trial.run("explore", str(trial.folder / "plan.yaml"), "--results", str(trial.results))
    assert (code, "starting a new search" in output, "finding 1:" in output) == (1, True, True), output

    path, _ = trial.results.glob("plan/*-explore/finding-1.yaml")
    saved = yaml.safe_load(path.read_text())
    saved["workloads"]["flows"]["repetitions"] = 10
    code, output = execute(trial, "run", saved)
    assert (code, "10 of 10 trials" in wording(output)) == (0, True), output
    code, output = execute(trial, "run", {**saved, "systems": {POSTGRESQL: {"fixed": True}}, "expect": "valid"})
    assert code == 0, output
    assert trial.run("check", str(trial.run_directory()))[0] == 0


@pytest.mark.parametrize(
    ("flow", "anomaly", "window"),
    [
        ("claims", "wrong status", "`SELECT FROM coupons` and its `UPDATE coupons`"),
        ("orders", "wrong state", "The background work ran between order's `LPUSH` and its `COMMIT`"),
    ],
)
def test_each_bug_has_one_finding_and_its_fix_is_valid(trial, databases, flow, anomaly, window):
    broken = run_flow(trial, flow, worker=True)
    assert (broken["anomalies"], broken["findings_total"]) == ([anomaly], 1)
    assert window in broken["reason"]
    fixed = run_flow(trial, flow, worker=True, fixed=True)
    assert fixed["verdict"] == "valid", fixed["reason"]


def test_a_hold_does_not_break_a_lease(trial, databases):
    outcome = run_flow(trial, "leases")
    assert outcome["verdict"] == "valid", outcome["reason"]


def test_a_job_that_follows_the_response_is_awaited(trial, databases):
    outcome = run_flow(trial, "late jobs", fixed=True)
    assert outcome["verdict"] == "valid", outcome["reason"]
    assert "coupon.uses" not in outcome["checks"][0]["statistics"]["ignored_fields"]["late jobs"]


def test_a_state_that_repairs_itself_is_not_a_wrong_state(trial, databases):
    assert "wrong state" not in run_flow(trial, "repairs")["anomalies"]


def test_a_deadlock_is_only_a_note(trial, databases):
    outcome = run_flow(trial, "transfers")
    assert outcome["verdict"] == "valid", outcome["reason"]
    assert any("got 500" in note for note in outcome["checks"][0]["statistics"]["note"])


def test_a_request_of_500_statements_is_held_at_a_few_of_them(trial, databases):
    outcome = run_flow(trial, "recounts")
    assert outcome["verdict"] == "valid", outcome["reason"]
    assert snapshot("495 holds left out because the statement is in a loop") in outcome["reason"]


@pytest.mark.parametrize(
    ("keys", "options", "reason"),
    [
        ({"clients": {"mode": "n1"}}, {"threads": 1}, "the second request could not start while the first was delayed"),
        ({"duration_seconds": 1}, {}, "the time was up before redeem with redeem had been tested"),
    ],
)
def test_a_pair_that_never_overlapped_is_unknown(trial, databases, keys, options, reason):
    outcome = run_flow(trial, "coupons", keys, **options)
    assert (outcome["verdict"], reason in outcome["reason"]) == ("unknown", True), outcome["reason"]


@pytest.mark.parametrize(("fixed", "verdict"), [(False, "violation"), (True, "valid")])
def test_without_messages_to_hold_the_requests_are_sent_at_once(trial, fixed, verdict):
    outcome = run_with_sqlite(trial, fixed)
    assert (outcome["verdict"], "sent at once" in outcome["reason"]) == (verdict, True), outcome["reason"]


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        (
            {"setup": [{"request": "POST /none", "save": {"coupon": "id"}}]},
            "step 1 of `setup` (POST /none) failed: status 404",
        ),
        ({"setup": [{"request": "POST /create/{unique}", "save": {"coupon": "code"}}]}, "cannot save `coupon`"),
        ({"setup": [{"run": "echo none", "save": {"coupon": {"regex": "[0-9]+"}}}]}, "cannot save {coupon}"),
        ({"actions": {"redeem": {"request": "POST /none"}}}, "redeem never succeeded (status 404"),
        ({"observe": {"coupon": {"run": "date +1%N"}}}, "the observers see no effect of redeem"),
        ({"observe": {"coupon": {"run": "echo $cuopon"}}}, "the observer coupon failed: its command in n1 exited"),
        ({"replicas": 2}, "no action succeeded on n2"),
    ],
)
def test_a_flow_that_cannot_show_a_race_is_unknown(trial, changes, reason):
    outcome = run_with_sqlite(trial, fixed=True, **changes)
    assert (outcome["verdict"], reason in outcome["reason"]) == ("unknown", True), outcome["reason"]


def test_a_command_gets_values_as_variables_and_its_token_is_not_stored(trial):
    setup = [
        {"run": 'echo "it\'s \\$(false) $unique"', "save": {"note": ""}},
        {"run": 'printf \'{"token": "s3%s"}\' cr3t-value', "save": {"token": "token"}},
        *COUPONS["setup"],
    ]
    observe = {**COUPONS["observe"], "echo": {"run": 'echo "$note $token"'}}
    outcome = run_with_sqlite(trial, fixed=True, setup=setup, observe=observe)
    assert outcome["verdict"] == "valid", outcome["reason"]
    assert "it's $(false) u" in (trial.run_directory() / "history.jsonl").read_text()
    assert not [path for path in trial.results.rglob("*") if path.is_file() and b"s3cr3t" in path.read_bytes()]


def test_a_replay_finds_the_race_again_and_is_valid_after_the_fix(trial):
    (switch := trial.folder / "fixed").write_text("false")
    description = {
        "run": f"fixed=$(cat {switch}) exec $PYTHON {PROGRAMS / 'application.py'}",
        "http": {"port": 8000, "flows": {"coupons": COUPONS}},
    }
    (trial.folder / "sqlite.yaml").write_text(yaml.safe_dump(description))
    code, output = execute(trial, "run", {"systems": "sqlite.yaml", "replicas": 1, "recovery_seconds": 10})
    assert code == 1, output
    original = str(trial.run_directory())
    for fixed, verdict in (("false", "violation"), ("true", "valid")):
        switch.write_text(fixed)
        results = trial.folder / verdict
        _, output = trial.run("replay", original, "--results", str(results))
        assert json.loads((results / "latest" / "results.json").read_text())["verdict"] == verdict, output
        assert "bug in the client" not in output
