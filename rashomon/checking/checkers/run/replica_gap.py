"""An acknowledged write that a replica lacks at the end. Models import this module, so it must not load the faults."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operations import HistoryOperation


class ReplicaGap(NamedTuple):
    key: str
    write: HistoryOperation
    read: HistoryOperation
    """The latest final read of the key on the replica that lacks the write."""
    holder: HistoryOperation | None
    """A final read that shows the write on another replica, or None if no replica has it."""
    earlier: Sequence[HistoryOperation] = ()
    """The operations which show that the value in `read` is older than `write`, if the finding depends on them."""
    served: HistoryOperation | None = None
    """A read in which the replica had returned the value of `write`, before it returned to a superseded value."""
    is_reversal: bool = False
    """Whether the replica of `write` had seen the value in `read`, or a successor of it, before that write."""

    @property
    def is_resurrection(self) -> bool:
        """Whether `write` is a delete, and its key has come back instead of only remaining on a replica that lags."""
        return self.write.f == DELETE and bool(self.earlier)

    @property
    def may_be_conflict(self) -> bool:
        """Whether all replicas agree on another write, which a store without causality may have preferred."""
        return self.holder is None and self.write.f != DELETE and bool(self.earlier) and self.served is None


def diverged_replicas(gaps: Iterable[ReplicaGap]) -> list[str]:
    """Return the replicas that have acknowledged a write which another lacks, and that lack a write of that other replica."""
    pairs = {(gap.write.replica, gap.read.replica) for gap in gaps if gap.holder is not None}
    return sorted({str(writer) for writer, reader in pairs if writer != reader and (reader, writer) in pairs})
