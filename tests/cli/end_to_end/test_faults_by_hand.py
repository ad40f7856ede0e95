"""`rashomon fault`, `heal` and `status` on running clusters, and the walk through them in the README."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import requests
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

from docs.tools.examples import Step, activated_environment, execute, steps_of
from rashomon.cli.main import main
from rashomon.common.files import short_socket_path
from rashomon.faults.cluster import Link
from rashomon.harness.clusters.detached import controller_client
from rashomon.harness.clusters.detached import faults as detached_faults
from rashomon.harness.clusters.detached import kinds as detached_kinds
from rashomon.harness.clusters.hosts.docker import compose
from rashomon.harness.clusters.hosts.docker.engine import Engine
from rashomon.harness.clusters.hosts.docker.layout import API_PORT
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.clusters.networks.network import ping
from rashomon.harness.clusters.networks.wire_process import why_no_namespaces
from rashomon.harness.clusters.process_ids import find_marked, is_alive
from rashomon.harness.clusters.records import ClusterRecord, records
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas
from tests.support import ROOT
from tests.support.manual import STORE_DESCRIPTION, STORE_PROGRAM, example, without_docker
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

PROJECT = "rashomon-test"


def rashomon(command: str, exit_code: int = 0) -> str:
    """Run a command in this process. Returns its standard output, or its error message if it is expected to fail."""
    result: Result = CliRunner().invoke(main, command.split(), prog_name="rashomon")
    assert result.exit_code == exit_code, result.output
    return result.stderr.removeprefix("rashomon: ").strip() if exit_code > 2 else result.stdout


def states() -> list[str]:
    return re.findall(r"(?m)^n\d.*? (up|down|paused)\b", rashomon("status"))


@pytest.fixture
def local(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A directory for a local cluster, which is removed afterwards. The containers of other tests are not visible."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(detached_kinds, "_directories_of_containers", lambda of_any_project=False: [])
    yield
    started = list(records())
    rashomon("down --cluster local")
    for record in started:
        assert not is_alive(record.controller) and not find_marked(f"RASHOMON_CLUSTER={record.name}")
        assert not record.data.exists()
    assert list(records()) == []


def walk_through_readme(directory: Path, start: str | None = None) -> None:
    """Paste the README's lines, and check what they print. The cluster is local, unless `start` starts another."""
    (block,) = [step for step in steps_of((ROOT / "README.md").read_text("utf-8")) if "rashomon heal" in step.commands]
    activate, up, *lines, down = block.commands.splitlines()
    assert (
        activate == "source .venv/bin/activate" and up.startswith("docker compose up -d ") and down == "rashomon down"
    )
    steps = [Step(line) for line in (start or without_docker(up), *lines)]
    results = execute(steps, directory, {**activated_environment(), "no_proxy": "127.0.0.1"})
    assert [result.problem for result in results if result.problem] == []
    _, write, fault, takeover, status, old_write, heal, read = (result.output for result in results)
    assert [output.splitlines()[-1] for output in (write, takeover, read)] == ["1", "2", "2"]
    old_leader = re.match(r"injected fault 1: partition isolate: (n\d) \|.*\n  verified: 8 of 8 cut links", fault)[1]
    assert re.search(rf"(?m)^{old_leader} .* \(isolated\)", status)
    assert re.search(rf"(?m)^(?!{old_leader})n\d .*, leader, ", status)
    assert re.search(
        r"\n1   partition isolate.*\n    verified: .*\n\nProxy on every link: .*Toxiproxy.* \d+\.\d+", status
    )
    assert "error" in json.loads(old_write.splitlines()[-1])
    assert re.match(r"healed fault 1: .*\n  verified: 8 of 8 links", heal)


def test_the_walk_on_a_local_cluster_and_further_faults(local: None, tmp_path: Path) -> None:
    assert (
        rashomon("fault kill", 3) == rashomon("heal", 3) == snapshot("no cluster is up: start one with `rashomon up`")
    )
    run = ClusterRecord.begin("local")
    assert rashomon("fault kill", 3).startswith("a run is using the local cluster")
    run.remove()
    walk_through_readme(tmp_path)

    def inject(name: str) -> int:
        return detached_faults.inject(None, name, {"target": "n2"}, pytest.fail)["number"]

    with ThreadPoolExecutor() as pool:
        pause, kill = pool.map(inject, ["pause", "kill"])
    assert {pause, kill} == {2, 3}
    assert "not measured: n2 was already down" in rashomon("fault kill --target n2 --power", 2)
    rashomon("heal 4")
    rashomon(f"heal {kill}")
    assert states() == ["up", "paused", "up", "up", "up"]
    assert rashomon(f"heal {kill}", 3) == f"fault {kill} has already been healed: the active faults are {pause}"
    rejected = [
        "fault kill --target n9",
        "fault latency --latency-ms fast",
        "fault packet-loss",
        "status --address isolated",
    ]
    assert [rashomon(command, 3) for command in rejected] == snapshot(
        [
            "unknown target 'n9' (the replicas are n1 to n5): did you mean 'n5'?",
            "invalid value for '--latency-ms': 'fast' is not a valid integer: see `rashomon fault latency --help`",
            "packet-loss: the links of this cluster are TCP proxies, which can't affect single packets: use the fault `latency` or `reset`, or inject this fault in a campaign",
            "no replica is isolated: isolate one with `rashomon fault partition --target leader`",
        ]
    )

    # A command that is interrupted after it has sent its request.
    (record,) = records()
    with socket.socket(socket.AF_UNIX) as connection:
        with short_socket_path(record.data / controller_client.SOCKET) as path:
            connection.connect(path)
        controller_client.read_message(connection)
        controller_client.write_message(connection, {"heal": None})
    assert rashomon("heal") == snapshot("no fault is active, so there is nothing to heal\n")
    assert states() == ["up"] * 5

    rashomon("fault pause --target n3")
    os.kill(record.controller.pid, signal.SIGKILL)
    wait_for(lambda: not is_alive(record.controller))
    assert rashomon("heal", 4).startswith("the controller process of this cluster has exited")


