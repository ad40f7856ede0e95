"""Checks after each healing that the replicas have recovered, because a later restart could repair them before the final reads.

Once a change has succeeded again, each replica gets a read of a key that was written during the fault. These reads replace
planned reads, and the checkers verify them like any other. The history gets a `RECOVERED` event if every replica has
responded normally, and none with an outdated value. Otherwise the reads are repeated after a pause that doubles each time.

With `skip_idle_time`, the recent keys are then read back from every replica in the same way.

In the default schedule, a restart gives up a part of its duration to let these reads finish, unless it is the run's last.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import partial

from rashomon.checking.history.events import RECOVERED, harness_event
from rashomon.checking.history.faults import RecordedInjection
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.faults.schedule import PlannedInjection
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads.replica_activity import AimedRead
from rashomon.harness.workloads.stale_reads import looks_for_stale_reads
from rashomon.node.protocol import Outcome

_FIRST_PAUSE_NS = 100_000_000
_EVENTUAL_CHECKERS = {"staleness", "availability", "faults"}


def checks_each_recovery(spec: RunSpec) -> bool:
    """Return whether a run has these reads. They may wait for their timeout, which would distort limits under `require`."""
    is_free = bool(spec.nemesis.streams) and not (spec.require or spec.is_randomized)
    return is_free and (spec.machine == "kv" or looks_for_stale_reads(spec))


def _restarts(fault: str) -> bool:
    return recorded_fault_traits(fault).target_state == "down"


@dataclass
class _Check:
    fault: RecordedInjection | None
    """The fault that was healed. None stands for the start of the run."""
    since: int
    due: float = 0
    """When the next round of reads may begin. It is infinite during a round, and after the recovery."""
    has_passed: bool = False
    pause_ns: int = _FIRST_PAUSE_NS
    key: str = ""
    unsent: set[str] = field(default_factory=set)
    replica_count: int = 0
    outcomes: list[Outcome] = field(default_factory=list)


class RecoveryReads:
    """Chooses the reads after each healing, and evaluates their outcomes. Thread-safe."""

    def __init__(self, run: ActiveRun) -> None:
        spec = run.spec
        self._reads_are_current = looks_for_stale_reads(spec)
        self._has_sessions = not (self._reads_are_current or {*spec.checks.checkers} == _EVENTUAL_CHECKERS)
        """Whether the model may hold only for a client that stays with its replica."""
        self._nemesis = run.nemesis
        self._activity = run.clients.activity
        self._history = run.history
        self._leaders = run.environment.leaders
        """If set, the clients use only those replicas, because the others may be stale by design."""
        self._lock = threading.Lock()
        self._check = _Check(None, 0)
        self.unread: list[AimedRead] = []
        """The reads of `read_back` that have not been sent."""

    @property
    def has_passed(self) -> bool:
        """Whether all replicas have responded normally since the latest healing."""
        return self._check.fault is self._nemesis.last_healed and self._check.has_passed

    def read_back(self, keys: Sequence[str], replicas: Sequence[str]) -> None:
        """Have the clients read these keys from each replica that they may use, instead of the keys of an earlier call."""
        usable = replicas if self._leaders is None else self._leaders()
        self.unread = [AimedRead(replica, key) for key in keys for replica in usable]

    def next_read(self, replicas: Sequence[str], own_replica: str) -> AimedRead | None:
        """Return a read for a client of `own_replica`, or None. The caller has to send it at once."""
        with self._lock:
            unread = self.unread
            for index, read in enumerate(unread):
                if read.replica == own_replica or not self._has_sessions:
                    return unread.pop(index)
            if self._check.fault is not self._nemesis.last_healed:
                self._check = _Check(self._nemesis.last_healed, self._history.now())
            check = self._check
            is_due = check.due <= self._history.now()
            if not (is_due or check.unsent) or self._has_outage():
                return None
            if is_due:
                self._begin_round(check, replicas)
            replica = min(check.unsent & {own_replica} if self._has_sessions else check.unsent, default=None)
            if replica is None:
                return None
            check.unsent.remove(replica)
            return AimedRead(replica, check.key, partial(self._add_outcome, check))

    def postpones(self, planned: PlannedInjection) -> bool:
        """Return whether a restart should wait, because the recovery from another kind of fault is being checked."""
        healed = self._nemesis.last_healed
        if healed is None or _restarts(healed.fault) or self.has_passed:
            return False
        is_repeated = any(_restarts(later.fault) for later in self._nemesis.plan[planned.number :])
        return _restarts(planned.fault) and is_repeated and not self._has_outage()

    def _has_outage(self) -> bool:
        faults = dict(self._nemesis.in_effect).values()
        return any(recorded_fault_traits(injection.fault).outage_phrase for injection in faults)

    def _begin_round(self, check: _Check, replicas: Collection[str]) -> None:
        change = self._activity.latest_change()
        if change is None or change.called < check.since:
            return
        if self._leaders is not None:
            replicas = self._leaders()
        elif check.fault is None:  # it is not known yet how a healthy standby refuses
            replicas = [replica for replica in replicas if self._activity.has_served(replica)]
        if replicas:
            # A replica can get a later change of a key although it has never caught up.
            lasting = self._activity.first_resting_change(check.fault.began if check.fault else 0)
            check.key = (lasting or change).key
            check.due = math.inf
            check.unsent = set(replicas)
            check.replica_count = len(replicas)
            check.outcomes = []

    def _add_outcome(self, check: _Check, outcome: Outcome) -> None:
        with self._lock:
            check.outcomes.append(outcome)
            if len(check.outcomes) < check.replica_count:
                return
            results = [outcome.result for outcome in check.outcomes if outcome.type == "ok"]
            agree = self._reads_are_current or all(result == results[0] for result in results)
            if results and agree and all(map(self._activity.is_healthy_response, check.outcomes)):
                check.has_passed = True
                self._history.append(harness_event(RECOVERED, "all replicas work", since=check.since))
            else:
                check.due = self._history.now() + check.pause_ns
                check.pause_ns *= 2
