"""`rashomon replay`: repeats a run once and compares it with the original, or repeats it several times and counts
violations.
"""

from __future__ import annotations

import sys
import threading
from collections import Counter
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

import click
from rich.console import Console
from rich.markup import escape

from rashomon.checking.checkers.run.invariants import ReportedViolations
from rashomon.checking.checkers.text.finding_lines import describe_kind, is_invariant
from rashomon.cli.case import print_network, run_case
from rashomon.cli.options import (
    cluster_option,
    interruptible,
    keep_data_option,
    results_option,
    run_argument,
    trust_option,
    verbose_option,
)
from rashomon.cli.output.ci import publish, publish_junit, run_fields, summarize_runs
from rashomon.cli.output.json_document import JsonFields, json_option, json_output
from rashomon.cli.output.terminal import console, print_plain
from rashomon.common.errors import EXIT_RUN_FAILED, RashomonError
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.outcome import ExecutedRun, Tally, conclude, conclude_runs
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.campaign import result_of
from rashomon.harness.runs.checked_clients import known_failure
from rashomon.harness.runs.directories import make_run_directory
from rashomon.harness.runs.replay import (
    check_replayable,
    compare_runs,
    describe_changed_program,
    read_spec,
    require_proving_operations,
)
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.sources import source_of
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.runs.ordering_from_simulation import adapt_to_cluster
from rashomon.simulation.runs.servers import as_repetition
from rashomon.simulation.simulator.programs.clock_choice import keep_clock

_LABEL_STYLE = {"same": "green", "differs": "red", "note": "yellow"}


@click.command("replay")
@run_argument
@cluster_option
@click.option("--times", "--runs", "times", type=click.IntRange(1, 1000), metavar="N",
              help="Repeat the run N times, and count the violations.")  # fmt: skip
@trust_option
@results_option
@keep_data_option
@verbose_option
@json_option
def replay_command(
    run_directory: Path, cluster: Any, times: int | None, trust: bool, results: Path, print_json: bool
) -> None:
    """Repeat the run in the directory RUN, with the same fault schedule and the same operations for each client.

    A simulated run repeats byte for byte. It needs the release of Rashomon that recorded it, unless it is a scenario,
    such as a shrunk run. Real clusters are not deterministic: messages may arrive in a different
    order, and the verdict may differ. The same holds for a program that runs in real time.

    If a program has changed since the run, the replay uses the current version, and compares only the verdicts. Use this
    to check a fix: the replay is valid only if the kinds of operations that proved the finding succeed again. For servers
    in virtual time, a change of the description, of any file that they read, or of a variable such as RUST_LOG counts too.

    Examples:

    \b
    rashomon run lost-write --only primary-backup
    rashomon replay results/latest
    # Repeat the simulated run on real processes.
    rashomon replay results/latest --cluster local --times 5

    Exit codes: as for `rashomon run`, and 4 if the runs differ in something that the seed should determine. With
    --times: 0 if at least one run has a violation, 2 if none has.
    """
    with json_output("replay", print_json) as fields:
        check_replayable(run_directory, trust)
        with interruptible() as interrupt:
            if times is None:
                sys.exit(replay_run(run_directory, cluster, results, interrupt, fields))
            sys.exit(replay_several_times(run_directory, cluster, times, results, interrupt, fields))


def replay_run(
    directory: Path, cluster: Any, results: Path, interrupt: threading.Event, fields: JsonFields | None = None
) -> int:
    """Repeat a run, compare the replay with the original, and return the exit code."""
    out = console()
    fields = {} if fields is None else fields
    spec = read_spec(directory)
    is_changed = _announce_change(out, spec, directory)
    is_exact = spec.cluster_kind.runs_servers and cluster in (None, spec.cluster)
    spec = _spec_of_replay(spec, directory, cluster, is_changed)
    print_network(out, [spec])
    with as_repetition() if is_exact and not is_changed else nullcontext():
        outcome, repetition = run_case(out, "replay", spec, results, interrupt, client_bug=_client_bug(spec))
    runs = [result_of(spec, outcome, repetition)]
    fields.update(_replay_fields(directory, runs, interrupt))
    summary = summarize_runs(f"rashomon replay {spec.campaign}", runs)
    error_code = 0
    if isinstance(outcome, RashomonError):
        error_code = outcome.exit_code
    elif interrupt.is_set():
        out.print("[yellow]Interrupted[/]: the replay ended early, so it was not compared with the original run.")
    elif is_changed and not (is_exact and compare_runs(directory, repetition).same):  # more logging may change nothing
        sentence = _effect_of_change(read_results(directory, []), outcome)
        out.print(sentence, markup=False)
        fields["comparison"].append({"label": "note", "sentence": sentence})
        summary.notes.append(sentence)
    else:
        comparison = compare_runs(directory, repetition)
        for label, sentence in comparison.lines:
            out.print(f"  [{_LABEL_STYLE[label]}]{label}[/]: {escape(sentence)}")
            fields["comparison"].append({"label": label, "sentence": sentence})
            summary.notes.append(f"{label}: {sentence}")
        fields["same"] = comparison.same
        error_code = 0 if comparison.same else EXIT_RUN_FAILED
    conclusion = conclude_runs(runs, interrupt.is_set(), error_code)
    if fields["same"] is False:  # the run's own JUnit file knows nothing of the comparison
        publish_junit(summary, conclusion, repetition, spec.campaign, "replay")
    return publish(summary, conclusion, repetition, fields)


