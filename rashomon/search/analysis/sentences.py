"""Writes the title and the opening paragraphs of an analysis."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.counts import FAULTS
from rashomon.checking.history.operations import grouped
from rashomon.common.text import capitalize, counted, join_names
from rashomon.harness.diagnosis.cell_evidence import faults_in_plural
from rashomon.harness.diagnosis.fault_kinds import NO_FAULT, in_order
from rashomon.search.analysis.analysis import Analysis, SystemAnalysis
from rashomon.search.analysis.findings import AnalyzedFinding
from rashomon.search.analysis.isolation import level_sentences

_MAX_FINDINGS = 8


class Paragraph(NamedTuple):
    text: str
    finding: AnalyzedFinding | None = None
    """The finding whose label precedes `text`."""

    def __str__(self) -> str:
        return f"{capitalize(self.finding.summary.label)}{self.text}" if self.finding else self.text


def title_of(analysis: Analysis) -> str:
    titles = list(dict.fromkeys(system.setup.title for system in analysis.systems))
    products = {title.partition("(")[0].strip() for title in titles}
    if len(titles) > 1 and len(products) == 1:
        return f"{products.pop()} with {len(titles)} settings"
    return join_names(titles) or "A search without runs"


def opening_paragraphs(analysis: Analysis) -> list[Paragraph]:
    """Return what was tested, what broke, and where no violation was seen."""

    def name_of(system: SystemAnalysis) -> str:
        return f"`{system.setup.name}`" if len(analysis.systems) > 1 else ""

    paragraphs = [Paragraph(" ".join(_describe_search(analysis)))]
    for version, systems in grouped(analysis.systems, lambda system: system.setup.stored.version).items():
        if version:
            names = join_names(list(map(name_of, systems)))
            paragraphs.append(Paragraph(f"Version{names and ' of '}{names}: {version}."))
    for finding in analysis.findings[:_MAX_FINDINGS]:
        paragraphs.append(Paragraph(_describe_finding(finding, name_of(analysis.system_of(finding))), finding))
    if (more := len(analysis.findings) - _MAX_FINDINGS) > 0:
        paragraphs.append(Paragraph(f"{counted(more, 'milder finding follows', 'milder findings follow')} below."))
    paragraphs += [Paragraph(" ".join(_describe_rest(system, name_of(system)))) for system in analysis.systems]
    for system in analysis.systems:
        if system.levels:
            opening = f"The isolation levels of {name_of(system)}:" if name_of(system) else ""
            paragraphs += map(Paragraph, [opening, *level_sentences(system.levels)])
    if differences := [f"whether {name} {circumstances(kinds)}" for name, kinds in _differences(analysis).items()]:
        paragraphs.append(Paragraph(f"The results differ in {'; and in '.join(differences)}."))
    return [paragraph for paragraph in paragraphs if paragraph.text]


def circumstances(kinds: Sequence[str]) -> str:
    """Return a phrase such as `without faults and under network faults and crashes`."""
    faults = [faults_in_plural(kind) for kind in kinds if kind != NO_FAULT]
    phrases = ["without faults"] if NO_FAULT in kinds else []
    phrases += [f"under {join_names(faults)}"] if faults else []
    return (", and " if len(faults) > 1 else " and ").join(phrases)


def _describe_finding(finding: AnalyzedFinding, system: str) -> str:
    """Return the text that follows the label of a finding."""
    where = " ".join(filter(None, [system and f"in {system}", circumstances(finding.kinds)]))
    error = "The last error in its log was `{}`.".format(finding.error.replace("`", "'")) if finding.error else ""
    sentences = [
        f"{where and ', '}{where}.",
        f"{finding.headline}.",
        *finding.summary.crash_points,
        error,
        finding.damage,
    ]
    return " ".join(filter(None, sentences))


def _describe_search(analysis: Analysis) -> Iterator[str]:
    state = analysis.summary.state
    names = [f"`{system.setup.name}`" for system in analysis.systems]
    effort = f"{counted(state.run_count, 'run')} and {state.seconds / 60:.1f} minutes"
    yield f"Rashomon tested {join_names(names) or 'nothing'} in {effort}."
    injected = Counter[str]()
    recorded = 0
    for run in state.runs:
        if run.guarantees and run.guarantees.operations:  # earlier versions did not store the counts
            injected += Counter({kind: met[FAULTS] for kind, met in run.guarantees.met.items()})
            recorded += run.count
    if amounts := [f"{faults_in_plural(kind)} ({injected[kind]:,})" for kind in in_order(injected)]:
        subject = "It" if recorded == state.run_count else f"In {recorded:,} of these runs, it"
        yield f"{subject} injected {join_names(amounts)}."


def _describe_rest(system: SystemAnalysis, name: str) -> Iterator[str]:
    """Yield what the answer of a system's consistency report leaves out."""
    tally = system.tally
    within = f" in {name}" if name else ""
    if not system.findings and tally.verdict != "valid":
        yield f"The verdict{within} is {tally.verdict}: {first_line(tally.reason).rstrip('.')}."
    elif not (system.findings or system.table):
        yield f"No violation was found{within}."
    yield from (f"{capitalize(sentence).rstrip('.')}." for sentence in system.accepted)
    if untried := len(system.setup.untried_patterns):
        yield f"The search has not tried {counted(untried, 'further fault pattern')}{within} yet."


def _differences(analysis: Analysis) -> dict[str, list[str]]:
    """Return for each guarantee the kinds of fault under which the systems have different results."""
    states_by_cell: dict[tuple[str, str], set[str]] = {}
    for row in (row for table in analysis.summary.tables for row in table.rows):
        for cell in (cell for cell in row.cells if not cell.is_empty):
            states_by_cell.setdefault((row.guarantee, cell.faults), set()).add(cell.state)
    kinds_by_guarantee: dict[str, list[str]] = {}
    for (guarantee, kind), states in states_by_cell.items():
        if len(states) > 1:
            kinds_by_guarantee.setdefault(guarantee, []).append(kind)
    return kinds_by_guarantee
