"""The standard input, output and error of a program. All three are real pipes, so that the program can poll them."""

from __future__ import annotations

import os

from rashomon.simulation.node_processes.process import OnOutput
from rashomon.simulation.virtual_time.file_view import FileIdentity

_CHUNK_SIZE = 65536


class StandardPipes:
    """The harness's ends of the three pipes. No method blocks.

    The handler of write(2) passes output directly to the function in `receivers_by_file`, so the output pipes never fill up.
    They carry only the bytes of rarer calls, such as sendfile(2).
    """

    def __init__(self, on_stdout: OnOutput, on_stderr: OnOutput) -> None:
        self.pending_input = bytearray()
        self.receivers_by_file: dict[FileIdentity, OnOutput] = {}
        """The receiver of each output pipe, by the pipe's device and inode."""
        self.is_used = False
        """True once the program has made a call that can put bytes into the output pipes."""
        self._receivers_by_descriptor: dict[int, OnOutput] = {}
        stdin, self._input = os.pipe()
        os.set_blocking(self._input, False)
        self.program_ends = [stdin, self._open_output(on_stdout), self._open_output(on_stderr)]
        self._own_ends = [self._input, *self._receivers_by_descriptor]

    def _open_output(self, receiver: OnOutput) -> int:
        reading_end, writing_end = os.pipe()
        os.set_blocking(reading_end, False)
        status = os.fstat(reading_end)
        self.receivers_by_file[status.st_dev, status.st_ino] = self._receivers_by_descriptor[reading_end] = receiver
        return writing_end

    def flush_input(self) -> None:
        """Move as much pending input into the pipe as fits. The input is dropped if the program has closed the pipe."""
        if self._input not in self._own_ends:
            self.pending_input.clear()
            return
        try:
            del self.pending_input[: os.write(self._input, self.pending_input)]
        except BlockingIOError:
            pass
        except BrokenPipeError:
            self.pending_input.clear()

    def drain_if_used(self) -> None:
        """Deliver the bytes that are in the output pipes."""
        if not self.is_used:
            return
        for descriptor, receiver in self._receivers_by_descriptor.items():
            while self._own_ends and (data := _read_available(descriptor)):
                receiver(data)

    def close_input(self) -> None:
        """Let the program see the end of its input after the bytes that are in the pipe."""
        if self._input in self._own_ends:
            self._own_ends.remove(self._input)
            os.close(self._input)

    def close_program_ends(self) -> None:
        while self.program_ends:
            os.close(self.program_ends.pop())

    def close(self) -> None:
        self.close_program_ends()
        self.pending_input.clear()
        while self._own_ends:
            os.close(self._own_ends.pop())


def _read_available(descriptor: int) -> bytes:
    try:
        return os.read(descriptor, _CHUNK_SIZE)
    except BlockingIOError:
        return b""
