"""Measures the start, the restart and the failover of a running cluster, for the key `measured` of a description.

The client is the one that runs use. A cluster has returned when it serves as much as before, with or without its data.
A failover is timed after a pause, because a killed leader may be missed sooner than a silent one.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence
from functools import partial

from rashomon.checking.history.operations import TRANSACTION
from rashomon.common.text import shorten
from rashomon.faults.cluster import CLIENT, ClusterError, Link
from rashomon.faults.parallel import in_parallel
from rashomon.faults.restarts import MAX_STOP_SECONDS, Shutdown
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.networks.namespaces import Namespaces
from rashomon.harness.engine.monitor import leaders_among
from rashomon.harness.engine.runtime import ThreadRuntime, drive
from rashomon.harness.runs.service_probe import REPLICATION_SECONDS, ServiceLevel, ServiceProbe, serving_members
from rashomon.harness.systems.death import first_error_of, last_line
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.measured import FAILOVER_LIMIT_SECONDS, Measurable, Measured
from rashomon.harness.systems.start_lines.lines import constant_words
from rashomon.harness.systems.system import HARNESS, System
from rashomon.harness.workloads.client_process import Task, Wait
from rashomon.secrets.redact import redact

_TIMEOUT_SECONDS = 3.0
_PAUSE_SECONDS = 0.2
_ROUND_SECONDS = 1.0
_SLOW_FACTOR = 4
"""How many times longer a restart waits for a replica that does not listen yet."""
_QUIET_SECONDS = 3.0
"""How long the links are watched for a sign that a failover is possible, both before the pause and after it."""
_MAX_JOIN_SECONDS = 20.0
_MAX_ERROR_CHARACTERS = 300
_FIRST_VALUE = 4_713_001


class NotServing(Exception):
    def __init__(self, error: str, exits: bool) -> None:
        self.error = shorten(" ".join(redact(error).split()), _MAX_ERROR_CHARACTERS) or "no error message"
        self.exits = exits


def write_function(system: System) -> str | None:
    """Return the function with which a system is measured, or None if its client cannot store a value under a new key."""
    methods = (system.methods or ("write",)) if isinstance(system, Measurable) else ()
    return next((f for f in ("write", "append", "add", "enqueue", TRANSACTION) if f in methods), None)


class Measurement:
    """The measurements on one cluster, which has begun its run. Call `form` first."""

    def __init__(
        self,
        cluster: RealCluster,
        description: Description,
        begin: Callable[[str], None],
        interrupt: threading.Event | None = None,
    ) -> None:
        """`begin` is called with a description of each wait."""
        self.cluster = cluster
        self._begin = begin
        self.result = Measured(start_seconds=0)
        self.healthy = ServiceLevel(False, 0, 0)
        self.shutdowns: list[Shutdown] = []
        self._description = description
        self._write = write_function(cluster.system) or "write"
        self._runtime = ThreadRuntime(interrupt or threading.Event(), partial(cluster.connect, _TIMEOUT_SECONDS))
        self.probe = ServiceProbe(cluster, self._runtime, self._write, _TIMEOUT_SECONDS, _FIRST_VALUE)
        self._formed_at = 0.0
        self._responding = 0
        self._may_fail_over = False

    @property
    def write_error(self) -> str:
        return "" if self.healthy.takes_writes else redact(self._error_of(self.cluster.replicas)).strip()

    def form(self, start_seconds: float, copies: int | None = None) -> None:
        """Find out how much the cluster serves. Its start has taken `start_seconds` so far, and `copies` may be known."""
        self._begin("the cluster has started, but does not serve yet")
        began = time.monotonic()
        members = serving_members(self.cluster)
        if self.probe.await_write(members, self.cluster.ready_seconds):
            start_seconds += time.monotonic() - began
            self.probe.await_copies(REPLICATION_SECONDS, copies, start_seconds)
        self.healthy = self.probe.service
        self._responding = self._count_responding()
        self._formed_at = time.monotonic()
        self._may_fail_over = len(self.cluster.replicas) > 1 and not self._is_plain_sql and self._has_heartbeats()
        self._store(start_seconds=start_seconds)
        if self.healthy.takes_writes and self.healthy.copies < len(members):
            self._store(copies=self.healthy.copies)

    def _store(self, **values: float) -> None:
        self.result = self.result.model_copy(update={key: round(value, 1) for key, value in values.items()})

    # Restarts

    def restart(self, replicas: Sequence[str], is_clean: bool, must_replicate: bool = False) -> None:
        """Stop or kill replicas, start them again, and wait until the cluster has returned. Raises `NotServing`."""
        cluster = self.cluster
        self._begin(f"restarting {', '.join(replicas)} after a {'clean stop' if is_clean else 'kill'}")
        if is_clean:
            self.shutdowns += filter(None, in_parallel(self._stop_with_client, replicas))
        in_parallel(cluster.kill, replicas)
        log_sizes = cluster.log_sizes()
        began = time.monotonic()
        try:
            cluster.change_together(cluster.restart, replicas)
        except ClusterError as error:
            logged = self._logged_error(error.replica or replicas[0], log_sizes)
            raise NotServing(logged or str(error), exits=True) from None
        self.await_service(self.healthy if must_replicate else self.healthy._replace(copies=0), replicas, log_sizes)
        self._store(restart_seconds=max(time.monotonic() - began, self.result.restart_seconds or 0.0))

    def _stop_with_client(self, replica: str) -> Shutdown | None:
        """Stop a replica while a client keeps reading on one connection, as in a run. A server may wait for its clients."""
        has_read = threading.Event()

        def keep_reading() -> Task[None]:
            while True:
                yield from self.probe.send(replica, "read")
                has_read.set()
                if (yield Wait(_PAUSE_SECONDS)):
                    return

        tasks = self._runtime.tasks()
        if replica in self.cluster.serving_replicas and self._write != "enqueue":
            tasks.start("reader", keep_reading())
            has_read.wait(2 * _TIMEOUT_SECONDS)
        try:
            return self.cluster.stop(replica, self.cluster.stop_settings(replica)[0] or "SIGTERM", MAX_STOP_SECONDS)
        finally:
            tasks.stop()

    def await_service(
        self, required: ServiceLevel, started: Sequence[str] = (), log_sizes: dict[str, int] | None = None
    ) -> None:
        """Wait until the cluster serves as `required`, after some replicas were `started`. Raises `NotServing`."""
        cluster = self.cluster
        began = time.monotonic()
        seconds = max(cluster.ready_seconds, FAILOVER_LIMIT_SECONDS if self._may_fail_over else 0.0)  # for an election
        deadline = began + seconds
        while not self._serves(required):
            for replica in cluster.replicas:
                if cluster.state(replica) == "down":
                    raise NotServing(self._logged_error(replica, log_sizes or {}), exits=True)
            if time.monotonic() > deadline or self._runtime.interrupted:
                raise NotServing(self._error_of([*started, *cluster.replicas]), exits=False)
            if not all(map(cluster.host.listening_ports, started)):
                deadline = min(time.monotonic() + seconds, began + _SLOW_FACTOR * seconds)
            time.sleep(_PAUSE_SECONDS)

    def _serves(self, required: ServiceLevel) -> bool:
        if required.takes_writes and self.probe.await_write(serving_members(self.cluster), _ROUND_SECONDS):
            self.probe.await_copies(_ROUND_SECONDS, required.copies, 0.0)
        return self.probe.service.covers(required) and self._count_responding() >= self._responding

    def _count_responding(self) -> int:
        return sum(status is not None for status in in_parallel(self.cluster.status, self.cluster.replicas))

    def _error_of(self, replicas: Sequence[str]) -> str:
        return next(filter(None, map(self.probe.error_by_replica.get, replicas)), "")

    def _logged_error(self, replica: str, log_sizes: dict[str, int]) -> str:
        """Return the error of the latest start. One that an earlier start has logged too may be harmless."""
        if replica not in log_sizes:
            log = self.cluster.host.end_of_log(replica)
            return first_error_of(log) or last_line(log)
        content = self.cluster.host.log_file(replica).read_bytes()
        size = log_sizes[replica]
        earlier, log = (redact(part.decode("utf-8", "replace")) for part in (content[:size], content[size:]))
        usual = set(map(constant_words, earlier.splitlines()))
        new = "\n".join(line for line in log.splitlines() if constant_words(line) not in usual)
        return first_error_of(new) or last_line(new) or first_error_of(log) or last_line(log)

    # The failover

    def fail_over(self) -> str:
        """Pause the leader until another replica takes a write. Return the leader, which is still paused, or an empty string.

        If the leader is unknown, each replica is paused in turn. The first whose pause interrupts the writes is the leader.
        """
        cluster = self.cluster
        members = serving_members(cluster)
        candidates = [name for name in cluster.known_members if name not in cluster.routers and members != [name]]
        if not (self.healthy.takes_writes and candidates):
            return ""
        # A store that starts slowly may give new members their votes only after some time.
        if self._may_fail_over and (start_seconds := self.result.start_seconds) > _QUIET_SECONDS:
            self._begin("the new cluster gets time to settle before its leader is paused")
            self._wait(self._formed_at + min(start_seconds, _MAX_JOIN_SECONDS) - time.monotonic())
        began = time.monotonic()
        writers = [replica for replica, key in zip(members, self._write_once(members), strict=True) if key]
        usual_seconds = time.monotonic() - began
        leaders = leaders_among(cluster, candidates)
        leaders = leaders or [writer for writer in writers if writers == [writer] and writer in candidates]
        for victim in leaders[:1] or candidates:
            self._begin(f"{victim} was paused, and no other replica has taken a write yet")
            cluster.pause(victim)
            if self._time_failover(victim, usual_seconds, is_leader=len(leaders) == 1):
                return victim
            cluster.resume(victim)
            self.probe.await_write([victim] if victim in writers else members, _TIMEOUT_SECONDS)
        return ""

    def _time_failover(self, victim: str, usual_seconds: float, is_leader: bool) -> bool:
        """Store how long a paused replica interrupts the writes. Return False if it does not, and may be no leader.

        The writes overlap, because one that is forwarded to the paused replica only ends with its timeout.
        """
        began = time.monotonic()
        successes: list[tuple[float, int]] = []
        """The seconds after the pause, and the round, of each successful write."""

        def write(replica: str, round: int) -> Task[None]:
            if (yield from self.probe.write(replica)):
                successes.append((time.monotonic() - began, round))

        self._used_links()
        slow_seconds = 0.0 if self._is_plain_sql else 1.5 * self.result.start_seconds
        stored = self._description.measured
        stored_seconds = (stored and stored.failover_seconds) or 0.0
        tasks = self._runtime.tasks()
        rounds = 0
        while not (successes or self._runtime.interrupted):
            self._may_fail_over |= any(victim not in link for link in self._used_links())
            limit = max(FAILOVER_LIMIT_SECONDS if self._may_fail_over else _QUIET_SECONDS, slow_seconds)
            limit = max(_QUIET_SECONDS if self._description.promote else limit, 1.5 * stored_seconds)
            if (seconds := time.monotonic() - began) >= limit:
                self._store(no_failover_within_seconds=round(limit))
                return True
            for replica in (replica for replica in serving_members(self.cluster) if replica != victim):
                tasks.start("failover", write(replica, rounds))
            rounds += 1
            self._wait(max(_PAUSE_SECONDS, min(usual_seconds, _ROUND_SECONDS), seconds / 30), lambda: bool(successes))
        seconds, round_of_success = min(successes, default=(0.0, 0))
        if is_failover := is_leader or round_of_success > 0 or seconds > usual_seconds + _ROUND_SECONDS:
            self._store(failover_seconds=seconds)
        return is_failover

    @property
    def _is_plain_sql(self) -> bool:
        """Whether all replicas are SQL servers. A standby does not promote itself just because it talks to the primary."""
        cluster = self.cluster
        has_others = cluster.services.may_be_application or any(line.shared_ports for line in self._description.start)
        return bool(self._description.sql) and cluster.serving_replicas == cluster.replicas and not has_others

    def _has_heartbeats(self) -> bool:
        """Return whether the replicas talk while no client does, so that they could notice a silent leader."""
        self._wait(2 * _PAUSE_SECONDS)  # the latest write is still being replicated
        self._used_links()
        return self._wait(_QUIET_SECONDS, lambda: bool(self._used_links()))

    def _used_links(self) -> list[Link]:
        """Return the links between servers that have carried a packet since the previous call."""
        network = self.cluster.network
        links = network.wire.take_used_links() if isinstance(network, Namespaces) else []
        return [link for link in links if {CLIENT, HARNESS}.isdisjoint(link)]

    def _write_once(self, replicas: Sequence[str]) -> list[str]:
        stopped = threading.Event()
        return in_parallel(lambda name: drive(self.probe.write(name), self._runtime.connect, stopped), replicas)

    def _wait(self, seconds: float, until: Callable[[], bool] = lambda: False) -> bool:
        return wait_until(lambda: until() or self._runtime.interrupted, seconds, _PAUSE_SECONDS / 4)
