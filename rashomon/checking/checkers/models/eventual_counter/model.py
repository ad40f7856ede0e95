"""The `eventual-counter` model and its checker."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.counter.model import Counter as LinearizableCounter
from rashomon.checking.checkers.models.eventual_counter.sums import SubsetSums
from rashomon.checking.checkers.models.rule_model import MAX_FINDINGS
from rashomon.checking.checkers.models.shared.convergence import (
    EventualModel,
    KeyAssessment,
    KeyOperations,
    describe_nodes,
    node_of,
    split_operations,
)
from rashomon.checking.checkers.result import CheckResult, Finding, Omission
from rashomon.checking.checkers.rule_checker import RuleChecker
from rashomon.checking.checkers.text.describe import called, did, returned, via, who
from rashomon.checking.checkers.text.maelstrom_gaps import MaelstromGap
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, begin_of, end_of, precedes
from rashomon.common.text import counted, list_names

_MAX_SHOWN_ADDS = 6
_TOO_MANY_SUMS = "the adds have too many different sums to check every read exactly: add smaller numbers"
_WORDING = {"counter too low": "too low", "counter too high": "too high", "no such sum": "impossible"}


class _Bounds(NamedTuple):
    """The lowest and the highest result that a read may return."""

    lowest: int
    highest: int

    def anomaly(self, result: int) -> str:
        """Return the name of the anomaly for an impossible result."""
        return (
            "counter too low"
            if result < self.lowest
            else "counter too high"
            if result > self.highest
            else "no such sum"
        )

    def describe(self, result: int) -> str:
        """Return the possible results, as the end of a sentence about an impossible result."""
        if self.lowest == self.highest:
            return f"{self.lowest}"
        exception = f", but not {result}" if self.lowest < result < self.highest else ""
        return f"between {self.lowest} and {self.highest}{exception}"


class EventualCounter(EventualModel):
    """An integer counter that starts at 0 and is eventually consistent. The value of an `add` may be negative.

    A read may be stale, but it must return the sum of some of the adds that had begun. Each node's final read must return the
    sum of all acknowledged adds, plus any of the adds whose outcome is unknown. If no add is negative, it must also not be
    lower than an earlier read. See [Eventual consistency](../concepts/consistency-models.md#eventual-consistency).
    """

    name = "eventual-counter"
    relaxes = LinearizableCounter.name
    functions = {"add": "adds the value, an integer", "read": "returns the sum of the adds that the node has"}
    changes = ("add",)
    observations = ("read",)

    def problem(self, operation: HistoryOperation) -> str | None:
        return super().problem(operation) or LinearizableCounter().problem(operation)

    def check(self, record: PairedOperations, budget: Budget) -> CheckResult:
        keys = split_operations(record)
        return self.conclude(keys, [self._assess(operations, budget) for operations in keys])

    def _assess(self, operations: KeyOperations, budget: Budget) -> KeyAssessment:
        final_reads = operations.final.reads
        assessment = KeyAssessment(final_reads_agree=len({read.result for read in final_reads}) <= 1)
        acknowledged = sum(add.type == "ok" for add in operations.updates)
        assessment.counts.update(acknowledged=acknowledged, reads=len(operations.reads))
        wrong_final_reads = set()
        for read, finding in self._check_final_reads(operations, assessment, budget):
            wrong_final_reads.add(read)
            assessment.final_findings.append(finding)
        impossible = list(_impossible_reads(operations, assessment, budget))
        assessment.has_impossible_read = bool(impossible)
        if operations.final.can_prove_violation:
            assessment.counts["wrong_final_reads"] = len(wrong_final_reads)
            impossible = [(read, bounds) for read, bounds in impossible if read not in wrong_final_reads]
        assessment.counts["impossible_reads"] = len(impossible)
        assessment.other_findings = [
            self._explain_impossible(read, bounds, operations) for read, bounds in impossible[:MAX_FINDINGS]
        ]
        return assessment

    def _check_final_reads(
        self, operations: KeyOperations, assessment: KeyAssessment, budget: Budget
    ) -> Iterator[tuple[HistoryOperation, Finding]]:
        """Yield each wrong final read with its finding."""
        final_reads = set(operations.final.reads)
        only_grows = all(add.value >= 0 for add in operations.updates)
        earlier = [read for read in operations.reads if only_grows and read not in final_reads and not read.is_final]
        earlier.sort(key=lambda read: -read.result)
        for read, certain, sums in _possible_final_sums(operations, budget):
            if not sums.may_contain(read.result - certain):
                bounds = _Bounds(certain + sums.lowest, certain + sums.highest)
                yield read, self._explain_final(read, certain, bounds, operations)
                continue
            assessment.doubt = assessment.doubt if sums.is_exact else _TOO_MANY_SUMS
            # A read that exceeds all possible sums is reported by itself.
            witnesses = (other for other in earlier if precedes(other, read) and other.result <= certain + sums.highest)
            if (highest := next(witnesses, None)) is not None and highest.result > read.result:
                yield read, self._explain_decrease(highest, read)

    def summarize(self, counts: Counter[str], is_violated: bool) -> str:
        if not is_violated:
            adds = f"every acknowledged add ({counts['acknowledged']:,} in all)"
            return f"the final reads of {describe_nodes(counts['nodes'])} count {adds}"
        wrong, impossible = counts["wrong_final_reads"], counts["impossible_reads"]
        problems = [
            f"{wrong:,} of {counts['final_reads']:,} final reads had a wrong sum" if wrong else "",
            f"{impossible:,} of {counts['reads']:,} reads returned a sum that no adds explain" if impossible else "",
        ]
        return ", and ".join(filter(None, problems))

    def _explain_final(
        self, read: HistoryOperation, certain: int, bounds: _Bounds, operations: KeyOperations
    ) -> Finding:
        adds = _begun_before(operations.updates, read)
        acknowledged = [add for add in adds if precedes(add, read)]
        unknown = len(adds) - len(acknowledged)
        anomaly = bounds.anomaly(read.result)
        suspects = [add for add in acknowledged if add.value == certain - read.result] if not unknown else []
        lines = [
            f"The final read of {node_of(read)} is {_WORDING[anomaly]}: {read.result}.",
            f"{who(read)}'s final read{via(read)} began at {called(read)}.",
            f"By then, {counted(len(acknowledged), 'add')} with the sum {certain} had been acknowledged.",
            f"With {counted(unknown, 'add')} of unknown outcome, the sum can be {bounds.describe(read.result)}."
            if unknown
            else "",
            _describe_other_nodes(read, operations.final.reads),
        ]
        omission = None
        if len(suspects) == 1 and len(adds) <= _MAX_SHOWN_ADDS:
            omission = Omission.of(suspects[0], read)
        elif anomaly == "counter too low" or any(add.value < 0 for add in acknowledged):
            omission = Omission(read.replica, read.index)
        is_complete = len(adds) <= _MAX_SHOWN_ADDS
        return self.finding(
            anomaly, lines, [*(adds if is_complete else ()), read], minimal=is_complete, omission=omission
        )

    def _explain_decrease(self, earlier: HistoryOperation, read: HistoryOperation) -> Finding:
        lines = [
            f"The final read of {node_of(read)} is too low: {read.result}.",
            f"{did(earlier)} by {returned(earlier)}, and no add is negative.",
            f"{who(read)}'s final read{via(read)} began at {called(read)}.",
        ]
        gap, omission = MaelstromGap.ONLY_FINAL_READS, Omission(read.replica, read.index)
        return self.finding("counter too low", lines, [earlier, read], gap=gap, omission=omission)

    def _explain_impossible(self, read: HistoryOperation, bounds: _Bounds, operations: KeyOperations) -> Finding:
        adds = _begun_before(operations.updates, read)
        lines = [
            f"A read returned {read.result}, which is not the sum of any of the adds.",
            f"{did(read)} by {returned(read)}.",
            f"By then, {counted(len(adds), 'add')} had begun and not failed, "
            f"so the sum could be {bounds.describe(read.result)}.",
        ]
        is_complete = len(adds) <= _MAX_SHOWN_ADDS
        gap = None if read.is_final or read in operations.final.reads else MaelstromGap.ONLY_FINAL_READS
        proof = [*(adds if is_complete else ()), read]
        return self.finding(bounds.anomaly(read.result), lines, proof, minimal=is_complete, gap=gap)


def _empty_sums(adds: Sequence[HistoryOperation]) -> SubsetSums:
    return SubsetSums(math.gcd(*(add.value for add in adds)) or 1)


def _begun_before(adds: Sequence[HistoryOperation], read: HistoryOperation) -> Sequence[HistoryOperation]:
    """Return the adds that had begun when the read returned."""
    return adds[: bisect_left(adds, end_of(read), key=begin_of)]


def _impossible_reads(
    operations: KeyOperations, assessment: KeyAssessment, budget: Budget
) -> Iterator[tuple[HistoryOperation, _Bounds]]:
    """Yield each read whose result is not the sum of any subset of the adds that had begun when the read returned."""
    sums = _empty_sums(operations.updates)
    unseen = operations.updates[::-1]
    final_reads = set(operations.final.reads)
    for read in sorted(operations.reads, key=end_of):
        while unseen and unseen[-1].began < end_of(read):
            budget.check()
            sums.add(unseen.pop().value)
        if not sums.may_contain(read.result):
            yield read, _Bounds(sums.lowest, sums.highest)
        elif not sums.is_exact and read not in final_reads and read.result not in (0, sums.lowest, sums.highest):
            assessment.doubt = _TOO_MANY_SUMS


def _possible_final_sums(
    operations: KeyOperations, budget: Budget
) -> Iterator[tuple[HistoryOperation, int, SubsetSums]]:
    """Yield each final read with the sum of the adds that it must count, and the sums of the adds that it may count."""
    ends = sorted(map(end_of, operations.updates))
    sums_by_counts: dict[tuple[int, int], tuple[int, SubsetSums]] = {}
    """The results for each number of acknowledged and of begun adds. Usually these are the same for all final reads."""
    for read in operations.final.reads:
        budget.check()
        adds = _begun_before(operations.updates, read)
        counts = bisect_left(ends, read.began), len(adds)
        if counts not in sums_by_counts:
            optional = [add for add in adds if not precedes(add, read)]
            sums = _empty_sums(optional)
            for add in sorted(optional, key=lambda add: abs(add.value)):  # small numbers first leave fewer gaps
                budget.check()
                sums.add(add.value)
            sums_by_counts = {counts: (sum(add.value for add in adds if precedes(add, read)), sums)}
        yield read, *sums_by_counts[counts]


def _describe_other_nodes(read: HistoryOperation, final_reads: Sequence[HistoryOperation]) -> str:
    results = {node_of(other): other.result for other in final_reads if node_of(other) != node_of(read)}
    listed = list_names([f"{result} ({node})" for node, result in results.items()]) if results else ""
    return listed and f"The other nodes ended with {listed}."


class EventualCounterChecker(RuleChecker):
    """Checks a counter against the model [`eventual-counter`](models.md#eventual-counter).

    The statistics `wrong_final_reads` and `impossible_reads` count the two kinds of violations.
    """

    name = EventualCounter.name
    question = "Has every node counted every acknowledged add in the end, and is every read a sum of some adds?"
    model = EventualCounter
