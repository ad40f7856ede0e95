"""`rashomon init`: has the restarts and the failover of a new description tried, adds what was found, and prints it."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from rashomon.common.echo import echo
from rashomon.common.errors import BadInput
from rashomon.common.text import visible
from rashomon.faults.cluster import ClusterError
from rashomon.harness.runner.choice import runner_for_systems
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.start_lines.lines import RESTART_ADVICE
from rashomon.init.drafts.passwords import environment_with
from rashomon.init.drafts.templates import as_yaml
from rashomon.secrets.redact import redact

if TYPE_CHECKING:
    from rashomon.init.trials.restart_trial import RestartReport

_READY_FACTOR = 3
"""How much slower than in the trial a restart may be in a run."""
_ANY_FIX = ("after each start: COMMAND    # such as an unseal at localhost:$PORT", "restart n1: COMMAND")


def check_restarts(
    path: Path, lines_file: Path | None, variables: Mapping[str, str]
) -> tuple[RestartReport | None, list[str]]:
    """Try the restarts of the description at `path`, add the keys that follow from them, and return what to print.

    `variables` are those that the client needs in its environment.
    """
    name = str(path.resolve())
    try:
        with environment_with(variables):
            system = load_external_system(name)
            report = try_description(name)
    except (BadInput, ClusterError) as error:
        return None, [visible(f"The description could not be tried: {error}.")]
    except KeyboardInterrupt:
        echo(f"{path} can be used, but a search reports it as a finding if a replica does not restart.")
        raise
    if keys := new_keys(report, system.ready_seconds or 0.0, bool(lines_file)):
        text = path.read_text("utf-8")
        for key in keys:
            text = re.sub(rf"(?m)^{key}:.*\n", "", text)
        path.write_text(text + as_yaml(keys), "utf-8")
    return report, [visible(redact(line)) for line in describe(report, system.description, lines_file)]


def try_description(name: str) -> RestartReport:
    """Try a description, in the runner container if its Compose project needs that. Raises `BadInput` or `ClusterError`."""
    from rashomon.init.trials.restart_trial import try_in_runner, try_restarts  # unavailable on Windows

    click.echo("Trying each operation, clean restarts and a failover ...")
    if runner := runner_for_systems([name], [], click.echo):
        from rashomon.harness.runner.calls import call  # the Docker SDK is slow to import

        return call(runner, try_in_runner, name)
    return try_restarts(load_external_system(name), click.echo)


def new_keys(report: RestartReport, ready_seconds: float, has_start_lines: bool) -> dict[str, Any]:
    keys: dict[str, Any] = {}
    if measured := report.measured:
        keys["measured"] = measured.as_keys
        if (needed_seconds := math.ceil(_READY_FACTOR * (measured.restart_seconds or 0))) > ready_seconds:
            keys["ready_seconds"] = needed_seconds
    if report.can_start_together:
        keys["start_together"] = True
    if report.failure and has_start_lines:
        keys["failed_restart"] = report.failure.model_dump(exclude_defaults=True)
    return keys


def describe(report: RestartReport, description: Description, lines_file: Path | None) -> Iterator[str]:
    """Yield what the review cannot show. The advice is for `lines_file` if there is one, and otherwise for the description."""
    if report.has_killed:
        yield "SIGTERM did not stop a replica. If it needs another signal, add `survives: [restart: {signal: INT}]`."
    if report.can_start_together:
        yield "The replicas can start at the same time, which `start_together` makes them do."
    if (failure := report.failure) is None:
        return
    stopped = "n1" if failure.target == "one" and not report.has_stopped_all else "all replicas"
    symptom = "a replica exits" if failure.exits else "the cluster does not serve as before"
    yield f"After a clean restart of {stopped}, {symptom}: {failure.error}"
    if lines_file is None:
        advice = RESTART_ADVICE if description.start else "give the operator's step as `recover`"
        yield f"If that is by design, {advice}.{' This has worked:' if report.fix else ''}"
        yield from (f"  {line}" for line in (report.fix.lines if report.fix else ()))
        return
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
