"""Words each finding of a search for all its outputs. Nothing here reads the directory of a run."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from rashomon.checking.checkers.run.liveness import NO_PROGRESS
from rashomon.common.text import capitalize, counted
from rashomon.harness.diagnosis.acceptance.entries import narrowest_entries
from rashomon.harness.diagnosis.explanation.path_cause import FAILED_START
from rashomon.search.analysis.coverage import describe_recheck
from rashomon.search.real.candidates import smaller_versions
from rashomon.search.real.sightings import rank_of
from rashomon.search.real.state import EarlierFinding, RealFinding, SearchFinding, SearchState

_RECOVER = "If an operator has to act after such a fault, the description's `recover` script can take that step."
_REPEATED_BY_ITS_RUN = "The run that found it has repeated it."


@dataclass(frozen=True)
class FindingSummary:
    """What the outputs say about a finding. The fields with defaults have what the search learns by repeating it."""

    saved: SearchFinding
    index: int | None
    """The index in `SearchState.findings`. None for a finding from before a change of the system."""
    label: str
    """Such as `finding 2`, as in the cells of the consistency report."""
    title: str
    """The heading of the finding if its run cannot be read."""
    examples: Sequence[tuple[str, int | None]]
    """The runs that show the finding, the best first, each with the index of its proof. None stands for the proof that has
    the finding's sentence.
    """
    proof: int | None = None
    """The index of the finding among those of its own run."""
    guarantee: str = ""
    """The row of the consistency report that the operations of the clients have violated."""
    crash_points: Sequence[str] = ()
    reproduction: str = ""
    """A phrase that says how often the finding has recurred."""
    progress: str = ""
    """How far the reduction has come, or for an earlier finding, how far its repeats have."""
    recurrence: str = _REPEATED_BY_ITS_RUN
    """The sentences that say how reliably the finding occurs."""
    accept_line: str = ""

    @property
    def expected(self) -> str:
        return f"The search required that {self.guarantee}." if self.guarantee else ""

    @property
    def design(self) -> str:
        """The sentences that say how the behavior can be declared as intended."""
        sentences = [_RECOVER] if self.saved.anomalies[:1] == [NO_PROGRESS] else []
        if line := self.accept_line:
            sentences.append(f"If this is known, the line `{line}` in the description accepts it. Fill in the reason.")
        return " ".join(sentences)


def summarize_finding(state: SearchState, index: int) -> FindingSummary:
    saved = state.findings[index]
    label = f"finding {index + 1}"
    if isinstance(saved, RealFinding):
        return _summarize_repeated(state, saved, index, label)
    return FindingSummary(saved, index, label, saved.headline.rstrip("."), [(saved.folder, None)])


def summarize_earlier_finding(state: SearchState, earlier: EarlierFinding) -> FindingSummary:
    return replace(
        _summarize_repeated(state, earlier.finding, None, f"earlier finding {earlier.number + 1}"),
        progress=describe_recheck(earlier),
        recurrence="It was found before the system changed, and too few repeats since then have shown that it is fixed.",
    )


def _summarize_repeated(state: SearchState, saved: RealFinding, index: int | None, label: str) -> FindingSummary:
    title = capitalize(", ".join(saved.anomalies) or "violation")
    progress = [saved.reproduction]
    if saved.changes:
        progress.append(f"reduced: {', '.join(saved.changes)}")
    if not saved.is_reduced:
        progress.append("the next invocation will continue to reduce it")
    return FindingSummary(
        saved,
        index,
        label,
        f"{title} ({saved.cause})" if saved.cause else title,
        _examples(state, saved, index),
        proof=saved.proof,
        guarantee=saved.guarantee,
        crash_points=[held.describe_kill() for held in saved.confirmed_crashes],
        reproduction=saved.reproduction,
        progress="; ".join(progress),
        recurrence=_describe_recurrence(saved),
        accept_line=saved.accept_line or narrowest_entries(saved.behaviors),
    )


def _examples(state: SearchState, saved: RealFinding, index: int | None) -> Sequence[tuple[str, int | None]]:
    """Return the runs that show a finding. The worst damage with a cause comes first."""
    own = saved.folder, saved.proof
    if saved.isolation:  # the search does not store the index of the proof that names the step
        return [(saved.folder, None), own]
    if index is None or saved.confirmed_crashes:  # only its own run has the isolated cause
        return [own]
    runs = {number for number, run in enumerate(state.runs) if index in run.findings}
    members = [
        sighting
        for sighting in state.sightings
        if sighting.run in runs and replace(sighting.damage, finding=0) in saved.sightings
        if sighting.damage.guarantee == saved.guarantee
    ]
    members.sort(
        key=lambda member: (
            rank_of(member.damage),
            not member.damage.cause,
            (member.folder, member.damage.finding) != own,
        )
    )
    return list(dict.fromkeys([*((member.folder, member.damage.finding) for member in members), own]))


def _describe_recurrence(saved: RealFinding) -> str:
    if saved.is_scene:
        return _REPEATED_BY_ITS_RUN
    occurrence = f"It occurred in {counted(saved.runs, 'run')} of the search"
    doubt = (
        " The search has not tested yet whether it also occurs without a fault." if _may_need_no_fault(saved) else ""
    )
    if saved.points and saved.reduction.stage in ("isolation", "finished"):  # these follow the control
        occurrence += ", but not when replicas were killed on a timer instead of at crash points"
    if not saved.best.tried:
        return f"{occurrence}. The search has not repeated the run that found it yet.{doubt}"
    reduced = f" The search has simplified the run ({', '.join(saved.changes)})." if saved.changes else ""
    return f"{occurrence}. In deliberate repeats, it was {saved.reproduction}.{reduced}{doubt}"


def _may_need_no_fault(saved: RealFinding) -> bool:
    """Return whether faults preceded a finding in all its runs, and no run with fewer faults has lacked it."""
    choice = saved.best.choice
    if saved.isolation or saved.confirmed_crashes or saved.cause.startswith(FAILED_START):
        return False
    if not (saved.sightings and all(damage.faults for damage in saved.sightings)):
        return False
    removals = {change for change, smaller in smaller_versions(choice) if len(smaller.faults) < len(choice.faults)}
    return removals.isdisjoint(saved.reduction.rejected)
