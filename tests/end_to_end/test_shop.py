"""The tutorial's shop, in containers: it survives every fault of every service, unless one of its bugs is switched on."""

from __future__ import annotations

import shutil
import threading
from pathlib import Path
from typing import Any

import pytest
import yaml

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import NoProgress, run
from tests.support.manual import DOCS, example
from tests.support.wired import require_networks

needs_docker = pytest.mark.docker(images=False)

SHOP = DOCS / "tutorial" / "shop"


def in_turn(faults: list[dict[str, Any]], spacing_seconds: float) -> dict[str, Any]:
    """Return the keys of a campaign that injects each of these faults once, one after the other."""
    timed = [
        {name: {**options, "at_seconds": [1 + number * spacing_seconds], "for_seconds": 1.5}}
        for number, fault in enumerate(faults)
        for name, options in fault.items()
    ]
    return {"faults": {"in turn": timed}, "duration_seconds": 3 + (len(faults) - 1) * spacing_seconds}


def run_shop(directory: Path, changes: dict[str, Any]) -> dict[str, Any]:
    """Run `break-shop.yaml` with some of its keys changed, and return the results."""
    require_networks()
    shop = shutil.copytree(SHOP, directory / "shop", ignore=shutil.ignore_patterns("results"))
    campaign = yaml.safe_load((shop / "break-shop.yaml").read_text("utf-8")) | changes
    (shop / "trial.yaml").write_text(yaml.safe_dump(campaign), "utf-8")
    (case,) = load_campaign(shop / "trial.yaml")
    (directory / "run").mkdir()
    return run(case, directory / "run", NoProgress(), threading.Event()).as_json()


@needs_docker
def test_the_correct_shop_survives_the_faults_of_its_campaign(tmp_path: Path) -> None:
    kill, *lost_responses = yaml.safe_load((SHOP / "break-shop.yaml").read_text("utf-8"))["faults"]
    results = run_shop(tmp_path, in_turn([*lost_responses, kill], spacing_seconds=3))
    assert results["verdict"] == "valid", results["reason"]
    assert results["faults"]["injected"] == 3
    assert {"records", "assertions"} <= {check["checker"] for check in results["checks"]}


@needs_docker
@pytest.mark.long
@pytest.mark.parametrize(("service", "caller"), [("api", "client"), ("db", "api"), ("cache", "api")])
def test_the_correct_shop_survives_every_fault_of_a_service(tmp_path: Path, service: str, caller: str) -> None:
    faults: list[dict[str, Any]] = [
        {"lose-response": {"from": caller, "to": service}},
        {"partition": {"from": caller, "to": service}},
        {"pause": {"target": service}},
        {"restart": {"target": service}},
        {"kill": {"target": service}},
        {"kill": {"target": service, "power": True}},
    ]
    results = run_shop(tmp_path, in_turn(faults, spacing_seconds=10))
    assert results["verdict"] == "valid", results["reason"]
    assert results["faults"]["verified"] == len(faults)


@needs_docker
@pytest.mark.long
def test_a_retry_without_the_key_creates_an_order_twice(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHOP_BUG", "retry-without-key")
    fault = {"lose-response": {"from": "api", "to": "db", "trigger": {"step": "response", "message": 4}}}
    clients = {"concurrency": 2, "resend": True}
    results = run_shop(tmp_path, {"faults": [fault], "clients": clients, "duration_seconds": 5})
    assert {finding["anomaly"] for check in results["checks"] for finding in check["findings"]} == {"created twice"}


@pytest.mark.parametrize("name", ["shop.yaml", "break-shop.yaml", "coupons.yaml"])
def test_the_tutorial_shows_the_real_files(name: str) -> None:
    assert example("tutorial/test-an-application.md", name) == (SHOP / name).read_text("utf-8")
