"""Finds acknowledged writes that a causally consistent store has lost, according to the final reads of a run.

If two writes are causally concurrent, either may win, regardless of which returned first. A write therefore counts as
missing only if every final read of its key returns nothing, or returns a value that the writing process had already
read or written.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from rashomon.checking.checkers.text.describe import via, who
from rashomon.checking.checkers.written_values import NO_VALUE, ambiguous_keys, read_or_written, written_value
from rashomon.checking.history.functions import READS
from rashomon.checking.history.operations import HistoryOperation, calls_of, grouped, successes_of
from rashomon.checking.history.values import canonical, show, single_line


class MissingCausalWrite(NamedTuple):
    write: HistoryOperation
    reads: Sequence[HistoryOperation]
    """The last final read of the key on each replica."""
    earlier: Sequence[HistoryOperation]
    """The earlier operations in which the writing process had read or written the values that the final reads returned.

    They prove that these values are older than the missing write.
    """

    def describe(self) -> str:
        write = self.write
        found = " and ".join(
            f"{'nothing' if read.result is None else show(read.result)}{via(read)}" for read in self.reads
        )
        lines = [
            "An acknowledged write was lost.",
            f"{who(write)} wrote {show(written_value(write))} to {single_line(write.key)}{via(write)}, "
            "and the write was acknowledged.",
            f"The repeated final reads returned {found}.",
        ]
        if self.earlier:
            lines.append(
                f"That result is older than the write, because {who(write)} had seen that result before writing."
            )
        return "\n".join(lines)


def find_missing_writes(operations: Sequence[HistoryOperation], final_from: float) -> Iterator[MissingCausalWrite]:
    """Yield at most one missing write per key. `final_from` is the position in the history where the final reads begin."""
    acknowledged = successes_of(operations)
    skipped = ambiguous_keys(operations)
    finals = (read for read in calls_of(acknowledged, *READS) if read.began > final_from and read.key not in skipped)
    final_reads = grouped(finals, attrgetter("key"))
    final_values = {key: {canonical(read.result) for read in reads} - {None} for key, reads in final_reads.items()}
    known: dict[tuple[int | str, str], dict[Hashable, HistoryOperation]] = {}
    """For each process and key, the values that the process has read or written so far and that a final read returned."""
    for operation in acknowledged:
        if operation.key not in final_reads or operation.began > final_from:
            continue
        seen = known.setdefault((operation.process, operation.key), {})
        written = written_value(operation)
        if written is not NO_VALUE and written is not None and len(seen) == len(final_values[operation.key]):
            last_reads = {read.replica: read for read in final_reads.pop(operation.key)}
            yield MissingCausalWrite(operation, list(last_reads.values()), list(seen.values()))
        if (value := read_or_written(operation)) in final_values[operation.key]:
            seen.setdefault(value, operation)
