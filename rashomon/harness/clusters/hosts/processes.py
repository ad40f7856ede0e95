"""A host whose replicas are local processes. It needs no Docker, and several such clusters can run at the same time."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from rashomon.common.files import size_of_files
from rashomon.faults.cluster import ClusterError, ReplicaState, WipeResult
from rashomon.faults.restarts import MAX_STOP_SECONDS
from rashomon.harness.clusters import failed_starts, replica_processes
from rashomon.harness.clusters.call_connection import CallConnection
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.clean_stop import CleanStop, usual_signal
from rashomon.harness.clusters.disks.local import LocalDisks
from rashomon.harness.clusters.executables.inside import PREPARED_ELSEWHERE, PREPARING
from rashomon.harness.clusters.executables.listening_ports import read_listening_ports
from rashomon.harness.clusters.executables.process_numbers import REPEATED_IDS
from rashomon.harness.clusters.hosts.host import Host, LogTimes
from rashomon.harness.clusters.hosts.script_process import ScriptProcess
from rashomon.harness.clusters.shifted_clocks import ShiftedClocks, why_no_clock_shifts
from rashomon.harness.systems.death import last_output_of
from rashomon.harness.systems.interception import Interception
from rashomon.harness.systems.own_errors import PRIVATE_FILE_ERRORS
from rashomon.harness.systems.place import Environment
from rashomon.harness.systems.system import Place, Programs, System
from rashomon.secrets.redact import copy_redacted, redact

_ASSEMBLE = "assemble"
_CALL_SERVER = "calls"

Enter = Callable[[str, Programs], list[str]]
"""A function that returns the command line for running programs in a replica's network namespace."""


