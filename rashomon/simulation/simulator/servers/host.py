"""The host of a cluster in virtual time: starts, kills and pauses the programs of replicas, and runs scripts."""

from __future__ import annotations

import pwd
import shutil
import signal
from collections import defaultdict, deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path

from rashomon.common.files import size_of_files
from rashomon.faults.cluster import ClusterError, ReplicaState, WipeResult
from rashomon.faults.program_clocks import ClockObservation, ShiftedClock
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.executables.inside import PREPARE_FAILED
from rashomon.harness.clusters.hosts.host import Host
from rashomon.harness.clusters.hosts.script_process import ScriptProcess
from rashomon.harness.systems.death import last_output_of
from rashomon.harness.systems.place import Place, Programs
from rashomon.harness.systems.system import System
from rashomon.secrets.redact import redact, redact_file, redact_known
from rashomon.simulation.node_processes.process import Variables
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.programs.node_log import NodeLog
from rashomon.simulation.simulator.servers.disks import ServerDisk, ServerDisks
from rashomon.simulation.simulator.servers.machine import MachineProgram, ServerMachine, Site
from rashomon.simulation.simulator.simulation import OutputObserver
from rashomon.simulation.virtual_time.server.process import ServerProcess

_OUTPUT_BYTES = 65_536
_QUOTED_LINES = 3
_DAEMONIZED = "the program has exited, and left processes in the background: make it run in the foreground"


class ServerReplica:
    """The state of one replica on its machine."""

    def __init__(self, machine: ServerMachine, log: NodeLog) -> None:
        self.machine = machine
        self.log = log
        self.state: ReplicaState = "down"
        self.incarnation = 0
        self.wakings = 0
        """How often the replica was started or resumed."""
        self.woken_ns = 0
        self.last_output_ns: int | None = None
        self.programs: dict[MachineProgram, str] = {}
        """The running programs, with their names."""
        self.variables: Variables = {}
        self.exit_code: int | None = None
        self.is_prepared = False
        self.is_preparing = False
        self.is_stopping = False
        self.added_delay_ns = 0
        """The delays for busy waiting that programs have had which have ended, since the run began."""
        self.output_path = machine.directory.with_name(f"{machine.name}.log")
        """A copy of the log without times, which triggers watch."""
        self.output_file = self.output_path.open("wb", buffering=0)

    def processes(self) -> list[ServerProcess]:
        return [program.process for program in self.programs if program.process is not None]

    def delay_of_processes_ns(self) -> int:
        """The delay that virtual time has added to the processes that are still running."""
        return sum(process.added_delay_ns for process in self.processes())


