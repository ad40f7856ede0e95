"""`rashomon shrink`: reduces a simulated run to a minimal one with the same violation, saves it, and prints its trace."""

from __future__ import annotations

import shlex
import sys
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict
from pathlib import Path

import click
from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.checking.checkers.run.invariants import SIMULATION_CHECKERS
from rashomon.checking.checkers.text.finding_lines import describe_kind, is_invariant, split_finding
from rashomon.cli.options import (
    SECONDS_UP_TO_A_DAY,
    executor_and_jobs,
    executor_option,
    interruptible,
    results_option,
    run_argument,
    trust_option,
)
from rashomon.cli.output.ci import publish, run_fields
from rashomon.cli.output.json_document import JsonFields, json_option, json_output
from rashomon.cli.output.story import print_explanation
from rashomon.cli.output.terminal import LiveDisplay, console, print_finding, print_plain
from rashomon.common.errors import EXIT_RUN_FAILED, BadInput
from rashomon.common.text import counted
from rashomon.harness.campaign.case_names import SHRUNK
from rashomon.harness.campaign.expectation import Expectation, anomaly_name
from rashomon.harness.outcome import ExecutedRun, Tally, conclude
from rashomon.harness.report.job_summary import JobSummary, SummaryRow, SummarySection
from rashomon.harness.report.narration.details import narrate_details, narrate_servers
from rashomon.harness.report.narration.narrator import Line
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.campaign_results import explain_run
from rashomon.harness.runs.directories import check_results_writable, make_run_directory
from rashomon.harness.runs.replay import check_replayable, read_spec
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.spec.run import RunSpec
from rashomon.node.protocols import PROTOCOLS
from rashomon.search.executor import RemoteExecutor
from rashomon.simulation.explore.save import from_recording
from rashomon.simulation.explore.simulate_and_check import FindingKind, RunFinding, check_run
from rashomon.simulation.shrink.budget import EXTRA_SECONDS, ShrinkBudget
from rashomon.simulation.shrink.shrink import ShrinkResult, out_of_time_error, shrink, shrink_in_parallel
from rashomon.simulation.shrink.size import RunSize
from rashomon.simulation.simulator.run import simulate

EXPLANATION_FILE = "story.txt"
"""The name of the file in a shrunk run's directory that describes the run step by step."""
_DEFAULT_SECONDS = 60.0
_SERVER_SECONDS = 240.0
_SIZES = ("operations", "faults", "messages", "replicas", "seconds")
_LONG_RUN_OPERATIONS = 5_000
"""A run with at least this many operations counts as long.

To save time, shrinking first drops the operations of a long run that follow the finding, unless the finding is a stall.
"""


@click.command("shrink")
@run_argument
@click.option("--kind", metavar="TEXT",
              help="The kind of finding to preserve, given as part of its name, such as 'lost write'. Default: an expected "
              "anomaly. If there is none, findings that clients can observe are preferred.")  # fmt: skip
@click.option("--time-limit", type=SECONDS_UP_TO_A_DAY, metavar="SECONDS",
              help="How long to search for a smaller run. Default: 60, or 240 for an external system.")  # fmt: skip
@click.option("--replicas", type=click.IntRange(1, 25), metavar="N", default=1, show_default=True,
              help="Keep at least N replicas. Some bugs are easier to understand with three.")  # fmt: skip
