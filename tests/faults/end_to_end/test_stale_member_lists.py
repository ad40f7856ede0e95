"""A replica that is cut off has a stale member list. No change of members may rely on that list."""

from __future__ import annotations

import runpy
import shutil
import subprocess
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest

from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.node.protocol import SERVER, SPARE
from tests.support.ports import free_port
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

pytestmark = pytest.mark.long


def etcd_client(port: int, timeout: float) -> Any:
    client = runpy.run_path(str(BUILTIN_SYSTEMS_DIRECTORY / "etcd_client.py"))["Etcd"]()
    client.http = HTTPConnection("127.0.0.1", port, timeout=timeout)
    return closing(client)


@pytest.mark.skipif(not shutil.which("etcd"), reason="needs etcd: `sudo scripts/install-systems etcd`")
def test_etcd_confirms_a_change_only_with_a_majority(tmp_path: Path) -> None:
    with ExitStack() as stack:
        ports = [free_port() for _ in range(4)]
        urls = [f"http://127.0.0.1:{port}" for port in ports]
        processes = []
        for name, client_url, peer_url in (("a", urls[0], urls[2]), ("b", urls[1], urls[3])):
            command = ["etcd", "--name", name, "--data-dir", str(tmp_path / name)]
            command += ["--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url]
            command += ["--listen-client-urls", client_url, "--advertise-client-urls", client_url]
            command += ["--initial-cluster", f"a={urls[2]},b={urls[3]}"]
            processes.append(stack.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL)))
            stack.callback(processes[-1].kill)
        # According to the member list, both changes have happened already.
        changes = [("join", "127.0.0.1"), ("leave", "n9")]

        def confirms_both() -> bool:
            with etcd_client(ports[0], 5) as client, suppress(OSError, RuntimeError):
                return all(getattr(client, f)(name) is None for f, name in changes)
            return False

        wait_for(confirms_both)
        processes[1].kill()
        processes[1].wait()
        with etcd_client(ports[0], 30) as client:
            assert client.members() == ["127.0.0.1"]
        for f, name in changes:
            with etcd_client(ports[0], 0.3) as client, pytest.raises((TimeoutError, RuntimeError)):
                getattr(client, f)(name)


CLIENT = """
from pathlib import Path

JOINED = Path(__file__).with_name("joined")


class Client:
    '''n1 behaves like a former leader that is cut off: it changes nothing, and reports the members of the past.'''

    def connect(self, host, timeout):
        self.host = host

    def read(self, key):
        return None

    def write(self, key, value):
        raise TimeoutError

    def role(self):
        return "leader" if self.host == "n1" else "follower"

    def members(self):
        return ["n1", "n2", "n3", *(["n4"] if JOINED.exists() and self.host != "n1" else [])]

    def join(self, name):
        if self.host == "n1":
            raise TimeoutError
        JOINED.touch()

    def leave(self, name):
        JOINED.unlink(missing_ok=True)
"""
DESCRIPTION = """
client: client.py:Client
leader_role: leader
run: echo $MEMBERS > $HERE/$ME.tmp; mv $HERE/$ME.tmp $HERE/$ME.members; exec sleep 999
"""


@pytest.mark.usefixtures("real_files")
def test_a_newcomer_is_started_with_the_members_that_the_confirming_replica_knows(tmp_path: Path) -> None:
    require_networks()
    (tmp_path / "client.py").write_text(CLIENT)
    (tmp_path / "members.yaml").write_text(DESCRIPTION)
    system = make_system(str(tmp_path / "members.yaml"), {})
    system.parts = {"n1": SERVER, "n2": SERVER, "n3": SERVER, "n4": SPARE}
    with make_cluster("local", 4, system) as cluster:
        assert cluster.change_members("join", "n4", 30).outcome == "confirmed"
        wait_for((tmp_path / "n4.members").exists)
    assert (tmp_path / "n4.members").read_text() == "n1 n2 n3 n4\n"
