"""Repeats the findings of an earlier search after the system has changed.

Real runs are not deterministic, so one passing run says little. A finding counts until it has been absent from enough
conclusive repeats (`EarlierFinding.needed`), and even then nothing proves that the bug is gone.

A repeat is conclusive if the finding's guarantee has held under the finding's own kinds of fault, if it has no zero where all
runs of the finding had none, and if it has crashed at the finding's points. A fix often changes the calls around a crash
point, so new points on the same files can replace a point that no longer occurs. A point that the earlier search knew cannot:
the store may merely have stopped reaching the code with the bug.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import replace

from rashomon.checking.checkers.guarantees import REPLICAS_RECOVER
from rashomon.checking.history import counts
from rashomon.checking.history.counts import MIB, Counts
from rashomon.checking.history.point_coverage import PointCoverage
from rashomon.common.crash_points import ANY, files_of_point
from rashomon.common.text import counted, join_names
from rashomon.harness.campaign.recurrence import ATTEMPTS_PER_REPEAT
from rashomon.harness.diagnosis.cell_evidence import KEPT, format_size
from rashomon.harness.diagnosis.fault_kinds import NO_FAULT
from rashomon.harness.diagnosis.held_rules import RULE_BY_NAME, explain_shortfall
from rashomon.search.real.point_runs import with_more_points
from rashomon.search.real.state import EarlierFinding, Purpose, RealFinding, SearchState
from rashomon.search.real.trials import RunOutcome, Trial

_FEW_WRITES = 100
"""A fix often slows a store down, so a repeat may have fewer writes than its finding, unless it has fewer than this."""
_GUARANTEES_BY_COUNT: dict[str, tuple[str, ...]] = {
    # A fix may make writes wait for a cut-off replica, or keep a replica from exiting at a disk error.
    **dict.fromkeys((counts.WRITES_DURING, counts.MISSED_WRITES, counts.RESTARTS_FROM_DISK), ()),
    # A fix may let every replica forward writes, so that the leader is no longer known.
    counts.LEADER_HITS: (),
    # The rules for `held` demand these where they matter, and `_lacking` compares the amount of data.
    **dict.fromkeys((counts.LASTING_WRITES, counts.LASTING_DELETES, counts.LATER_READS), ()),
    **dict.fromkeys((counts.FAULTS, counts.WRITES, counts.WRITTEN_BYTES, counts.EARLIER_RUNS), ()),
    # Rejecting reads or writes fixes a stale read, but only hides a replica that stays behind, or a lossy failover.
    counts.CAUGHT_UP_READS: (REPLICAS_RECOVER,),
    **dict.fromkeys((counts.WRITES_ELSEWHERE, counts.RECENT_WRITES, counts.LASTING_OVERWRITES), KEPT),
}
"""The counts that a real fix may turn into zero, each with the guarantees for whose findings it is compared anyway."""
_NOT_ALWAYS_MEASURED = (counts.TAKEOVERS, counts.WRITES_ELSEWHERE, counts.CAUGHT_UP_READS, counts.LASTING_OVERWRITES)


class Rechecks:
    """The `TargetedSearch` for the findings in `SearchState.earlier_findings`."""

    purposes: tuple[Purpose, ...] = ("recheck",)

    def __init__(self, state: SearchState) -> None:
        self._state = state
        self._attempts = Counter[int]()

    def trials(self) -> Iterator[Trial]:
        for index, earlier in enumerate(self._state.earlier_findings):
            if earlier.is_pending and self._attempts[index] < ATTEMPTS_PER_REPEAT * earlier.needed:
                finding = earlier.finding
                choice = replace(finding.best.choice, seed=_next_seed(earlier))
                if earlier.new_points and ANY not in choice.points:
                    choice = with_more_points(choice, earlier.new_points)
                yield Trial("recheck", finding.subject, choice, ", ".join(finding.anomalies), index)

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        earlier = self._state.earlier_findings[trial.number]
        self._attempts[trial.number] += 1
        earlier.attempts += 1
        if reason := _why_points_were_missed(earlier, outcome.points) or _why_untested(earlier, outcome):
            earlier.inconclusive_by_reason[reason] = earlier.inconclusive_by_reason.get(reason, 0) + 1
        else:
            earlier.valid += 1
        seen = outcome.points.reached
        earlier.new_points = sorted(
            {new for point in _suspected_points(earlier.finding) for new in _replacements(earlier, point, seen)}
        )


def _next_seed(earlier: EarlierFinding) -> int:
    """Return the seeds that have shown the finding, and then new ones."""
    best = earlier.finding.best
    seeds = best.showed or [best.choice.seed]
    return seeds[earlier.attempts] if earlier.attempts < len(seeds) else max(seeds) + earlier.attempts


def _suspected_points(finding: RealFinding) -> list[str]:
    """Return the crash points that cause a finding, or the likeliest ones if they have not been isolated."""
    if finding.points is None or not finding.best.choice.points:
        return []
    return [held.point for held in finding.confirmed_crashes or finding.points.suspects[0]]


def _replacements(earlier: EarlierFinding, point: str, seen: list[str]) -> set[str]:
    """Return the new points on the files of a point, unless that point was seen too."""
    if point in seen:
        return set()
    return {new for new in seen if new not in earlier.known_points and files_of_point(new) & files_of_point(point)}


def _files_of(points: Iterable[str]) -> set[str]:
    return {file for point in points for file in files_of_point(point)}


def _why_points_were_missed(earlier: EarlierFinding, coverage: PointCoverage) -> str:
    """Return which crash of a finding a repeat has lacked, or an empty string."""
    finding = earlier.finding
    suspected = _suspected_points(finding)
    for point in suspected:
        replacements = _replacements(earlier, point, coverage.reached).intersection(coverage.tried)
        if point not in coverage.tried and not files_of_point(point) <= _files_of(replacements):
            return f"no replica crashed at `{point}`, or at new points on the same files"
    if suspected and finding.points and not finding.confirmed_crashes:  # any crash of its run may be the cause
        files = _files_of(held.point for crashes in finding.points.suspects for held in crashes)
        if missed := files - _files_of(coverage.tried):
            return f"no replica crashed at a call on {join_names(sorted(missed))}"
    return ""


def own_kinds(finding: RealFinding) -> list[str]:
    """Return the kinds of fault in a finding's run on which its worst damage has depended."""
    planned = finding.best.choice.fault_kinds
    sightings = [sighting for sighting in finding.sightings if sighting.guarantee == finding.guarantee]
    if own := [kind for kind in planned if any(kind in sighting.faults for sighting in sightings)]:
        return own
    needs_no_fault = any(not sighting.faults for sighting in sightings)
    return planned if planned and not needs_no_fault else [NO_FAULT]


