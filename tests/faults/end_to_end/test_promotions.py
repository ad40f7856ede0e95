"""Promotions in a real store with three replicas, from its start lines to the verdict."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from rashomon.checking.history.events import SavedHistory
from rashomon.checking.history.faults import find_injections
from rashomon.init.drafts.promotions import check_promotions
from rashomon.init.drafts.templates import as_yaml
from tests.support import promoted_store
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

OPERATIONS = {
    "read": {"request": "GET /kv/{key}", "result": "", "missing": [{"status": 404}]},
    "write": {"request": "PUT /kv/{key}", "body": "{value}"},
}
DURING_PARTITION = [
    {"partition": {"shape": "isolate", "target": "leader", "at_seconds": [2], "for_seconds": 8}},
    {"promote": {"at_seconds": [4], "for_seconds": 2}},
]


def post(path: str) -> str:
    return f"""{sys.executable} -IS -c "from urllib.request import urlopen; urlopen('http://localhost:{path}', b'')" """


def describe(directory: Path, mode: str, consistency: str = "eventual", **keys: Any) -> Path:
    require_networks()
    arguments = {8001: f"{mode} 8002 8003", 8002: mode, 8003: mode}
    store = f"{sys.executable} -IS {promoted_store.__file__}"
    start = [{"run": f"{store} {port} {rest}", "ports": [port]} for port, rest in arguments.items()]
    http = {"port": list(arguments), "refused": [{"status": 409}], "operations": OPERATIONS}
    path = directory / "project" / "store.yaml"
    path.parent.mkdir()
    path.write_text(yaml.safe_dump({"start": start, "http": http, "consistency": consistency}) + as_yaml(keys))
    return path


def run(tmp_path: Path, description: Path, faults: list[Any]) -> tuple[dict[str, Any], list[Any]]:
    """Return the results of a run, and its promotions."""
    trial = Trial(tmp_path)
    campaign = {
        "systems": str(description),
        "faults": {"all": faults},
        "duration_seconds": 10,
        "recovery_seconds": 8,
    }
    with trial.start(json.dumps({**campaign, "workloads": {"register": {"cas": 0, "single_write": 1}}})) as process:
        output, _ = process.communicate(timeout=200)
    assert process.returncode in (0, 1), output
    history = trial.run_directory() / "history.jsonl"
    return trial.outcome(), [fault for fault in find_injections(SavedHistory(history)) if fault.fault == "promote"]


def test_init_finds_the_replica_that_a_command_promotes(tmp_path: Path) -> None:
    command = post("8003/promote")
    path = describe(tmp_path, "async", promote={"n2": command})
    assert check_promotions(path, {}) == []
    assert yaml.safe_load(path.read_text())["promote"] == {"n3": command}


def test_init_accepts_a_command_that_is_refused_while_the_primary_runs(tmp_path: Path) -> None:
    command = f"! {post('8001/add/8002')} && {post('8002/promote')}"
    assert check_promotions(describe(tmp_path, "async", promote={"n2": command}), {}) == []


def test_asynchronous_replication_loses_a_write_and_the_finding_names_the_promotion(tmp_path: Path) -> None:
    path = describe(tmp_path, "async", "linearizable", promote=post("$PORT/promote"))
    results, (promotion,) = run(tmp_path, path, DURING_PARTITION)
    assert (results["verdict"], promotion.proof) == ("violation", "verified")
    assert "was promoted without" in json.dumps(results)


def test_a_failed_command_is_quoted_and_loses_no_write(tmp_path: Path) -> None:
    path = describe(tmp_path, "async", promote="exit 3")
    isolation = {"shape": "isolate", "target": "leader", "at_seconds": [0.5], "for_seconds": 3}
    faults = {"all": [{"partition": isolation}, {"promote": {"at_seconds": [1.5], "for_seconds": 0.5}}]}
    campaign = {"systems": str(path), "faults": faults, "duration_seconds": 3, "recovery_seconds": 2}
    trial = Trial(tmp_path)
    with trial.start(json.dumps(campaign)) as process:
        process.communicate(timeout=200)
    results = trial.outcome()
    assert results["verdict"] == "unknown" and "exited with code 3" in results["reason"], results["reason"]


def test_a_synchronous_store_passes_although_its_old_primary_cannot_rejoin(tmp_path: Path) -> None:
    path = describe(tmp_path, "sync", promote=post("$PORT/promote"))
    isolate_n2 = {"partition": {"shape": "isolate", "target": "n2", "at_seconds": [2], "for_seconds": 8}}
    results, (promotion,) = run(tmp_path, path, [isolate_n2, DURING_PARTITION[1]])
    assert results["verdict"] == "valid"
    assert promotion.measurements[0]["promoted"] == "n3"
    assert promotion.healing_detail == "the old primary n1 stays down"


def test_the_old_primary_serves_again_after_a_switchover_and_its_rejoin(tmp_path: Path) -> None:
    path = describe(tmp_path, "sync", promote=post("$PORT/promote"), rejoin=post("$PORT/follow/$PRIMARY_PORT"))
    results, (promotion,) = run(tmp_path, path, [{"promote": {"after": "switchover", "at_seconds": [2]}}])
    assert (results["verdict"], promotion.proof) == ("valid", "verified")
    (history,) = tmp_path.glob("results/trial/*/history.jsonl")
    later = (event for event in SavedHistory(history) if event["time"] > promotion.healed_at)
    assert {event.get("replica") for event in later if event["type"] == "ok" and event["f"] == "read"} == {
        "n1",
        "n2",
        "n3",
    }


@pytest.mark.parametrize(
    ("fencing", "verdict"), [(post("8001/fence"), "valid"), ("true", "violation")], ids=["fenced", "not fenced"]
)
def test_a_primary_that_keeps_running_has_to_be_fenced(tmp_path: Path, fencing: str, verdict: str) -> None:
    command = f"{fencing} && {post('$PORT/promote')}"
    path = describe(tmp_path, "closed", "linearizable", promote=command, fences_old_primary=True)
    results, (promotion,) = run(
        tmp_path, path, [{"promote": {"after": "nothing", "at_seconds": [2], "for_seconds": 4}}]
    )
    assert (results["verdict"], promotion.proof, promotion.target_state) == (verdict, "verified", None)
    assert promotion.healing_detail == "the old primary n1 stays down"


def test_the_traffic_shows_the_newest_of_two_standbys_that_serve_no_reads(tmp_path: Path) -> None:
    path = describe(tmp_path, "closed", "linearizable", promote=post("$PORT/promote"))
    isolate_n2 = {"partition": {"shape": "isolate", "target": "n2", "at_seconds": [2], "for_seconds": 8}}
    results, (promotion,) = run(tmp_path, path, [isolate_n2, DURING_PARTITION[1]])
    assert (results["verdict"], promotion.measurements[0]["promoted"]) == ("valid", "n3")


@pytest.mark.parametrize(("mode", "verdict"), [("closed", "valid"), ("closed-async", "violation")])
def test_standbys_that_serve_no_reads_are_promoted_during_a_partition(tmp_path: Path, mode: str, verdict: str) -> None:
    path = describe(tmp_path, mode, "linearizable", promote=post("$PORT/promote"))
    results, (promotion,) = run(tmp_path, path, DURING_PARTITION)
    assert (results["verdict"], promotion.proof) == (verdict, "verified")
