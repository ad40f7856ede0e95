"""The table at the end of `init` and `check-client`, and the advice of `check-client`."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result

from rashomon.cli import check_client
from rashomon.cli.main import main
from rashomon.common.errors import EXIT_BAD_INPUT, EXIT_UNKNOWN
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.measured import Measured
from rashomon.harness.systems.start_lines.lines import FailedRestart
from rashomon.init.drafts import retrial
from rashomon.init.drafts.review import review_rows
from rashomon.init.trials.restart_trial import HealthyCluster, RestartReport

START = [{"run": "server", "ports": [8000 + number, 9000 + number]} for number in (1, 2, 3, 4)]
OPERATIONS = {"read": {"request": "GET /{key}", "result": ""}, "write": {"request": "PUT /{key}", "body": "{value}"}}
HTTP = {"port": [8001, 8002, 8003, 8004], "operations": OPERATIONS}
HEALTHY = HealthyCluster(["n1"], ["n1", "n2"], {}, {"write": "", "read": ""})
REPORT = RestartReport(Measured(start_seconds=1, restart_seconds=2, failover_seconds=28), HEALTHY)


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def describe(**keys: Any) -> Path:
    path = Path("store.yaml").resolve()
    path.write_text(yaml.safe_dump({"start": START, **keys}))
    return path


def rows(report: RestartReport | None, **keys: Any) -> list[str]:
    return [" | ".join(row) for row in review_rows(load_external_system(str(describe(**keys))), report, False)]


@pytest.mark.slow
def test_only_what_the_trial_has_shown_is_measured() -> None:
    assert rows(REPORT, http=HTTP, without_clients=["n4"], consistency="sequential") == [
        "n1 | primary, port 8001 | measured | leader_role, http.port",
        "n2 | data, port 8002 | assumed | routers, without_clients, http.port",
        "n3 | data (did not return a new write), port 8003 | assumed | routers, without_clients, http.port",
        "n4 | coordinator, port 8004, 9004 | assumed | without_clients",
        "consistency | sequential, checked as causal | declared | consistency",
        "promotion | no command | assumed | promote",
        "operations | read, write | measured | http.operations",
        "start | 1 s | measured | measured.start_seconds",
        "restart | 2 s | measured | measured.restart_seconds",
        "failover | 28 s | measured | measured.failover_seconds",
    ]


@pytest.mark.slow
def test_a_primary_that_alone_returns_the_write_may_be_a_router() -> None:
    report = replace(REPORT, healthy=HEALTHY._replace(holders=["n1"]))
    assert rows(report, http=HTTP)[0] == "n1 | primary, port 8001 | assumed | routers, leader_role, http.port"


@pytest.mark.slow
def test_a_cluster_without_a_leader_has_a_row_for_that() -> None:
    report = replace(REPORT, measured=Measured(start_seconds=1))
    assert rows(report, http=HTTP)[-1] == "failover | no leader was found | measured | measured.failover_seconds"


def test_a_store_that_only_creates_keys_is_shown_to_need_linearizability(monkeypatch: pytest.MonkeyPatch) -> None:
    write = {**OPERATIONS["write"], "exists": [{"status": 409}]}
    http = {**HTTP, "operations": {**OPERATIONS, "write": write}}
    assert "consistency | linearizable, since `write` only creates | assumed | http.operations" in rows(None, http=http)
    result = CliRunner().invoke(main, ["explore", describe(http=http, consistency="eventual").name, "--dry-run"])
    assert result.exit_code == EXIT_BAD_INPUT and "a `write` that also changes" in result.output, result.output
    result = checked(monkeypatch, REPORT, http=http, consistency="eventual")
    assert result.exit_code == EXIT_BAD_INPUT and "remove `consistency`" in result.output, result.output


def test_without_a_trial_even_stored_times_are_assumed() -> None:
    assert {row.split(" | ")[2] for row in rows(None, http=HTTP, measured={"start_seconds": 1})} == {"assumed"}


@pytest.mark.slow
def test_a_database_has_levels_and_statements_for_new_tables() -> None:
    sql = {"url": "postgresql://app@localhost/app", "port": HTTP["port"], "after_create": "SELECT spread('{table}')"}
    table = rows(
        None,
        sql=sql,
        routers=["n4"],
        leader_role="primary",
        levels={"serializable": "snapshot-isolation"},
        promote={"n2": "true"},
    )
    assert table[3:8] == [
        "n4 | router, port 8004 | assumed | routers, sql.port",
        "serializable | snapshot-isolation | assumed | levels",
        "new tables | SELECT spread('{table}') | declared | sql.after_create",
        "promotion | of n2, by command | declared | promote",
        "old primary | stays down | assumed | rejoin",
    ]


def checked(monkeypatch: pytest.MonkeyPatch, report: RestartReport, **keys: Any) -> Result:
    monkeypatch.setattr(retrial, "try_description", lambda _: report)
    monkeypatch.setattr(check_client, "require_namespaces", lambda *_: None)
    path = describe(**{"http": HTTP, **keys})
    text = path.read_text()
    result = CliRunner().invoke(main, ["check-client", path.name])
    assert path.read_text() == text
    return result


@pytest.mark.slow
@pytest.mark.parametrize(("failover", "is_named"), [(25, False), (0.1, True), (None, True)])
def test_a_contradicted_or_missing_time_is_named(
    monkeypatch: pytest.MonkeyPatch, failover: float | None, is_named: bool
) -> None:
    measured = failover and {"start_seconds": 2, "restart_seconds": 1, "failover_seconds": failover}
    result = checked(monkeypatch, REPORT, measured=measured)
    assert result.exit_code == 0 and "Review store.yaml:" in result.output, result.output
    assert ("  measured: {start_seconds: 1" in result.output) is is_named


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keeps_data", "accept", "row", "is_proposed"),
    [
        (True, [], "survives a restart | measured", False),
        (False, [], "lost at a restart | measured", True),
        (False, [{"in_memory": True, "reason": "No disk."}], "only in memory | declared", False),
    ],
)
def test_a_store_that_loses_its_data_is_offered_the_declaration(
    monkeypatch: pytest.MonkeyPatch, keeps_data: bool, accept: list[Any], row: str, is_proposed: bool
) -> None:
    report = replace(REPORT, keeps_data={"one": True, "all": keeps_data})
    assert f"data | {row} | accept" in rows(report, http=HTTP, accept=accept)
    assert ("  accept: [{in_memory: true, " in checked(monkeypatch, report, accept=accept).output) is is_proposed


@pytest.mark.parametrize(
    ("changes", "exit_code", "words"),
    [
        ({"write_error": "status 500"}, EXIT_BAD_INPUT, "No `write` has succeeded"),
        ({"healthy": HEALTHY._replace(error_by_function={"cas": "status 405"})}, EXIT_BAD_INPUT, "(status 405)"),
        ({"failure": FailedRestart(after=["restart"], target="all", error="sealed")}, EXIT_UNKNOWN, "fails for all"),
    ],
)
def test_a_failed_trial_fails_the_check(
    monkeypatch: pytest.MonkeyPatch, changes: dict[str, Any], exit_code: int, words: str
) -> None:
    result = checked(monkeypatch, replace(REPORT, **changes))
    assert result.exit_code == exit_code and words in result.output, result.output


@pytest.mark.parametrize(
    ("options", "words"),
    [
        (["--client", "postgresql://app@localhost/app", "--consistency", "eventual"], "--consistency is for a store"),
        (["--after-create", "SELECT 1"], "--after-create is for the tables"),
    ],
)
def test_an_option_without_an_effect_is_rejected(options: list[str], words: str) -> None:
    result = CliRunner().invoke(main, ["init", "--run", "server", *options])
    assert result.exit_code == EXIT_BAD_INPUT and words in result.output, result.output
