"""The host of start lines: local processes that restart without their clean-up, and notes on their private files."""

from __future__ import annotations

import re
import secrets
import shlex
import shutil
import sys
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from rashomon.common.text import list_first, shorten
from rashomon.faults.cluster import ClusterError, WipeResult
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters import replica_processes
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.disks.files import name_in_project
from rashomon.harness.clusters.executables.listening_ports import read_listeners
from rashomon.harness.clusters.hosts.processes import Processes
from rashomon.harness.clusters.networks.wire_process import EXECUTABLES_DIRECTORY
from rashomon.harness.clusters.private_views import STEPS
from rashomon.harness.systems.place import Place, Programs
from rashomon.harness.systems.start_lines.commands import commands_of, without
from rashomon.harness.systems.start_lines.lines import latest_start_of
from rashomon.harness.systems.start_lines.scripts import LineScript, without_later_commands
from rashomon.harness.systems.start_lines.system import StartLinesSystem
from rashomon.harness.systems.system import System
from rashomon.secrets.redact import redact
from rashomon.start_lines import cleanups
from rashomon.start_lines.data_paths import ChangedPaths
from rashomon.start_lines.network import SharedLocalhost
from rashomon.start_lines.servers import ListeningProcess, find_server
from rashomon.start_lines.steps import Neighbors

_MAX_LISTED = 5


_CHANGING_VALUE_ADVICE = (
    "set that value on a separate line before this one, such as `DATA=$(mktemp -d)`, and use `$DATA` here"
)
_EXTRA_SECONDS = 5.0
"""How much longer than the first start a command may take in an experiment. Without a network, it may wait for another
replica in vain.
"""
_COMPUTED_VALUE = re.compile(r"\$\((?!\()|`|\$\{?\$|RANDOM|SECONDS|EPOCHREALTIME|BASHPID")
"""Matches everything that bash can expand differently in the same state."""
_DEFINITION = re.compile(r"^(\S+) \(\) \n\{ \n.*?^\}|^alias (?:-- )?([^=]+)=[^\n]*", re.MULTILINE | re.DOTALL)
"""Matches a function or an alias as bash prints it."""


class LineProcesses(Processes):
    """Runs start lines in the namespaces of `network`."""

    def __init__(self, children: Children, network: SharedLocalhost) -> None:
        super().__init__(children, network.enter)
        self.children = children
        self._network = network
        self._disks.preparation = "a setup command of `start`"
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
        return system.programs_in_place_of(place.replica, line, place.folder)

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


# Tries a replica's line a second time, on other files, to find out whether a restart would start the same server.
#
# A restart reuses the variables of earlier lines, but evaluates the replica's own line again. With `./kv --data $(mktemp -d)`,
# it would start an empty store, which looks like a lost write.


@dataclass(frozen=True)
class OfflineStarts:
    """Runs commands in the place of a replica. They have no network, so that the other replicas never see them."""

    children: Children
    network: SharedLocalhost
    replica: str
    ports: Collection[int]
    first_start_seconds: float

    def run(self, programs: Programs) -> ListeningProcess | None:
        """Run programs until they end or listen. Returns the server that they have started, or None."""
        name = f"experiment-{self.replica}"
        offline = [sys.executable, "-IS", str(EXECUTABLES_DIRECTORY / "offline.py"), *programs.commands["line"]]
        command = self.network.enter(self.replica, replace(programs, commands={"line": offline}))
        child = self.children.spawn(name, command, programs.environment, is_supervised=True)

        def server() -> ListeningProcess | None:
            newest = replica_processes.descendants(child.pid)[-1:]
            inodes = {
                listener.inode for pid in newest for listener in read_listeners(pid) if listener.port in self.ports
            }
            return find_server(child.pid, inodes) if inodes else None

        try:
            seconds = self.first_start_seconds + _EXTRA_SECONDS
            wait_until(lambda: child.poll() is not None or server(), seconds, poll_seconds=0.05)
            return server()
        finally:
            self.children.kill(name)
            self.children.log_path(name).unlink()

    def require_same_values(
        self,
        script: LineScript,
        text: str,
        server: ListeningProcess | None,
        programs_in: Callable[[Path], Programs],
        name_of_line: str,
    ) -> None:
        """Raise `ClusterError` if a restart with the line `text` would start another server than `server`."""
        if server and (change := self._changing_value(script, text, server, programs_in)):
            raise ClusterError(
                f"{name_of_line} gives its server {redact(change)} at each start, so a restart would not be the same "
                f"replica: {_CHANGING_VALUE_ADVICE}",
                replica=self.replica,
            )

    def _changing_value(
        self, script: LineScript, text: str, server: ListeningProcess, programs_in: Callable[[Path], Programs]
    ) -> str:
        """Return what differs if the line `text`, which has started `server`, is evaluated again, or an empty string."""
        state = script.earlier_state()
        state_text = state.read_text("utf-8", "replace") if state else ""
        is_computed = bool(_COMPUTED_VALUE.search(_with_definitions(text, state_text)))
        created = self._created_directories(self.replica)
        command_line = " ".join([server.directory, *server.arguments])
        unexplained = {path for path in created if path.name in command_line and path.name not in text + state_text}
        if not (is_computed or unexplained):  # a launcher may have chosen such a directory
            return ""
        copy = f"{self.replica}-copy-{secrets.token_hex(4)}"
        try:
            again = self.run(programs_in(self.children.directory / copy))
            created_again = self._created_directories(copy)
        finally:
            shutil.rmtree(self.children.directory / copy, ignore_errors=True)
        if new := created_again - created:
            parents = {path.parent for path in (created if is_computed else unexplained) - created_again}
            if moved := sorted(path for path in new if path.parent in parents):
                return f"a new directory such as {moved[0]}"
        return server.difference_from(again) if again and is_computed else ""

    def _created_directories(self, name: str) -> set[Path]:
        """Return the outermost directories that a view has in addition to those of the machine and of the steps."""
        layer = self.children.directory / name
        steps = self.children.directory / STEPS
        paths = {Path("/", path.relative_to(layer)) for path in layer.rglob("*/")}
        new = {path for path in paths if not (path.is_dir() or Path(f"{steps}{path}").is_dir())}
        return {path for path in new if path.parent not in new}


def _with_definitions(text: str, state: str) -> str:
    """Return a line, followed by the functions and aliases that it names, directly or through others."""
    definitions = {match[1] or match[2]: match[0] for match in _DEFINITION.finditer(state)}
    while named := definitions.keys() & set(re.findall(r"[\w.:-]+", text)):
        text += "".join(f"\n{definitions.pop(name)}" for name in named)
    return text
