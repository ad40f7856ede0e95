"""Runs a client program without a shell: once for each request, or as a session that reads requests at a prompt.

This file imports only the standard library.
"""

from __future__ import annotations

import os
import re
import select
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Hashable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

MAX_LINE_BYTES = 4000
"""The limit on a request in a session. Terminals and line editors cut a longer line, or take its rest for another request."""
_MAX_OUTPUT_BYTES = 2**20
_CHUNK_BYTES = 2**16
_TAIL_BYTES = 2**12
"""The end of the output in which a prompt is looked for."""
_GREETING_SECONDS = 0.3
_ESCAPE_SEQUENCE = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|[ -/]*[0-~])")
_CONTROL_CHARACTER = re.compile(r"[\x00-\x08\x0b-\x1f\x7f]")

Start = Callable[..., "subprocess.Popen[bytes]"]
"""A function that starts a program in a new process group. It takes the standard streams as `subprocess.Popen` does."""


class Output(NamedTuple):
    exit_code: int
    stdout: str
    stderr: str


def visible_text(data: bytes | bytearray) -> str:
    """Return what a terminal would show: the text without colors, and without the lines that were overwritten."""
    lines = _ESCAPE_SEQUENCE.sub("", data.decode("utf-8", "replace")).split("\n")
    return "\n".join(_CONTROL_CHARACTER.sub("", line.rstrip("\r").rpartition("\r")[2]) for line in lines)


