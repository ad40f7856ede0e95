"""Flows see the messages of real drivers, also next to polls. The application is `tests/programs/flows/drivers.py`."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
import yaml

from tests.flows.end_to_end.test_half_done_requests import execute
from tests.support import ROOT
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

PROGRAM = ROOT / "tests/programs/flows/drivers.py"
BIN = "$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)"
REDIS = {"run": "exec redis-server --protected-mode no --save ''"}
POSTGRESQL = {
    "user": "postgres",
    "prepare": f"{BIN}/initdb --no-sync data; echo 'host all all all trust' >> data/pg_hba.conf",
    "run": f"exec {BIN}/postgres -D data -h 0.0.0.0 -k '' -F",
}
CERTIFICATE = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=db -keyout data/server.key -out data/server.crt"
WITH_TLS = POSTGRESQL | {"prepare": f"{POSTGRESQL['prepare']}; {CERTIFICATE}", "run": f"{POSTGRESQL['run']} -c ssl=on"}
RABBITMQ = {
    "prepare": "echo 'loopback_users = none' > rabbitmq.conf",
    "run": {
        "redis": REDIS["run"],
        "rabbitmq": "PATH=/usr/lib/rabbitmq/bin:$PATH HOME=$PWD RABBITMQ_NODENAME=rabbit@localhost RABBITMQ_LOG_BASE=$PWD "
        "RABBITMQ_MNESIA_BASE=$PWD/data RABBITMQ_CONFIG_FILE=$PWD/rabbitmq.conf exec rabbitmq-server",
    },
}
FLOW = {"actions": {"pay": {"request": "POST /pay/{unique}"}}, "observe": {"account": {"request": "GET /{unique}"}}}


@pytest.fixture
def trial(tmp_path):
    require_networks()
    if not (shutil.which("redis-server") and list(Path("/usr/lib/postgresql").glob("*/bin/postgres"))):
        pytest.skip("needs PostgreSQL and Redis")
    return Trial(tmp_path)


def run(trial, style, server, fixed=False):
    system = {
        "options": {"style": style, "fixed": fixed},
        "kinds": {"api": {"run": f"exec $PYTHON '{PROGRAM}'"}, "db": {"clients": False, **server}},
        "ready_seconds": 120,
        "http": {"port": 8000, "flows": {"payments": FLOW}},
    }
    (path := trial.folder / "drivers.yaml").write_text(yaml.safe_dump(system))
    faults = {"steps": ["reset", "lose-response"]}
    return execute(trial, "run", {"systems": str(path), "workloads": "flows", "faults": faults, "recovery_seconds": 2})


@pytest.mark.parametrize("fixed", [False, True])
@pytest.mark.parametrize(
    ("style", "server", "message", "poll"),
    [
        ("prepared", POSTGRESQL, "INSERT INTO credits", "SELECT FROM pg_database"),
        ("scripts", REDIS, "EVALSHA #2", "EVALSHA"),
        ("pipelines", REDIS, "INCRBY #2", "INCRBY"),
        ("paying poll", REDIS, "EVALSHA #2", "EVALSHA"),
    ],
)
def test_a_poll_does_not_hide_a_payment_in_two_commits(trial, style, server, message, poll, fixed):
    code, output = run(trial, style, server, fixed)
    assert code == (0 if fixed else 1), output
    assert (f"reset n1 before {message}" in output) != fixed, output
    assert f"repeats them: `{poll}` from n1 to n2" in output
    if style == "prepared":
        history = (trial.run_directory() / "history.jsonl").read_text()
        assert history.count("INSERT INTO debits VALUES ($1, ?)") == 1
        assert "sesame" not in history


def test_a_request_that_cannot_be_told_from_a_poll_is_unknown(trial):
    _, output = run(trial, "shared connection", REDIS)
    assert trial.outcome()["verdict"] == "unknown", output
    assert "all messages of pay were ignored as polling" in output


def test_an_encrypted_link_is_tested_and_named(trial):
    code, output = run(trial, "prepared", WITH_TLS)
    assert code == 1, output
    assert "n2's response to n1's message 1 was lost" in output
    assert "the messages from n1 to n2 are encrypted" in output
    assert "sslmode=disable" in output


@pytest.mark.parametrize("fixed", [False, True])
def test_a_publish_without_a_confirmation_can_be_lost(trial, fixed):
    if not shutil.which("rabbitmq-server"):
        pytest.skip("needs RabbitMQ")
    code, output = run(trial, "publish", RABBITMQ, fixed)
    assert code == (0 if fixed else 1), output
    assert ("n1's `basic.publish` to n2 was lost" in output) != fixed, output
