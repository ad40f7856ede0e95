"""One node of a simulated cluster of programs: its incarnations, its input and output, and its limits.

The node drives its program only through `NodeProcess`, so it works in real and in virtual time.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from rashomon.faults.cluster import ReplicaState, WipeResult
from rashomon.faults.schedule import subseed
from rashomon.harness.systems.death import Death, describe_death
from rashomon.simulation.maelstrom.program import start_failure
from rashomon.simulation.maelstrom.system import MaelstromOptions
from rashomon.simulation.node_processes.process import Launch, NodeProcess, VirtualTimeUnavailable
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.programs import mistakes
from rashomon.simulation.simulator.programs.hosting import Hosting
from rashomon.simulation.simulator.programs.node_log import NodeLog
from rashomon.simulation.simulator.simulation import OutputObserver
from rashomon.simulation.simulator.world import BaseWorld

MAX_LINE_BYTES = 16 * 2**20
MAX_UNREAD_BYTES = 64 * 2**20
MAX_BYTES_PER_SECOND = 100 * 2**20
FLOOD_SECONDS = 5
"""The limits on a node's output apply to periods of this length, so that a short burst is allowed."""
_QUOTED_LINES = 5
_LONG_POLLING_NS = SECOND // 10
"""A delay for busy waiting that may contribute to a timeout. It takes about a thousand polls in a row."""
_UNDERLINE = re.compile(r"^[ \t~^]+$", re.MULTILINE)
"""Matches a line of a traceback that points into the line above, and so means nothing once the lines are joined."""