class ServerHost(Host):
    """Runs each replica on a machine of `site`. `cleanup` closes the logs, which are written to the directory `logs`."""

    def __init__(
        self, site: Site, names: Sequence[str], logs: Path | None, tracks_syncs: bool, cleanup: ExitStack
    ) -> None:
        self.on_output: OutputObserver | None = None
        self.replicas: dict[str, ServerReplica] = {}
        self._site = site
        self._world = world = site.world
        for name in names:
            self.replicas[name] = ServerReplica(
                site.machines[name], NodeLog(world, name, logs and logs / f"{name}.log")
            )
            if logs is not None:
                cleanup.callback(redact_file, logs / f"{name}.log")  # a server logs a token before a client learns it
            cleanup.callback(self.replicas[name].log.close)
            cleanup.callback(self.replicas[name].output_file.close)
        self._clocks = ServerClocks(site, lambda name: self.replicas[name].processes())
        self._disks = ServerDisks(
            {name: ServerDisk(world, site.machines[name].directory, site.inodes, tracks_syncs) for name in names}
        )

    def place(self, place: Place) -> Place:
        machine = self._site.machines[place.replica]
        return replace(place, host=machine.network.address, folder=machine.directory)

    # ---- starts and exits

    def start(self, place: Place, system: System) -> None:
        name = place.replica
        programs = system.programs_at(place)
        replica = self.replicas[name]
        self._disks.before_start_with(name, self._disks.by_replica[name])
        replica.incarnation += 1
        replica.exit_code = None
        replica.variables = _variables(programs)
        replica.log.start_incarnation(replica.incarnation)
        self._wake(replica)
        self._world.add_step("start", name, incarnation=replica.incarnation)
        replica.is_preparing = bool(programs.prepare) and not replica.is_prepared
        if replica.is_preparing:
            _empty(place.folder)  # a kill during an earlier `prepare` may have left partial files
            self._start_programs(replica, programs, {"prepare": ["sh", "-euc", programs.prepare]})
        else:
            self._start_programs(replica, programs, programs.commands)

    def _start_programs(
        self, replica: ServerReplica, programs: Programs, commands: Mapping[str, Sequence[str]]
    ) -> None:
        name = replica.machine.name
        user_id = _user_id(programs.user)
        disk = self._disks.by_replica[name]

        def on_exit(program: MachineProgram) -> None:
            if program in replica.programs:
                self._on_exit(replica, programs, program)

        for label, command in commands.items():
            program = replica.machine.start(
                command,
                replica.variables,
                lambda data: self._on_output(replica, data),
                on_exit,
                user_id=user_id,
                disk=None if replica.is_preparing else disk,
            )
            replica.programs[program] = label
            if program.process is not None:
                self._clocks.apply_to(name, program.process)

    def _on_output(self, replica: ServerReplica, data: bytes) -> None:
        data = redact_known(data.decode("utf-8", "surrogateescape")).encode("utf-8", "surrogateescape")
        replica.log.add(data)
        replica.last_output_ns = self._world.loop.now
        replica.output_file.write(data)
        if self.on_output is not None:
            self.on_output(self._world.loop.now, replica.machine.name, "stderr", data)

    def _on_exit(self, replica: ServerReplica, programs: Programs, program: MachineProgram) -> None:
        label = replica.programs.pop(program)
        exit_code = program.exit_code
        if replica.is_preparing and exit_code == 0:
            replica.is_preparing = False
            replica.is_prepared = True
            self._start_programs(replica, programs, programs.commands)
            return
        if replica.is_preparing:
            self._on_output(replica, f"`prepare` ended with exit code {exit_code}\n".encode())
            exit_code = PREPARE_FAILED
        elif len(programs.commands) > 1:
            self._on_output(replica, f"{label} ended: exit code {exit_code}\n".encode())
        if program.left_processes and exit_code == 0 and not replica.is_stopping:
            self._on_output(replica, f"{_DAEMONIZED}\n".encode())
        if replica.is_stopping and replica.programs:
            return
        if replica.is_stopping:
            self._world.add_step("kill", replica.machine.name, incarnation=replica.incarnation)
        else:
            why = f"exit code {exit_code}; last output: {last_output_of(replica.log.tail, _QUOTED_LINES)}"
            self._world.add_step("die", replica.machine.name, incarnation=replica.incarnation, why=why)
        self._end(replica, exit_code)

    def _end(self, replica: ServerReplica, exit_code: int | None) -> None:
        replica.added_delay_ns += replica.delay_of_processes_ns()
        replica.state = "down"
        replica.exit_code = exit_code
        replica.is_stopping = False
        programs, replica.programs = replica.programs, {}
        for program in programs:
            replica.machine.kill(program)

    def _wake(self, replica: ServerReplica) -> None:
        replica.state = "up"
        replica.woken_ns = self._world.loop.now
        replica.wakings += 1

    # ---- faults

    def state(self, replica: str) -> ReplicaState:
        return self.replicas[replica].state

    def is_preparing(self, replica: str) -> bool:
        return self.replicas[replica].is_preparing

    def kill(self, replica: str) -> None:
        if (victim := self.replicas[replica]).state != "down":
            self._world.add_step("kill", replica, incarnation=victim.incarnation)
            self._disks.by_replica[replica].note_mappings(victim.processes())
            self._end(victim, -signal.SIGKILL)

    def request_shutdown(self, replica: str, number: int) -> bool:
        if (target := self.replicas[replica]).is_preparing or target.state == "down":
            return False
        target.is_stopping = True
        for process in target.processes():
            process.send_signal(number)
        target.machine.wake()
        return True

    def pause(self, replica: str) -> None:
        target = self.replicas[replica]
        target.state = "paused"
        for process in target.processes():
            process.pause()
        self._world.add_step("pause", replica)

    def resume(self, replica: str) -> None:
        target = self.replicas[replica]
        self._wake(target)
        for process in target.processes():
            process.resume()
        self._world.add_step("resume", replica)
        target.machine.wake()

    @property
    def program_clocks(self) -> ServerClocks:
        return self._clocks

    @property
    def real_disks(self) -> ServerDisks:
        return self._disks

    def lose_unsynced(self, replica: str) -> int:
        return self._disks.lose_unsynced(replica)

    def empty(self, replica: str) -> WipeResult:
        target = self.replicas[replica]
        directory = target.machine.directory
        before = size_of_files(target.machine.directory)
        _empty(directory)
        _empty(directory.with_name(f"{replica}.tmp"))
        target.machine.make_private_files()
        target.is_prepared = False
        self._disks.after_erasing(replica)
        self._world.add_step("wipe", replica)
        return WipeResult(before, size_of_files(directory))

    # ---- scripts

    def start_script(self, name: str, place: Place, programs: Programs) -> ScriptProcess:
        return _ServerScript(self._site.machines[place.replica], programs)

    def execute(self, place: Place, command: Sequence[str], variables: Variables, seconds: float) -> str:
        with closing(
            self.start_script("assemble", place, Programs({"": command}, variables, self._site.root))
        ) as script:
            wait_until(lambda: script.exit_code() is not None, seconds)
            return "" if script.exit_code() == 0 else script.output() or "it printed no error message"

    # ---- measurements

    def command_lines(self, replica: str) -> list[str]:
        return [redact(process.command_line) for process in self.replicas[replica].processes()]

    def environment_of(self, replica: str) -> Variables:
        return {} if self.state(replica) == "down" else self.replicas[replica].variables

    def exit_code(self, replica: str) -> int | None:
        return self.replicas[replica].exit_code

    def end_of_log(self, replica: str) -> str:
        return self.replicas[replica].log.tail

    def paths(self, replica: str) -> tuple[Path, Path]:
        return self.replicas[replica].output_path, self.replicas[replica].machine.directory

    def listening_ports(self, replica: str) -> list[int]:
        return self._site.machines[replica].network.listening_ports()

    def notes(self) -> list[str]:
        return self._disks.notes()


