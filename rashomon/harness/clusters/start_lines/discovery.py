"""Runs the lines of a Procfile once, to find out which are replicas, on which ports they listen, and where their data is.

A line that exits successfully and leaves no process is a step. A line that listens on a port is a replica. The trial uses the
network and the private files of a real run, so it changes nothing.
"""

from __future__ import annotations

import math
import os
import re
import shlex
import tempfile
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack, closing, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple, NoReturn

from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.harness.clusters import failed_starts, replica_processes
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.disks.files import name_in_project
from rashomon.harness.clusters.executables.listening_ports import Listener
from rashomon.harness.clusters.hosts.processes import Processes
from rashomon.harness.clusters.start_lines import erlang
from rashomon.harness.clusters.start_lines.data_paths import ChangedPaths, paths_to_hide
from rashomon.harness.clusters.start_lines.network import SharedLocalhost
from rashomon.harness.clusters.start_lines.order import RETRY_SECONDS
from rashomon.harness.clusters.start_lines.trial_input import TrialInput
from rashomon.harness.clusters.start_lines.views import STEPS
from rashomon.harness.clusters.start_lines.whole_clusters import SeveralServers, has_listening_child, line_of_server
from rashomon.harness.clusters.waiting import WaitNotices, wait_until
from rashomon.harness.spec.run import MAX_REPLICAS
from rashomon.harness.systems.client import Client
from rashomon.harness.systems.death import last_output_of
from rashomon.harness.systems.place import Place, Programs
from rashomon.harness.systems.start_lines.commands import commands_of
from rashomon.harness.systems.start_lines.env_file import read_env_file
from rashomon.harness.systems.start_lines.lines import StartLine, ports_by_replica, programs_of_line, replica_lines
from rashomon.harness.systems.start_lines.procfile import PastedLine, env_file_of
from rashomon.harness.systems.start_lines.system import as_own_user, hint_for_failed_line
from rashomon.harness.systems.system import System
from rashomon.harness.text import list_first, shorten
from rashomon.secrets.redact import redact

_LINE_SECONDS = 30.0
"""How long a line may take to listen or to end. This is the default of `ready_seconds`."""
_BUSY_LINE_SECONDS = 120.0
"""The same limit, while the line or an earlier replica keeps using CPU time."""
_READY_FACTOR = 3
"""How much slower than in the trial a line may be in a run."""
_REPEAT_SECONDS = 10.0
"""How long a line must fail before it is tried with the files of the replicas."""
_IDLE_SECONDS = 3.0
"""A line that uses no CPU time for this long is taken to wait for something."""
_IDLE_CPU_SECONDS = 0.1
_LINE_SETTLE_SECONDS = 0.3
_CLUSTER_SETTLE_SECONDS = 1.5
_MAX_SETTLE_SECONDS = 8.0
_BUSY_CORES = 0.25
"""Replicas that use more CPU time than this are taken to be still starting, and may open further ports."""
_LEFTOVER_SECONDS = 20.0
"""The time after which no further attempt is made to start without the data of an earlier start."""
_PAUSE = "sleep 3"
"""The step before the first join. A person would not type the next line before the first replica has elected itself."""
_PORT = re.compile(r"(?<!\d)\d{4,5}(?!\d)")
_FILES_OF_ONE_REPLICA = (
    "; a step sees the files of only one replica, so create shared IDs or keys in a step before them"
)
_REDIRECTION = re.compile(r"""(?<![<>])>>?\s*(?!&)[^\s;&|'"]+""")
_CD = re.compile(r"(?:^|[;&\n])\s*(?:cd|pushd)\s")
_NUMBERED_MEMORY = re.compile(r"/dev/shm/.*\d{6}.*")
"""Shared memory that has another name at every start."""
_MAX_LISTED = 4


class Discovery(NamedTuple):
    lines: list[StartLine]
    data_paths: list[str]
    hidden: list[str]
    """The data paths that exist already."""
    reused: list[str]
    """The existing files that the replicas change, and without which they do not start."""
    ready_seconds: int | None
    """The time that a run should allow for each line, or None if the default is enough."""
    outputs: list[str]
    """See `ChangedPaths.outputs`."""


