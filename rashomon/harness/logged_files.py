"""What the undo log of the call server reports to the harness."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

DELETED = " (deleted)"
"""What /proc appends to the path by which a file was opened, once that path has been removed."""


class UnsyncedChanges(NamedTuple):
    """What is needed to roll a file back."""

    durable: str
    """The path of a file with the durable size, and with the durable content of the `saved` ranges."""
    saved: Sequence[Sequence[int]]
    written: Sequence[Sequence[int]]
    failed: Sequence[Sequence[int]]
    """The bytes whose sync has failed."""
    is_resized: bool


class LoggedFile(NamedTuple):
    """What the server knows of a file when its replica is down. Only the calls since the workload began are counted."""

    path: str
    """A link through which the file can be opened. Its target is the path by which the replica knows the file."""
    is_tracked: bool
    """Whether the file belonged to the replica's disk when it was first changed."""
    is_mapped: bool
    has_unseen_mapping: bool
    """Whether it was changed through a mapping that had been read-only."""
    is_direct: bool
    has_unsynced_rename: bool
    size_at_replacement: int
    writes: int
    output_writes: int
    syncs: int
    changes: UnsyncedChanges | None