@executor_option
@trust_option
@results_option
@json_option
def shrink_command(
    run_directory: Path,
    kind: str | None,
    time_limit: float | None,
    replicas: int,
    executor: str,
    trust: bool,
    results: Path,
    print_json: bool,
) -> None:
    """Reduce the simulated run in the directory RUN to a minimal run with the same kind of finding, and print its
    steps.

    The command removes operations, faults, message losses and delays, replicas and time for as long as the finding
    still occurs. The smallest run is saved with a report. You can replay it exactly, or on real replicas.

    When the time limit is reached or you press Ctrl-C, the search ends with the smallest run so far. With a Dask
    executor, one search runs on each core.

    Examples:

    \b
    # Find a violation, and shrink the run.
    rashomon selftest --system paxos --bug local-reads
    rashomon shrink results/latest
    rashomon shrink results/latest --replicas 3 --time-limit 120

    Exit codes: 0 shrunk, 3 bad input, 4 shrinking failed or found no small enough run in time, 130 interrupted.
    """
    with json_output("shrink", print_json) as fields:
        check_replayable(run_directory, trust)
        if time_limit is None:
            time_limit = _SERVER_SECONDS if read_spec(run_directory).cluster_kind.runs_servers else _DEFAULT_SECONDS
        with interruptible() as interrupt, executor_and_jobs(executor, None) as (workers, jobs):
            shrunk = shrink_and_print(run_directory, kind, time_limit, replicas, results, interrupt, workers, jobs)
            sys.exit(_publish(*shrunk, run_directory, interrupt.is_set(), fields))


def shrink_and_print(
    directory: Path,
    wanted: str | None,
    limit_seconds: float,
    min_replicas: int,
    results: Path,
    interrupt: threading.Event,
    executor: RemoteExecutor | None = None,
    searches: int = 1,
    max_operations: int | None = None,
) -> tuple[ShrinkResult, RunResult]:
    """Shrink a stored simulated run, and save and print the smallest run found.

    If `executor` is given, it runs `searches` searches in parallel. If the time runs out while the run has more than
    `max_operations`, nothing is saved, and `RunFailed` is raised.
    """
    spec = read_spec(directory)
    if spec.cluster_kind.runs_programs and not spec.cluster_kind.is_deterministic:
        raise BadInput(
            f"{directory}: the program ran in real time, so the run does not repeat exactly and can't be shrunk: use "
            "`--clock virtual`, or run `rashomon explore` on the campaign"
        )
    if not spec.cluster_kind.is_deterministic:
        raise BadInput(
            f"{directory}: this run used a {spec.cluster!r} cluster, but only simulated runs can be shrunk, because only they "
            "repeat exactly: use `rashomon explore`, or run the campaign with --cluster simulated"
        )
    if divergence := read_results(directory, []).divergence:
        raise BadInput(f"{directory}: the run does not repeat exactly, so it can't be shrunk: {divergence}")
    check_results_writable(results)
    out = console()
    began = time.monotonic()
    progress = "simulating the run"

    def view() -> str:
        return f"{progress}, {time.monotonic() - began:.0f} of {limit_seconds:g} s"

    def show(size: RunSize, attempts: int) -> None:
        nonlocal progress
        progress = (
            f"{counted(size.operations, 'operation')}, {counted(size.faults, 'fault')}, "
            f"{counted(size.messages, 'message fault')}, {counted(size.replicas, 'replica')}, "
            f"{size.seconds:g} second{'' if size.seconds == 1 else 's'}, {counted(attempts, 'run')} tried"
        )

    def is_cancelled() -> bool:
        display.update()
        return interrupt.is_set()

    with LiveDisplay(out, lambda: Text(f"  {view()}", no_wrap=True, overflow="ellipsis"), view) as display:
        operations, findings = _findings_of_run(spec, directory, limit_seconds, is_cancelled)
        kind = _choose_kind(findings, directory, wanted, spec.expected_anomalies)
        out.print(f"[bold]shrink[/]  {escape(spec.case)}  [dim]{escape(describe_kind(*kind))}[/]")
        times = [finding.time_ns for finding in findings if finding.kind == kind and finding.time_ns is not None]
        found_at_ns = min(times) if times and operations >= _LONG_RUN_OPERATIONS and not kind.is_stall else None
        if found_at_ns is not None:
            out.print(
                f"  [dim]the run has {operations:,} operations; those after the first such finding are dropped[/]"
            )
        if times and spec.cluster_kind.runs_servers and not kind.is_stall:
            found_at_ns = found_at_ns or max(times)  # skips the repeated final reads
        seconds_left = max(0.0, limit_seconds - (time.monotonic() - began))
        if executor is None:
            shrunk = shrink(
                spec, kind, seconds_left, show, is_cancelled, min_replicas=min_replicas, found_at_ns=found_at_ns
            )
        else:
            progress = counted(searches, "search", "searches")
            shrunk = shrink_in_parallel(
                executor,
                searches,
                spec,
                kind,
                seconds_left,
                interrupt.is_set,
                display.update,
                min_replicas,
                found_at_ns,
            )
    if max_operations is not None and not shrunk.minimal and shrunk.after.operations > max_operations:
        raise out_of_time_error(interrupt.is_set(), f"when the run still had {shrunk.after.operations:,} operations")
    print_sizes(out, shrunk)
    steps = list(map(str, narrate_shrunk_run(shrunk)))
    finding = split_finding(*shrunk.finding.kind, shrunk.finding.sentence)
    result = _save(shrunk, [*steps, "", finding.headline, *(f"  {detail}" for detail in finding.details)], results)
    print_plain(out, "", *steps, "")
    print_finding(out, f"[bold red]{escape(finding.qualified_label)}[/]", finding)
    _print_explanation(out, shrunk, result)
    return shrunk, result


