"""Backups that the primary can hear, but that acknowledge nothing. Writes acknowledged without them must never be lost."""

from __future__ import annotations

import random
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.spec.run import RunSpec
from rashomon.node.protocols.primary_backup import PrimaryBackup
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.shrink.shrink import shrink
from rashomon.simulation.simulator.run import simulate
from tests.support.snapshots import wording

pytestmark = pytest.mark.slow

SCENARIOS = """
cluster: simulated
systems: [primary-backup, log-shipping]
workloads: queue
replicas: 2
duration_seconds: 5
minimum_operations: 0
cases:
  # n2 is heard every 150 ms, but five updates to it are lost. n1 excludes it and dies before n2 hears of that.
  - clients: {concurrency: 2, timeout_seconds: 2, attempts: 5}
    simulation: {liveness_seconds: 0, jitter_ms: 0}
    scenario:
      name: updates are lost
      messages:
        n1->n2 update 1: lost
        n1->n2 update 2: lost
        n1->n2 update 3: lost
        n1->n2 update 4: lost
        n1->n2 update 5: lost
        n1->n2 heartbeat @2.05: lost
      faults: [{fault: kill, options: {target: n1}, at_seconds: 2.1, until_seconds: 4.9}]
      operations:
        - {at_seconds: 1.2, process: 0, replica: n1, f: enqueue, key: q, value: 1}
        - {at_seconds: 3.8, process: 1, replica: n2, f: dequeue, key: q}

  # Nothing is lost. n2 dies and is back; n1 excludes it just as it joins; the state comes twice, 30 ms apart; n1 dies.
  - clients: {concurrency: 3, timeout_seconds: 2, attempts: 5}
    simulation: {liveness_seconds: 0, delay_ms: 20, jitter_ms: 0}
    scenario:
      name: a state comes twice
      messages: {n1->n2 state @1.8: duplicated 30}
      faults:
        - {fault: kill, options: {target: n2}, at_seconds: 1.06, until_seconds: 1.72}
        - {fault: kill, options: {target: n1}, at_seconds: 1.99, until_seconds: 4.9}
      operations:
        - {at_seconds: 1.1, process: 0, replica: n1, f: enqueue, key: q, value: 1}
        - {at_seconds: 1.93, process: 2, replica: n1, f: enqueue, key: q, value: 2}
        - {at_seconds: 3.6, process: 1, replica: n2, f: dequeue, key: q}
        - {at_seconds: 3.8, process: 1, replica: n2, f: dequeue, key: q}
"""


def load(directory: Path, campaign: str) -> list[RunSpec]:
    path = directory / "campaign.yaml"
    path.write_text(campaign, "utf-8")
    return load_campaign(path)


def findings(spec: RunSpec) -> list[str]:
    return [f"{finding.kind}: {finding.sentence}" for finding in check_run(spec, simulate(spec))[0]]


def test_writes_acknowledged_without_a_reachable_backup_are_not_lost(tmp_path: Path) -> None:
    specs = load(tmp_path, SCENARIOS)
    assert len(specs) == 4
    assert {spec.case: found for spec in specs if (found := findings(spec))} == {}


def storm(system: str, seed: int) -> dict[str, Any]:
    """The second scenario at random times and with many operations. Half of all messages are duplicated."""
    rng = random.Random(seed)
    down, up, end = rng.uniform(1.005, 1.02), rng.uniform(1.705, 1.735), rng.uniform(1.95, 2.05)
    enqueues = [
        {"at_seconds": 1.03 + 0.03 * index, "process": index % 15, "f": "enqueue", "value": index + 1}
        for index in range(45)
    ]
    dequeues = [{"at_seconds": 6 + 0.1 * index, "process": 20 + index % 5, "f": "dequeue"} for index in range(60)]
    network = {"delay_ms": 10, "jitter_ms": 20, "distribution": "uniform", "duplicated": 0.5, "late_ms": 50}
    return {
        "systems": system,
        "seeds": seed,
        "workloads": "queue",
        "replicas": 2,
        "clients": {"concurrency": 25, "timeout_seconds": 1.0, "attempts": 15},
        "duration_seconds": 14,
        "simulation": {"liveness_seconds": 0, **network},
        "scenario": {
            "name": "storm",
            "faults": [
                {"fault": "kill", "options": {"target": "n2"}, "at_seconds": round(down, 4), "until_seconds": up},
                {"fault": "kill", "options": {"target": "n1"}, "at_seconds": round(end, 4), "until_seconds": 13.9},
            ],
            "operations": [{"replica": "n1", "key": "q", **operation} for operation in enqueues]
            + [{"replica": "n2", "key": "q", **operation} for operation in dequeues],
        },
    }


@pytest.mark.long
@pytest.mark.parametrize(("system", "seeds"), [("primary-backup", (3, 14)), ("log-shipping", (3, 14))])
def test_nothing_is_lost_if_a_state_transfer_is_delayed_at_random_times(
    system: str, seeds: Iterable[int], tmp_path: Path
) -> None:
    """1,000 runs of each system had no finding. The seeds here lost an element when the primary gave up on reachable
    backups.
    """
    cases = [storm(system, seed) for seed in seeds]
    specs = load(tmp_path, yaml.safe_dump({"cluster": "simulated", "cases": cases}))
    assert {spec.case: found for spec in specs if (found := findings(spec))} == {}


class ExcludesReachableBackups(PrimaryBackup):
    """Acknowledges without an excluded backup at once, though the backup may not know that it is excluded."""

    def _begin_view(self, members: Iterable[str], since: int | None = None) -> None:
        super()._begin_view(members, since)
        for peer in set(self.progress) - set(self.view.members):
            del self.progress[peer]


def test_excluding_a_reachable_backup_does_not_disable_the_invariant(tmp_path: Path) -> None:
    name = f"{__name__}:{ExcludesReachableBackups.__name__}"
    spec = load(tmp_path, SCENARIOS.replace("[primary-backup, log-shipping]", name))[0]
    found = findings(spec)
    assert snapshot("a new primary knows everything that was acknowledged before") in wording("\n".join(found)), found


@pytest.mark.long
def test_shrinking_adds_no_fault_that_the_protocol_does_not_survive(tmp_path: Path) -> None:
    """A partition could replace the lost messages in a single line, but it creates two primaries even without a bug."""
    name = f"{__name__}:{ExcludesReachableBackups.__name__}"
    campaign = SCENARIOS.replace("[primary-backup, log-shipping]", f"{{'{name}': {{failure_timeout_seconds: 0.75}}}}")
    campaign = re.sub(r"update (\d): lost", lambda number: f"update @1.{number[1]}: lost", campaign)
    (spec, _), stated = load(tmp_path, campaign), "failure_timeout_seconds"
    shrunk = shrink(spec, limit_seconds=600, max_attempts=60)
    assert shrunk.spec.scenario is not None and shrunk.simulated.detector_wrong is None
    assert {fault.fault for fault in shrunk.spec.scenario.faults} == {"kill"}
    assert shrunk.spec.system.options[stated] == spec.system.options[stated]
