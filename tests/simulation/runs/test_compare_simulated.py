"""A simulated run counts as repeated if the clients saw the same. Only the release that recorded it repeats it."""

from __future__ import annotations

import json
import shutil
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.cli.replay import replay_run
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.runs.run import NoProgress, run
from tests.support.snapshots import wording

pytestmark = pytest.mark.long

Lines = list[dict[str, Any]]


@pytest.fixture(scope="module")
def stored(tmp_path_factory: pytest.TempPathFactory) -> Path:
    campaign = {
        "systems": "raft",
        "cluster": "simulated",
        "replicas": 3,
        "duration_seconds": 2,
        "minimum_operations": 1,
        "clients": {"concurrency": 2, "rate_per_second": 10},
        "faults": {"kill": {"at_seconds": [1], "for_seconds": 0.2}},
    }
    directory = tmp_path_factory.mktemp("stored")
    run(parse_campaign(campaign, Path("campaign.yaml"))[0], directory, NoProgress(), threading.Event())
    return directory


def without(field: str) -> Callable[[Lines], Lines]:
    return lambda lines: [{name: value for name, value in line.items() if name != field} for line in lines]


def with_field(field: str, value: Any) -> Callable[[Lines], Lines]:
    return lambda lines: [{**line, field: value} if field in line else line for line in lines]


@pytest.mark.parametrize(
    ("file", "change", "code", "printed"),
    [
        ("statuses.jsonl", without("member"), 0, snapshot("note: statuses.jsonl first differs at line 1:")),
        ("statuses.jsonl", with_field("term", 99), 0, snapshot("note: statuses.jsonl first differs at line 1:")),
        (
            "history.jsonl",
            lambda lines: [{**line, "old": 1} for line in lines],
            0,
            snapshot("same: history.jsonl has the same"),
        ),
        (
            "history.jsonl",
            lambda lines: [line for line in lines if line["process"] != "harness"],
            0,
            snapshot("same: history.jsonl has the same"),
        ),
        ("history.jsonl", without("result"), 4, snapshot("differs: history.jsonl first differs at line")),
        ("history.jsonl", with_field("result", 7), 4, snapshot("same: statuses.jsonl is byte-identical")),
        ("history.jsonl", with_field("targets", ["n9"]), 4, snapshot("differs: history.jsonl first differs at line")),
    ],
)
def test_only_what_clients_saw_and_the_faults_decide(
    stored: Path,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    file: str,
    change: Callable[[Lines], Lines],
    code: int,
    printed: str,
) -> None:
    path = shutil.copytree(stored, tmp_path / "earlier") / file
    lines = change([json.loads(line) for line in path.read_text().splitlines()])
    path.write_text("".join(f"{json.dumps(line)}\n" for line in lines))
    assert replay_run(path.parent, None, tmp_path / "results", threading.Event()) == code
    assert printed in wording(" ".join(capsys.readouterr().out.split()))


@pytest.mark.parametrize("command", ["replay", "shrink"])
def test_a_run_of_another_release_is_rejected_with_the_name_of_that_release(
    stored: Path, tmp_path: Path, command: str
) -> None:
    path = shutil.copytree(stored, tmp_path / "other") / "results.json"
    path.write_text(json.dumps({**json.loads(path.read_text()), "versions": {"rashomon": "0.7.3"}}))
    result = CliRunner().invoke(main, [command, str(path.parent), "--results", str(tmp_path)])
    assert result.exit_code == 3
    assert snapshot("Rashomon 0.7.3 recorded this simulated run") in wording(" ".join(result.output.split()))


def test_a_scenario_of_another_release_is_replayed_whatever_its_keys_are(tmp_path: Path) -> None:
    operations = [
        {"at_seconds": 2, "process": 0, "replica": "n1", "f": "transaction", "key": "", "value": [["append", "x", 1]]}
    ]
    campaign = {
        "systems": "raft",
        "cluster": "simulated",
        "workloads": "list-append",
        "scenario": {"operations": operations},
    }
    (directory := tmp_path / "other").mkdir()
    run(parse_campaign(campaign, Path("campaign.yaml"))[0], directory, NoProgress(), threading.Event())
    path = directory / "results.json"
    path.write_text(json.dumps({**json.loads(path.read_text()), "versions": {"rashomon": "0.7.3"}}))
    fields: dict[str, Any] = {}
    replay_run(directory, None, tmp_path / "results", threading.Event(), fields)
    assert fields["same"] is True
