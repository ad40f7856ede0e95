"""The conditions that a `valid` verdict needs, in addition to checkers that found no violation.

Errors and silence contradict nothing, so no checker objects to them. Each condition therefore asks for positive
evidence. Every entry point gets its verdict through this module.

    OPERATIONS_WORKED    the changes and observations that decide the verdict succeeded     `operation_evidence.py`
    WORKS_AGAIN          after healing, the workload's operations succeed on fresh keys     `workloads/probe_client.py`
    DATA_SEEN_AGAIN      after healing, the keys with acknowledged changes can be read      `engine/recovery/evidence.py`
    CAUGHT_UP            no replica that serves reads still lacks an acknowledged write     the same
    SERVES_AGAIN         each replica that had worked responds normally after healing       `engine/recovery/silent_replicas.py`
    WAITED_FOR_DATA      the run did not stop waiting for missing data                      `unconfirmed_losses.py`
    FIX_EXERCISED        in a replay, the operations that proved the finding succeeded      `engine/required_operations.py`
    STAYED_INSIDE        no connection to an outside server was blocked; findings need it too    `runs/real.py`
    CALLS_WORKED         no log has an error that Rashomon may have caused; only findings need it    `systems/own_errors.py`
    BALLAST_KEPT         no ballast vanished before the first fault; findings need it too   `engine/ballast.py`
    RESPONSES_UNDERSTOOD the verdict does not depend on a response of a new form            `readings.py`
    TEST_SOUND           the run was complete, a fault took effect, and the client passed its check

A history that does not come from a run needs only the first condition.

`minimum_operations: 0` drops the first two conditions, and a run without final reads drops the next three. A
scenario drops all five by default. If a custom model declares neither `changes` nor `observations`, every function that
was tried must succeed once.

Some defects meet all conditions: a replica that has never worked, old keys that can be read but no longer changed,
an element that a queue drops during a `dequeue` with an unknown outcome, and a log that forgets its committed offsets.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

from rashomon.checking.checkers.anomalies import RESURRECTED_KEY
from rashomon.checking.checkers.checker import Checker, CheckerTraits, CheckOptions
from rashomon.checking.checkers.result import CheckResult, Finding, Verdict, worst
from rashomon.checking.checkers.run.assertions import Assertions
from rashomon.checking.checkers.run.error_counts import count_errors
from rashomon.checking.checkers.run.operation_evidence import (
    MANY,
    Attempts,
    OperationEvidence,
    attempts_by_level,
    collect_evidence,
    operations_of_run,
)
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.ballast import BallastRecord, vanished_keys
from rashomon.checking.history.events import HARNESS, Event, recorded_by_harness
from rashomon.checking.history.operations import count_operations
from rashomon.checking.history.values import single_line
from rashomon.common.text import counted

OPERATIONS_WORKED: Final = "the deciding operations worked"
WORKS_AGAIN: Final = "the system works again"
DATA_SEEN_AGAIN: Final = "the data was seen again"
CAUGHT_UP: Final = "the replicas caught up"
SERVES_AGAIN: Final = "the replicas serve again"
WAITED_FOR_DATA: Final = "missing data was awaited"
FIX_EXERCISED: Final = "the replay exercised the fix"
STAYED_INSIDE: Final = "the project needed no outside server"
CALLS_WORKED: Final = "Rashomon failed no call on a file"
BALLAST_KEPT: Final = "the store evicted no ballast"
RESPONSES_UNDERSTOOD: Final = "the responses were understood"
TEST_SOUND: Final = "the test itself was sound"

UNREADABLE_KEY, REPLICA_BEHIND, LOST_WRITE = "unreadable key", "replica behind", "lost write"
NOT_RECOVERED: Final = "replica not recovered"
UNDECLARED_MODEL: Final = (
    "not checked: whether a change took effect and was observed, because the model declares no `changes` and "
    "`observations`"
)
_CONDITION = "condition"
_LIVENESS = "liveness"  # importing that checker would slow down the start of `rashomon check`


# ---- the deciding operations


def require_operations(result: CheckResult, evidence: OperationEvidence) -> CheckResult:
    """Return the result for a history that is not a run's. It is `valid` only if the deciding operations worked."""
    if result.verdict == "valid" and (problem := _problem_of_operations(evidence)):
        return replace(result, verdict="unknown", sentence=problem, findings=[], unmet=OPERATIONS_WORKED)
    if result.verdict == "unknown" and not evidence.has_success:
        return replace(result, unmet=OPERATIONS_WORKED)
    if result.verdict == "valid" and evidence.functions:
        result.statistics.setdefault("warning", UNDECLARED_MODEL)
    return result


