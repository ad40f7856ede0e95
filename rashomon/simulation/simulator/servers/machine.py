"""The simulated machines of a run. A machine runs its programs whenever their sockets have changed or their timers are due."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from rashomon.faults.cluster import BLOCKING_MODES
from rashomon.faults.schedule import subseed
from rashomon.harness.systems.external import ExternalSystem
from rashomon.simulation.node_processes.process import Launch, OnOutput, Variables, VirtualTimeUnavailable
from rashomon.simulation.simulator.servers import environment
from rashomon.simulation.simulator.servers.stack import NetworkStack
from rashomon.simulation.simulator.servers.tcp import TcpSocket
from rashomon.simulation.simulator.servers.udp import UdpSocket
from rashomon.simulation.simulator.world import BaseWorld
from rashomon.simulation.virtual_time.audit import Audit
from rashomon.simulation.virtual_time.file_view import VIRTUAL_RUN_DIRECTORY, FileView, InodeTable
from rashomon.simulation.virtual_time.host import HostDisk, NetworkSocket, ProgramHost
from rashomon.simulation.virtual_time.overlay import FileOverlay
from rashomon.simulation.virtual_time.server.process import ServerProcess
from rashomon.simulation.virtual_time.server.table import SERVER_CALLS

_EXIT_NOT_FOUND = 127


class Site:
    """The machines of one run, and what they share. `cleanup` kills their programs."""

    def __init__(
        self,
        world: BaseWorld,
        system: ExternalSystem,
        names: Sequence[str],
        root: Path,
        cleanup: ExitStack,
        *,
        audit: Audit | None = None,
        interrupt: threading.Event | None = None,
    ) -> None:
        self.world = world
        world.network.carries_packets = True
        world.network.cutting_modes = BLOCKING_MODES  # the packets that a reset spares are subject to the other faults
        self.root = root
        self.audit = audit
        self.interrupt = interrupt or threading.Event()
        self.failure: VirtualTimeUnavailable | None = None
        """Why the run cannot continue in virtual time. It is stored, because the nemesis would catch an exception."""
        self.variables = environment.inherited_variables(system)
        if world.settings.cpus == 1:
            self.variables.setdefault("GOGC", "400")  # such a run favors speed, so Go collects garbage less often
        self.accounts = environment.password_file(system.description.users, self.variables["HOME"])
        self.inodes = InodeTable(root)
        self.overlay = FileOverlay(root, self.inodes.add_copy)
        self.names_by_address = {f"10.0.0.{number}": name for number, name in enumerate(names, 1)}
        self.stacks_by_address: dict[str, NetworkStack] = {}
        self.shared_mounts = {
            VIRTUAL_RUN_DIRECTORY: root,
            "/rashomon-shared": root / "shared",
            **environment.shell_safe_mounts(system),
        }
        self.needed_paths = environment.needed_paths(system, self.variables)
        self.machines: dict[str, ServerMachine] = {}
        for address, name in self.names_by_address.items():
            machine = self.machines[name] = ServerMachine(self, name, address)
            self.stacks_by_address[address] = machine.network
            cleanup.callback(machine.close)

    def fail(self, name: str, error: VirtualTimeUnavailable) -> None:
        self.failure = self.failure or VirtualTimeUnavailable(f"on {name}, {error}")
        self.world.loop.stop()


class MachineNetwork(NetworkStack):
    """Implements `rashomon.simulation.virtual_time.host.HostNetwork`."""

    def new_socket(self, is_stream: bool, is_ipv6: bool) -> NetworkSocket:
        return (TcpSocket if is_stream else UdpSocket)(self, is_ipv6)


@dataclass(eq=False)
class MachineProgram:
    """A program that was started on a machine. `on_exit` is called when it exits, but not when it is killed."""

    process: ServerProcess | None
    """None once the program has ended."""
    on_exit: Callable[[MachineProgram], None]
    exit_code: int | None = None
    left_processes: bool = False
    """Whether the program exited while processes that it had started were still running."""


class ServerMachine:
    def __init__(self, site: Site, name: str, address: str) -> None:
        self.name = name
        self.directory = site.root / name
        self.directory.mkdir()
        self.directory.chmod(0o755)
        self.network = MachineNetwork(site.world, name, address, site.stacks_by_address, self.wake, site.audit)
        self.programs: list[MachineProgram] = []
        self.stop_count = 0
        """How often the tracer has stopped the programs that have ended, which is a measure of their cost."""
        self._site = site
        self._loop = site.world.loop
        self._files = FileView(
            site.inodes, site.overlay, {**self.make_private_files(), **site.shared_mounts}, site.needed_paths
        )
        self._starts = 0
        self._is_woken = False
        self._due_ns: int | None = None
        """The time of the earliest scheduled event for a timeout of a program."""

    def make_private_files(self) -> dict[str, Path]:
        root = self.directory.with_name(f"{self.name}.tmp")
        return environment.make_private_files(root, self.name, self._site.names_by_address, self._site.accounts)

    def start(
        self,
        command: Sequence[str],
        variables: Variables,
        on_output: OnOutput,
        on_exit: Callable[[MachineProgram], None] = lambda program: None,
        *,
        directory: Path | None = None,
        user_id: int = 0,
        disk: HostDisk | None = None,
    ) -> MachineProgram:
        """Start a program with an empty standard input. If it cannot be executed, it exits as it would in a shell."""
        site = self._site
        program = MachineProgram(None, on_exit)
        self._starts += 1
        launch = Launch(
            command=command,
            directory=directory or self.directory,
            environment={**site.variables, "HOSTNAME": self.name, **variables},
            seed=subseed(site.world.seed, "server", self.name, self._starts),
            on_stdout=on_output,
            on_stderr=on_output,
        )
        host = ProgramHost(self.network, self._files, disk, user_id, site.world.settings.cpus)
        try:
            program.process = ServerProcess(launch, self._loop.now, host, site.audit, SERVER_CALLS)
        except VirtualTimeUnavailable as error:
            site.fail(self.name, error)
        except (FileNotFoundError, PermissionError) as error:
            on_output(f"{command[0]} cannot be started: {error.strerror}\n".encode())
            program.exit_code = _EXIT_NOT_FOUND
            self._loop.call_later(0, on_exit, program)
        else:
            program.process.close_input()
            self.programs.append(program)
            self.wake()
        return program

    def kill(self, program: MachineProgram) -> None:
        """End a program with all its processes, and let its peers notice. Does nothing if it has ended."""
        if (process := program.process) is not None:
            self.programs.remove(program)
            self.stop_count += process.stop_count
            process.kill()
            program.process = None
            program.exit_code = process.exit_code
            self.network.collect()
            self.wake()

    def close(self) -> None:
        with ExitStack() as steps:
            steps.callback(self.network.close)
            for process in self.processes():
                self.stop_count += process.stop_count
                steps.callback(process.kill)
        self.programs.clear()

    def processes(self) -> list[ServerProcess]:
        return [program.process for program in self.programs if program.process is not None]

    def wake(self) -> None:
        """Let the programs run after the other events of this moment, because something has changed for them."""
        if not self._is_woken:
            self._is_woken = True
            self._loop.call_later(0, self._on_woken)

    def _on_woken(self) -> None:
        self._is_woken = False
        for process in self.processes():
            process.notice_input()
        self._run()

    def _on_timeout(self, due_ns: int) -> None:
        if due_ns == self._due_ns:
            self._due_ns = None
            self._run()

    def _run(self) -> None:
        if self._site.interrupt.is_set():
            self._loop.stop()
            return
        try:
            due_ns = self._advance_all()
        except VirtualTimeUnavailable as error:
            self._site.fail(self.name, error)
            return
        if self.network.collect():
            self.wake()
        if due_ns is not None and (self._due_ns is None or due_ns < self._due_ns):
            self._due_ns = due_ns
            self._loop.call_at(due_ns, self._on_timeout, due_ns)
        for program in list(self.programs):
            if program.process is not None and program.process.exit_code is not None:
                program.left_processes = program.process.has_background_processes
                self.kill(program)
                program.on_exit(program)

    def _advance_all(self) -> int | None:
        """Run the programs until all wait, and return the time of their next timeout.

        A program can wake an earlier one through a Unix socket or a pipe, so all must have been idle in a row.
        """
        processes = self.processes()
        now = self._loop.now
        if len(processes) == 1:
            return processes[0].advance(now)
        due_times: list[int | None] = [None] * len(processes)
        index = idle = 0
        while idle < len(processes):
            process = processes[index]
            stop_count = process.stop_count
            due_times[index] = process.advance(now)
            idle = idle + 1 if process.stop_count == stop_count else 1
            index = (index + 1) % len(processes)
        return min((due_ns for due_ns in due_times if due_ns is not None), default=None)
