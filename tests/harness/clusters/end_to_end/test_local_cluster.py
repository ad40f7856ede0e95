"""Tests the `local` cluster kind with real processes and the embedded proxy server."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.faults.cluster import ClusterError, Link
from rashomon.harness.clusters import ports
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.cleanup import clean_up
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.detached import commands as standing
from rashomon.harness.clusters.hosts.processes import Processes
from rashomon.harness.clusters.kinds import ClusterFactory, processes_behind_proxies, processes_in_namespaces
from rashomon.harness.clusters.networks import wire_process
from rashomon.harness.clusters.ports import PortLease
from rashomon.harness.clusters.process_ids import ProcessId, is_alive
from rashomon.harness.clusters.records import find_detached, records
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas
from rashomon.harness.systems.system import Place, System
from tests.support.cluster_contract import LONG, ClusterContract, begin_run, operate
from tests.support.snapshots import message_matches, wording
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

pytestmark = [pytest.mark.slow, pytest.mark.one_setup]

UP_THEN_WAIT = """
import json, sys
from rashomon.harness.clusters.records import records
from rashomon.harness.clusters.kinds import processes_behind_proxies
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas
from rashomon.harness.systems.system import Place, System
with processes_behind_proxies(3, BuiltinReplicas("primary-backup")) as cluster:
    cluster.pause("n2")
    record = next(records())
    print(json.dumps([record.children, str(record.data), str(record.memory)]), flush=True)
    sys.stdin.read()
