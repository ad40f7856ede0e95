"""Monitors the replicas during a run: unexpected exits, statuses, and the times at which log lines were written.

`LinkPings` checks that the machine itself is responsive while clients wait for the cluster to recover.

`statuses.jsonl` has one sample per line::

    {"time": 1500000000, "replica": "n2", "state": "up", "role": "leader", "leader": "n2", "term": "3.2",
     "commit_index": 17, "log_index": 18}

`time` uses the history's clock. `state` is `up`, `down`, `paused`, or null if it could not be measured. The remaining
fields are null if the replica does not respond. If the membership can change, `member` says whether the leader lists
the replica as a member. If a replica reports when its role last changed, an extra sample with `"changed": true` records
that time.

`log-times.jsonl` records the size of a replica's log whenever the log has grown::

    {"time": 1500000000, "replica": "n2", "bytes": 4711}

Sampling the size lets replicas write directly to their log files, so timestamping never loses or delays a line.
Container logs have their own timestamps, which are converted to these samples after the run.
"""

from __future__ import annotations

import json
import logging
import math
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import cycle
from pathlib import Path
from typing import Any, Protocol

from rashomon.checking.checkers.run.liveness import DIED, observation
from rashomon.checking.history.events import harness_event
from rashomon.checking.history.faults import EXITED
from rashomon.faults.cluster import CLIENT, Cluster, ClusterError, Link, Ping
from rashomon.faults.parallel import in_parallel, results_by_item
from rashomon.faults.targets import latest_members
from rashomon.harness.clusters.hosts.host import LogTimes
from rashomon.harness.clusters.promotions import Promotions
from rashomon.harness.clusters.supervisor import Supervisor
from rashomon.harness.engine.runtime import History
from rashomon.harness.systems.death import Death
from rashomon.harness.workloads.client_process import Task, Wait

_log = logging.getLogger(__name__)

SAMPLE_SECONDS = 0.5
LOG_SECONDS = 0.05
PING_SECONDS = 0.2
_FIELDS = ("role", "leader", "term", "commit_index", "log_index")

Sample = dict[str, Any]


class RunCluster(Cluster, Protocol):
    """The interface that a run needs from a real or simulated cluster. It extends the interface that faults use."""

    @property
    def recognizes_repetitions(self) -> bool:
        """Whether the system deduplicates operations that are retried with the same request ID."""

    @property
    def functions_without_request_id(self) -> frozenset[str]:
        """The functions whose requests are known to carry no request ID."""

    @property
    def roles(self) -> tuple[str, ...]:
        """The roles that replicas may report. Empty if the roles are unknown."""

    @property
    def known_members(self) -> tuple[str, ...]:
        """The cached result of the last call to `members`. Querying all replicas before each operation would be too slow."""

    @property
    def serving_replicas(self) -> tuple[str, ...]:
        """The replicas to which clients can send operations."""

    @property
    def routers(self) -> tuple[str, ...]: ...

    @property
    def promotions(self) -> Promotions | None: ...

    @property
    def supervisor(self) -> Supervisor | None: ...

    @property
    def restart_seconds(self) -> float:
        """How much longer the healing of a fault may take because real replicas have to start."""

    def hint_for_stall(self) -> str: ...

    def deaths(self) -> list[Death]:
        """Return the replicas that have exited unexpectedly since the last call. Replicas stopped by `kill` are not
        included.
        """


class LoggingCluster(Protocol):
    def log_sizes(self) -> dict[str, int]: ...


class Leaders:
    """Tracks which replicas reported the leader role when they were last polled. `monitor_replicas` keeps it up to date."""

    def __init__(self, cluster: Cluster, observed: Callable[[], list[str]] = list) -> None:
        """Poll all replicas immediately, so that the leader is known before any client starts. If the system has no leader
        role, `observed` returns the leaders.
        """
        self._observed = observed
        self._role = cluster.leader_role
        self.known_followers: set[str] = set()
        """The replicas that have ever reported another role than the leader's."""
        self._set_roles(results_by_item(partial(role_of, cluster), cluster.replicas))

    def _set_roles(self, role_by_replica: Mapping[str, str | None]) -> None:
        self._roles = role_by_replica
        self.known_followers |= {name for name, role in role_by_replica.items() if role not in (None, self._role)}

    def __call__(self) -> list[str]:
        if self._role is None:
            return self._observed()
        return [replica for replica, role in self._roles.items() if role == self._role]

    def possible_hidden_leader(self) -> str | None:
        """If no leader is known, return a replica that did not report its role and so might be the leader.

        Returns None if no replica reported a role, because the whole cluster is then unresponsive.
        """
        unknown = [replica for replica, role in self._roles.items() if role is None]
        return unknown[0] if unknown and not self() and len(unknown) < len(self._roles) else None

    def update(self, samples: Iterable[Sample]) -> None:
        self._set_roles({sample["replica"]: sample["role"] for sample in samples})


