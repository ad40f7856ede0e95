"""Monitors the replicas during a run: which ones have died, their statuses, and when they wrote the lines of their logs.

`LinkPings` measures how quick the machine is while clients wait for the cluster to answer again.

`statuses.jsonl` has one sample a line::

    {"time": 1500000000, "replica": "n2", "state": "up", "role": "leader", "leader": "n2", "term": "3.2",
     "commit_index": 17, "log_index": 18}

If members can change, `member` says whether the replica is one, as the leader reports it.

A replica that tells since when it has its role gets one more sample, with `"changed": true`, for the time of the change.

`time` is on the clock of the history. `state` is `up`, `down`, `paused`, or null if it couldn't be measured; the other fields
are null for a replica that doesn't answer.

`log-times.jsonl` says how many bytes the log of a replica had at a time, whenever it had become longer::

    {"time": 1500000000, "replica": "n2", "bytes": 4711}

So replicas write into their logs directly, and no line is lost or delayed for its time. The lines of containers have times of
their own, from which these samples are made after the run.
"""

from __future__ import annotations

import json
import logging
import math
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import cycle
from pathlib import Path
from typing import Any, Protocol

from rashomon.faults.cluster import CLIENT, Cluster, ClusterError, Link, Ping
from rashomon.faults.parallel import in_parallel
from rashomon.faults.targets import latest_members
from rashomon.harness.checkers.liveness import DIED, observation
from rashomon.harness.clusters.hosts.host import LogTimes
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
    """The cluster of a run, real or simulated: everything that faults may use, and what else a run needs to know."""

    @property
    def recognizes_repetitions(self) -> bool:
        """Whether a replica executes an operation only once if it is sent again with the same id."""

    @property
    def roles(self) -> tuple[str, ...]:
        """The roles that replicas may report, if they are known."""

    @property
    def known_members(self) -> tuple[str, ...]:
        """What `members` returned last: asking all replicas before each operation would take too long."""

    def deaths(self) -> list[Death]:
        """Return the replicas that died on their own (not by `kill`) since the last call."""


class LoggingCluster(Protocol):
    def log_sizes(self) -> dict[str, int]: ...


class Leaders:
    """The replicas that lead, as they said when they were last asked. `monitor_replicas` keeps it up to date."""

    def __init__(self, cluster: Cluster) -> None:
        """Ask all replicas at once, so that no client begins before its leader is known."""
        self._role = cluster.leader_role
        self._roles = dict(zip(cluster.replicas, in_parallel(partial(role_of, cluster), cluster.replicas), strict=True))

    def __call__(self) -> list[str]:
        return [replica for replica, role in self._roles.items() if role == self._role is not None]

    def may_be_missed(self) -> str | None:
        """Return a replica that may lead though it didn't tell its role. If no replica told it, all of them hang."""
        unknown = [replica for replica, role in self._roles.items() if role is None]
        return unknown[0] if unknown and not self() and len(unknown) < len(self._roles) else None

    def update(self, samples: Iterable[Sample]) -> None:
        self._roles = {sample["replica"]: sample["role"] for sample in samples}


def leaders_at_once(samples: Iterable[Sample]) -> list[str]:
    """Return the replicas that said at once that they lead, if several did so in more than half of the samples.

    Samples count while two replicas or more tell their roles. A leader that tells a term is none here: with terms, everybody
    knows which of several leaders is the present one.
    """
    leads: dict[str, bool] = {}
    together: Counter[tuple[str, ...]] = Counter()
    for sample in samples:
        replica = sample["replica"]
        leads.pop(replica, None)
        if sample["role"] is not None:
            leads[replica] = sample["leader"] == replica and sample["term"] is None
        if len(leads) > 1:
            together[tuple(sorted(name for name, is_leader in leads.items() if is_leader))] += 1
    several = {names: count for names, count in together.items() if len(names) > 1}
    return list(max(several, key=lambda names: len(names))) if 2 * sum(several.values()) > together.total() else []


def monitor_replicas(
    cluster: RunCluster,
    history: History,
    write: Callable[[Sequence[Sample]], object] | None,
    every_seconds: float = SAMPLE_SECONDS,
    leaders: Leaders | None = None,
) -> Task[None]:
    """Record in the history which replicas have died, and give samples of all statuses to `write`, unless it is None.

    `leaders` gets the samples too, also when they can't be written any more.

    Does so at once, then every `every_seconds`, and once more when it is stopped.
    """
    stopping = False
    sampled_at: int | None = None
    members: Collection[str] | None = cluster.known_members if cluster.changes_members else None
    while True:
        with suppress(ClusterError):
            for death in cluster.deaths():
                if death.by_fault:
                    history.note(death.sentence)
                else:
                    history.append(observation(DIED, death.sentence, [death.replica], death.doubt))
        if write is not None or leaders is not None:
            try:
                began = history.now()
                found = in_parallel(partial(_samples, cluster, history, sampled_at), cluster.replicas)
                samples = [sample for samples in found for sample in samples]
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
            except OSError as error:  # the report will lack the roles, but the run goes on
                if write is not None:
                    _log.warning("no more samples of the replicas: %s", error)
                write = None
        if stopping:
            return
        stopping = yield Wait(every_seconds)


