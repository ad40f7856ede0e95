"""Starts the replicas of start lines one after the other, and runs the steps of the set-up between them.

Replicas that restart together keep that order, and the pauses between their lines. Other steps are not repeated. The next
line starts when the earlier replicas listen, or seem to wait for it.
"""

from __future__ import annotations

import shutil
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, nullcontext
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError
from rashomon.faults.parallel import in_parallel
from rashomon.faults.restarts import Shutdown
from rashomon.faults.scripts import ScriptResult
from rashomon.harness.clusters.hosts.host import Host
from rashomon.harness.clusters.hosts.script_process import ScriptProcess
from rashomon.harness.clusters.replicas import ReplicaSet
from rashomon.harness.clusters.start_lines.host import LineProcesses
from rashomon.harness.clusters.start_lines.network import SharedLocalhost
from rashomon.harness.clusters.start_lines.start_step import RETRY_SECONDS, StartStep
from rashomon.harness.clusters.waiting import wait_until
from rashomon.harness.systems.death import Death, last_lines
from rashomon.harness.systems.place import Place
from rashomon.harness.systems.redact import redact
from rashomon.harness.systems.start_lines.lines import RESTART_ADVICE, StartLine, replica_lines
from rashomon.harness.systems.start_lines.system import StartLinesSystem, hint_for_failed_line
from rashomon.harness.systems.system import System
from rashomon.harness.text import shorten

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
        self._start_steps: dict[str, StartStep] = {}
        self._steps_lock = threading.Lock()
        """Held while a step is spawned. The first one creates the files that all steps share."""
        self._stop_lock = threading.Lock()
        self._stopped_cleanly: set[str] = set()
        self._has_known_failure = False
        """Whether there has been a restart after which the description expects its `failed_restart`."""
        description = self._lines_system.description
        self.has_operator_steps = bool(description.after_each_start or description.failed_restart)

    @property
    def _lines_system(self) -> StartLinesSystem:
        assert isinstance(self.system, StartLinesSystem)
        return self.system

    def start_all(self, places: Mapping[str, Place]) -> None:
        self.prepare_start(places)
        self._has_known_failure = False
        lines = self._lines_system.description.start
        replica_by_index = {index: replica for replica, index in replica_lines(lines).items()}
        if any(line.shared_ports for line in lines):
            self._network.keep_host_name()
        started: list[str] = []
        for index, line in enumerate(lines):
            if replica := replica_by_index.get(index):
                if replica not in started:
                    group = [name for name in self.names if self._group_of(name) == self._group_of(replica)]
                    self._start_group(group)
                    started += group
            elif line.shared_ports:
                programs_in = partial(self._lines_system.programs_of_line, index)
                self._network.start_shared_service(line.shared_ports, programs_in, self.ready_seconds)
            elif line.is_step:
                self._run_step(index, may_repeat=index > min(replica_by_index))
        for replica in self.names:
            self._begin_start_step(replica)
        self._wait(lambda: not any(map(self.unfinished_step, self.names)), self.ready_seconds)
        for problem in filter(None, map(self.unfinished_step, self.names)):
            raise ClusterError(problem)

    def _group_of(self, replica: str) -> int:
        """Return a number that is the same for the replicas that start together, and grows with their order."""
        description = self._lines_system.description
        index = replica_lines(description.start)[replica]
        if not description.start_together:
            return index
        return sum(line.is_step or bool(line.shared_ports) for line in description.start[:index])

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
        earlier = [name for name in self.names if self._group_of(name) < self._group_of(replica)]
        starting = [name for name in earlier if name in self._queued or self._keeps_turn(name)]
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

    def stop(self, replica: str, number: int, timeout_seconds: float) -> Shutdown | None:
        """Stop a replica. With `restart` commands, replicas stop in turn, so that the last one knows that it is the last."""
        takes_turns = any(line.restart for line in self._lines_system.description.start)
        with self._stop_lock if takes_turns else nullcontext():
            shutdown = super().stop(replica, number, timeout_seconds)
        if shutdown and not shutdown.was_killed:
            self._stopped_cleanly.add(replica)
        return shutdown

    def _start_again(self, replica: str) -> None:
        fault = "restart" if replica in self._stopped_cleanly else "kill"
        self._stopped_cleanly.discard(replica)
        if failure := self._lines_system.description.failed_restart:
            self._has_known_failure |= failure.follows(fault, all(self.state(name) == "down" for name in self.names))
        seconds = self._line_host.first_start_seconds.get(replica, 0.0) + _IDLE_SECONDS
        self._work[replica] = _Work(timing.monotonic() + seconds, 0.0)
        super()._start_again(replica)
        self._begin_start_step(replica)

    def _death_of(self, replica: str) -> Death | None:
        death = super()._death_of(replica)
        failure = self._lines_system.description.failed_restart
        if death and failure and self._has_known_failure and failure.is_in(self.host.end_of_log(replica)):
            return death._replace(doubt=failure.sentence)
        return death

    def deaths(self) -> list[Death]:
        def with_hint(death: Death) -> Death:
            is_failed_restart = death.replica in self._restart_doubts and not (death.doubt or death.by_fault)
            return (
                death._replace(reason=f"{death.reason}\nIf that is by design, {RESTART_ADVICE}")
                if is_failed_restart
                else death
            )

        return list(map(with_hint, super().deaths()))

    def hint_for_stall(self) -> str:
        has_restarted = any(place.start > 1 for place in self.places.values())
        return f"if a restarted replica needs help by design, {RESTART_ADVICE}" if has_restarted else ""

    def known_failure(self) -> str:
        failure = self._lines_system.description.failed_restart
        return failure.sentence if failure and self._has_known_failure and not failure.exits else ""

    def _doubt_about_restart(self, replica: str) -> str | None:
        predecessors = self._predecessors.pop(replica, [])
        for earlier in self._earlier(replica):
            if self.state(earlier) != "up" or not self._is_listening(earlier):
                return f"it was restarted while {earlier} was not running, and its line may need the earlier lines"
        between = self._lines_between(predecessors[0], replica) if predecessors else []
        if steps := [line.run for line in between if line.is_step and not line.pause_seconds]:
            return f"it was restarted together with {predecessors[0]}, but without the step `{shorten(redact(steps[0]), 60)}`"
        return None

    def _earlier(self, replica: str) -> Sequence[str]:
        return self.names[: self.names.index(replica)]

    def _lines_between(self, first: str, last: str) -> list[StartLine]:
        lines = self._lines_system.description.start
        index_by_replica = replica_lines(lines)
        return lines[index_by_replica[first] + 1 : index_by_replica[last]]

    def _is_listening(self, replica: str) -> bool:
        ports = self._lines_system.line_of(replica).ports
        return any(listener.port in ports for listener in self._network.listeners(replica))

    # The step after each start

    def _begin_start_step(self, replica: str) -> None:
        def start() -> ScriptProcess:
            with self._steps_lock:
                return self.host.start_script(f"after-start-{replica}", place, system.programs_after_start(place))

        system = self._lines_system
        place = self.places[replica]
        self._cancel_start_step(replica)
        if system.description.after_each_start:
            self._start_steps[replica] = StartStep(partial(self._is_listening, replica), start)

    def _cancel_start_step(self, replica: str) -> None:
        if step := self._start_steps.pop(replica, None):
            step.cancel()

    def unfinished_step(self, replica: str) -> str:
        step = self._start_steps.get(replica)
        problem = step.problem if step and self.state(replica) == "up" else ""
        return problem and f"`after_each_start` of {self.system.title_for_people}, for {replica}, {problem}"

    def kill(self, replica: str) -> None:
        super().kill(replica)
        self._cancel_start_step(replica)

    def expect_shutdown(self) -> None:
        super().expect_shutdown()
        for replica in self.names:
            self._cancel_start_step(replica)

    # The first start

    def _start_group(self, replicas: Sequence[str]) -> None:
        began = timing.monotonic()
        for replica in replicas:
            self.start_first(replica)
        for replica in replicas:
            ports = self._lines_system.line_of(replica).ports
            self._wait_for_port(replica, ports)
            seconds = timing.monotonic() - began
            self._record_start(seconds)
            self._line_host.after_first_start(replica, ports, seconds)

    def _wait_for_port(self, replica: str, ports: list[int]) -> None:
        if not self._wait(lambda: self._is_listening(replica), self.ready_seconds):
            log = last_lines(self.host.end_of_log(replica), self.system.quoted_lines) or "nothing"
            raise ClusterError(
                f"{replica} did not listen on port {' or '.join(map(str, ports))} within {self.ready_seconds:g} s: correct "
                f"its `ports` in {self.system.title_for_people}, or raise `ready_seconds`; its log ends with: {log}",
                replica=replica,
            )

    def _run_step(self, index: int, may_repeat: bool) -> None:
        system = self._lines_system
        place = self.places[self.names[0]]
        programs = system.programs_of_step(index, self.places)
        deadline = timing.monotonic() + self.ready_seconds
        step = shorten(redact(system.description.start[index].run), 80)
        while True:
            with closing(self.host.start_script("steps", place, programs)) as process:
                self._wait(lambda: process.exit_code() is not None, self.ready_seconds)
                result = ScriptResult(process.exit_code(), process.output())
            if result.exit_code == 0:
                self.output_by_step[step] = result.output
                return
            if not may_repeat or timing.monotonic() > deadline:
                hint = hint_for_failed_line(system.project, result.exit_code, result.output)
                raise ClusterError(f"the step `{step}` of {system.title_for_people} {result}{hint}")
            timing.sleep(RETRY_SECONDS)

    def _wait(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait for a condition, and return whether it holds. Raises `ClusterError` if a replica exits."""

        def is_met() -> bool:
            for death in self.deaths():
                raise ClusterError(death.sentence, replica=death.replica, exit_code=death.exit_code)
            return condition()

        return wait_until(is_met, seconds)