"""


@pytest.fixture(scope="module", autouse=True)
def nothing_is_left(private_state_directory: None) -> Iterator[None]:
    yield
    assert list(records()) == [], "a test left something running"


@pytest.fixture(scope="class")
def cluster(request: pytest.FixtureRequest) -> Iterator[RealCluster]:
    if request.cls is TestNamespaces:
        require_networks()
    with request.cls.make(3, BuiltinReplicas("primary-backup")) as cluster:
        yield cluster


def children() -> list[ProcessId]:
    """All processes that are on record now."""
    return [process for record in records() for process in record.children.values()]


class TestProxies(ClusterContract):
    make = staticmethod(processes_behind_proxies)

    def end_from_outside(self, cluster: Any, replica: str) -> None:
        record = next(records())
        os.kill(record.children[replica].pid, signal.SIGKILL)


class TestNamespaces(TestProxies):
    pings_of_a_dead_and_of_a_paused_replica = ("ok", "ok")  # the replica's network still responds

    make = staticmethod(processes_in_namespaces)

    @pytest.mark.long
    def test_what_is_not_synced_can_be_lost(self, cluster: RealCluster, run: str) -> None:
        cluster.kill("n2")
        with (cluster._replicas.places["n2"].folder / "journal").open("ab") as journal:
            journal.write(b"unsynced")
        assert cluster.lose_unsynced("n2") == len(b"unsynced")
        cluster.restart("n2")


@pytest.mark.long
def test_leaving_stops_running_and_paused_processes_and_removes_the_data() -> None:
    with processes_behind_proxies(2, BuiltinReplicas("primary-backup")) as cluster:
        begin_run(cluster)
        started = children()
        assert len(started) == 3
        data = next(records()).data
        assert data.exists()
        cluster.pause("n1")
        cluster.kill("n2")
    assert not any(is_alive(process) for process in started)
    assert not data.exists()
    assert list(records()) == []


def test_a_restart_waits_for_the_programs_that_have_outlived_their_supervisor(tmp_path) -> None:
    processes = Children(BuiltinReplicas("primary-backup"), 1)
    processes.open()
    try:
        script = '(sleep 0.3; touch "$0") & kill -9 $$'
        processes.spawn("n1", ["sh", "-c", script, str(tmp_path / "ended")], {}, is_supervised=True).wait()
        assert processes.spawn("n1", ["test", "-e", str(tmp_path / "ended")], {}).wait() == 0
    finally:
        processes.close()


@pytest.mark.long
def test_an_error_inside_takes_everything_down_as_well() -> None:
    started: list[ProcessId] = []
    with pytest.raises(ZeroDivisionError), processes_behind_proxies(1, BuiltinReplicas("primary-backup")):
        started += children()
        raise ZeroDivisionError
    assert len(started) == 2
    assert not any(is_alive(process) for process in started)


@pytest.mark.long
def test_one_replica_alone_is_a_cluster() -> None:
    with processes_behind_proxies(1, BuiltinReplicas("primary-backup")) as cluster:
        run = begin_run(cluster)
        assert operate(cluster, run, "write", 1).type == "ok"
        assert list(cluster.network.conditions()) == [Link("client", "n1")]


@pytest.mark.long
def test_concurrent_clusters_are_isolated() -> None:
    with (
        processes_behind_proxies(2, BuiltinReplicas("primary-backup")) as first,
        processes_behind_proxies(2, BuiltinReplicas("primary-backup")) as other,
    ):
        runs = begin_run(first), begin_run(other)
        assert operate(first, runs[0], "write", 1).type == "ok"
        assert operate(other, runs[1], "read").result is None
        assert operate(other, runs[0], "read").type == "fail", "the other cluster's run is rejected"
        first.kill("n1")
        assert other.ping(Link("n2", "n1"), LONG).outcome == "ok"


@pytest.mark.long
def test_other_ports_are_used_if_a_port_is_taken_just_before_the_start(monkeypatch: pytest.MonkeyPatch) -> None:
    class Robbed(PortLease):
        """On the first attempt, another socket takes one of the ports as soon as they are assigned."""

        robber: socket.socket | None = None

        def __init__(self, count: int) -> None:
            super().__init__(count)
            if Robbed.robber is None:
                Robbed.robber = socket.create_server(("127.0.0.1", self.ports[2]))

    monkeypatch.setattr("rashomon.harness.clusters.children.PortLease", Robbed)
    with processes_behind_proxies(2, BuiltinReplicas("primary-backup")) as cluster:
        assert cluster.state("n1") == cluster.state("n2") == "up"
    assert Robbed.robber
    Robbed.robber.close()


@pytest.mark.long
def test_a_replica_that_cannot_start_is_quoted_and_nothing_is_left(monkeypatch: pytest.MonkeyPatch) -> None:
    start = Processes.start

    def start_with_a_file_in_the_way(self: Processes, place: Place, system: System) -> None:
        if place.replica == "n2":
            place.folder.write_text("not a directory")
        start(self, place, system)

    monkeypatch.setattr(Processes, "start", start_with_a_file_in_the_way)
    with (
        pytest.raises(
            ClusterError, check=message_matches(snapshot(r"n2 exited unexpectedly: exit code 3; last output: .+"))
        ),
        processes_behind_proxies(2, BuiltinReplicas("primary-backup")),
    ):
        pass
    assert list(records()) == []


@pytest.mark.long
def test_all_processes_end_with_a_killed_harness_and_the_next_command_removes_their_data() -> None:
    with subprocess.Popen(
        [sys.executable, "-c", UP_THEN_WAIT], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as harness:
        assert harness.stdout
        result, data, memory = json.loads(harness.stdout.readline())
        harness.kill()
    processes = {name: ProcessId(*process) for name, process in result.items()}
    assert set(processes) == {"n1", "n2", "n3", "proxy"}, "n2 is paused"
    wait_for(lambda: not any(is_alive(process) for process in processes.values()))
    wait_for(lambda: not Path(memory).exists())
    assert os.path.lexists(data)

    sentences = clean_up()
    assert len(sentences) == 1
    assert f"process {harness.pid}" in sentences[0]
    assert not os.path.lexists(data)


@pytest.mark.long
def test_without_networks_a_run_uses_proxies_and_says_what_is_lost(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(wire_process, "why_no_namespaces", lambda: "cannot open /dev/net/tun")
    campaign = tmp_path / "campaign.yaml"

    def run(fault: str) -> Result:
        campaign.write_text(
            f"""
            systems: multi-paxos
            replicas: 3
            duration_seconds: 4
            minimum_operations: 1
            faults: {{{fault}: {{at_seconds: [1], for_seconds: 1}}}}
            """
        )
        return CliRunner().invoke(main, ["run", str(campaign), "--results", str(tmp_path / "results")])

    done = run("partition")
    assert done.exit_code == 0, done.output
    said = " ".join(done.output.split())
    assert snapshot(
        "connected by proxies, so the faults packet-loss, packet-duplicate and packet-reorder are unavailable"
    ) in wording(said)
    assert "1 of 1" in said, "the partition is verified"
    rejected = run("packet-loss")
    assert rejected.exit_code == 3
    assert snapshot("this fault needs network namespaces") in wording(" ".join(rejected.output.split()))


@pytest.mark.long
@pytest.mark.parametrize("make", [processes_behind_proxies, processes_in_namespaces])
def test_nothing_is_started_after_the_end(make: ClusterFactory) -> None:
    if make is processes_in_namespaces:
        require_networks()
    with make(1, BuiltinReplicas("primary-backup")) as cluster:
        pass
    with pytest.raises(ClusterError):
        cluster.restart("n1")


@pytest.mark.long
def test_proxies_that_die_are_started_again_and_the_run_is_tainted() -> None:
    with processes_behind_proxies(2, BuiltinReplicas("primary-backup")) as cluster:
        begin_run(cluster)
        os.kill(next(records()).children["proxy"].pid, signal.SIGKILL)
        wait_for(lambda: cluster.network.tainted)
        wait_for(lambda: cluster.ping(Link("n1", "n2"), LONG).outcome == "ok")


@pytest.mark.long
def test_a_cluster_is_left_running_until_it_is_taken_down(monkeypatch: pytest.MonkeyPatch) -> None:
    code = "from rashomon.harness.clusters.detached import commands as detached; print(*detached.up('local', 2, 'primary-backup'), sep='\\n')"
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=60, check=False)
    try:
        assert result.returncode == 0, result.stderr
        assert "/kv/x" in result.stdout
        assert clean_up() == []

        lines = standing.describe("local")
        assert lines[0].startswith("n1  http://127.0.0.1:")
        assert "primary-backup, primary" in lines[0]
        with pytest.raises(ClusterError, match="already up"):
            standing.up("local", 1, "primary-backup")
        record = find_detached("local")
        assert record
        used = {port - port % ports.BLOCK for port in record.facts["ports"].values()}
        monkeypatch.setattr(ports, "_blocks", lambda: sorted(used))
        with pytest.raises(ClusterError, match="free ports"):
            PortLease(1)
    finally:
        assert "3 processes" in standing.down("local")[0]
    assert snapshot("no local cluster is up") in wording(standing.down("local")[0])
    assert snapshot("no local cluster is up") in wording(standing.describe("local")[0])
