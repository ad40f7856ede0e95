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
    size_at_replacement: int
    calls: Sequence[int]
    """The numbers of writes, of those that went to a standard stream, and of syncs."""
    changes: UnsyncedChanges | None


class EntryChange(NamedTuple):
    """A call that changes a directory entry, and has not been committed."""

    kind: str
    """`creation`, `rename`, `exchange` or `delete`."""
    root: str
    """A link to the replica's root directory."""
    paths: Sequence[str]
    """The paths by which the replica knows the entries. A rename has its source first."""
    moved_inode: int
    """For a rename or an exchange, the inode number of the source."""
    removed: str
    """A link to the file that is deleted or replaced, or an empty string."""
    changed_at: float