def _lacking(finding: RealFinding, needed: Counts, met: Counts) -> list[str]:
    """Return phrases such as `no takeover` for what every run of a finding has had, and a repeat has not.

    Any partly written file suffices, unless the finding was absent without such files. A store that does not sync leaves
    holes by chance, and can no longer leave them once it has been fixed.
    """
    guarantee = finding.guarantee
    excused = [name for name in _NOT_ALWAYS_MEASURED if name not in met.by_name]
    if finding.reduction.without_partial_writes != "absent":
        excused += counts.COUNT_BY_FILE_STATE.values()
    phrases = [
        "no outage of all replicas" if name == counts.TOTAL_OUTAGES else f"no {name}"
        for name, count in sorted(needed.by_name.items())
        if count and not met[name] and name not in excused and guarantee in _GUARANTEES_BY_COUNT.get(name, [guarantee])
    ]
    size, needed_size = met[counts.WRITTEN_BYTES], needed[counts.WRITTEN_BYTES]
    writes, needed_writes = met[counts.WRITES], needed[counts.WRITES]
    if needed_size >= MIB and 2 * size < needed_size:
        phrases.append(f"only {format_size(size)} of data instead of {format_size(needed_size)}")
    elif writes < _FEW_WRITES <= 2 * needed_writes and 2 * writes < needed_writes:
        phrases.append(f"fewer than half of {counted(needed_writes, 'write')}")
    return phrases


def _why_untested(earlier: EarlierFinding, outcome: RunOutcome) -> str:
    """Return why a repeat has not shown that the finding's guarantee holds under its faults, or an empty string.

    A milder bug may still violate another guarantee.
    """
    finding = earlier.finding
    kinds = own_kinds(finding)
    only_others_failed = outcome.ineffective_kinds and set(kinds).isdisjoint(outcome.ineffective_kinds)
    if not (outcome.faults_took_effect or only_others_failed):
        return "a fault did not take effect"
    guarantee = finding.guarantee
    if outcome.guarantees is None or guarantee not in outcome.guarantees.names:
        return "" if outcome.verdict == "valid" else "the run was not valid"
    for rule in (RULE_BY_NAME[name] for name in outcome.guarantees.doubts if name not in earlier.known_doubts):
        if any(rule.applies_to(guarantee, kind) for kind in kinds):
            return f"a new habit of the client could have hidden the finding. {rule.explain()}".rstrip(".")
    untested = [kind for kind in kinds if kind not in outcome.guarantees.passed_kinds(guarantee)]
    if not untested:
        met = Counts.total([met for kind, met in outcome.guarantees.met.items() if kind in kinds], of_one_run=True)
        needed = finding.met or Counts()
        if met[counts.LEADER_HITS] and met.is_zero(counts.TAKEOVERS) and counts.TAKEOVERS not in needed.by_name:
            return "no other replica took over, and it is unknown whether one did in the run of the finding"
        lacking = [] if kinds == [NO_FAULT] else _lacking(finding, needed, met)
        return f"the faults met {join_names(lacking)}, unlike those of the finding" if lacking else ""
    shortfall = explain_shortfall(outcome.guarantees, guarantee, untested[0])
    return f'"{guarantee}" was not shown to hold under {join_names(untested)}. {shortfall}'.rstrip(". ")
