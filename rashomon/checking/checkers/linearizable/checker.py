"""The `linearizable` checker, which checks each key of a history and builds the summary and statistics."""

from __future__ import annotations

import re
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from rashomon.checking.checkers.checker import Checker, CheckerTraits, CheckOptions, Limits, rejection
from rashomon.checking.checkers.limits import Budget, Stopped, max_operations
from rashomon.checking.checkers.linearizable.scheduler import (
    KeyPartition,
    ProgressReporter,
    decide_partitions,
    max_concurrency,
    split_by_key,
)
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.rule_model import RuleModel, describe_missing_specification
from rashomon.checking.checkers.models.traits import traits_of
from rashomon.checking.checkers.result import CheckResult, Finding, sort_findings
from rashomon.checking.checkers.run.final_reads import LAST_ROUND, final_reads_begin, harness_events, were_cut_short
from rashomon.checking.checkers.text.describe import called, span, what
from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, end_of, pair_events_in_parts
from rashomon.checking.history.values import single_line
from rashomon.common.text import counted, list_first

if TYPE_CHECKING:
    from rashomon.checking.checkers.run.lost_operations import LostOperations

_MAX_KEYS_IN_SENTENCE = 5
_MAX_UNDECIDED_IN_STATISTICS = 20
_MAX_PENDING_IN_SENTENCE = 3
_AVOID_DELETES = "avoid deletes on a busy key (they rule out the fast algorithm)"


class Linearizable(Checker):
    """Checks that a history is linearizable with respect to a model.

    A history is linearizable if each operation can be assigned an instant between its call and its return, so that
    executing the operations in that order on a single copy of the model gives the recorded results. An operation with
    an unknown outcome may take effect at any time after its call, or never. Each key is checked separately.
    """

    name = "linearizable"
    question = "Is there a single order of the operations that explains all results and respects real-time order?"
    traits = CheckerTraits(checks_deletes=True, needs_sequential_model=True)

    def __init__(self, linearization: bool = False, verdict_only: bool = False) -> None:
        """If `linearization` is true, the result for a valid history includes a linearization.

        If `verdict_only` is true, violations are not explained, so the result has no findings.
        """
        self.linearization = linearization
        self.verdict_only = verdict_only

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        if options.model is None:
            return self._unknown("no model was given: set `model` in the options of the check")
        if isinstance(options.model, RuleModel):
            return self._unknown(f"{describe_missing_specification(options.model)}: remove this checker")
        limits = options.limits
        parts = []
        budget = Budget(limits)
        seconds_used = 0.0
        try:
            for record in pair_events_in_parts(history, options.model.partition, max_operations(limits)):
                if (rejected := rejection(self.name, record, options.model)) is not None:
                    return rejected
                began = time.monotonic()
                remaining = budget.remaining(seconds_used)
                parts.append(self._check_part(record, options.model, remaining, history, options.skips_final_reads))
                seconds_used += time.monotonic() - began
                del record  # otherwise it would stay in memory while the next part is read
        except BadHistory as error:
            return self._unknown(f"the history is malformed: {error}")
        return self._result(parts)

    def check_record(self, record: PairedOperations, model: Model, limits: Limits) -> CheckResult:
        """Check paired operations, after verifying that the model supports all of them."""
        rejected = rejection(self.name, record, model)
        return self.check_validated_record(record, model, limits) if rejected is None else rejected

    def check_validated_record(self, record: PairedOperations, model: Model, limits: Limits) -> CheckResult:
        """Check paired operations that the caller has already validated with `model.problem`."""
        return self._result([self._check_part(record, model, limits)])

    def _check_part(
        self,
        record: PairedOperations,
        model: Model,
        limits: Limits,
        history: Sequence[Event] = (),
        skips_final_reads: bool = False,
    ) -> _Part:
        """Check the keys in `record`. If the run's `history` is given, its final reads are used to count lost operations."""
        reporter = ProgressReporter(limits)
        budget = Budget(reporter.limits, reporter.report)
        partitions = split_by_key(record, model)
        decide_partitions(partitions, model, budget, reporter)
        part = _Part(_statistics(partitions, record))
        violated = [partition for partition in partitions if partition.is_violated]
        undecided = [partition for partition in partitions if partition.result is None]
        if undecided:
            part.undecided = _undecided_reason(undecided, model)
        if violated and not self.verdict_only:
            from rashomon.checking.checkers.linearizable.explain.findings import explain_violations  # slow to import

            reporter.set_phase("explaining")
            since = len(history) if skips_final_reads else final_reads_begin(history)
            part.findings = explain_violations(violated, model, budget.remaining(), budget.seconds_left, since)
            if since is not None:
                _add_losses(part, violated, model, history, since)
        elif self.linearization and not violated and not undecided:
            from rashomon.checking.checkers.linearizable.linearization import linearize_partitions  # slow to import

            reporter.set_phase("ordering")
            try:
                part.linearization = linearize_partitions(partitions, model, budget)
            except Stopped as stopped:
                part.no_linearization = f"{stopped.sentence}; {stopped.hint}"
        return part

    def _result(self, parts: Sequence[_Part]) -> CheckResult:
        statistics = _join_statistics([part.statistics for part in parts])
        undecided = _undecided_sentence(parts, len(statistics["undecided_keys"]))
        if statistics["violating_keys"]:
            findings = sort_findings(finding for part in parts for finding in part.findings)
            sentence = _violation_sentence(statistics["violating_keys"], undecided)
            gone = ""
            if lost := [loss for part in parts for loss in part.losses]:
                from rashomon.checking.checkers.run.lost_operations import (
                    describe_lost_operations,
                    lost_operation_statistics,
                )

                gone, statistics["gone"] = describe_lost_operations(lost), lost_operation_statistics(lost)
            return CheckResult(self.name, "violation", sentence, findings, statistics, gone=gone)
        if undecided:
            return self._unknown(undecided, statistics)
        sentence = _valid_sentence(statistics)
        linearization = None
        if self.linearization:
            linearization = {key: order for part in parts for key, order in part.linearization.items()}
            missing = next((part.no_linearization for part in parts if part.no_linearization), "")
            if missing:
                sentence = f"{sentence}; the linearization could not be computed: {missing}"
                linearization = None
        return CheckResult(self.name, "valid", sentence, statistics=statistics, linearization=linearization)


