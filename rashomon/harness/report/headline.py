"""The headline of a report: what happened and why, in at most ten words.

    A write was lost: n2 took over without it
    An old value was read: n1 was cut off
    n1 acknowledged a write while it was cut off

The cause is named only if the run shows it: who led when the lost value was missed, and which fault was active. Of a system
whose roles aren't known, the headline says only what clients saw.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from rashomon.faults.cluster import CLIENT
from rashomon.faults.traits import FaultTraits
from rashomon.harness.fault_catalogue import recorded_fault_traits
from rashomon.harness.history.faults import RecordedInjection, find_injections
from rashomon.harness.report.fault_timeline import RoleInterval, read_roles
from rashomon.harness.report.finding_picture import FindingView, read_findings
from rashomon.harness.report.operations import DisplayedOperation, last_time, read_operations
from rashomon.harness.report.persisted_write import stored_before_answer
from rashomon.harness.report.run_folder import RunFolder
from rashomon.harness.report.summary import Summary
from rashomon.harness.report.text import as_dictionary, as_integer
from rashomon.harness.run_result import RunResult

_MOST_FINDINGS = 50
"""A page shows no more, and says how many there are."""
_LOST = {
    "lost write": "A write",
    "lost element": "An element",
    "lost entry": "An entry",
    "lost mail": "A mail",
}
_WRITES = ("write", "cas", "put", "delete")
"""The functions of registers and keys. What is gone of these is always the last that was written."""


@dataclass(frozen=True)
class Accident:
    """Findings with one cause, however many keys it cost."""

    cause: str
    """Empty if the run doesn't show the cause: then it is one finding alone."""
    findings: list[FindingView]


@dataclass(frozen=True)
class Causes:
    """What a run shows of the causes of its findings."""

    findings: list[FindingView]
    intervals: list[RoleInterval]
    faults: list[RecordedInjection]
    gone_keys: Collection[str] = ()
    """The keys of which acknowledged operations are gone for certain."""
    end: int = 0
    """The last moment of the run, in nanoseconds."""

    def of(self, finding: FindingView) -> str:
        """Return what happened and why, in the same words for all findings with this cause; empty if it isn't known."""
        if not finding.operations:
            return ""
        last = max(finding.operations, key=lambda operation: operation.call)
        if finding.anomaly in _LOST and (successor := self._successor(finding.operations, last)):
            return f"{_LOST[finding.anomaly]} was lost: {successor} took over without it"
        if finding.anomaly in (*_LOST, "stale read"):
            write = _acknowledged(finding.operations)
            if write and (how := self._cut_off(write.replica, write.returned)):
                return f"{write.replica} acknowledged a write while it {how}"
            is_lost = finding.anomaly in _LOST and finding.key in self.gone_keys
            if not is_lost and (how := self._cut_off(last.replica, last.call)):
                # A lease may survive each of the two faults alone.
                if any(traits.category == "clock" for _, traits in self._active_faults(last.replica, last.call)):
                    return f"Old value read: {last.replica} {how}, its clock wrong"
                return f"An old value was read: {last.replica} {how}"
            if finding.anomaly in _LOST and write and (leader := self._stayed_leader(write, last)):
                return f"{_LOST[finding.anomaly]} was lost: {leader} stayed leader without it"
        return ""

    def accidents(self) -> list[Accident]:
        """Return the findings by their causes, in the order of the first of each."""
        found: dict[str, Accident] = {}
        for finding in self.findings:
            cause = self.of(finding)
            found.setdefault(cause or f"finding {finding.number}", Accident(cause, [])).findings.append(finding)
        return list(found.values())

    def followers_that_acknowledged(self) -> list[str]:
        """Return the replicas that acknowledged all that is lost, if another one led each time; else nothing."""
        found = set()
        for finding in self.findings:
            if finding.anomaly not in _LOST and finding.key not in self.gone_keys:
                continue
            lost = _acknowledged(finding.operations)
            if lost is None or lost.replica is None or lost.returned is None:
                return []
            then = [one for one in self.intervals if one.began <= lost.returned and one.ended >= lost.call]
            leaders = {interval.replica for interval in then if interval.is_leader}
            if not leaders or lost.replica in leaders:
                return []
            found.add(lost.replica)
        return sorted(found)

    def _cut_off(self, replica: str | None, time: int | None) -> str:
        """Return how a fault kept the replica from the others at this time: `was cut off`; empty if none did."""
        for fault, traits in self._active_faults(replica, time):
            if traits.outage_phrase is None or traits.target_state == "down":  # a dead replica sends no responses
                continue
            if traits.category != "link" or (replica is not None and self._has_no_majority(replica, fault)):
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

    def _has_no_majority(self, replica: str, partition: RecordedInjection) -> bool:
        """Whether the replica reaches no majority. In a ring, all replicas are targets, and each reaches one."""
        ends = [set(link.split("->")) - {CLIENT} for link in partition.links]
        lost = {end for link in ends if replica in link for end in link} - {replica}
        replicas = {interval.replica for interval in self.intervals}.union(*ends)
        return 0 < len(replicas) <= 2 * len(lost)

    def _stayed_leader(self, lost: DisplayedOperation, last: DisplayedOperation) -> str | None:
        """Return who missed the lost value as a leader, if it had led on, cut off, while another replica acknowledged it."""
        leading = [one for one in self.intervals if one.is_leader and one.replica == last.replica != lost.replica]
        times = (lost.returned or 0, last.returned or 0)
        has_led = all(any(one.began <= time <= one.ended for one in leading) for time in times)
        return last.replica if has_led and self._cut_off(last.replica, lost.returned) else None

    def _successor(self, operations: Sequence[DisplayedOperation], last: DisplayedOperation) -> str | None:
        """Return who led when the lost value was missed, if it had taken over from another leader since it was acknowledged.

        Nobody, if several led at one of these times, and have no terms: each may lead a part of the keys.
        """
        lost = _acknowledged(operations)
        if lost is None or last.returned is None:
            return None
        leading = [interval for interval in self.intervals if interval.is_leader]
        for time in (lost.returned or 0, last.returned):
            if len({one.replica for one in leading if not one.term and one.began <= time <= one.ended}) > 1:
                return None
        before = [interval.replica for interval in leading if interval.began <= (lost.returned or 0)]
        for interval in leading:
            if interval.began <= last.returned <= interval.ended:
                took_over = interval.began > (lost.returned or 0) and interval.replica not in (lost.replica, *before)
                return interval.replica if took_over and before else None
        return None


