"""Probes a user's client on an idle cluster, to find out which replicas it really contacts.

The following client bugs hide or fake disagreement between replicas. `rashomon check-client` cannot detect them,
because they are harmless with a single replica:

    a read queries every replica and returns the newest value      hides stale replicas
    a read is retried until it finds a value                       hides stale replicas
    the key contains the replica's name, as in `f"{host}/{key}"`   a value written through n1 is never visible through n2

The `client` checker reports the observations of these probes as notes, except that retried reads make the verdict `unknown`.
"""

from __future__ import annotations

import itertools
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import closing
from functools import partial
from operator import ne

from rashomon.checking.checkers.run.client_observations import contacted_replicas, found_apart, repeated_reads
from rashomon.checking.history.events import Event
from rashomon.faults.timing import read_until
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.systems.client import Connections, RequestId
from rashomon.harness.systems.executables.clients import PROBE_KEY
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

_WRITES = ("write", "append", "add", "enqueue")
_READS = ("read", "dequeue")
REPLICATION_TIMEOUT_SECONDS = 2.0
"""If a written value is not visible through another replica after this time, the probe assumes that it never will be."""
_OPERATIONS_PER_REPLICA = 12
"""How many operations are sent to each replica, to find out which replicas receive the client's requests."""
_MIN_REQUESTS = 3
"""A replica counts as contacted if it receives at least this many requests during a probe.

The limit is low enough to detect a client that rotates its requests among three replicas.
"""

_READS_PER_SAMPLE = 3
_RETRY_FACTOR = 3
"""A client is assumed to retry reads if a missing key costs this many times as many requests as an existing key.

Background traffic can make the estimate for an existing key too low, so that key counts as at least one request.
"""


def write_and_read_among(functions: Collection[str]) -> tuple[str, str] | None:
    """Return a function that stores a value under a key and a function that shows it, or None if one is missing."""
    write = next((f for f in _WRITES if f in functions), None)
    read = next((f for f in _READS if f in functions), None)
    return None if write is None or read is None else (write, read)


def probe_clients(cluster: RealCluster, functions: Collection[str], timeout_seconds: float) -> Iterator[Event]:
    """Send a few operations from the workload's `functions`, and yield a history event for each suspicious client
    behavior.

    Call this after all clients have stopped and all faults are healed. It writes only to keys that no workload uses.
    """
    pair = write_and_read_among(functions)
    if pair is None or len(cluster.replicas) < 2:
        return
    write, read = pair
    with closing(cluster.connect(timeout_seconds)) as connections:
        probe = _ClientProbe(cluster, connections, write, read)
        if contacted := probe.find_misdirected(read) or probe.find_misdirected(write):
            yield contacted_replicas(*contacted)
        yield from probe.compare_replicas()


class _ClientProbe:
    def __init__(self, cluster: RealCluster, connections: Connections, write: str, read: str) -> None:
        self._cluster = cluster
        self._connections = connections
        self._write, self._read = write, read
        self._numbers = itertools.count(1)
        self._replicas = [replica for replica in cluster.serving_replicas if self._send(read, replica).type == "ok"]
        """The replicas that respond. Probing an unresponsive replica would cost a full timeout for every operation."""

    def _send(self, f: str, replica: str, key: str = PROBE_KEY) -> Outcome:
        number = next(self._numbers)
        operation: Operation = {"f": f, "key": key, "value": number if f == self._write else None}
        return self._connections.send(replica, operation, RequestId("try", number))

    def find_misdirected(self, f: str) -> tuple[str, str, list[str]] | None:
        """Detect whether operations of type `f` reach replicas other than the one that they were addressed to.

        Returns `f`, the replica whose operations reach the most other replicas, and the replicas that were reached.
        Returns None if nothing is suspicious. Forwarding writes to the leader is harmless. Writes are therefore
        reported only if even the leader's writes reach other replicas, which suggests that the client replicates values
        itself.
        """
        contacted = {replica: self._contacted_replicas(f, replica) for replica in self._replicas}
        others = {replica: len({*names} - {replica}) for replica, names in contacted.items() if names}
        if not any(others.values()) or (f == self._write and not all(others.values())):
            return None
        replica = max(others, key=lambda name: others[name])
        return f, replica, contacted[replica]

    def _contacted_replicas(self, f: str, replica: str) -> list[str]:
        """Return the replicas that receive requests when operations are addressed to `replica`. Empty if this is unknown."""
        requests = self._requests(f, replica, PROBE_KEY, _OPERATIONS_PER_REPLICA)
        return [name for name, count in requests.items() if count >= _MIN_REQUESTS]

    def _requests(self, f: str, replica: str, key: str, times: int) -> Mapping[str, int]:
        """Send `times` operations, and estimate how many requests they caused at each replica. Empty if this is unknown."""
        if self._send(f, replica, key).type != "ok":  # warm up: the first operation may search for the leader
            return {}
        before = self._cluster.max_requests()
        began = time.monotonic()
        if before is None or any(self._send(f, replica, key).type != "ok" for _ in range(times)):
            return {}
        during = self._cluster.max_requests() or before
        seconds = time.monotonic() - began
        time.sleep(seconds)  # measure background traffic, such as heartbeats
        after = self._cluster.max_requests() or during
        return {name: during[name] - before[name] - 2 * (after[name] - during[name]) for name in before}

    def compare_replicas(self) -> Iterator[Event]:
        """Write through one replica and read through each other replica. Yield the first suspicious behavior, if there
        is any.
        """
        writer = next((replica for replica in self._replicas if self._send(self._write, replica).type == "ok"), "")
        for index, replica in enumerate(self._replicas):
            if writer in ("", replica):
                continue
            key = f"{PROBE_KEY}-{index}"  # use a new key, since a key may be writable only once
            empty_read = self._send(self._read, replica, key)
            without_value = sum(self._requests(self._read, replica, key, _READS_PER_SAMPLE).values())
            if empty_read.type != "ok" or self._send(self._write, writer, key).type != "ok":
                continue
            read = partial(self._send, self._read, replica, key)
            outcome = read_until(read, partial(ne, empty_read), REPLICATION_TIMEOUT_SECONDS)
            if outcome == empty_read and (self._read == "dequeue" or self._send(self._read, writer, key) != empty_read):
                yield found_apart(writer, replica, REPLICATION_TIMEOUT_SECONDS)
                return
            with_value = sum(self._requests(self._read, replica, key, _READS_PER_SAMPLE).values())
            if (
                self._read == "read"
                and with_value > 0
                and _RETRY_FACTOR * max(with_value, _READS_PER_SAMPLE) <= without_value
            ):
                yield repeated_reads(
                    self._read, round(without_value / _READS_PER_SAMPLE), round(with_value / _READS_PER_SAMPLE)
                )
                return