def _publish(shrunk: ShrinkResult, result: RunResult, original: Path, interrupted: bool, fields: JsonFields) -> int:
    """Fill in the fields of `--json`, write the Markdown summary, and return the exit code."""
    steps = [str(line) for line in narrate_shrunk_run(shrunk)]
    before, after, kind = asdict(shrunk.before), asdict(shrunk.after), shrunk.finding.kind
    fields.update(
        run_fields([result]),
        original=str(original),
        finding={"checker": kind.checker, "anomaly": kind.anomaly, "sentence": shrunk.finding.sentence},
        before=before,
        after=after,
        attempts=shrunk.attempts,
        minimal=shrunk.minimal,
        steps=steps,
    )
    summary = JobSummary(f"rashomon shrink {result.campaign}", ("Size", "Before", "After"))
    summary.rows = [SummaryRow((_size_title(name), f"{before[name]:g}", f"{after[name]:g}")) for name in _SIZES]
    summary.sections = [SummarySection(f"{result.case}: {describe_kind(*kind)}", [*steps, "", *explain_run(result)])]
    tally = Tally.of(result.case, Expectation("violation"), [ExecutedRun.from_result(result)])
    outcome = conclude([tally], interrupted, 0 if tally.as_expected else EXIT_RUN_FAILED)
    return publish(summary, outcome, result.directory, fields, success="shrunk")


def _size_title(name: str) -> str:
    return "message faults" if name == "messages" else name


def _findings_of_run(
    spec: RunSpec, directory: Path, limit_seconds: float, is_cancelled: Callable[[], bool]
) -> tuple[int, Sequence[RunFinding]]:
    """Return the number of operations in a run, and its findings.

    The stored findings of a long run or a program are used if there are any, because simulating that run would take too
    much time. Any other run is simulated again.
    """
    stored = read_results(directory, [])
    operations = stored.operations.total
    findings: Sequence[RunFinding] = [
        RunFinding(FindingKind(check.checker, finding.anomaly), "", finding.prefix_end)
        for check in stored.checks
        for finding in check.findings
        if finding.prefix_end is not None
    ]
    if findings and (operations >= _LONG_RUN_OPERATIONS or spec.cluster_kind.simulates_executables):
        return operations, findings
    budget = ShrinkBudget(limit_seconds / 2 + EXTRA_SECONDS, None, is_cancelled)
    simulated = simulate(spec, statuses=False, interrupt=budget.interrupt(0.5))
    findings, _ = check_run(spec, simulated, budget.interrupt())
    if is_cancelled() or (not findings and budget.is_used_up(0.5)):
        raise out_of_time_error(is_cancelled(), "before the run was simulated")
    return len(simulated.events) // 2, findings


