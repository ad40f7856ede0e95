"""The interface between the simulator and a program that runs as one of its nodes.

The simulator writes to the program's standard input and receives its standard output and standard error. It does not know
which clock the program sees. In real time, the program runs freely, and the simulator's event loop keeps pace with the
machine's clock. In virtual time, the program runs only during `NodeProcess.advance`, and time passes only between such calls.

All times are nanoseconds on the simulator's event loop. No method blocks on a pipe, whatever the program does.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

OnOutput = Callable[[bytes], None]
"""Receives the next bytes that a program wrote. They can end in the middle of a line.

The function may raise an exception to stop a program that writes too much. The exception propagates out of the call that
delivered the bytes, and the caller then kills the process.
"""

Variables = Mapping[str, str]
"""The environment variables of a program."""


@dataclass(frozen=True, kw_only=True)
class Launch:
    """Everything that is needed to start one incarnation of a node."""

    command: Sequence[str]
    directory: Path
    """The working directory. It belongs to this node, and survives a kill."""
    environment: Variables
    """The complete environment of the program."""
    seed: int
    """In virtual time, determines the program's random bytes and the order of its threads. Differs for each incarnation."""
    on_stdout: OnOutput
    on_stderr: OnOutput


class VirtualTimeUnavailable(Exception):
    """The program cannot run, or cannot continue, in virtual time. This is never a finding about the program.

    The message is one sentence that gives the reason, such as a thread that spins without making a system call.
    """


class NodeProcess(ABC):
    """One incarnation of a node: a running program, with all its threads and child processes.

    The constructor of a subclass takes `(launch: Launch, now_ns: int)`, and raises `OSError` if the program cannot be started.
    """

    @abstractmethod
    def send(self, data: bytes) -> None:
        """Append bytes to the program's standard input. Bytes that do not fit into the pipe are buffered."""

    @property
    @abstractmethod
    def buffered_bytes(self) -> int:
        """The number of bytes that were sent and do not fit into the pipe yet, because the program has not read its input."""

    @abstractmethod
    def advance(self, now_ns: int) -> int | None:
        """Let the program catch up with the time `now_ns`, and deliver its output to the functions in `Launch`.

        In virtual time, this runs the program until all its threads wait, and returns the time of its next timeout, which is
        later than `now_ns`. The caller must call this method again at that time, and after each `send` and `resume`. The result
        is None if the program waits only for input, is paused, or has exited. It is always None in real time.

        Raises `VirtualTimeUnavailable`.
        """

    @property
    @abstractmethod
    def exit_code(self) -> int | None:
        """The exit code of the program, the negated number of the signal that ended it, or None while it runs."""

    @abstractmethod
    def pause(self) -> None:
        """Stop all threads and child processes. The program's clocks keep running."""

    @abstractmethod
    def resume(self) -> None:
        """Continue after `pause`."""

    @abstractmethod
    def kill(self) -> None:
        """End the program and all its child processes, wait for them, and release all resources. Can be called repeatedly."""

    @property
    def is_paused(self) -> bool:
        """Whether `pause` has taken effect. Only meaningful between `pause` and `resume`."""
        return True

    @property
    def busy_waiting_ns(self) -> int:
        """The longest time by which virtual time has delayed a thread since that thread last blocked or slept.

        Such a thread seems to be polling. It may also be doing work that would long be finished in real time.
        """
        return 0

    @property
    def added_delay_ns(self) -> int:
        """The sum of all delays that virtual time has imposed on threads that did not block or sleep."""
        return 0

    def close_input(self) -> None:  # noqa: B027
        """Close the program's standard input, so that it exits and prints any output that it has not flushed."""

    def set_clock(self, now_ns: int, offset_seconds: float, rate: float) -> None:
        """Shift the program's wall clock by `offset_seconds` from the true time, and let all its clocks run at `rate` times the
        true speed from now on. Its monotonic clock never goes back. Requires virtual time.
        """
        raise NotImplementedError

    def wall_clock_ns(self, now_ns: int) -> int:
        """Return the program's wall clock, in nanoseconds since the time 0 of the event loop. Requires virtual time."""
        raise NotImplementedError