class Node:
    """A replica that is a program. Set `on_line` before the first start."""

    def __init__(
        self, world: BaseWorld, hosting: Hosting, name: str, options: MaelstromOptions, log_path: Path | None
    ) -> None:
        self.name = name
        self.log = NodeLog(world, name, log_path)
        self.on_line: Callable[[Node, bytes], None] = lambda node, line: None
        """Handles a line of the program's standard output. It may raise `ProgramMistake`."""
        self.on_output: OutputObserver | None = None
        self.incarnation = 0
        """How many times the node was started."""
        self.is_initialized = False
        """Whether this incarnation has responded to `init`."""
        self.is_ready = False
        """Whether this incarnation has responded to `init` and the other setup requests."""
        self.handled = 0
        """How many messages the node has received."""
        self.last_line_ns = 0
        """The time at which the node last printed a line to its standard output."""
        self.was_stopped = False
        """Whether the node was ever killed or paused."""
        self.added_delay_ns = 0
        """The total time by which virtual time has delayed the node for busy waiting, except during its setup."""
        self.deaths: list[Death] = []
        self.partial_line = bytearray()
        """The program's output since its last newline."""
        self._world = world
        self._loop = world.loop
        self._hosting = hosting
        self._options = options
        self._directory = hosting.directory / name
        self.process: NodeProcess | None = None
        """The current incarnation, or None while the node is down."""
        self._is_paused = False
        self._is_input_closed = False
        self._is_advance_scheduled = False
        self._wake_ns: int | None = None
        """The time of the earliest scheduled call of `advance` for a timeout of the program."""
        self._asked_ns: int | None = None
        """The time of the first request, including `init`, since the node last printed a line."""
        self._last_polling_ns: int | None = None
        """The last time at which a thread's delay for busy waiting exceeded `_LONG_POLLING_NS`."""
        self._period_end_ns = 0
        self._lines_left = self._bytes_left = 0
        """How much more the node may print before `_period_end_ns`."""

    # ---- for faults

    @property
    def state(self) -> ReplicaState:
        self.notice_exit()
        if self.process is None:
            return "down"
        return "paused" if self._is_paused and self.process.is_paused else "up"

    def start(self) -> None:
        """Start the program. Raises `BadInput` or `RunFailed` if the operating system cannot execute it."""
        self.incarnation += 1
        self.is_initialized = False
        self.partial_line.clear()
        self._asked_ns = self._loop.now
        self.log.start_incarnation(self.incarnation)
        self._directory.mkdir(parents=True, exist_ok=True)
        launch = Launch(
            command=[self._options.bin, *self._options.args],
            directory=self._directory,
            environment=self._hosting.environment,
            seed=subseed(self._world.seed, "program", self.name, self.incarnation),
            on_stdout=self._on_stdout,
            on_stderr=self._on_stderr,
        )
        try:
            self.process = self._hosting.start(self.name, launch)
        except OSError as error:
            raise start_failure(self._options.bin, error) from error
        self.add_step("start", incarnation=self.incarnation)
        self._schedule_advance()

    def kill(self) -> None:
        if self.process is not None:
            self.was_stopped = True
            self.add_step("kill", incarnation=self.incarnation)
            self.stop()

    def stop(self) -> None:
        """End the program, without recording a fault."""
        process, self.process = self.process, None
        self.is_ready = self._is_paused = False
        self._wake_ns = None
        if process is not None:
            process.kill()

    def pause(self) -> None:
        if self.process is not None and not self._is_paused:
            self._is_paused = self.was_stopped = True
            self.process.pause()
            self.add_step("pause")

    def resume(self) -> None:
        if self.process is not None and self._is_paused:
            self._is_paused = False
            self._asked_ns = None
            self.process.resume()
            self.add_step("resume")
            self._schedule_advance()

    def set_clock(self, offset_seconds: float, rate: float) -> None:
        if self.process is not None:
            self.process.set_clock(self._loop.now, offset_seconds, rate)
            self._schedule_advance()

    def close_input(self) -> None:
        """Ask the program to exit. Its exit is then not a death."""
        if self.process is not None:
            self._is_input_closed = True
            self.process.close_input()
            self._schedule_advance()

    def wipe(self) -> WipeResult:
        """Kill the program, and empty its working directory."""
        self.kill()
        before = self._stored_bytes()
        shutil.rmtree(self._directory, ignore_errors=True)
        self.add_step("wipe")
        return WipeResult(before, self._stored_bytes())

    def _stored_bytes(self) -> int:
        total = 0
        for path in self._directory.rglob("*"):
            with suppress(OSError):
                total += path.lstat().st_size
        return total

    def notice_exit(self) -> None:
        """Record a death if the program has exited."""
        if self.process is None or (exit_code := self.process.exit_code) is None:
            return
        if self._is_input_closed:
            self.stop()
            return
        death = describe_death(self.name, exit_code, _UNDERLINE.sub("", self.log.tail), {}, _QUOTED_LINES)
        if exit_code == 0:
            death = Death(self.name, f"{death.reason} (a node must keep running until its stdin is closed)")
        self.deaths.append(death._replace(reason=mistakes.printable(death.reason)))
        self.add_step("die", incarnation=self.incarnation, why=self.deaths[-1].reason)
        self.stop()

    def add_step(self, step_kind: str, **more: object) -> None:
        """Add a step to the trace, if the run is traced."""
        self._world.add_step(step_kind, self.name, **more)

    # ---- input

    def receive(self, line: bytes) -> bool:
        """Append a line to the program's input. Returns False if it is lost, because the node is down, or is paused and has
        no room for it.
        """
        process = self.process
        if process is None:
            return False
        if process.buffered_bytes > MAX_UNREAD_BYTES // 2:
            if self._is_paused:
                return False
            if process.buffered_bytes > MAX_UNREAD_BYTES:
                raise mistakes.input_not_read(self.name, MAX_UNREAD_BYTES)
        process.send(line)
        self.handled += 1
        if not self._is_advance_scheduled:
            self._schedule_advance()
        return True

    def _schedule_advance(self) -> None:
        """Advance the program after the other events of this moment, so that simultaneous messages share one write."""
        self._is_advance_scheduled = True
        self._loop.call_later(0, self._advance)

    def _advance(self) -> None:
        self._is_advance_scheduled = False
        if self.process is None:
            return
        process = self.process
        earlier_delay_ns = self.process.added_delay_ns
        wake_ns = process.advance(self._loop.now)
        if self.is_ready:
            self.added_delay_ns += process.added_delay_ns - earlier_delay_ns
        if wake_ns is not None and self.process.busy_waiting_ns > _LONG_POLLING_NS:
            self._last_polling_ns = self._loop.now
            self._check_busy_waiting(self.process)
        if wake_ns is not None and (self._wake_ns is None or wake_ns < self._wake_ns):
            self._wake_ns = wake_ns
            self._loop.call_at(wake_ns, self._on_timeout, wake_ns)

    def _check_busy_waiting(self, process: NodeProcess) -> None:
        """Give up virtual time if its delays, rather than the program, may be why a request gets no response."""
        is_silent = self._asked_ns is not None and self._loop.now - self._asked_ns > SECOND
        if (is_silent or not self.is_ready) and process.busy_waiting_ns > SECOND:
            raise VirtualTimeUnavailable(
                f"{self.name} polled without sleeping for a second while a request was waiting"
            )

    def check_timed_out_request(self, sent_ns: int) -> None:
        """Give up virtual time if it has delayed this node for long since a request was sent that has now timed out."""
        if self._last_polling_ns is not None and self._last_polling_ns >= sent_ns:
            raise VirtualTimeUnavailable(f"a request timed out while {self.name} polled without sleeping")

    def _on_timeout(self, wake_ns: int) -> None:
        if wake_ns == self._wake_ns:
            self._wake_ns = None
            self._advance()

    # ---- output

    def _on_stderr(self, data: bytes) -> None:
        if self.on_output is not None:
            self.on_output(self._loop.now, self.name, "stderr", data)
        self.log.add(data)

    def _on_stdout(self, data: bytes) -> None:
        if self.on_output is not None:
            self.on_output(self._loop.now, self.name, "stdout", data)
        lines = data.split(b"\n")
        rest = lines.pop()
        if self.partial_line and lines:
            lines[0] = bytes(self.partial_line) + lines[0]
            self.partial_line.clear()
        if rest:
            self.partial_line += rest
            if len(self.partial_line) > MAX_LINE_BYTES:
                raise mistakes.line_too_long(self.name, bytes(self.partial_line), MAX_LINE_BYTES)
        if self._loop.now >= self._period_end_ns:
            self._period_end_ns = self._loop.now + FLOOD_SECONDS * SECOND
            self._lines_left = self._options.max_messages_per_second * FLOOD_SECONDS
            self._bytes_left = MAX_BYTES_PER_SECOND * FLOOD_SECONDS
        self._lines_left -= len(lines)
        self._bytes_left -= len(data)
        if lines and (self._lines_left < 0 or self._bytes_left < 0):
            raise self._flood(lines[-1])
        for line in lines:
            if line and not line.isspace():
                self.last_line_ns = self._loop.now
                self._asked_ns = None
                self.on_line(self, line)

    def allow_response(self) -> None:
        """Exempt one line from the limit on messages, because a client has asked for it."""
        self._lines_left += 1
        if self._asked_ns is None:
            self._asked_ns = self._loop.now

    def _flood(self, line: bytes) -> mistakes.ProgramMistake:
        limit = f"{self._options.max_messages_per_second:,} messages (`max_messages_per_second`)"
        if self._lines_left >= 0:
            limit = f"{MAX_BYTES_PER_SECOND // 2**20} MB"
        return mistakes.flood(self.name, line, limit, FLOOD_SECONDS)