def discover(file: Path, pasted: Sequence[PastedLine], project: Path) -> Discovery:
    """Try the lines of `file` in the directory `project`. Raises `ClusterError` with the line that has failed."""
    notices = WaitNotices()
    first = _Trial(file, pasted, project, hidden=())
    first.run(notices)
    chosen = first
    deadline = time.monotonic() + _LEFTOVER_SECONDS
    for hidden in paths_to_hide(first.paths.modified, project):
        trial = _Trial(file, pasted, project, hidden)
        trial.run(notices)
        is_alike = first.error is not None or ports_by_replica(trial.lines) == ports_by_replica(first.lines)
        if trial.error is None and is_alike and hidden <= trial.paths.created:
            chosen = trial
            break
        if time.monotonic() > deadline:
            break

    def names(paths: Collection[Path]) -> list[str]:
        return sorted(name_in_project(path, project) for path in paths)

    reused = names(chosen.paths.modified_data)
    if chosen.error and reused and not isinstance(chosen.error, SeveralServers):
        advice = f"If an earlier start has left {list_first(reused, _MAX_LISTED)}, move that data away"
        raise ClusterError(f"{chosen.error}. {advice}")
    if chosen.error:
        raise chosen.error
    failed_starts.forget(own=True)
    needed_seconds = math.ceil(_READY_FACTOR * chosen.longest_seconds)
    ready_seconds = needed_seconds if needed_seconds > _LINE_SECONDS else None
    data_paths = [name for name in names(chosen.paths.created) if not _NUMBERED_MEMORY.fullmatch(name)]
    return Discovery(chosen.lines, data_paths, names(chosen.hidden), reused, ready_seconds, names(chosen.paths.outputs))


def _changes_directory(lines: Sequence[StartLine]) -> bool:
    return any(line.is_shell_setting and _CD.search(line.run) for line in lines)


class _Activity:
    """Watches the CPU time of some processes."""

    def __init__(self, cpu_seconds: Callable[[], float]) -> None:
        self._cpu_seconds = cpu_seconds
        self._last_seconds = -math.inf

    def was_idle(self) -> bool:
        """Return whether the processes have done next to nothing since the previous call."""
        earlier_seconds = self._last_seconds
        self._last_seconds = self._cpu_seconds()
        return self._last_seconds - earlier_seconds < _IDLE_CPU_SECONDS


class _UnknownSystem(System):
    """Stands for the system in the cluster's record. Its commands are not known yet."""

    @property
    def title_for_people(self) -> str:
        return "a trial of start lines"

    def command(self, place: Place) -> Sequence[str]:
        raise NotImplementedError

    def client(self) -> Client:
        raise NotImplementedError


