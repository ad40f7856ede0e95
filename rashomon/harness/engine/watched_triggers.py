"""Injects faults when a replica logs a certain line or changes a certain file.

    watch ........ trigger event -- after_ms -- inject ==== for_seconds ==== heal -- cooldown_seconds -- watch ...

Each fault stream is one task, which stops watching while its fault is active. Even an event that occurs a thousand
times per second therefore causes only one fault at a time. Triggers for the steps of a simulated protocol are in
`rashomon.simulation.simulator.triggers`.
"""

from __future__ import annotations

import difflib
import random
import re
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import PurePath
from typing import Any, Protocol, cast

from rashomon.checking.checkers.run.fault_evidence import never_triggered
from rashomon.common.fault_catalog import fault_traits
from rashomon.common.text import counted
from rashomon.faults.cluster import Cluster, ClusterError
from rashomon.faults.schedule import MIN_INJECTION_SECONDS, PlannedInjection, named_streams, subseed
from rashomon.faults.services import targets_of
from rashomon.faults.targets import Status, names_role, targets_in
from rashomon.harness.clusters.hosts.host import Host
from rashomon.harness.clusters.watches import DirectoryWatch, LogWatch
from rashomon.harness.engine.injector import Cause
from rashomon.harness.engine.monitor import RunCluster
from rashomon.harness.engine.nemesis import Nemesis, WatchTrigger
from rashomon.harness.engine.runtime import History
from rashomon.harness.spec.run import FaultChoice, FaultStream, RunSpec
from rashomon.harness.systems.death import ANSI_COLOR
from rashomon.harness.systems.log_text import line_pattern, readable
from rashomon.harness.workloads.client_process import Task, Wait
from rashomon.secrets.redact import redact

POLL_SECONDS = 0.002
_ROLE_CACHE_SECONDS = 0.1
"""How long to remember that a replica is not the leader, so that a flood of log lines does not cause a query for each
line.
"""
_MAX_REMEMBERED_KINDS = 500
"""How many kinds of non-matching events are remembered, to suggest similar events if a trigger never fires."""
_MAX_EXAMINED_EVENTS = 20_000
_MAX_SUGGESTIONS = 3
_MAX_EVENT_LENGTH = 160


class WatchedCluster(RunCluster, Protocol):
    """A cluster whose replicas have logs and files, in real or in virtual time."""

    @property
    def host(self) -> Host: ...

    def last_status(self, replica: str) -> Status | None:
        """Return the last known status of a replica, without sending a request."""


def triggered_streams(spec: RunSpec, cluster: WatchedCluster, history: History) -> list[WatchTrigger]:
    """Return a task for each fault stream of the run that is triggered by a log line or a file change."""
    return [
        _WatchingStream(name, stream, spec, cluster, history).run
        for name, stream in named_streams(spec.nemesis.streams)
        if stream.trigger is not None and (stream.trigger.log or stream.trigger.file) and spec.scenario is None
    ]


def contains(text: str, pattern: str) -> bool:
    """Return whether `text` contains `pattern`, in which `*` matches any characters. Unlike a regex, this never
    backtracks.
    """
    start = 0
    for piece in pattern.split("*"):
        if (start := text.find(piece, start)) < 0:
            return False
        start += len(piece)
    return True


