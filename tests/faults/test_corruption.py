"""The targets of `corrupt`, the fate of a replica that exits, and the runs that reject disk faults."""

from __future__ import annotations

import random
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from rashomon.common.fault_catalog import fault_problem, make_fault
from rashomon.faults.cluster import ClusterError, WipeResult
from rashomon.faults.fault import RunContext
from rashomon.harness.clusters.disks.local import LocalDisks
from rashomon.harness.systems.death import Death
from tests.support.fake_cluster import FakeCluster


class ClusterWithFiles(FakeCluster):
    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.real_disks = LocalDisks()
        for replica in self.replicas:
            (directory / replica).mkdir()
            (directory / replica / "log").write_text("data" * 50)
            self.real_disks.before_start(replica, directory / replica)

    def restart(self, replica: str) -> None:
        if not self.real_disks.is_left_out(replica):
            super().restart(replica)

    def wipe(self, replica: str, unnoticed: bool = False) -> WipeResult:
        self.real_disks.after_erasing(replica)
        return super().wipe(replica)


@pytest.mark.slow
def test_repeated_injections_damage_only_a_minority(tmp_path: Path) -> None:
    context, fault = ClusterWithFiles(tmp_path).context(), make_fault("corrupt", {})
    for number in range(8):
        injection = fault.inject(context, number, random.Random(number))
        assert fault.verify(context, injection).effective
        fault.heal(context, injection)
    assert sum(log.read_bytes() != b"data" * 50 for log in tmp_path.glob("*/log")) == 2


def test_a_pattern_without_a_match_says_that_the_replica_was_killed(tmp_path: Path) -> None:
    cluster, fault = ClusterWithFiles(tmp_path), make_fault("corrupt", {"target": "n2", "file": "*.wal"})
    with pytest.raises(ClusterError, match=r"n2 was killed, but no file of n2 was damaged: .* matches '\*\.wal'"):
        fault.inject(cluster.context(), 1, random.Random(1))
    assert cluster.states["n2"] == "down"


def test_the_note_on_a_damaged_replica_says_only_that_it_did_not_exit(tmp_path: Path) -> None:
    cluster = ClusterWithFiles(tmp_path)
    make_fault("corrupt", {"target": "n2"}).inject(cluster.context(), 1, random.Random(1))
    (note,) = cluster.real_disks.notes()
    assert note.startswith("n2 did not exit after `corrupt`;")


@pytest.mark.parametrize(("on_exit", "state"), [("leave-out", "down"), ("wipe", "up")])
@pytest.mark.parametrize("is_late", [False, True])
def test_a_replica_that_exits_is_left_out_or_wiped(tmp_path: Path, on_exit: str, state: str, is_late: bool) -> None:
    cluster, fault = ClusterWithFiles(tmp_path), make_fault("corrupt", {"target": "n2", "on_exit": on_exit})
    context = cluster.context()
    fault.heal(context, injection := fault.inject(context, 1, random.Random(1)))
    cluster.states["n2"] = "down"
    assert cluster.real_disks.after_exit(Death("n2", "wrong checksum")).by_fault
    assert not cluster.real_disks.after_exit(Death("n3", "a bug")).by_fault
    if not is_late:
        list(fault.finish_healing(context, injection))
        assert fault.verify_healed(context, injection).effective
        assert cluster.states["n2"] == state
    assert context.close() == []
    assert (cluster.states["n2"], cluster.actions.count("wipe n2")) == (state, on_exit == "wipe")


@pytest.mark.parametrize(
    ("fault", "facts", "advice"),
    [
        ("disk-slow", {"cluster": "docker"}, "use `cluster: local`"),
        ("disk-slow", {"why_no_disk_errors": lambda: "this is arm64"}, "this is arm64, or use the fault `corrupt`"),
        ("sync-fails", {"records_syncs": False}, "use `disk-full`"),
        ("corrupt", {"is_attached": True}, "only the links to clients"),
        ("corrupt", {"cluster": "simulated"}, "use `cluster: local`, or `wipe`"),
    ],
)
def test_an_unsupported_run_gets_advice_for_its_system(fault: str, facts: dict[str, Any], advice: str) -> None:
    run = RunContext("local", ("n1", "n2", "n3"), "store", None, can_be_simulated=False)
    assert fault_problem(fault, {}, run) is None
    assert advice in str(fault_problem(fault, {}, replace(run, **facts)))
