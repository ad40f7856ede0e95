"""Records everything that the programs of a run print, and finds the first difference between two runs."""

from __future__ import annotations

import hashlib
import re
from itertools import zip_longest
from typing import NamedTuple

from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.programs.mistakes import printable

MAX_KEPT_BYTES = 64 * 2**20
"""The output that is kept for quoting. Any further output is compared by its hash alone."""
_BYTES_PER_WRITE = 200  # the memory that a `_Write` needs in addition to its data
_CONTEXT_BYTES = 50
_ADDRESS = re.compile(rb"0x[0-9a-fA-F]{6,}")
_WORD = re.compile(rb"\w+")

OUTSIDE_INPUT = (
    "the program uses something that virtual time does not control, such as a file outside its working directory, the "
    "network, or the CPU's random numbers"
)
_OUTSIDE_EVENT = (
    "the program's timing depends on something that virtual time does not control, such as another process, the network, "
    "or a file outside its working directory"
)


class Divergence(NamedTuple):
    """The first difference between two runs with the same seed."""

    difference: str
    likely_cause: str


class _Write(NamedTuple):
    loop_ns: int
    node: str
    stream: str
    data: bytes


class Transcript:
    """Every byte that the nodes wrote to standard output and standard error, with its virtual time."""

    def __init__(self, max_kept_bytes: int = MAX_KEPT_BYTES) -> None:
        self.has_stdout = False
        self._writes: list[_Write] = []
        self._bytes_left = max_kept_bytes
        self._hash_of_rest = hashlib.sha256()

    def add(self, loop_ns: int, node: str, stream: str, data: bytes) -> None:
        """Record one write. Pass this method to `simulate` as `on_output`."""
        self.has_stdout |= stream == "stdout"
        if self._bytes_left > 0:
            self._bytes_left -= len(data) + _BYTES_PER_WRITE
            self._writes.append(_Write(loop_ns, node, stream, data))
        else:
            self._hash_of_rest.update(f"{loop_ns} {node} {stream} {len(data)} ".encode() + data)

    def divergence_from(self, first: Transcript, setup_seconds: float) -> Divergence | None:
        """Compare this run with an earlier one. Times are given on the history's clock, which starts after the setup."""
        for old, new in zip_longest(first._writes, self._writes):
            if old != new:
                return _describe(old, new, setup_seconds)
        if first._hash_of_rest.digest() == self._hash_of_rest.digest():
            return None
        end = _when(self._writes[-1], setup_seconds)
        return Divergence(f"the output was still the same {end}, and differed later", OUTSIDE_INPUT)


def _describe(old: _Write | None, new: _Write | None, setup_seconds: float) -> Divergence:
    if old and new and (old.loop_ns, old.node, old.stream) == (new.loop_ns, new.node, new.stream):
        offset = next(index for index, (left, right) in enumerate(zip_longest(old.data, new.data)) if left != right)
        return Divergence(
            f"{_when(old, setup_seconds)}, {old.node} printed {_excerpt(old.data, offset)} to {old.stream} in the first "
            f"run, and {_excerpt(new.data, offset)} in the second",
            _cause_of_text(old.data, new.data),
        )
    earlier = min(filter(None, (old, new)), key=lambda write: write.loop_ns)
    return Divergence(
        f"{_when(earlier, setup_seconds)}, {earlier.node} printed {_excerpt(earlier.data, 0)} to {earlier.stream} only in "
        f"the {'first' if earlier is old else 'second'} run",
        _OUTSIDE_EVENT if old and new and old.data == new.data else OUTSIDE_INPUT,
    )


def _cause_of_text(old: bytes, new: bytes) -> str:
    if _ADDRESS.sub(b"", old) == _ADDRESS.sub(b"", new):
        return "the program prints a memory address"
    if len(old) == len(new) and sorted(_WORD.findall(old)) == sorted(_WORD.findall(new)):
        return "the program lists a hash table or a directory, whose order varies: sort the items"
    return OUTSIDE_INPUT


def _when(write: _Write, setup_seconds: float) -> str:
    seconds = write.loop_ns / SECOND - setup_seconds
    return "during the setup" if seconds < 0 else f"at {seconds:.6f} s"


def _excerpt(data: bytes, offset: int) -> str:
    """Quote the bytes around an offset."""
    start = max(0, offset - _CONTEXT_BYTES)
    end = max(offset, _CONTEXT_BYTES) + _CONTEXT_BYTES
    text = printable(data[start:end].decode("utf-8", "replace").removesuffix("\n"))
    before = "..." if start > 0 else ""
    after = "..." if end < len(data) else ""
    return f"`{before}{text}{after}`"