class TriggeredStream:
    """The base class of the fault streams that events on real replicas trigger."""

    def __init__(
        self, name: str, stream: FaultStream, spec: RunSpec, cluster: WatchedCluster, history: History
    ) -> None:
        assert stream.trigger is not None
        self._name = name
        self._stream = stream
        self._trigger = stream.trigger
        self._spec = spec
        self._cluster = cluster
        self._history = history
        self._rng = random.Random(subseed(spec.seed, name, "moments"))
        self._injected = 0
        self._unused = 0
        """The number of events that matched the trigger, but did not cause a fault."""
        self._follows_until: dict[str, float] = {}

    def _now(self) -> float:
        return self._history.now() / 1e9

    def _should_trigger(self, replica: str) -> bool:
        """Return whether an event of this replica triggers the fault."""
        if self._cluster.state(replica) == "down":  # the replica is down, so another fault changed its files
            return False
        if self._trigger.of == "leader" and not self._is_leader(replica):
            return False
        return self._rng.random() < self._trigger.share

    def _is_leader(self, replica: str) -> bool:
        """Return whether a replica is the leader.

        A replica whose last status shows another role is queried again, because the trigger event may be that replica's
        election. A negative result is cached for `_ROLE_CACHE_SECONDS`.
        """
        role = self._cluster.leader_role
        if (self._cluster.last_status(replica) or {}).get("role") == role:
            return True
        if self._now() < self._follows_until.get(replica, 0.0):
            return False
        if (self._cluster.status(replica) or {}).get("role") == role:
            return True
        self._follows_until[replica] = self._now() + _ROLE_CACHE_SECONDS
        return False

    def _choose_fault(self) -> FaultChoice:
        choices = self._stream.choices
        return self._rng.choices(choices, [choice.weight for choice in choices])[0]

    def _plan(self, choice: FaultChoice, began: float, target: str | None) -> PlannedInjection | None:
        """Return an injection that begins now, or None if the run is about to end. `target` replaces the fault's own."""
        spec = self._spec
        at = self._now() - began
        if at + min(choice.for_seconds, MIN_INJECTION_SECONDS) > spec.duration_seconds:
            self._unused += 1
            return None
        options = {**choice.options, "target": target} if target else dict(choice.options)
        seed = subseed(spec.seed, self._name, "injection", self._injected + 1)
        until = min(at + choice.for_seconds, spec.duration_seconds)
        return PlannedInjection(began + at, began + until, choice.fault, options, 0, seed)

    def _cluster_for(self, planned: PlannedInjection) -> Cluster:
        spec = self._spec
        needs_roles = any(names_role(target, spec.replica_names, spec.parts) for target in targets_in(planned.options))
        return self._cluster if needs_roles else cast(Cluster, _ClusterWithCachedStatus(self._cluster))

    @property
    def _faults(self) -> str:
        return " or ".join(choice.fault for choice in self._stream.choices)

    def _why_never(self, problem: str | None) -> str:
        raise NotImplementedError

    def _note_end(self, problem: str | None) -> None:
        if not self._injected:
            # Other faults often serve only to reach the event, so they do not make the run valid.
            self._history.append({**never_triggered(self._why_never(problem)), "is_essential": True})
        elif problem:
            self._history.note(f"{self._faults} can no longer be triggered: {problem}")