def time_logs(cluster: LoggingCluster, history: History, write: Callable[[Sequence[Sample]], object]) -> Task[None]:
    """Give the sizes of all logs that have become longer to `write`: now, every `LOG_SECONDS`, and when it is stopped.

    Ends at once if the cluster doesn't know them.
    """
    known: dict[str, int] = {}
    stopping = False
    while True:
        now, sizes = history.now(), cluster.log_sizes()
        if not sizes:
            return
        if longer := {replica: size for replica, size in sizes.items() if size != known.get(replica)}:
            known.update(longer)
            try:
                write([{"time": now, "replica": replica, "bytes": size} for replica, size in longer.items()])
            except OSError as error:  # the report will lack the times, but the run goes on
                _log.warning("the times of log lines are not recorded any more: %s", error)
                return
        if stopping:
            return
        stopping = yield Wait(LOG_SECONDS)


def log_samples(times: LogTimes, history: History) -> Iterator[Sample]:
    """Yield what `time_logs` would have written, from the times that `Cluster.save_logs` returned."""
    began = time.time_ns() - history.now()
    for replica, lines in times.items():
        yield {
            "time": 0,
            "replica": replica,
            "bytes": max((size for written, size in lines if written < began), default=0),
        }
        yield from ({"time": at - began, "replica": replica, "bytes": size} for at, size in lines if at >= began)


class LinkPings:
    """Pings the clients' links, to distinguish a system that hangs from a machine that is too slow for its clients.

    The harness answers these pings itself, so no replica has a part in them. Each counts from the moment at which it was due:
    so it also shows how late the threads of the harness wake up.

    A system that hangs because it uses up the whole machine makes the pings slow too. That proves nothing either: a system that
    works may just be too much for this machine.
    """

    def __init__(self, cluster: RunCluster, now: Callable[[], float], patience_seconds: float) -> None:
        """`now` is the clock of `Wait`, and `patience_seconds` how long a client waits for an answer."""
        # Over proxies, replicas answer the pings: clusters with proxies have another way.
        self._ping: Callable[[Link, float], Ping] = getattr(cluster, "ping_without_replica", cluster.ping)
        self._links = [Link(CLIENT, replica) for replica in cluster.replicas]
        self._now = now
        self._patience_seconds = patience_seconds
        self._due = now()
        """When the present or next ping was to begin."""
        self._slowest_seconds = 0.0
        self._failed: Ping | None = None

    def run(self) -> Task[None]:
        """Ping one link after the other, until it is stopped."""
        for link in cycle(self._links):
            ping = self._ping(link, self._patience_seconds)
            self._slowest_seconds = max(self.slowest_seconds, ping.seconds)
            if ping.outcome not in ("ok", "timeout"):
                self._failed = ping
            self._due = self._now() + PING_SECONDS
            if (yield Wait(PING_SECONDS)):
                self._due = math.inf
                return

    @property
    def slowest_seconds(self) -> float:
        """How long the slowest ping took, or takes already."""
        return max(self._slowest_seconds, self._now() - self._due)

    def doubt(self) -> str | None:
        """Return why clients may have got no answer although the system works, or None."""
        if (seconds := self.slowest_seconds) >= self._patience_seconds:
            return (
                f"a ping that only the harness itself had to answer took {seconds:.1f} s, and clients wait "
                f"{self._patience_seconds:g} s: use a quieter machine, or raise `clients.timeout_seconds`"
            )
        if self._failed is not None:
            return f"the healed link {self._failed.link} let no ping through ({self._failed.detail or self._failed.outcome})"
        return None


def role_of(cluster: Cluster, replica: str) -> str | None:
    """Return what the replica says that it is, or None if it doesn't answer."""
    with suppress(ClusterError):
        if cluster.state(replica) == "up":
            return (cluster.status(replica) or {}).get("role")
    return None


def append_samples(path: Path, samples: Iterable[Sample]) -> None:
    with path.open("a", encoding="utf-8") as file:
        file.writelines(json.dumps(sample, separators=(",", ":")) + "\n" for sample in samples)


def _samples(cluster: Cluster, history: History, before: int | None, replica: str) -> Iterable[Sample]:
    """Return a sample of the replica, and one for the time at which its role has changed since `before`."""
    now, state, status = history.now(), None, None
    with suppress(ClusterError):
        state = cluster.state(replica)
        status = cluster.status(replica) if state == "up" else None
    known = status or {}
    fields = (*_FIELDS, "members") if cluster.changes_members else _FIELDS
    sample = {"time": now, "replica": replica, "state": state, **{name: known.get(name) for name in fields}}
    role_seconds = (known.get("host") or {}).get("role_seconds")
    if before is not None and role_seconds is not None:
        changed = history.now() - round(role_seconds * 1e9)
        if before < changed < now:
            return {**sample, "time": changed, "changed": True}, sample
    return (sample,)
