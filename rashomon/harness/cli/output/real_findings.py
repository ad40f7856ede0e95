"""Describes the findings and runs of a search in real systems."""

from __future__ import annotations

import shlex
from pathlib import Path

from rich.console import Console
from rich.markup import escape

from rashomon.harness.cli.output.terminal import print_indented, print_plain
from rashomon.harness.explore.real.resume import campaign_path
from rashomon.harness.explore.real.search import Search
from rashomon.harness.explore.real.subject import load_entry
from rashomon.harness.explore.real.trials import Trial
from rashomon.harness.sources import source_of
from rashomon.harness.text import counted
from rashomon.harness.workloads import WORKLOADS


class FindingPrinter:
    """Prints each finding once: those of flows right after their run, and the others when the search has reduced them."""

    def __init__(self, out: Console, search: Search, directory: Path, campaign: Path) -> None:
        self._out = out
        self._search = search
        self._directory = directory
        self._campaign = campaign
        self._printed: set[int] = set()

    def print_newest(self, count: int) -> None:
        total = len(self._search.state.findings)
        for number in range(total - count, total):
            if number not in self._printed:
                self._printed.add(number)
                self._print(number)

    def print_remaining(self) -> None:
        self.print_newest(len(self._search.state.findings))

    def _print(self, number: int) -> None:
        out = self._out
        finding = self._search.state.findings[number]
        title = f"\n[bold red]finding {number + 1}[/]"
        anomalies = ", ".join(finding.anomalies)
        if finding.is_final:
            headline, _, details = finding.sentence.partition("\n")
            out.print(f"{title}: {escape(headline[:1].lower() + headline[1:].rstrip('.'))}")
            print_indented(out, f"  {escape(details)}", "  ")
        else:
            out.print(f"{title}: {escape(anomalies)}")
            print_indented(out, f"  {escape(finding.sentence)}", "    ")
            print_indented(
                out, f"  in {escape(describe_trial(Trial('shape', finding.subject, finding.best.entry)))}", "    "
            )
            parts = [finding.reproduction]
            parts += [f"reduced: {', '.join(finding.changes)}"] if finding.changes else []
            parts += [] if finding.is_reduced else ["the next invocation will continue to reduce it"]
            out.print(f"  {'; '.join(parts)}", markup=False)
        if (report := Path(finding.folder) / "report.html").exists():
            print_plain(out, f"  report: {report}")
        print_plain(out, f"  repeat: {repeat_command(self._search, number, self._directory, self._campaign)}")


def repeat_command(search: Search, number: int, directory: Path, campaign: Path) -> str:
    """Return the command that runs the saved campaign of the finding with index `number`."""
    command = shlex.join(["rashomon", "run", str(campaign_path(directory, number))])
    (case,) = load_entry(search.state.findings[number].best.entry)
    if any(source_of(name).is_python_class for name in case.external_code_names()):
        # The user's classes are in the directory of the original campaign.
        return f"PYTHONPATH={shlex.quote(str(campaign.parent))} {command}"
    return command


def describe_trial(trial: Trial) -> str:
    (case,) = load_entry(trial.entry)
    if WORKLOADS[case.workload.name].runs_flows:
        faults = " with faults at each step" if case.nemesis.streams else ""
        return f"the flow {case.workload.options['flow']}{faults} ({counted(case.replicas, 'replica')})"
    size = f"{counted(case.replicas, 'replica')}, {counted(case.clients.concurrency, 'client')}"
    length = counted(len(case.nemesis.streams), "step") if case.has_request_steps else f"{case.duration_seconds:g} s"
    size = f"({size}, {length})"
    if trial.purpose == "regression":
        return f"{case.case}, which showed {trial.words} before {size}"
    if trial.purpose in ("control", "isolation"):
        faults = "without faults" if trial.purpose == "control" else f"with {case.nemesis.name}"
        return f"finding {trial.number + 1} again, {faults} {size}"
    if trial.purpose == "repetition":
        return f"finding {trial.number + 1} again, with seed {case.seed} {size}"
    if trial.purpose == "reduction":
        return f"finding {trial.number + 1} reduced: {trial.words} {size}"
    return f"{case.case} {size}"
