"""Writes the headline of a report, which says in a few words what happened and why.

    A write was lost: n2 took over without it
    Stale read: n1 was cut off
    n1 acknowledged a write while it was cut off

A cause is named only if the run shows it. The path of the value shows it best (`explanation/path_rules.py`). Without a path,
a headline names the leader when the value went missing, or a fault that was active while the missed write was made.
If a system's roles are unknown, the headline says only what the clients observed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from rashomon.faults.traits import FaultTraits
from rashomon.harness.checkers.anomalies import RESURRECTED_KEY
from rashomon.harness.checkers.run.conditions import Conditions
from rashomon.harness.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.harness.checkers.text.describe import DELETED_KEY_RETURNED
from rashomon.harness.checkers.text.finding_lines import is_invariant
from rashomon.harness.checkers.text.other_keys import OTHER_KEY
from rashomon.harness.diagnosis.explanation.path_cause import ALLOW_LAG
from rashomon.harness.diagnosis.fault_timeline import RoleInterval, has_no_majority, read_roles, replica_order
from rashomon.harness.diagnosis.finding_order import worst_first
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.history.events import last_time
from rashomon.harness.history.faults import RecordedInjection, find_injections
from rashomon.harness.history.flow_trials import FLOWS
from rashomon.harness.history.functions import DELETE, OVERWRITES
from rashomon.harness.report.narration.point import CheckedPoint
from rashomon.harness.report.operations import DisplayedOperation, read_operations
from rashomon.harness.report.pictures.finding import FindingView, read_findings
from rashomon.harness.report.run_directory import RunDirectory
from rashomon.harness.report.text import as_dictionary, as_integer, as_sentences
from rashomon.harness.report.trace_file import stored_before_reply
from rashomon.harness.run_result import RunResult
from rashomon.harness.text import capitalize, join_names

_MAX_FINDINGS = 50
"""The maximum number of findings that a report shows. The report also states the total number."""
_IN_FLIGHT_NS = 100_000_000
"""How long after its acknowledgment a write is assumed to be still on its way to other replicas."""
_LOST = {
    "lost write": "A write",
    "lost element": "An element",
    "lost entry": "An entry",
    "lost mail": "A message",
}


@dataclass(frozen=True)
class Headline:
    """The two parts of a headline, either of which can be empty."""

    summary: str = ""
    """What happened, such as `Stale read`."""
    detail: str = ""
    """What the name of the anomaly does not say, usually the cause, such as `n1 was cut off`."""

    @property
    def text(self) -> str:
        return ": ".join(filter(None, [self.summary, self.detail]))


@dataclass(frozen=True)
class FindingGroup:
    """A group of findings that have the same cause, possibly on different keys."""

    cause: str
    """A short description of the common cause. If the cause is unknown, this is empty and the group has a single finding."""
    findings: list[FindingView]


@dataclass(frozen=True)
class Causes:
    """The findings, roles and faults of a run, from which the causes of the findings are inferred."""

    findings: list[FindingView]
    intervals: list[RoleInterval]
    faults: list[RecordedInjection]
    keys_with_lost_writes: Collection[str] = ()
    """The keys on which acknowledged operations were certainly lost."""
    end: int = 0
    """The time of the run's last event, in nanoseconds."""
    has_programs: bool = False
    """Whether messages explain the findings. A fault that was merely active at the time is then not named as their cause."""
    has_steps: bool = False
    """Whether the faults hit the steps of a request. A finding then names its own cause, if that was confirmed."""

    def describe_cause(self, finding: FindingView) -> Headline | None:
        """Describe what happened in a finding and why, or return None if the cause is unknown.

        Findings with the same cause get exactly the same description.
        """
        symptom = _describe_symptom(finding)
        if finding.cause and not self.has_steps:
            return Headline(symptom, finding.cause)
        if finding.sentence.startswith(OTHER_KEY):
            return Headline(OTHER_KEY.rstrip("."))
        if primaries := self._rival_primaries(finding.operations):
            return Headline(symptom, f"{join_names(primaries)} were primaries at the same time")
        if not finding.operations or self.has_programs or self.has_steps or finding.facts:
            return None
        last = max(finding.operations, key=lambda operation: operation.call)
        if finding.anomaly == RESURRECTED_KEY:
            successor = self._successor(finding.operations, last)
            return Headline(symptom, f"{successor} took over without the delete") if successor else None
        if finding.anomaly in _LOST and (successor := self._successor(finding.operations, last)):
            return Headline(symptom, f"{successor} took over without it")
        if finding.anomaly in (*_LOST, "stale read"):
            earlier = [operation for operation in finding.operations if (operation.returned or 0) <= last.call]
            write = _last_acknowledged_write(earlier)
            # A write that began before the fault may have been replicated in time.
            outage = self._describe_outage(write.replica, write.returned, write.call) if write else ""
            if write and outage and finding.checker not in ALLOW_LAG:
                change = DELETE if write.f == DELETE else "write"
                return Headline(detail=f"{write.replica} acknowledged a {change} while it {outage}")
            is_lost = finding.anomaly in _LOST and finding.key in self.keys_with_lost_writes
            since = _latest_hindrance(earlier)
            if not is_lost and (outage := self._describe_outage(last.replica, last.call, since)):
                # Name both faults, because a lease may tolerate each of them alone.
                if any(traits.skews_clocks for _, traits in self._active_faults(last.replica, last.call)):
                    outage += ", with a faulty clock"
                return Headline("Stale read", f"{last.replica} {outage}")
            if finding.anomaly in _LOST and write and (leader := self._stayed_leader(write, last)):
                return Headline(symptom, f"{leader} stayed leader without it")
            if write and (leaders := self._rival_leaders(write, last)):
                return Headline(symptom, f"{' and '.join(leaders)} were both leaders")
            if last.replica and last.replica == self._successor(earlier, last):
                return Headline(symptom, f"the new leader {last.replica} answered without the write")
        return None

    def group_by_cause(self) -> list[FindingGroup]:
        """Group the findings by cause. The groups are ordered by their first finding."""
        groups: dict[str, FindingGroup] = {}
        for finding in self.findings:
            description = self.describe_cause(finding)
            cause = description.text if description else ""
            groups.setdefault(cause or f"finding {finding.number}", FindingGroup(cause, [])).findings.append(finding)
        return list(groups.values())

    def followers_that_acknowledged(self) -> list[str]:
        """Return the replicas that acknowledged the lost writes, if each of them was a follower at that time.

        The result is empty if a leader acknowledged any of the lost writes, or if the leader is unknown.
        """
        followers = set()
        for finding in self.findings:
            if finding.anomaly not in _LOST and finding.key not in self.keys_with_lost_writes:
                continue
            lost = _last_acknowledged_write(finding.operations)
            if lost is None or lost.replica is None or lost.returned is None:
                return []
            concurrent = [
                interval
                for interval in self.intervals
                if interval.began <= lost.returned and interval.ended >= lost.call
            ]
            leaders = {interval.replica for interval in concurrent if interval.is_leader}
            if not leaders or lost.replica in leaders:
                return []
            followers.add(lost.replica)
        return sorted(followers)

    def _describe_outage(self, replica: str | None, time: int | None, since: int | None = None) -> str:
        """Return a phrase such as `was cut off` if a fault made a running replica unavailable at `time`, or else an
        empty string.

        A fault on network links counts only if it separates the replica from the majority. A fault that began after the
        time `since` does not count.
        """
        replicas = {interval.replica for interval in self.intervals}
        for fault, traits in self._active_faults(replica, time):
            if since is not None and fault.begun_at > since:
                continue
            if traits.outage_phrase is None or traits.target_state == "down":  # a dead replica sends no responses
                continue
            if traits.category != "link" or (replica is not None and has_no_majority(replica, fault, replicas)):
                return traits.outage_phrase
        return ""

    def _active_faults(self, replica: str | None, time: int | None) -> list[tuple[RecordedInjection, FaultTraits]]:
        """Return the faults that hit the replica at this time, with their traits."""
        if replica is None or time is None:
            return []
        return [
            (fault, recorded_fault_traits(fault.fault))
            for fault in self.faults
            if replica in fault.targets and fault.began <= time <= (time if fault.ended is None else fault.ended)
        ]

    def _stayed_leader(self, lost: DisplayedOperation, last: DisplayedOperation) -> str | None:
        """Return the name of the stale leader that served the operation `last` without knowing the write `lost`, or
        None.

        The replica must have been isolated when another replica acknowledged `lost`. It must also have reported itself
        as the leader both then and when `last` completed.
        """
        leading = [
            interval
            for interval in self.intervals
            if interval.is_leader and interval.replica == last.replica != lost.replica
        ]
        times = (lost.returned or 0, last.returned or 0)
        has_led = all(any(interval.began <= time <= interval.ended for interval in leading) for time in times)
        return last.replica if has_led and self._describe_outage(last.replica, lost.returned) else None

    def _rival_leaders(self, write: DisplayedOperation, last: DisplayedOperation) -> list[str]:
        """Return the replicas that served the two operations, if both were leaders when `write` was acknowledged.

        Two leaders continue for a moment after a partition has healed, so no fault needs to be active then. But one of them
        must have been isolated when they began to lead together, because otherwise each may lead a different shard.
        """
        if write.replica is None or last.replica is None or write.replica == last.replica or write.returned is None:
            return []
        replicas = sorted((write.replica, last.replica), key=replica_order)
        first, second = (self._leader_since(replica, write.returned) for replica in replicas)
        if first is None or second is None:
            return []
        return replicas if any(self._describe_outage(replica, max(first, second)) for replica in replicas) else []

    def _rival_primaries(self, operations: Sequence[DisplayedOperation]) -> list[str]:
        """Return the SQL servers that committed the writes of a proof, if several did, and all still led at the end."""
        commits = [
            (operation.replica, operation.returned or 0)
            for operation in operations
            if operation.replica and operation.statements and operation.outcome == "ok" and not operation.only_reads
        ]
        replicas = sorted({replica for replica, _ in commits}, key=replica_order)
        last = max((time for _, time in commits), default=0)
        for replica, time in commits:
            since = self._leader_since(replica, last)
            if since is None or since > time:
                return []
        return replicas if len(replicas) > 1 else []

    def _leader_since(self, replica: str, time: int) -> int | None:
        """Return since when the replica had led without interruption at `time`, or None if it was not a leader then."""
        since = None
        for role in reversed(self.intervals):  # each new term starts another interval
            if role.replica == replica and role.is_leader and role.began <= time <= role.ended:
                since = time = role.began
        return since

    def _successor(self, operations: Sequence[DisplayedOperation], last: DisplayedOperation) -> str | None:
        """Return the new leader that took over without the write that was lost, or None if there was no such failover.

        `operations` are the operations of a finding, and `last` is the operation that missed the write. The new leader
        is the replica that led when `last` completed, provided that it first became the leader after the write was
        acknowledged. Returns None if several replicas without terms were leaders at once, because each of them may lead
        a different shard.
        """
        lost = _last_acknowledged_write(operations)
        if lost is None or last.returned is None:
            return None
        leading = [interval for interval in self.intervals if interval.is_leader]
        for time in (lost.returned or 0, last.returned):
            if len({role.replica for role in leading if not role.term and role.began <= time <= role.ended}) > 1:
                return None
        before = [interval.replica for interval in leading if interval.began <= (lost.returned or 0)]
        for interval in leading:
            if interval.began <= last.returned <= interval.ended:
                took_over = interval.began > (lost.returned or 0) and interval.replica not in (lost.replica, *before)
                return interval.replica if took_over and before else None
        return None


