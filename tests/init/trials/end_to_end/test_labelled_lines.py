"""Labelled lines describe SQL databases, which need a setup, and one statement each to create and to change a key."""

from __future__ import annotations

import json
import os
import re
import shutil
import tempfile
from pathlib import Path

import pytest

from tests.support import sql_store
from tests.support.manual import example
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

WITH_PSQL = example("how-to/describe-a-service.md", "psql-examples.txt")
WITH_CURL = re.sub(r"psql .* -c", "curl localhost:8000/sql -d", WITH_PSQL)
ONLY_CREATE = re.sub(r"write:.*\n", "", WITH_CURL)


@pytest.fixture
def trial(tmp_path):
    require_networks()
    trial = Trial(tmp_path)
    with tempfile.TemporaryDirectory(dir="/tmp") as project:  # the user `postgres` cannot enter `tmp_path`
        trial.place = Path(project)
        trial.place.chmod(0o755)
        yield trial


def init(trial, lines, *arguments):
    (trial.place / "examples.txt").write_text(lines)
    return trial.run("init", *arguments, "--name", "store", "--examples", "examples.txt")


def init_sql_store(trial, lines, quirk=""):
    shutil.copy(sql_store.__file__, trial.place)
    return init(trial, lines, "--run", f"$PYTHON sql_store.py $ME {quirk}")


def run(trial, **keys):
    """Return the output of a run that has its expected verdict."""
    campaign = {"systems": str(trial.place / "store.yaml"), "replicas": 3, "minimum_operations": 20, **keys}
    with trial.start(json.dumps(campaign)) as process:
        output, _ = process.communicate(timeout=300)
    assert process.returncode == 0, output
    return " ".join(output.split())


@pytest.mark.parametrize(
    ("lines", "quirk", "expected"),
    [
        pytest.param(WITH_CURL, "", "valid", id="correct"),
        pytest.param(WITH_CURL, "quiet", "valid", id="quiet"),
        pytest.param(WITH_CURL, "volatile", "violation", id="volatile"),
        pytest.param(ONLY_CREATE, "", "valid", id="once"),
        pytest.param(ONLY_CREATE, "volatile", "violation", id="once-volatile"),
    ],
)
def test_a_sql_store_gets_the_right_verdict(trial, lines, quirk, expected):
    code, output = init_sql_store(trial, lines, quirk)
    assert code == 0 and "rashomon explore" in output, output
    kill = {"kill": {"target": "leader", "at_seconds": [2], "for_seconds": 0.3}}
    workload = {"workloads": {"register": {"delete": 1}}} if "write:" in lines else {}
    run(trial, faults=kill, duration_seconds=5, clients={"rate_per_second": 150}, expect=expected, **workload)


def test_a_table_without_a_unique_key_is_rejected(trial):
    code, output = init_sql_store(trial, WITH_CURL.replace(" PRIMARY KEY", ""))
    assert code == 3 and "has two values" in " ".join(output.split()), output


def test_a_standby_of_postgresql_serves_stale_reads(trial):
    programs = max(Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=None)
    if programs is None or os.getuid():
        pytest.skip("needs PostgreSQL: Debian's package, and root to run it as its user")
    start = example("how-to/test-a-database.md", "start.txt")
    (trial.place / "start.txt").write_text(start.replace("/usr/lib/postgresql/15/bin", str(programs.parent)))
    code, output = init(trial, WITH_PSQL, "start.txt", "--command", str(programs.with_name("psql")))
    assert code == 0 and "left out" not in output, output
    partition = {"partition": {"shape": "isolate", "target": "n3", "at_seconds": [1], "for_seconds": 8}}
    output = run(trial, faults=partition, duration_seconds=10, expect={"violation": ["stale read"]})
    assert "violation, as expected: Stale read" in output  # a standby may also lag before the partition
