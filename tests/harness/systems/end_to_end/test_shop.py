"""The manual's shop, in containers: it survives every fault of every service, unless one of its bugs is switched on."""

from __future__ import annotations

import shutil
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest
import yaml

from docs.tools.examples import CODE_BLOCK, matches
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


@pytest.mark.long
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


@needs_docker
@pytest.mark.long
@pytest.mark.timeout(600)  # four runs of the project
def test_the_search_finds_the_duplicate_as_the_manual_shows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    require_networks()
    shop = shutil.copytree(SHOP, tmp_path / "shop", ignore=shutil.ignore_patterns("results"))
    monkeypatch.setenv("SHOP_BUG", "retry-without-key")
    command = [sys.executable, "-m", "rashomon", "explore", "shop.yaml", "--runs", "4"]
    done = subprocess.run(command, cwd=shop, capture_output=True, text=True, timeout=590, check=False)
    blocks = (block["text"] for block in CODE_BLOCK.finditer((DOCS / "how-to" / "find-races.md").read_text("utf-8")))
    (shown,) = (text for text in blocks if "created twice" in text)
    assert done.returncode == 1 and matches(shown, done.stdout), done.stdout + done.stderr


REGRESSION_TEST = """
import pytest

@pytest.mark.campaign("regression.yaml")
def test_coupons(rashomon_case):
    rashomon_case.run().assert_as_expected()
"""


@needs_docker
@pytest.mark.long
@pytest.mark.timeout(600)  # three runs of the project
def test_the_race_is_found_as_the_manual_shows_and_becomes_a_regression_test(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    require_networks()
    shop = shutil.copytree(SHOP, tmp_path / "shop", ignore=shutil.ignore_patterns("results"))

    def output_of(*command: str) -> str:
        done = subprocess.run(
            [sys.executable, "-m", *command], cwd=shop, capture_output=True, text=True, timeout=900, check=False
        )
        return done.stdout + done.stderr

    monkeypatch.setenv("ADMIN_PASSWORD", "open-sesame")
    monkeypatch.setenv("SHOP_BUG", "coupon-race")
    output = output_of("rashomon", "explore", "coupons.yaml", "--runs", "1")
    page = DOCS / "how-to" / "find-races.md"
    blocks = (block["text"] for block in CODE_BLOCK.finditer(page.read_text("utf-8")))
    (shown,) = (text for text in blocks if "race between redeem" in text)
    assert matches(f"...{shown}...", output), output
    assert output.count("race between") == 1, output
    stored = [path for path in (shop / "results").rglob("*") if path.is_file()]
    assert not [path for path in stored if b"open-sesame" in path.read_bytes()]

    (saved,) = shop.glob("results/coupons/*-explore/finding-*.yaml")
    (shop / "regression.yaml").write_text(
        yaml.safe_dump(yaml.safe_load(saved.read_text("utf-8")) | {"expect": "valid"})
    )
    (shop / "test_coupons.py").write_text(REGRESSION_TEST)
    output = output_of("pytest", "-q", "--rashomon-no-skip", "test_coupons.py")
    assert "1 failed" in output, output
    assert "`SELECT FROM coupons` and its `UPDATE coupons`" in output, output
    monkeypatch.delenv("SHOP_BUG")
    output = output_of("pytest", "-q", "--rashomon-no-skip", "test_coupons.py")
    assert "1 passed" in output, output


@pytest.mark.parametrize("name", ["recorded.yaml", "shop.yaml", "break-shop.yaml", "coupons.yaml"])
def test_the_guide_shows_the_real_files(name: str) -> None:
    assert example("how-to/find-races.md", name) == (SHOP / name).read_text("utf-8")
