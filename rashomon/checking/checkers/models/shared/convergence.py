"""What the models of eventually consistent services share: which reads are final, and how their verdict is reached.

A *node* is a replica, or a client process if the history names no replicas. Each node is checked by its final reads, except for
those that a later final read of the same node has superseded. A standby, which has refused every read, needs none.

Runs and most of Maelstrom's histories mark their final reads. In any other history, the final reads are

- the reads that begin at least `QUIET_SECONDS` after the last update has ended, or if there are none,
- the last read of each node, if it begins after the last update has ended. If the history has times, these reads came too early
  to prove a violation, but they can still show that the nodes have converged. Without times, they prove a violation only
  if every node has one.
"""

from __future__ import annotations

from abc import abstractmethod
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from rashomon.checking.checkers.models.rule_model import MAX_FINDINGS, RuleModel, operations_by_key
from rashomon.checking.checkers.models.shared.signatures import ModelWithSignatures
from rashomon.checking.checkers.result import NEEDS_WHOLE_HISTORY, CheckResult, Finding
from rashomon.checking.checkers.text.describe import who
from rashomon.checking.history.formats.text import SECOND
from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.operations import (
    FINAL,
    HistoryOperation,
    PairedOperations,
    calls_of,
    in_call_order,
    successes_of,
)
from rashomon.checking.history.values import single_line
from rashomon.common.text import list_names

QUIET_SECONDS = 5
"""The pause after the last update that identifies unmarked final reads. Maelstrom pauses for twice as long."""
HAS_FINAL_PHASE = "has_final_phase"
"""The name of a statistic that is true if every key has final reads for which the nodes had time to converge."""
PRESUMES_FINAL_READS = "presumes_final_reads"
"""The name of a statistic that is true if a violation holds only if reads without a mark are final."""


def node_of(operation: HistoryOperation) -> str:
    """Return the name of the node that served an operation: its replica, or else its process."""
    return single_line(operation.replica) if operation.replica else who(operation)


@dataclass(frozen=True)
class FinalReads:
    """The final reads of one key."""

    reads: list[HistoryOperation]
    """The successful final reads that have not been superseded, in the order of their invocations."""
    silent_nodes: list[str]
    """The nodes that have no successful final read."""
    are_marked: bool
    """Whether the history says which reads are final."""
    can_prove_violation: bool
    """Whether the nodes had time to converge before these reads."""


@dataclass(frozen=True)
class KeyOperations:
    """The operations on one key of an eventually consistent service, each list in the order of invocation."""

    key: str
    updates: list[HistoryOperation]
    """The updates that were acknowledged or have an unknown outcome."""
    failed_updates: list[HistoryOperation]
    reads: list[HistoryOperation]
    """The successful reads, including the final ones."""
    final: FinalReads


def split_operations(record: PairedOperations, read: str = "read") -> list[KeyOperations]:
    """Split the operations by key, and find the final reads of each key. Keys whose operations all failed are left out.

    `read` is the name of the function that reads.
    """
    are_marked = record.is_from_run or has_final_marks(record)
    keys = []
    for key, operations in operations_by_key(record).items():
        if all(operation.type == "fail" for operation in operations):
            continue
        updates = [operation for operation in operations if operation.f != read]
        keys.append(
            KeyOperations(
                key,
                [update for update in updates if update.type != "fail"],
                [update for update in updates if update.type == "fail"],
                successes_of(operations, read),
                _find_final_reads(operations, read, record, are_marked),
            )
        )
    return keys


def has_final_marks(record: PairedOperations) -> bool:
    """Return whether any operation of the history is marked as final."""
    return any(operation.is_final for operation in record.with_failed())


def _find_final_reads(
    operations: Sequence[HistoryOperation], f: str, record: PairedOperations, are_marked: bool
) -> FinalReads:
    if are_marked:
        attempts = [read for read in calls_of(operations, f) if read.is_final]
        were_quiet = True
    else:
        attempts, were_quiet = _unmarked_final_reads(operations, f, record.has_times)
    successes = successes_of(attempts)
    last_began = {node_of(read): read.began for read in successes}
    nodes = [*map(node_of, attempts), *_expected_nodes(operations, f, record, all_processes=are_marked)]
    silent_nodes = [
        node for node in dict.fromkeys(nodes) if node not in last_began and not _is_standby(node, operations, f)
    ]
    reads = [read for read in successes if read.ended is not None and read.ended > last_began[node_of(read)]]
    if are_marked or record.has_times:
        return FinalReads(reads, silent_nodes, are_marked, were_quiet)
    # Without times, only a completed last read by every remaining client indicates that the test reached its final phase.
    completed = {node_of(read) for read in attempts if read.type != "info" or read.error}
    has_final_phase = set(_expected_nodes(operations, f, record, all_processes=True)) <= completed and len(
        completed
    ) == len(attempts)
    return FinalReads(reads, silent_nodes, False, has_final_phase)


def _is_standby(replica: str, operations: Sequence[HistoryOperation], f: str) -> bool:
    """Return whether a replica responds, but only to refuse. Over HTTP, it may also pass updates on to the primary."""
    own = [operation for operation in operations if operation.replica == replica]
    served = {operation.f for operation in successes_of(own)}
    errors = map(OperationError.parse, {operation.error for operation in own if operation.error})
    return f not in served and any(error.is_refusal and (error.has_response or not served) for error in errors)


