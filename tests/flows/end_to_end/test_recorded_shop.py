"""The manual's shop is recorded with `rashomon up --record`, and the recording is searched for races."""

from __future__ import annotations

import json
import shutil
import signal
import subprocess
import sys
import uuid
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
import requests
import yaml

from docs.tools.examples import CODE_BLOCK, matches
from tests.harness.systems.end_to_end.test_shop import SHOP
from tests.support.browser import Browser, find_browser
from tests.support.manual import DOCS
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.docker(images=False), pytest.mark.timeout(600)]

PASSWORD = "open-sesame"
RECORD = ("up", "recorded.yaml", "--record", "shop.har")
EXPLORE = ("explore", "recorded.yaml", "--runs", "1")


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    require_networks()
    monkeypatch.setenv("ADMIN_PASSWORD", PASSWORD)
    return shutil.copytree(SHOP, tmp_path / "shop", ignore=shutil.ignore_patterns("results", "*.har"))


def start(shop: Path, *arguments: str) -> subprocess.Popen[str]:
    command = [sys.executable, "-m", "rashomon", *arguments]
    return subprocess.Popen(command, cwd=shop, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def output_of(shop: Path, *arguments: str, expect: int) -> str:
    with start(shop, *arguments) as process:
        output = process.communicate()[0]
    assert process.returncode == expect, output
    return output


def assert_as_in_guide(output: str, marker: str) -> None:
    """Compare the output with the guide's first block that contains the marker."""
    blocks = CODE_BLOCK.finditer((DOCS / "how-to" / "find-races.md").read_text("utf-8"))
    shown = next(block["text"] for block in blocks if marker in block["text"])
    assert matches(f"...{shown}", output), output


def record(recorder: subprocess.Popen[str], use: Callable[[str], None], ending: signal.Signals) -> None:
    """Make the guide's recording."""
    assert_as_in_guide(recorder_output(recorder, use, ending), "recording at")


def recorder_output(recorder: subprocess.Popen[str], use: Callable[[str], None], ending: signal.Signals) -> str:
    """Call `use` with the address that the recorder prints, and end the recording with a signal."""
    output = ""
    with recorder:
        try:
            while "recording at" not in output:
                line = recorder.stdout.readline()
                assert line, output
                output += line
            use(output.split()[-1])
        finally:
            recorder.send_signal(ending)
            output += recorder.stdout.read()
    assert recorder.returncode == 0, output
    return output


def send_requests(address: str) -> None:
    with requests.Session() as session:
        session.trust_env = False
        post = partial(session.post, timeout=60)
        token = post(f"{address}/login", data={"user": "admin", "password": PASSWORD}).json()["access_token"]
        session.headers["Authorization"] = f"Bearer {token}"
        coupon = post(f"{address}/coupons", json={"code": "SALE", "uses": 2}).json()["id"]
        for _ in range(2):
            post(f"{address}/coupons/{coupon}/redeem", headers={"Idempotency-Key": str(uuid.uuid4())})


def click_through(browser: Browser, address: str) -> None:
    browser.open(address)
    browser.evaluate(f"document.forms.login.password.value = '{PASSWORD}'")
    for form, message in (("login", "Logged in"), ("create", ": 2"), ("redeem", ": 1"), ("redeem", ": 0")):
        browser.evaluate(f"document.querySelector('#{form}:not([hidden]) button').click()")
        browser.wait_for(f"document.querySelector('output').value.endsWith('{message}')")
    assert not browser.complaints


def assert_no_secrets_in_results(shop: Path) -> None:
    headers = json.loads((shop / "shop.har").read_bytes())["log"]["entries"][-1]["request"]["headers"]
    (token,) = (header["value"].split()[1] for header in headers if header["name"].lower() == "authorization")
    stored = [path for path in (shop / "results").rglob("*") if path.is_file()]
    assert stored
    assert not [path for path in stored for secret in (PASSWORD, token) if secret.encode() in path.read_bytes()]


def make_small(shop: Path) -> None:
    """Reduce the shop to one instance of its API and the database, which starts with a coupon."""
    project = yaml.safe_load((shop / "docker-compose.yml").read_text())
    api = project["services"]["api"]
    database = project["services"]["db"]
    del api["deploy"], api["healthcheck"], api["depends_on"]["cache"]
    database["environment"]["POSTGRES_INITDB_ARGS"] = "--no-sync"
    database["healthcheck"]["interval"] = "0.5s"
    project["services"] = {"api": api, "db": database}
    (shop / "docker-compose.yml").write_text(yaml.safe_dump(project))
    with (shop / "schema.sql").open("a") as schema:
        schema.write("INSERT INTO coupons (code, uses) VALUES ('SALE', 2);\n")


def redeem_once(address: str) -> None:
    """Redeem without an idempotency key, so that the request can race with a copy of itself."""
    with requests.Session() as session:
        session.trust_env = False
        post = partial(session.post, timeout=60)
        token = post(f"{address}/login", data={"user": "admin", "password": PASSWORD}).json()["access_token"]
        post(f"{address}/coupons/1/redeem", headers={"Authorization": f"Bearer {token}"})


def test_a_short_recording_finds_the_coupon_race_and_verifies_the_fix(
    shop: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_small(shop)
    output = recorder_output(start(shop, *RECORD), redeem_once, signal.SIGINT)
    assert "wrote shop.har with 2 requests" in output

    monkeypatch.setenv("SHOP_BUG", "coupon-race")
    output = output_of(shop, *EXPLORE, expect=1)
    assert "finding 1: race between POST /coupons/{id}/redeem and itself" in output
    assert "db.coupons.updated.*.uses" in output

    monkeypatch.delenv("SHOP_BUG")
    (saved,) = shop.glob("results/recorded/*-explore/finding-*.yaml")
    saved.write_text(yaml.safe_dump(yaml.safe_load(saved.read_text()) | {"expect": "valid"}))
    output = output_of(shop, "run", str(saved), expect=0)
    assert json.loads((shop / "results/latest/results.json").read_bytes())["verdict"] == "valid", output
    assert_no_secrets_in_results(shop)


@pytest.mark.skipif(find_browser() is None, reason="needs Chromium")
def test_clicking_through_the_shop_finds_the_coupon_race(shop: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with Browser(find_browser(), shop.parent / "browser") as browser:
        record(start(shop, *RECORD), partial(click_through, browser), signal.SIGINT)
    monkeypatch.setenv("SHOP_BUG", "coupon-race")
    assert_as_in_guide(output_of(shop, *EXPLORE, expect=1), "race between POST")
    (saved,) = shop.glob("results/recorded/*-explore/finding-*.yaml")
    assert "violation, as expected" in output_of(shop, "run", str(saved), expect=0)
    assert_no_secrets_in_results(shop)


def test_a_recorded_test_suite_of_the_correct_shop_is_valid(shop: Path) -> None:
    record(start(shop, *RECORD), send_requests, signal.SIGTERM)
    output = output_of(shop, *EXPLORE, expect=0)
    assert json.loads((shop / "results/latest/results.json").read_bytes())["verdict"] == "valid", output
    assert_no_secrets_in_results(shop)
