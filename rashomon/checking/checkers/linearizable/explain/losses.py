"""Makes the findings about a key agree with the final reads of its run.

A finding is called a loss only if it names the write, and a final read that lacks it. The first violations of a key may be
stale reads of other writes, so a loss that they do not show gets a separate finding:

    write 1   write 2   read -> 1   write 3   final read -> 2         the read of 1 is stale, and 3 is lost
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from rashomon.checking.checkers.guarantees import LOSSES
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.shared.wording import acknowledged, fact, format_finding, timeline
from rashomon.checking.checkers.result import Finding, Omission
from rashomon.checking.checkers.run.lost_operations import LostOperations
from rashomon.checking.checkers.written_values import canonical_written
from rashomon.checking.history.functions import READS, SETS_VALUE, TAKES_ELEMENT
from rashomon.checking.history.operations import HistoryOperation, calls_of, end_of, precedes, successes_of
from rashomon.checking.history.values import canonical

_LOSS_BY_FUNCTION = {**dict.fromkeys(SETS_VALUE, "lost write"), "add": "lost element", "append": "lost entry"}


def with_proved_losses(
    findings: Sequence[Finding],
    operations: Sequence[HistoryOperation],
    loss: LostOperations | None,
    model: Model,
    final_reads: int,
) -> list[Finding]:
    """Return the findings of one partition. `loss` is what its final reads lack, which begin at the position `final_reads`."""
    finals = [
        operation
        for operation in successes_of(operations)
        if operation.began > final_reads and (operation.f in TAKES_ELEMENT or model.pure(operation))
    ]
    findings = [_with_final_read(finding, finals) if finding.anomaly in LOSSES else finding for finding in findings]
    stale_reads = [finding for finding in findings if finding.anomaly == "stale read"]
    if loss is None or not stale_reads:
        return findings
    if not any(finding.anomaly in LOSSES for finding in findings):
        findings = [*_prove(loss, stale_reads, operations, finals), *findings]
    name = next((finding.anomaly for finding in findings if finding.anomaly in LOSSES), "")
    return [replace(finding, caused_by=name) if finding in stale_reads else finding for finding in findings]


def _with_final_read(loss: Finding, finals: Sequence[HistoryOperation]) -> Finding:
    """Name the last final read. The proof keeps the first read that missed the write, which shows when it was lost."""
    keys = {operation["key"] for operation in loss.operations}
    reads = {read.index: read for read in finals if read.key in keys}
    if loss.omission is None or not reads or loss.omission.read in reads:
        return loss
    read = reads[max(reads)]
    sentence = format_finding(loss.sentence, f"In the final reads, {fact(read)}")
    return replace(loss, sentence=sentence, omission=replace(loss.omission, final_read=read.index))


def _prove(
    loss: LostOperations,
    stale_reads: Sequence[Finding],
    operations: Sequence[HistoryOperation],
    finals: Sequence[HistoryOperation],
) -> list[Finding]:
    """Return a finding for one of the lost writes, preferably one that a stale read has missed, if any can be named."""
    missed = {finding.omission.update for finding in stale_reads if finding.omission}
    writes = calls_of(loss.candidates, *_LOSS_BY_FUNCTION)
    reads = calls_of(finals, *READS)
    if not (writes and reads):
        return []
    write, read = next((write for write in writes if write.index in missed), writes[0]), reads[-1]
    older = _prove_older(read.result, write, operations) if write.f in SETS_VALUE else []
    sentence = format_finding(
        "An acknowledged write was lost.", *timeline(older), acknowledged(write), f"In the final reads, {fact(read)}"
    )
    proof = [operation.as_json() for operation in (*older, write, read)]
    return [
        replace(
            stale_reads[0],
            anomaly=_LOSS_BY_FUNCTION[write.f],
            sentence=sentence,
            operations=proof,
            prefix_end=read.return_ns,
            minimal=loss.lost_count == len(loss.candidates),
            omission=Omission.of(write, read),
        )
    ]


def _prove_older(
    value: object, write: HistoryOperation, operations: Sequence[HistoryOperation]
) -> list[HistoryOperation]:
    """Return the last write of a value, and a read of the value if only that shows it to be older than `write`."""
    sources = [other for other in operations if canonical_written(other) == canonical(value)]
    source = max(sources, key=end_of, default=None)
    if source is None or precedes(source, write):
        return [source] if source else []
    earlier = (read for read in successes_of(operations, *READS) if precedes(read, write))
    return [source, *[read for read in earlier if canonical(read.result) == canonical(value)][:1]]