def _unmarked_final_reads(
    operations: Sequence[HistoryOperation], f: str, has_times: bool
) -> tuple[list[HistoryOperation], bool]:
    """Return the reads that count as final in a history without marks, and whether they followed a quiet period."""
    updates = [operation for operation in operations if operation.f != f]
    position = max((update.ended or update.began for update in updates), default=-1)
    time = max((update.return_ns or update.call_ns for update in updates), default=0)
    reads = [operation for operation in calls_of(operations, f) if operation.began > position]
    last_reads = {node_of(read): read for read in reads}
    if late := [read for read in reads if has_times and read.call_ns >= time + QUIET_SECONDS * SECOND]:
        return late, True
    return in_call_order(last_reads.values()), False


def _expected_nodes(
    operations: Sequence[HistoryOperation], f: str, record: PairedOperations, all_processes: bool
) -> list[str]:
    """Return the nodes that must have a final read. Unless `all_processes` is true, a process that never reads needs none."""
    if any(operation.replica for operation in operations):
        return [node_of(operation) for operation in operations if operation.replica]
    if record.is_from_rows:  # each row may have a process of its own
        return []
    # A process ends with an operation whose outcome is unknown, and a new process takes over its node.
    last_operations = {operation.process: operation for operation in operations}
    readers = {operation.process for operation in calls_of(operations, f)}
    return [
        node_of(last)
        for process, last in last_operations.items()
        if last.type != "info" and (all_processes or process in readers)
    ]


@dataclass
class KeyAssessment:
    """What the reads of one key show."""

    final_findings: list[Finding] = field(default_factory=list)
    """The violations that depend on which reads are final."""
    other_findings: list[Finding] = field(default_factory=list)
    """The results that no read may return, whether final or not."""
    counts: Counter[str] = field(default_factory=Counter)
    """Statistics, which are added up over all keys."""
    final_reads_agree: bool = True
    has_impossible_read: bool = False
    """Whether some read is wrong whichever reads are final. It may be reported in `final_findings`."""
    doubt: str = ""
    """Why some reads could not be checked, or "" if all were checked."""


class EventualModel(RuleModel, ModelWithSignatures):
    """The base class of models whose reads may be stale, except for the final reads."""

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f == "read"

    @abstractmethod
    def summarize(self, counts: Counter[str], is_violated: bool) -> str:
        """Return the sentence of a result. `counts` has the counts of the assessments, `nodes` and `final_reads`."""

    def conclude(self, keys: Sequence[KeyOperations], assessments: Sequence[KeyAssessment]) -> CheckResult:
        """Combine the assessments of all keys into a result."""
        counts = Counter(nodes=len({node_of(read) for operations in keys for read in operations.final.reads}))
        final_findings, other_findings, doubts = [], [], []
        for operations, assessment in zip(keys, assessments, strict=True):
            counts.update(assessment.counts, final_reads=len(operations.final.reads))
            final_findings += assessment.final_findings if operations.final.can_prove_violation else []
            other_findings += assessment.other_findings
            if doubt := _doubt(operations.final, assessment):
                doubts.append(f"key {single_line(operations.key)}: {doubt}" if len(keys) > 1 else doubt)
        statistics: dict[str, Any] = dict(counts)
        statistics[HAS_FINAL_PHASE] = all(key.final.reads and key.final.can_prove_violation for key in keys)
        if findings := [*final_findings[:MAX_FINDINGS], *other_findings[:MAX_FINDINGS]]:
            if not keys[0].final.are_marked and final_findings:
                statistics[NEEDS_WHOLE_HISTORY] = not any(assessment.has_impossible_read for assessment in assessments)
                statistics[PRESUMES_FINAL_READS] = statistics[NEEDS_WHOLE_HISTORY] and not other_findings
            return CheckResult(self.name, "violation", self.summarize(counts, True), findings, statistics)
        if doubts:
            return CheckResult(self.name, "unknown", doubts[0], statistics=statistics)
        return CheckResult(self.name, "valid", self.summarize(counts, False), statistics=statistics)


def _doubt(final: FinalReads, assessment: KeyAssessment) -> str:
    """Return why the reads of a key do not show that its nodes have converged, or "" if they do."""
    if not final.can_prove_violation and assessment.final_findings:
        return (
            "the last reads miss updates, but the nodes may not have had time to converge: end the test with a pause of at "
            f"least {QUIET_SECONDS} s and a read on every node, or mark the final reads with `{FINAL}`"
        )
    if final.silent_nodes:
        verb = "has" if len(final.silent_nodes) == 1 else "have"
        return (
            f"{list_names(final.silent_nodes)} {verb} no successful final read, so it is unknown whether all nodes have "
            "converged: check that every node still responds at the end of the test"
        )
    if not final.reads:
        return "there are no final reads, so it is unknown whether the nodes converge: end the test with a read on every node"
    if not assessment.final_reads_agree:
        return (
            "the final reads differ, but only in updates that had not been acknowledged and may still be on their way: "
            "wait longer before the final reads"
        )
    return assessment.doubt


def describe_nodes(count: int) -> str:
    """Return `the only node` or `all 5 nodes`."""
    return "the only node" if count == 1 else "both nodes" if count == 2 else f"all {count:,} nodes"
