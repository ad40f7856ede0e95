"""Decides which line restarts a replica, with the experiments of `cleanups.py`."""

from __future__ import annotations

import secrets
import shlex
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters import replica_processes
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.executables.listening_ports import read_listeners
from rashomon.harness.clusters.networks.wire_process import EXECUTABLES_DIRECTORY
from rashomon.harness.clusters.start_lines import cleanups
from rashomon.harness.clusters.start_lines.network import SharedLocalhost
from rashomon.harness.clusters.waiting import wait_until
from rashomon.harness.systems.redact import redact
from rashomon.harness.systems.start_lines.commands import commands_of, without
from rashomon.harness.systems.start_lines.system import StartLinesSystem
from rashomon.harness.text import shorten

_COMMAND_SECONDS = 5.0
"""The time limit of a command in an experiment. Without a network, it may wait for another replica in vain."""


class RestartLines:
    """The lines with which the replicas of one cluster restart. Calls for different replicas may be concurrent."""

    def __init__(self, children: Children, network: SharedLocalhost) -> None:
        self._children = children
        self._network = network
        self._cleanups: dict[str, cleanups.Cleanup] = {}
        self._tried_kinds: dict[str, set[tuple[Path, str]]] = {}
        """The directories and suffixes of the files that each replica had in its experiments."""

    def line_of(self, replica: str, system: StartLinesSystem) -> str:
        """Return the line of a stopped replica without its clean-up. Raises `ClusterError` if that cannot be left out."""
        line = system.line_of(replica).run
        self._experiment(replica, system)
        if not (cleanup := self._cleanups.get(replica)):
            return line
        unlocking = shlex.join(["rm", "-f", *sorted(map(str, cleanup.locks))])
        return f"{unlocking}\n{without(line, cleanup.skipped)}"

    def has_cleanup(self, replica: str) -> bool:
        return replica in self._cleanups

    def notes(self) -> list[str]:
        notes = []
        for replica, cleanup in sorted(self._cleanups.items()):
            commands = " and ".join(f"`{shorten(redact(command.text.strip()), 60)}`" for command in cleanup.skipped)
            notes.append(f"the restarts of {replica} skipped the clean-up in its line: {commands}")
        return notes

    def _experiment(self, replica: str, system: StartLinesSystem) -> None:
        commands = commands_of(system.line_of(replica).run)
        script = cleanups.script_with_removal(commands[-1], system.project)
        if not (script or cleanups.may_clean_up(commands)):
            return
        entries = cleanups.entries_of(self._children.directory / replica)
        kinds = {(path.parent, path.suffix) for path, entry in entries.items() if cleanups.has_content(entry)}
        if kinds <= self._tried_kinds.setdefault(replica, set()):
            return
        with self._copy_of(replica, system) as copy:
            cleanup = copy.find_cleanup(commands)
            if script and copy.is_erased_by_last(commands):
                raise ClusterError(
                    f"{replica} cannot be restarted, because {script} removes its data at every start: move that clean-up "
                    f"out of the script, since every run begins without the `data_paths` of {system.title_for_people}",
                    replica=replica,
                )
        if cleanup.skipped:
            self._cleanups[replica] = cleanup
        self._tried_kinds[replica] |= kinds

    @contextmanager
    def _copy_of(self, replica: str, system: StartLinesSystem) -> Iterator[cleanups.ReplicaCopy]:
        views = self._network.views
        changes = views.copy_changes(replica, f"{replica}-copy-{secrets.token_hex(4)}")
        try:
            yield cleanups.ReplicaCopy(changes, views.hidden_paths(), partial(self._run, replica, system, changes))
        finally:
            shutil.rmtree(changes, ignore_errors=True)

    def _run(self, replica: str, system: StartLinesSystem, changes: Path, script: str) -> bool:
        """Implement `cleanups.RunOnCopy`. The script has no network, so that other replicas never see the copy."""
        name = f"experiment-{replica}"
        programs = system.programs_in_place_of(replica, script, changes)
        offline = [sys.executable, "-IS", str(EXECUTABLES_DIRECTORY / "offline.py"), *programs.commands["line"]]
        command = self._network.enter(replica, replace(programs, commands={"line": offline}))
        child = self._children.spawn(name, command, programs.environment, is_supervised=True)
        ports = system.line_of(replica).ports

        def is_listening() -> bool:
            newest = replica_processes.descendants(child.pid)[-1:]
            return any(listener.port in ports for pid in newest for listener in read_listeners(pid))

        try:
            wait_until(lambda: child.poll() is not None or is_listening(), _COMMAND_SECONDS, poll_seconds=0.05)
            return not is_listening()
        finally:
            self._children.kill(name)
            self._children.log_path(name).unlink()