def _problem_of_operations(evidence: OperationEvidence) -> str | None:
    changes, observations = evidence.changes, evidence.observations
    if not evidence.has_success:
        return "there is nothing to check: no operation succeeded"
    for function in evidence.functions:
        if not function.successes:
            return _describe_failures(function, "succeeded, so the history proves little")
    if changes.were_tried and not (changes.successes or evidence.is_change_seen):
        return _describe_failures(changes, "took effect or was seen, so there was no data to check")
    if observations.were_tried and not observations.successes:
        return _describe_failures(observations, "succeeded, so lost data would go unnoticed")
    if min(changes.successes, observations.successes) >= MANY and not evidence.is_change_seen:
        return (
            "changes were acknowledged, but no observation showed any of them, so they may all be lost: check that the "
            "clients read what they change"
        )
    return evidence.doubt


def _describe_failures(attempts: Attempts, consequence: str) -> str:
    error = f" ({single_line(attempts.error)})" if attempts.error else ""
    return f"no {single_line(attempts.name)} {consequence}{error}: make these operations succeed, and test again"


def _problem_of_operations_in_run(history: Sequence[Event], options: CheckOptions) -> str | None:
    operations = count_operations(history)
    minimum = options.minimum_operations
    if operations.ok < minimum:
        frequent = [error for error in count_errors(history) if error.count > operations.ok]
        why = next((f"; {error.count:,} ended with {error.text}" for error in frequent), "")
        return f"only {operations.ok} operations succeeded, but a verdict needs at least {minimum}{why}"
    for f, counts in operations.by_function.items():
        if not counts.ok and counts.unsuccessful >= (1 if options.every_function_must_succeed else MANY):
            why = next((f" ({error.text})" for error in count_errors(history) if error.f == f), "")
            return f"none of {counts.unsuccessful:,} {f} operations succeeded{why}, so the run proves little"
    for attempts in attempts_by_level(history):
        if not attempts.successes:
            return _describe_failures(attempts, "succeeded, so that level was not tested")
    return _problem_of_operations(collect_evidence(operations_of_run(history), options.model))


# ---- the end of a run


def condition_event(condition: str, problem: str | None, finding: Finding | None = None, *others: Finding) -> Event:
    """Return the history event that records a condition. It is met if there is neither a problem nor a finding."""
    event: dict[str, Any] = {"type": "info", "process": HARNESS, "f": _CONDITION, "condition": condition}
    if finding is None:
        return {**event, "value": problem or condition, "is_met": problem is None}
    proof = {"anomaly": finding.anomaly, "of_key": finding.key, "operations": finding.operations}
    if others:
        event["others"] = [condition_event(condition, None, other) for other in others]
    return {**event, "value": finding.sentence, "is_met": False, **proof}


class Conditions(Checker):
    """Checks that a run has the evidence that `valid` needs. It runs in every run in which no other checker finds a
    violation, and its result is shown only if a condition is not met.
    """

    name = "conditions"
    question = "Did the operations work, and was the data there after healing, on every replica?"
    traits = CheckerTraits(
        shown_by_final_reads=(UNREADABLE_KEY, REPLICA_BEHIND, LOST_WRITE, RESURRECTED_KEY, NOT_RECOVERED)
    )

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        unmet = list(self._unmet_after_healing(history, options)) if options.verifies_recovery else []
        if violations := [result for result in unmet if result.verdict == "violation"]:
            return violations[0]
        if event := recorded_conditions(history).get(FIX_EXERCISED):  # it is recorded only if it is not met
            return self._unknown(str(event["value"]), unmet=FIX_EXERCISED)
        if options.minimum_operations and (problem := _problem_of_operations_in_run(history, options)):
            return self._unknown(problem, unmet=OPERATIONS_WORKED)
        return unmet[0] if unmet else CheckResult(self.name, "valid", "all conditions are met")

    def _unmet_after_healing(self, history: Sequence[Event], options: CheckOptions) -> Iterator[CheckResult]:
        recorded = recorded_conditions(history)
        is_probed = options.minimum_operations and options.scenario is None
        conditions = [WORKS_AGAIN, DATA_SEEN_AGAIN, CAUGHT_UP] if is_probed else [DATA_SEEN_AGAIN, CAUGHT_UP]
        if SERVES_AGAIN in recorded:  # it is recorded only if it is not met
            conditions.append(SERVES_AGAIN)
        for condition in conditions:
            event = recorded.get(condition)
            if event is None:
                sentence = "the run ended before its recovery was verified, so it may have missed a lost write"
                yield self._unknown(sentence, unmet=condition)
            elif "anomaly" in event:
                findings = [
                    Finding(
                        self.name,
                        proof["anomaly"],
                        str(proof["value"]),
                        proof["of_key"],
                        list(proof["operations"]),
                        event["time"],
                    )
                    for proof in (event, *event.get("others", ()))
                ]
                yield CheckResult(self.name, "violation", first_line(findings[0].sentence), findings, unmet=condition)
            elif not event["is_met"]:
                yield self._unknown(str(event["value"]), unmet=condition)


