"""The log of a node: its standard error, with the time at the start of each line."""

from __future__ import annotations

import io
import logging
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.world import BaseWorld

_live_log = logging.getLogger("rashomon.programs.stderr")

MAX_LOG_BYTES = 16 * 2**20
"""The size of the beginning of a log that is kept. Of the rest, only the last `TAIL_BYTES` are kept."""
TAIL_BYTES = 256 * 2**10


class NodeLog:
    """Writes a node's log to `path` as it arrives, or keeps it in memory if `path` is None."""

    def __init__(self, world: BaseWorld, node: str, path: Path | None) -> None:
        self._world = world
        self._node = node
        self._file: BinaryIO = io.BytesIO() if path is None else path.open("wb")
        self._is_live = _live_log.isEnabledFor(logging.DEBUG)
        self._early: list[tuple[int, bytes]] | None = []
        """The output from before the run began. Its times on the history's clock are not known yet."""
        self._accepted_bytes = 0
        self._omitted_bytes = 0
        self._tail = bytearray()
        self._is_at_line_start = True
        self._final_lines: list[str] = []

    def add(self, data: bytes) -> None:
        """Append the next bytes of the node's standard error."""
        self._tail += data
        if len(self._tail) > 2 * TAIL_BYTES:
            del self._tail[:-TAIL_BYTES]
        if self._is_live:
            for line in data.decode("utf-8", "replace").splitlines():
                _live_log.debug("%s: %s", self._node, line)
        if self._accepted_bytes >= MAX_LOG_BYTES:
            self._omitted_bytes += len(data)
        elif self._early is not None:
            self._accepted_bytes += len(data) + 10 * (data.count(b"\n") + 1)  # with the times
            self._early.append((self._world.loop.now, data))
        else:
            self._accepted_bytes += self._write(self._world.loop.now, data)

    def start_incarnation(self, incarnation: int) -> None:
        if incarnation > 1 and not self._omitted_bytes:
            line_break = b"" if self._is_at_line_start else b"\n"
            self.add(line_break + b"starting (incarnation %d)\n" % incarnation)
            self._tail.clear()

    @property
    def tail(self) -> str:
        """The end of the log, without times."""
        return self._tail[-TAIL_BYTES:].decode("utf-8", "replace")

    def flush(self) -> None:
        """Write everything that has arrived. The first call must come after the setup has ended or failed."""
        early = self._early or []
        self._early = None
        for now_ns, data in early:
            self._write(now_ns, data)
        with suppress(OSError):
            self._file.flush()

    def close(self) -> None:
        self.flush()
        if self._omitted_bytes:
            kept = bytes(self._tail[-min(self._omitted_bytes, TAIL_BYTES) :])
            notice = f"\n[{self._omitted_bytes - len(kept):,} bytes are omitted here, because the log is too long]\n"
            self._write(self._world.loop.now, notice.encode() + kept)
        if isinstance(self._file, io.BytesIO):
            self._final_lines = self._file.getvalue().decode("utf-8", "replace").splitlines()
        with suppress(OSError):
            self._file.close()

    def lines(self) -> Iterable[str]:
        """Return the lines of a closed log that was kept in memory."""
        return self._final_lines

    def _write(self, now_ns: int, data: bytes) -> int:
        """Write bytes with the time before each line, and return the number of bytes written."""
        time = b"%.6f " % ((now_ns - self._world.began_ns) / SECOND)
        text = data[:-1].replace(b"\n", b"\n" + time) + data[-1:]
        if self._is_at_line_start:
            text = time + text
        self._is_at_line_start = data.endswith(b"\n")
        try:
            self._file.write(text)
        except OSError:  # the disk is full, which the history reports
            return MAX_LOG_BYTES
        return len(text)