def read_causes(
    run: RunDirectory, operations: Sequence[DisplayedOperation] = (), numbers: Sequence[int] = ()
) -> Causes:
    """Read the faults and roles of a run, and its worst findings or those with these `numbers`.

    The findings' pictures also show nearby `operations`.
    """
    end = last_time([*run.events, *run.statuses])
    faults = find_injections(run.events)
    views = read_findings(run.results.checks, operations, faults, end)
    findings = [views[index] for index in numbers or worst_first(run.results)[:_MAX_FINDINGS]]
    lost_by_key = lost_counts_by_key(run.results)
    if any(finding.anomaly == "stale read" and finding.key in lost_by_key for finding in findings):
        lost = _lost_write_indexes(read_operations(run.events), lost_by_key)
        findings = [_rename_if_lost(finding, lost) for finding in findings]
    roles = read_roles(run.statuses, end, faults)
    return Causes(findings, roles, faults, lost_by_key.keys(), end, run.has_programs, run.has_request_steps)


def headline(result: RunResult, causes: Causes, point: CheckedPoint | None = None) -> Headline:
    """Return the headline of a run. The `point` of a scenario replaces only the headline of a valid run."""
    if result.verdict == "valid":
        return Headline(_describe_valid_run(result, point))
    if result.verdict == "unknown":
        return Headline("No verdict")
    if not causes.findings:
        return Headline("A violation was found")
    # The report shows this finding below the headline, so the two must agree.
    return headline_of_finding(causes.findings[0], causes, result.gone)


