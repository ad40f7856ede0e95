"""The states in which a power loss can leave an unsynced append. Each was seen on Linux with default mount options.

             synced | appended, in pages
    written  sssssss aaa|aaaaaaaa|aaaaaaaa|aaa
    zeros    sssssss 000|                         the new size was stored, but the old last page was not
    torn     sssssss aaa|aaaaaaaa|                only the first pages were stored
    hole     sssssss aaa|00000000|aaaaaaaa|aaa    a page was not stored, although later pages were

The interceptor of a container imports this module, so it uses only the standard library.
"""

from __future__ import annotations

import random
from typing import Literal, NamedTuple

PAGE_BYTES = 4096
FileState = Literal["zeros", "torn", "hole"]
StateChoice = Literal["none", "any", FileState]
FILE_SYSTEMS_BY_STATE: dict[FileState, str] = {"zeros": "ext4", "torn": "ext4 and XFS", "hole": "ext4, XFS and btrfs"}
_WEIGHT_BY_STATE: dict[FileState | None, int] = {"zeros": 4, "torn": 4, "hole": 2, None: 1}
"""Only a hole needs an unusual order of writes. None stands for the loss of the whole append."""


class PartialFile(NamedTuple):
    """What a power loss left of an append. The bytes from `start` up to `end` are zeros, or are cut off if it is torn."""

    state: FileState
    start: int
    end: int
    is_replacement: bool = False
    """Whether the missing bytes were written before the file was renamed over another one."""

    def describe_file_systems(self) -> str:
        """Return a sentence that says where this state can occur."""
        if not self.is_replacement:
            return f"This state was seen on {FILE_SYSTEMS_BY_STATE[self.state]}."
        return (
            "The file had replaced another one by a rename, without a sync. POSIX allows this state, but ext4 prevents it "
            "unless it is mounted with `noauto_da_alloc`."
        )

    def describe(self, name: str) -> str:
        """Return a phrase such as `log with a 20-byte tail of zeros at offset 100`."""
        count = self.end - self.start
        if self.state == "torn":
            return f"{name} cut off in an append, after {self.start:,} of {self.end:,} bytes"
        if self.state == "zeros":
            return f"{name} with a {count:,}-byte tail of zeros at offset {self.start:,}"
        return f"{name} with a {count:,}-byte hole of zeros at offset {self.start:,}"


class PartialWrites(NamedTuple):
    """The option `partial_writes` of a power loss, with the seed of its choices."""

    states: StateChoice = "none"
    seed: str = ""
    synced_names: tuple[str, ...] = ()
    """A file whose name matches one of these patterns is spared."""

    def choose(self, name: str, synced_size: int, written_size: int) -> PartialFile | None:
        """Choose the state of a file that has grown since its last sync. None means that the whole append is lost."""
        rng = random.Random(f"{self.seed} {name}")
        next_page = (synced_size // PAGE_BYTES + 1) * PAGE_BYTES
        possible: dict[FileState | None, PartialFile | None] = {None: None}
        if synced_size % PAGE_BYTES and synced_size < written_size:
            possible["zeros"] = PartialFile("zeros", synced_size, min(next_page, written_size))
        if next_page < written_size:
            boundary = rng.randrange(next_page, written_size, PAGE_BYTES)
            possible["torn"] = PartialFile("torn", boundary, written_size)
            possible["hole"] = PartialFile("hole", max(synced_size, boundary - PAGE_BYTES), boundary)
        if self.states == "any":
            return rng.choices([*possible.values()], [_WEIGHT_BY_STATE[state] for state in possible])[0]
        return None if self.states == "none" else possible.get(self.states)


NO_PARTIAL_WRITES = PartialWrites()
