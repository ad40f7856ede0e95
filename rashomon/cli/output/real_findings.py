"""Describes the findings and runs of a search in real systems."""

from __future__ import annotations

import shlex
from dataclasses import replace
from pathlib import Path

from rich.console import Console
from rich.markup import escape

from rashomon.cli.output.early_findings import EarlyFindings
from rashomon.cli.output.real_progress import describe_finding, print_cause, result_of
from rashomon.cli.output.terminal import print_indented, print_line, print_plain
from rashomon.harness.explore.real.resume import campaign_path
from rashomon.harness.explore.real.search import Search
from rashomon.harness.explore.real.state import RealFinding
from rashomon.harness.explore.real.trials import ISOLATING, RunOutcome, Trial
from rashomon.harness.history.flow_trials import FindingKey
from rashomon.harness.history.scenes import SCENE_SECONDS
from rashomon.harness.sources import source_of
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.text import counted
from rashomon.harness.workloads import WORKLOADS


class FindingPrinter:
    """Prints each finding and note once: findings of flows when they are confirmed, and the others when they are reduced."""

    def __init__(self, out: Console, search: Search, directory: Path, campaign: Path) -> None:
        self._out = out
        self._search = search
        self._directory = directory
        self._campaign = campaign
        self._printed: set[int] = set()
        self._number_by_key: dict[FindingKey, int] = {}
        """The index under which each finding of the current run was printed."""
        self.early = EarlyFindings(out)
        self.notes: list[str] = []
        self._printed_notes: set[str] = set()

    def announce(self, subject: int, key: FindingKey, sentence: str) -> None:
        """Print a finding of the run that is in progress."""
        from rashomon.flows.search_runs import number_of_finding  # needed only by a search of flows

        state = self._search.state
        number = number_of_finding(state, subject, key)
        if number is None:
            number = max([len(state.findings) - 1, *self._number_by_key.values()]) + 1
        if number not in self._printed:
            self._number_by_key[key] = number
            self.early.sentence_by_key[key] = sentence
            self._print_flow_finding(number, sentence)
            self._out.print()

    def finish_flow(self, trial: Trial, outcome: RunOutcome) -> None:
        """Print the new limits of a flow's verdict, its report, and what has not been said yet about its findings."""
        from rashomon.flows.search_runs import key_of  # needed only by a search of flows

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
        findings = enumerate(self._search.state.findings)
        finding_by_number = {number: finding for number, finding in findings if finding.folder == outcome.folder}
        if outcome.verdict != "failed":
            self.early.print_withdrawn([key_of(finding) for finding in finding_by_number.values()])
        for number, finding in finding_by_number.items():
            if (shown_as := self._number_by_key.pop(key_of(finding), None)) is None:
                continue
            self._printed.add(number)
            name = f"finding {number + 1}" if shown_as == number else f"finding {number + 1} ({shown_as + 1} above)"
            additions = self.early.additions(key_of(finding), finding.sentence)
            if additions or shown_as != number:
                lines = [f"    {name}, after further trials:", *additions]
                print_indented(self._out, escape("\n".join(lines)), "      ")
        for number, finding in finding_by_number.items():
            if number not in self._printed:
                self._printed.add(number)
                self._print_flow_finding(number, finding.sentence)
        self._number_by_key.clear()
        self.early.sentence_by_key.clear()

    def print_remaining(self) -> None:
        state = self._search.state
        for number in sorted(state.worst_first(), key=lambda number: number if state.findings[number].is_final else -1):
            self._print(number)

    def print_list(self) -> None:
        """List the findings of a search with flows, which were printed long ago, and say how to repeat the worst."""
        findings = self._search.state.findings
        numbers = self._search.state.worst_first()
        if len(numbers) > 1 and any(finding.is_final for finding in findings):
            self._out.print("\nFindings, the worst first:")
            for number in numbers:
                print_plain(self._out, f"  {number + 1}. {_summarize(findings[number])}")
        for number, finding in enumerate(findings):
            if finding.merged_into is not None:
                print_plain(self._out, f"Finding {number + 1} is now part of finding {finding.merged_into + 1}.")
        if not numbers or not findings[numbers[0]].is_final:  # any other finding was just printed with its command
            return
        command = repeat_command(self._search, numbers[0], self._directory, self._campaign)
        print_plain(self._out, f"Repeat finding {numbers[0] + 1}: {command}")

    def _print_flow_finding(self, number: int, sentence: str) -> None:
        _, _, details = sentence.partition("\n")
        self._out.print(f"{_title(number)}: {escape(_headline(sentence))}")
        print_indented(self._out, f"  {escape(details)}", "  ")

    def _print(self, number: int) -> None:
        if number in self._printed:
            return
        self._printed.add(number)
        out = self._out
        finding = self._search.state.findings[number]
        if finding.is_final:
            self._print_flow_finding(number, finding.sentence)
        else:
            out.print()
            print_cause(out, _title(number).strip(), finding)
            print_line(out, describe_example(self._search, finding), indent="  ")
            parts = [finding.reproduction]
            parts += [f"reduced: {', '.join(finding.changes)}"] if finding.changes else []
            parts += [] if finding.is_reduced else ["the next invocation will continue to reduce it"]
            out.print(f"  {'; '.join(parts)}", markup=False)
        if line := finding.accept_line:
            print_plain(out, f"  {line}")
        if (report := Path(finding.folder) / "report.html").exists():
            print_plain(out, f"  report: {report}")
        print_plain(out, f"  repeat: {repeat_command(self._search, number, self._directory, self._campaign)}")


def _headline(sentence: str) -> str:
    headline, _, _ = sentence.partition("\n")
    return headline[:1].lower() + headline[1:].rstrip(".")


def _summarize(finding: RealFinding) -> str:
    if not finding.is_final:
        return describe_finding(finding, result_of(finding))
    from rashomon.flows.checkers.notes import listed  # only flows have final findings

    damage = f" ({listed(finding.damage, 1)})" if finding.damage else ""
    return f"{_headline(finding.sentence)}{damage}"


def _title(number: int) -> str:
    return f"\n[bold red]finding {number + 1}[/]"


def repeat_command(search: Search, number: int, directory: Path, campaign: Path) -> str:
    """Return the command that runs the saved campaign of the finding with index `number`."""
    command = shlex.join(["rashomon", "run", str(campaign_path(directory, number))])
    finding = search.state.findings[number]
    case = search.subjects[finding.subject].case(finding.best.choice)
    if any(source_of(name).is_python_class for name in case.external_code_names()):
        # The user's classes are in the directory of the original campaign.
        return f"PYTHONPATH={shlex.quote(str(campaign.parent))} {command}"
    return command


def describe_example(search: Search, finding: RealFinding) -> str:
    """Name the run from which a finding is reported."""
    best = finding.best
    example = replace(best.choice, seed=best.showed[-1]) if best.showed else best.choice
    return f"in {describe_trial(search, Trial('shape', finding.subject, example))}"


def describe_trial(search: Search, trial: Trial) -> str:
    case = search.case_of(trial)
    if WORKLOADS[case.workload.name].runs_flows:
        faults = " with faults at each message" if case.nemesis.streams else ""
        rest = "" if trial.settled is None else "the rest of "
        name = case.workload.options["flow"]
        http = make_system(case.system.name).http
        kind = "flow" if http and name in http.flows else "recording"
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
