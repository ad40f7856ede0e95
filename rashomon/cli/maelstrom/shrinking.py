"""Shrinks the run that ended a `rashomon maelstrom` command with a violation."""

from __future__ import annotations

import shlex
import threading
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

from rich.console import Console

from rashomon.cli.output.json_document import JsonFields
from rashomon.cli.output.terminal import print_plain
from rashomon.cli.shrink import narrate_shrunk_run, shrink_and_print
from rashomon.common.errors import RashomonError
from rashomon.common.text import visible
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.runs.run import run_quietly
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.explore.simulate_and_check import FindingKind, findings_of
from rashomon.simulation.shrink.budget import ShrinkBudget
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.programs.clock_choice import prefer_virtual_time

_LIGHT_REQUESTS = (100, 300, 1_000)
"""The sizes of the lighter runs that try to reproduce a violation, because every attempt to shrink a large run is slow."""
_MIN_SAVING = 4
"""A run that can be shrunk as it is gets replaced only by a run that is this many times smaller."""
_MAX_SHOWN_OPERATIONS = 30


def shrink_violation(
    out: Console, result: RunResult, seconds: float, results: Path, interrupt: threading.Event
) -> JsonFields | None:
    """Shrink a run, and print its steps. Return the field `shrunk` of `--json`, or None if the run was not shrunk.

    A missed efficiency goal describes the whole run, so it is not shrunk.
    """
    if not _shrinkable_kinds(result) or not result.operations.total or result.divergence:
        return None
    spec = prefer_virtual_time(read_spec(result.directory))
    if not spec.cluster_kind.has_virtual_time:
        return None
    out.print("\nLooking for the smallest run with this violation. Ctrl-C ends the search.")
    original_cause = _first_cause(result)
    result = _find_lighter_run(out, spec, result, seconds, results, interrupt) or result
    if interrupt.is_set():
        return None
    if not result.replayable:
        out.print(
            "Only a run in virtual time can be shrunk, and lighter runs there did not repeat the violation. To try the "
            "full load, add `--clock virtual`. A data race between threads shows only in real time."
        )
        return None
    try:
        shrunk, saved = shrink_and_print(
            result.directory, None, seconds, 1, results, interrupt, max_operations=_MAX_SHOWN_OPERATIONS
        )
    except KeyboardInterrupt:
        out.print("The search was interrupted. The violation above stands.")
        return None
    except RashomonError as error:
        command = shlex.join(["rashomon", "shrink", str(result.directory), "--time-limit", "300"])
        print_plain(out, f"Not shrunk: {error}\nTo search for longer: {command}")
        return None
    if original_cause and original_cause != _first_cause(saved):
        remark = f"If the program has several bugs, the original run may show another: {original_cause}"
        out.print(visible(remark), style="dim", markup=False)
    if not shrunk.minimal:
        print_plain(out, f"Shrink further:    rashomon shrink {shlex.quote(str(saved.directory))}")
    return {
        "directory": str(saved.directory),
        "replay": saved.replay,
        "replayable": saved.replayable,
        "before": asdict(shrunk.before),
        "after": asdict(shrunk.after),
        "minimal": shrunk.minimal,
        "steps": [str(line) for line in narrate_shrunk_run(shrunk)],
    }


def _first_cause(result: RunResult) -> str:
    """Return the first cause that the messages of a run show, or an empty string."""
    summaries = (finding.explanation.summary for finding in result.findings if finding.explanation)
    return next(filter(None, summaries), "")


def _shrinkable_kinds(result: RunResult) -> set[FindingKind]:
    kinds = (FindingKind(finding.checker, finding.anomaly) for finding in result.findings)
    return {kind for kind in kinds if not kind.is_about_performance}


def _find_lighter_run(
    out: Console, spec: RunSpec, result: RunResult, seconds: float, results: Path, interrupt: threading.Event
) -> RunResult | None:
    """Save and return a replayable run with fewer requests and the same kind of finding, if one is found in time."""
    deadline = ShrinkBudget(seconds, None, interrupt.is_set).interrupt()
    for duration, rate in dict.fromkeys(_lighter_loads(spec, result)):
        if deadline.is_set():
            break
        out.print(f"  trying {duration:g} s at {rate:g} requests per second, in virtual time", style="dim")
        clients = spec.clients.model_copy(update={"rate_per_second": rate})
        lighter = spec.model_copy(update={"duration_seconds": duration, "clients": clients})
        if _shrinkable_kinds(result) & {finding.kind for finding in findings_of(lighter, interrupt=deadline)}:
            outcome, _ = run_quietly(lighter, results, interrupt)
            if isinstance(outcome, RunResult) and outcome.replayable:
                out.print("  this lighter run has the violation too, so shrinking starts from it", style="dim")
                return outcome
            if problem := outcome.divergence if isinstance(outcome, RunResult) else outcome:
                out.print(f"  not replayable: {problem}", markup=False)
            break
    return None


def _lighter_loads(spec: RunSpec, result: RunResult) -> Iterator[tuple[float, float]]:
    """Yield durations and rates. A shorter run keeps the races between requests, and a lower rate keeps the faults."""
    ends = [finding.prefix_end / SECOND + 1 for finding in result.findings if finding.prefix_end is not None]
    duration = round(min([spec.duration_seconds, *ends]), 1)
    rate = spec.clients.rate_per_second
    for requests in _LIGHT_REQUESTS:
        if not rate or (result.replayable and requests * _MIN_SAVING > result.operations.total):
            return
        yield min(duration, requests / rate), rate
        yield duration, min(rate, requests / duration)
