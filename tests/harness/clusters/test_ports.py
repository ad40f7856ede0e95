"""No two clusters get the same port, and the ports of a dead process become free again."""

from __future__ import annotations

import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters import ports
from rashomon.harness.clusters.ports import FIRST, LAST, PortLease
from tests.support.snapshots import message_matches

HOLD_THEN_WAIT = """
import sys
from rashomon.harness.clusters import ports
ports.FIRST = ports.LAST = int(sys.argv[1])
ports.BLOCK = int(sys.argv[2])
lease = ports.PortLease(10)
print(*lease.ports, flush=True)
sys.stdin.read()
"""
SMALL_BLOCK = 20


@pytest.fixture
def single_block(monkeypatch: pytest.MonkeyPatch) -> Iterator[int]:
    """Limit the range to a small block within a lease. Another test process could take an ordinary block once it is released."""
    outer = PortLease(1)
    monkeypatch.setattr(ports, "BLOCK", SMALL_BLOCK)
    monkeypatch.setattr(ports, "_blocks", lambda: outer.ports)
    yield outer.ports[0]
    outer.release()


@pytest.fixture
def holder(single_block: int) -> Iterator[subprocess.Popen[str]]:
    """Another process that holds the single block."""
    command = [sys.executable, "-c", HOLD_THEN_WAIT, str(single_block), str(SMALL_BLOCK)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield process
        process.kill()


def held_by(process: subprocess.Popen[str]) -> set[int]:
    assert process.stdout
    return {int(port) for port in process.stdout.readline().split()}


def test_a_lease_has_the_requested_number_of_distinct_ports_in_the_range() -> None:
    lease = PortLease(120)
    assert len(set(lease.ports)) == 120
    assert all(FIRST <= port <= LAST < 32768 for port in lease.ports)
    lease.release()


def test_two_leases_of_one_process_share_no_port() -> None:
    lease, other = PortLease(60), PortLease(60)
    assert not set(lease.ports) & set(other.ports)
    lease.release()
    other.release()


@pytest.mark.slow
def test_leases_of_two_processes_share_no_port(holder: subprocess.Popen[str], monkeypatch: pytest.MonkeyPatch) -> None:
    taken = held_by(holder)
    (start,) = ports._blocks()
    monkeypatch.setattr(ports, "_blocks", lambda: [start, start + SMALL_BLOCK])
    lease = PortLease(10)
    assert not set(lease.ports) & taken
    lease.release()


@pytest.mark.slow
def test_the_ports_of_a_process_that_was_killed_are_free_again(holder: subprocess.Popen[str]) -> None:
    assert held_by(holder)
    with pytest.raises(ClusterError):
        PortLease(10)
    holder.kill()
    holder.wait(10)
    lease = PortLease(10)
    lease.release()


@pytest.mark.usefixtures("single_block")
def test_released_ports_can_be_leased_again() -> None:
    lease = PortLease(5)
    lease.release()
    lease.release()
    again = PortLease(5)
    assert again.ports == lease.ports
    again.release()


@pytest.mark.usefixtures("single_block")
def test_a_port_in_use_is_skipped() -> None:
    lease = PortLease(1)
    wanted = lease.ports[0]
    lease.release()
    with socket.create_server(("127.0.0.1", wanted)):
        lease = PortLease(1)
        assert lease.ports[0] != wanted
        lease.release()


@pytest.mark.slow
@pytest.mark.usefixtures("single_block")
def test_too_many_ports_are_rejected_with_a_short_error_and_nothing_stays_locked() -> None:
    with pytest.raises(
        ClusterError,
        check=message_matches(snapshot(r"needs 50 free ports .* stop other clusters or use fewer replicas")),
    ):
        PortLease(50)
    lease = PortLease(1)
    lease.release()


@pytest.mark.slow
def test_a_holder_with_another_temporary_directory_counts_too(
    holder: subprocess.Popen[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert held_by(holder)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with pytest.raises(ClusterError):
        PortLease(1)