def read_causes(run: RunFolder, operations: Sequence[DisplayedOperation] = ()) -> Causes:
    """Return the findings of a run, its faults, and who led. The pictures of findings show the `operations` around them."""
    end = last_time([*run.events, *run.statuses])
    faults = find_injections(run.events)
    findings = read_findings(run.results.checks, operations, faults, end)[:_MOST_FINDINGS]
    gone = _gone_by_key(run.results)
    if any(finding.anomaly == "stale read" and finding.key in gone for finding in findings):
        lost = _gone_writes(read_operations(run.events), gone)
        findings = [_named_as_lost(finding, lost) for finding in findings]
    return Causes(findings, read_roles(run.statuses, end, faults), faults, gone.keys(), end)


def headline(summary: Summary, causes: Causes) -> str:
    """Return the headline of a run."""
    if summary.verdict == "valid":
        kept = summary.kept_by
        if kept:
            return f"The write was kept: {' and '.join(kept)} had it"
        return "Only anomalies that the demanded level allows" if summary.has_allowed else "All answers fit together"
    if summary.verdict == "unknown" or not causes.findings:
        return "No verdict"
    if known := causes.of(causes.findings[0]):  # what is below the headline must fit it
        return known
    if summary.gone:
        return _first_clause(summary.gone)
    anomaly = causes.findings[0].anomaly
    return f"{_LOST[anomaly]} was lost" if anomaly in _LOST else f"{anomaly[:1].upper()}{anomaly[1:]}"


def _gone_by_key(result: RunResult) -> dict[str, int]:
    """Return how many acknowledged operations of each key are gone, as `results.json` says."""
    gone = [as_dictionary(check.statistics.get("gone")) for check in result.checks]
    return {key: as_integer(count) or 0 for found in gone for key, count in as_dictionary(found.get("by_key")).items()}


def _gone_writes(operations: Sequence[DisplayedOperation], gone: Mapping[str, int]) -> set[int | None]:
    """Return the indexes of the writes that are gone: of each key the last ones that were acknowledged."""
    changes: dict[str, list[int | None]] = {}
    for one in operations:  # in the order of their calls
        if one.key is None or one.key not in gone:
            continue
        if one.outcome == "ok" and one.f in _WRITES and one.result != "false":
            changes.setdefault(one.key, []).append(one.index)
    return {index for key, indexes in changes.items() if gone[key] for index in indexes[-gone[key] :]}


def _named_as_lost(finding: FindingView, lost: Collection[int | None]) -> FindingView:
    """Call a stale read a lost write, if what it missed is gone in the end too."""
    missed = _acknowledged(finding.operations) if finding.anomaly == "stale read" else None
    if missed is None or missed.index not in lost:
        return finding
    return replace(finding, anomaly="lost write", sentence=f"{finding.sentence}; the final reads miss it too")


def why_lost(finding: FindingView, steps: Iterable[Mapping[str, Any]]) -> str:
    """Return how the write could be lost, if the trace of a simulated run shows it: nobody else had it on disk."""
    lost = _acknowledged(finding.operations) if finding.anomaly in _LOST else None
    if lost is None or lost.replica is None:
        return ""
    stored = stored_before_answer(steps, lost.f, lost.key, lost.value or "")
    return f"{lost.replica} answered before another replica had it on disk" if stored == (lost.replica,) else ""


def _acknowledged(operations: Sequence[DisplayedOperation]) -> DisplayedOperation | None:
    """Return the operation of a finding that was lost: the last one that was acknowledged."""
    changes = [one for one in operations if one.outcome == "ok" and one.value is not None]
    return max(changes, key=lambda operation: operation.returned or 0, default=None)


def _first_clause(sentence: str) -> str:
    """`at least 10 acknowledged writes are gone: ...` -> `At least 10 acknowledged writes are gone`."""
    clause = sentence.partition(":")[0].partition(";")[0].partition(" (")[0]
    return f"{clause[:1].upper()}{clause[1:]}"
