"""The rules of the model `records` for an application without a list. Each record has its own key."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from rashomon.checking.checkers.models.rule_model import MAX_FINDINGS, RuleModel
from rashomon.checking.checkers.models.shared.convergence import HAS_FINAL_PHASE, node_of, split_operations
from rashomon.checking.checkers.models.shared.wording import acknowledged
from rashomon.checking.checkers.result import CheckResult, Finding, Omission
from rashomon.checking.checkers.text.describe import called, returned
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, calls_of, successes_of
from rashomon.checking.history.values import show
from rashomon.common.text import counted, list_names

READ_BACK = "read_back"
LOST = "lost element"


class ReadRecord(NamedTuple):
    """An acknowledged record, and the latest final read of each node that was asked for it."""

    create: HistoryOperation
    lacking_reads: list[HistoryOperation]
    holder: HistoryOperation | None
    """A final read that returned the record, or None."""


def reads_by_id(record: PairedOperations) -> bool:
    return any(operation.f == READ_BACK for operation in record.with_failed())


def read_records(record: PairedOperations) -> Iterator[ReadRecord]:
    for key in split_operations(record, READ_BACK):
        if create := next((update for update in successes_of(key.updates)), None):
            finals = key.final.reads
            lacking = [read for read in finals if read.result != create.value] if key.final.can_prove_violation else []
            yield ReadRecord(create, lacking, next((read for read in finals if read.result == create.value), None))


def has_found_a_record(record: PairedOperations) -> bool:
    """Return whether some read returned its record. Otherwise the request is more likely wrong than all records lost."""
    created = {operation.key: operation.value for operation in record.operations if operation.f != READ_BACK}
    reads = (read for read in calls_of(record.operations, READ_BACK) if read.result is not None)
    return any(read.result == created.get(read.key) for read in reads)


def check_by_id(model: RuleModel, record: PairedOperations) -> CheckResult:
    records = list(read_records(record))
    missing = [found for found in records if found.lacking_reads]
    unread = sum(not (found.lacking_reads or found.holder) for found in records)
    counts = Counter(
        acknowledged=len(records), missing=len(missing), missing_everywhere=sum(not found.holder for found in missing)
    )
    statistics = {**counts, HAS_FINAL_PHASE: unread < len(records)}
    if missing and not has_found_a_record(record):
        create, (read, *_), _ = missing[0]
        sentence = (
            f"`{READ_BACK}` never returned a record that was created: for {show(create.value)}, it returned "
            f"{show(read.result)}. Check its request and its `result`"
        )
        return CheckResult(model.name, "unknown", sentence, statistics=statistics)
    if missing:
        findings = [_explain_missing(model, found) for found in missing[:MAX_FINDINGS]]
        sentence = f"{counted(len(missing), 'record was', 'records were')} lost"
        return CheckResult(model.name, "violation", sentence, findings, statistics)
    if unread:
        sentence = (
            f"{unread:,} of {len(records):,} acknowledged records have no successful final read: raise `recovery_seconds`, "
            "or create fewer records"
        )
        return CheckResult(model.name, "unknown", sentence, statistics=statistics)
    sentence = (
        f"every acknowledged record ({len(records):,} in all) was read back; duplicates cannot be seen without a list"
    )
    return CheckResult(model.name, "valid", sentence, statistics=statistics)


def _explain_missing(model: RuleModel, missing: ReadRecord) -> Finding:
    create, reads, holder = missing
    fate = "was lost" if holder is None else f"is still missing on {list_names([*dict.fromkeys(map(node_of, reads))])}"
    lines = [
        f"The acknowledged record {show(create.value)} {fate}.",
        acknowledged(create),
        f"The final read of its ID {show(reads[0].value)} on {node_of(reads[0])} began at {called(reads[0])}, and returned "
        f"{show(reads[0].result)}.",
        "" if holder is None else f"{node_of(holder)} returned the record at {returned(holder)}.",
    ]
    return model.finding(LOST, lines, [create, reads[0]], omission=Omission.of(create, reads[0]))