def headline_of_finding(finding: FindingView, causes: Causes, gone: str | None = None) -> Headline:
    """Return the headline of one finding. Without a cause, `gone` is used, which counts the lost operations."""
    if cause := causes.describe_cause(finding):
        return cause
    first_line = finding.lines.headline.rstrip(".")
    if causes.has_steps or finding.checker == FLOWS:
        return Headline(first_line)
    if gone and finding.anomaly != RESURRECTED_KEY:
        return Headline(_first_clause(gone))
    if is_invariant(finding.checker):
        # The anomaly's name is the rule that was violated. A finding with a single line is too long for a headline.
        return Headline(first_line if "\n" in finding.sentence else "A protocol invariant was violated")
    if finding.checker in (REQUIREMENTS, Conditions.name):
        return Headline(detail=first_line)
    return Headline(_describe_symptom(finding))


def _describe_valid_run(result: RunResult, point: CheckedPoint | None) -> str:
    if point is not None:
        return point.statement if point.is_shown else f"No violation found, but the run did not show {point.missing}"
    kept = as_sentences(result.kept.replicas) if result.kept else []
    if kept:
        return f"The write survived: {' and '.join(kept)} had it"
    return "Only anomalies that the isolation level allows" if result.allowed else "No violation found"


def _describe_symptom(finding: FindingView) -> str:
    if finding.anomaly == RESURRECTED_KEY:
        return DELETED_KEY_RETURNED.rstrip(".")
    return f"{_LOST[finding.anomaly]} was lost" if finding.anomaly in _LOST else capitalize(finding.anomaly)


