"""Starts the replicas of start lines in their order, and runs the steps of the set-up between them.

Replicas that restart together keep that order, even with `start_together`, and the pauses between their lines. Other steps
are not repeated. The next line then starts when the earlier replicas listen on any port, or seem to wait for it.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from rashomon.common.errors import NOTICES
from rashomon.common.text import shorten
from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError
from rashomon.faults.parallel import in_parallel
from rashomon.faults.scripts import ScriptResult
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.hosts.host import Host
from rashomon.harness.clusters.replicas import ReplicaSet
from rashomon.harness.systems.death import last_lines, last_output_of
from rashomon.harness.systems.place import Place
from rashomon.harness.systems.start_lines.lines import StartLine, latest_start_of, replica_lines, start_groups
from rashomon.harness.systems.start_lines.scripts import LineScript
from rashomon.harness.systems.start_lines.system import StartLinesSystem, hint_for_failed_line
from rashomon.harness.systems.system import System
from rashomon.secrets.redact import redact
from rashomon.start_lines.host import LineProcesses
from rashomon.start_lines.network import SharedLocalhost
from rashomon.start_lines.steps import HeldReplica

RETRY_SECONDS = 0.5
"""The pause before a failed step is repeated. A step such as a join fails until the replicas before it are ready."""
_IDLE_SECONDS = 2.0
_IDLE_CPU_SECONDS = 0.1
"""A restarted replica that uses less CPU time in `_IDLE_SECONDS`, and is later than at its first start, is taken to wait for
the next line.
"""
_TURN_POLL_SECONDS = 0.05


class _Work(NamedTuple):
    """Until when a starting replica counts as working, and the CPU time that it had used when that was decided."""

    until: float
    cpu_seconds: float


class OrderedReplicas(ReplicaSet):
    """The replicas of a description with `start`."""

    starts_before_clients = True

    def __init__(self, host: Host, system: System, names: tuple[str, ...], network: SharedLocalhost) -> None:
        super().__init__(host, system, names)
        assert isinstance(host, LineProcesses)
        self._line_host = host
        self._network = network
        self._queued: list[str] = []
        """The replicas that were down when a change of several replicas began, until their own change has ended."""
        self._predecessors: dict[str, list[str]] = {}
        """For each replica whose restart is in progress, the earlier replicas that restart together with it."""
        self._work: dict[str, _Work] = {}
        self._held: dict[str, HeldReplica] = {}
        """The replicas as part of which later lines run."""
        self._start_times: dict[str, float] = {}
        """When the set-up has started each server that does not listen yet."""

    @property
    def _lines_system(self) -> StartLinesSystem:
        assert isinstance(self.system, StartLinesSystem)
        return self.system

    def start_all(self, places: Mapping[str, Place]) -> None:
        self.prepare_start(places)
        system = self._lines_system
        lines = system.description.start
        replica_by_index = {index: replica for replica, index in replica_lines(lines).items()}
        groups = start_groups(lines, system.description.start_together)
        shutil.rmtree(self._script(0).path.parent, ignore_errors=True)
        self._start_times.clear()
        with ExitStack() as stack:
            owners = {line.owner for line in lines if line.owner}
            self._held = {name: stack.enter_context(closing(HeldReplica(self._directory))) for name in owners}
            for index, line in enumerate(lines):
                if index and groups[index - 1] < groups[index]:
                    self._await_servers()
                if replica := replica_by_index.get(index):
                    self._start_server(replica, index)
                elif line.starts:
                    self._start_server(line.starts, index)
                elif line.shared_ports:
                    programs_in = partial(system.programs_of, self._script(index).command(line.run))
                    self._network.start_shared_service(line.shared_ports, programs_in, self.ready_seconds)
                else:
                    self._run_step(index, running=list(replica_lines(lines[:index])))
            self._await_servers()
        # Ports are only counted, because one such as ZooKeeper's for its followers opens at whichever replica leads.
        expected = sum(len(line.ports) for line in lines)
        self._wait(lambda: sum(len(self._open_ports(name)) for name in self.names) >= expected, self._port_seconds)

    def start_all_empty(self) -> None:
        in_parallel(self.kill, self.names)
        in_parallel(self.host.empty, self.names)
        shutil.rmtree(self.places[self.names[0]].shared, ignore_errors=True)
        self.start_all({replica: replace(place, start=1) for replica, place in self.places.items()})

    # Restarts

    def change_together(self, change: Callable[[str], None], replicas: Sequence[str]) -> None:
        stopped = [replica for replica in replicas if self.state(replica) == "down"]
        self._queued.extend(stopped)

        def change_and_leave_queue(replica: str) -> None:
            try:
                change(replica)
            finally:
                if replica in stopped:
                    self._queued.remove(replica)

        in_parallel(change_and_leave_queue, sorted(replicas, key=self.names.index))

    def restart(self, replica: str) -> None:
        if self.state(replica) == "down":
            self._wait_for_turn(replica)
            self._try_before_earlier_lines(replica)
        super().restart(replica)

    def _wait_for_turn(self, replica: str) -> None:
        """Wait until the earlier replicas that are starting listen or are idle, and for the pauses after the last of them."""
        starting = [name for name in self._earlier(replica) if name in self._queued or self._keeps_turn(name)]
        self._predecessors[replica] = starting
        longest_wait = len(starting) * self.ready_seconds
        wait_until(
            lambda: self._is_holding() or not any(map(self._keeps_turn, starting)), longest_wait, _TURN_POLL_SECONDS
        )
        if started := list(filter(self._is_listening, starting)):
            wait_until(self._is_holding, sum(line.pause_seconds for line in self._lines_between(started[-1], replica)))

    def _keeps_turn(self, replica: str) -> bool:
        if self.state(replica) == "down":
            return replica in self._queued
        if replica not in self._work or not self._has_yet_to_listen(replica):
            return False
        work = self._work[replica]
        if (cpu_seconds := self._line_host.cpu_seconds(replica)) > work.cpu_seconds + _IDLE_CPU_SECONDS:
            work = self._work[replica] = _Work(max(work.until, timing.monotonic() + _IDLE_SECONDS), cpu_seconds)
        return timing.monotonic() < work.until

    def _has_yet_to_listen(self, replica: str) -> bool:
        return self.state(replica) == "up" and not self._is_listening(replica)

    def _try_before_earlier_lines(self, replica: str) -> None:
        """Start a replica while earlier ones do not listen yet. If it exits, it needs them, so wait as an operator would."""

        def is_early() -> bool:
            return not self._is_holding() and any(map(self._has_yet_to_listen, self._earlier(replica)))

        if not is_early():
            return
        self.notice_exit(replica)
        with self.ignoring_exit(replica):
            try:
                super().restart(replica)
                return
            except ClusterError:
                self.kill(replica)
        wait_until(lambda: not is_early(), self.ready_seconds)

    def _start_again(self, replica: str) -> None:
        seconds = self._line_host.restart_lines.first_start_seconds.get(replica, 0.0) + _IDLE_SECONDS
        self._work[replica] = _Work(timing.monotonic() + seconds, 0.0)
        super()._start_again(replica)

    def _doubt_about_restart(self, replica: str) -> str | None:
        predecessors = self._predecessors.pop(replica, [])
        for earlier in self._earlier(replica):
            if self.state(earlier) != "up" or not self._is_listening(earlier):
                return f"it was restarted while {earlier} was not running, and its line may need the earlier lines"
        between = self._lines_between(predecessors[0], replica) if predecessors else []
        if steps := [
            line.run for line in between if line.is_step and not (line.pause_seconds or line.is_shell_setting)
        ]:
            return f"it was restarted together with {predecessors[0]}, but without `{shorten(redact(steps[0]), 60)}`"
        return None

    def _earlier(self, replica: str) -> Sequence[str]:
        return self.names[: self.names.index(replica)]

    def _lines_between(self, first: str, last: str) -> list[StartLine]:
        lines = self._lines_system.description.start
        index_by_replica = replica_lines(lines)
        return lines[index_by_replica[first] + 1 : index_by_replica[last]]

    def _is_listening(self, replica: str) -> bool:
        return not self._open_ports(replica).isdisjoint(self._lines_system.line_of(replica).ports)

    def _open_ports(self, replica: str) -> set[int]:
        """Return the ports on which a replica listens, without those that the kernel has chosen."""
        stated = self._lines_system.line_of(replica).ports
        random = self._network.random_ports(replica)
        ports = (listener.port for listener in self._network.listeners(replica))
        return {port for port in ports if port in stated or port not in random}

    @property
    def _port_seconds(self) -> float:
        """How long to wait for a further port. It may never open, so this wait is no error."""
        return self.ready_seconds / 2

    # The first start

    @property
    def _directory(self) -> Path:
        return self._line_host.children.directory

    def _script(self, index: int) -> LineScript:
        return LineScript(self._directory, index)

    def _start_server(self, replica: str, index: int) -> None:
        """Run a line that starts a server. If the line ends, wait for that, since the next line continues its shell."""
        line = self._lines_system.description.start[index]
        script = self._script(index)
        if line.starts:
            self._wait(lambda: not self._is_listening(replica), self.ready_seconds)
        if held := self._held.get(replica):
            held.run(script, line.run, saves_state=line.is_background)
        if not line.starts:
            self._line_host.set_up_commands[replica] = held.command if held else self._first_command(line, script)
            self.start_first(replica)
        self._start_times[replica] = timing.monotonic()
        if line.is_background:
            self._wait_for_start(replica, lambda: script.has_ended, "did not finish its line", "remove `background`")

    def _first_command(self, line: StartLine, script: LineScript) -> list[str]:
        return script.write(line.run, saves_state=True) if line.is_background else script.command(line.run)

    def _await_servers(self) -> None:
        for replica, began_at in list(self._start_times.items()):
            ports = self._lines_system.line_of(replica).ports
            problem = f"did not listen on port {' or '.join(map(str, ports))}"
            self._wait_for_start(replica, partial(self._is_listening, replica), problem, "correct its `ports`")
            self._await_other_ports(replica)
            seconds = timing.monotonic() - began_at
            self._record_start(seconds)
            self._line_host.restart_lines.record_first_start(replica, ports, seconds)
            del self._start_times[replica]

    def _await_other_ports(self, replica: str) -> None:
        awaited = self._lines_system.line_of(replica).awaited_ports
        if not self._wait(lambda: awaited <= self._open_ports(replica), self._port_seconds):
            closed = sorted(awaited - self._open_ports(replica))
            NOTICES.warning(
                "%s has not opened all its `ports`: if it needs later lines, add `late_ports: %s`", replica, closed
            )

    def _wait_for_start(self, replica: str, condition: Callable[[], bool], problem: str, advice: str) -> None:
        def is_met() -> bool:
            if held := self._held.get(replica):
                held.end_if_failed()
            return condition()

        if not self._wait(is_met, self.ready_seconds):
            log = last_lines(self.host.end_of_log(replica), self.system.replica_traits.quoted_lines) or "nothing"
            raise ClusterError(
                f"{replica} {problem} within {self.ready_seconds:g} s: {advice} in {self.system.title_for_people}, "
                f"or raise `ready_seconds`; its log ends with: {log}",
                replica=replica,
            )

    def _run_step(self, index: int, running: Sequence[str]) -> None:
        system = self._lines_system
        line = system.description.start[index]
        deadline = timing.monotonic() + self.ready_seconds
        step = shorten(redact(line.run), 80)
        while (
            result := self._run_in_replica(index) if line.files_of else self._run_alone(index, running)
        ).exit_code != 0:
            if not running or timing.monotonic() > deadline:
                hint = hint_for_failed_line(system.project, result.exit_code, result.output)
                raise ClusterError(f"the setup command `{step}` of {system.title_for_people} {result}{hint}")
            timing.sleep(RETRY_SECONDS)
        self.output_by_step[step] = result.output

    def _run_alone(self, index: int, running: Sequence[str]) -> ScriptResult:
        system = self._lines_system
        place = self.places[self.names[0]]
        command = self._script(index).write(system.description.start[index].run, saves_state=True)
        with closing(self._line_host.neighbors(running)) as neighbors:
            programs = neighbors.given_to(system.programs_of(command, place.shared))

            def has_ended() -> bool:
                neighbors.serve()
                return process.exit_code() is not None

            with closing(self.host.start_script("steps", place, programs)) as process:
                self._wait(has_ended, self.ready_seconds)
                return ScriptResult(process.exit_code(), process.output())

    def _run_in_replica(self, index: int) -> ScriptResult:
        """Run a step with `files_of`. It may restart the server, which then has to listen again."""
        lines = self._lines_system.description.start
        replica = lines[index].files_of
        script = self._script(index)
        log_size = self.host.log_sizes()[replica]
        began_at = timing.monotonic()
        self._held[replica].run(script, lines[index].run, saves_state=True)
        self._wait(lambda: script.has_ended or script.exit_code() is not None, self.ready_seconds)
        if script.has_ended and latest_start_of(lines, replica) < index:
            self._start_times[replica] = began_at
        output = last_output_of(self._line_host.children.end_of_log(replica, log_size), 3)
        return ScriptResult(0 if script.has_ended else script.exit_code(), output)

    def _wait(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait for a condition, and return whether it holds. Raises `ClusterError` if a replica exits."""

        def is_met() -> bool:
            self.require_no_death()
            return condition()

        return wait_until(is_met, seconds)
