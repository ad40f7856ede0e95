"""Prints the progress of a search in real systems: the outcome of each run, and the expected time."""

from __future__ import annotations

from typing import NamedTuple

from rich.console import Console
from rich.markup import escape

from rashomon.checking.checkers.guarantees import LOSSES, READS_CURRENT, WRITES_KEPT
from rashomon.checking.checkers.result import Finding
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.request_steps import describe_request
from rashomon.cli.output.scenes import print_scene
from rashomon.cli.output.story import print_crash_evidence
from rashomon.cli.output.terminal import VERDICT_STYLE, print_indented, print_line, print_plain
from rashomon.common.text import counted
from rashomon.harness.diagnosis.acceptance.entries import summarize_accepted
from rashomon.harness.run_result import RunResult
from rashomon.search.budget import ExplorationBudget
from rashomon.search.real.earlier_formats import result_of
from rashomon.search.real.estimate import estimate_first_pass
from rashomon.search.real.findings import damage_of
from rashomon.search.real.search import Search
from rashomon.search.real.state import RealFinding, SearchState
from rashomon.search.real.trials import RunOutcome, Trial


class FindingTitle(NamedTuple):
    """The parts of a finding's title that do not vary between its repeats, as the names of replicas do."""

    anomalies: frozenset[str]
    cause_kind: str


def title_of(finding: RealFinding, result: RunResult) -> FindingTitle:
    causes = (
        damage.cause
        for damage in (result.guarantees.damage if result.guarantees else ())
        if damage.finding == finding.proof
    )
    return FindingTitle(frozenset(finding.anomalies), next(causes, ""))


def describe_failures(count: int) -> str:
    return "the only new run has failed" if count == 1 else f"{count} runs in a row have failed"


def print_estimate(out: Console, search: Search, budget: ExplorationBudget, clusters: float = 1) -> None:
    """Print how long the untried fault patterns will take, and how many fit into the rest of the budget if not all do."""
    estimate = estimate_first_pass(search, budget, clusters)
    if not estimate.patterns:
        return
    cost = f"about {max(1, round(estimate.minutes))} min and {counted(estimate.runs, 'run')}"
    text = f"  estimate: {cost} for {counted(estimate.patterns, 'untried fault pattern')}"
    if estimate.fitting_patterns < estimate.patterns:
        text += f"; [yellow]the budget allows {estimate.fitting_patterns} of them[/], and the next invocation continues"
    print_indented(out, text, "    ")


def print_outcome(
    out: Console, state: SearchState, trial: Trial, outcome: RunOutcome, printed: dict[int, FindingTitle]
) -> None:
    """Print the verdict of the latest run and its findings. Keep the latest title of each finding in `printed`."""
    verdict = f"[{VERDICT_STYLE.get(outcome.verdict, 'bold red')}]{outcome.verdict}[/]"
    if outcome.has_flow_findings or (trial.purpose in ("repetition", "reduction") and outcome.verdict == "violation"):
        out.print(f"  {verdict}: {escape(', '.join(outcome.anomalies))}")
    elif not (outcome.was_announced and outcome.verdict == "violation" and LOSSES.isdisjoint(outcome.anomalies)):
        # An announcement precedes the final reads, so it cannot have reported a loss.
        print_indented(out, f"  {verdict}: {escape(first_line(outcome.reason))}", "    ")
    if (
        trial.purpose == "step"
        and outcome.exchanges
        and sum(run.purpose == "step" for run in state.runs if run.subject == trial.subject) == 1
    ):
        print_line(out, describe_request(outcome.exchanges))
    if trial.purpose == "first try" and state.first_tries.get(trial.pattern_key):
        out.print(
            f"    {trial.words} gets no further runs. If the client is not meant for it, name the other workloads under "
            "`workloads` in a campaign.",
            markup=False,
        )
    _print_findings_of_run(out, state, trial, outcome, printed)
    for sentence in summarize_accepted(outcome.guarantees.accepted if outcome.guarantees else ()):
        print_line(out, sentence)
    print_line(out, outcome.missed_chance, "yellow")
    if outcome.verdict != "valid" and not (trial.examines_finding or outcome.has_flow_findings):
        print_plain(out, f"    run: {outcome.folder}")


def _print_findings_of_run(
    out: Console, state: SearchState, trial: Trial, outcome: RunOutcome, printed: dict[int, FindingTitle]
) -> None:
    has_stopped_waiting = any(not damage.is_confirmed for damage in damage_of(trial, outcome))
    for number in state.runs[-1].findings:
        finding = state.real_findings[number]
        result = result_of(finding)
        title = title_of(finding, result)
        is_new = number not in printed
        has_changed = not is_new and title != printed[number]
        printed[number] = title
        if is_new or has_changed:
            label = f"[bold red]finding {number + 1}[/]{' is now' if has_changed else ''}"
            print_indented(out, f"    {label}: {escape(describe_finding(finding, result))}", "        ")
        if is_new or trial.examines_finding:
            continue
        if has_stopped_waiting and finding.guarantee != READS_CURRENT:
            out.print(f"    data is missing, as in finding {number + 1}; the run did not wait for it")
        elif not has_changed:
            out.print(f"    same as finding {number + 1}: {escape(', '.join(finding.anomalies))}")


def headline_of(finding: RealFinding) -> str:
    """Describe a finding from its run, or return the stored headline if that run is gone."""
    result = result_of(finding)
    return finding.headline if finding.headline and not result.findings else describe_finding(finding, result)


def describe_finding(finding: RealFinding, result: RunResult) -> str:
    """Return the anomalies of a finding and their cause, as the result of the finding's run shows it."""
    proof = _explained_proof(finding, result)
    shown = {damage.anomaly for damage in result.guarantees.damage} if result.guarantees else set()
    own = [name for name in finding.anomalies if name in shown] or finding.anomalies
    others = ", ".join(name for name in finding.anomalies if name not in own)
    text = ", ".join(own) + (f": {proof.cause}" if proof and proof.cause else "")
    return f"{text} (other runs also showed: {others})" if others else text


def _explained_proof(finding: RealFinding, result: RunResult) -> Finding | None:
    """Return the proof of a finding, unless a step of a request is its cause."""
    return result.findings[finding.proof] if finding.proof < len(result.findings) and not finding.isolation else None


def print_cause(out: Console, label: str, finding: RealFinding) -> None:
    """Print `label` (Rich markup), the anomalies and their cause, followed by the path of the value in the finding's run."""
    result = result_of(finding)
    explained = _explained_proof(finding, result)
    explanation = explained.explanation if explained else None
    print_indented(out, f"{label}: {escape(describe_finding(finding, result))}", "    ")
    proof = [finding.sentence] if not (explanation and explanation.replaces_proof) else []
    crashes = [held.describe_kill() for held in finding.confirmed_crashes]
    repeated = {held.describe_as_last() for held in finding.confirmed_crashes}
    facts = [fact for fact in explanation.sentences if fact not in repeated] if explanation else []
    if result.gone and finding.guarantee == WRITES_KEPT:  # the proof may show only the first read that missed a write
        facts.append(f"The final reads of this run, after all faults, show that {result.gone}.")
    for sentence in (*crashes, *proof, *facts):
        print_line(out, sentence, indent="  ")
    for proved in result.findings[finding.proof :][:1]:
        print_scene(out, proved.scene, "  ")
        print_crash_evidence(out, proved, result.directory, "  ")