def _latest_hindrance(earlier: Sequence[DisplayedOperation]) -> int | None:
    """Return the last time at which a fault can have kept a write from a reader. `earlier` proves the write's effect."""
    ends = [operation.returned for operation in earlier if operation.outcome == "ok" and operation.returned is not None]
    return max(ends) + _IN_FLIGHT_NS if ends else None


def lost_counts_by_key(result: RunResult) -> dict[str, int]:
    """Return the number of acknowledged operations that were lost on each key, according to the checkers' statistics."""
    statistics = [as_dictionary(check.statistics.get("gone")) for check in result.checks]
    return {
        key: as_integer(count) or 0 for lost in statistics for key, count in as_dictionary(lost.get("by_key")).items()
    }


def _lost_write_indexes(operations: Sequence[DisplayedOperation], lost_by_key: Mapping[str, int]) -> set[int | None]:
    """Return the history indexes of the lost writes. On each key, these are the last acknowledged writes."""
    changes: dict[str, list[int | None]] = {}
    for operation in operations:  # ordered by invocation time
        if operation.key is None or operation.key not in lost_by_key:
            continue
        if operation.outcome == "ok" and operation.f in OVERWRITES and operation.result != "false":
            changes.setdefault(operation.key, []).append(operation.index)
    return {index for key, indexes in changes.items() if lost_by_key[key] for index in indexes[-lost_by_key[key] :]}


def _rename_if_lost(finding: FindingView, lost: Collection[int | None]) -> FindingView:
    """Rename a stale read to a lost write if the write that it missed is also missing from the final reads."""
    missed = _last_acknowledged_write(finding.operations) if finding.anomaly == "stale read" else None
    if missed is None or missed.index not in lost:
        return finding
    sentence = f"{finding.sentence}\nThe write is also missing from the final reads."
    return replace(finding, anomaly="lost write", sentence=sentence)


def why_lost(finding: FindingView, steps: Iterable[Mapping[str, Any]]) -> str:
    """Return a sentence that explains a lost write, based on the simulator's trace.

    The result is empty unless the trace shows that only the acknowledging replica had the write on disk when it
    replied.
    """
    lost = _last_acknowledged_write(finding.operations) if finding.anomaly in _LOST else None
    if lost is None or lost.replica is None:
        return ""
    stored = stored_before_reply(steps, lost.f, lost.key, lost.value or "")
    return f"{lost.replica} replied before any other replica had the write on disk" if stored == (lost.replica,) else ""


def _last_acknowledged_write(operations: Sequence[DisplayedOperation]) -> DisplayedOperation | None:
    """Return the last acknowledged write among a finding's operations. This is the write that was lost or missed."""
    changes = [
        operation
        for operation in operations
        if operation.outcome == "ok"
        and (operation.value is not None or operation.f == DELETE)
        and not operation.only_reads
    ]
    return max(changes, key=lambda operation: operation.returned or 0, default=None)


def _first_clause(sentence: str) -> str:
    """Return the beginning of a sentence, up to its first colon, semicolon or parenthesis, with a capital first letter."""
    clause = sentence.partition(":")[0].partition(";")[0].partition(" (")[0]
    return capitalize(clause)