class _Trial:
    """One start of all lines. Each line starts as the next replica, and gives that name back if it is a step."""

    def __init__(self, file: Path, pasted: Sequence[PastedLine], project: Path, hidden: Collection[Path]) -> None:
        self.hidden = hidden
        self.lines: list[StartLine] = []
        self.paths = ChangedPaths()
        self.error: ClusterError | None = None
        self.longest_seconds = 0.0
        """The longest time that a line has taken to listen or to end."""
        self._file = file
        self._pasted = pasted
        self._project = project
        self._variables = read_env_file(project / name) if (name := env_file_of(pasted)) else {}
        self._pasted_by_replica: dict[str, PastedLine] = {}
        self._inputs = ExitStack()
        self._earlier_ports: dict[PastedLine, set[int]] = {}
        """The ports that a line had before it was started again. Those that recur were not chosen by the kernel."""
        names = [f"n{number}" for number in range(1, min(len(pasted), MAX_REPLICAS) + 2)]
        self._children = Children(_UnknownSystem(), len(names))
        self._network = SharedLocalhost(dict.fromkeys(names, ()), self._children, project, list(map(str, hidden)))

    def run(self, notices: WaitNotices) -> None:
        """Start and stop the lines, and set `lines`, `paths` and `error`."""
        self._notices = notices
        with self._inputs, closing(self._children), closing(self._network):
            self._children.open()
            self._network.open()
            keeping_logs = failed_starts.explaining(
                self._file.name, Processes(self._children).save_logs_of_start, tuple
            )
            try:
                with nullcontext() if self.hidden else keeping_logs:  # only the first trial's error is reported
                    self._start_all()
                self._reject_whole_clusters()
            except ClusterError as error:
                self.error = error
            except NetworkError as error:
                raise ClusterError(f"the lines of {self._file} could not be tried: {error}") from error
            steps = self._children.directory / STEPS
            for name in (STEPS, *self._network.replicas):
                self._children.kill(name)
                with suppress(OSError):  # no line has used this name
                    self.paths.add(self._children.directory / name, steps, self.hidden)
            # Such a directory looks new if another program has removed the original meanwhile.
            self.paths.created -= self._network.views.covered_directories()

    def _start_all(self) -> None:
        for pasted in self._pasted:
            if self._needs_pause(pasted.command):
                self._try_line(pasted._replace(command=_PAUSE))
            self._open_terminal_if_needed(pasted)
            self._try_line(pasted)
        if not self._pasted_by_replica:
            raise ClusterError(f"every line of {self._file} has ended: add the commands that start the replicas")
        self._wait(self._settles_idly, _LINE_SECONDS)
        self._wait_for_joins()
        self._reject_builds()
        for replica in self._pasted_by_replica:
            for files in map(replica_processes.output_files, self._servers(replica)):
                self.paths.outputs |= files - {self._children.log_path(replica).resolve()}

    def _needs_pause(self, command: str) -> bool:
        """Return whether a line is the first to name a port of a running replica that does not know about it in turn."""
        replicas = [line for line in self.lines if line.ports]
        if not replicas or any(line.run.startswith("sleep ") for line in self.lines[self.lines.index(replicas[0]) :]):
            return False
        named = set(map(int, _PORT.findall(command)))
        open_ports = {port for line in replicas for port in line.ports}
        known_to_first = set(map(int, _PORT.findall(replicas[0].run)))
        return bool(named & open_ports) and not (named & known_to_first) - open_ports

    def _open_terminal_if_needed(self, pasted: PastedLine) -> None:
        """Return to the project, where a new terminal would begin, if a line after a replica begins with a `cd` that fails."""
        if not (self._pasted_by_replica and _CD.match(pasted.command) and _changes_directory(self.lines)):
            return
        name = f"n{len(self._pasted_by_replica) + 1}"
        change = commands_of(pasted.command)[0].text.partition("||")[0]
        self.lines.append(StartLine(run=f"{{ {change}\n}} || {{ pwd -P; false; }}"))
        has_failed = self._start_last_line(name, pasted)
        directory = self._children.end_of_log(name).rstrip("\n").rpartition("\n")[2]
        self.lines.pop()
        self._discard(name)
        if has_failed and directory.startswith("/"):
            self.lines.append(StartLine(run=f"cd -P {shlex.quote(os.path.relpath(self._project, directory))}"))

    def _try_line(self, pasted: PastedLine) -> None:
        replica = f"n{len(self._pasted_by_replica) + 1}"
        self.lines.append(StartLine(run=pasted.command))
        began = time.monotonic()
        waited_seconds = 0.0
        has_tried_files = False
        while code := self._start_last_line(replica, pasted):
            if command := as_own_user(pasted.command, self._children.end_of_log(replica), self.lines):
                pasted = pasted._replace(command=command)
                self.lines[-1] = StartLine(run=command)
                self._discard(replica)
                continue
            if not self._pasted_by_replica or self._hint(replica, code):
                raise self._error_after_exit(replica, pasted)
            if has_tried_files and waited_seconds > _LINE_SECONDS:
                may_combine_files = "$(" in pasted.command and len(self._pasted_by_replica) > 1
                raise self._error_after_exit(replica, pasted, _FILES_OF_ONE_REPLICA if may_combine_files else "")
            if waited_seconds > _REPEAT_SECONDS and not has_tried_files:
                if self._keep_as_step_of_replica(replica, pasted):
                    return
                has_tried_files = True
            self._discard(replica)
            time.sleep(RETRY_SECONDS)
            waited_seconds = time.monotonic() - began
        self.longest_seconds = max(self.longest_seconds, waited_seconds)
        if code == 0:
            self._keep_as_step(replica)
            return
        if len(self._pasted_by_replica) == MAX_REPLICAS:
            self._fail(replica, pasted, f"would be replica {MAX_REPLICAS + 1}: use at most {MAX_REPLICAS} replicas")
        if waited_seconds:  # a run repeats only steps
            self.lines.insert(-1, StartLine(run=f"sleep {math.ceil(waited_seconds) + 1}"))
        self._pasted_by_replica[replica] = pasted
        self._settle(_LINE_SETTLE_SECONDS)

    def _start_last_line(self, replica: str, pasted: PastedLine) -> int | None:
        """Start a line, and return its exit code, or None if it listens."""
        changes = self._children.directory / (self.lines[-1].files_of or replica)
        programs = self._programs(len(self.lines) - 1, changes)
        line_input = self._inputs.enter_context(closing(TrialInput(self._children.directory)))
        command = self._network.enter(replica, line_input.given_to(programs))
        child = self._children.spawn(replica, command, programs.environment, is_supervised=True)
        began = time.monotonic()
        own_activity = _Activity(lambda: self._cpu_seconds([replica]))
        all_activity = _Activity(lambda: self._cpu_seconds([replica, *self._pasted_by_replica]))
        while not self._wait(lambda: child.poll() is not None or bool(self._ports_of(replica, pasted)), _IDLE_SECONDS):
            limit = _LINE_SECONDS if all_activity.was_idle() else _BUSY_LINE_SECONDS
            is_late = time.monotonic() - began > limit
            if not (own_activity.was_idle() or is_late):
                continue
            ports = {listener.port for listener in self._server_sockets(replica)}
            if ports and pasted not in self._earlier_ports:
                self._earlier_ports[pasted] = ports
                self._discard(replica)
                return self._start_last_line(replica, pasted)
            if is_late and line_input.is_closed:
                self._fail_without_port(replica, pasted, ports, limit)
            if is_late or line_input.is_awaited(self._processes(replica)):
                line_input.close()
        self.longest_seconds = max(self.longest_seconds, time.monotonic() - began)
        if child.poll() is None and self._insert_shared_line(replica, pasted):
            return self._start_last_line(replica, pasted)
        if child.poll() is None and line_input.is_closed:  # a run keeps the input of a replica open
            self.lines[-1] = StartLine(run=f"exec < /dev/null; {pasted.command}")
        return child.poll()

    def _programs(self, index: int, changes: Path) -> Programs:
        return programs_of_line(self.lines, index, self._project, changes, self._variables)

    def _insert_shared_line(self, name: str, pasted: PastedLine) -> bool:
        """Undo the last line if it has created something that all replicas need, and let a line before it create that."""
        pids = self._processes(name)
        directory = self._children.directory
        shared = erlang.port_mapper_line(pids, self._network.listeners(name))
        shared = shared or erlang.cookie_line(pids, directory / name, directory / STEPS)
        if shared is None or shared in self.lines:
            return False
        self._discard(name)
        undone = self.lines.pop()
        if shared.shared_ports:
            self.lines.append(shared)
            self._network.keep_host_name()
            programs_in = partial(self._programs, len(self.lines) - 1)
            self._network.start_shared_service(shared.shared_ports, programs_in, _LINE_SECONDS)
        else:
            self._try_line(pasted._replace(command=shared.run))
        self.lines.append(undone)
        return True

    def _keep_as_step(self, name: str) -> None:
        """Let the following lines begin with the files of this line, which include those of the earlier steps."""
        steps = self._children.directory / STEPS
        self._remove(steps)
        (self._children.directory / name).rename(steps)
        self._discard(name)

    def _keep_as_step_of_replica(self, name: str, pasted: PastedLine) -> bool:
        """Return whether a line that keeps failing works with the files of a replica, such as a socket or a database file."""
        for replica in self._pasted_by_replica:
            self.lines[-1] = StartLine(run=pasted.command, files_of=replica)
            try:
                code = self._start_last_line(name, pasted)
            except ClusterError:
                break
            if code == 0:
                self._discard(name)
                return True
            if code is None:
                advice = "replicas do not see each other's files, so let an earlier step create what it needs"
                self._fail(name, pasted, f"starts only with the files of {replica}: {advice}")
        self.lines[-1] = StartLine(run=pasted.command)
        return False

    def _discard(self, name: str) -> None:
        """Stop the newest line, and remove its files and its log."""
        self._children.kill(name)
        self._remove(self._children.directory / name)
        self._children.log_path(name).unlink()

    def _remove(self, directory: Path) -> None:
        """Move a directory aside. It may be write-protected, which the removal of the whole cluster handles."""
        if directory.exists():
            directory.rename(tempfile.mkdtemp(dir=self._children.directory))

    # Ports

    def _listeners(self, replica: str, pasted: PastedLine) -> list[Listener]:
        """Return a replica's sockets, without those whose port the kernel has chosen."""
        random_ports = self._network.random_ports(replica)
        return [
            listener
            for listener in self._server_sockets(replica)
            if listener.port not in random_ports
            or listener.port in self._earlier_ports.get(pasted, ())
            or str(listener.port) in pasted.command
        ]

    def _server_sockets(self, replica: str) -> list[Listener]:
        """Return a line's sockets, without those of tools. The second lookup leaves out a tool that has just exited."""
        listeners = self._network.listeners(replica)
        if listeners and replica not in self._pasted_by_replica:
            passing = erlang.listeners_of_tools(self._processes(replica), listeners)
            return list({*listeners}.difference(passing).intersection(self._network.listeners(replica)))
        return listeners

    def _ports_of(self, replica: str, pasted: PastedLine) -> list[int]:
        return sorted({listener.port for listener in self._listeners(replica, pasted)})

    def _settle(self, seconds: float) -> None:
        """Wait until no replica has opened a port for some time, and give the ports to their replicas."""
        deadline = time.monotonic() + _MAX_SETTLE_SECONDS
        while self._wait(self._add_new_ports, seconds) and time.monotonic() < deadline:
            self._network.wire.assign_ports(ports_by_replica(self.lines))

    def _settles_idly(self) -> bool:
        """Let the ports settle, and return whether the replicas were nearly idle meanwhile."""
        before = self._cpu_seconds(self._pasted_by_replica)
        self._settle(_CLUSTER_SETTLE_SECONDS)
        return self._cpu_seconds(self._pasted_by_replica) - before < _BUSY_CORES * _CLUSTER_SETTLE_SECONDS

    def _cpu_seconds(self, replicas: Collection[str]) -> float:
        return sum(replica_processes.cpu_seconds(pid) for replica in replicas for pid in self._processes(replica))

    def _add_new_ports(self) -> bool:
        """Add the ports that replicas have opened to their lines, and return whether there were any."""
        indexes = [*replica_lines(self.lines).values(), len(self.lines) - 1]  # the newest replica may have no port yet
        for index, (replica, pasted) in zip(indexes, self._pasted_by_replica.items(), strict=False):
            line = self.lines[index]
            if new_ports := set(self._ports_of(replica, pasted)) - set(line.ports):
                for other, ports in ports_by_replica(self.lines).items():
                    if shared := new_ports.intersection(ports):
                        problem = f"listens on port {min(shared)}, as line {self._pasted_by_replica[other].number} does"
                        self._fail(replica, pasted, f"{problem}: give each replica its own ports")
                self.lines[index] = StartLine(run=line.run, ports=sorted([*line.ports, *new_ports]))
                return True
        return False

    # Lines that cannot be tested

    def _processes(self, replica: str) -> list[int]:
        child = self._children.get(replica)
        return replica_processes.descendants(child.pid) if child else []

    def _servers(self, replica: str) -> list[int]:
        inodes = {listener.inode for listener in self._listeners(replica, self._pasted_by_replica[replica])}
        return replica_processes.holders_of_sockets(self._processes(replica), inodes)

    def _wait_for_joins(self) -> None:
        """Wait if only some servers have a child that listens. It may receive data, before they open the clients' port."""
        ports_by_joiner: dict[str, Sequence[int]] = {}

        def have_all_joined() -> bool:
            """A further replica may have begun to join since the last call."""
            ports = ports_by_replica(self.lines)
            joining = [replica for replica in ports if has_listening_child(self._servers(replica))]
            for replica in joining:
                ports_by_joiner.setdefault(replica, ports[replica])
            return not joining and all(ports[replica] != before for replica, before in ports_by_joiner.items())

        if not have_all_joined() and len(ports_by_joiner) < len(self._pasted_by_replica):
            began = time.monotonic()
            self._wait(lambda: self._settles_idly() and have_all_joined(), 2 * _LINE_SECONDS)
            self.longest_seconds += time.monotonic() - began

    def _reject_whole_clusters(self) -> None:
        """Reject a line that starts several servers, unless another line starts as many, as replicas with a helper do."""
        servers_by_replica = {replica: self._servers(replica) for replica in self._pasted_by_replica}
        counts = sorted([1, *map(len, servers_by_replica.values())])
        for replica, servers in servers_by_replica.items():
            if len(servers) > counts[-2]:
                problem = f"starts {len(servers)} servers, which faults cannot separate"
                message = f"{self._describe(self._pasted_by_replica[replica])} {problem}"
                raise SeveralServers(message, self._with_line_for_each(replica, servers))

    def _with_line_for_each(self, replica: str, servers: Sequence[int]) -> list[str]:
        """Return all pasted lines, with a line for each of a replica's servers in place of its own line."""
        index = self._pasted.index(self._pasted_by_replica[replica])
        base = None if _changes_directory(self.lines) else self._project
        inherited = replica_processes.environment_of(self._processes(replica)[0])
        commands = [pasted.command for pasted in self._pasted]
        commands[index : index + 1] = [line_of_server(pid, inherited, base) for pid in servers]
        return commands

    def _reject_builds(self) -> None:
        """Reject a line that writes its own program, which a power loss would then damage."""
        for replica, pasted in self._pasted_by_replica.items():
            for program in map(replica_processes.executable_of, self._processes(replica)):
                is_written, is_from_step = (
                    os.path.isfile(f"{self._children.directory / name}{program}")  # noqa: PTH113 (it never raises)
                    for name in (replica, STEPS)
                )
                if is_written and not is_from_step:
                    name = name_in_project(Path(program), self._project)
                    self._fail(replica, pasted, f"builds {name} at every start: build the program first, and try again")

    # Failures

    def _wait(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait for a condition, and return whether it holds. Raises `ClusterError` if a replica exits."""

        def is_met() -> bool:
            for replica, pasted in self._pasted_by_replica.items():
                if self._children.state(replica) == "down":
                    raise self._error_after_exit(replica, pasted)
            self._notices.report(lambda: f"trying `{shorten(redact(self.lines[-1].run), 60)}`")
            return condition()

        return wait_until(is_met, seconds, poll_seconds=0.05)

    def _fail_without_port(
        self, replica: str, pasted: PastedLine, random_ports: Collection[int], seconds: float
    ) -> NoReturn:
        problem = f"has neither ended nor listened on a fixed port within {seconds:g} s{self._output(replica)}"
        advice = "If it compiles a program, build that first. If it waits for a later line, change their order"
        if random_ports:
            advice = f"Its port {min(random_ports)} changes at every start, so give it a fixed one"
        self._fail(replica, pasted, f"{problem}. {advice}. If it is no replica, remove it")

    def _error_after_exit(self, replica: str, pasted: PastedLine, advice: str = "") -> ClusterError:
        child = self._children.get(replica)
        assert child is not None
        hint = self._hint(replica, child.returncode) or advice
        output = self._output(replica)
        if not (output or hint) and (redirection := _REDIRECTION.search(pasted.command)):
            hint = f"; remove `{redirection[0]}` to see why"
        problem = f"exited with code {child.returncode}{output}{hint}"
        return ClusterError(f"{self._describe(pasted)} {problem}", replica=replica)

    def _hint(self, replica: str, exit_code: int) -> str:
        return hint_for_failed_line(self._project, exit_code, self._children.end_of_log(replica))

    def _output(self, replica: str) -> str:
        output = last_output_of(self._children.end_of_log(replica), 3)
        return f" ({shorten(output, 900)})" if output else ""

    def _describe(self, pasted: PastedLine) -> str:
        return f"{self._file}:{pasted.number}: `{shorten(redact(pasted.command), 60)}`"

    def _fail(self, replica: str, pasted: PastedLine, problem: str) -> NoReturn:
        raise ClusterError(f"{self._describe(pasted)} {problem}", replica=replica)
