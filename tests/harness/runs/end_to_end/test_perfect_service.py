"""The harness never records a wrong outcome, however servers and network fail in front of a perfect service.

Clients, proxies, faults and checkers are real. Only the service is not; see `tests.support.perfect_service`.
"""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from rashomon.checking.history.events import read_history
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.spec.run import ClientsSpec, FaultChoice, FaultStream, Named, NemesisSpec, RunSpec, SystemSpec
from tests.support.mutations import SEED
from tests.support.perfect_service import Store, disagreements

pytestmark = pytest.mark.slow

FAULTS = [
    FaultChoice(fault="latency", options={"links": "clients", "latency_ms": 300}, for_seconds=0.6),
    FaultChoice(fault="slow", options={"links": "clients", "rate_bytes_per_second": 1000}, for_seconds=0.6),
    FaultChoice(fault="reset", options={"links": "clients"}, for_seconds=0.4),
    FaultChoice(fault="partition", options={"shape": "isolate", "clients": True}, for_seconds=0.6),
    FaultChoice(fault="pause", for_seconds=0.6),
    FaultChoice(fault="kill", for_seconds=0.3),
]


@pytest.mark.long
def test_every_recorded_outcome_agrees_with_what_was_executed(tmp_path: Path) -> None:
    print(f"RASHOMON_SEED={SEED}")
    with Store() as store:
        spec = RunSpec(
            campaign="test",
            case="perfect service",
            seed=SEED,
            replicas=3,
            system=SystemSpec(
                name="tests.support.perfect_service:PerfectService", options={"store": store.address, "seed": SEED}
            ),
            machine="kv",
            workload=Named(name="register"),
            clients=ClientsSpec(concurrency=12, rate_per_second=300, timeout_seconds=0.5, attempts=SEED % 3 + 1),
            nemesis=NemesisSpec(
                name="all", streams=[FaultStream(choices=FAULTS, every_seconds=0.6, first_seconds=0.5)] * 2
            ),
            duration_seconds=10.0,
            minimum_operations=1,
            recovery_seconds=10.0,
        )
        results = run(spec, tmp_path, NoProgress(), threading.Event()).as_json()
    assert results["error"] is None
    assert disagreements(read_history(tmp_path / "history.jsonl"), store.executions) == []
    assert results["verdict"] == "valid"
    print(results["operations"], results["faults"])
    assert results["operations"]["ok"] > 0
    assert results["faults"]["injected"] > 0