@dataclass
class _Part:
    """The result of checking a subset of the keys. It does not keep their full histories in memory."""

    statistics: dict[str, Any]
    findings: list[Finding] = field(default_factory=list)
    losses: list[LostOperations] = field(default_factory=list)
    undecided: tuple[str, str] | None = None
    """The name of an undecided key, and a message that says why it is undecided and what to change."""
    linearization: dict[str, list[HistoryOperation]] = field(default_factory=dict)
    no_linearization: str = ""
    """A message that says why no linearization could be computed and what to change. Empty otherwise."""


def _add_losses(
    part: _Part, violated: Sequence[KeyPartition], model: Model, history: Sequence[Event], since: int
) -> None:
    """Compare the violated keys with the final reads, which begin at the position `since`."""
    # These modules are slow to import.
    from rashomon.checking.checkers.linearizable.explain.losses import with_proved_losses
    from rashomon.checking.checkers.run.lost_operations import find_lost_operations, without_lost_deletes

    is_complete = not were_cut_short(history, since)
    last_round = harness_events(history, since).get(LAST_ROUND, since)
    findings = []
    for partition in violated:
        operations = partition.operations
        loss = find_lost_operations(partition.key, operations, model, since, last_round) if is_complete else None
        if loss := loss and without_lost_deletes(loss, model):
            part.losses.append(loss)
        own = [finding for finding in part.findings if finding.key == partition.key]
        findings += with_proved_losses(own, operations, loss, model, since)
    part.findings = findings


def _join_statistics(parts: Sequence[dict[str, Any]]) -> dict[str, Any]:
    """Merge the statistics of several subsets of the keys: add numbers, concatenate lists, and keep the highest
    concurrency.
    """
    joined = dict(parts[0])
    for part in parts[1:]:
        joined["most_open_at_once"], joined["most_open_key"] = max(
            (statistics["most_open_at_once"], statistics["most_open_key"] or "") for statistics in (joined, part)
        )
        for name, value in part.items():
            if name == "algorithms":
                joined[name] = dict(Counter(joined[name]) + Counter(value))
            elif not name.startswith("most_open"):
                joined[name] += value
    return joined


def _valid_sentence(statistics: dict[str, Any]) -> str:
    if not statistics["ok"]:
        return "there is nothing to check: no client completed an operation"
    crashed, count = statistics["crashed"], statistics["ok"] + statistics["crashed"]
    unknown = f", including {crashed:,} with an unknown outcome" if crashed else ""
    keys = (
        f" on {statistics['keys']:,} keys"
        if statistics["keys"] > 1
        else " on 1 key"
        if statistics["most_open_key"]
        else ""
    )
    failed = f"; {statistics['failed']:,} more failed" if statistics["failed"] else ""
    if count == 1:
        return f"the only operation{keys} is linearizable{failed}"
    return f"all {count:,} operations{keys} are linearizable{unknown}{failed}"


def without_other_outcomes(sentence: str) -> str:
    """Remove the counts of failed operations and unknown outcomes from the sentence of a valid check."""
    return re.sub(r", including [\d,]+ with an unknown outcome|; [\d,]+ more failed", "", sentence)


def _violation_sentence(keys: Sequence[str], undecided: str) -> str:
    sentence = "the history is not linearizable"
    if list(keys) != [""]:
        names = list_first([single_line(key) or "(none)" for key in keys], _MAX_KEYS_IN_SENTENCE)
        sentence += f" for {'key' if len(keys) == 1 else 'keys'} {names}"
    return f"{sentence}; {undecided}" if undecided else sentence