def simultaneous_leaders(samples: Iterable[Sample]) -> list[str]:
    """Return the largest set of replicas that claimed to be leader at the same time.

    The result is empty unless there were several leaders in more than half of the samples. A sample counts only if at
    least two replicas have reported a role. Leaders that report a term are ignored, because the term shows which leader
    is current.
    """
    is_leader_by_replica: dict[str, bool] = {}
    together: Counter[tuple[str, ...]] = Counter()
    for sample in samples:
        replica = sample["replica"]
        is_leader_by_replica.pop(replica, None)
        if sample["role"] is not None:
            is_leader_by_replica[replica] = sample["leader"] == replica and sample["term"] is None
        if len(is_leader_by_replica) > 1:
            together[tuple(sorted(name for name, is_leader in is_leader_by_replica.items() if is_leader))] += 1
    several = {names: count for names, count in together.items() if len(names) > 1}
    return list(max(several, key=lambda names: len(names))) if 2 * sum(several.values()) > together.total() else []


def record_deaths(cluster: RunCluster, history: History, on_death: Callable[[], None] = lambda: None) -> None:
    for death in cluster.deaths():
        if death.by_fault:
            history.append(harness_event("note", death.sentence) | {EXITED: death.replica})
        else:
            history.append(observation(DIED, death.sentence, [death.replica], death.doubt))
            on_death()


def monitor_replicas(
    cluster: RunCluster,
    history: History,
    write: Callable[[Sequence[Sample]], object] | None,
    every_seconds: float = SAMPLE_SECONDS,
    leaders: Leaders | None = None,
    sends_requests: bool = True,
    on_death: Callable[[], None] = lambda: None,
) -> Task[None]:
    """Poll the replicas at the start, every `every_seconds`, and once more when the task is stopped.

    Unexpected exits are recorded in the history. Status samples are passed to `write` and to `leaders`, unless these
    are None. `leaders` is still updated after `write` has failed. Without `sends_requests`, samples have only the state.
    """
    stopping = False
    sampled_at: int | None = None
    members: Collection[str] | None = cluster.known_members if cluster.changes_members else None
    while True:
        with suppress(ClusterError):
            record_deaths(cluster, history, on_death)
        if write is not None or leaders is not None:
            try:
                began = history.now()
                sample_replica = partial(_samples, cluster, history, sampled_at, sends_requests)
                samples_by_replica = in_parallel(sample_replica, cluster.replicas)
                samples = [sample for samples in samples_by_replica for sample in samples]
                if members is not None:
                    members = latest_members(samples, cluster.leader_role) or members
                    for sample in samples:
                        del sample["members"]
                        sample["member"] = sample["replica"] in members
                if leaders is not None:
                    leaders.update(samples)
                if write is not None:
                    write(samples)
                sampled_at = began
            except OSError as error:  # the report will lack the roles, but the run continues
                if write is not None:
                    _log.warning("replica statuses are no longer recorded: %s", error)
                write = None
        if stopping:
            return
        stopping = yield Wait(every_seconds)


def sample_log_sizes(
    cluster: LoggingCluster, history: History, write: Callable[[Sequence[Sample]], object]
) -> Task[None]:
    """Pass the sizes of all logs that have grown to `write`: at the start, every `LOG_SECONDS`, and when the task is
    stopped.

    The task ends immediately if the cluster does not report log sizes.
    """
    known: dict[str, int] = {}
    stopping = False
    while True:
        now = history.now()
        sizes = cluster.log_sizes()
        if not sizes:
            return
        if longer := {replica: size for replica, size in sizes.items() if size != known.get(replica)}:
            known.update(longer)
            try:
                write([{"time": now, "replica": replica, "bytes": size} for replica, size in longer.items()])
            except OSError as error:  # the report will lack the times, but the run continues
                _log.warning("the times of log lines are not recorded any more: %s", error)
                return
        if stopping:
            return
        stopping = yield Wait(LOG_SECONDS)


