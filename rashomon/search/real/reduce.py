"""Reduces a finding by trying one candidate after another. `candidates.py` generates them, and `Reduction` has the progress.

    control     without the steps or crash points, and without partly written files; if the finding recurs,
                none of them is its cause
    isolation   with fewer steps or points, or with a single episode; a candidate is kept as soon as it shows the finding
                then without partly written files, if the run has any
    repetition  unchanged, to measure in how many of `REPETITIONS` runs the finding occurs
    reduction   smaller in any other way; a candidate is kept if it shows the finding as often

Only a finding at steps or points has a control. A finding always keeps a run that has shown it, so a wrong guess is
never saved.
"""

from __future__ import annotations

from itertools import islice

from rashomon.harness.run_result import Damage
from rashomon.search.real.candidates import (
    ReductionCandidate,
    episode_candidates,
    partial_writes_control,
    point_candidates,
    smaller_versions,
    step_candidates,
)
from rashomon.search.real.findings import count_attempt, use_as_example
from rashomon.search.real.state import REPETITIONS, RealFinding, Version
from rashomon.search.real.subject import Subject
from rashomon.search.real.trials import ISOLATING, RunOutcome, Trial


def next_candidate(finding: RealFinding, subject: Subject) -> ReductionCandidate | None:
    """Return the version of a finding to run next, or None if nothing is left to try."""
    if candidate := _next_isolation(finding, subject) or partial_writes_control(finding, subject):
        return candidate
    if not finding.is_repeated:
        return ReductionCandidate("repetition", finding.best, finding.best.next_choice)
    smaller = finding.reduction.smaller
    return ReductionCandidate("reduction", smaller, smaller.next_choice) if smaller else None


def _next_isolation(finding: RealFinding, subject: Subject) -> ReductionCandidate | None:
    if finding.reduction.stage not in ("control", "isolation"):
        return None
    if finding.isolation:
        candidates = step_candidates(finding, finding.isolation, subject)
    elif finding.points and finding.best.choice.points:
        candidates = point_candidates(finding, finding.points, subject)
    else:
        candidates = episode_candidates(finding)
    candidate = next(islice(candidates, finding.reduction.tried, None), None)
    return None if candidate is None or subject.why_impossible(candidate.choice) else candidate


def record_attempt(finding: RealFinding, subject: Subject, trial: Trial, outcome: RunOutcome) -> None:
    """Count the run of the next candidate, and keep or reject the candidate if that is decided."""
    candidate = next_candidate(finding, subject)
    if candidate is None or candidate.choice != trial.choice:  # another run has made the finding start over
        return
    version = candidate.version
    progress = finding.reduction
    is_isolating = candidate.purpose in ISOLATING
    sighting = count_attempt(version, finding, trial, outcome)
    if candidate.tests_partial_writes:
        _record_partial_writes_control(finding, version, outcome, sighting)
        return
    if is_isolating:
        progress.tried += 1
        if sighting and finding.best.choice.has_partial_writes and not trial.choice.has_partial_writes:
            progress.without_partial_writes = "shown"
        if sighting and version is not finding.best:
            finding.keep(version)
    elif candidate.purpose == "reduction":
        if _is_rarer(version, finding.best):
            progress.rejected.append(version.change)
        elif version.tried < REPETITIONS:
            return
        else:
            finding.keep(version)
    if sighting and version is finding.best:
        use_as_example(finding, outcome, sighting)
    if is_isolating and (finding.isolation or finding.points):
        _update_suspects(finding, trial, outcome, sighting)
        _update_stage(finding, subject, outcome, sighting)
    progress.smaller = _next_smaller(finding, subject) if finding.is_repeated and finding.best.showed else None


def _record_partial_writes_control(
    finding: RealFinding, version: Version, outcome: RunOutcome, sighting: Damage | None
) -> None:
    if sighting:
        finding.reduction.without_partial_writes = "shown"
        finding.keep(version)
        use_as_example(finding, outcome, sighting)
        return
    has_reached_points = {held.point for held in finding.confirmed_crashes}.issubset(outcome.points.tried)
    is_absent = outcome.verdict == "valid" and outcome.faults_took_effect and has_reached_points
    finding.reduction.without_partial_writes = "absent" if is_absent else "inconclusive"


def _is_rarer(version: Version, best: Version) -> bool:
    # Few findings need no fault at all, so one run is enough to reject that version.
    if not version.showed and best.choice.faults and not version.choice.faults:
        return True
    missed = version.tried - len(version.showed)
    return REPETITIONS - missed < len(best.showed)


def _next_smaller(finding: RealFinding, subject: Subject) -> Version | None:
    for change, choice in smaller_versions(finding.best.choice):
        if change not in finding.reduction.rejected and not subject.why_impossible(choice):
            return Version(choice=choice, change=change)
    return None


def _update_suspects(finding: RealFinding, trial: Trial, outcome: RunOutcome, sighting: Damage | None) -> None:
    if (evidence := finding.points) is None:
        return
    if sighting:
        finding.changes = [trial.choice.faults_name]
        suspects = outcome.suspects.get(sighting.finding, [[]])
        evidence.crashes = suspects[-1]
        evidence.suspects = sorted(suspects, key=evidence.were_harmless)
    elif finding.reduction.stage == "isolation" and _is_conclusive(finding, outcome):
        evidence.harmless.append(trial.choice.points)


def _update_stage(finding: RealFinding, subject: Subject, outcome: RunOutcome, sighting: Damage | None) -> None:
    progress = finding.reduction
    is_exhausted = _next_isolation(finding, subject) is None
    if progress.stage == "isolation":
        if is_exhausted or (finding.isolation and finding.isolation.is_confirmed):
            progress.stage = "finished"
    elif sighting:
        progress.stage = "shown by control"
    elif _is_conclusive(finding, outcome):
        progress.stage = "isolation"
        progress.tried = 0
    elif is_exhausted:
        progress.stage = "inconclusive"


def _is_conclusive(finding: RealFinding, outcome: RunOutcome) -> bool:
    """Return whether the absence of the finding from a run means anything."""
    if finding.isolation:
        return outcome.verdict == "valid" or (outcome.verdict == "violation" and not outcome.has_doubts)
    return outcome.verdict != "unknown" and outcome.faults_took_effect