class _ServerScript(ScriptProcess):
    """A script on a replica's machine. It has the true clock and a healthy disk, and continues while the replica is paused."""

    def __init__(self, machine: ServerMachine, programs: Programs) -> None:
        (command,) = programs.commands.values()
        self._machine = machine
        self._output = deque[int](maxlen=_OUTPUT_BYTES)
        self._program = machine.start(
            command,
            _variables(programs),
            self._output.extend,
            directory=programs.folder,
            user_id=_user_id(programs.user),
        )

    def exit_code(self) -> int | None:
        return self._program.exit_code

    def text(self) -> str:
        return bytes(self._output).decode("utf-8", "replace")

    def close(self) -> None:
        self._machine.kill(self._program)


def _variables(programs: Programs) -> Variables:
    return {**dict.fromkeys(("USER", "LOGNAME"), programs.user or "root"), **programs.environment}


def _user_id(user: str) -> int:
    try:
        return pwd.getpwnam(user).pw_uid if user else 0
    except KeyError:
        raise ClusterError(f"there is no user {user}: create that account, or change the key `user`") from None


def _empty(directory: Path) -> None:
    if directory.is_symlink():  # a script has replaced the directory, and the link may lead to real files
        directory.unlink()
    directory.mkdir(exist_ok=True)
    for path in directory.iterdir():
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path, ignore_errors=True)
        else:
            path.unlink()


class ServerClocks:
    """Implements `rashomon.faults.program_clocks.ProgramClocks`. `processes_of` returns the programs of a replica."""

    def __init__(self, site: Site, processes_of: Callable[[str], Sequence[ServerProcess]]) -> None:
        self._site = site
        self._processes_of = processes_of
        self._wall_offsets: defaultdict[str, float] = defaultdict(float)
        self._monotonic_offsets: defaultdict[str, float] = defaultdict(float)

    def apply_to(self, replica: str, process: ServerProcess) -> None:
        """Give a new program the offsets of its replica."""
        process.skip_monotonic(self._monotonic_offsets[replica])
        process.set_clock(self._site.world.loop.now, self._wall_offsets[replica], 1.0)

    def set_wall_offset(self, replica: str, seconds: float) -> None:
        self._wall_offsets[replica] = seconds
        for process in self._processes_of(replica):
            process.set_clock(self._site.world.loop.now, seconds, 1.0)
        self._site.machines[replica].wake()

    def advance_monotonic(self, replica: str, seconds: float) -> None:
        self._monotonic_offsets[replica] += seconds
        for process in self._processes_of(replica):
            process.skip_monotonic(seconds)
        self._site.machines[replica].wake()

    def observe(self, replica: str, clock: ShiftedClock) -> ClockObservation:
        """Read the offset from the memory through which the programs read their clocks."""
        now = self._site.world.loop.now
        processes = self._processes_of(replica)
        expected = (self._wall_offsets if clock == "wall" else self._monotonic_offsets)[replica]
        offsets_ns = [
            process.wall_clock_ns(now) - now if clock == "wall" else process.monotonic_offset_ns(now)
            for process in processes
        ]
        readings = {
            process.name: round(offset_ns / SECOND, 6) for process, offset_ns in zip(processes, offsets_ns, strict=True)
        }
        return ClockObservation(expected, readings, len(processes), is_from_memory=True)
