"""The base class of checkers that look for a few specific anomalies, key by key, in one pass over the operations.

These checkers detect fewer kinds of violations than `linearizable`, but they measure more, such as how many elements
were lost and how late others became visible. Everything that they report is a violation under every order of the
concurrent operations.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from operator import attrgetter
from statistics import median
from typing import Any, ClassVar

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.limits import Budget, Stopped, max_operations
from rashomon.checking.checkers.linearizable.explain.sentences.missing_value import Disagreement
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.shared.wording import (
    acknowledged,
    action,
    fact,
    failed_write_seen,
    format_finding,
)
from rashomon.checking.checkers.result import CheckResult, Finding, Irregularity, Omission, Verdict, sort_findings
from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.operations import (
    HistoryOperation,
    PairedOperations,
    calls_of,
    grouped,
    last_return_ns,
    pair_events_in_parts,
    precedes,
    proof_as_json,
    successes_of,
)
from rashomon.checking.history.values import canonical, show

MAX_FINDINGS = 20
_MAX_SHOWN = 20
"""The maximum number of operations that one finding shows. A longer proof is truncated."""


@dataclass
class KeyHistory:
    """The operations on one key."""

    key: str
    operations: list[HistoryOperation]
    """The operations with the outcome `ok` or `info`, in the order of invocation."""
    failed: list[HistoryOperation]

    def ok(self, f: str) -> list[HistoryOperation]:
        """Return the acknowledged operations of the function `f`."""
        return successes_of(self.operations, f)

    def possible(self, f: str) -> list[HistoryOperation]:
        """Return the operations of the function `f` that took effect or may have: the acknowledged and the
        indeterminate ones.
        """
        return calls_of(self.operations, f)


class SinglePassChecker(Checker):
    """A checker that examines each key separately.

    A subclass implements `check_key`, which adds findings and statistics, and `summary`, which describes the
    statistics.
    """

    counters: ClassVar[tuple[str, ...]] = ()
    """The statistics that start at zero."""

    def __init__(self) -> None:
        self.findings: list[Finding] = []
        """The violations found so far. Beyond `MAX_FINDINGS`, only the first of each anomaly is added."""
        self.statistics: dict[str, Any] = dict.fromkeys(self.counters, 0)
        self.irregularities: list[Irregularity] = []
        self.delays: list[float] = []
        """The seconds until each change that was late became visible, if the checker measures them."""

    @abstractmethod
    def check_key(self, history: KeyHistory) -> None:
        """Check the operations on one key. Report violations with `add_finding`, and update `statistics`."""

    @abstractmethod
    def summary(self) -> str:
        """Return one sentence with the most important statistics."""

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        self.irregularities = []
        budget = Budget(options.limits)
        keys = operations = 0
        try:
            for record in pair_events_in_parts(history, attrgetter("key"), max_operations(options.limits)):
                operations += len(record.operations)
                keys += self._check_keys(record, budget, options.model)
                del record  # otherwise it would stay in memory while the next part is read
        except BadHistory as error:
            return self._unknown(f"the history is malformed and cannot be checked: {error}")
        except Stopped as stopped:
            if not self.findings:
                return self._unknown(stopped.explanation)
        verdict: Verdict = "violation" if self.findings else "valid"
        if not operations:
            return self._unknown("there is nothing to check: no client completed an operation")
        findings = sort_findings(self.findings)
        sentence = self.summary()  # it may add statistics
        statistics = {"keys": keys, **self.statistics}
        return CheckResult(self.name, verdict, sentence, findings, statistics, irregularities=self.irregularities)

    def _check_keys(self, record: PairedOperations, budget: Budget, model: Model | None) -> int:
        """Check each key in this part of the history, and return the number of keys."""
        keys = split_by_key(record)
        for key in keys:
            budget.check()
            try:
                self.check_key(key)
            except (TypeError, ValueError) as error:
                for operation in key.operations:
                    if model is not None and (problem := model.problem(operation)):
                        raise BadHistory(f"event {operation.index}: {problem}") from error
                raise
        return len(keys)

    def add_finding(
        self,
        anomaly: Anomaly,
        sentence: str,
        proof: Sequence[HistoryOperation],
        omission: Omission | None = None,
    ) -> None:
        """Record a violation. `proof` lists the operations that prove it, the most important first, since it may be
        truncated.
        """
        if len(self.findings) >= MAX_FINDINGS and any(finding.anomaly == anomaly for finding in self.findings):
            return
        shown = proof[:_MAX_SHOWN]
        is_complete = len(proof) <= _MAX_SHOWN
        key = proof[0].key
        end = last_return_ns(shown)
        self.findings.append(
            Finding(self.name, anomaly, sentence, key, proof_as_json(shown), end, is_complete, omission=omission)
        )

    def add_unwritten(
        self, history: KeyHistory, read: HistoryOperation, f: str, value: Hashable, if_failed: str, otherwise: str
    ) -> None:
        """Record that `read` has found a value that no `f` can have written. The last arguments are the headlines."""
        self.count("from_nowhere")
        for failed in history.failed:
            if failed.f == f and canonical(failed.value) == value and not precedes(read, failed):
                sentence = failed_write_seen(if_failed, failed, fact(read))
                self.add_finding("failed write seen", sentence, [read, failed])
                return
        self.add_finding("value from nowhere", format_finding(otherwise, fact(read)), [read])

    def add_miss(
        self, anomaly: Anomaly, headline: str, miss: Disagreement, *sightings: HistoryOperation, conclusion: str = ""
    ) -> None:
        """Record that a read missed the value of an acknowledged write. The `sightings` had found it in between."""
        write, read, value = miss
        found = (action(sighting, f"found {show(value)}") for sighting in sightings)
        missed = action(read, f"did not find {show(value)}")
        sentence = format_finding(headline, acknowledged(write), *found, missed, conclusion)
        self.add_finding(anomaly, sentence, [write, *sightings, read], miss.omission)

    def count(self, name: str, more: int = 1) -> None:
        """Increase the statistic `name` by the given amount."""
        self.statistics[name] += more

    def describe_counts(self, separator: str, **phrases: str) -> str:
        """List the given statistics, each with its phrase, unless it is zero."""
        return separator.join(
            f"{count} {phrase}" for name, phrase in phrases.items() if (count := self.statistics[name])
        )

    def summarize_delays(self, name: str) -> str:
        """Set the statistic `name` to the median and the maximum of the delays, and return the maximum as text."""
        self.statistics[name] = {"median": round(median(self.delays), 3), "largest": round(max(self.delays), 3)}
        return f"{max(self.delays):.3f} s"


def split_by_key(record: PairedOperations) -> list[KeyHistory]:
    operations, failed = grouped(record.operations, attrgetter("key")), grouped(record.failed, attrgetter("key"))
    return [KeyHistory(key, operations[key], failed[key]) for key in operations | failed]
