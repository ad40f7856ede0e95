"""Faults at the steps of a flow find the bugs of `tests/programs/flows/half_done.py`, and pass its fixed version."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
import yaml

from tests.support import ROOT
from tests.support.snapshots import wording
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

SYSTEM = str(ROOT / "tests/programs/flows/half_done.yaml")
RECOVERY_SECONDS = 3


@pytest.fixture
def trial(tmp_path):
    require_networks()
    if not (shutil.which("redis-server") and list(Path("/usr/lib/postgresql").glob("*/bin/postgres"))):
        pytest.skip("needs PostgreSQL and Redis")
    return Trial(tmp_path)


def execute(trial, command, campaign):
    (path := trial.folder / "plan.yaml").write_text(yaml.safe_dump(campaign))
    code, output = trial.run(command, str(path), "--results", str(trial.results))
    return code, wording(output)


def campaign(flow, fixed=False, **keys):
    system = {SYSTEM: {"fixed": fixed}}
    return {"systems": system, "workloads": {"flows": {"flow": flow}}, "recovery_seconds": RECOVERY_SECONDS, **keys}


def test_a_lost_response_between_two_transactions_leaves_a_payment_half_done(trial):
    code, output = execute(trial, "run", campaign("payments", faults="lose-response", recovery_seconds=0.3))
    assert (code, trial.outcome()["anomalies"], trial.outcome()["findings_total"]) == (1, ["half-done request"], 1), (
        output
    )
    assert "n3's response to n1's `COMMIT` was lost. The previous write was `UPDATE accounts`." in output
    code, output = trial.run("check", str(trial.run_directory()))
    assert (code, "Half-done request: pay" in output) == (1, True), output


@pytest.mark.parametrize(
    ("flow", "fault", "lines"),
    [
        (
            "payments",
            {"kill": {"target": "n1"}},
            [
                "n1 was killed before n3's response to its `COMMIT` arrived",
                "`UPDATE accounts`",
                "once: 1, not at all: 0",
            ],
        ),
        (
            "exports",
            {"kill": {"target": "n2"}},
            ["n2 was killed before n3's response to its `COMMIT` arrived", "`UPDATE jobs`", '"RUNNING"'],
        ),
        (
            "mails",
            {"reset": {"from": "n1", "to": "n3"}},
            ["n1's `LPUSH` to n3 was lost. The previous write was `INSERT INTO jobs`.", '"QUEUED"'],
        ),
    ],
)
@pytest.mark.timeout(600)  # four runs, each of which confirms its result
def test_a_bug_is_found_and_repeated_and_its_campaign_passes_after_the_fix(trial, flow, fault, lines):
    code, output = execute(trial, "explore", campaign(flow, faults=[fault]))
    assert code == 1, output
    findings = trial.results.glob("plan/*-explore/finding-*.yaml")
    (path,) = (path for path in findings if "half-done request" in path.read_text())
    for line in lines:
        assert line in output
    saved = yaml.safe_load(path.read_text())
    saved["workloads"]["flows"]["repetitions"] = 10
    code, output = execute(trial, "run", saved)
    assert (code, "10 of 10 trials" in output) == (0, True), output
    code, output = execute(trial, "run", {**saved, "systems": {SYSTEM: {"fixed": True}}, "expect": "valid"})
    assert code == 0, output
    assert trial.run("check", str(trial.run_directory()))[0] == 0


@pytest.mark.parametrize(("fixed", "expected"), [(False, 1), (True, 0)])
def test_a_request_with_an_id_is_resent_and_must_happen_once(trial, fixed, expected):
    code, output = execute(trial, "run", campaign("resent payments", fixed, faults="lose-response"))
    assert (code, "resent the request" in output) == (expected, not fixed), output
