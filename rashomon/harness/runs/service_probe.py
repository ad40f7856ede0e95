"""Finds out how much a cluster of an external system serves. Open ports do not show that it has a leader or replicates.

The probe writes until a replica acknowledges, and then reads at each replica until it has the write or seems unlikely to get
it. Every write has its own key, which no workload uses.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from rashomon.checking.history.new_responses import PresumedOutcome
from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.operations import TRANSACTION
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.engine.opening import is_permanent
from rashomon.harness.engine.runtime import TaskRuntime
from rashomon.harness.runs.client_probes import REPLICATION_TIMEOUT_SECONDS
from rashomon.harness.systems.executables.clients import PROBE_KEY
from rashomon.harness.workloads.client_process import Send, Task, Wait
from rashomon.harness.workloads.observed_roles import ObservedRoles
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

REPLICATION_SECONDS = 10.0


class ServiceLevel(NamedTuple):
    """How much a cluster serves. Replicas are only counted, because they may change their roles."""

    takes_writes: bool
    readers: int
    copies: int
    """The replicas that return a value which was just written."""

    def covers(self, other: ServiceLevel) -> bool:
        return all(own >= needed for own, needed in zip(self, other, strict=True))


def serving_members(cluster: RealCluster) -> list[str]:
    return [replica for replica in cluster.serving_replicas if replica in cluster.known_members]


class ServiceProbe:
    def __init__(
        self, cluster: RealCluster, runtime: TaskRuntime, f: str, timeout_seconds: float, first_value: int
    ) -> None:
        """`f` is the function that stores a value, or `read` if the store has to stay empty."""
        self._cluster = cluster
        self._runtime = runtime
        self._f = f
        self._timeout_seconds = timeout_seconds
        self._values = itertools.count(first_value)
        self.roles = ObservedRoles(serving_members(cluster), runtime.now)
        self._hopeful: set[str] = set()
        """The replicas whose errors may end by themselves."""
        self._key = ""
        """The key of the first success."""
        self.written_keys: list[str] = []
        """That key of every successful `await_write`."""
        self.holders: set[str] = set()
        self.last_read_by_replica: dict[str, Outcome] = {}
        self.error_by_replica: dict[str, str] = {}
        """The error of each replica whose latest request has failed."""

    @property
    def service(self) -> ServiceLevel:
        """The result of the latest `await_write` and `await_copies`."""
        readers = sum(read.type == "ok" for read in self.last_read_by_replica.values())
        return ServiceLevel(bool(self._key), readers, len(self.holders))

    def await_write(self, replicas: Sequence[str], seconds: float) -> bool:
        """Return whether one of the replicas takes a write in time. The wait also ends if one of them exits."""
        self._key = ""
        self.holders.clear()
        self.last_read_by_replica.clear()
        self._hopeful = set(replicas)
        self._on_each(replicas, self._await_success, seconds)
        self.written_keys += [self._key] if self._key else []
        return bool(self._key)

    def finds_any(self, keys: Sequence[str], seconds: float) -> bool | None:
        """Return whether a replica returns one of these keys in time, or None if that cannot be read."""
        reads: list[Outcome] = []

        def read_until_found(replica: str) -> Task[None]:
            for pause_seconds in _pauses():
                for key in keys:
                    reads.append((yield from self.send(replica, "read", key)))
                if any(map(_has_value, reads)) or (yield Wait(pause_seconds)):
                    return

        if keys and self._f != "enqueue":
            self._on_each(serving_members(self._cluster), read_until_found, seconds)
        return any(map(_has_value, reads)) if any(read.type == "ok" for read in reads) else None

    def await_copies(self, seconds: float, expected: int | None, age_seconds: float) -> None:
        """Wait until the replicas return the write. `age_seconds` is the time since the start of the cluster.

        If the number of copies is `expected`, no other sign ends the wait.
        """
        began = self._runtime.now()

        def is_futile(replica: str, read: Outcome) -> bool:
            if self._cluster.state(replica) == "down":
                return True
            if expected is not None:  # n1 and n2 have the write, and the arbiter n3 never will
                return len(self.holders) >= expected
            waited = self._runtime.now() - began
            # n1 acknowledges the write 12 s after the start, and n2 fails reads for another 4 s while it joins. A replica
            # that never serves reads looks the same, so it gets half the time that the cluster has needed so far.
            if read.type != "ok":
                return waited >= age_seconds / 2
            # n1 and n2 both acknowledge writes, and n2 reads null for n1's key: they may be separate stores. In contrast, a
            # follower that rejects writes and reads null is only behind, and gets the full time.
            return self.roles.serves(replica, True) and waited >= REPLICATION_TIMEOUT_SECONDS

        self._on_each(serving_members(self._cluster), lambda replica: self._await_copy(replica, is_futile), seconds)

    def write(self, replica: str) -> Task[str]:
        """Send one write. Return its key if it has succeeded, and otherwise an empty string."""
        value = next(self._values)
        key = f"{PROBE_KEY}-{value}"  # a key may be writable only once
        outcome = yield from self.send(replica, self._f, key, None if self._f == "read" else value)
        if isinstance(outcome, PresumedOutcome):  # a new response may be a refusal
            return key if self._f == "enqueue" or _has_value((yield from self.send(replica, "read", key))) else ""
        if outcome.type != "ok" and is_permanent(OperationError.parse(outcome.error or "")):
            self._hopeful.discard(replica)
        return key if outcome.type == "ok" else ""

    def send(self, replica: str, f: str, key: str = PROBE_KEY, value: int | None = None) -> Task[Outcome]:
        is_transaction = self._f == TRANSACTION
        operation = Operation(f=f, key=key, value=value)
        if is_transaction:
            operation = Operation(f=TRANSACTION, key="", value=[["r" if f == "read" else "w", key, value]])
        outcome: Outcome = yield Send(replica, "formation", next(self._values), operation)
        self.roles.record(replica, f != "read", outcome)
        if outcome.type != "ok":
            self.error_by_replica[replica] = outcome.error or ""
            return outcome
        self.error_by_replica.pop(replica, None)
        return Outcome.ok(outcome.result[0][2]) if is_transaction else outcome

    def _on_each(self, replicas: Sequence[str], task: Callable[[str], Task[None]], seconds: float) -> None:
        tasks = self._runtime.tasks()
        for replica in replicas:
            tasks.start(f"formation {replica}", task(replica))
        tasks.join(seconds)
        tasks.stop()
        tasks.join(2 * self._timeout_seconds)

    def _await_success(self, replica: str) -> Task[None]:
        for pause_seconds in _pauses():
            key = yield from self.write(replica)
            self._key = self._key or key
            if self._cluster.state(replica) == "down":
                self._hopeful.clear()
            if self._key or not self._hopeful or (yield Wait(pause_seconds)):
                return

    def _await_copy(self, replica: str, is_futile: Callable[[str, Outcome], bool]) -> Task[None]:
        for pause_seconds in _pauses():
            if self._f == "enqueue":  # a read would remove the value, so each replica has to take a write instead
                is_ok = yield from self.write(replica)
                read = Outcome.ok(True) if is_ok else Outcome.fail("")
            else:
                read = yield from self.send(replica, "read", self._key)
            self.last_read_by_replica[replica] = read
            if _has_value(read):
                self.holders.add(replica)
                if replica in self._hopeful and not self.roles.serves(replica, True):  # it may have joined since
                    yield from self.write(replica)
                return
            if is_futile(replica, read) or (yield Wait(pause_seconds)):
                return


def _has_value(read: Outcome) -> bool:
    return read.type == "ok" and bool(read.result)


def _pauses() -> Iterator[float]:
    return itertools.chain((0.01, 0.02, 0.05, 0.1, 0.1), itertools.repeat(0.2))
