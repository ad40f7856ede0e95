"""What only single operations show, between which nothing else happens: the replicas that a client of the user's own asks.

These mistakes feign or hide that replicas disagree, and with a single replica they do no harm:

    a read asks every replica, and returns the newest value        no replica seems to be late
    a read asks again until it finds something                     the same
    the key has the replica's name, as in `f"{host}/{key}"`        what is written through n1 is never found through n2

The checker `client` makes notes of what is found here.
"""

from __future__ import annotations

import itertools
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import closing

from rashomon.harness.checkers.client_observations import asked_replicas, found_apart, repeated_reads
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.history.events import Event
from rashomon.harness.systems.client import Connections, RequestId
from rashomon.harness.systems.programs.clients import PROBE_KEY
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

_WRITES = ("write", "append", "add", "enqueue")
_READS = ("read", "dequeue")
_SEEN_SECONDS = 2.0
"""A value that isn't found for so long through another replica is not on its way there."""
_PAUSE_SECONDS = 0.02
_TIMES = 12
"""How often an operation is sent to each replica, to see which ones it reaches."""
_LEAST_REQUESTS = 3
"""Of these operations, so many go to another replica even if they take three in turn."""

_FEW_TIMES = 3
_REPEATED = 3
"""A read that finds nothing may need some more requests, but not so many times as many."""


def try_clients(cluster: RealCluster, functions: Collection[str], timeout_seconds: float) -> Iterator[Event]:
    """Send a few operations with `functions` of the workload, and yield events for what is strange.

    To be called when all clients have stopped, and all faults are healed. Writes only to keys that no workload uses.
    """
    write = next((f for f in _WRITES if f in functions), None)
    read = next((f for f in _READS if f in functions), None)
    if write is None or read is None or len(cluster.replicas) < 2:
        return
    with closing(cluster.connect(timeout_seconds)) as connections:
        trial = _Trial(cluster, connections, write, read)
        if found := trial.find_asked(read) or trial.find_asked(write):
            yield asked_replicas(*found)
        yield from trial.compare_replicas()


class _Trial:
    def __init__(self, cluster: RealCluster, connections: Connections, write: str, read: str) -> None:
        self._cluster = cluster
        self._connections = connections
        self._write, self._read = write, read
        self._numbers = itertools.count(1)
        self._replicas = [replica for replica in cluster.replicas if self._send(read, replica).type == "ok"]
        """Those that answer: each of the others would cost the whole `timeout` every time."""

    def _send(self, f: str, replica: str, key: str = PROBE_KEY) -> Outcome:
        number = next(self._numbers)
        operation: Operation = {"f": f, "key": key, "value": number if f == self._write else None}
        return self._connections.send(replica, operation, RequestId("try", number))

    def find_asked(self, f: str) -> tuple[str, str, list[str]] | None:
        """Return the function, a replica, and the replicas that its operations were sent to; None if nothing is strange.

        Of several replicas, it is the one whose operations reach the most others. Many clients write to the leader only, which
        hides nothing; but those of a client that copies values itself also go from the leader to others.
        """
        asked = {replica: self._asked(f, replica) for replica in self._replicas}
        others = {replica: len({*names} - {replica}) for replica, names in asked.items() if names}
        if not any(others.values()) or (f == self._write and not all(others.values())):
            return None
        replica = max(others, key=lambda name: others[name])
        return f, replica, asked[replica]

    def _asked(self, f: str, replica: str) -> list[str]:
        """Return the replicas that get requests because of operations meant for `replica`; none if that isn't known."""
        requests = self._requests(f, replica, PROBE_KEY, _TIMES)
        return [name for name, count in requests.items() if count >= _LEAST_REQUESTS]

    def _requests(self, f: str, replica: str, key: str, times: int) -> Mapping[str, int]:
        """Return how many requests so many operations cause at each replica, at least; empty if that isn't known."""
        if self._send(f, replica, key).type != "ok":  # the first one may also look for the leader
            return {}
        before, began = self._cluster.most_requests(), time.monotonic()
        if before is None or any(self._send(f, replica, key).type != "ok" for _ in range(times)):
            return {}
        during, seconds = self._cluster.most_requests() or before, time.monotonic() - began
        time.sleep(seconds)  # libraries send something besides, such as heartbeats
        after = self._cluster.most_requests() or during
        return {name: during[name] - before[name] - 2 * (after[name] - during[name]) for name in before}

    def compare_replicas(self) -> Iterator[Event]:
        """Write through one replica, and read through the others, until something is strange."""
        writer = next((replica for replica in self._replicas if self._send(self._write, replica).type == "ok"), "")
        for number, replica in enumerate(self._replicas):
            if writer in ("", replica):
                continue
            key = f"{PROBE_KEY}-{number}"  # may be written only once
            nothing = self._send(self._read, replica, key)
            without = sum(self._requests(self._read, replica, key, _FEW_TIMES).values())
            if nothing.type != "ok" or self._send(self._write, writer, key).type != "ok":
                continue
            deadline = time.monotonic() + _SEEN_SECONDS
            while (found := self._send(self._read, replica, key)) == nothing and time.monotonic() < deadline:
                time.sleep(_PAUSE_SECONDS)
            if found == nothing and (self._read == "dequeue" or self._send(self._read, writer, key) != nothing):
                yield found_apart(writer, replica, _SEEN_SECONDS)
                return
            with_value = sum(self._requests(self._read, replica, key, _FEW_TIMES).values())
            if self._read == "read" and 0 < _REPEATED * with_value <= without:
                yield repeated_reads(self._read, round(without / _FEW_TIMES), round(with_value / _FEW_TIMES))
                return
