"""Runs a program in real time, as an ordinary child process with three pipes."""

from __future__ import annotations

import os
import secrets
import selectors
import signal
import subprocess
from contextlib import suppress
from functools import partial
from typing import IO

from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.process_ids import find_marked, is_stopped, kill
from rashomon.simulation.node_processes.process import Launch, NodeProcess, OnOutput

_READ_BYTES = 65_536  # the default capacity of a pipe on Linux
_LAST_READS = 16  # enough for the largest pipe that an ordinary user can request
_SIGNAL_SECONDS = 5.0
_MARK = "RASHOMON_NODE"


class RealTimeProcess(NodeProcess):
    """A program that runs freely, in a session and process group of its own.

    The process registers its pipes with `selector`. The `data` of each registration is a function without arguments, which
    the owner of the selector must call when the pipe is ready.

    Signals go to the process group, and so reach the children of a wrapper script. Descendants that have left the group are
    found by a variable in their environment, on systems that have /proc.
    """

    def __init__(self, launch: Launch, now_ns: int, selector: selectors.BaseSelector) -> None:
        token = secrets.token_hex(8)
        self._mark = f"{_MARK}={token}"
        self._child = subprocess.Popen(
            launch.command,
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            cwd=launch.directory,
            env={**launch.environment, _MARK: token},
            start_new_session=True,  # Ctrl-C must reach only the harness
        )
        assert self._child.stdin and self._child.stdout and self._child.stderr
        self.pid = self._child.pid
        self._selector = selector
        self._stdin = self._child.stdin
        self._unwritten = bytearray()
        self._waits_to_write = False
        self._is_killed = False
        self._outputs = {self._child.stderr: launch.on_stderr, self._child.stdout: launch.on_stdout}
        for pipe in (self._stdin, *self._outputs):
            os.set_blocking(pipe.fileno(), False)
        for pipe, on_output in self._outputs.items():
            selector.register(pipe, selectors.EVENT_READ, partial(self._read, pipe, on_output))

    def send(self, data: bytes) -> None:
        self._unwritten += data

    @property
    def buffered_bytes(self) -> int:
        return len(self._unwritten)

    def advance(self, now_ns: int) -> None:
        if self._unwritten and not self._waits_to_write:
            self._write()

    @property
    def exit_code(self) -> int | None:
        """See `NodeProcess.exit_code`. Once the program has exited, this also delivers the output that is left in its pipes."""
        exit_code = self._child.poll()
        if exit_code is not None:
            for pipe, on_output in self._outputs.items():
                for _ in range(_LAST_READS):
                    if not self._read(pipe, on_output):
                        break
        return exit_code

    @property
    def is_paused(self) -> bool:
        return is_stopped(self.pid)

    def pause(self) -> None:
        self._signal_all(signal.SIGSTOP)
        wait_until(lambda: self.is_paused or self._child.poll() is not None, _SIGNAL_SECONDS, poll_seconds=0.001)

    def resume(self) -> None:
        self._signal_all(signal.SIGCONT)

    def close_input(self) -> None:
        self._unwritten.clear()
        self._close(self._stdin)

    def kill(self) -> None:
        if not self._is_killed:
            self.kill_group()
            # A descendant may start another process before its own signal arrives, so search until nothing is left.
            wait_until(lambda: not sum(map(kill, find_marked(self._mark))), _SIGNAL_SECONDS, poll_seconds=0.001)

    def kill_group(self) -> None:
        """Like `kill`, but leave the slow search for descendants outside the process group to the caller."""
        if self._is_killed:
            return
        self._signal_group(signal.SIGKILL)
        self._is_killed = True
        with suppress(subprocess.TimeoutExpired):
            self._child.wait(_SIGNAL_SECONDS)
        for pipe in (self._stdin, *self._outputs):
            self._close(pipe)

    def _signal_group(self, number: signal.Signals) -> None:
        with suppress(ProcessLookupError, PermissionError):  # macOS reports a group of zombies as EPERM
            os.killpg(self.pid, number)

    def _signal_all(self, number: signal.Signals) -> None:
        if self._is_killed:
            return
        self._signal_group(number)
        for process in find_marked(self._mark):
            with suppress(ProcessLookupError, PermissionError):
                os.kill(process.pid, number)

    def _read(self, pipe: IO[bytes], on_output: OnOutput) -> bool:
        """Deliver the bytes that are waiting in a pipe, and return whether there were any."""
        if pipe.closed:
            return False
        try:
            data = os.read(pipe.fileno(), _READ_BYTES)
        except BlockingIOError:
            return False
        if data:
            on_output(data)
        else:
            self._close(pipe)
        return bool(data)

    def _write(self) -> None:
        if self._stdin.closed:
            self._unwritten.clear()
            return
        try:
            del self._unwritten[: os.write(self._stdin.fileno(), self._unwritten)]
        except BlockingIOError:
            pass
        except BrokenPipeError:  # the program has exited, or has closed its input
            self.close_input()
            return
        if self._unwritten and not self._waits_to_write:
            self._selector.register(self._stdin, selectors.EVENT_WRITE, self._write)
        elif self._waits_to_write and not self._unwritten:
            self._selector.unregister(self._stdin)
        self._waits_to_write = bool(self._unwritten)

    def _close(self, pipe: IO[bytes]) -> None:
        if not pipe.closed:
            with suppress(KeyError):
                self._selector.unregister(pipe)
            pipe.close()
        if pipe is self._stdin:
            self._waits_to_write = False
