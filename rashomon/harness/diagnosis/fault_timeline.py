"""Reads the replicas' roles and the harness's notes for a report's timeline. Faults are read by `history.faults`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from operator import attrgetter
from typing import Any

from rashomon.checking.checkers.run.conditions import CAUGHT_UP
from rashomon.checking.history.events import FINAL_READS, HARNESS, Event, non_client_events
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.operations import grouped
from rashomon.checking.history.values import as_integer, plain_text
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.faults.cluster import CLIENT

_MAX_STATUS_AGE_NS = 2_500_000_000
"""A sampled replica status is assumed to hold until the next sample, but for at most this many nanoseconds."""

NO_MEMBER = "no member"
_LAST_VALID_NS = 500_000_000  # how long the final status sample of a replica is assumed to hold
_status = attrgetter("state", "role", "is_leader", "leader", "term")


@dataclass(frozen=True)
class RoleInterval:
    """A period during which a replica's state, role, leader and term did not change. Times are in nanoseconds."""

    replica: str
    began: int
    ended: int
    state: str
    """The state of the replica's process: `up`, `down` or `paused`."""
    role: str
    """The role that the replica reported. It is empty if unknown, and `no member` if the replica is not a cluster member."""
    is_leader: bool
    """Whether the replica reported itself as the leader."""
    leader: str
    term: str
    commit_index: int | None
    """The replica's commit index at the end of the interval."""


def read_roles(
    statuses: Iterable[dict[str, Any]], end: int, faults: Sequence[RecordedInjection] = ()
) -> list[RoleInterval]:
    """Merge the status samples of each replica into intervals, up to the time `end`.

    If a fault kills or pauses a replica, the new state starts at the time of the fault rather than at the next sample.
    """
    usable = (
        status
        for status in statuses
        if isinstance(status.get("replica"), str) and as_integer(status.get("time")) is not None
    )
    samples = grouped(usable, lambda status: plain_text(status["replica"], 40))
    intervals: list[RoleInterval] = []
    for replica in sorted(samples, key=replica_order):
        ordered = list(_backdate_to_faults(sorted(samples[replica], key=lambda sample: sample["time"]), faults))
        intervals.extend(_intervals(replica, ordered, end))
    return intervals


def _backdate_to_faults(
    samples: Sequence[dict[str, Any]], faults: Sequence[RecordedInjection]
) -> Iterator[dict[str, Any]]:
    """Yield the status samples of a replica.

    If a fault changed the replica's state, the first sample with the new state is moved back to the time of the fault.
    """
    yield from samples[:1]
    for earlier, sample in pairwise(samples):
        state = sample.get("state")
        began = [
            fault.began
            for fault in faults
            if state != earlier.get("state")
            and state == recorded_fault_traits(fault.fault).target_state
            and sample["replica"] in fault.targets
            and earlier["time"] < fault.began < sample["time"]
        ]
        yield {**sample, "time": min(began)} if began else sample


def _intervals(replica: str, samples: Sequence[dict[str, Any]], end: int) -> list[RoleInterval]:
    ends = [min(later["time"], sample["time"] + _MAX_STATUS_AGE_NS) for sample, later in pairwise(samples)]
    ends.append(max(samples[-1]["time"], min(end, samples[-1]["time"] + _LAST_VALID_NS)))
    intervals: list[RoleInterval] = []
    for sample, ended in zip(samples, ends, strict=True):
        interval = _interval(replica, sample, int(ended))
        if intervals and intervals[-1].ended >= interval.began and _status(intervals[-1]) == _status(interval):
            interval = replace(interval, began=intervals.pop().began)
        intervals.append(interval)
    return intervals


def _interval(replica: str, sample: dict[str, Any], ended: int) -> RoleInterval:
    leader = sample.get("leader")
    up = sample.get("state") == "up"
    is_member = sample.get("member") is not False
    return RoleInterval(
        replica=replica,
        began=int(sample["time"]),
        ended=ended,
        state=plain_text(sample.get("state") or "unknown", 40),
        role="" if not up else plain_text(sample.get("role") or "", 40) if is_member else NO_MEMBER,
        is_leader=up and is_member and leader is not None and leader == sample.get("replica"),
        leader=plain_text(leader or "", 40),
        term="" if sample.get("term") is None else plain_text(sample["term"], 60),
        commit_index=as_integer(sample.get("commit_index")),
    )


def has_no_majority(replica: str, partition: RecordedInjection, replicas: Iterable[str]) -> bool:
    """Return whether a partition separates a replica from the majority.

    Being a target of the partition is not enough. In a ring partition, every replica is a target but still reaches a majority.
    """
    ends = {end for link in partition.links for end in link.split("->")} - {CLIENT}
    return 0 < len(ends.union(replicas)) <= 2 * len(cut_off_peers(replica, partition))


def cut_off_peers(replica: str, partition: RecordedInjection) -> set[str]:
    """Return the replicas whose link with a replica is cut in either direction."""
    links = (link.split("->") for link in partition.links)
    return {end for link in links if replica in link for end in link} - {replica, CLIENT}


def cutting_off(
    faults: Iterable[RecordedInjection], replica: str, replicas: Sequence[str], first_ns: float, last_ns: float
) -> list[RecordedInjection]:
    """Return the faults that separated a replica from the majority for the whole time between two others."""
    return [
        fault
        for fault in faults
        if fault.may_have_had_effect and fault.begun_at <= first_ns and last_ns <= (fault.ended or last_ns)
        if recorded_fault_traits(fault.fault).outage_phrase and has_no_majority(replica, fault, replicas)
    ]


@dataclass(frozen=True)
class Note:
    """A remark that the harness recorded during the run."""

    time: int
    text: str
    replica: str


def read_notes(events: Iterable[Event]) -> list[Note]:
    """Return the notes that the harness recorded in a history, in order.

    The condition `CAUGHT_UP` is left out if it is met, because it also counts as met where a checker decides it instead.
    """
    return [
        Note(time, plain_text(event.get("value") or "", 400), plain_text(event.get("replica") or "", 40))
        for event in non_client_events(events)
        if event["process"] == HARNESS and (time := as_integer(event.get("time"))) is not None
        if event.get("value") != CAUGHT_UP
    ]


def final_reads_begin(notes: Iterable[Note]) -> int | None:
    """Return the time in nanoseconds at which the final reads began, or None if the run had none."""
    return next((note.time for note in notes if note.text == FINAL_READS), None)


def replica_order(replica: str) -> tuple[int, str]:
    """Sort key: `n2` comes before `n10`."""
    digits = replica.lstrip("n")
    return (int(digits) if digits.isdecimal() and len(digits) < 10 else 0, replica)
