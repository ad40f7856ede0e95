"""Words the last lines of a search in real systems: why it has its exit code, and what is new since the last invocation."""

from __future__ import annotations

from collections.abc import Iterator

from rashomon.cli.output.real_progress import describe_finding, result_of
from rashomon.harness.checkers.text.finding_text import first_line
from rashomon.harness.diagnosis.acceptance.entries import describe_unmatched, summarize_accepted
from rashomon.harness.explore.real.accepted import accepted_damage
from rashomon.harness.explore.real.search import Search
from rashomon.harness.explore.real.state import RealFinding

_NO_LONGER_SEEN = (
    "no longer seen: {}, in its repeat or any other run of this invocation. If it is fixed, remove the entry"
)


def headline_of(finding: RealFinding) -> str:
    if finding.is_final:
        return first_line(finding.sentence)
    result = result_of(finding)
    return finding.headline if finding.headline and not result.findings else describe_finding(finding, result)


def describe_changes(search: Search, findings_before: int) -> Iterator[str]:
    """Yield a line for each finding and each entry of `accept`.

    `findings_before` is the number of findings at the start of this invocation.
    """
    state = search.state
    recurred = {earlier.recurred_as for earlier in state.earlier_findings}
    for number in state.worst_first():
        label = "seen before" if number < findings_before or number in recurred else "new"
        yield f"{label}: finding {number + 1}, {headline_of(state.findings[number])}"
    for earlier in (earlier for earlier in state.earlier_findings if earlier.recurred_as is None):
        label = "not shown to be fixed yet" if earlier.is_pending else "no longer seen"
        yield f"{label}: earlier finding {earlier.number + 1}, {', '.join(earlier.finding.anomalies)}"
    for number, subject in enumerate(search.subjects):
        damage = accepted_damage(state, number)
        entries = subject.cases[0].accept
        gone = [entry for entry in entries if search.has_occurred_by_entry.get(str(entry)) is False]
        unmatched = describe_unmatched((entry for entry in entries if entry not in gone), damage)
        for line in (*summarize_accepted(damage), *unmatched, *map(_NO_LONGER_SEEN.format, gone)):
            yield f"{line} ({subject.name})" if search.subjects[1:] else line
