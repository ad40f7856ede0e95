"""`explore` finds each of the textbook races in `tests/programs/flows/application.py`, and passes its fix."""

from __future__ import annotations

from typing import NamedTuple

import pytest
import yaml

from tests.flows.end_to_end.test_flows import COUPONS, PROGRAMS, execute
from tests.support.external_systems import ALL_SYSTEMS, require_program
from tests.support.snapshots import wording
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = pytest.mark.long


class Race(NamedTuple):
    flow: str
    window: str
    database: str = "postgresql"
    options: dict = {}


READ_THEN_UPDATE = "`SELECT FROM coupons` and its `UPDATE coupons`."
RACES = {
    "lost update": Race("top-ups", f"The second top up ran between the first one's {READ_THEN_UPDATE}"),
    "check then insert": Race("grants", "the first one's `SELECT FROM credits` and its `INSERT INTO credits`."),
    "write skew": Race("retirements", f"The retire b request ran between retire a's {READ_THEN_UPDATE}"),
    "stale cache refill": Race("caches", "The expire request ran between read's `SELECT FROM coupons` and its `SET`."),
    "job queued before the commit": Race(
        "orders", "The background work ran between order's `LPUSH` and its `COMMIT`.", options={"worker": True}
    ),
    "lock released too early": Race(
        "short locks", "The second redeem began between the first one's `DEL` and its `COMMIT`"
    ),
    "lock within one replica": Race("local locks", f"The second redeem ran between the first one's {READ_THEN_UPDATE}"),
}
QUICK = ("stale cache refill",)
"""CI always runs this race, because it involves both PostgreSQL and Redis."""
if ALL_SYSTEMS:
    RACES["lost update in MariaDB"] = RACES["lost update"]._replace(database="mariadb")


@pytest.fixture
def trial(tmp_path):
    require_networks()
    return Trial(tmp_path)


def explore(trial, race, **options):
    for program in ("mariadbd",) if race.database == "mariadb" else ("psql", "redis-server"):
        require_program(program)
    system = {str(PROGRAMS / f"{race.database}.yaml"): race.options | options}
    return execute(trial, "explore", {"systems": system, "workloads": {"flows": {"flow": race.flow}}, "faults": "none"})


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.slow if name in QUICK else pytest.mark.long) for name in RACES]
)
def test_a_race_is_found_with_its_statements_and_repeats_every_time(trial, name):
    code, output = explore(trial, RACES[name])
    assert code == 1, output
    assert RACES[name].window in wording(output)
    assert "1 distinct finding" in output

    (path,) = trial.results.glob("plan/*-explore/finding-1.yaml")
    saved = yaml.safe_load(path.read_text())
    saved["workloads"]["flows"]["repetitions"] = 10
    code, output = execute(trial, "run", saved)
    assert (code, "10 of 10 trials" in wording(output)) == (0, True), output


@pytest.mark.parametrize("name", RACES)
def test_the_fix_is_valid(trial, name):
    code, output = explore(trial, RACES[name], fixed=True)
    assert (code, trial.outcome()["verdict"]) == (0, "valid"), output


@pytest.mark.parametrize("quiet_seconds", [0.5, 60])
def test_a_search_ends_with_its_minutes(trial, quiet_seconds):
    """The 21 pairs would need several minutes. A trial that waits for a minute of silence is cut short."""
    actions = {f"top up {number}": {"request": "POST /top_up/{coupon}"} for number in range(6)}
    description = {
        "run": f"exec $PYTHON {PROGRAMS / 'application.py'}",
        "options": {"fixed": True},
        "http": {"port": 8000, "flows": {"slow": COUPONS | {"actions": actions, "quiet_seconds": quiet_seconds}}},
    }
    (trial.folder / "slow.yaml").write_text(yaml.safe_dump(description))
    code, output = execute(
        trial, "explore", {"systems": "slow.yaml", "replicas": 1, "faults": "none"}, "--minutes", "0.25"
    )
    assert (code, "the time was up before" in wording(output)) == (2, True), output