def _choose_kind(
    findings: Sequence[RunFinding], directory: Path, wanted: str | None, expected: Sequence[str]
) -> FindingKind:
    """Choose the kind of finding that shrinking must preserve.

    `wanted` selects a kind by part of its name. Without it, the `expected` anomalies are preferred, and then findings
    that clients can observe. Broken limits come last.
    """
    if not findings:
        raise BadInput(
            f"{directory}: the run has no finding, so there is nothing to shrink: name a run with a violation"
        )
    if wanted is None:
        kinds = [finding.kind for finding in findings]
        kinds.sort(key=lambda kind: (kind.is_about_performance, kind.checker in SIMULATION_CHECKERS))
        return min(kinds, key=lambda kind: anomaly_name(*kind) not in expected)
    for finding in findings:
        if wanted.lower() in str(finding.kind).lower():
            return finding.kind
    known = "; ".join(dict.fromkeys(str(finding.kind) for finding in findings))
    raise BadInput(f"{directory}: no finding matches {wanted!r}; the run has these findings: {known}")


def print_sizes(out: Console, shrunk: ShrinkResult) -> None:
    """Print the size of the run before and after shrinking, and whether a smaller run may exist."""
    for name in _SIZES:
        if name == "messages" and shrunk.spec.cluster_kind.runs_servers:
            continue
        before, after = getattr(shrunk.before, name), getattr(shrunk.after, name)
        out.print(f"  {_size_title(name):<16}{before:>8g} -> {after:g}")
    end = "nothing more can be removed" if shrunk.minimal else "ended early: a smaller run may exist"
    out.print(f"  [dim]{shrunk.attempts} runs tried; {end}[/]")
    if shrunk.spec.cluster_kind.simulates_executables and shrunk.spec.patient_final_reads:
        out.print("  [dim]the run still ends with final reads, which are not counted here[/]")
    if shrunk.finding.keeps_operations:
        out.print("  [dim]all operations are kept, because the assertion also fails in a run without any[/]")
    if shrunk.from_similar_run:
        why = (
            "this result comes from another run with the same faults, because that run shrank further than the original"
        )
        out.print(f"  [dim]{why} (seed {shrunk.spec.seed})[/]", soft_wrap=True)


def narrate_shrunk_run(shrunk: ShrinkResult) -> list[Line]:
    """Describe the shrunk run step by step, up to its finding."""
    simulated = shrunk.simulated
    if shrunk.spec.cluster_kind.runs_servers:
        return narrate_servers(
            simulated.events, simulated.statuses, simulated.logs, shrunk.finding.time_ns, shrunk.finding.keys
        )
    protocol = PROTOCOLS[shrunk.spec.system.name] if shrunk.spec.cluster_kind.simulates_protocol else None
    kind = shrunk.finding.kind
    explained = kind.anomaly if is_invariant(kind.checker) else None  # the finding is printed right after these steps
    return narrate_details(simulated.trace or [], simulated.events, protocol, shrunk.finding.time_ns, explained)


def _save(shrunk: ShrinkResult, lines: Sequence[str], results: Path) -> RunResult:
    """Save the shrunk run like any other run, together with its step-by-step description."""
    name = shrunk.spec.case.removesuffix(SHRUNK)
    spec = shrunk.spec.model_copy(update={"case": name + SHRUNK})
    directory = make_run_directory(results, spec)
    (directory / EXPLANATION_FILE).write_text("\n".join(lines) + "\n", "utf-8")
    simulate_again = from_recording(shrunk.simulated if spec.cluster_kind.simulates_executables else None)
    # The run is small, so complete it even after an interrupt.
    return run(spec, directory, NoProgress(), threading.Event(), simulate=simulate_again)


def _print_explanation(out: Console, shrunk: ShrinkResult, result: RunResult) -> None:
    for saved in result.findings:
        if (saved.checker, saved.anomaly) == shrunk.finding.kind:
            print_explanation(out, saved, indent="  ")
            break
    if shrunk.spec.cluster_kind.runs_servers and not result.findings:  # real time did not confirm a crash or a stall
        out.print(f"  [yellow]The shrunk run is {result.verdict}[/]: {escape(result.reason)}")
    path = shlex.quote(str(result.directory))
    repeat = (
        f"Not replayable: {result.divergence}" if result.divergence else f"Repeat exactly:    rashomon replay {path}"
    )
    print_plain(out, f"\nReport: {result.report}", repeat)
    if not shrunk.spec.cluster_kind.runs_programs:
        print_plain(out, f"On real replicas:  rashomon replay {path} --cluster local --times 5")
