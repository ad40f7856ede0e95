"""How many clusters a machine gets, and how its limits are read."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.harness.clusters.machine_usage import CpuPool, cpu_pools, free_memory
from rashomon.search.capacity import Capacity, UsageSample

GIB = 2**30


def most_clusters(cores, cluster_cores, quota=None, other_cores=0, memory=64, cluster_memory=0.1, limit=100):
    """Run one cluster for ten seconds, and then start clusters for a minute whenever there is room."""
    capacity = Capacity(limit)
    clusters = 0
    own_seconds = 0
    for tick in range(280):
        seconds = tick / 4
        own_seconds += clusters * cluster_cores / 4
        pools = {Path("/"): CpuPool(cores, own_seconds + other_cores * seconds)}
        if quota:
            pools[Path("/group")] = CpuPool(quota, own_seconds)
        capacity.add_sample(UsageSample(seconds, pools, int((memory - clusters * cluster_memory) * GIB)))
        while (seconds > 10 or not clusters) and capacity.has_room():
            capacity.add_cluster()
            clusters += 1
    return clusters


@pytest.mark.parametrize(
    ("machine", "clusters"),
    [
        ({"cores": 2, "cluster_cores": 0.5}, 3),
        ({"cores": 2, "cluster_cores": 1.5}, 1),
        ({"cores": 32, "cluster_cores": 1}, 28),
        ({"cores": 32, "cluster_cores": 1, "limit": 4}, 4),
        ({"cores": 32, "cluster_cores": 0.5, "quota": 2}, 3),
        ({"cores": 2, "cluster_cores": 0.2, "other_cores": 1.7}, 1),
        ({"cores": 32, "cluster_cores": 0.5, "memory": 8, "cluster_memory": 2}, 3),
        ({"cores": 2, "cluster_cores": 0, "limit": 8}, 8),
    ],
)
def test_clusters_start_until_the_scarcest_resource_is_used(machine, clusters):
    assert most_clusters(**machine) == clusters


@pytest.mark.parametrize(("formation_seconds", "is_overloaded"), [(0, True), (20, False)])
def test_a_cluster_that_waits_for_its_election_is_not_taken_for_idle(formation_seconds, is_overloaded):
    """Each cluster waits for 20 s, and then needs a core. The first one runs alone for 50 s."""
    capacity = Capacity(8)
    capacity.formation_seconds = formation_seconds
    starts = []
    busy_seconds = 0
    for seconds in (tick / 4 for tick in range(400)):
        busy_seconds += sum(seconds >= start + 20 for start in starts) / 4
        capacity.add_sample(UsageSample(seconds, {Path("/"): CpuPool(4, busy_seconds)}, 64 * GIB))
        while (seconds > 50 or not starts) and capacity.has_room():
            capacity.add_cluster()
            starts.append(seconds)
    assert (len(starts) > 5) == is_overloaded


VERSION_2 = {
    "job/step/cpu.max": "max 100000",
    "job/step/memory.max": "max",
    "job/cpu.max": "150000 100000",
    "job/cpu.stat": "usage_usec 7000000\nuser_usec 1\n",
    "job/memory.max": "1000",
    "job/memory.current": "900",
    "job/memory.stat": "anon 1\ninactive_file 200\n",
}
VERSION_1 = {
    "cpu/cpu.cfs_quota_us": "150000",
    "cpu/cpu.cfs_period_us": "100000",
    "cpuacct/cpuacct.usage": "7000000000",
    "memory/memory.limit_in_bytes": "1000",
    "memory/memory.usage_in_bytes": "900",
    "memory/memory.stat": "total_inactive_file 200\n",
}


@pytest.mark.parametrize(
    ("groups", "files"), [("0::/job/step\n", VERSION_2), ("2:cpu,cpuacct:/docker/a\n1:memory:/docker/a\n", VERSION_1)]
)
def test_the_limits_of_a_container_are_read(tmp_path, groups, files):
    files = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in {**files, "proc/self/cgroup": groups, "proc/meminfo": "MemAvailable: 5 kB\n"}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert list(cpu_pools(tmp_path).values()) == [CpuPool(1.5, 7)]
    assert free_memory(tmp_path) == 300


def test_another_operating_system_has_no_measurements(tmp_path):
    assert (cpu_pools(tmp_path), free_memory(tmp_path)) == ({}, None)