def _announce_change(out: Console, spec: RunSpec, directory: Path) -> bool:
    """Say why the replay is likely to differ, if it is. Returns whether the program has changed."""
    if changed := describe_changed_program(spec, directory):
        print_plain(out, changed)
    elif read_results(directory, []).replayable is False:
        out.print("This run did not repeat when it was recorded, so the replay will probably differ too.")
    return changed is not None


def _spec_of_replay(original: RunSpec, directory: Path, cluster: Any, is_changed: bool) -> RunSpec:
    spec = keep_clock(adapt_to_cluster(original, cluster or original.cluster))
    return require_proving_operations(spec, directory, may_differ=is_changed or not spec.cluster_kind.is_deterministic)


def _client_bug(spec: RunSpec) -> str | None:
    """Return the bug that the last check found in the client of the run's system, unless the client has changed since."""
    source = source_of(spec.system.name)
    has_description = source.copied_file is not None and source.find() is not None
    return known_failure(spec.system.name, spec.workload, spec.cluster_kind.runs_servers) if has_description else None


def _effect_of_change(original: RunResult, replayed: RunResult) -> str:
    """Compare the verdicts of two versions of a program. Their histories are expected to differ."""
    if original.verdict == "violation" and replayed.verdict == "valid":
        return (
            f"The changed program passes this run, which had a violation ({', '.join(original.anomalies)}). A change can "
            "also just shift the timing, so test other seeds too."
        )
    if remaining := [anomaly for anomaly in original.anomalies if anomaly in replayed.anomalies]:
        return f"The changed program still has the violation: {', '.join(remaining)}."
    if replayed.verdict == "unknown":
        return "The replay does not show whether the changed program is correct."
    before, after = (", ".join(result.anomalies) or result.verdict for result in (original, replayed))
    return f"Before the change: {before}. With the changed program: {after}."


def replay_several_times(
    directory: Path,
    cluster: Any,
    times: int,
    results: Path,
    interrupt: threading.Event,
    fields: JsonFields | None = None,
) -> int:
    """Repeat a run `times` times, and print how many ended in a violation. Returns the exit code."""
    spec = read_spec(directory)
    out = console()
    fields = {} if fields is None else fields
    cluster = cluster or spec.cluster
    is_changed = _announce_change(out, spec, directory)
    if not spec.system.cluster_kind(cluster).is_deterministic:
        _print_limits(out, directory, spec)
    spec = _spec_of_replay(spec, directory, cluster, is_changed)
    print_network(out, [spec])
    runs: list[RunResult] = []
    try:
        while len(runs) < times and not interrupt.is_set() and not (runs and runs[-1].error):
            with as_repetition():
                runs.append(_repeat(out, spec, len(runs) + 1, results, interrupt))
    finally:
        fields.update(_replay_fields(directory, runs, interrupt))
    summary = summarize_runs(f"rashomon replay {spec.campaign}", runs)
    if not fields["error"]:
        counts = Counter(anomaly for result in runs for anomaly in _anomalies(result))
        kinds = ", ".join(f"{name} {count}" for name, count in counts.most_common())
        share = f"{fields['violations']} of {len(runs)}"
        ending = f"runs on {cluster} replicas ended in a violation{kinds and ': '}{kinds}"
        out.print(f"[bold]{share}[/] {escape(ending)}")
        summary.notes.append(f"{share} {ending}")
    executed = (
        ExecutedRun.from_result(run, None if run.error else "not reproduced")._replace(is_disqualified=False)
        for run in runs
    )
    outcome = conclude([Tally.of(spec.case, Expectation("violation"), executed)], interrupt.is_set())
    if runs:
        publish(summary, outcome, runs[-1].directory, fields, success="reproduced")
    return outcome.exit_code


def _repeat(out: Console, spec: RunSpec, number: int, results: Path, interrupt: threading.Event) -> RunResult:
    """Execute one of several repetitions, and print a line with its verdict."""
    directory = make_run_directory(results, spec)
    try:
        outcome = run(spec, directory, NoProgress(), interrupt, client_bug=_client_bug(spec))
    except RashomonError as error:
        out.print(f"  {number:>3}  [red]failed[/]: {escape(str(error))}", soft_wrap=True)
        return result_of(spec, error, directory)
    found = escape(", ".join(_anomalies(outcome)) or "nothing found")
    out.print(f"  {number:>3}  {outcome.verdict:<10}{found}  [dim]{escape(str(directory))}[/]", soft_wrap=True)
    return replace(outcome, directory=directory)


def _replay_fields(original: Path, runs: Sequence[RunResult], interrupt: threading.Event) -> JsonFields:
    return {
        **run_fields(runs),
        "interrupted": interrupt.is_set(),
        "original": str(original),
        "violations": sum(result.verdict == "violation" for result in runs),
        "same": None,
        "comparison": [],
    }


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
    finders = {check.checker for check in read_results(directory, []).checks if check.findings}
    if finders == {ReportedViolations.name}:
        out.print(
            "[dim]The finding came from the internal state of simulated replicas. On real replicas, only the results "
            "that clients receive are checked.[/]"
        )
