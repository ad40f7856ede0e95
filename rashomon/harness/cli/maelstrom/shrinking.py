"""Shrinks the run that ended a `rashomon maelstrom` command with a violation."""

from __future__ import annotations

import shlex
import threading
from dataclasses import asdict
from pathlib import Path

from rich.console import Console

from rashomon.harness.cli.json_output import JsonFields
from rashomon.harness.cli.shrink import narrate_shrunk_run, shrink_and_print
from rashomon.harness.errors import RashomonError
from rashomon.harness.explore.shrink.budget import ShrinkBudget
from rashomon.harness.explore.simulate_and_check import FindingKind, findings_of
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.runs.run import run_quietly
from rashomon.harness.simulator.event_loop import SECOND
from rashomon.harness.simulator.programs.clock_choice import prefer_virtual_time
from rashomon.harness.spec import RunSpec

_MAX_REQUESTS = 1_000
"""The size of the run in virtual time that tries to reproduce a violation from real time."""


def shrink_violation(
    out: Console, result: RunResult, seconds: float, results: Path, interrupt: threading.Event
) -> JsonFields | None:
    """Shrink a run, and print its steps. Return the field `shrunk` of `--json`, or None if the run was not shrunk.

    A missed efficiency goal describes the whole run, so it is not shrunk.
    """
    if not _shrinkable_kinds(result) or not result.operations.total:
        return None
    if not result.system.cluster_kind(result.cluster).has_virtual_time:
        result = _reproduce_in_virtual_time(out, result, seconds, results, interrupt) or result
    if not result.replayable:
        return None
    out.print(f"\nLooking for the smallest run with this violation, for up to {seconds:g} s. Ctrl-C ends the search.")
    try:
        shrunk, saved = shrink_and_print(result.directory, None, seconds, 1, results, interrupt)
    except RashomonError as error:
        out.print(f"`rashomon shrink {shlex.quote(str(result.directory))}` gave up: {error}", markup=False)
        return None
    if not shrunk.minimal:
        out.print(
            f"Shrink further:    rashomon shrink {shlex.quote(str(saved.directory))}", markup=False, soft_wrap=True
        )
    return {
        "directory": str(saved.directory),
        "replay": saved.replay,
        "replayable": saved.replayable,
        "before": asdict(shrunk.before),
        "after": asdict(shrunk.after),
        "minimal": shrunk.minimal,
        "steps": [str(line) for line in narrate_shrunk_run(shrunk)],
    }


def _shrinkable_kinds(result: RunResult) -> set[FindingKind]:
    kinds = (FindingKind(finding.checker, finding.anomaly) for finding in result.findings)
    return {kind for kind in kinds if not kind.is_about_performance}


def _reproduce_in_virtual_time(
    out: Console, result: RunResult, seconds: float, results: Path, interrupt: threading.Event
) -> RunResult | None:
    """If a run used real time only because of its load, try to save a lighter run in virtual time with the same finding."""
    spec = prefer_virtual_time(read_spec(result.directory))
    if not spec.cluster_kind.has_virtual_time:
        return None
    out.print("\nOnly a run in virtual time can be shrunk. Trying to get the violation there, with fewer requests.")
    spec = _with_fewer_requests(spec, result)
    findings = findings_of(spec, interrupt=ShrinkBudget(seconds, None, interrupt.is_set).interrupt())
    if _shrinkable_kinds(result).isdisjoint(finding.kind for finding in findings):
        if not interrupt.is_set():
            out.print(
                "That run did not show it. To try the full load, add `--clock virtual`. A data race between threads "
                "shows only in real time."
            )
        return None
    outcome, _ = run_quietly(spec, results, interrupt)
    if isinstance(outcome, RashomonError):
        out.print(f"That run failed: {outcome}", markup=False)
        return None
    if outcome.divergence:
        out.print(f"That run is not replayable: {outcome.divergence}", markup=False)
    return outcome


def _with_fewer_requests(spec: RunSpec, result: RunResult) -> RunSpec:
    """End the run a second after the time of its first finding, and lower its rate if it still has too many requests."""
    ends = [finding.prefix_end / SECOND + 1 for finding in result.findings if finding.prefix_end is not None]
    seconds = round(min([spec.duration_seconds, *ends]), 1)
    rate = min(spec.clients.rate_per_second, _MAX_REQUESTS / seconds)
    clients = spec.clients.model_copy(update={"rate_per_second": rate})
    return spec.model_copy(update={"duration_seconds": seconds, "clients": clients})