def recorded_conditions(history: Sequence[Event]) -> dict[str, Event]:
    """Return the `condition_event` of each condition that a run has recorded."""
    return {event["condition"]: event for event in recorded_by_harness(history, _CONDITION)}


def interference_result(history: Sequence[Event], condition: str) -> CheckResult | None:
    """Return the only result of a run in which Rashomon itself may have caused any anomaly, or None if `condition` is met."""
    event = recorded_conditions(history).get(condition)  # it is recorded only if it is not met
    return CheckResult(Conditions.name, "unknown", str(event["value"]), unmet=condition) if event else None


def full_store_result(history: Sequence[Event], has_violation: bool) -> CheckResult | None:
    """Return the only result of a run whose store has evicted or refused ballast, or None."""
    if keys := vanished_keys(history):
        sentence = (
            f"{counted(len(keys), 'acknowledged key')} of filler data, such as {keys[0]}, vanished before any fault. That is a "
            "bug, unless the store evicts data by design. If it does, lower `ballast_mib`, or `explore.ballast_mib` in a search"
        )
        return CheckResult(Conditions.name, "unknown", sentence, unmet=BALLAST_KEPT)
    record = BallastRecord.in_history(history)
    if record and record.end == "refused" and not has_violation:
        return CheckResult(Conditions.name, "unknown", single_line(str(record)), unmet=OPERATIONS_WORKED)
    return None


# ---- the verdict of a run


class Circumstances(NamedTuple):
    """The facts about a run that its history does not show. The fields are those of `RunResult`."""

    error: str | None = None
    audit: Sequence[str] = ()
    tainted: str | None = None
    interrupted: bool = False
    client_bug: str | None = None

    @property
    def distrust(self) -> str | None:
        """Why not even a violation in the history can be trusted, or None."""
        if self.error is not None:
            return f"the run failed: {self.error}"
        if self.audit:
            return f"the history is malformed: {self.audit[0]}"
        return None if self.tainted is None else f"the network of this run can't be trusted: {self.tainted}"


class RunVerdict(NamedTuple):
    verdict: Verdict
    reason: str
    unmet: str | None
    """The condition that is not met, or None if the checkers alone decide the verdict."""


def causes_first(check: CheckResult) -> tuple[bool, ...]:
    """The sort key for `unknown` results. If the operations did not work, or did not resume, that causes the other doubts."""
    return check.unmet != RESPONSES_UNDERSTOOD, check.unmet != OPERATIONS_WORKED, check.checker != _LIVENESS


def decide(checks: Sequence[CheckResult], circumstances: Circumstances) -> RunVerdict:
    """Return the verdict of a run. `checks` comes from `run_checkers`, so it includes the result of `Conditions`."""
    if circumstances.distrust:
        return RunVerdict("unknown", circumstances.distrust, TEST_SOUND)
    verdict = worst(check.verdict for check in checks)
    decisive = [check for check in checks if check.verdict == verdict]
    if verdict == "violation":
        first = decisive[0]
        return RunVerdict(verdict, first.findings[0].sentence if first.findings else first.sentence, first.unmet)
    if circumstances.interrupted:
        reason = "the run was interrupted, so it may have missed a violation, such as a lost write: run it again"
        return RunVerdict("unknown", reason, TEST_SOUND)
    if not decisive:
        return RunVerdict("unknown", "there is nothing to check: the history is empty", OPERATIONS_WORKED)
    if verdict == "valid" and circumstances.client_bug:
        reason = f"the client failed its check, so the run proves nothing: {circumstances.client_bug}"
        return RunVerdict("unknown", reason, TEST_SOUND)
    first = min(decisive, key=causes_first) if verdict == "unknown" else decisive[0]
    held = [
        check for check in decisive if verdict == "valid" and check.checker == Assertions.name and check is not first
    ]
    return RunVerdict(verdict, "; ".join(check.sentence for check in (first, *held)), first.unmet)
