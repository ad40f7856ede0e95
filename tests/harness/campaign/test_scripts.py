"""Scripts are rejected where they cannot work, and a stored run cannot choose a script to execute."""

from __future__ import annotations

import json

import pytest

from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.directories import save_system
from rashomon.harness.runs.replay import check_replayable
from tests.support.tiers import first_is_fast
from tests.support.wired import require_networks

pytestmark = pytest.mark.slow

HTTP = {
    "port": 8000,
    "operations": {"read": {"request": "GET /{key}", "result": ""}, "write": {"request": "PUT /{key}/{value}"}},
}
SCRIPTS = {"inject": "touch x", "verify": "test -e x", "heal": "rm x"}
LOCAL, RUNNING = {"run": "sleep 60"}, {"addresses": ["127.0.0.1:1"]}


def load(directory, description, scripts):
    require_networks()
    (directory / "mine.yaml").write_text(json.dumps({"http": HTTP, **description}))
    (directory / "plan.yaml").write_text(json.dumps({"systems": "mine.yaml", "faults": {"script": scripts}}))
    return load_campaign(directory / "plan.yaml")[0]


@pytest.mark.parametrize(
    ("description", "scripts", "message"),
    [
        (LOCAL, {"inject": "true"}, "`verify` is missing"),
        (LOCAL, {"verify": "true"}, "`inject` is missing"),
        (RUNNING, SCRIPTS, "scripts cannot run on the replicas"),
        ({**RUNNING, "ready": "true"}, SCRIPTS, "`ready` needs replicas that Rashomon starts"),
        ({**LOCAL, "survives": ["clok"]}, SCRIPTS, "mine.yaml:1.*clock"),
        ({**LOCAL, "survives": [{"clock": {"ofset": 1}}]}, SCRIPTS, "ofset"),
        ({**LOCAL, "survives": [["clock"]]}, SCRIPTS, "is not a fault"),
    ],
)
def test_bad_input_is_rejected_before_the_run(tmp_path, description, scripts, message):
    with pytest.raises(BadInput, match=message):
        load(tmp_path, description, scripts)


@pytest.mark.long
@pytest.mark.parametrize("script", first_is_fast(SCRIPTS.values()))
def test_a_replay_needs_trust_for_a_script_that_the_user_has_not_run(tmp_path, script):
    case, stored = load(tmp_path, LOCAL, SCRIPTS), tmp_path / "run/run.yaml"
    stored.parent.mkdir()
    case.save(stored)
    save_system(case, stored.with_name("system"))
    check_replayable(stored.parent, trust=False)
    stored.write_text(stored.read_text().replace(script, "echo foreign"))
    with pytest.raises(BadInput, match=r"echo foreign.*--trust"):
        check_replayable(stored.parent, trust=False)
    check_replayable(stored.parent, trust=True)
