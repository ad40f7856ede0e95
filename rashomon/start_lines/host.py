"""The host of start lines: local processes that restart without their clean-up, and notes on their private files."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace

from rashomon.faults.cluster import WipeResult
from rashomon.harness.clusters import replica_processes
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.disks.files import name_in_project
from rashomon.harness.clusters.hosts.processes import Processes
from rashomon.harness.clusters.private_views.views import STEPS
from rashomon.harness.systems.place import Place, Programs
from rashomon.harness.systems.start_lines.system import StartLinesSystem
from rashomon.harness.systems.system import System
from rashomon.harness.text import list_first
from rashomon.secrets.redact import redact
from rashomon.start_lines.data_paths import ChangedPaths
from rashomon.start_lines.network import SharedLocalhost
from rashomon.start_lines.restart_lines import RestartLines
from rashomon.start_lines.steps import Neighbors

_MAX_LISTED = 5


class LineProcesses(Processes):
    """Runs start lines in the namespaces of `network`."""

    def __init__(self, children: Children, network: SharedLocalhost) -> None:
        super().__init__(children, network.enter)
        self.children = children
        self._network = network
        self._disks.preparation = "a step of `start`"
        self.restart_lines = RestartLines(children, network)

        self._started: set[str] = set()
        """The replicas that have been started since their files were last erased."""
        self.set_up_commands: dict[str, list[str]] = {}
        """The command of each replica's next start, if that start is part of the set-up."""

    def _programs_at(self, place: Place, system: System) -> Programs:
        assert isinstance(system, StartLinesSystem)
        programs = system.programs_at(place)
        if set_up := self.set_up_commands.pop(place.replica, None):
            self._started.add(place.replica)
            return replace(programs, commands={"line": set_up})
        if place.start > 1 and (command := system.line_of(place.replica).restart):
            line = f"START={place.start}\n{command}"
        elif place.replica in self._started:
            line = self.restart_lines.line_of(place.replica, system)
        else:
            self._started.add(place.replica)
            return programs
        return replace(programs, commands=system.programs_in_place_of(place.replica, line, place.folder).commands)

    def neighbors(self, replicas: Collection[str]) -> Neighbors:
        return Neighbors(self.children, replicas, self._disks.sync_local_files)

    def cpu_seconds(self, replica: str) -> float:
        child = self._running(replica)
        return sum(map(replica_processes.cpu_seconds, replica_processes.descendants(child.pid))) if child else 0.0

    def empty(self, replica: str) -> WipeResult:
        self._started.discard(replica)
        return super().empty(replica)

    def doubt_about_restart(self, replica: str) -> str | None:
        if replica in self.restart_lines.cleanup_by_replica:
            return "its line may depend on the clean-up that restarts skip; if it does not, make that a separate line"
        return super().doubt_about_restart(replica)

    def notes(self) -> list[str]:
        views = self._network.views
        paths = ChangedPaths()
        for replica in self._network.replicas:
            with suppress(OSError):  # a running replica has removed a directory
                paths.add(views.cluster / replica, views.cluster / STEPS, views.hidden_paths())
        notes = [*super().notes(), *self.restart_lines.notes()]
        if reused := sorted(name_in_project(path, views.project) for path in paths.modified):
            notes.append(
                f"the replicas changed their copies of files that existed before the run: "
                f"{redact(list_first(reused, _MAX_LISTED))}. If that is data from an earlier start, add it to `data_paths`"
            )
        return notes
