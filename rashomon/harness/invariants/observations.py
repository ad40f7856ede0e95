"""Finds invariant violations by comparing the observations that replicas report about their own state.

Clients notice a broken protocol late, if at all. A simulated replica therefore reports its state changes after every
turn (see `rashomon.node.observations`). Two observations that contradict each other are a violation::

    checker = InvariantChecker(machine.is_query, machine.weakly_durable)
    checker.observe(time_ns, "n1", protocol.observe())    # when the turn is durable
    checker.acknowledged("n1", request)                   # then, for every ok reply that the replica sends
    checker.violations                                    # a list of InvariantViolation

Only the first violation of each invariant is kept, because later violations usually follow from it. All observations
are stored, so memory use grows with the length of the run, which is typically seconds or minutes.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable
from dataclasses import dataclass
from typing import Any

from rashomon.common.text import capitalize, shorten
from rashomon.node.describe import describe_value
from rashomon.node.machine import Operation
from rashomon.node.observations import (
    Agreed,
    BecomesLeader,
    Excludes,
    Exclusive,
    IsMember,
    NeverDecreases,
    Observation,
)
from rashomon.node.protocol import Request

MAX_VALUE_LENGTH = 160  # characters in a message; the middle of a longer value is omitted

_PLURAL_BY_FORMAT = {"state-digest": "states", "clients-digest": "client tables"}

Silence = Callable[[str, str], float]
"""Returns the number of seconds since the first replica last heard from the second, on the first replica's clock."""


@dataclass(frozen=True)
class InvariantViolation:
    """A violation of an invariant. `time_ns` is the virtual time of the observation that revealed it."""

    invariant: str
    sentence: str
    """A description of what went wrong. The first line is the headline, and any further lines are details."""
    time_ns: int
    replicas: tuple[str, ...]
    """The replicas whose observations contradict each other, in the order in which they reported."""


