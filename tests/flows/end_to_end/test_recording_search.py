"""The search of a recording in `tests/programs/flows/market.py`, where Ann buys the last lamp before Bob arrives."""

from __future__ import annotations

import json
import subprocess
import sys
import uuid

import pytest
import yaml
from inline_snapshot import snapshot

from tests.flows.end_to_end.test_database_flows import run
from tests.support.database_services import PASSWORD, PROGRAMS, database_service, from_this_machine, shop_image
from tests.support.external_systems import ALL_SYSTEMS
from tests.support.trial import Trial, ended
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

pytestmark = [pytest.mark.docker(images=False), pytest.mark.long]

USER_PASSWORD = "lamp-lover-5521"
CHECKOUT = "POST /carts/{id}/checkout"


@pytest.fixture
def trial(tmp_path):
    require_networks()
    return Trial(tmp_path)


def entry(path, body, headers, status, response, response_headers=None):
    def listed(mapping):
        return [{"name": name, "value": value} for name, value in mapping.items()]

    return {
        "startedDateTime": "2026-01-01T10:00:00Z",
        "request": {
            "method": "POST",
            "url": f"http://market.invalid{path}",
            "headers": listed({"Content-Type": "application/json", **headers}),
            "postData": {"mimeType": "application/json", "text": json.dumps(body)},
        },
        "response": {
            "status": status,
            "headers": listed(response_headers or {}),
            "content": {"mimeType": "application/json", "text": json.dumps(response)},
        },
    }


def visit(name, cart, status, response):
    cookie = f"login={uuid.uuid5(uuid.NAMESPACE_OID, name).hex}"
    token = uuid.uuid5(uuid.NAMESPACE_URL, name).hex
    headers = {"Cookie": cookie, "X-CSRF-Token": token}
    return [
        entry(
            "/login", {"name": name, "password": USER_PASSWORD}, {}, 200, {"csrf_token": token}, {"Set-Cookie": cookie}
        ),
        entry("/carts", {"product": 1}, headers, 201, {"id": cart}),
        entry(f"/carts/{cart}/checkout", {}, headers, status, response),
        entry("/logout", {}, headers, 200, {}),
    ]


ANN = visit("ann", 1, 201, {"ordered": True})
BOB = visit("bob", 2, 409, {"error": "sold out"})


def write_market(trial, modes="", entries=(*ANN, *BOB), database="postgresql", external="", **settings):
    api = from_this_machine(sys.executable, str(PROGRAMS / "market.py"))
    api["environment"] = {"MODES": modes, "DATABASE": database, "DB_PASSWORD": PASSWORD, "FIRST_LOGIN": USER_PASSWORD}
    api["restart"] = "on-failure"  # until the database is ready
    api["volumes"].append("./receipts:/receipts")
    cache = {"image": shop_image("REDIS_IMAGE", "redis:8")}
    project = {"services": {"api": api, "cache": cache, database: database_service(database, trial.folder)}}
    if external:
        api["volumes"].append(f"{external}:/archive")
        project["volumes"] = {external: {"external": True}}
    http = {"port": 8000, "recording": {"files": "market.har", **settings}}
    description = {"compose": "compose.yml", "replicas": ["api"], "ready_seconds": 90, "http": http}
    (trial.folder / "receipts").mkdir(exist_ok=True)
    (trial.folder / "receipts" / "old").write_text("a chair")
    (trial.folder / "compose.yml").write_text(yaml.safe_dump(project))
    (trial.folder / "app.yaml").write_text(yaml.safe_dump(description))
    (trial.folder / "market.har").write_text(json.dumps({"log": {"entries": entries}}))


@pytest.mark.parametrize("database", ["postgresql", "mariadb"] if ALL_SYSTEMS else ["postgresql"])
def test_two_users_compete_for_the_last_item_and_the_finding_is_a_regression_test(trial, database):
    write_market(trial, "oversell", database=database)
    code, output = trial.run("explore", str(trial.folder / "app.yaml"), "--runs", "1", "--results", str(trial.results))
    assert (code, "1 distinct finding" in output) == (1, True), output
    assert "Recorded as request 3, by user1 to /carts/1/checkout, and as request 6, by user2" in " ".join(
        output.split()
    )
    stored = [path.read_bytes() for path in trial.results.rglob("*") if path.is_file()]
    assert not any(USER_PASSWORD.encode() in content for content in stored)
    (saved,) = trial.results.glob("app/*/finding*.yaml")
    workloads = yaml.safe_load(saved.read_text())["workloads"]
    assert workloads["flows"]["checkpoint"] == f"before {CHECKOUT} #2, with {CHECKOUT} postponed"
    assert run(trial, workloads=workloads)["anomalies"] == ["wrong state"]
    write_market(trial, database=database)
    assert run(trial, workloads=workloads)["verdict"] == "valid"


