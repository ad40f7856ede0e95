"""Prints the runs of a search in real systems while they are executed."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection
from functools import partial

from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.checking.checkers.guarantees import LOSSES
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.text.finding_lines import split_finding
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.request_steps import name_of
from rashomon.cli.case import RunProgress
from rashomon.cli.output.flow_findings import FlowPrinter
from rashomon.cli.output.real_findings import describe_trial
from rashomon.cli.output.real_progress import (
    print_estimate,
    print_outcome,
    title_of,
)
from rashomon.cli.output.terminal import LiveDisplay, print_finding, print_indented, print_line
from rashomon.common.text import counted, join_names
from rashomon.search.analysis.consistency import describe_allowances
from rashomon.search.analysis.coverage import describe_kinds, describe_left_out
from rashomon.search.budget import ExplorationBudget
from rashomon.search.real.earlier_formats import result_of
from rashomon.search.real.plan import Plan
from rashomon.search.real.search import Search
from rashomon.search.real.trials import RunOutcome, Trial


class _WatchedProgress(RunProgress):
    """The progress of a run whose first violation is printed at once. It is a `ViolationDisplay`."""

    violation: Callable[[CheckResult], None]


class SearchPrinter:
    """The `SearchDisplay` of a terminal."""

    def __init__(self, out: Console, search: Search, flows: FlowPrinter, interrupt: threading.Event) -> None:
        self.out = out
        self.search = search
        self.announced_findings = flows.early.sentence_by_key
        self._flows = flows
        self._interrupt = interrupt
        self._has_printed_finding = False
        self._diagnosis_by_number = {
            number: title_of(finding, result_of(finding)) for number, finding in search.state.real_findings.items()
        }

    def notice(self, text: str) -> None:
        self.out.print(text)

    def remark(self, text: str) -> None:
        print_indented(self.out, f"  [dim]{escape(text)}[/]", "  ")

    def title(self, trial: Trial) -> None:
        if trial.purpose == "values":
            self.out.print(f"[bold]values[/]  which kinds a healthy cluster accepts ({escape(trial.words)})")
            return
        if self._has_printed_finding:
            self.out.print()
        number = self.search.state.run_count + 1
        print_indented(self.out, f"[bold]run {number}[/]  {escape(describe_trial(self.search, trial))}", "  ")

    def progress(
        self,
        trial: Trial,
        seconds: float,
        is_alone: bool = True,
        on_violation: Callable[[CheckResult], None] | None = None,
    ) -> RunProgress:
        out = self.out if is_alone else Console(quiet=True, force_terminal=False)
        if on_violation:
            watched = _WatchedProgress(out, seconds, self._interrupt)
            watched.violation = on_violation
            return watched
        return RunProgress(out, seconds, self._interrupt, announce=partial(self._flows.announce, trial.subject))

    def running(self, trials: Collection[Trial]) -> LiveDisplay:
        def view() -> Text:
            lines = [f"  running: {describe_trial(self.search, trial)}" for trial in list(trials)]
            return Text("\n".join(lines), style="dim", no_wrap=True, overflow="ellipsis")

        return LiveDisplay(self.out, view)

    def early_violation(self, trial: Trial, result: CheckResult, is_alone: bool) -> None:
        if not is_alone:
            known = {name for finding in self.search.state.findings for name in finding.anomalies}
            if all(finding.anomaly in known for finding in result.findings):
                return
            print_indented(self.out, f"[bold]running[/]  {escape(describe_trial(self.search, trial))}", "  ")
        first = next(iter(result.findings), None)
        lines = split_finding(result.checker, "", (first or result).sentence)._replace(details=())
        if first and first.anomaly in LOSSES:
            lines = lines._replace(
                headline="An acknowledged change is missing. The final reads will show whether it is lost or only late."
            )
        print_finding(self.out, "[bold red]violation[/]", lines, "  ")

    def acceptance(self, outcome: RunOutcome) -> None:
        """Print which kinds of value the search will write, and why it leaves out the others."""
        if accepted := describe_kinds(kind for kind, result in outcome.acceptance.items() if result == "accepted"):
            print_indented(self.out, f"  accepted: {', '.join(accepted)}", "    ")
        if left_out := describe_left_out(outcome.acceptance):
            print_indented(self.out, f"  left out: {'; '.join(left_out)}", "    ")
        if not outcome.acceptance:
            print_indented(self.out, f"  [yellow]nothing was learned[/]: {escape(first_line(outcome.reason))}", "    ")

    def interruption(self, is_time_up: bool) -> None:
        self.out.print(
            f"[yellow]{'The time is up' if is_time_up else 'Interrupted'}[/]: the next invocation will repeat this run."
        )

    def outcome(self, trial: Trial, outcome: RunOutcome, earlier_plan: Plan, earlier_max_clients: int | None) -> None:
        print_outcome(self.out, self.search.state, trial, outcome, self._diagnosis_by_number)
        if (fewer := earlier_plan.learned.max_clients) != earlier_max_clients:
            self.out.print(f"    The load was too high, so later runs have at most {fewer} clients.")
        if contradiction := self.search.state.runs[-1].contradiction:
            print_indented(self.out, f"    {contradiction}", "    ")
        if trial.purpose == "flow":
            self._flows.finish_run(trial, outcome)
        self._has_printed_finding = outcome.has_flow_findings
        plan = self.search.plans[trial.subject]
        for sentence in describe_allowances(plan.subject.allowances):
            if sentence not in describe_allowances(earlier_plan.subject.allowances):
                print_indented(self.out, f"    {escape(sentence)}", "    ")
        if plan.pattern_names != earlier_plan.pattern_names:
            patterns = counted(len(plan.pattern_names), "fault pattern")
            services = join_names(list(map(name_of, plan.used_services)))
            links = ", and no link between replicas" if plan.has_independent_replicas else ""
            print_line(self.out, f"now {patterns}: the request used {services}{links}", indent="  ")

    def estimate(self, budget_left: ExplorationBudget, clusters: float) -> None:
        print_estimate(self.out, self.search, budget_left, clusters)
