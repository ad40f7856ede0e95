"""If nothing else shows that the cluster has formed, the faults wait for the workload's first change."""

from __future__ import annotations

import threading
from types import SimpleNamespace

import pytest

from rashomon.checking.history.events import HistoryWriter
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.opening import Opening
from rashomon.harness.engine.phase_inputs import PhaseEnvironment
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.engine.runtime import ThreadRuntime
from rashomon.harness.workloads import make_workload
from rashomon.node.protocol import Outcome
from tests.support.specs import spec_of

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("status", "has_formed"), [(503, True), (405, False)])
def test_the_faults_wait_for_an_election_but_not_for_a_wrong_request(tmp_path, status, has_formed):
    spec = spec_of(clients={"concurrency": 1, "attempts": 1, "rate_per_second": 500})
    errors = [Outcome.info(f"RuntimeError: status {status}: no")] * (2 if has_formed else 10_000)
    store = SimpleNamespace(send=lambda *request: errors.pop() if errors else Outcome.ok(None), close=lambda: None)
    history = HistoryWriter(tmp_path / "history.jsonl")
    runtime = ThreadRuntime(threading.Event(), lambda: store)
    clients = Clients(make_workload(spec), spec.clients, ["n1"], 1, history.append, runtime)
    changes = []
    nemesis = SimpleNamespace(plan=[], start=lambda *arguments: changes.append(clients.activity.latest_change()))
    cluster = SimpleNamespace(restart_seconds=0)
    environment = PhaseEnvironment(cluster, history, runtime, None, None)
    opening = Opening(
        ActiveRun(spec, None, environment, None, clients, nemesis, None, lambda: False, None, {}, formation_seconds=600)
    )
    try:
        seconds = opening.start()
    finally:
        clients.stop()
        history.close()
    assert ("formation" in seconds, changes != [None]) == (has_formed, has_formed)