class InvariantChecker:
    """Compares each observation of a replica with all earlier observations, and collects the `violations`."""

    def __init__(
        self,
        is_query: Callable[[Operation], bool] = lambda operation: False,
        weakly_durable: Collection[str] = (),
        silence: Silence = lambda replica, peer: math.inf,
    ) -> None:
        """`weakly_durable` names the operations whose effects are allowed to be lost after they were acknowledged."""
        self.violations: list[InvariantViolation] = []
        self.void_reason: str | None = None
        """The reason why invariant checking has stopped, such as a lost disk, or None while checking continues."""
        self.detector_wrong: str | None = None
        """Describes the first time that the failure detector suspected a live replica, or is None if it never has.

        From that time on, invariants that assume a correct failure detector are not checked.
        """
        self.remark = ""
        """A short caveat that is appended to the summary, such as a check that could not be made."""
        self._is_query = is_query
        self._weakly_durable = frozenset(weakly_durable)
        self._silence = silence
        self._kills: dict[str, int] = defaultdict(int)
        self._agreed: dict[tuple[str, Hashable], tuple[Any, str]] = {}
        self._latest: dict[tuple[str, str, Hashable], Any] = {}
        self._owners: dict[Hashable, tuple[str, int]] = {}
        self._acknowledged_before: dict[Hashable, dict[str, tuple[int, str]]] = {}
        """For each leadership token, such as a ballot, the requests that had been acknowledged when it was first used."""
        self._acknowledged: dict[str, tuple[int, str]] = {}
        """For each client, the sequence number of its last acknowledged request and the replica that acknowledged it."""
        self._down: set[str] = set()
        self._members: set[str] = set()
        self._believed_dead: dict[str, set[str]] = {}
        """For each replica, the peers that it wrongly believes to be dead. It excluded these peers after a timeout,
        although they were running.
        """
        self._handlers: dict[type[Any], Callable[[int, str, Any], None]] = {
            Agreed: self._on_agreed,
            NeverDecreases: self._on_never_decreases,
            Exclusive: self._on_exclusive,
            BecomesLeader: self._on_becomes_leader,
            IsMember: self._on_is_member,
            Excludes: self._on_excludes,
        }

    def summary(self, protocol: str) -> str:
        """Return the summary of the check, such as `no invariant of raft was broken`, or the reason why checking stopped."""
        if self.void_reason is not None:
            return self.void_reason
        violated = f"{len(self.violations)} times an invariant" if self.violations else "no invariant"
        return "; ".join(filter(None, (f"{violated} of {protocol} was broken", self.remark)))

    # ---- called by the replicas

    def observe(self, time_ns: int, replica: str, observations: Iterable[Observation]) -> None:
        """Check the observations that a replica has reported since its last turn. The turn's records must be on disk."""
        self._down.discard(replica)
        if self.void_reason is None:
            for report in observations:
                self._handlers[type(report)](time_ns, replica, report)

    def acknowledged(self, replica: str, request: Request) -> None:
        """Record that a replica has sent an `ok` reply, even if the client is no longer waiting for it."""
        if request.operation["f"] in self._weakly_durable or self._is_query(request.operation):
            return
        if request.sequence > self._acknowledged.get(request.client, (-1, ""))[0]:
            self._acknowledged[request.client] = (request.sequence, replica)

    def killed(self, replica: str) -> None:
        """Record that a replica was killed and has lost its in-memory state."""
        self._kills[replica] += 1
        self._members.discard(replica)
        self._down.add(replica)
        self._believed_dead.pop(replica, None)
        for believed_dead in self._believed_dead.values():
            believed_dead.discard(replica)

    def wiped(self, time_ns: int, replica: str, is_newcomer: bool = False) -> None:
        """Record that a replica has lost its disk, and stop all checking, because the invariants assume durable disks.

        If `is_newcomer` is true, the replica rejoins as a new member that has made no promises, and checking continues.
        """
        if is_newcomer:
            self._latest = {key: value for key, value in self._latest.items() if key[1] != replica}
            return
        self.void_reason = self.void_reason or f"{replica} lost its disk at {time_ns / 1e9:.3f} s"

    # ---- one handler for each kind of observation

    def _on_agreed(self, time_ns: int, replica: str, report: Agreed) -> None:
        first_value, first = self._agreed.setdefault((report.invariant, report.place), (report.value, replica))
        if first_value != report.value:
            sentence = _describe_difference(first, first_value, replica, report)
            self.add_violation(report.invariant, sentence, time_ns, *dict.fromkeys((first, replica)))

    def _on_never_decreases(self, time_ns: int, replica: str, report: NeverDecreases) -> None:
        before = self._latest.get((report.invariant, replica, report.place))
        if before is not None and report.value < before:
            about = f" for {report.place}" if report.place else ""
            earlier, now = describe_value(before, report.format), describe_value(report.value, report.format)
            sentence = f"{replica} went back from {earlier} to {now}{about}."
            self.add_violation(report.invariant, sentence, time_ns, replica)
        self._latest[report.invariant, replica, report.place] = report.value

    def _on_exclusive(self, time_ns: int, replica: str, report: Exclusive) -> None:
        owner = (replica, self._kills[replica])
        first = self._owners.setdefault(report.token, owner)
        if first == owner:
            self._acknowledged_before.setdefault(report.token, dict(self._acknowledged))
        elif first[0] == replica:
            sentence = f"{replica} reused {report.token} after a restart."
            self.add_violation(report.invariant, sentence, time_ns, replica)
        else:
            sentence = f"{first[0]} and {replica} both used {report.token}."
            self.add_violation(report.invariant, sentence, time_ns, first[0], replica)

    def _on_becomes_leader(self, time_ns: int, replica: str, report: BecomesLeader) -> None:
        if report.assumes_detector and self.detector_wrong is not None:
            return
        due = self._acknowledged_before.get(report.token, self._acknowledged)
        for client, (sequence, acknowledged_by) in due.items():
            known = report.known.get(client, -1)
            if known < sequence:
                last = (
                    f"knew this client's requests only up to request {known}"
                    if known >= 0
                    else "knew no request of this client"
                )
                self.add_violation(
                    report.invariant,
                    f"{replica} became the leader although it lacked an acknowledged request.\n"
                    f"{acknowledged_by} had acknowledged request {sequence} of {client}.\n"
                    f"{replica} took over with {report.token}, and {last}.",
                    time_ns,
                    acknowledged_by,
                    replica,
                )
                return

    # ---- the failure detector, on which some invariants rely

    def _on_is_member(self, time_ns: int, replica: str, report: IsMember) -> None:
        if report.active:
            self._members.add(replica)
            self._check_detector(time_ns)
        else:
            self._members.discard(replica)

    def _on_excludes(self, time_ns: int, replica: str, report: Excludes) -> None:
        before = self._believed_dead.get(replica, set())
        self._believed_dead[replica] = {
            other
            for other in report.replicas
            if other in before or (other not in self._down and self._silence(replica, other) >= report.timeout_seconds)
        }
        self._check_detector(time_ns)

    def _check_detector(self, time_ns: int) -> None:
        for replica, believed_dead in self._believed_dead.items():
            if self.detector_wrong is None and replica in self._members and (alive := believed_dead & self._members):
                self.detector_wrong = f"{replica} wrongly suspected at {time_ns / 1e9:.3f} s that {min(alive)} was dead"

    # ---- violations

    def add_violation(self, invariant: str, sentence: str, time_ns: int, *replicas: str) -> None:
        if all(known.invariant != invariant for known in self.violations):
            named = tuple(replica for replica in replicas if " " not in replica)  # omit phrases such as "a majority"
            self.violations.append(InvariantViolation(invariant, sentence, time_ns, named))


def _describe_difference(first: str, first_value: Any, second: str, report: Agreed) -> str:
    """Describe two different values that must be equal. The replica `second` has made the later `report`."""
    old, new = (_omit_middle(describe_value(value, report.format)) for value in (first_value, report.value))
    if old == new:  # the values differ only in a part that their descriptions omit
        old, new = _omit_middle(repr(first_value)), _omit_middle(repr(report.value))
    values = _PLURAL_BY_FORMAT.get(report.format, "values")
    where = report.place if "after " in str(report.place) else f"for {report.place}"
    if first == second:
        return f"{first} reported two different {values} {where}.\nFirst it had {old}.\nLater it had {new}."
    return (
        f"{_capitalize(first)} and {second} had different {values} {where}.\n"
        f"{_capitalize(first)} had {old}.\n{_capitalize(second)} had {new}."
    )


def _capitalize(source: str) -> str:
    """Capitalize a phrase such as "a replay of the log" for the start of a sentence, but leave a replica's name as it is."""
    return capitalize(source) if " " in source else source


def _omit_middle(text: str) -> str:
    half = MAX_VALUE_LENGTH // 2
    return shorten(text, MAX_VALUE_LENGTH, start=half, end=half, marker=" ... ")