def _undecided_sentence(parts: Sequence[_Part], undecided_keys: int) -> str:
    """Say why one key is undecided, and how many other keys are undecided. Returns an empty string if all keys are
    decided.
    """
    if not undecided_keys:
        return ""
    name, reason = next(part.undecided for part in parts if part.undecided is not None)
    others = undecided_keys - 1
    more = "" if not others else f" (and {counted(others, 'more key')})"
    return f"{name} is undecided{more}: {reason}"


def _undecided_reason(undecided: Sequence[KeyPartition], model: Model) -> tuple[str, str]:
    """Return the name of an undecided key and a message about it.

    The message says which limit was reached, which operations were pending at that point, and what to change.
    """
    searched = (partition for partition in undecided if partition.progress.current_operation is not None)
    partition = next(searched, undecided[0])
    progress, stopped = partition.progress, partition.stopped
    assert stopped is not None
    name = f"key {single_line(partition.key)}" if partition.key or len(undecided) > 1 else "the history"
    hints = [stopped.hint]
    if progress.explored > 0 and stopped.limit in ("time", "memory"):
        has_many_crashed = 2 * progress.crashed_now > progress.open_now
        hints.insert(0, "rotate keys sooner" if has_many_crashed else "use fewer processes per key")
        if traits_of(model).is_faster_with_unique_values:
            has_deletes = any(operation.f == DELETE for operation in partition.operations)
            hints.insert(0, _AVOID_DELETES if has_deletes else "write each value only once")
    return name, f"{stopped.sentence}{_search_position(partition)}; {_join(hints, 'or')}"


def _search_position(partition: KeyPartition) -> str:
    """Say at which operation the search stopped, and which other operations were pending when that operation returned."""
    current = partition.progress.current_operation
    if current is None:
        return "" if partition.was_started else " before this key was checked"
    pending = [
        operation for operation in partition.operations if operation.began < end_of(current) <= end_of(operation)
    ]
    stopped_at = next(operation for operation in pending if operation.index == current.index)
    completed = [operation for operation in pending if operation.ended is not None and operation is not stopped_at]
    crashed = [operation for operation in pending if operation.ended is None]
    listed = list(map(what, completed[:_MAX_PENDING_IN_SENTENCE]))
    if len(completed) > len(listed):
        listed.append(f"{len(completed) - len(listed):,} more")
    if crashed:
        first = f"{what(crashed[0])} at {called(crashed[0])}"
        count = "one operation" if len(crashed) == 1 else f"{len(crashed):,} operations"
        listed.append(f"{count} with an unknown outcome ({'starting with ' if len(crashed) > 1 else ''}{first})")
    others = f", while {_join(listed, 'and')} {'was' if len(pending) == 2 else 'were'} pending" if listed else ""
    return f" at {what(stopped_at)} ({span(stopped_at)}){others}"


def _join(parts: Sequence[str], word: str) -> str:
    *others, last = parts
    return f"{', '.join(others)} {word} {last}" if others else last


def _search_window(partition: KeyPartition, current: HistoryOperation) -> tuple[int, int]:
    """Return the time window, in nanoseconds, in which the search got stuck.

    The window starts at the call of the oldest operation that was pending when `current` returned, and ends at that
    return. Other operations with an unknown outcome are ignored, because they stay pending forever.
    """
    position = current.began if current.ended is None else current.ended
    begins = min(
        (
            operation.call_ns
            for operation in partition.operations
            if operation.ended is not None and operation.began <= position <= operation.ended
        ),
        default=current.call_ns,
    )
    return begins, current.call_ns if current.return_ns is None else current.return_ns


def _statistics(partitions: Sequence[KeyPartition], record: PairedOperations) -> dict[str, Any]:
    algorithms = Counter(partition.result.algorithm for partition in partitions if partition.result is not None)
    concurrency = [(max_concurrency(partition.operations), partition.key) for partition in partitions]
    max_pending, max_pending_key = max(concurrency, default=(0, None))
    undecided = [partition for partition in partitions if partition.result is None]
    return {
        "keys": len(partitions),
        **record.counts(),
        "algorithms": dict(algorithms),
        "undecided_keys": [partition.key for partition in undecided],
        "undecided": [_undecided_statistics(partition) for partition in undecided[:_MAX_UNDECIDED_IN_STATISTICS]],
        "violating_keys": [partition.key for partition in partitions if partition.is_violated],
        "most_open_at_once": max_pending,
        "most_open_key": max_pending_key,
        "configurations": sum(partition.progress.explored for partition in partitions),
    }


def _undecided_statistics(partition: KeyPartition) -> dict[str, Any]:
    """Return the statistics for an undecided key. The times in `window` are nanoseconds since the start of the run."""
    progress = partition.progress
    current = progress.current_operation
    return {
        "key": partition.key,
        "limit": partition.limit_reached,
        "window": None if current is None else list(_search_window(partition, current)),
        "open": progress.open_now,
        "crashed": progress.crashed_now,
        "configurations": progress.explored,
    }
