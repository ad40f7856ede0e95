"""Simulated runs of a last-writer-wins store that promises eventual consistency, and of protocols with deletes."""

from pathlib import Path

import pytest

from rashomon.checking.history.operations import pair_events
from rashomon.harness.campaign.checks import check_options, make_checkers, run_checkers
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas
from rashomon.node.machines.kv import KeyValue
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.simulator.run import simulate
from tests.support.tiers import first_is_fast

pytestmark = pytest.mark.slow

STORE = "tests.support.last_writer_wins:LastWriterWins"
STORM = [
    {"partition": {"first_seconds": 0.4, "every_seconds": 1.5, "for_seconds": 1}},
    {"kill": {"target": "one", "first_seconds": 0.9, "every_seconds": 1.3, "for_seconds": 0.4}},
    {"pause": {"target": "one", "first_seconds": 0.6, "every_seconds": 1.7, "for_seconds": 0.4}},
]
PARTITION = [{"partition": {"target": "n3", "at_seconds": [1], "for_seconds": 1.5}}]
RESTART = [{"kill": {"target": "all", "at_seconds": [2.5], "for_seconds": 0.2}}]


def run(system, faults, seed, mode="pinned", **options):
    campaign = {
        "systems": system,
        "cluster": "simulated",
        "replicas": 3,
        "workloads": {"register": {"delete": 1, "odd_values": 0, **options}},
        "clients": {"concurrency": 6, "rate_per_second": 60, "mode": mode, "timeout_seconds": 0.3},
        "faults": {"outages": faults},
        "duration_seconds": 4,
        "recovery_seconds": 4,
        "simulation": {"liveness_seconds": 0},
        "seeds": seed,
    }
    (spec,) = parse_campaign(campaign, Path("campaign.yaml"))
    events = list(simulate(spec).events)
    results = run_checkers(make_checkers(spec), events, check_options(spec))
    anomalies = {finding.anomaly for result in results for finding in result.findings}
    return anomalies, {result.checker: result for result in results}, events


@pytest.fixture
def eventual(monkeypatch):
    monkeypatch.setattr(BuiltinReplicas, "consistency", "eventual")


@pytest.mark.usefixtures("eventual")
@pytest.mark.parametrize("seed", first_is_fast(range(1, 7)))
@pytest.mark.parametrize(
    ("clock", "mode"), first_is_fast([("wall", "pinned"), ("lamport", "leader"), ("version", "leader")])
)
def test_a_correct_store_is_valid(clock, mode, seed):
    anomalies, results, events = run({STORE: {"clock": clock}}, STORM, seed, mode, mixed_keys=seed % 2 == 0)
    assert not anomalies
    assert {result.verdict for result in results.values()} == {"valid"}
    assert results["staleness"].statistics["stale"]
    assert not results["staleness"].statistics["skipped"]
    assert not any("last round" in event.get("f", "") for event in events), "a lost conflict must not be awaited"
    assert {operation.result for operation in pair_events(events).operations if operation.f == "delete"} == {None}


@pytest.mark.long
@pytest.mark.usefixtures("eventual")
@pytest.mark.parametrize("seed", range(1, 4))
@pytest.mark.parametrize(
    ("flaw", "faults", "expected"),
    [
        ("never repairs", PARTITION, {"replica behind"}),
        ("forgets", RESTART, {"lost write"}),
        ("first wins", RESTART, {"lost write"}),
        ("no tombstones", PARTITION, {"resurrected key"}),
    ],
)
def test_a_broken_store_is_found(flaw, faults, expected, seed):
    assert run({STORE: {"flaw": flaw, "clock": "lamport"}}, faults, seed)[0] == expected


@pytest.mark.long
@pytest.mark.parametrize("consistency", ["eventual", "linearizable"])
def test_a_run_reports_both_its_lost_writes_and_its_resurrected_keys(monkeypatch, consistency):
    monkeypatch.setattr(BuiltinReplicas, "consistency", consistency)
    anomalies, _, _ = run({STORE: {"flaw": "forgets recent changes"}}, RESTART, 1, cas=0)
    assert anomalies >= {"lost write", "resurrected key"}


@pytest.mark.long
@pytest.mark.parametrize("name", [name for name in PROTOCOLS.paths if not PROTOCOLS[name].unsupported_reason(KeyValue)])
def test_every_protocol_for_keys_can_delete(name):
    _, results, events = run(
        name, [{"pause": {"target": "n3", "at_seconds": [1], "for_seconds": 0.1}}], 1, "leader", cas=0
    )
    assert any(event["type"] == "ok" and event["f"] == "delete" for event in events)
    assert results["invariants"].verdict == "valid"
    assert "resurrected key" not in {finding.anomaly for finding in results["linearizable"].findings}
