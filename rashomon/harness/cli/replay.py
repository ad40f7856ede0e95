"""`rashomon replay`: repeats a run once and compares it with the original, or repeats it several times and counts
violations.
"""

from __future__ import annotations

import sys
import threading
from collections import Counter
from pathlib import Path
from typing import Any

import click
from rich.console import Console
from rich.markup import escape

from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.checkers.finding_lines import describe_kind, is_invariant
from rashomon.harness.checkers.invariants import ReportedViolations
from rashomon.harness.cli.case import exit_code, print_network, run_case
from rashomon.harness.cli.options import cluster_option, interruptible, results_option, run_argument, trust_option
from rashomon.harness.cli.terminal import console
from rashomon.harness.errors import EXIT_AS_EXPECTED, EXIT_INTERRUPTED, EXIT_RUN_FAILED, EXIT_UNKNOWN, RashomonError
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.directories import make_run_directory
from rashomon.harness.runs.ordering_from_simulation import adapt_to_cluster
from rashomon.harness.runs.replay import check_replayable, compare_runs, read_spec
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.spec import RunSpec

_LABEL_STYLE = {"same": "green", "differs": "red", "note": "yellow"}


@click.command("replay")
@run_argument
@cluster_option
@click.option("--times", "--runs", "times", type=click.IntRange(1, 1000), metavar="N",
              help="Repeat the run N times, and count the violations.")  # fmt: skip
@trust_option
@results_option
def replay_command(run_directory: Path, cluster: Any, times: int | None, trust: bool, results: Path) -> None:
    """Repeat the run in the directory RUN, with the same fault schedule and the same operations for each client.

    A simulated run repeats byte for byte. If an earlier version of Rashomon recorded it, the replay counts as the same
    if the clients observed the same results. Real clusters are not deterministic: messages may arrive in a different
    order, and the verdict may differ.

    Examples:

    \b
    rashomon run lost-write --only primary-backup
    rashomon replay results/latest
    # Repeat the simulated run on real processes.
    rashomon replay results/latest --cluster local --times 5

    Exit codes: as for `rashomon run`, and 4 if the runs differ in something that the seed should determine. With
    --times: 0 if at least one run has a violation, 2 if none has.
    """
    check_replayable(run_directory, trust)
    with interruptible() as interrupt:
        if times is None:
            sys.exit(replay_run(run_directory, cluster, results, interrupt))
        sys.exit(replay_several_times(run_directory, cluster, times, results, interrupt))


def replay_run(directory: Path, cluster: Any, results: Path, interrupt: threading.Event) -> int:
    """Repeat a run, compare the replay with the original, and return the exit code."""
    out = console()
    spec = read_spec(directory)
    spec = adapt_to_cluster(spec, cluster or spec.cluster)
    print_network(out, [spec])
    outcome, repetition = run_case(out, "replay", spec, results, interrupt)
    if isinstance(outcome, RashomonError):
        return outcome.exit_code
    if interrupt.is_set():
        out.print("[yellow]Interrupted[/]: the replay ended early, so it was not compared with the original run.")
        return exit_code([outcome], interrupted=True)
    comparison = compare_runs(directory, repetition)
    for label, sentence in comparison.lines:
        out.print(f"  [{_LABEL_STYLE[label]}]{label}[/]: {escape(sentence)}")
    return exit_code([outcome]) if comparison.same else EXIT_RUN_FAILED


def replay_several_times(directory: Path, cluster: Any, times: int, results: Path, interrupt: threading.Event) -> int:
    """Repeat a run `times` times, and print how many ended in a violation. Returns the exit code."""
    spec, out = read_spec(directory), console()
    cluster = cluster or spec.cluster
    if not CLUSTER_KINDS[cluster].is_deterministic:
        _print_limits(out, directory, spec)
    spec = adapt_to_cluster(spec, cluster)
    print_network(out, [spec])
    violations = finished = 0
    counts: Counter[str] = Counter()
    while finished < times and not interrupt.is_set():
        replay_directory = make_run_directory(results, spec)
        try:
            outcome = run(spec, replay_directory, NoProgress(), interrupt)
        except RashomonError as error:
            out.print(f"  {finished + 1:>3}  [red]failed[/]: {escape(str(error))}", soft_wrap=True)
            return EXIT_RUN_FAILED
        finished += 1
        violations += outcome.verdict == "violation"
        anomalies = _anomalies(outcome)
        counts.update(anomalies)
        summary = ", ".join(anomalies) or "nothing found"
        out.print(
            f"  {finished:>3}  {outcome.verdict:<10}{summary}  [dim]{escape(str(replay_directory))}[/]", soft_wrap=True
        )
    kinds = ", ".join(f"{name} {count}" for name, count in counts.most_common())
    out.print(
        f"[bold]{violations} of {finished}[/] runs on {cluster} replicas ended in a violation{kinds and ': '}{kinds}"
    )
    if interrupt.is_set():
        return EXIT_INTERRUPTED
    return EXIT_AS_EXPECTED if violations else EXIT_UNKNOWN


def _anomalies(outcome: RunResult) -> list[str]:
    """Return the distinct anomaly names of a run's findings. A violated invariant is listed as
    `violated invariant "name"`.
    """
    names = (
        describe_kind(finding.checker, finding.anomaly) if is_invariant(finding.checker) else finding.anomaly
        for finding in outcome.findings
    )
    return list(dict.fromkeys(names))


def _print_limits(out: Console, directory: Path, spec: RunSpec) -> None:
    """Print which parts of a simulated run cannot be reproduced on real replicas."""
    if spec.scenario is not None and (messages := len(spec.scenario.messages)):
        out.print(
            f"[dim]{messages} lost, delayed or duplicated message{'s' if messages > 1 else ''} cannot be reproduced on real "
            "replicas. Only the faults and operations are repeated.[/]"
        )
    if _only_invariants_were_broken(directory):
        out.print(
            "[dim]The finding came from the internal state of simulated replicas. On real replicas, only the results "
            "that clients receive are checked.[/]"
        )


def _only_invariants_were_broken(directory: Path) -> bool:
    finders = {check.checker for check in read_results(directory, []).checks if check.findings}
    return finders == {ReportedViolations.name}
