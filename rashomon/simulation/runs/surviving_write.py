"""Explains why a write survived a fault, by finding the replicas that had stored it.

This applies to a valid scenario run in which a replica acknowledged a write, and was then killed, paused or partitioned
away. The run is simulated again several times, each time with the disks of some other replicas wiped:

    only n2 keeps its disk                   the write is still read, so n2 had it
    only n3 keeps its disk                   the write is still read, so n3 had it
    n2 and n3 lose their disks               the write is no longer read

An explanation is given only if these experiments prove it. The messages in the trace are not enough, because a correct
protocol survives the loss of any single message.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Any, NamedTuple

from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operations import HistoryOperation, pair_events
from rashomon.checking.history.trace import Step
from rashomon.checking.history.values import canonical
from rashomon.common.errors import RunFailed
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.harness.report.text import value_text
from rashomon.harness.report.trace_file import stored_before_reply
from rashomon.harness.spec.run import RunSpec, ScenarioFault
from rashomon.simulation.simulator.run import simulate
from rashomon.simulation.updated import updated

_MAX_REPLICAS = 7
"""Surviving writes are not explained for larger clusters, because each replica costs one more simulated run."""
_WIPED_SECONDS = 0.05


class WriteSurvival(NamedTuple):
    """An acknowledged write, the fault that hit the replica that acknowledged it, and the replicas that preserved it."""

    write: HistoryOperation
    acknowledged_by: str
    fault: RecordedInjection
    kept_by: tuple[str, ...]
    stored_before_reply: tuple[str, ...]
    """The replicas that are known to have synced the write to disk before the write was acknowledged."""

    @property
    def sentence(self) -> str:
        """The explanation for users, such as `n2 and n3 had the write on disk before n1 replied`."""
        before_reply = f"before {self.acknowledged_by} replied"
        at_fault = f"when {self.acknowledged_by} {recorded_fault_traits(self.fault.fault).outage_phrase}"
        early = [replica for replica in self.kept_by if replica in self.stored_before_reply]
        late = [replica for replica in self.kept_by if replica not in early]
        if not late:
            text = f"{' and '.join(early)} had the write on disk {before_reply}"
        elif not early:
            text = f"{' and '.join(late)} had the write on disk {at_fault}"
        else:
            text = f"{' and '.join(early)} had the write on disk {before_reply}, and {' and '.join(late)} {at_fault}"
        return text if len(self.kept_by) == 1 else f"{text}; one of them would have been enough"


def find_surviving_write(spec: RunSpec, events: Sequence[Event], trace: Iterable[Step]) -> WriteSurvival | None:
    """Find a write in a valid scenario run that survived a fault, and the replicas that preserved it.

    Returns None if there is no such write, or if the experiments do not prove which replicas preserved it.
    """
    if spec.scenario is None or spec.replicas > _MAX_REPLICAS:
        return None
    at_risk = _find_write_at_risk(events)
    if at_risk is None:
        return None
    write, fault = at_risk
    assert write.replica is not None
    others = [replica for replica in spec.replica_names if replica not in fault.targets]
    expected = _reads_during_fault(events, write, fault)

    def survives(wiped: Collection[str]) -> bool:
        try:
            repeated = simulate(without_disks(spec, fault, wiped), statuses=False)
        except RunFailed:
            return False
        return _reads_during_fault(repeated.events, write, fault) == expected

    kept_by = tuple(replica for replica in others if survives([other for other in others if other != replica]))
    if not kept_by or survives(kept_by):
        return None
    return WriteSurvival(
        write,
        write.replica,
        fault,
        kept_by,
        stored_before_reply(trace, write.f, write.key, value_text(write.value)),
    )


def without_disks(spec: RunSpec, fault: RecordedInjection, replicas: Collection[str]) -> RunSpec:
    """Return a copy of the spec in which the given replicas lose their disks just after `fault` takes effect."""
    assert spec.scenario is not None and fault.applied_at is not None
    at_seconds = fault.applied_at / 1e9 + 0.0001
    wipes = [
        ScenarioFault(
            fault="wipe",
            options={"target": replica, "unnoticed": True},
            at_seconds=at_seconds,
            until_seconds=at_seconds + _WIPED_SECONDS,
        )
        for replica in replicas
    ]
    scenario = updated(spec.scenario, faults=[*spec.scenario.faults, *wipes])
    return updated(spec, scenario=scenario)


def _find_write_at_risk(events: Sequence[Event]) -> tuple[HistoryOperation, RecordedInjection] | None:
    """Find a write that was still read while the replica that acknowledged it was unavailable. Return it with the fault."""
    operations = [operation for operation in pair_events(events).operations if operation.type == "ok"]
    for fault in find_injections(events):
        if recorded_fault_traits(fault.fault).outage_phrase is None or fault.applied_at is None:
            continue
        writes = [
            write
            for write in operations
            if write.value is not None and write.replica in fault.targets and _ended(write) < fault.applied_at
        ]
        for write in reversed(writes):
            results = _reads_during_fault(events, write, fault)
            if results and all(_contains_write(result, write) for result in results):
                return write, fault
    return None


def _reads_during_fault(events: Sequence[Event], write: HistoryOperation, fault: RecordedInjection) -> list[Any]:
    """Return the results of the reads of the write's key that other replicas served while `fault` was active."""
    assert fault.applied_at is not None
    until = fault.healed_at or float("inf")
    return [
        read.result
        for read in pair_events(events).operations
        if read.key == write.key
        and read.type == "ok"
        and read.value is None
        and read.f != DELETE
        and read.replica not in fault.targets
        and fault.applied_at < read.call_ns
        and _ended(read) < until
    ]


def _contains_write(result: Any, write: HistoryOperation) -> bool:
    """Return whether a read's result is the written value, or is a list (such as a set or a log) that contains it."""
    written = canonical(write.value)
    return canonical(result) == written or (isinstance(result, list) and written in map(canonical, result))


def _ended(operation: HistoryOperation) -> int:
    assert operation.return_ns is not None
    return operation.return_ns
