"""Runs one case and shows its progress. Shared by the commands that execute runs."""

from __future__ import annotations

import shlex
import threading
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from rich.console import Console, Group, RenderableType
from rich.markup import escape
from rich.padding import Padding
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from rashomon.checking.history.flow_trials import FindingKey
from rashomon.cli.options import is_verbose
from rashomon.cli.output.early_findings import EarlyFindings
from rashomon.cli.output.terminal import LiveDisplay, abbreviate_case, print_plain, wraps_lines
from rashomon.cli.output.verdict import print_verdict
from rashomon.common.errors import RashomonError
from rashomon.common.fault_catalog import builtin_faults
from rashomon.common.text import counted
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.report.narration.story import read_story
from rashomon.harness.report.run_directory import read_run_directory
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.directories import make_run_directory
from rashomon.harness.runs.real import CreateCluster, create_cluster
from rashomon.harness.runs.run import run
from rashomon.harness.runs.simulated_steps import Simulate
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system

_AWAITED = {
    "setting up": "the cluster has started and can be stopped",
    "healing": "all faults are healed, for at most 30 seconds",
    "stopping": "the logs are saved and the cluster has stopped",
    "checking": "the recorded history is checked; press Ctrl-C again to skip the check",
}
"""For each phase of a run, the event that the run still has to wait for if the user interrupts it in that phase."""

_PROGRESS_LINE_SECONDS = 60.0
_STEPS_LINE_SECONDS = 15.0


def print_network(out: Console, cases: Sequence[RunSpec]) -> None:
    """Print which faults are unavailable if local replicas cannot get separate network namespaces."""
    names = {case.system.name for case in cases if case.cluster_kind.runs_on_this_machine}
    if not any(make_system(name).traits.network_namespaces == "optional" for name in names):
        return
    from rashomon.harness.clusters.networks import (
        wire_process,  # unavailable on Windows, where simulated runs must still work
    )

    if reason := wire_process.why_no_namespaces():
        *others, last = builtin_faults("packet")
        unavailable = f"so the faults {', '.join(others)} and {last} are unavailable"
        advice = f"{escape(reason)}: see `rashomon doctor`"
        out.print(f"Replicas are connected by proxies, {unavailable} ({advice}).", style="dim")
    elif is_verbose():
        out.print("Each replica has its own network namespace, so faults can affect single packets.", style="dim")


def run_case(
    out: Console,
    title: str,
    case: RunSpec,
    results: Path,
    interrupt: threading.Event,
    simulate: Simulate | None = None,
    whole_story: bool = False,
    client_bug: str | None = None,
) -> tuple[RunResult | RashomonError, Path]:
    """Run one case and print its verdict. Return its result, or the error that ended it, together with the run
    directory.

    `whole_story` prints all events of a scenario.
    """
    print_title(out, title, case)
    early = EarlyFindings(out)
    outcome, directory = run_with_progress(out, case, results, interrupt, simulate, client_bug, announce=early.announce)
    if isinstance(outcome, RashomonError):
        print_failure(out, outcome, directory)
    else:
        has_story = case.scenario is not None and outcome.report.exists() and (whole_story or case.scenario.point)
        story = read_story(read_run_directory(directory)) if has_story else None
        print_verdict(out, outcome, story, whole_story, is_verbose(), early.complete(outcome.checks))
    return outcome, directory


def run_with_progress(
    out: Console,
    case: RunSpec,
    results: Path,
    interrupt: threading.Event,
    simulate: Simulate | None = None,
    client_bug: str | None = None,
    title: str = "",
    announce: Callable[[FindingKey, str], None] | None = None,
    create: CreateCluster = create_cluster,
) -> tuple[RunResult | RashomonError, Path]:
    """Like `run_case`, but show only the progress, which begins with `title`."""
    directory = make_run_directory(results, case)
    try:
        with RunProgress(out, case.duration_seconds, interrupt, title, announce) as progress:
            return run(case, directory, progress, interrupt, create, simulate, client_bug=client_bug), directory
    except RashomonError as error:
        return error, directory


