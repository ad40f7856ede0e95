"""Decides which line restarts a replica, with the experiments of `cleanups.py`."""

from __future__ import annotations

import secrets
import shlex
import shutil
from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.disks.files import name_in_project
from rashomon.harness.systems.start_lines.commands import commands_of, without
from rashomon.harness.systems.start_lines.lines import latest_start_of
from rashomon.harness.systems.start_lines.scripts import LineScript, without_later_commands
from rashomon.harness.systems.start_lines.system import StartLinesSystem
from rashomon.harness.text import shorten
from rashomon.secrets.redact import redact
from rashomon.start_lines import cleanups
from rashomon.start_lines.network import SharedLocalhost
from rashomon.start_lines.repeated_starts import OfflineStarts
from rashomon.start_lines.servers import ListeningProcess, find_server


class RestartLines:
    """The lines with which the replicas of one cluster restart. Calls for different replicas may be concurrent."""

    def __init__(self, children: Children, network: SharedLocalhost) -> None:
        self._children = children
        self._network = network
        self.cleanup_by_replica: dict[str, cleanups.Cleanup] = {}
        self._tried_kinds: dict[str, set[tuple[Path, str]]] = {}
        """The directories and suffixes of the files that each replica had in its experiments."""
        self._servers: dict[str, ListeningProcess] = {}
        self._repeatable: set[str] = set()
        """The replicas whose lines are known to start the same server again."""
        self.first_start_seconds: dict[str, float] = {}
        """How long each replica has taken to listen."""

    def record_first_start(self, replica: str, ports: Collection[int], seconds: float) -> None:
        """Remember the server of a replica that has just begun to listen."""
        self.first_start_seconds[replica] = seconds
        inodes = {listener.inode for listener in self._network.listeners(replica) if listener.port in ports}
        if (child := self._children.get(replica)) and (server := find_server(child.pid, inodes)):
            self._servers[replica] = server

    def line_of(self, replica: str, system: StartLinesSystem) -> str:
        """Return the line of a stopped replica without its clean-up. Raises `ClusterError` if that cannot be left out."""
        index = latest_start_of(system.description.start, replica)
        line = system.description.start[index].run
        if replica not in self._repeatable:
            self._offline(replica, system).require_same_values(
                LineScript(self._children.directory, index),
                line,
                self._servers.get(replica),
                partial(system.programs_in_place_of, replica, line),
                f"{replica} cannot be restarted, because its line in {system.title_for_people}",
            )
            self._repeatable.add(replica)
        self._experiment(replica, system, line)
        if cleanup := self.cleanup_by_replica.get(replica):
            unlocking = shlex.join(["rm", "-f", *sorted(map(str, cleanup.locks))])
            line = f"{unlocking}\n{without(line, cleanup.skipped)}"
        if system.description.start[index].background:
            return without_later_commands(line, system.line_of(replica).ports)
        return line

    def notes(self) -> list[str]:
        notes = []
        for replica, cleanup in sorted(self.cleanup_by_replica.items()):
            commands = " and ".join(f"`{shorten(redact(command.text.strip()), 60)}`" for command in cleanup.skipped)
            notes.append(f"the restarts of {replica} skipped the clean-up in its line: {commands}")
        return notes

    def _experiment(self, replica: str, system: StartLinesSystem, line: str) -> None:
        commands = commands_of(line)
        server = self._servers.get(replica)
        has_launcher = server is not None and not any(map(server.is_started_by, commands))
        if not (has_launcher or cleanups.may_clean_up(commands)):
            return
        entries = cleanups.entries_of(self._children.directory / replica)
        kinds = {(path.parent, path.suffix) for path, entry in entries.items() if cleanups.has_content(entry)}
        if kinds <= self._tried_kinds.setdefault(replica, set()):
            return
        with self._experiments(replica, system) as experiments:
            cleanup = experiments.find_cleanup(commands)
            if (
                server
                and has_launcher
                and (erased := experiments.erased_by_launcher(commands, cleanup.starter, server))
            ):
                launcher = shorten(redact(commands[cleanup.starter].text.strip()), 60)
                raise ClusterError(
                    f"{replica} cannot be restarted, because `{launcher}` erases {name_in_project(erased, system.project)} "
                    f"before it starts the server: in {system.title_for_people}, start the server without that clean-up, "
                    "since every run begins without the `data_paths`",
                    replica=replica,
                )
        if cleanup.skipped:
            self.cleanup_by_replica[replica] = cleanup
        self._tried_kinds[replica] |= kinds

    @contextmanager
    def _experiments(self, replica: str, system: StartLinesSystem) -> Iterator[cleanups.Experiments]:
        views = self._network.views
        with ExitStack() as stack:

            def new_view(has_data: bool) -> cleanups.ExperimentView:
                changes = views.cluster / f"{replica}-copy-{secrets.token_hex(4)}"
                stack.callback(shutil.rmtree, changes, ignore_errors=True)
                if has_data:
                    views.copy_changes(replica, changes.name)
                return cleanups.ExperimentView(changes, partial(self._run, replica, system, changes))

            yield cleanups.Experiments(views.cluster / replica, views.hidden_paths(), new_view)

    def _run(
        self, replica: str, system: StartLinesSystem, changes: Path, script: str, variables: Mapping[str, str]
    ) -> bool:
        """Implement `cleanups.ExperimentView.run`."""
        programs = system.programs_in_place_of(replica, script, changes)
        programs = replace(programs, environment={**programs.environment, **variables})
        return self._offline(replica, system).run(programs) is None

    def _offline(self, replica: str, system: StartLinesSystem) -> OfflineStarts:
        seconds = self.first_start_seconds.get(replica, 0.0)
        return OfflineStarts(self._children, self._network, replica, system.line_of(replica).ports, seconds)
