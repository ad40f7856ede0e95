"""Without `observe`, flows find the bugs of `tests/programs/flows/` whose damage is in SQL, and pass their fixes."""

from __future__ import annotations

import sys

import pytest
import yaml
from inline_snapshot import snapshot

from tests.support.database_services import PASSWORD, PROGRAMS, database_service, from_this_machine, shop_image
from tests.support.external_systems import ALL_SYSTEMS
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.docker(images=False)]

RACES = [("postgresql", flow) for flow in ("top-ups", "grants", "retirements", "orders", "short locks", "local locks")]
if ALL_SYSTEMS:
    RACES.append(("mariadb", "top-ups"))
JOBS = {"db": {"database": "postgresql", "until": {"jobs.inserted.*.status": ["COMPLETED", "FAILED"]}}}


@pytest.fixture
def trial(tmp_path):
    require_networks()
    return Trial(tmp_path)


def write_project(trial, source, flow, fixed, observe=None):
    """Convert a flow of a description in `PROGRAMS` to a Compose project, and replace its observers."""
    database = "mariadb" if source == "mariadb" else "postgresql"
    program = PROGRAMS / ("half_done.py" if source == "half_done" else "application.py")
    api = from_this_machine(sys.executable, str(program))
    api["environment"] = {
        "fixed": str(fixed).lower(),
        "worker": str(flow == "orders").lower(),
        "driver": "pymysql" if database == "mariadb" else "psycopg",
        "REPLICAS_db": database,
        "REDIS_HOST": "cache",
        "PGPASSWORD": "$DB_PASSWORD",
        "MYSQL_PWD": "$DB_PASSWORD",
    }
    services = {
        "api": {**api, "deploy": {"replicas": 2 if flow == "local locks" else 1}},
        "cache": {"image": shop_image("REDIS_IMAGE", "redis:8")},
        database: database_service(database, trial.folder),
    }
    if flow in ("exports", "mails"):
        services["worker"] = {**api, "command": [*api["command"], "worker"]}
    written = yaml.safe_load((PROGRAMS / f"{source}.yaml").read_text())["http"]["flows"][flow]
    keys = {key: value for key, value in (written | {"observe": observe, "ignore": None}).items() if value}
    description = {"compose": "compose.yml", "replicas": ["api"], "http": {"port": 8000, "flows": {flow: keys}}}
    (trial.folder / ".env").write_text(f"DB_PASSWORD={PASSWORD}\n")
    (trial.folder / "compose.yml").write_text(yaml.safe_dump({"services": services}))
    (trial.folder / "app.yaml").write_text(yaml.safe_dump(description | {"ready_seconds": 90}))


def run(trial, **keys):
    with trial.start(yaml.safe_dump({"systems": "app.yaml", **keys})) as process:
        output, _ = process.communicate()
    assert process.returncode in (0, 1, 2), output
    return trial.outcome()


def test_a_race_is_found_in_the_rows_and_the_unobserved_store_is_named(trial):
    write_project(trial, "postgresql", "short locks", fixed=False)
    outcome = run(trial)
    assert (outcome["anomalies"], "credits" in outcome["reason"]) == (["wrong state"], True), outcome["reason"]
    assert snapshot("cache was written, but is not observed") in (trial.run_directory() / "history.jsonl").read_text()
    assert not [path for path in trial.results.rglob("*") if path.is_file() and PASSWORD.encode() in path.read_bytes()]


@pytest.mark.parametrize("fixed", [False, True])
@pytest.mark.parametrize(("database", "flow"), RACES)
def test_a_race_is_found_and_its_fix_is_valid(trial, database, flow, fixed):
    write_project(trial, database, flow, fixed)
    outcome = run(trial)
    expected = ("valid", []) if fixed else ("violation", ["wrong state"])
    assert (outcome["verdict"], outcome["anomalies"]) == expected, outcome["reason"]


@pytest.mark.parametrize("fixed", [False, True])
@pytest.mark.parametrize(
    ("flow", "faults", "observe"),
    [
        ("payments", ["lose-response", {"kill": {"target": "postgresql"}}], None),
        ("mails", [{"reset": {"from": "api", "to": "cache"}}], None),
        ("exports", [{"kill": {"target": "worker"}}], JOBS),  # only `until` can allow the state FAILED
    ],
)
def test_a_half_done_request_is_found_and_its_fix_is_valid(trial, flow, faults, observe, fixed):
    write_project(trial, "half_done", flow, fixed, observe)
    outcome = run(trial, faults={"steps": faults}, recovery_seconds=15 if fixed else 5)
    expected = ("valid", []) if fixed else ("violation", ["half-done request"])
    assert (outcome["verdict"], outcome["anomalies"]) == expected, outcome["reason"]


def test_a_service_without_a_database_makes_the_flow_unknown(trial):
    write_project(trial, "postgresql", "top-ups", fixed=True, observe={"database": "cache"})
    outcome = run(trial)
    assert outcome["verdict"] == "unknown"
    assert snapshot("the database cache cannot be observed (no PostgreSQL, MySQL or MariaDB") in outcome["reason"]
