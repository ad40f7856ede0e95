"""Repeats a command in the runner container if it concerns a Compose project that cannot run directly on this machine.

The runner's modules are imported only for such a command, because the Docker SDK is slow to import.
"""

from __future__ import annotations

import hashlib
import json
import os
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from rashomon.common.errors import EXIT_RUN_FAILED, BadInput
from rashomon.common.text import visible
from rashomon.faults.cluster import ClusterError
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.in_runner import is_in_runner

if TYPE_CHECKING:
    from rashomon.harness.runner.container import Runner

_STARTING = ("run", "explore", "replay", "check-client", "isolation", "up")
_BY_HAND = ("status", "fault", "heal", "exec", "logs", "down")
# The kinds of notes. A note can outlive an upgrade, so raise the number if older runners cannot understand a call.
_CLUSTER = "runner2"
_FAILURE = "failed-runner2"


def runner_for(command: str, parameters: Mapping[str, Any]) -> Runner | None:
    """Return the runner that has to execute a command, or None if this process does."""
    kind = CLUSTER_KINDS.get(parameters.get("cluster") or "")
    if is_in_runner() or parameters.get("dry_run") or (kind and kind.is_simulated):
        return None
    if command in _BY_HAND:
        return _runner_of_cluster(wants_logs=command == "logs", prefers_failure=parameters.get("last", False))
    return _runner_for_start(command, parameters) if command in _STARTING else None


def hand_over(runner: Runner, run_command_line: Callable[[list[str]], None], arguments: list[str]) -> None:
    """Call `run_command_line(arguments)` in the runner, and raise its `SystemExit`."""
    from rashomon.harness.runner.calls import call

    command = arguments[0]
    if command == "up":
        runner.start()
        _write_note(_note_file(_CLUSTER), runner)
    sys.stdout.flush()
    try:
        call(runner, run_command_line, arguments, reads_input=command == "exec")
    except SystemExit as ending:
        if command == "down" and not ending.code:
            _note_file(_CLUSTER).unlink(missing_ok=True)
        elif command in _STARTING and ending.code == EXIT_RUN_FAILED:
            _write_note(_note_file(_FAILURE), runner)
        raise


@contextmanager
def forwarding_port(runner: Runner, parameters: Mapping[str, Any]) -> Iterator[list[str]]:
    """For `up --record`, forward a port of this machine to the same port in the runner. Yields the options that name it."""
    if not parameters.get("recording") or not (names := _system_names(parameters)):
        yield []
        return
    from rashomon.cli.record import open_listener
    from rashomon.flows.har.proxy import accepting
    from rashomon.harness.runner.tunnel import tunnel
    from rashomon.harness.systems.by_name import make_system

    with open_listener(make_system(names[0]), parameters["port"]) as listener:
        port = listener.getsockname()[1]
        with accepting(listener, partial(tunnel, runner, port)):
            yield ["--port", str(port)]


def _runner_for_start(command: str, parameters: Mapping[str, Any]) -> Runner | None:
    from rashomon.cli.output.json_document import json_output
    from rashomon.harness.runner.choice import runner_for_systems

    _note_file(_FAILURE).unlink(missing_ok=True)
    if command == "up" and _note_file(_CLUSTER).exists():
        earlier = _read_note(_note_file(_CLUSTER))
        if _has_cluster(earlier):
            return earlier  # which says that a cluster is already up
        _note_file(_CLUSTER).unlink()
    files = [parameters.get("campaign"), parameters.get("recording"), os.environ.get("GITHUB_STEP_SUMMARY")]
    directories = [parameters.get("results"), parameters.get("run_directory")]
    directories += [path if path.is_dir() else path.parent for path in parameters.get("campaigns", ())]
    directories += [Path(file).parent for file in files if file]
    try:
        # A stored run may come from someone else, so its images are not pulled before `replay` has checked it.
        return runner_for_systems(_system_names(parameters), filter(None, directories), _say, pulls=command != "replay")
    except BaseException:
        with json_output(command, bool(parameters.get("print_json"))):
            raise


def _system_names(parameters: Mapping[str, Any]) -> Sequence[str]:
    from rashomon.harness.campaign.listing import campaign_files
    from rashomon.harness.campaign.load import system_names
    from rashomon.harness.campaign.locate import locate_system

    with suppress(BadInput):  # the command reports it
        if "campaigns" in parameters:
            files = campaign_files(parameters["campaigns"], parameters["results"])
            return [name for file in files for name in system_names(file)]
        if "campaign" in parameters:
            return system_names(parameters["campaign"])
        if "system" in parameters:
            return [locate_system(parameters["system"], Path())]
        from rashomon.harness.runs.replay import read_spec

        return [read_spec(parameters["run_directory"]).system.name]
    return []


def _say(sentence: str) -> None:
    is_build_output = sentence.startswith(" ")
    line = sentence if is_build_output else f"rashomon: {sentence}"
    click.echo(visible(line), err=True)


# Notes for each directory say which runner has its cluster of `rashomon up`, and which has the logs of its failed start.


def _note_file(kind: str) -> Path:
    from rashomon.harness.clusters.records import current_directory, state_directory

    digest = hashlib.sha256(os.fsencode(current_directory())).hexdigest()
    return state_directory() / f"{kind}-{digest[:16]}.json"


def _write_note(file: Path, runner: Runner) -> None:
    file.write_text(json.dumps(asdict(runner)), "utf-8")


def _read_note(file: Path) -> Runner:
    from rashomon.harness.runner.container import Runner

    return Runner(**json.loads(file.read_bytes()))


def _runner_of_cluster(wants_logs: bool, prefers_failure: bool) -> Runner | None:
    """Return the runner with the cluster of this directory, or else with the only cluster. Returns None if the command
    refers to a cluster of this machine.
    """
    from rashomon.harness.clusters.records import current_directory, records

    host_cluster_directories = [record.folder for record in records() if record.owner is None]
    is_on_host = current_directory() in host_cluster_directories
    note = _note_file(_CLUSTER)
    has_cluster = is_on_host or note.exists()
    wants_failure = wants_logs and (prefers_failure or not has_cluster)
    if wants_failure and _note_file(_FAILURE).exists():
        note = _note_file(_FAILURE)
    elif is_on_host:
        return None
    if note.exists():
        runner = _read_note(note)
        if _has_image(runner):  # the user may have removed it
            return runner
    if host_cluster_directories:
        return None
    return _only_runner_with_cluster(note.parent)


def _only_runner_with_cluster(notes_directory: Path) -> Runner | None:
    noted = [_read_note(file) for file in notes_directory.glob(f"{_CLUSTER}-*.json")]
    runner_by_name = {runner.name: runner for runner in noted}
    runners = [runner for runner in runner_by_name.values() if _has_cluster(runner)]
    if len(runners) > 1:
        raise BadInput(
            "no cluster was started in this directory, and there are several elsewhere: run the command in the "
            "directory of the cluster that you mean"
        )
    return runners[0] if runners else None


def _has_image(runner: Runner) -> bool:
    from rashomon.harness.clusters.placement import open_engine

    with open_engine() as engine:
        return engine.image_config(runner.image) is not None


def _has_cluster(runner: Runner) -> bool:
    from rashomon.harness.clusters.placement import open_engine
    from rashomon.harness.runner.calls import call

    with suppress(ClusterError), open_engine() as engine:
        return engine.is_running(runner.name) and call(runner, _is_cluster_up)
    return False


def _is_cluster_up() -> bool:
    from rashomon.harness.clusters.records import find_detached

    return find_detached("local") is not None