def _kill(process: subprocess.Popen[bytes]) -> None:
    """Kill a program with the processes that it has started."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def _timeout(output: bytes | bytearray) -> TimeoutError:
    last_line = visible_text(output).strip().rpartition("\n")[2]
    return TimeoutError(f"timed out after it had printed: {last_line}" if last_line else "timed out")


def _append(output: bytearray, chunk: bytes) -> None:
    output += chunk
    if len(output) > _MAX_OUTPUT_BYTES:
        raise RuntimeError(f"the command has printed more than {_MAX_OUTPUT_BYTES // 2**20} MiB")


def _ready(descriptors: dict[int, int], seconds: float) -> list[int]:
    """Wait for some of the events by descriptor. Unlike `select.select`, this works with any number of clients."""
    poll = select.poll()
    for descriptor, events in descriptors.items():
        poll.register(descriptor, events)
    return [descriptor for descriptor, _ in poll.poll(max(0.0, seconds) * 1000)]


def run_once(start: Start, data: bytes, deadline: float) -> Output:
    """Run a program with `data` as its standard input. Raises `TimeoutError` if it has not ended by the deadline."""
    with start(stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as process:
        try:
            stdout, stderr = _communicate(process, data, deadline)
            exit_code = process.wait(max(0.0, deadline - time.monotonic()))
        except subprocess.TimeoutExpired:
            raise _timeout(stdout + stderr) from None
        finally:
            _kill(process)
    return Output(exit_code if exit_code >= 0 else 128 - exit_code, visible_text(stdout), visible_text(stderr))


def _communicate(process: subprocess.Popen[bytes], data: bytes, deadline: float) -> list[bytes]:
    """Like `process.communicate`, but with a limit on the size of the output."""
    assert process.stdin and process.stdout and process.stderr
    output_by_pipe = {process.stdout.fileno(): bytearray(), process.stderr.fileno(): bytearray()}
    waiting = {**dict.fromkeys(output_by_pipe, select.POLLIN), process.stdin.fileno(): select.POLLOUT}
    while waiting:
        if time.monotonic() > deadline:
            raise _timeout(b"".join(output_by_pipe.values()))
        for pipe in _ready(waiting, deadline - time.monotonic()):
            if pipe not in output_by_pipe:
                try:
                    data = data[os.write(pipe, data[: select.PIPE_BUF]) :]
                except BrokenPipeError:
                    data = b""
                if not data:
                    del waiting[pipe]
                    process.stdin.close()
            elif chunk := os.read(pipe, _CHUNK_BYTES):
                _append(output_by_pipe[pipe], chunk)
            else:
                del waiting[pipe]
    return list(map(bytes, output_by_pipe.values()))


class TerminalSession:
    """A running program that reads one request per line. It has a terminal, because programs buffer output in a pipe.

    After an exception in `exchange`, the session must be closed, so that a late response cannot reach the next request.
    """

    def __init__(self, start: Start) -> None:
        self._terminal, program_end = os.openpty()
        try:
            import termios  # unavailable on Windows, which also loads descriptions
            import tty

            tty.setraw(program_end, termios.TCSANOW)  # no echo, which would contain the value of a write
            self._process = start(stdin=program_end, stdout=program_end, stderr=program_end)
        except BaseException:
            os.close(self._terminal)
            raise
        finally:
            os.close(program_end)
        self._output = bytearray()
        self._first_prompt = ""
        self.has_ended = False
        self.is_starting = True
        """Whether nothing has been typed yet."""
        self.started_at = time.monotonic()
        self.useful_at = self.started_at
        """When the program last returned a result."""
        self.role: object = None

    def close(self) -> None:
        _kill(self._process)
        os.close(self._terminal)

    def cpu_seconds(self) -> float:
        """Return the CPU time of the running processes. That of a killed script's children is otherwise not counted."""
        ticks = 0
        for path in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                fields = (path / "stat").read_bytes().rpartition(b")")[2].split()  # see proc_pid_stat(5)
                if int(fields[2]) == self._process.pid:
                    ticks += sum(map(int, fields[11:15]))
        return ticks / os.sysconf("SC_CLK_TCK")

    def _read(self, seconds: float) -> bool:
        """Wait for more output, and return whether there was any."""
        if self.has_ended or not _ready({self._terminal: select.POLLIN}, seconds):
            return False
        try:
            chunk = os.read(self._terminal, _CHUNK_BYTES)
        except OSError:  # Linux reports the end of a terminal as an error
            chunk = b""
        _append(self._output, chunk)
        self.has_ended = not chunk
        return bool(chunk)

    def _read_until(self, is_complete: Callable[[int], bool], deadline: float) -> None:
        """Read until `is_complete`. It gets the offset of the new output, and must not examine all earlier output again."""
        offset = 0
        while not is_complete(offset):
            offset = len(self._output)
            if self.has_ended:
                last_line = visible_text(self._output).strip().rpartition("\n")[2]
                raise ConnectionError(f"the command has ended: {last_line or 'no output'}")
            if time.monotonic() > deadline:
                raise _timeout(self._output)
            self._read(deadline - time.monotonic())

    def _ends_with(self, prompt: str) -> bool:
        return visible_text(self._output[-_TAIL_BYTES:]).endswith(prompt)

    def _lines_ended_after(self, offset: int) -> str:
        """Return the lines of the output whose end is at or after an offset."""
        end = self._output.rfind(b"\n", offset)
        return visible_text(self._output[self._output.rfind(b"\n", 0, offset) + 1 : end]) if end >= 0 else ""

    def greeting(self, deadline: float) -> str:
        """Return what the program prints at its start, until it has paused within a line or the deadline has passed."""
        while not self.has_ended and time.monotonic() < deadline:
            if not self._read(_GREETING_SECONDS) and visible_text(self._output).rpartition("\n")[2]:
                break
        return visible_text(self._output)

    def await_prompt(self, prompt: str, deadline: float) -> None:
        self._read_until(lambda _: self._ends_with(prompt), deadline)
        self._first_prompt = visible_text(self._output).rpartition("\n")[2] if prompt else ""

    def discard_output(self) -> None:
        """Discard what the program has printed since its last response, such as a log."""
        while self._read(0):
            pass
        self._output.clear()

    def exchange(
        self, line: str, prompt: str, has_content: Callable[[str], bool], quiet_seconds: float, deadline: float
    ) -> str:
        """Type a line, and return the output before the next prompt.

        Without a prompt, the response ends with `quiet_seconds` of silence after a line that `has_content`.
        """

        def without_echo(text: str) -> str:
            if not prompt:  # the greeting may still precede the echo
                return "\n".join(printed for printed in text.split("\n") if printed.strip() != line.strip())
            first, _, rest = text.partition("\n")
            before, has_line, after = first.rpartition(line.strip())
            is_echo = has_line and not after.strip() and (not before.strip() or before.endswith(prompt))
            return rest if is_echo else text  # an error message may also end with the request

        def is_complete(offset: int) -> bool:
            if not prompt:
                return has_content(without_echo(self._lines_ended_after(offset)))
            # A line editor redraws the prompt with each key, after a carriage return.
            return self._ends_with(prompt) and (b"\n" in self._output or b"\r" not in self._output)

        self.discard_output()
        self.is_starting = False
        os.write(self._terminal, f"{line}\n".encode())
        self._read_until(is_complete, deadline)
        while not prompt and time.monotonic() < deadline and self._read(quiet_seconds):
            pass
        return self._without_prompt(without_echo(visible_text(self._output)))

    def _without_prompt(self, text: str) -> str:
        """Remove the prompt from the end of a text. It may have a counter, or name another server after a redirect.

        A prompt that differs from the first in more than its numbers is taken to be the whole last line.
        """
        if text.endswith(self._first_prompt) and not self._first_prompt[:1].isdecimal():
            return text[: len(text) - len(self._first_prompt)]
        last_line = text.rpartition("\n")[2]
        with_any_numbers = r"\d+".join(map(re.escape, re.split(r"\d+", self._first_prompt)))
        prompt = re.search(f"{with_any_numbers}$", last_line[-_TAIL_BYTES:])
        return text[: len(text) - len(prompt[0] if prompt else last_line)]


class IdleSessions:
    """The sessions that owe no response, and that their clients have left behind. All threads share them."""

    def __init__(self) -> None:
        self._entries: list[tuple[Hashable, TerminalSession]] = []
        self._lock = threading.Lock()

    def add(self, key: Hashable, session: TerminalSession) -> None:
        with self._lock:
            self._entries.append((key, session))

    def take(self, key: Hashable) -> TerminalSession | None:
        with self._lock:
            indexes = [index for index, (other, _) in enumerate(self._entries) if other == key]
            return self._entries.pop(indexes[-1])[1] if indexes else None

    def close_useless(self, seconds: float) -> None:
        """Close the sessions without a result for this long. A program that has lost its connection may refuse forever."""
        with self._lock:
            useless = [entry for entry in self._entries if time.monotonic() - entry[1].useful_at >= seconds]
            self._entries = [entry for entry in self._entries if entry not in useless]
        for _, session in useless:
            session.close()
