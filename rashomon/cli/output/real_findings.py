"""Describes the findings and runs of a search in real systems."""

from __future__ import annotations

import shlex
from dataclasses import replace
from pathlib import Path

from rich.console import Console

from rashomon.checking.history.scenes import SCENE_SECONDS
from rashomon.cli.output.flow_findings import FlowPrinter, describe_briefly, flow_findings
from rashomon.cli.output.real_progress import print_cause
from rashomon.cli.output.terminal import print_line, print_plain
from rashomon.common.text import counted
from rashomon.harness.sources import source_of
from rashomon.harness.workloads import WORKLOADS
from rashomon.search.analysis.summary import SearchSummary
from rashomon.search.real.resume import campaign_path
from rashomon.search.real.search import Search
from rashomon.search.real.state import SearchFinding
from rashomon.search.real.trials import ISOLATING, Trial


class FindingPrinter:
    """Prints the findings at the end of a search."""

    def __init__(self, out: Console, summary: SearchSummary, search: Search, directory: Path, campaign: Path) -> None:
        self._out = out
        self._summary = summary
        self._search = search
        self._directory = directory
        self._campaign = campaign

    def print_remaining(self, flows: FlowPrinter) -> None:
        """Print the findings that the search has reduced, and then those of flows that no run has printed."""
        out = self._out
        for number, finding in self._summary.findings.items():
            if real := self._summary.state.real_findings.get(number):
                out.print()
                print_cause(out, f"[bold red]{finding.label}[/]", real)
                print_line(out, describe_example(self._search, real), indent="  ")
                out.print(f"  {finding.progress}", markup=False)
                self._print_next_steps(number)
        for number, saved in flows.unprinted_findings().items():
            flows.print_finding(number, saved.sentence)
            self._print_next_steps(number)

    def print_list(self) -> None:
        """List the findings of a search with flows, which were printed long ago, and say how to repeat the worst."""
        findings = self._summary.findings
        of_flows = flow_findings(self._summary.state)
        if len(findings) > 1 and of_flows:
            self._out.print("\nFindings, the worst first:")
            for number, finding in findings.items():
                text = describe_briefly(of_flows[number]) if number in of_flows else finding.saved.headline
                print_plain(self._out, f"  {number + 1}. {text}")
        print_plain(self._out, *self._summary.merges)
        worst = next(iter(findings), None)
        if worst in of_flows:  # any other finding was just printed with its command
            print_plain(self._out, f"Repeat finding {worst + 1}: {self._repeat_command(worst)}")

    def _print_next_steps(self, number: int) -> None:
        finding = self._summary.findings[number]
        if line := finding.accept_line:
            print_plain(self._out, f"  {line}")
        if (report := Path(finding.saved.folder) / "report.html").exists():
            print_plain(self._out, f"  report: {report}")
        print_plain(self._out, f"  repeat: {self._repeat_command(number)}")

    def _repeat_command(self, number: int) -> str:
        return repeat_command(self._search, number, self._directory, self._campaign)


def repeat_command(search: Search, number: int, directory: Path, campaign: Path) -> str:
    """Return the command that runs the saved campaign of the finding with index `number`."""
    command = shlex.join(["rashomon", "run", str(campaign_path(directory, number))])
    finding = search.state.findings[number]
    case = search.subjects[finding.subject].case(finding.best.choice)
    if any(source_of(name).is_python_class for name in case.external_code_names()):
        # The user's classes are in the directory of the original campaign.
        return f"PYTHONPATH={shlex.quote(str(campaign.parent))} {command}"
    return command


def describe_example(search: Search, finding: SearchFinding) -> str:
    """Name the run from which a finding is reported."""
    best = finding.best
    example = replace(best.choice, seed=best.showed[-1]) if best.showed else best.choice
    return f"in {describe_trial(search, Trial('shape', finding.subject, example))}"


def describe_trial(search: Search, trial: Trial) -> str:
    case = search.case_of(trial)
    if WORKLOADS[case.workload.name].runs_flows:
        from rashomon.flows.search_state import FlowRun

        faults = " with faults at each message" if case.nemesis.streams else ""
        rest = "the rest of " if isinstance(trial, FlowRun) and trial.settled is not None else ""
        name = case.workload.options["flow"]
        kind = search.subjects[trial.subject].kind_of_flow(name)
        return f"{rest}the {kind} {name}{faults} ({counted(case.replicas, 'replica')})"
    size = f"{counted(case.replicas, 'replica')}, {counted(case.clients.concurrency, 'client')}"
    seconds = f"up to {case.duration_seconds:g} s" if case.skip_idle_time else f"{case.duration_seconds:g} s"
    if scene_seconds := case.workload.options.get(SCENE_SECONDS):
        seconds += f" after {scene_seconds:g} s of generated interleavings"
    if case.ballast_mib:
        seconds += f" plus up to {case.ballast_mib:g} MiB of filler data"
    length = counted(len(case.nemesis.streams), "step") if case.has_request_steps else seconds
    size = f"({size}, {length}, with maintenance)" if case.maintenance else f"({size}, {length})"
    if trial.confirms is not None:
        return f"{case.case}, again alone {size}"
    remark_by_purpose = {
        "confirmation": ", again with the full wait for missing data",
        "client check": ", from the check of the client",
        "recheck": f", to see whether the earlier finding ({trial.words}) recurs",
        "regression": f", which showed {trial.words} before",
    }
    change_by_purpose = {
        **dict.fromkeys(ISOLATING, f"again, with {case.nemesis.name}"),
        "control": "again, without faults",
        "repetition": f"again, with seed {case.seed}",
        "reduction": f"reduced: {trial.words}",
    }
    if change := change_by_purpose.get(trial.purpose):
        return f"finding {trial.number + 1} {change} {size}"
    return f"{case.case}{remark_by_purpose.get(trial.purpose, '')} {size}"
