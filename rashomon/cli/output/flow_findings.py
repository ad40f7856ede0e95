"""Prints the findings of flows during a search, as soon as their run has confirmed them."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, cast

from rich.console import Console
from rich.markup import escape

from rashomon.checking.history.flow_trials import FindingKey
from rashomon.cli.output.early_findings import EarlyFindings
from rashomon.cli.output.terminal import print_indented, print_line, print_plain
from rashomon.harness.mappings import without_keys
from rashomon.search.real.search import Search
from rashomon.search.real.state import SearchState
from rashomon.search.real.trials import RunOutcome, Trial

if TYPE_CHECKING:  # a search without flows does not import their package
    from rashomon.flows.search_state import FlowFinding


class FlowPrinter:
    """Prints each finding and each note of the runs of flows once."""

    def __init__(self, out: Console, search: Search) -> None:
        self._out = out
        self._search = search
        self._printed: set[int] = set()
        self._number_by_key: dict[FindingKey, int] = {}
        """The index under which each finding of the current run was printed."""
        self.early = EarlyFindings(out)
        self.notes: list[str] = []
        self._printed_notes: set[str] = set()

    def announce(self, subject: int, key: FindingKey, sentence: str) -> None:
        """Print a finding of the run that is in progress."""
        from rashomon.flows.search_state import number_of_finding

        state = self._search.state
        number = number_of_finding(state, subject, key)
        if number is None:
            number = max([len(state.findings) - 1, *self._number_by_key.values()]) + 1
        if number not in self._printed:
            self._number_by_key[key] = number
            self.early.sentence_by_key[key] = sentence
            self.print_finding(number, sentence)
            self._out.print()

    def finish_run(self, trial: Trial, outcome: RunOutcome) -> None:
        """Print the new limits of a flow's verdict, its report, and what has not been said yet about its findings."""
        from rashomon.flows.search_state import FlowOutcome

        outcome = FlowOutcome.of(outcome)
        plans = self._search.plans
        system = f"{plans[trial.subject].subject.name}: " if len(plans) > 1 else ""
        for note in outcome.notes:
            if (line := f"note: {system}{note}") not in self.notes:
                self.notes.append(line)
            if note in outcome.limits and line not in self._printed_notes:
                self._printed_notes.add(line)
                print_line(self._out, line)
        if (report := Path(outcome.folder) / "report.html").exists():
            print_plain(self._out, f"    report: {report}")
        findings = flow_findings(self._search.state).items()
        finding_by_number = {number: finding for number, finding in findings if finding.folder == outcome.folder}
        if outcome.verdict != "failed":
            self.early.print_withdrawn([finding.key for finding in finding_by_number.values()])
        for number, finding in finding_by_number.items():
            if (shown_as := self._number_by_key.pop(finding.key, None)) is None:
                continue
            self._printed.add(number)
            name = f"finding {number + 1}" if shown_as == number else f"finding {number + 1} ({shown_as + 1} above)"
            additions = self.early.additions(finding.key, finding.sentence)
            if additions or shown_as != number:
                lines = [f"    {name}, after further trials:", *additions]
                print_indented(self._out, escape("\n".join(lines)), "      ")
        for number, finding in finding_by_number.items():
            if number not in self._printed:
                self._printed.add(number)
                self.print_finding(number, finding.sentence)
        self._number_by_key.clear()
        self.early.sentence_by_key.clear()

    def unprinted_findings(self) -> dict[int, FlowFinding]:
        """Return the findings of earlier invocations that no run of this invocation has shown."""
        return without_keys(flow_findings(self._search.state), self._printed)

    def print_finding(self, number: int, sentence: str) -> None:
        _, _, details = sentence.partition("\n")
        self._out.print(f"\n[bold red]finding {number + 1}[/]: {escape(_headline(sentence))}")
        print_indented(self._out, f"  {escape(details)}", "  ")


def flow_findings(state: SearchState) -> dict[int, FlowFinding]:
    """Return the findings of flows by their indexes among all findings of a search."""
    return without_keys(cast("dict[int, FlowFinding]", dict(enumerate(state.findings))), state.real_findings)


def describe_briefly(finding: FlowFinding) -> str:
    """Return the headline of a finding, and the field with the worst damage."""
    from rashomon.flows.checkers.notes import listed

    damage = f" ({listed(finding.damage, 1)})" if finding.damage else ""
    return f"{_headline(finding.sentence)}{damage}"


def _headline(sentence: str) -> str:
    headline, _, _ = sentence.partition("\n")
    return headline[:1].lower() + headline[1:].rstrip(".")
