"""Runs the lines of a Procfile once, to find out which are replicas, on which ports they listen, and where their data is.

A line that exits successfully and leaves no process is a step. A line that listens on a port is a replica. The trial uses the
network and the private files of a real run, so it changes nothing.
"""

from __future__ import annotations

import math
import os
import re
import shlex
import signal
import tempfile
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack, closing, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import NoReturn

from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters import failed_starts, replica_processes
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.disks.files import name_in_project
from rashomon.harness.clusters.hosts.processes import Processes
from rashomon.harness.clusters.private_views import STEPS
from rashomon.harness.clusters.waiting import WaitNotices
from rashomon.harness.mappings import only_keys
from rashomon.harness.spec.run import MAX_REPLICAS
from rashomon.harness.systems.client import Client
from rashomon.harness.systems.place import Place
from rashomon.harness.systems.start_lines.commands import commands_of
from rashomon.harness.systems.start_lines.env_file import read_env_file
from rashomon.harness.systems.start_lines.lines import StartLine, counterpart, ports_by_replica, replica_lines
from rashomon.harness.systems.start_lines.scripts import LineScript, line_programs
from rashomon.harness.systems.start_lines.system import as_own_user
from rashomon.harness.systems.system import System
from rashomon.init.start_files import erlang
from rashomon.init.start_files.lessons import Lessons, NewLesson
from rashomon.init.start_files.line_errors import REDIRECTION, LineErrors, abridged
from rashomon.init.start_files.line_processes import CpuActivity, TrialInput, TrialProcesses
from rashomon.init.start_files.procfile import CONSOLE_ADVICE, PastedLine, env_file_of, separate_commands
from rashomon.init.start_files.whole_clusters import (
    SeveralServers,
    has_listening_child,
    line_of_server,
    start_separate_servers,
)
from rashomon.secrets.redact import redact
from rashomon.start_lines.data_paths import ChangedPaths
from rashomon.start_lines.executables.neighbors import SOCKET_USE, ReplicaUsage
from rashomon.start_lines.host import OfflineStarts
from rashomon.start_lines.network import SharedLocalhost
from rashomon.start_lines.order import RETRY_SECONDS
from rashomon.start_lines.steps import HeldReplica, Neighbors

LINE_SECONDS = 30.0
"""How long a line may take to listen or to end. This is the default of `ready_seconds`."""
_BUSY_LINE_SECONDS = 120.0
"""The same limit, while the line or an earlier replica keeps using CPU time."""
_IDLE_SECONDS = 3.0
"""A line that uses no CPU time for this long is taken to wait for something."""
_LINE_SETTLE_SECONDS = 0.3
_CLUSTER_SETTLE_SECONDS = 1.5
_MAX_SETTLE_SECONDS = 8.0
_BUSY_CORES = 0.25
"""Replicas that use more CPU time than this are taken to be still starting, and may open further ports."""
_PAUSE = "sleep 3"
"""The step before the first join. A person would not type the next line before the first replica has elected itself."""
_PORT = re.compile(r"(?<!\d)\d{4,5}(?!\d)")
_CD = re.compile(r"(?:^|[;&\n])\s*(?:cd|pushd)\s")
_TWO_LINES = "stop the server on one line, and start it on the next"
_WAIT = re.compile(r"wait( [^;&|\n]*)?")
_READ = re.compile(r"(?:^|[;&\n])\s*read\b")
_READ_ADVICE = "remove it, and any later lines that stop the servers. If it asks for a value, assign that instead"
_STOP_CODES = (0, *(128 + number for number in (signal.SIGINT, signal.SIGQUIT, signal.SIGKILL, signal.SIGTERM)))
"""The exit codes of a server that was told to stop."""
_MAX_SERVER_LINE = 50_000
"""A restart passes the line as an argument, whose length the kernel limits."""


class _EndOfFile(Exception):
    """Bash would never run the remaining lines."""