@pytest.mark.skipif(why_no_namespaces() is not None, reason="needs network namespaces with /dev/net/tun")
def test_an_external_system_and_a_fault_class_of_the_user(local: None, tmp_path: Path) -> None:
    (tmp_path / "store.py").write_text(STORE_PROGRAM)
    (tmp_path / "store.yaml").write_text(STORE_DESCRIPTION)
    (tmp_path / "cut_by_hand.py").write_text(example("how-to/write-an-extension.md", "cut_clients.py"))
    rashomon("up store.yaml --replicas 2")
    for fault in ("partition --target n1 --block refuse", "cut_by_hand:CutClients", "kill --target n2"):
        assert "\n  verified: " in rashomon(f"fault {fault}")
    assert states() == ["up", "down"]
    assert "started without tracing their syncs" in rashomon("fault kill --power", 3)
    assert "has no leader" in rashomon("fault kill --target leader", 3)
    assert rashomon("heal").count("healed fault") == 3
    assert states() == ["up", "up"]


def test_a_start_is_undone_if_the_command_is_killed(local: None) -> None:
    command = [sys.executable, "-m", "rashomon", "up", "--cluster", "local", "--replicas", "1"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as up:
        wait_for(lambda: any(record.children for record in records()), 100)
        (record,) = records()
        up.kill()
    controller = record.owner or record.controller
    wait_for(lambda: not is_alive(controller) or any(other.owner is None for other in records()), 100)
    # On a very slow machine the start may have completed just before the kill. The fixture then removes the cluster.
    assert is_alive(controller) or (list(records()) == [] and not find_marked(f"RASHOMON_CLUSTER={record.name}"))


@pytest.mark.docker
def test_the_walk_in_containers_and_the_end_of_their_faults(monkeypatch: pytest.MonkeyPatch) -> None:
    def break_containers() -> ClusterRecord:
        rashomon("fault partition --shape clients --target n3 --block refuse")
        rashomon("fault pause --target n1")
        return controller_client.container_controller()

    def assert_healed(controller: ClusterRecord) -> None:
        wait_for(lambda: not is_alive(controller.controller), 100)
        assert states() == ["up"] * 5
        assert not controller.path.exists()
        address = rashomon("status --address n3").strip().removeprefix("http://")
        wait_for(lambda: ping(BuiltinReplicas("raft"), Link("client", "n3"), address, 5).outcome == "ok", 60)

    monkeypatch.chdir(ROOT)
    try:
        walk_through_readme(ROOT, " ".join([*compose.compose_command(), "--project-name", PROJECT, "up", "-d"]))
        with pytest.raises(requests.ConnectionError):  # the API is closed between commands
            requests.get(f"http://127.0.0.1:{API_PORT}/version", timeout=30)

        controller = break_containers()
        rashomon("fault kill --target n2")
        os.kill(controller.controller.pid, signal.SIGKILL)
        assert_healed(controller)

        controller = break_containers()
        with Engine() as engine:  # the first half of `docker compose up --force-recreate n3`
            engine.call("kill", n3 := engine.containers()["n3"])
            wait_for(lambda: not engine.container(n3.id).running)
            engine.remove_with_data(n3)
        wait_for(lambda: not is_alive(controller.controller), 100)
        compose.up(PROJECT, ["n3"], {})
        assert_healed(controller)

        rashomon("down")  # a run would reject the values that the walk has written
        subprocess.run([*compose.compose_command(), "--project-name", PROJECT, "up", "-d"], check=True)
        wait_for(lambda: states() == ["up"] * 5, 100)
        controller = break_containers()
        with make_cluster("docker", 3, BuiltinReplicas("raft")):
            assert_healed(controller)
            assert rashomon("fault kill", 3).startswith("a run is using the docker cluster")

        controller = break_containers()
        assert rashomon("down") == snapshot("removed 6 containers, their network and volumes\n")
        assert not is_alive(controller.controller)
        assert list(records()) == []
    finally:
        rashomon("down --cluster docker")
