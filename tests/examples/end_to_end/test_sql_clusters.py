"""PostgreSQL with a standby, described by its URL."""

from __future__ import annotations

import json
import os
import tempfile
from pathlib import Path

import pytest
import yaml

from rashomon.harness.history.events import read_history
from tests.support.ordinary_user import as_ordinary_user
from tests.support.sql_histories import LEVELS
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

PROGRAMS = max(Path("/usr/lib/postgresql").glob("*/bin"), default=None)
URL = "postgresql://postgres@localhost:5433/postgres"
AS_USER = f"runuser -u postgres -- {PROGRAMS}"
LINES = [
    "install -d -o postgres data",
    f"{AS_USER}/initdb -D data/1 -A trust --no-sync",
    {"run": f"{AS_USER}/postgres -D data/1 -p 5433 -k ''", "ports": [5433]},
    f"{AS_USER}/pg_basebackup -h localhost -p 5433 -D data/2 -R -c fast --no-sync",
    {"run": f"{AS_USER}/postgres -D data/2 -p 5434 -k ''", "ports": [5434]},
]


@pytest.fixture
def trial(tmp_path):
    require_networks()
    pytest.importorskip("psycopg")
    if PROGRAMS is None or os.geteuid() != 0:
        pytest.skip("needs PostgreSQL, and root")
    trial = Trial(tmp_path)
    with tempfile.TemporaryDirectory(dir="/tmp") as project:  # the user `postgres` cannot enter `tmp_path`
        trial.place = Path(project)
        trial.place.chmod(0o755)
        yield trial


def init(trial, url):
    (trial.place / "start.txt").write_text(
        "".join(f"{line if isinstance(line, str) else line['run']}\n" for line in LINES)
    )
    return trial.run("init", "start.txt", "--name", "store", "--client", url)


@pytest.mark.every_commit
def test_a_short_search_tells_the_primary_from_its_standby(trial):
    sql = {"url": URL, "port": [5433, 5434]}
    description = {"start": LINES, "leader_role": "primary", "sql": sql, "levels": LEVELS}
    (trial.place / "store.yaml").write_text(json.dumps(description))
    (trial.place / "short.yaml").write_text("systems: store.yaml\nduration_seconds: 8\n")
    code, output = trial.run("explore", "short.yaml", "--runs", "1", "--jobs", "1")
    output = " ".join(output.split())
    assert code == 0, output
    assert "At serializable, strict-serializable held." in output
    assert "stale read" in output.partition("With reads on standbys, which run at repeatable read")[2]
    page = Path(trial.place, output.rpartition("analysis: ")[2]).read_text()
    assert "BEGIN ISOLATION LEVEL REPEATABLE READ;" in page and " on n2\n" in page
    events = [event for path in trial.place.rglob("history.jsonl") for event in read_history(path)]
    commits = [event for event in events if (event["f"], event["type"]) == ("transaction", "ok")]
    assert {(event["replica"], event["server_role"]) for event in commits} == {("n1", "primary"), ("n2", "standby")}


def test_a_failed_start_is_explained_although_no_traffic_is_recorded(trial):
    server = {**LINES[2], "restart": "echo 'FATAL: the control file is damaged' >&2; exit 1"}
    description = {"start": [*LINES[:2], server], "sql": {"url": URL}, "levels": LEVELS}
    (trial.place / "store.yaml").write_text(json.dumps(description))
    faults = {"crash": [{"kill": {"at_seconds": [1], "for_seconds": 0.5}}]}
    campaign = {"systems": "store.yaml", "duration_seconds": 3, "recovery_seconds": 2, "faults": faults}
    (trial.place / "short.yaml").write_text(json.dumps(campaign))
    code, output = trial.run("run", "short.yaml")
    assert code == 1 and "n1 could not start again after kill #1" in " ".join(output.split()), output


def test_init_finds_the_ports_the_primary_and_the_promises(trial):
    code, output = init(trial, URL.replace("postgres@", "postgres:hunter2@"))
    text = (trial.place / "store.yaml").read_text()
    assert code == 0 and "hunter2" not in text + output and "export PGPASSWORD=..." in output
    keys = yaml.safe_load(text)
    assert (keys["leader_role"], keys["sql"]["port"], keys["levels"]) == ("primary", [5433, 5434], LEVELS)
    assert keys["data_paths"] == ["data"] and "failed_restart" not in keys


def test_init_explains_a_rejected_login(trial):
    code, output = init(trial, URL.replace("postgres@", "nobody@"))
    assert code and 'cannot log in: role "nobody" does not exist' in " ".join(output.split())
    assert not (trial.place / "store.yaml").exists()


def test_postgresql_needs_no_root(trial):
    lines = [
        (line if isinstance(line, str) else line["run"]).replace("runuser -u postgres -- ", "") for line in LINES[1:]
    ]
    (trial.place / "start.txt").write_text("\n".join(lines))
    trial.prefix = [*as_ordinary_user(trial.place), "env", "TMPDIR=/tmp"]
    code, output = trial.run("init", "start.txt", "--name", "store", "--client", URL.replace("postgres@", "nobody@"))
    assert code == 0 and "Writes go to n1, and appear on n2" in output, output
