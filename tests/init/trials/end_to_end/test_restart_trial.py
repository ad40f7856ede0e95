"""The trial of restarts in `rashomon init`, on stores that need an operator."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from rashomon.harness.runs import measurement
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.init.drafts.restarts import check_restarts
from rashomon.init.trials import restart_trial
from tests.support.start_lines import describe_operated_store
from tests.support.wired import require_networks

pytestmark = pytest.mark.long


def tried(project: Path, *lines: str, **keys: Any) -> tuple[list[str], Description]:
    require_networks()
    path = describe_operated_store(project, *lines, **keys)
    _, sentences = check_restarts(path, Path("start.txt"), {})
    return sentences, load_external_system(str(path)).description


def test_an_option_that_founds_the_cluster_is_left_out_of_restarts(tmp_path: Path) -> None:
    sentences, description = tried(tmp_path, "8001 one --bootstrap")
    assert "After a clean restart of n1, a replica exits: error: cannot bootstrap an existing cluster" in sentences
    assert "  restart n1: ./store 8001 one" in sentences
    assert description.failed_restart and description.failed_restart.after == ["restart", "kill"]


def test_a_replica_that_listens_but_does_not_serve_gets_its_step(tmp_path: Path) -> None:
    lines = ["8001 one --sealed", "8002 two --sealed", "true", "./unseal 8001", "./unseal 8002"]
    sentences, description = tried(tmp_path, *lines, ready_seconds=5)
    assert "  after each start: ./unseal $PORT" in sentences
    assert description.failed_restart and "the store is sealed" in description.failed_restart.error


def test_a_failure_that_needs_a_kill_is_left_to_the_runs(tmp_path: Path) -> None:
    sentences, description = tried(tmp_path, "8001 one --lock", "8002 two --lock")
    assert description.failed_restart is None and not description.start_together
    assert description.measured and description.measured.restart_seconds is not None
    assert not any("restart of" in sentence for sentence in sentences)


def test_a_slow_restart_raises_ready_seconds(tmp_path: Path) -> None:
    _, description = tried(tmp_path, "8001 one --recovery 6", ready_seconds=5)
    assert description.failed_restart is None and description.ready_seconds >= 18


@pytest.mark.parametrize(("second", "can_start_together"), [("8002 two", True), ("8002 two --needs 8001", False)])
def test_replicas_start_together_only_if_their_order_does_not_matter(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, second: str, can_start_together: bool
) -> None:
    monkeypatch.setattr(restart_trial, "_MIN_GAIN_SECONDS", 0)
    assert tried(tmp_path, "8001 one", second)[1].start_together == can_start_together


def test_an_error_that_every_start_logs_is_not_that_of_the_restart(tmp_path: Path) -> None:
    _, description = tried(tmp_path, "8001 one --bootstrap $(echo error: no plugin >&2)")
    assert description.failed_restart and "cannot bootstrap" in description.failed_restart.error


def test_a_server_that_waits_for_its_clients_does_not_count_as_stopped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(measurement, "MAX_STOP_SECONDS", 2)
    sentences, _ = tried(tmp_path, "8001 one --drain")
    assert any(sentence.startswith("SIGTERM did not stop a replica") for sentence in sentences), sentences


def test_an_operation_that_never_succeeds_is_found(tmp_path: Path) -> None:
    require_networks()
    path = describe_operated_store(tmp_path, "8001 one")
    description = yaml.safe_load(path.read_text())
    description["http"]["operations"]["delete"] = {"request": "DELETE /{key}", "results": {404: None}}
    path.write_text(yaml.safe_dump(description))
    report, _ = check_restarts(path, Path("start.txt"), {})
    assert report and report.healthy and report.healthy.holders == ["n1"]
    errors = report.healthy.error_by_function
    assert {function: bool(error) for function, error in errors.items()} == {
        "read": False,
        "write": False,
        "delete": True,
    }
