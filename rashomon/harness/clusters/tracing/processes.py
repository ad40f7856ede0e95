"""The model of a thread: its descriptors, working directory and memory mappings, which it may share with other threads."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import NamedTuple

from rashomon.harness.clusters.tracing.files import File
from rashomon.harness.clusters.tracing.names import Directory


@dataclass(eq=False)
class OpenFile:
    """An open file description, as open(2) calls it. `dup` and `fork` share it, with its offset and its flags."""

    file: File
    is_synchronous: bool
    """Whether the file was opened with `O_SYNC` or `O_DSYNC`. On Linux, `fcntl` cannot change these flags."""
    appends: bool
    checked_at: int
    """The position in the trace of the `open`, or of the last sync through this description. Linux reports a failed
    sync once to each description that was open at the time.
    """
    offset: int = 0
    verified: tuple[str, int] = ("", 0)
    """The path shown by strace, and the `DirectoryTree.version`, at the last check that this path leads to `file`. The
    check is repeated when either value changes.
    """


class Slot(NamedTuple):
    """An entry of a descriptor table."""

    open_file: OpenFile
    close_on_exec: bool


class Mapping(NamedTuple):
    """A shared mapping of a file, from address `start` to `end`."""

    start: int
    end: int
    file: File
    offset: int


@dataclass
class WorkingDirectory:
    directory: Directory | None = None
    """The working directory, or None while it is unknown."""


@dataclass
class FileMappings:
    """The shared file mappings of a process.

    `munmap` is not traced, so an unmapped range stays in the model until a new mapping replaces it. This is harmless,
    because no system call on that range can succeed in the meantime.
    """

    is_known: bool = False
    mappings: list[Mapping] = field(default_factory=list)

    def within(self, start: int, end: int) -> list[Mapping]:
        """Return the parts of the mappings that lie in a range of addresses."""
        return [
            Mapping(low, high, mapping.file, mapping.offset + low - mapping.start)
            for mapping in self.mappings
            if (low := max(start, mapping.start)) < (high := min(end, mapping.end))
        ]

    def unmap(self, start: int, end: int) -> None:
        if any(mapping.start < end and start < mapping.end for mapping in self.mappings):
            self.mappings = self.within(0, start) + self.within(end, 2**64)


@dataclass
class Thread:
    descriptors: dict[int, Slot] = field(default_factory=dict)
    """The thread's descriptor table. It contains only the descriptors of modeled files."""
    cwd: WorkingDirectory = field(default_factory=WorkingDirectory)
    memory: FileMappings = field(default_factory=FileMappings)

    def clone(self, flags: bytes) -> Thread:
        """Return a new thread or process. It shares the state that the clone(2) flags select, and gets a copy of the rest."""
        return Thread(
            self.descriptors if b"CLONE_FILES" in flags else dict(self.descriptors),
            self.cwd if b"CLONE_FS" in flags else replace(self.cwd),
            self.memory if b"CLONE_VM" in flags else replace(self.memory, mappings=list(self.memory.mappings)),
        )

    def unshare(self, flags: bytes) -> None:
        if b"CLONE_FILES" in flags:
            self.descriptors = dict(self.descriptors)
        if any(flag in flags for flag in (b"CLONE_FS", b"CLONE_NEWNS", b"CLONE_NEWUSER")):
            self.cwd = replace(self.cwd)

    def execute(self) -> None:
        self.descriptors = {number: slot for number, slot in self.descriptors.items() if not slot.close_on_exec}
        self.memory = FileMappings(is_known=True)

    def open_file(self, number: int) -> OpenFile | None:
        slot = self.descriptors.get(number)
        return None if slot is None else slot.open_file

    def assign(self, number: int, open_file: OpenFile | None, close_on_exec: bool = False) -> None:
        """Make descriptor `number` refer to `open_file`. None means that it is closed or refers to something that is
        not modeled.
        """
        if open_file is None:
            self.descriptors.pop(number, None)
        else:
            self.descriptors[number] = Slot(open_file, close_on_exec)
