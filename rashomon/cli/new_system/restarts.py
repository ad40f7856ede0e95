"""`rashomon init Procfile`: has the restarts of a new description tried, adds what was found, and prints it."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from rashomon.cli.new_system.passwords import environment_with
from rashomon.cli.new_system.templates import as_yaml
from rashomon.faults.cluster import ClusterError
from rashomon.harness.errors import BadInput
from rashomon.harness.history.values import visible
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.start_lines.system import StartLinesSystem
from rashomon.secrets.redact import redact

if TYPE_CHECKING:
    from rashomon.examples.restart_trial import RestartReport

_READY_FACTOR = 3
"""How much slower than in the trial a restart may be in a run."""
_ANY_FIX = ("after each start: COMMAND    # such as an unseal at localhost:$PORT", "restart n1: COMMAND")


class RestartCheck(NamedTuple):
    measurements: list[tuple[str, str]]
    """The title and the text of each line."""
    sentences: list[str]


def check_restarts(path: Path, lines_file: Path, variables: Mapping[str, str]) -> RestartCheck:
    """Try the restarts of the description at `path`, add the keys that follow from them, and return what to print.

    `variables` are those that the client needs in its environment.
    """
    from rashomon.examples.restart_trial import try_restarts  # unavailable on Windows

    click.echo("Starting the cluster to try clean restarts ...")
    try:
        with environment_with(variables):
            system = load_external_system(str(path.resolve()))
            assert issubclass(system, StartLinesSystem)
            report = try_restarts(system, click.echo)
    except (BadInput, ClusterError) as error:
        return RestartCheck([], [visible(f"Restarts could not be tried: {error}.")])
    except KeyboardInterrupt:
        click.echo(visible(f"{path} can be used, but a search reports it as a finding if a replica does not restart."))
        raise
    if keys := new_keys(report, system.description.ready_seconds):
        text = path.read_text("utf-8")
        for key in keys:
            text = re.sub(rf"(?m)^{key}:.*\n", "", text)
        path.write_text(text + as_yaml(keys), "utf-8")
    return RestartCheck(list(_measurements(report)), [visible(redact(line)) for line in describe(report, lines_file)])


def new_keys(report: RestartReport, ready_seconds: float) -> dict[str, Any]:
    keys: dict[str, Any] = {}
    needed_seconds = math.ceil(_READY_FACTOR * max(report.seconds_by_target.values(), default=0))
    if needed_seconds > ready_seconds:
        keys["ready_seconds"] = needed_seconds
    if report.can_start_together:
        keys["start_together"] = True
    if report.failure:
        keys["failed_restart"] = report.failure.model_dump(exclude_defaults=True)
    return keys


def _measurements(report: RestartReport) -> Iterator[tuple[str, str]]:
    if report.seconds_by_target:
        subjects = {"one": "one replica", "all": "all"}
        times = (f"{seconds:.1f} s for {subjects[target]}" for target, seconds in report.seconds_by_target.items())
        yield "clean stop", f"takes {report.stop_seconds:.1f} s, and the restart after it {' and '.join(times)}"


def describe(report: RestartReport, lines_file: Path) -> Iterator[str]:
    if report.has_killed:
        yield "SIGTERM did not stop a replica. If it needs another signal, add `survives: [restart: {signal: INT}]`."
    if report.write_error:
        yield f"No write succeeded ({report.write_error}), so the restarted replicas only had to respond."
    if report.can_start_together:
        yield "The replicas will start at the same time, which has worked in a trial."
    if (failure := report.failure) is None:
        return
    stopped = "n1" if failure.target == "one" and not report.seconds_by_target else "all replicas"
    symptom = "a replica exits" if failure.exits else "the cluster does not serve as before"
    yield f"After a clean restart of {stopped}, {symptom}: {failure.error}"
    if report.fix:
        lines = "this line" if len(report.fix.lines) == 1 else "these lines"
        yield f"It returns with {lines} at the end of {lines_file}:"
    else:
        yield f"If that is by design, say at the end of {lines_file} what an operator does, in one of these forms:"
    yield from (f"  {line}" for line in (report.fix.lines if report.fix else _ANY_FIX))
    yield (
        "Add that, remove the new files, and repeat this command. Until then, this failure makes a run `unknown`, and a search "
        "leaves out the faults that cause it, and ends as `unknown`."
    )