class Processes(Host):
    """Runs up to 25 replicas as local processes. `enter` is given if each replica has its own network namespace."""

    own_errors = PRIVATE_FILE_ERRORS

    def __init__(self, children: Children, enter: Enter | None = None) -> None:
        self._children = children
        self._enter = enter
        self.wrap_command: Callable[[Sequence[str]], list[str]] = list
        """Changes the command of each replica and script, for example to trace it."""
        self._clocks: ShiftedClocks | None = None
        self._server: CallConnection | None = None
        self._is_traced = False
        self._disks = LocalDisks()
        self._stops: dict[str, CleanStop] = {}
        self._log_by_replica: dict[str, Path] = {}
        self._log_offsets: dict[str, int] = {}
        """Where the log of each replica's current start begins. The errors of earlier starts do not explain its exit."""

    def open(self) -> None:
        self._children.open()

    def close(self) -> None:
        try:
            self._children.close()
        finally:
            if self._server:
                self._server.close()
                self._server = self._clocks = None

    def leave_running(self, facts: Mapping[str, Any]) -> None:
        self._children.leave_running(facts)

    def place(self, place: Place) -> Place:
        children = self._children
        self._log_by_replica[place.replica] = children.log_path(place.replica)
        directory = children.directory / place.replica
        ends_with_stdin = self._enter is None and not children.is_detached
        return replace(place, folder=directory, token=children.token, ends_with_stdin=ends_with_stdin)

    def start(self, place: Place, system: System) -> None:
        replica = place.replica
        self._stops.pop(replica, None)
        programs = self._programs_at(place, system)
        if not (directory := self._children.directory / replica).exists():
            directory.mkdir()
        is_prepared = Path(PREPARED_ELSEWHERE.format(directory)).exists()
        if self._enter and programs.prepare and not (is_prepared or any(directory.iterdir())):
            Path(PREPARING.format(directory)).touch()
        if self._server is None:
            self._start_call_server(system)
        self._disks.before_start(
            replica, directory, system.replica_traits.harness_files, programs.project, system.is_traced
        )
        self._disks.archive_files(replica, programs)
        if Interception.POINTS in system.interceptions.get(replica, Interception(0)):
            self._disks.watch_first_start(replica)
        log = self._children.log_path(replica)
        self._log_offsets[replica] = log.stat().st_size if log.exists() else 0
        self._spawn(replica, replica, programs)

    def _programs_at(self, place: Place, system: System) -> Programs:
        return system.programs_at(place)

    def _start_call_server(self, system: System) -> None:
        """Start the call server if the run may have faults that need it."""
        clocks = system.traits.has_program_clocks and system.expects_clock_faults and not why_no_clock_shifts()
        if clocks or system.expects_disk_faults:
            needs = system.interceptions.values()
            self._server = CallConnection(
                self._spawn_call_server,
                clocks=clocks,
                disks=system.expects_disk_faults,
                points=any(Interception.POINTS in need for need in needs),
                undo=system.is_traced,
            )
            self._is_traced = system.is_traced
            self._clocks = ShiftedClocks(self._server) if clocks else None
            self._disks.server = self._server if system.expects_disk_faults else None

    def _spawn_call_server(
        self, command: Sequence[str], variables: Environment, descriptor: int
    ) -> subprocess.Popen[bytes]:
        return self._children.spawn(_CALL_SERVER, command, variables, files=[descriptor])

    def _spawn(self, name: str, replica: str, programs: Programs) -> subprocess.Popen[bytes]:
        (command,) = [self._enter(replica, programs)] if self._enter else programs.commands.values()
        files = list(programs.files)
        is_traced_script = self._is_traced and not programs.installs_filter  # an undo log must see its syncs too
        if self._server and (name == replica or is_traced_script):
            command = self._server.wrap(replica if name == replica else f"{replica}/script", command)
            files.append(self._server.descriptor)
        command = self.wrap_command(command)
        is_supervised = self._enter is not None
        return self._children.spawn(name, command, programs.environment, files=files, is_supervised=is_supervised)

    def kill(self, replica: str) -> None:
        self._children.kill(replica)

    def state(self, replica: str) -> ReplicaState:
        return self._children.state(replica)

    def is_preparing(self, replica: str) -> bool:
        return bool(self._enter) and Path(PREPARING.format(self._children.directory / replica)).exists()

    def request_shutdown(self, replica: str, number: int) -> bool:
        if (child := self._running(replica)) is None:
            return False
        if self._enter is not None:
            return self._stops.setdefault(replica, CleanStop(child.pid, number)).advance()
        child.send_signal(number)
        return True

    def stop_settings(self, replica: str) -> tuple[str, float | None]:
        child = self._running(replica)
        signal = usual_signal(child.pid) if child and self._enter else ""
        return signal, MAX_STOP_SECONDS  # a server may first let its clients finish, which takes MongoDB 15 s

    def command_lines(self, replica: str) -> list[str]:
        child = self._running(replica)
        return [redact(line) for line in replica_processes.command_lines(child.pid)] if child and self._enter else []

    def environment_of(self, replica: str) -> Environment:
        child = self._running(replica)
        return replica_processes.environment_of(child.pid) if child else {}

    def _running(self, replica: str) -> subprocess.Popen[bytes] | None:
        return None if self.state(replica) == "down" else self._children.get(replica)

    def pause(self, replica: str) -> None:
        self._children.pause(replica)

    def resume(self, replica: str) -> None:
        self._children.resume(replica)

    def execute(self, place: Place, command: Sequence[str], variables: Environment, seconds: float) -> str:
        programs = Programs({_ASSEMBLE: command}, variables, self._children.directory, temporary=place.temporary)
        process = self._spawn(_ASSEMBLE, place.replica, programs)
        with suppress(subprocess.TimeoutExpired):
            process.wait(seconds)
        if process.returncode == 0:
            return ""
        return last_output_of(self._children.end_of_log(_ASSEMBLE), 3) or "it printed no error message"

    @property
    def program_clocks(self) -> ShiftedClocks | None:
        return self._clocks

    @property
    def real_disks(self) -> LocalDisks:
        return self._disks

    def check_helpers(self) -> None:
        if self._server and (failure := self._server.failure):
            raise ClusterError(failure)

    def start_script(self, name: str, place: Place, programs: Programs) -> ScriptProcess:
        return ScriptProcess(lambda: self._spawn(name, place.replica, programs), self._children.log_path(name))

    def empty(self, replica: str) -> WipeResult:
        directory = self._children.directory / replica
        before = size_of_files(directory)
        shutil.rmtree(directory, ignore_errors=True)
        shutil.rmtree(directory.with_name(f"{replica}.tmp"), ignore_errors=True)  # `Place.temporary`
        for marker in (PREPARING, PREPARED_ELSEWHERE):
            Path(marker.format(directory)).unlink(missing_ok=True)
        self._disks.after_erasing(replica)
        return WipeResult(before, size_of_files(directory))

    def lose_unsynced(self, replica: str) -> int:
        return self._disks.lose_unsynced(replica)

    def notes(self) -> list[str]:
        return self._disks.notes()

    def exit_code(self, replica: str) -> int | None:
        child = self._children.get(replica)
        return child.poll() if child else None

    def doubt_about_restart(self, replica: str) -> str | None:
        if not (self._children.directory / REPEATED_IDS).exists():
            return None
        return "this kernel gives a restarted replica its old process ID, which it may take for another instance"

    def end_of_log(self, replica: str) -> str:
        return self._children.end_of_log(replica, self._log_offsets.get(replica, 0))

    def save_logs(self, directory: Path) -> LogTimes:
        copy_logs(self._children, directory)
        for action_log in self._children.directory.glob("*/acts.jsonl"):
            shutil.copyfile(action_log, directory / f"{action_log.parent.name}.acts.jsonl")
        return {}

    def save_logs_of_start(self, directory: Path) -> None:
        copy_logs(self._children, directory, failed_starts.MAX_LOG_BYTES)
        for log in self._children.directory.glob("*.log"):
            failed_starts.append_files(directory / log.name, self._children.directory / log.stem)

    def paths(self, replica: str) -> tuple[Path, Path]:
        return self._children.log_path(replica), self._children.directory / replica

    def log_sizes(self) -> dict[str, int]:
        size_by_replica = {}
        for replica, log in self._log_by_replica.copy().items():
            with suppress(FileNotFoundError):
                size_by_replica[replica] = log.stat().st_size
        return size_by_replica

    def listening_ports(self, replica: str) -> list[int]:
        child = self._children.get(replica)
        return read_listening_ports(child.pid) if child else []


def copy_logs(children: Children, directory: Path, max_bytes: int | None = None) -> LogTimes:
    """Copy the redacted logs of all processes to `directory`. Returns an empty `LogTimes`, because these logs have no
    timestamps.
    """
    directory.mkdir(parents=True, exist_ok=True)
    for log in children.directory.glob("*.log"):
        copy_redacted(log, directory / log.name, max_bytes)
    return {}
