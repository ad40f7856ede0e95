"""What happened during a run besides operations: the roles of replicas, and notes. Faults are in `history.faults`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from rashomon.harness.fault_catalogue import recorded_fault_traits
from rashomon.harness.history.events import FINAL_READS, HARNESS, Event
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.report.text import as_integer, plain_text

_LONGEST_VALID_NS = 2_500_000_000
"""A status is valid until the next one, but no longer than this (nanoseconds)."""

NO_MEMBER = "no member"
_LAST_VALID_NS = 500_000_000  # of the last status of a replica


@dataclass(frozen=True)
class RoleInterval:
    """A time during which the status of a replica didn't change, in nanoseconds."""

    replica: str
    began: int
    ended: int
    state: str
    """`up`, `down` or `paused`."""
    role: str
    """Empty if unknown; `no member` if it doesn't count now."""
    is_leader: bool
    """Whether the replica reported itself as the leader."""
    leader: str
    term: str
    commit_index: int | None
    """At the end of the interval."""


def read_roles(
    statuses: Iterable[dict[str, Any]], end: int, faults: Sequence[RecordedInjection] = ()
) -> list[RoleInterval]:
    """Join the sampled statuses of each replica into intervals, up to the end of the run.

    A replica that a fault has stopped is drawn so from then on, not only from the next sample on.
    """
    samples: dict[str, list[dict[str, Any]]] = {}
    for status in statuses:
        if isinstance(status.get("replica"), str) and as_integer(status.get("time")) is not None:
            samples.setdefault(plain_text(status["replica"], 40), []).append(status)
    intervals: list[RoleInterval] = []
    for replica in sorted(samples, key=replica_order):
        ordered = list(_timed(sorted(samples[replica], key=lambda sample: sample["time"]), faults))
        intervals.extend(_intervals(replica, ordered, end))
    return intervals


def _timed(samples: Sequence[dict[str, Any]], faults: Sequence[RecordedInjection]) -> Iterator[dict[str, Any]]:
    """Yield the samples of a replica, each first one of a state with the time of the fault that brought it about."""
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
    ends = [min(later["time"], sample["time"] + _LONGEST_VALID_NS) for sample, later in pairwise(samples)]
    ends.append(max(samples[-1]["time"], min(end, samples[-1]["time"] + _LAST_VALID_NS)))
    intervals: list[RoleInterval] = []
    for sample, ended in zip(samples, ends, strict=True):
        interval = _interval(replica, sample, int(ended))
        last = intervals[-1] if intervals else None
        if last is not None and last.ended >= interval.began and _status(last) == _status(interval):
            intervals.pop()
            interval = RoleInterval(replica, last.began, interval.ended, *_status(interval), interval.commit_index)
        intervals.append(interval)
    return intervals


def _interval(replica: str, sample: dict[str, Any], ended: int) -> RoleInterval:
    leader = sample.get("leader")
    up, is_member = sample.get("state") == "up", sample.get("member") is not False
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


def _status(interval: RoleInterval) -> tuple[str, str, bool, str, str]:
    return interval.state, interval.role, interval.is_leader, interval.leader, interval.term


@dataclass(frozen=True)
class Note:
    """A remark that the harness recorded during the run."""

    time: int
    text: str
    replica: str


def read_notes(events: Iterable[Event]) -> list[Note]:
    """All notes, in the order of the history."""
    return [
        Note(time, plain_text(event.get("value") or "", 400), plain_text(event.get("replica") or "", 40))
        for event in events
        if event.get("process") == HARNESS and (time := as_integer(event.get("time"))) is not None
    ]


def final_reads_begin(notes: Iterable[Note]) -> int | None:
    """When the final reads began (nanoseconds); None if they didn't."""
    return next((note.time for note in notes if note.text == FINAL_READS), None)


def replica_order(replica: str) -> tuple[int, str]:
    """Sort key: `n2` comes before `n10`."""
    digits = replica.lstrip("n")
    return (int(digits) if digits.isdecimal() and len(digits) < 10 else 0, replica)
