"""Decides from measured CPU time and memory whether this machine has room for another cluster.

Only the load counts, so a cluster that waits for a timeout leaves room for others.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from rashomon.faults.parallel import periodically
from rashomon.harness.clusters.machine_usage import CpuPool, cpu_pools, free_memory

_SAMPLE_SECONDS = 0.25
_SAMPLES = 9
_START_SECONDS = 4.0
"""How long the clients of a new cluster work until the samples show its whole load."""
_BUSY_SHARE = 0.9
_MIN_CORES = 0.15
_MAX_CORES = 2.0
_MAX_SHARE = 0.25
"""A new cluster is assumed to need at most `_MAX_CORES`, and this share of all. The measurement includes other programs."""
_MIN_BYTES = 256 * 2**20
_MEMORY_MARGIN = 2


class UsageSample(NamedTuple):
    time: float
    pools: Mapping[Path, CpuPool]
    free_bytes: int


class Capacity:
    """The room for clusters on this machine. `limit` is the most that may run at once."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.formation_seconds = 0.0
        """How long a new cluster takes until its clients begin. Until then, the samples do not show its load."""
        self._lock = threading.Lock()
        self._samples: deque[UsageSample] = deque(maxlen=_SAMPLES)
        self._starts: deque[float] = deque(maxlen=limit)
        self._clusters = 0
        self._cluster_seconds = 0.0
        self._busy_seconds = 0.0
        self._free_bytes_when_idle = 0
        self._bytes_per_cluster = _MIN_BYTES

    @contextmanager
    def measuring(self) -> Iterator[None]:
        """Take samples in the background during the block."""

        def take_sample() -> None:
            self.add_sample(UsageSample(time.monotonic(), cpu_pools(), free_memory() or 0))

        take_sample()
        with periodically(take_sample, _SAMPLE_SECONDS, "capacity"):
            yield

    def add_sample(self, sample: UsageSample) -> None:
        with self._lock:
            if self._clusters:
                previous = self._samples[-1]
                forming = sum(start > sample.time for start in self._starts)
                self._cluster_seconds += max(0, self._clusters - forming) * (sample.time - previous.time)
                self._busy_seconds += min((pool.busy_seconds for pool in _used(previous, sample)), default=0)
                used_bytes = self._free_bytes_when_idle - sample.free_bytes
                self._bytes_per_cluster = max(self._bytes_per_cluster, used_bytes // self._clusters)
            else:
                self._free_bytes_when_idle = sample.free_bytes
            self._samples.append(sample)

    def add_cluster(self) -> None:
        with self._lock:
            self._clusters += 1
            self._starts.append(self._samples[-1].time + self.formation_seconds)

    def remove_cluster(self) -> None:
        with self._lock:
            self._clusters -= 1

    def has_room(self) -> bool:
        """Return whether another cluster may start now. There is always room for one."""
        with self._lock:
            if not self._clusters:
                return True
            first, last = self._samples[0], self._samples[-1]
            if self._clusters >= self.limit or not (seconds := last.time - first.time):
                return False
            ages = [max(0.0, last.time - start) for start in self._starts]
            unmeasured = 1 + sum(max(0.0, 1 - age / _START_SECONDS) for age in ages)
            pools = _used(first, last)
            has_cores = bool(pools) and all(self._has_cores(pool, seconds, unmeasured) for pool in pools)
            return has_cores and last.free_bytes >= unmeasured * _MEMORY_MARGIN * self._bytes_per_cluster

    def _has_cores(self, pool: CpuPool, seconds: float, clusters: float) -> bool:
        spare_cores = _BUSY_SHARE * pool.cores - pool.busy_seconds / seconds
        return spare_cores >= clusters * min(self._cores_per_cluster, _MAX_SHARE * pool.cores)

    def expected_clusters(self) -> float:
        """Estimate the average number of clusters, if there is always another run to start."""
        with self._lock:
            cores = min((pool.cores for pool in self._samples[-1].pools.values()), default=0)
            by_cores = _BUSY_SHARE * cores / self._cores_per_cluster - 0.5  # only whole clusters start
            by_memory = self._free_bytes_when_idle / self._bytes_per_cluster - 1
            return max(1.0, min(self.limit, by_cores, by_memory))

    @property
    def _cores_per_cluster(self) -> float:
        measured = self._busy_seconds / self._cluster_seconds if self._cluster_seconds else 1.0
        return min(max(measured, _MIN_CORES), _MAX_CORES)


def _used(first: UsageSample, last: UsageSample) -> list[CpuPool]:
    """Return each pool with the CPU time that was used between two samples."""
    return [
        CpuPool(pool.cores, pool.busy_seconds - first.pools[path].busy_seconds)
        for path, pool in last.pools.items()
        if path in first.pools
    ]
