"""If no operation succeeds after healing, the run is a violation, unless the machine was too slow for the clients."""

from __future__ import annotations

import signal
import socket
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import Limits
from rashomon.faults.cluster import CLIENT, Condition, Link, Mode
from rashomon.faults.toxiproxy import ProxyAddress, ToxiproxyNetwork
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.hosts.processes import Processes
from rashomon.harness.clusters.networks.proxies import Proxies
from rashomon.harness.runs.recheck import check_run
from rashomon.harness.runs.run import NoProgress, run
from tests.support.dictionary import Dictionary
from tests.support.fake_service import FakeClusterWithService
from tests.support.ports import free_port
from tests.support.proxy import ProxyProcess
from tests.support.snapshots import matches, wording
from tests.support.specs import spec_of

pytestmark = pytest.mark.slow

CLIENT_SECONDS = 1.0  # a machine that is busy with other tests delays threads by some 100 ms


def run_that_hangs(
    directory: Path,
    when_it_hangs: Callable[[FakeClusterWithService], object],
    kind: type[FakeClusterWithService] = FakeClusterWithService,
    **changes: Any,
) -> dict[str, Any]:
    """Return the results of a run whose replicas stop responding once all faults are healed."""
    cluster = kind(3)

    class Hangs(NoProgress):
        def phase(self, name: str) -> None:
            if name == "recovering":
                cluster.service.modes.update(dict.fromkeys(cluster.replicas, "hang before"))
                when_it_hangs(cluster)

    spec = spec_of(
        clients={"concurrency": 6, "rate_per_second": 300, "timeout_seconds": CLIENT_SECONDS},
        recovery_seconds=1.5,
        minimum_operations=0,
        **changes,
    )
    return run(spec, directory, Hangs(), threading.Event(), lambda kind, replicas, system: cluster).as_json()


def verdict_of_stored_run(directory: Path) -> str:
    (liveness,) = (check for check in check_run(directory / "history.jsonl", Limits()) if check.checker == "liveness")
    return liveness.verdict


@pytest.mark.long
def test_a_service_that_hangs_on_a_quick_machine_is_a_violation(tmp_path: Path) -> None:
    results = run_that_hangs(tmp_path, lambda cluster: None)
    assert results["verdict"] == "violation"
    assert wording(results["reason"]).startswith(
        snapshot(
            "The cluster stopped making progress.\n"
            "No operation succeeded within 1.5 s after everything was healed; each of "
        )
    )
    assert snapshot("ended with: no answer within 1 s; the harness's own pings took") in wording(results["reason"])
    assert snapshot("the acknowledged data cannot be read: 0 of ") in wording(results["reason"])
    assert verdict_of_stored_run(tmp_path) == "violation"


@pytest.mark.long
@pytest.mark.parametrize(("silent", "verdict"), [(["n1"], "unknown"), (["n1", "n2", "n3"], "violation")])
def test_clients_may_have_missed_a_leader_that_did_not_report_its_role(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, silent: list[str], verdict: str
) -> None:
    monkeypatch.setattr("rashomon.harness.runs.real._must_follow_leader", lambda spec, system, cluster: True)
    results = run_that_hangs(tmp_path, lambda cluster: cluster.silent.update(silent))
    assert results["verdict"] == verdict
    assert ("the leader, which may be n1, but its role is unknown" in results["reason"]) == (verdict == "unknown")


@pytest.mark.long
def test_a_stall_on_a_machine_that_was_measured_to_be_too_slow_is_unknown(tmp_path: Path) -> None:
    def slow_down(cluster: FakeClusterWithService) -> None:
        cluster.hooks["ping"] = lambda link: time.sleep(CLIENT_SECONDS + 0.1)

    results = run_that_hangs(tmp_path, slow_down)
    assert results["verdict"] == "unknown"
    assert matches(
        snapshot(
            r"may not be at fault: a ping within the harness itself took \d\.\d s, and the client timeout is 1 s: "
            "use a less busy machine, or raise `clients.timeout_seconds`"
        ),
        results["reason"],
    )
    assert verdict_of_stored_run(tmp_path) == "unknown"


@pytest.mark.long
def test_a_stall_behind_a_link_that_lets_nothing_through_is_unknown(tmp_path: Path) -> None:
    def reject_requests(cluster: FakeClusterWithService) -> None:
        cluster.network.actual[Link(CLIENT, "n2")] = Condition(Mode.REFUSE)

    results = run_that_hangs(tmp_path, reject_requests)
    assert results["verdict"] == "unknown"
    assert snapshot("a ping on the healed link client->n2 failed (refused)") in wording(results["reason"])


class NeverReady(FakeClusterWithService):
    """A replica that is restarted runs, and is waited for in vain."""

    def restart(self, replica: str) -> None:
        was_down = self.states[replica] == "down"
        super().restart(replica)
        if was_down:
            time.sleep(1.0)


@pytest.mark.long
def test_replicas_that_run_after_a_kill_and_cannot_be_used_have_no_excuse(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("rashomon.harness.engine.phases.HEALING_SECONDS", 0.2)
    kill = {"fault": "kill", "options": {"target": "all"}, "for_seconds": 5.0}
    nemesis = {"name": "kill", "streams": [{"choices": [kill], "at_seconds": [0.1]}]}
    results = run_that_hangs(tmp_path, lambda cluster: None, NeverReady, nemesis=nemesis, duration_seconds=2.0)
    assert snapshot("cleared by force: kill 1") in wording((tmp_path / "history.jsonl").read_text())
    assert results["verdict"] == "violation"
    assert snapshot("No operation succeeded within 1.5 s after everything was healed") in wording(results["reason"])


@pytest.mark.long
def test_proxies_respond_for_replicas_that_hang() -> None:
    """Behind proxies, replicas respond to the usual pings."""
    link = Link(CLIENT, "n1")
    with ProxyProcess() as proxies, socket.create_server(("127.0.0.1", 0)) as silent:
        listen, upstream = f"127.0.0.1:{free_port()}", f"127.0.0.1:{silent.getsockname()[1]}"
        network = ToxiproxyNetwork("127.0.0.1", proxies.port, {link: ProxyAddress(listen, upstream)})
        network.create()
        children = Children(system := Dictionary(), 1)
        links = Proxies(["n1"], children)
        links._links, links._ports = network, {str(link): int(listen.rpartition(":")[2])}
        cluster = RealCluster(Processes(children), links, system, 1)
        try:
            assert cluster.ping(link, 0.2).outcome == "timeout"
            assert cluster.ping_without_replica(link, 0.2).outcome == "ok"
            proxies.process.send_signal(signal.SIGSTOP)
            threading.Timer(0.5, proxies.process.send_signal, [signal.SIGCONT]).start()
            assert cluster.ping_without_replica(link, 0.2).seconds > 0.4, "it shows how slow the proxies are"
        finally:
            network.detach()


def test_a_follower_that_does_not_respond_is_named_though_clients_use_only_the_leader(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("rashomon.harness.runs.real._must_follow_leader", lambda spec, system, cluster: True)
    cluster = FakeClusterWithService(3)
    cluster.silent.add("n3")
    spec = spec_of(patient_final_reads=True, minimum_operations=1)
    results = run(spec, tmp_path, NoProgress(), threading.Event(), lambda kind, replicas, system: cluster).as_json()
    assert (results["verdict"], results["silent_replicas"]) == ("valid", ["n3"])
