"""A system that knows nothing of Rashomon is attached through the two contracts alone, and tested under faults."""

from __future__ import annotations

import json
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.spec.run import ClientsSpec, FaultChoice, FaultStream, Named, NemesisSpec, RunSpec, SystemSpec
from tests.support.manual import example
from tests.support.snapshots import message_matches
from tests.support.trial import RECOVERY_SECONDS, with_short_recovery
from tests.support.waiting import wait_for

pytestmark = pytest.mark.slow

DICTIONARY = "tests.support.dictionary:Dictionary"
ENOUGH_OPERATIONS = 50


class WaitForEnoughOperations(NoProgress):
    """Delays the healing phase until more than `ENOUGH_OPERATIONS` have succeeded. The clients keep working meanwhile."""

    def __init__(self, history: Path) -> None:
        self._history = history

    def phase(self, name: str) -> None:
        if name == "healing":
            wait_for(lambda: self._successful_operations() > ENOUGH_OPERATIONS, 60)

    def _successful_operations(self) -> int:
        *complete_lines, _ = self._history.read_text("utf-8").split("\n")
        events = map(json.loads, complete_lines)
        return sum(event["type"] == "ok" and isinstance(event["process"], int) for event in events)


def results_of(directory: Path, replicas: int, fault: str | None = None, **options: object) -> dict[str, Any]:
    """A run of at least three seconds on the dictionary server, with one fault after 1.5 seconds."""
    choice = FaultChoice(fault=fault or "", options=options, for_seconds=0.7)
    streams = [FaultStream(choices=[choice], at_seconds=[1.5], every_seconds=None)] if fault else []
    spec = RunSpec(
        campaign="test",
        case="dictionary",
        seed=1,
        replicas=replicas,
        system=SystemSpec(name=DICTIONARY),
        machine="kv",
        workload=Named(name="register", options={"cas": 0}),
        clients=ClientsSpec(concurrency=4, rate_per_second=200),
        nemesis=NemesisSpec(name=fault or "none", streams=streams),
        duration_seconds=3.0,
        recovery_seconds=RECOVERY_SECONDS,
    )
    results = run(spec, directory, WaitForEnoughOperations(directory / "history.jsonl"), threading.Event()).as_json()
    assert results["error"] is None
    assert results["operations"]["ok"] > ENOUGH_OPERATIONS
    assert (directory / "report.html").stat().st_size > 0
    return results


@pytest.mark.long
def test_one_dictionary_is_a_register(tmp_path: Path) -> None:
    assert results_of(tmp_path, 1)["verdict"] == "valid"


@pytest.mark.long
def test_unreplicated_dictionaries_are_not_a_register(tmp_path: Path) -> None:
    assert results_of(tmp_path, 3)["verdict"] == "violation"


@pytest.mark.long
def test_a_killed_dictionary_has_forgotten_everything(tmp_path: Path) -> None:
    results = results_of(tmp_path, 1, "kill", target="n1")
    assert results["verdict"] == "violation"
    assert results["faults"] == {"injected": 1, "verified": 1, "ineffective": 0, "unverified": 0}


@pytest.mark.long
@pytest.mark.parametrize(("fault", "options"), [("partition", {"shape": "isolate"}), ("pause", {"target": "n2"})])
def test_faults_are_verified_without_the_help_of_the_replicas(
    tmp_path: Path, fault: str, options: dict[str, object]
) -> None:
    assert results_of(tmp_path, 3, fault, **options)["faults"]["verified"] == 1


@pytest.mark.long
def test_the_example_of_the_manual_is_a_register_until_it_is_killed(tmp_path: Path) -> None:
    program, campaign = (example("how-to/write-a-client.md", title) for title in ("dictionary.py", "dictionary.yaml"))
    (tmp_path / "dictionary.py").write_text(program, "utf-8")
    (tmp_path / "dictionary.yaml").write_text(with_short_recovery(campaign), "utf-8")
    command = [sys.executable, "-m", "rashomon", "run", "dictionary.yaml"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=200, check=False)
    assert done.returncode == 1, done.stdout + done.stderr
    results = [
        json.loads(path.read_text("utf-8")) for path in sorted(tmp_path.glob("results/dictionary/*/results.json"))
    ]
    assert [result["verdict"] for result in results] == ["valid", "violation"]


def cases_of(tmp_path: Path, **entry: object) -> list[RunSpec]:
    campaign = tmp_path / "dictionary.yaml"
    campaign.write_text(yaml.safe_dump({"systems": DICTIONARY, **entry}), "utf-8")
    return load_campaign(campaign)


def test_a_campaign_names_a_system_where_a_protocol_stands(tmp_path: Path) -> None:
    (case,) = cases_of(tmp_path, workloads={"register": {"cas": 0}}, faults="kill")
    assert case.system == SystemSpec(name=DICTIONARY)


@pytest.mark.parametrize(
    ("entry", "sentence"),
    [
        ({"cluster": "simulated"}, snapshot("cannot run on a simulated cluster: use `cluster: local`")),
        ({"faults": "clock"}, snapshot("the clocks of .* can't be set")),
        ({"faults": {"kill": {"target": "leader"}}}, "leader"),
        ({"systems": {DICTIONARY: {"bugs": "sync-skipped"}}}, snapshot("is a bug of")),
        ({"systems": {DICTIONARY: {"speed": 3}}}, snapshot("takes no options: remove 'speed'")),
    ],
)
def test_unsupported_features_are_rejected_before_anything_starts(
    tmp_path: Path, entry: dict[str, object], sentence: str
) -> None:
    with pytest.raises(BadInput, check=message_matches(sentence)):
        cases_of(tmp_path, **entry)