def print_title(out: Console, title: str, case: RunSpec) -> None:
    """Print the name of a case, and as many of its settings as fit on the line. A scenario's name is never abbreviated."""
    in_order = case.scenario is not None and case.scenario.order
    length = "steps in order" if in_order else f"{case.duration_seconds:g} s"
    settings = [counted(case.replicas, "replica"), _setting(case), length, f"expect {Expectation.from_spec(case)}"]
    name = case.case
    room = out.width - len(title) - 2
    if wraps_lines(out) and not is_verbose() and case.scenario is None:
        name = abbreviate_case(name, max(room, out.width // 2))
        while settings and len(f"{name}  ({', '.join(settings)})") > room:
            settings.pop()
    described = f"  [dim]({escape(', '.join(settings))})[/]" if settings else ""
    out.print(f"[bold]{escape(title)}[/]  {escape(name)}{described}")


def print_failure(out: Console, error: RashomonError, directory: Path) -> None:
    out.print(f"  [bold red]failed[/]: {escape(str(error))}")
    print_plain(out, f"    recorded files: {directory}")
    history = directory / "history.jsonl"
    if history.is_file() and history.stat().st_size and not (directory / "results.json").exists():
        print_plain(out, f"    the history may show a violation: rashomon check {shlex.quote(str(directory))}")


def _setting(case: RunSpec) -> str:
    """Return the kind of cluster, or the clock if the replicas are programs."""
    if not case.cluster_kind.runs_programs:
        return case.cluster
    return "virtual time" if case.cluster_kind.has_virtual_time else "real time"


class RunProgress(LiveDisplay):
    """Shows the progress of one run. Pass it to `rashomon.harness.runs.run.run` as `progress`.

    A terminal shows a live progress bar. Other output, such as a CI log, gets only one line a minute, or four for flows.
    `announce` prints a finding of a flow as soon as it is confirmed.
    """

    def __init__(
        self,
        out: Console,
        work_seconds: float,
        interrupt: threading.Event | None = None,
        title: str = "",
        announce: Callable[[FindingKey, str], None] | None = None,
    ) -> None:
        self._title = [Text(title, style="bold")] if title else []
        self._interrupt = interrupt or threading.Event()
        self._work_seconds = self._seconds_left = work_seconds
        self._announce = announce
        self._steps = ""
        self._phase = "starting"
        self._outcomes: Mapping[str, int] = {}
        self._faults: Sequence[str] = ()
        # The display may call `_view` immediately, so it is initialized last.
        super().__init__(out, self._view, self._status, line_seconds=_PROGRESS_LINE_SECONDS)

    def phase(self, name: str) -> None:
        """Record that a phase of the run begins.

        If the output is not a terminal, the phase is printed only after an interruption, to explain what the run is
        waiting for.
        """
        self._phase = name
        if not self._out.is_terminal and self._awaited():
            self._out.print(f"  {name}{self._awaited()}", markup=False)

    def tick(self, outcomes: Mapping[str, int], faults: Sequence[str], seconds_left: float) -> None:
        """Update the display with the operation counts by outcome, descriptions of the active faults, and the remaining
        time.
        """
        self._seconds_left = seconds_left
        self._outcomes = outcomes
        self._faults = faults
        self.update()

    def steps(self, text: str) -> None:
        self._steps = text
        self.line_seconds = _STEPS_LINE_SECONDS

    def finding(self, key: FindingKey, sentence: str) -> None:
        if self._announce:
            self._announce(key, sentence)

    def _awaited(self) -> str:
        """Return a remark that says what an interrupted run is waiting for, or an empty string if there is nothing to say."""
        awaited = _AWAITED.get(self._phase) if self._interrupt.is_set() else None
        return f" (interrupted: waiting until {awaited})" if awaited else ""

    def _status(self) -> str:
        if self._steps:
            return self._steps
        return f"{self._phase}: {self._figures()}; {'; '.join(self._faults) or 'no active fault'}"

    def _figures(self) -> str:
        counts = ", ".join(f"{self._outcomes.get(outcome, 0):,} {outcome}" for outcome in ("ok", "fail", "info"))
        return f"{max(0.0, self._seconds_left):.0f} s left, {counts}"

    def _view(self) -> RenderableType:
        done = self._work_seconds - max(0.0, min(self._seconds_left, self._work_seconds))
        bar = Table.grid(padding=(0, 2))
        bar.add_row(
            Text(self._phase + self._awaited(), style="bold"),
            ProgressBar(total=self._work_seconds, completed=done, width=30),
            Text(self._steps or (self._figures() if self._outcomes else "")),
        )
        faults = [Text(f"    {fault}", style="red", overflow="ellipsis", no_wrap=True) for fault in self._faults]
        return Group(*self._title, Padding(bar, (0, 0, 0, 2)), *faults)
