"""Reads how much CPU time and memory are free on Linux, within the limits of this process's control groups."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

_ROOT = Path("/")
_UNAVAILABLE = (OSError, ValueError, KeyError)  # a file contains `max` if there is no limit
_MEMORY_FILES = (
    ("memory.max", "memory.current", "inactive_file"),
    ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file"),
)
"""The names of the limit, the use and the reclaimable cache, in versions 2 and 1 of control groups."""


_OVERLOAD_PER_CPU = 3.0


class CpuPool(NamedTuple):
    """Cores that this process shares with others: those of the machine, or the quota of a control group."""

    cores: float
    busy_seconds: float
    """The CPU time that all processes have used since some fixed time."""


def cpu_pools(root: Path = _ROOT) -> dict[Path, CpuPool]:
    """Return each pool by the path that describes it. The result is empty on other operating systems."""
    pools = {}
    with suppress(*_UNAVAILABLE):
        pools[root] = _usable_cores((root / "proc/stat").read_text("ascii"))
    for group in _control_groups(root, "cpu"):
        with suppress(*_UNAVAILABLE):
            quota, period = map(int, (group / "cpu.max").read_bytes().split())
            pools[group] = CpuPool(quota / period, _counters(group / "cpu.stat")["usage_usec"] / 1e6)
        with suppress(*_UNAVAILABLE):
            cores = _number(group / "cpu.cfs_quota_us") / _number(group / "cpu.cfs_period_us")
            accounting = root / "sys/fs/cgroup/cpuacct" / group.relative_to(root / "sys/fs/cgroup/cpu")
            if cores > 0:
                pools[group] = CpuPool(cores, _number(accounting / "cpuacct.usage") / 1e9)
    return pools


def free_memory(root: Path = _ROOT) -> int | None:
    """Return the available memory in bytes, or None if it is unknown."""
    estimates = []
    with suppress(*_UNAVAILABLE):
        estimates.append(_counters(root / "proc/meminfo")["MemAvailable:"] * 1024)
    for group in _control_groups(root, "memory"):
        for limit, use, cache in _MEMORY_FILES:
            with suppress(*_UNAVAILABLE):
                unused = _number(group / limit) - _number(group / use)
                estimates.append(unused + _counters(group / "memory.stat").get(cache, 0))
    return min(estimates, default=None)


def _usable_cores(statistics: str) -> CpuPool:
    names = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    rows = [row for row in map(str.split, statistics.splitlines()) if row and row[0] in names]
    ticks = 0
    for row in rows:
        user, nice, system, _idle, _iowait, irq, softirq, steal = map(int, row[1:9])
        ticks += user + nice + system + irq + softirq + steal
    return CpuPool(len(rows), ticks / os.sysconf("SC_CLK_TCK"))


def _control_groups(root: Path, controller: str) -> Iterator[Path]:
    """Yield the directories of this process's groups and their ancestors. A container may see only the topmost."""
    with suppress(*_UNAVAILABLE):
        for line in (root / "proc/self/cgroup").read_text("utf-8").splitlines():
            _, controllers, name = line.split(":", 2)
            if controllers and controller not in controllers.split(","):
                continue
            mount = root / "sys/fs/cgroup" / (controller if controllers else "")
            group = Path(name.lstrip("/"))
            yield from (mount / directory for directory in (group, *group.parents))


def _number(file: Path) -> int:
    return int(file.read_bytes())


def _counters(file: Path) -> dict[str, int]:
    return {name: int(value) for name, value, *_ in map(str.split, file.read_text("ascii").splitlines())}


# Describes the load of this machine, so that a timeout on a slow machine is not blamed on a part of the cluster.


def is_overloaded() -> bool:
    """Return whether, during the last minute, several processes were waiting for each CPU."""
    return os.getloadavg()[0] > _OVERLOAD_PER_CPU * (os.cpu_count() or 1)


def describe_load() -> str:
    return f"load average {os.getloadavg()[0]:.1f}, CPUs: {os.cpu_count() or 1}"
