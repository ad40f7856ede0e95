"""Decides whether a run supports the claim that an event has lost a write. Only then is an entry offered for that event.

    write a   (restart)   (a power loss discards a from a file)   read a -> null        the restart had kept a
    write a   (partition)   write b   (crash)   read a -> null   read b -> its value    the crash has kept even newer data

An entry that the user has written does not need this support, because a store may promise no order among its losses.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import cache
from typing import Final

from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.functions import READS
from rashomon.checking.history.operations import HistoryOperation
from rashomon.harness.diagnosis.acceptance.disruptions import Disruption
from rashomon.harness.diagnosis.acceptance.entries import LOST_BEFORE
from rashomon.harness.diagnosis.acceptance.misses import CellChange
from rashomon.harness.diagnosis.explanation.written_values import WrittenValues
from rashomon.harness.diagnosis.fault_kinds import kind_of_injection

USUAL_LOSS_SECONDS: Final = 1.5
"""Without an entry, a write that is this close to a disruption is taken for lost rather than for late."""


class LossEvidence:
    """What the reads of a run, and the files of its killed replicas, show about the time of a loss."""

    def __init__(self, operations: Sequence[HistoryOperation], faults: Sequence[RecordedInjection]) -> None:
        self._operations = operations
        self._faults = [fault for fault in faults if fault.may_have_had_effect]
        self._newest_survivors = cache(self._find_newest_survivors)

    def supports(self, event: Disruption, change: CellChange, misses: Sequence[HistoryOperation]) -> bool:
        """Return whether an event can be blamed for the loss of a change. `misses` are the operations that lacked it."""
        write = change.operation
        if write is None or event.kind != LOST_BEFORE:
            return True
        missed_ns = min((miss.return_ns or 0 for miss in misses if event.may_precede(miss)), default=math.inf)
        faults = [fault for fault in self._faults if fault.begun_at <= missed_ns]
        discards = [fault.begun_at for fault in faults if _has_discarded(fault, write, event)]
        if any(time_ns >= event.began_ns for time_ns in discards):
            return max(discards) <= event.settled_ns
        if self._newest_survivors(event).get(write.replica, -math.inf) <= change.known_ns:
            return True
        # The event has spared a newer write. It remains a suspect only if no other kind of fault can have lost this one.
        signs = [seen.operation.call_ns for seen in change.sightings]
        signs += [fault.begun_at for fault in faults if _was_in_files(fault, write) and fault.begun_at <= event.last_ns]
        existed_ns = max(signs, default=write.call_ns)
        has_rival = any(
            existed_ns < fault.ended_or_never < event.began_ns or fault.begun_at > event.settled_ns
            for fault in faults
            if kind_of_injection(fault) != event.name
        )
        is_recent = event.origin_ns - change.known_ns <= USUAL_LOSS_SECONDS * 1e9
        return not has_rival and (bool(signs) or is_recent)

    def _find_newest_survivors(self, event: Disruption) -> dict[str | None, int]:
        """Return for each replica when the last of its writes began that was acknowledged before an event and read after it."""
        operations = [item for item in self._operations if item.f not in READS or event.is_over_for(item)]
        survivors = WrittenValues(operations, ()).survivors(event.began_ns, event.settled_ns)
        return {write.replica: write.call_ns for write in sorted(survivors, key=lambda write: write.call_ns)}


def _was_in_files(fault: RecordedInjection, write: HistoryOperation) -> bool:
    return bool(fault.crash_files and fault.crash_files.replicas_with(write.index))


def _has_discarded(fault: RecordedInjection, write: HistoryOperation, event: Disruption) -> bool:
    """Return whether a power loss has removed a value from a data file of a replica whose state prevailed in an event."""
    files = fault.crash_files.files() if fault.crash_files else ()
    return any(
        replica in event.keepers and not file.is_log and write.index in file.discarded for replica, file in files
    )