@pytest.mark.parametrize("modes", ["", "expiring"])
def test_the_correct_market_is_valid(trial, modes):
    write_market(trial, modes)
    outcome = run(trial)
    assert outcome["verdict"] == "valid", outcome["reason"]
    assert snapshot("6 writing requests recorded, 6 replayed, 4 tested") in outcome["reason"]
    assert snapshot("left out logouts: POST /logout") in json.dumps(outcome)


@pytest.mark.parametrize(("modes", "verdict"), [("memory", "valid"), ("memory split", "violation")])
def test_requests_are_interrupted_although_a_restart_ends_all_logins(trial, modes, verdict):
    write_market(trial, modes, ANN)
    outcome = run(trial, faults={"steps": [{"kill": {"target": "api", "for_seconds": 0.2}}]}, recovery_seconds=5)
    assert outcome["verdict"] == verdict, outcome["reason"]


@pytest.mark.parametrize(
    ("modes", "entries", "reason"),
    [
        (
            "",
            [*ANN, *visit("bob", 2, 201, {"ordered": True})],
            f"request 6, {CHECKOUT} #2, which got 409 instead of 201",
        ),
        ("", ANN[:1], "no request that can be tested changes a row"),
        ("limited", ANN, f"{CHECKOUT} no longer works at its checkpoint"),
    ],
    ids=["other data", "no write", "state in memory"],
)
def test_valid_must_be_earned(trial, modes, entries, reason):
    write_market(trial, modes, entries)
    outcome = run(trial)
    assert outcome["verdict"] == "unknown"
    assert reason in outcome["reason"]


@pytest.mark.parametrize(("modes", "verdict"), [("", "valid"), ("careless", "violation")])
@pytest.mark.parametrize(("path", "users"), [("/restock", ["ann"]), ("/reserve", ["ann", "bob"])])
def test_a_flash_message_tells_a_refusal_from_a_success(trial, path, users, modes, verdict):
    write_market(trial, modes, [entry(path, {}, {"X-User": user}, 302, "", {"Location": "/"}) for user in users])
    outcome = run(trial)
    assert outcome["verdict"] == verdict, outcome["reason"]


def test_a_skipped_request_need_not_work(trial):
    write_market(trial, "limited", ANN, skip="POST */checkout")
    assert run(trial)["verdict"] == "valid"


@pytest.fixture
def archive():
    """An external volume, and a function that runs a script in it."""
    name = f"rashomon-test-{uuid.uuid4().hex}"

    def execute(script):
        options = ["--rm", "--network=none", f"--volume={name}:/archive", "--workdir=/archive", "--entrypoint=sh"]
        command = ["docker", "run", *options, shop_image("REDIS_IMAGE", "redis:8"), "-c", script]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout

    execute("echo first >first")
    yield name, execute
    subprocess.run(["docker", "volume", "rm", name], check=True, capture_output=True)


def test_bind_mounts_and_external_volumes_are_unchanged_after_sigkill_and_after_a_search(trial, archive):
    name, execute = archive
    write_market(trial, entries=ANN, external=name)

    def originals():
        files = {
            path.name: (path.read_text(), path.stat().st_mtime_ns) for path in (trial.folder / "receipts").iterdir()
        }
        return files, execute("cat *")

    receipts, _ = originals()
    with ended(trial.start("systems: app.yaml")) as process:
        wait_for(lambda: trial.has_happened('"trial"'), 300)
        execute("echo second >second")  # a restore would remove this file
        wait_for(lambda: trial.has_happened(CHECKOUT, '"hold"', '"ok"'), 300)
        process.kill()
    assert originals() == (receipts, "first\nsecond\n")
    assert run(trial)["verdict"] == "valid"
    assert originals() == (receipts, "first\nsecond\n")
