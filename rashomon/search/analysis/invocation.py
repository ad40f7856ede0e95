"""Completes the summary of a search with what only the running search knows: what is new, in doubt, or untried."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from rashomon.checking.checkers.guarantees import READS_CURRENT
from rashomon.harness.campaign.consistency import suggest_eventual_consistency
from rashomon.harness.diagnosis.acceptance.entries import describe_unmatched, summarize_accepted
from rashomon.search.analysis.coverage import (
    describe_ballast,
    describe_changed_values,
    describe_points,
    describe_recheck,
)
from rashomon.search.analysis.summary import SearchSummary, counted_verdicts
from rashomon.search.real.search import Search

_NO_LONGER_SEEN = (
    "no longer seen: {}, in its repeat or any other run of this invocation. If it is fixed, remove the entry"
)


def with_invocation(summary: SearchSummary, search: Search, runs_before: int, findings_before: int) -> SearchSummary:
    """Return the summary at the end of an invocation, which began with so many runs and findings."""
    remarks = [*_describe_regressions(search, runs_before), *_describe_doubts(search)]
    remarks += [sentence for plan in search.plans for sentence in describe_changed_values(plan)]
    promise_by_finding = _suggest_promises(search)
    advice = [
        sentence
        for number, sentence in promise_by_finding.items()
        if not search.plans[search.state.findings[number].subject].subject.allowances.consistency
    ]
    return replace(
        summary,
        remarks=remarks,
        untried=list(_describe_untried(search)),
        changes=list(_describe_changes(summary, search, findings_before)),
        promise_by_finding=promise_by_finding,
        advice=advice[:1],
    )


def _describe_regressions(search: Search, runs_before: int) -> Iterator[str]:
    """Yield sentences about this invocation's repetitions of the runs that failed before."""
    yield from map(describe_recheck, search.state.earlier_findings)
    verdicts = Counter(
        "with accepted findings"
        if run.verdict == "valid" and run.guarantees and run.guarantees.accepted
        else run.verdict
        for run in search.state.runs[runs_before:]
        if run.purpose == "regression"
    )
    counts = counted_verdicts(verdicts)
    counts += [f"{len(search.repeats.regressions)} not reached"] if search.repeats.regressions else []
    if counts:
        yield f"Seeds that failed before: {', '.join(counts)}. They are kept for later searches."
    has_old_finding = any(run.verdict == "violation" for run in search.state.runs[:runs_before])
    verdicts.update(run.verdict for run in search.state.runs[runs_before:] if run.purpose == "flow")
    if has_old_finding and verdicts["valid"] and not verdicts["violation"]:
        yield (
            "The earlier findings still count, because none of the system's known files has changed. If you have changed "
            "the system elsewhere, use --seed to start a new search."
        )


def _describe_doubts(search: Search) -> Iterator[str]:
    for number, run in search.state.numbered_runs():
        plan = " The next invocation repeats it alone." if run.due_repeat else ""
        if anomalies := ", ".join(dict.fromkeys(damage.anomaly for damage in run.doubted)):
            yield f"Not confirmed: run {number} showed {anomalies} only next to other clusters.{plan} See {run.folder}"
        elif plan:
            doubt = (
                "may have suffered from the load" if run.set_aside == "postponed" else "did not wait for missing data"
            )
            yield f"Not confirmed: run {number} {doubt}.{plan} See {run.folder}"


def _suggest_promises(search: Search) -> dict[int, str]:
    """Return the advice to promise less for each finding whose stale reads this would allow."""
    advice_by_finding = {}
    for number, finding in search.state.real_findings.items():
        if finding.guarantee == READS_CURRENT and finding.was_awaited:
            case = search.subjects[finding.subject].case(finding.best.choice)
            if advice := suggest_eventual_consistency(case, finding.anomalies):
                advice_by_finding[number] = advice
    return advice_by_finding


def _describe_untried(search: Search) -> Iterator[str]:
    """Yield sentences that say what has not been tried on each system."""
    yield from search.flows.describe_untried()
    for number, plan in enumerate(search.plans):
        pending = (trial for trial in search.targeted_trials() if trial.subject == number)
        if steps := [trial.words for trial in pending if trial.purpose == "step"]:
            yield f"Not tried yet on {plan.subject.name}: the messages of a request ({', '.join(steps)})."
        yield from filter(None, [describe_points(search.points, search.plans, number)])
        yield from describe_ballast(plan, search.state, number)


def _describe_changes(summary: SearchSummary, search: Search, findings_before: int) -> Iterator[str]:
    state = search.state
    recurred = {earlier.recurred_as for earlier in state.earlier_findings}
    for number, finding in summary.findings.items():
        label = "seen before" if number < findings_before or number in recurred else "new"
        yield f"{label}: {finding.label}, {finding.saved.headline}"
    for earlier in (earlier for earlier in state.earlier_findings if earlier.recurred_as is None):
        label = "not shown to be fixed yet" if earlier.is_pending else "no longer seen"
        yield f"{label}: earlier finding {earlier.number + 1}, {', '.join(earlier.finding.anomalies)}"
    for number, subject in enumerate(search.subjects):
        damage = summary.systems[number].accepted
        entries = subject.cases[0].accept
        gone = [entry for entry in entries if search.has_occurred_by_entry.get(str(entry)) is False]
        unmatched = describe_unmatched((entry for entry in entries if entry not in gone), damage)
        for line in (*summarize_accepted(damage), *unmatched, *map(_NO_LONGER_SEEN.format, gone)):
            yield f"{line} ({subject.name})" if search.subjects[1:] else line
