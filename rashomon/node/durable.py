"""Writes files so that a kill or a power loss leaves either the old content or the new content, never a mixture."""

from __future__ import annotations

import os
from pathlib import Path


def write_all(descriptor: int, data: bytes | bytearray) -> None:
    """Write all of `data`, with several calls if necessary."""
    rest = memoryview(data)
    while rest:
        rest = rest[os.write(descriptor, rest) :]


def sync_data(descriptor: int) -> None:
    """Make a file's content durable, with `fdatasync` where it exists (macOS has only `fsync`).

    The function is looked up at each call, because `rashomon.node.synced` replaces it.
    """
    getattr(os, "fdatasync", os.fsync)(descriptor)


def sync_directory(directory: Path) -> None:
    """Sync a directory, so that the creation, renaming and removal of its files are durable."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def replace_file(path: Path, data: bytes) -> None:
    """Replace the file's content with `data`, durably and atomically."""
    new = path.with_name(path.name + ".new")
    descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    try:
        write_all(descriptor, data)
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
    new.replace(path)
    sync_directory(path.parent)


def remove_file(path: Path) -> None:
    """Remove the file durably, if it exists."""
    path.unlink(missing_ok=True)
    sync_directory(path.parent)