class _UnknownSystem(System):
    """Stands for the system in the cluster's record. Its commands are not known yet."""

    @property
    def title_for_people(self) -> str:
        return "a trial of start commands"

    def command(self, place: Place) -> Sequence[str]:
        raise NotImplementedError

    def client(self) -> Client:
        raise NotImplementedError


class LinesTrial:
    """One start of all lines. Each line starts as the next replica, and gives that name back if it is a step."""

    def __init__(
        self, file: Path, project: Path, hidden: Collection[Path], lessons: Lessons, client_port: int | None
    ) -> None:
        """`client_port` is the port that the user's examples name for one of the replicas."""
        self._client_port = client_port
        pasted = lessons.lines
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
        self._lessons = lessons
        self._position = 0
        """The position of the current line among the pasted lines."""
        self._position_by_replica: dict[str, int] = {}
        self._foreground_lines: dict[int, tuple[str, LineScript]] = {}
        """The replica and the script of each line that seemed not to end, by its position."""
        self._dependent_lines: set[int] = set()
        """The replicas' lines that have written to a directory of an earlier replica, which they lack in a run."""
        self._held: dict[str, HeldReplica] = {}
        self._stopped_earlier: set[str] = set()
        """The held replicas that had no server when the current line began."""
        self._last_step: PastedLine | None = None
        self._follows_signal = False
        """Whether the last step has sent a signal."""
        self._neighbors: Neighbors | None = None
        """The connection of the current line to the replicas."""
        self._inputs = ExitStack()
        names = [f"n{number}" for number in range(1, min(len(pasted), MAX_REPLICAS) + 2)]
        self._children = Children(_UnknownSystem(), len(names))
        self._network = SharedLocalhost(dict.fromkeys(names, ()), self._children, project, list(map(str, hidden)))
        self._processes = TrialProcesses(self._children, self._network, self._pasted_by_replica)
        self._errors = LineErrors(file, project, self._children)

    def run(self, notices: WaitNotices) -> None:
        """Start and stop the lines, and set `lines`, `paths` and `error`. Raises `NewLesson`."""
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
        with suppress(_EndOfFile):
            for position, pasted in enumerate(self._pasted):
                self._position = position
                if restart := self._lessons.restarts.get(position):
                    self._try_in_replica(pasted, restart)
                    continue
                if self._needs_pause(pasted.command):
                    self._try_step(pasted._replace(command=_PAUSE, is_named=False))
                self._open_terminal_if_needed(pasted)
                self._try_line(pasted)
        if not self._pasted_by_replica:
            raise ClusterError(f"every line of {self._file} has ended: add the commands that start the replicas")
        if self._dependent_lines:
            self._lessons.held |= self._dependent_lines
            raise NewLesson
        self._wait(self._settles_idly, LINE_SECONDS)
        self._reject_stopped_servers()
        self._wait_for_joins()
        if self._client_port:
            self._await_client_ports(self._client_port)
        self._forget_closed_ports()
        self._reject_builds()
        for replica in self._pasted_by_replica:
            for files in map(replica_processes.output_files, self._processes.servers(replica)):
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
        """Return to the project, where a new terminal would begin, if a `cd` fails after a server has occupied the old one."""
        is_occupied = any(line.ports and not line.is_background for line in self.lines)
        if not (is_occupied and _CD.match(pasted.command) and self._changes_directory()):
            return
        self.lines.append(StartLine(run=f"{{ {commands_of(pasted.command)[0].text}\n}} || {{ pwd -P; false; }}"))
        has_failed = self._start_last_line(self._next_name, pasted, is_step=True)
        directory = self._children.end_of_log(self._next_name).rstrip("\n").rpartition("\n")[2]
        self._discard(self._next_name)
        self.lines.pop()
        if has_failed and directory.startswith("/"):
            self._try_step(PastedLine(pasted.number, f"cd -P {shlex.quote(os.path.relpath(self._project, directory))}"))

    def _changes_directory(self) -> bool:
        return any(not line.ports and _CD.search(line.run) for line in self.lines)

    @property
    def _next_name(self) -> str:
        return f"n{len(self._pasted_by_replica) + 1}"

    @property
    def _script(self) -> LineScript:
        """The script of the last line."""
        return LineScript(self._children.directory, len(self.lines) - 1)

    def _try_step(self, pasted: PastedLine) -> None:
        """Run a step that the file does not have."""
        self.lines.append(StartLine(run=pasted.command))
        if self._start_last_line(self._next_name, pasted, is_step=True):
            self._errors.fail_after_exit(self._next_name, pasted)
        self._keep_as_step(self._next_name)

    def _try_line(self, pasted: PastedLine) -> None:
        name = self._next_name
        self.lines.append(StartLine(run=pasted.command))
        began = time.monotonic()
        waited_seconds = 0.0
        self._stopped_earlier = self._stopped_replicas()
        while code := self._start_last_line(name, pasted, is_step=self._position in self._lessons.temporary):
            self._notice_restart(pasted)
            output = self._children.end_of_log(name)
            if command := as_own_user(pasted.command, output, self.lines):
                pasted = pasted._replace(command=command)
            elif code == 1 and not (output or self._pasted_by_replica) and self._may_ignore_failure(pasted):
                pasted = pasted._replace(command=f"{pasted.command}\ntrue")  # such as `[ -z "$A" ] && A=1`
            elif not self._pasted_by_replica or self._errors.hint(name, code) or waited_seconds > LINE_SECONDS:
                self._errors.fail_after_exit(name, pasted, "; if that is expected, append `|| true`")
            else:
                time.sleep(RETRY_SECONDS)
                waited_seconds = time.monotonic() - began
            self._discard(name)
            self.lines[-1] = StartLine(run=pasted.command)
        self.longest_seconds = max(self.longest_seconds, waited_seconds)
        if code == 0:
            self._finish_step(name, pasted)
            return
        self._notice_restart(pasted, ports=self._processes.ports_of(name, pasted))
        self._finish_replica(name, pasted, time.monotonic() - began - waited_seconds)
        if waited_seconds:  # a run repeats only steps
            self.lines.insert(-1, StartLine(run=f"sleep {math.ceil(waited_seconds) + 1}"))

    def _may_ignore_failure(self, pasted: PastedLine) -> bool:
        """Return whether `true` can follow a line that has failed silently, without hiding a message or the exit code."""
        is_redirected = bool(REDIRECTION.search(pasted.command.replace("/dev/null", "&")))
        is_examined = any("$?" in line.run and line.is_shell_setting for line in self.lines)  # by a function
        return not (pasted.command.endswith("\ntrue") or is_redirected or is_examined)

    def _finish_step(self, name: str, pasted: PastedLine) -> None:
        self._reject_lost_state(name, pasted)
        has_exited = not self._script.has_ended  # with `exit` or `exec`
        self._keep_as_step(name)
        self._last_step = pasted
        self._follows_signal = bool(self._neighbors and self._neighbors.signalled)
        if self._follows_signal:
            self._wait(lambda: False, _LINE_SETTLE_SECONDS)  # a server may be stopping
        if pasted.is_named:
            self.lines[-1] = StartLine(run=f"( {pasted.command}\n)")
        elif has_exited:
            raise _EndOfFile

    def _finish_replica(self, replica: str, pasted: PastedLine, start_seconds: float) -> None:
        if len(self._pasted_by_replica) == MAX_REPLICAS:
            self._errors.fail(
                replica, pasted, f"would be replica {MAX_REPLICAS + 1}: use at most {MAX_REPLICAS} replicas"
            )
        self._pasted_by_replica[replica] = pasted
        self._position_by_replica[replica] = self._position
        began = time.monotonic()
        self._wait(partial(self._settles_idly, _LINE_SETTLE_SECONDS, [replica]), LINE_SECONDS / 2)
        if len(self.lines[-1].ports) > 1:
            self.longest_seconds = max(self.longest_seconds, start_seconds + time.monotonic() - began)
        if not pasted.is_named:
            self._await_end_of_line(replica)
        if self._reject_uses(replica, pasted).has_used_directory:
            self._dependent_lines.add(self._position)
        self._reject_lost_state(replica, pasted)
        self._require_restartable(replica, pasted, start_seconds)

    def _reject_uses(self, name: str, pasted: PastedLine, owner: str | None = None) -> ReplicaUsage:
        """Reject a line that starts a server, and acts on any replica but its `owner`. Only a step can do that in a run."""
        neighbors = self._neighbors
        assert neighbors is not None
        neighbors.detach()
        if not self._wait(lambda: neighbors.usage is not None, LINE_SECONDS) or neighbors.usage is None:
            self._errors.fail_after_exit(name, pasted)
        uses = {**{replica: f"signals {replica}" for replica in neighbors.signalled}, **neighbors.usage.use_by_replica}
        if owner and neighbors.usage.edited_file:
            uses[""] = f"changes {neighbors.usage.edited_file}"
        for replica in sorted(uses.keys() - {owner}):
            advice = "do that on a separate line, or give each replica its own files"
            if uses[replica].startswith(SOCKET_USE):
                advice = (
                    "faults cannot affect such a socket, so connect over TCP, as `pg_basebackup -h 127.0.0.1` arranges"
                )
            self._errors.fail(name, pasted, f"starts a server and {redact(uses[replica])}: {advice}")
        return neighbors.usage

    def _reject_lost_state(self, name: str, pasted: PastedLine) -> None:
        """Reject a line that relies on something that cannot pass from one shell to the next."""
        if pasted.uses_last_job and self._script.has_mark("no job"):
            self._errors.fail(
                name, pasted, "is followed by `$!`: move that directly after the line that starts the job"
            )
        if self._script.has_mark("open descriptor"):
            self._errors.fail(
                name, pasted, "opens a descriptor that later lines would lack: redirect each command instead"
            )

    def _await_end_of_line(self, replica: str) -> None:
        """Wait for the end of a line whose server listens, unless that server is in the foreground."""
        line = self.lines[-1]
        script = self._script
        began = time.monotonic()
        is_late = self._position in self._lessons.late
        words = re.sub(r"\d+", "", line.run)
        while is_late or (words not in self._lessons.endless and self._processes.is_busy(replica)):
            if self._wait(lambda: script.has_ended, _LINE_SETTLE_SECONDS):
                self.longest_seconds += time.monotonic() - began
                break
            if time.monotonic() - began > LINE_SECONDS:
                self._lessons.endless.add(words)
                break
        if script.has_ended and not line.is_background:
            self.lines[-1] = line.model_copy(update={"background": True})
        elif not (script.has_ended or is_late):
            self._foreground_lines[self._position] = replica, script

    def _require_restartable(self, replica: str, pasted: PastedLine, start_seconds: float) -> None:
        """Reject a line that a restart cannot run, or with which it would start another server."""
        line = self.lines[-1]
        if len(line.run.encode()) > _MAX_SERVER_LINE:
            self._errors.fail(
                replica, pasted, "is too long for a line that starts a server: write its files on an earlier line"
            )
        command = self._script.command(line.run, line.is_background)
        programs_in = partial(line_programs, command, self._project, variables=self._variables)
        offline = OfflineStarts(
            self._children, self._network, replica, self._processes.ports_of(replica, pasted), start_seconds
        )
        offline.require_same_values(
            self._script, line.run, self._processes.server_of(replica), programs_in, self._errors.describe(pasted)
        )

    def _start_last_line(self, name: str, pasted: PastedLine, is_step: bool = False) -> int | None:
        """Start a line, and return its exit code, or None if it listens."""
        is_held = self._position in self._lessons.held and not is_step
        saves_state = not pasted.is_named  # each process of a Procfile has its own shell
        self._neighbors = self._inputs.enter_context(
            closing(Neighbors(self._children, [] if is_held else list(self._pasted_by_replica)))
        )
        if is_held:
            self._held[name] = self._inputs.enter_context(closing(HeldReplica(self._children.directory)))
            self._held[name].run(self._script, self.lines[-1].run, saves_state)
        command = self._held[name].command if is_held else self._script.write(self.lines[-1].run, saves_state)
        line_input = self._inputs.enter_context(closing(TrialInput(self._children.directory)))
        programs = line_programs(command, self._project, self._children.directory / name, self._variables)
        programs = self._neighbors.given_to(line_input.given_to(programs))
        child = self._children.spawn(
            name, self._network.enter(name, programs), programs.environment, files=programs.files, is_supervised=True
        )

        def is_decided() -> bool:
            if is_held:
                self._held[name].end_if_failed()
            return child.poll() is not None or (not is_step and bool(self._processes.ports_of(name, pasted)))

        began = time.monotonic()
        own_activity = CpuActivity(lambda: self._processes.cpu_seconds([name]))
        all_activity = CpuActivity(lambda: self._processes.cpu_seconds([name, *self._pasted_by_replica]))
        while not self._wait(is_decided, _IDLE_SECONDS):
            limit = LINE_SECONDS if all_activity.was_idle() else _BUSY_LINE_SECONDS
            is_late = time.monotonic() - began > limit
            ports = {listener.port for listener in self._processes.server_sockets(name)}
            if _WAIT.fullmatch(pasted.command) and (is_late or not self._follows_signal):  # the servers keep running
                self._discard(name)
                self.lines.pop()
                raise _EndOfFile
            if (
                ports
                and not is_step
                and pasted not in self._processes.earlier_ports
                and (own_activity.was_idle() or is_late)
            ):
                self._processes.earlier_ports[pasted] = ports
                self._discard(name)
                return self._start_last_line(name, pasted)
            if not ports and line_input.is_awaited(self._processes.pids(name)) and own_activity.was_idle():
                problem = "waits for input, but the following lines are not typed into it"
                advice = f"{CONSOLE_ADVICE}. If it needs no input, append `< /dev/null`"
                self._errors.fail(
                    name, pasted, f"{problem}: {_READ_ADVICE if _READ.search(pasted.command) else advice}"
                )
            if is_late:
                self._notice_restart(pasted)
                self._fail_without_port(name, pasted, ports, limit)
        self.longest_seconds = max(self.longest_seconds, time.monotonic() - began)
        if child.poll() is None and self._insert_shared_line(name, pasted):
            return self._start_last_line(name, pasted)
        return child.poll()

    # Lines that stop and start a replica's server

    def _stopped_replicas(self) -> set[str]:
        return {
            replica
            for replica in self._held
            if replica in self._pasted_by_replica and not self._processes.servers(replica)
        }

    def _notice_restart(self, pasted: PastedLine, ports: Collection[int] = ()) -> None:
        """Raise `NewLesson` if a line that fails or listens has to run as part of a replica, because it starts that again."""
        newly_stopped = self._stopped_replicas() - self._stopped_earlier
        ports_by_stopped = only_keys(ports_by_replica(self.lines), self._stopped_earlier)
        owners = sorted(newly_stopped) or [name for name, own in ports_by_stopped.items() if set(own) & set(ports)]
        if len(owners) > 1:
            self._errors.fail(owners[0], pasted, f"restarts {' and '.join(owners)}: write a line for each replica")
        if owners and newly_stopped and (parts := separate_commands(pasted)):
            self._lessons.lines[self._position : self._position + 1] = parts  # no trial has come beyond this line
            raise NewLesson
        if owners:
            self._reject_uses(self._next_name, pasted, owners[0])
            key = "files_of" if newly_stopped else "starts"
            self._lessons.restarts[self._position] = StartLine.model_validate({"run": pasted.command, key: owners[0]})
            raise NewLesson

    def _try_in_replica(self, pasted: PastedLine, line: StartLine) -> None:
        replica = line.owner
        earlier_server = self._processes.server_of(replica)
        self._foreground_lines = {key: value for key, value in self._foreground_lines.items() if value[0] != replica}
        if line.starts:
            self._wait(lambda: not self._processes.servers(replica), LINE_SECONDS)
        self.lines.append(line)
        self._neighbors = None
        script = self._script
        began = time.monotonic()
        self._held[replica].run(script, line.run, saves_state=True)

        def is_running() -> bool:
            return bool(self._processes.servers(replica)) and (script.has_ended or bool(line.starts))

        if not self._wait(lambda: is_running() or bool(script.exit_code()), LINE_SECONDS) or not is_running():
            self._errors.fail(
                replica, pasted, f"does not restart {replica}{self._errors.output(replica)}: {_TWO_LINES}"
            )
        start_seconds = time.monotonic() - began
        self.longest_seconds = max(self.longest_seconds, start_seconds)
        if line.starts:
            self._pasted_by_replica[replica] = pasted
            self._settle(_LINE_SETTLE_SECONDS)
            self._await_end_of_line(replica)
            self._require_restartable(replica, pasted, start_seconds)
            return
        server = self._processes.server_of(replica)
        if not (server and earlier_server) or server.has_title or server.difference_from(earlier_server):
            problem = f"may restart {replica} with other arguments, which a restart after a fault would not use"
            self._errors.fail(replica, pasted, f"{problem}: {_TWO_LINES}")

    def _reject_stopped_servers(self) -> None:
        for replica in sorted(self._stopped_replicas()):
            step = self._last_step
            reason = f"has stopped{self._errors.output(replica)}, at the latest with line {step.number if step else 1}"
            advice = "start it again on the same port, or remove the line that stops it"
            self._errors.fail(replica, self._pasted_by_replica[replica], f"{reason}: {advice}")

    def _learn_from_exit(self, replica: str) -> None:
        """Raise `NewLesson` if a replica may have ended because the lines say so."""
        child = self._children.get(replica)
        position = self._position_by_replica[replica]
        if child is None or child.returncode not in _STOP_CODES or position in self._lessons.held:
            return
        if position < self._position:
            self._lessons.held.update(self._position_by_replica.values())
            raise NewLesson
        if child.returncode == 0 and len(self._pasted) > position + 1:
            self._lessons.temporary.add(position)
            raise NewLesson

    def _learn_from_late_ends(self) -> None:
        """Raise `NewLesson` if a line has ended after the next one began."""
        for position, (replica, script) in self._foreground_lines.items():
            if script.has_ended and self._processes.servers(replica):
                self._lessons.late.add(position)
                raise NewLesson

    # The lines' files

    def _insert_shared_line(self, name: str, pasted: PastedLine) -> bool:
        """Undo the last line if it has created something that all replicas need, and let a line before it create that."""
        pids = self._processes.pids(name)
        directory = self._children.directory
        shared = erlang.port_mapper_line(pids, self._network.listeners(name))
        shared = shared or erlang.cookie_line(pids, directory / name, directory / STEPS)
        if shared is None or shared in self.lines:
            return False
        self._discard(name)
        undone = self.lines.pop()
        if shared.shared_ports:
            self.lines.append(shared)
            programs_in = partial(
                line_programs, self._script.command(shared.run), self._project, variables=self._variables
            )
            self._network.start_shared_service(shared.shared_ports, programs_in, LINE_SECONDS)
        else:
            self._try_step(PastedLine(pasted.number, shared.run))
        self.lines.append(undone)
        return True

    def _keep_as_step(self, name: str) -> None:
        """Let the following lines begin with the files of this line, which include those of the earlier steps."""
        steps = self._children.directory / STEPS
        self._remove(steps)
        (self._children.directory / name).rename(steps)
        self._children.kill(name)
        self._children.log_path(name).unlink()

    def _discard(self, name: str) -> None:
        """Stop the newest line, and remove its files, its state and its log."""
        self._children.kill(name)
        self._script.forget()
        self._remove(self._children.directory / name)
        self._children.log_path(name).unlink()

    def _remove(self, directory: Path) -> None:
        """Move a directory aside. It may be write-protected, which the removal of the whole cluster handles."""
        if directory.exists():
            directory.rename(tempfile.mkdtemp(dir=self._children.directory))

    # Ports

    def _settle(self, seconds: float) -> None:
        """Wait until no replica has opened a port for some time, and give the ports to their replicas."""
        deadline = time.monotonic() + _MAX_SETTLE_SECONDS
        while self._wait(self._add_new_ports, seconds) and time.monotonic() < deadline:
            ports = ports_by_replica(self.lines)
            # A line that starts a held replica again is recognized by its port, so it must be able to bind that.
            self._network.wire.assign_ports({replica: ports[replica] for replica in ports.keys() - self._held.keys()})

    def _settles_idly(self, seconds: float = _CLUSTER_SETTLE_SECONDS, replicas: Collection[str] = ()) -> bool:
        """Let the ports settle, and return whether the `replicas`, or else all, were nearly idle meanwhile."""
        replicas = replicas or self._pasted_by_replica
        before = self._processes.cpu_seconds(replicas)
        self._settle(seconds)
        return self._processes.cpu_seconds(replicas) - before < _BUSY_CORES * seconds

    def _await_client_ports(self, port: int) -> None:
        """Wait until a replica listens on `port`, and each replica with the same program on its counterpart."""
        began = time.monotonic()

        def find_owner() -> str | None:
            if self._add_new_ports():
                self.longest_seconds = max(self.longest_seconds, time.monotonic() - began)
            return next((name for name, ports in ports_by_replica(self.lines).items() if port in ports), None)

        def have_counterparts(owner: str) -> bool:
            ports = ports_by_replica(self.lines)
            lacking = (name for name in ports if not counterpart(port, ports[owner], ports[name]))
            return all(self._processes.programs(name) != self._processes.programs(owner) for name in lacking)

        if self._wait(lambda: bool(find_owner()), LINE_SECONDS):
            self._wait(lambda: have_counterparts(find_owner() or ""), LINE_SECONDS / 2)

    def _forget_closed_ports(self) -> None:
        """Leave out ports such as that of a first transfer of data, for which a run might wait in vain."""
        for replica, index in replica_lines(self.lines).items():
            line = self.lines[index]
            open_ports = self._processes.ports_of(replica, self._pasted_by_replica[replica])
            if ports := [port for port in line.ports if port in open_ports]:
                late = [port for port in ports if port in line.late_ports]
                self.lines[index] = line.model_copy(
                    update={"ports": ports, "late_ports": late if late != ports else []}
                )

    def _add_new_ports(self) -> bool:
        """Add the ports that replicas have opened to their lines, and return whether there were any."""
        indexes = [*replica_lines(self.lines).values(), len(self.lines) - 1]  # the newest replica may have no port yet
        for index, (replica, pasted) in zip(indexes, self._pasted_by_replica.items(), strict=False):
            line = self.lines[index]
            if new_ports := set(self._processes.ports_of(replica, pasted)) - set(line.ports):
                for other, ports in ports_by_replica(self.lines).items():
                    if shared := new_ports.intersection(ports):
                        problem = f"listens on port {min(shared)}, as line {self._pasted_by_replica[other].number} does"
                        self._errors.fail(replica, pasted, f"{problem}: give each replica its own ports")
                late_ports = [*line.late_ports, *new_ports] if index < len(self.lines) - 1 else []
                all_ports = sorted([*line.ports, *new_ports])
                self.lines[index] = line.model_copy(update={"ports": all_ports, "late_ports": late_ports})
                return True
        return False

    # Lines that cannot be tested

    def _wait_for_joins(self) -> None:
        """Wait if only some servers have a child that listens. It may receive data, before they open the clients' port."""
        ports_by_joiner: dict[str, Sequence[int]] = {}

        def have_all_joined() -> bool:
            """A further replica may have begun to join since the last call."""
            ports = ports_by_replica(self.lines)
            joining = [replica for replica in ports if has_listening_child(self._processes.servers(replica))]
            for replica in joining:
                ports_by_joiner.setdefault(replica, ports[replica])
            return not joining and all(ports[replica] != before for replica, before in ports_by_joiner.items())

        if not have_all_joined() and len(ports_by_joiner) < len(self._pasted_by_replica):
            began = time.monotonic()
            self._wait(lambda: self._settles_idly() and have_all_joined(), 2 * LINE_SECONDS)
            self.longest_seconds += time.monotonic() - began

    def _reject_whole_clusters(self) -> None:
        """Reject a line that starts several servers, unless another line starts as many, as replicas with a helper do."""
        servers_by_replica = {replica: self._processes.servers(replica) for replica in self._pasted_by_replica}
        counts = sorted([1, *map(len, servers_by_replica.values())])
        for replica, servers in servers_by_replica.items():
            if len(servers) > counts[-2]:
                problem = f"starts {len(servers)} servers, which faults cannot separate"
                message = f"{self._errors.describe(self._pasted_by_replica[replica])} {problem}"
                raise SeveralServers(message, self._with_line_for_each(replica, servers))

    def _with_line_for_each(self, replica: str, servers: Sequence[int]) -> list[str]:
        """Return all pasted lines, with a line for each of a replica's servers in place of its own line, or else nothing."""
        index = self._pasted.index(self._pasted_by_replica[replica])
        base = None if self._changes_directory() else self._project
        inherited = replica_processes.environment_of(self._processes.pids(replica)[0])
        lines = [line_of_server(pid, inherited, base) for pid in servers]
        if not start_separate_servers(lines):
            return []
        commands = [pasted.command for pasted in self._pasted]
        commands[index : index + 1] = lines
        return commands

    def _reject_builds(self) -> None:
        """Reject a line that writes its own program, which a power loss would then damage."""
        for replica, pasted in self._pasted_by_replica.items():
            for program in map(replica_processes.executable_of, self._processes.pids(replica)):
                is_written, is_from_step = (
                    os.path.isfile(f"{self._children.directory / name}{program}")  # noqa: PTH113 (it never raises)
                    for name in (replica, STEPS)
                )
                if is_written and not is_from_step:
                    name = name_in_project(Path(program), self._project)
                    self._errors.fail(
                        replica, pasted, f"builds {name} at every start: build the program first, and try again"
                    )

    # Failures

    def _wait(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait for a condition, and return whether it holds. Raises `ClusterError` if a replica exits."""

        def is_met() -> bool:
            if self._neighbors:
                self._neighbors.serve()
            self._learn_from_late_ends()
            for replica, pasted in self._pasted_by_replica.items():
                if self._children.state(replica) == "down":
                    self._learn_from_exit(replica)
                    self._errors.fail_after_exit(replica, pasted)
            self._notices.report(lambda: f"trying `{abridged(self.lines[-1].run)}`")
            return condition()

        return wait_until(is_met, seconds, poll_seconds=0.05)

    def _fail_without_port(
        self, replica: str, pasted: PastedLine, random_ports: Collection[int], seconds: float
    ) -> NoReturn:
        problem = f"has neither ended nor listened on a fixed port within {seconds:g} s{self._errors.output(replica)}"
        advice = "If it compiles a program, build that first. If it waits for a later line, change their order"
        if self._pasted_by_replica:
            advice += ". If it waits for a server, as `pg_basebackup` does without `-c fast`, make it faster"
        if random_ports:
            advice = f"Its port {min(random_ports)} changes at every start, so give it a fixed one"
        self._errors.fail(replica, pasted, f"{problem}. {advice}. If it is no replica, remove it")