class _WatchingStream(TriggeredStream):
    """The faults of a stream whose trigger has `log` or `file`."""

    def __init__(
        self, name: str, stream: FaultStream, spec: RunSpec, cluster: WatchedCluster, history: History
    ) -> None:
        super().__init__(name, stream, spec, cluster, history)
        self._unmatched_by_kind: dict[str, str] = {}
        """One example of each kind of event that did not match the trigger."""
        self._examined = 0

    def run(self, nemesis: Nemesis) -> Task[None]:
        began = self._now()
        problem = None
        delay_seconds = self._stream.first_seconds
        try:
            while not (yield Wait(delay_seconds)):
                with ExitStack() as stack:  # closing the watches takes milliseconds, so do it after the fault
                    watches = {
                        name: stack.enter_context(closing(self._watch(name))) for name in targets_of(self._cluster)
                    }
                    event = yield from self._wait_for_event(watches)
                    if event is None or (yield Wait(self._trigger.after_ms / 1000)):
                        self._unused += event is not None
                        break
                    yield from self._inject(nemesis, began, *event)
                delay_seconds = self._trigger.cooldown_seconds
        except (ClusterError, OSError) as error:
            problem = str(error)
        self._note_end(problem)

    def _watch(self, replica: str) -> LogWatch | DirectoryWatch:
        host = self._cluster.host
        return LogWatch(host.log_file(replica)) if self._trigger.log else DirectoryWatch(host.paths(replica)[1])

    def _wait_for_event(self, watches: dict[str, LogWatch | DirectoryWatch]) -> Task[tuple[str, str, int] | None]:
        """Wait for a trigger event. Return None if the run ends first.

        Otherwise, return the replica, a description of the event, and the latest time that is known to precede the
        event.
        """
        polled_at = dict.fromkeys(watches, self._history.now())
        while not (yield Wait(POLL_SECONDS)):
            for replica, watch in watches.items():
                now = self._history.now()
                for event in self._matching(watch):
                    if self._should_trigger(replica):
                        return replica, event, polled_at[replica]
                    self._unused += 1
                if not watch.is_behind:
                    polled_at[replica] = now
        return None

    def _matching(self, watch: LogWatch | DirectoryWatch) -> Iterator[str]:
        """Yield a description of each new event that matches the trigger, such as `wrote "snapshot"` or
        `replaced data/dump`.
        """
        trigger = self._trigger
        if isinstance(watch, LogWatch):
            for line in watch.poll():
                if contains(ANSI_COLOR.sub("", line), trigger.log):
                    yield f'wrote "{_for_display(line)}"'
                else:
                    self._remember(line)
            return
        for change, path in watch.poll():
            if trigger.is_ in (None, change) and PurePath(path).match(trigger.file):
                yield f"{change.replace('written', 'wrote')} {_for_display(path)}"
            else:
                self._remember(f"{path} is {change}")

    def _remember(self, event: str) -> None:
        self._examined += 1
        if (
            not self._injected
            and len(self._unmatched_by_kind) < _MAX_REMEMBERED_KINDS
            and self._examined <= _MAX_EXAMINED_EVENTS
        ):
            shown = _for_display(event)
            self._unmatched_by_kind.setdefault(line_pattern(shown), shown)

    def _inject(self, nemesis: Nemesis, began: float, replica: str, event: str, before_ns: int) -> Task[None]:
        choice = self._choose_fault()
        has_free_target = "target" in choice.options and "target" not in choice.stated
        follows_event = self._trigger.hits == "replica" and fault_traits(choice.fault).hits_triggering_replica
        if planned := self._plan(choice, began, replica if has_free_target and follows_event else None):
            self._injected += 1
            yield from nemesis.inject_after(planned, Cause(f"{replica} {event}", before_ns, self._cluster_for(planned)))

    def _why_never(self, problem: str | None) -> str:
        trigger = self._trigger
        awaited = f'the log line "{trigger.log}"' if trigger.log else f"{trigger.file} to be {trigger.is_ or 'changed'}"
        sentence = f"{self._faults} was never triggered while waiting for {redact(awaited)}"
        if problem:
            return f"{sentence}: {problem}"
        if self._unused:
            reasons = ["too close to the end of the run"]
            if trigger.of == "leader":
                reasons.append("not on the leader")
            if trigger.share < 1:
                reasons.append("skipped by `share`")
            times = counted(self._unused, "time")
            return f"{sentence}: the event occurred {times}, but was {' or '.join(reasons)}"
        if trigger.log and self._is_line_in_any_log():
            return f"{sentence}: the line was logged only while the trigger was inactive, such as before the clients started"
        if not self._unmatched_by_kind:
            return f"{sentence}: no replica {'logged a line' if trigger.log else 'changed a file'} while clients were running"
        similar = most_similar(trigger.log or trigger.file, list(self._unmatched_by_kind.values()))
        return f"{sentence}; the most similar events were: " + ", ".join(f'"{event}"' for event in similar)

    def _is_line_in_any_log(self) -> bool:
        for replica in targets_of(self._cluster):
            with suppress(OSError), self._cluster.host.log_file(replica).open("rb") as log:
                lines = log.read(1_000_000).decode("utf-8", "replace").splitlines()
                if any(contains(line, self._trigger.log) for line in lines):
                    return True
        return False


def _for_display(text: str) -> str:
    """Prepare an event for display. Secrets are redacted before truncation, because a partial secret would not be
    recognized.
    """
    return readable(redact(text))[:_MAX_EVENT_LENGTH]


def most_similar(pattern: str, events: Sequence[str]) -> list[str]:
    """Return the events that share the longest substrings with the pattern, best match first."""
    words = re.sub(r"\W+", " ", pattern).lower()

    def similarity(event: str) -> int:
        blocks = difflib.SequenceMatcher(None, words, event.lower(), autojunk=False).get_matching_blocks()
        return sum(block.size**2 for block in blocks)

    return sorted(events, key=similarity, reverse=True)[:_MAX_SUGGESTIONS]


class _ClusterWithCachedStatus:
    """Wraps a cluster so that roles and members come from the last known status. Querying replicas would delay the fault."""

    def __init__(self, cluster: WatchedCluster) -> None:
        self._cluster = cluster
        self.status = cluster.last_status

    def members(self) -> tuple[str, ...]:
        return self._cluster.known_members

    def __getattr__(self, name: str) -> Any:
        return getattr(self._cluster, name)