def log_samples(times: LogTimes, history: History) -> Iterator[Sample]:
    """Convert the log timestamps that `Cluster.save_logs` returns into samples like those of `sample_log_sizes`."""
    began = time.time_ns() - history.now()
    for replica, lines in times.items():
        yield {
            "time": 0,
            "replica": replica,
            "bytes": max((size for written, size in lines if written < began), default=0),
        }
        yield from ({"time": at - began, "replica": replica, "bytes": size} for at, size in lines if at >= began)


class LinkPings:
    """Pings the clients' links, to distinguish an unresponsive system from an overloaded machine.

    The harness responds to these pings itself, without involving a replica. Each ping is timed from when it was due to
    start, so the measurement includes the scheduling delay of the harness's threads.

    A system that hangs while using all the machine's resources also slows the pings. The result is then inconclusive,
    because a correct system might also be too heavy for this machine.
    """

    def __init__(self, cluster: RunCluster, now: Callable[[], float], client_timeout_seconds: float) -> None:
        """Prepare the pings. `now` returns the time on the clock that `Wait` uses."""
        # In a cluster with proxies, `ping` needs the replica to respond. Such clusters provide `ping_without_replica`
        # instead.
        self._ping: Callable[[Link, float], Ping] = getattr(cluster, "ping_without_replica", cluster.ping)
        self._links = [Link(CLIENT, replica) for replica in cluster.replicas]
        self._now = now
        self._client_timeout_seconds = client_timeout_seconds
        self._due = now()
        """The time at which the current or next ping is due to start."""
        self._slowest_seconds = 0.0
        self._failed: Ping | None = None

    def run(self) -> Task[None]:
        """Ping the links in turn until the task is stopped."""
        for link in cycle(self._links):
            ping = self._ping(link, self._client_timeout_seconds)
            self._slowest_seconds = max(self.slowest_seconds, ping.seconds)
            if ping.outcome not in ("ok", "timeout"):
                self._failed = ping
            self._due = self._now() + PING_SECONDS
            if (yield Wait(PING_SECONDS)):
                self._due = math.inf
                return

    @property
    def slowest_seconds(self) -> float:
        """The duration of the slowest ping so far, including a ping that is still in progress."""
        return max(self._slowest_seconds, self._now() - self._due)

    def doubt(self) -> str | None:
        """Return a reason why clients might have received no responses even from a healthy system, or None."""
        if (seconds := self.slowest_seconds) >= self._client_timeout_seconds:
            return (
                f"a ping within the harness itself took {seconds:.1f} s, and the client timeout is "
                f"{self._client_timeout_seconds:g} s: use a less busy machine, or raise `clients.timeout_seconds`"
            )
        if self._failed is not None:
            return (
                f"a ping on the healed link {self._failed.link} failed ({self._failed.detail or self._failed.outcome})"
            )
        return None


def role_of(cluster: Cluster, replica: str) -> str | None:
    """Return the role that the replica reports, or None if it is not up or does not respond."""
    with suppress(ClusterError):
        if cluster.state(replica) == "up":
            return (cluster.status(replica) or {}).get("role")
    return None


def leaders_among(cluster: Cluster, replicas: Iterable[str]) -> list[str]:
    """Return the replicas that report the leader's role, if the system has one."""
    return [replica for replica in replicas if cluster.leader_role and role_of(cluster, replica) == cluster.leader_role]


def append_samples(path: Path, samples: Iterable[Sample]) -> None:
    with path.open("a", encoding="utf-8") as file:
        file.writelines(json.dumps(sample, separators=(",", ":")) + "\n" for sample in samples)


def _samples(
    cluster: Cluster, history: History, before: int | None, sends_request: bool, replica: str
) -> Iterable[Sample]:
    """Return a status sample of the replica. If its role has changed since the time `before`, add a sample for the time
    of the change.
    """
    now = history.now()
    state = None
    status = None
    with suppress(ClusterError):
        state = cluster.state(replica)
        status = cluster.status(replica) if state == "up" and sends_request else None
    known = status or {}
    fields = (*_FIELDS, "members") if cluster.changes_members else _FIELDS
    sample = {"time": now, "replica": replica, "state": state, **{name: known.get(name) for name in fields}}
    role_seconds = (known.get("host") or {}).get("role_seconds")
    if before is not None and role_seconds is not None:
        changed = history.now() - round(role_seconds * 1e9)
        if before < changed < now:
            return {**sample, "time": changed, "changed": True}, sample
    return (sample,)
