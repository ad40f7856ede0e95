"""Why did a write survive? Says which replicas kept it, and proves that by taking their disks away.

A scripted run is valid, though the replica that acknowledged a write was killed, paused or cut off. The replicas that kept the
write are found by repeating the run:

    only n2 keeps its disk                   the write is still read: n2 had it
    only n3 keeps its disk                   the same: n3 had it
    n2 and n3 lose their disks               the write is not read any more

All of them together are the proof. Without it nothing is claimed: messages that were sent prove nothing, since a correct
protocol survives the loss of any of them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Any, NamedTuple

from rashomon.harness.errors import RunFailed
from rashomon.harness.fault_catalogue import recorded_fault_traits
from rashomon.harness.history.events import Event
from rashomon.harness.history.faults import RecordedInjection, find_injections
from rashomon.harness.history.operations import HistoryOperation, pair_events
from rashomon.harness.history.values import canonical
from rashomon.harness.report.persisted_write import stored_before_answer
from rashomon.harness.report.text import value_text
from rashomon.harness.simulator.run import simulate
from rashomon.harness.simulator.trace import Step
from rashomon.harness.spec import RunSpec, ScenarioFault

_MOST_REPLICAS = 7
"""In a larger cluster nothing is claimed: each replica costs one more simulated run."""
_WIPED_SECONDS = 0.05


class KeptWrite(NamedTuple):
    """An acknowledged write, the accident of the replica that acknowledged it, and the replicas that kept it."""

    write: HistoryOperation
    acknowledged_by: str
    accident: RecordedInjection
    kept_by: tuple[str, ...]
    stored_before_answer: tuple[str, ...]
    """Those of them that are known to have had it on disk when the client got its answer."""

    @property
    def sentence(self) -> str:
        """`n2 and n3 had the write on disk before n1 answered: one of them would have been enough`."""
        answered = f"before {self.acknowledged_by} answered"
        happened = f"when {self.acknowledged_by} {recorded_fault_traits(self.accident.fault).outage_phrase}"
        early = [replica for replica in self.kept_by if replica in self.stored_before_answer]
        late = [replica for replica in self.kept_by if replica not in early]
        if not late:
            text = f"{' and '.join(early)} had the write on disk {answered}"
        elif not early:
            text = f"{' and '.join(late)} had the write on disk {happened}"
        else:
            text = f"{' and '.join(early)} had the write on disk {answered}, and {' and '.join(late)} {happened}"
        return text if len(self.kept_by) == 1 else f"{text}; one of them would have been enough"


def find_kept_write(spec: RunSpec, events: Sequence[Event], trace: Iterable[Step]) -> KeptWrite | None:
    """Return the write of a valid scripted run whose survival can be explained and proved; None if there is none."""
    if spec.scenario is None or spec.replicas > _MOST_REPLICAS:
        return None
    found = _endangered_write(events)
    if found is None:
        return None
    write, accident = found
    assert write.replica is not None
    others = [replica for replica in spec.replica_names if replica not in accident.targets]
    expected = _later_results(events, write, accident)

    def survives(wiped: Collection[str]) -> bool:
        try:
            repeated = simulate(without_disks(spec, accident, wiped), statuses=False)
        except RunFailed:
            return False
        return _later_results(repeated.events, write, accident) == expected

    kept_by = tuple(replica for replica in others if survives([other for other in others if other != replica]))
    if not kept_by or survives(kept_by):
        return None
    return KeptWrite(
        write,
        write.replica,
        accident,
        kept_by,
        stored_before_answer(trace, write.f, write.key, value_text(write.value)),
    )


def without_disks(spec: RunSpec, accident: RecordedInjection, replicas: Collection[str]) -> RunSpec:
    """Return the run in which these replicas lose their disks just after the accident."""
    assert spec.scenario is not None and accident.applied_at is not None
    at_seconds = accident.applied_at / 1e9 + 0.0001
    wipes = [
        ScenarioFault(
            fault="wipe",
            options={"target": replica, "unnoticed": True},
            at_seconds=at_seconds,
            until_seconds=at_seconds + _WIPED_SECONDS,
        )
        for replica in replicas
    ]
    scenario = spec.scenario.model_copy(update={"faults": [*spec.scenario.faults, *wipes]})
    return spec.model_copy(update={"scenario": scenario})


def _endangered_write(events: Sequence[Event]) -> tuple[HistoryOperation, RecordedInjection] | None:
    """Return the first write after which the replica that acknowledged it had an accident, and which was read during that."""
    operations = [operation for operation in pair_events(events).operations if operation.type == "ok"]
    for accident in find_injections(events):
        if recorded_fault_traits(accident.fault).outage_phrase is None or accident.applied_at is None:
            continue
        writes = [
            write
            for write in operations
            if write.value is not None and write.replica in accident.targets and _ended(write) < accident.applied_at
        ]
        for write in reversed(writes):
            results = _later_results(events, write, accident)
            if results and all(_shows(result, write) for result in results):
                return write, accident
    return None


def _later_results(events: Sequence[Event], write: HistoryOperation, accident: RecordedInjection) -> list[Any]:
    """Return what was read of the key while the replica that acknowledged the write could not answer."""
    assert accident.applied_at is not None
    until = accident.healed_at or float("inf")
    return [
        read.result
        for read in pair_events(events).operations
        if read.key == write.key
        and read.type == "ok"
        and read.value is None
        and read.replica not in accident.targets
        and accident.applied_at < read.call_ns
        and _ended(read) < until
    ]


def _shows(result: Any, write: HistoryOperation) -> bool:
    """Whether the result is what was written, or contains it, as a set or a log does."""
    written = canonical(write.value)
    return canonical(result) == written or (isinstance(result, list) and written in map(canonical, result))


def _ended(operation: HistoryOperation) -> int:
    assert operation.return_ns is not None
    return operation.return_ns
