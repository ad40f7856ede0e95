"""The scripts of descriptions and of the fault `script`, and `--keep-data`, on real replicas."""

from __future__ import annotations

import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from rashomon.common.errors import RunFailed
from rashomon.common.files import reject_links
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.kept_data import keeping_data
from rashomon.harness.runs.replay import check_replayable
from rashomon.harness.runs.run import NoProgress, run
from tests.support.dictionary import SERVER
from tests.support.external_systems import HTTP
from tests.support.trial import RECOVERY_SECONDS
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

FAULT = {"inject": "echo $ME > broken", "verify": "cat broken", "heal": "rm broken", "timeout_seconds": 60}


def execute(directory, scripts=None, fault=None, interrupt=None, observe=None, **keys):
    require_networks()
    scripts = {"run": f"exec $PYTHON {SERVER} 0.0.0.0 8000", **(scripts or {})}
    (directory / "store.yaml").write_text(
        "".join(f"{key}: {json.dumps(text)}\n" for key, text in scripts.items()) + HTTP
    )
    campaign = {
        "systems": "store.yaml",
        "replicas": 1,
        "faults": {"script": {**FAULT, **(fault or {}), "at_seconds": [0], "for_seconds": 0.2}},
        "clients": {"concurrency": 2, "rate_per_second": 20},
        "duration_seconds": 1,
        "recovery_seconds": RECOVERY_SECONDS,
        "minimum_operations": 0,
        **keys,
    }
    (directory / "plan.yaml").write_text(json.dumps(campaign))
    (case,) = load_campaign(directory / "plan.yaml")
    with keeping_data():
        return run(case, directory / "run", NoProgress(), interrupt or threading.Event(), observe=observe)


@pytest.mark.usefixtures("real_files")
def test_the_scripts_run_in_order_and_a_valid_run_keeps_no_data(tmp_path):
    scripts = {
        "setup": "echo setup > name",
        "prepare": "cat $SHARED/name >> $HERE/steps",
        "ready": "echo ready >> $HERE/steps; test $(grep -c ready $HERE/steps) -gt 1",
        "recover": "test ! -e n1/broken; echo recover >> $HERE/steps",
    }
    result = execute(tmp_path, scripts)
    assert result.verdict == "valid", result.reason
    assert (tmp_path / "steps").read_text().split() == ["setup", "ready", "ready", "recover", "ready"]
    (injection,) = result.injections
    assert (injection.detail, injection.healing) == ("`verify` on n1 exited with code 0 (n1)", "verified")
    assert not (result.directory / "data").exists()
    check_replayable(result.directory, trust=False)


@pytest.mark.parametrize("name", ["ready", "recover"])
def test_a_hanging_script_after_healing_is_not_blamed_on_the_system(tmp_path, name):
    def shorten_time_limit(cluster):  # only after the start, which may be slow
        cluster.system.ready_seconds = 0.3
        yield from ()

    scripts = {name: "test ! -e n1/broken || sleep 600", "prepare": "ln -s /etc link; mkfifo pipe"}
    result = execute(tmp_path, scripts, {"heal": ""}, observe=shorten_time_limit, require={"p95_ms": 60_000})
    assert result.verdict == result.checks[-1].verdict == "unknown"
    assert f"`{name}` of store.yaml did not succeed" in result.reason
    assert (result.directory / "data/n1/broken").read_text() == "n1\n"
    reject_links(result.directory)


@pytest.mark.parametrize(
    ("scripts", "fault", "message"),
    [
        ({"setup": "echo no key; exit 3"}, {}, r"`setup` of store.yaml exited with code 3 \(no key\)"),
        ({}, {"inject": "sleep 600", "timeout_seconds": 0.2}, "`inject` on n1 did not end in time"),
        ({}, {"heal": "true"}, "`heal` did not undo the fault"),
    ],
)
def test_a_script_that_leaves_an_unknown_state_fails_the_run(tmp_path, scripts, fault, message):
    with pytest.raises(RunFailed, match=message):
        execute(tmp_path, scripts, fault)


def test_a_script_without_effect_proves_nothing(tmp_path):
    result = execute(tmp_path, fault={"inject": "true", "heal": ""})
    assert (result.verdict, result.faults.ineffective) == ("unknown", 1)


@pytest.mark.usefixtures("real_files")
def test_an_interruption_ends_a_hanging_script_and_heals_its_fault(tmp_path):
    interrupt, fault = threading.Event(), {"inject": "touch $HERE/broken; sleep 600", "heal": "rm $HERE/broken"}
    require_networks()
    with ThreadPoolExecutor() as pool:
        running = pool.submit(execute, tmp_path, {"recover": "sleep 600"}, fault, interrupt, duration_seconds=60)
        wait_for((tmp_path / "broken").exists)
        interrupt.set()
        assert running.result().injections[0].detail == "`inject` on n1 was interrupted"
    assert not (tmp_path / "broken").exists()
