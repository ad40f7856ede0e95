"""Writing files atomically, whole or not at all; and refusing folders whose files lead elsewhere."""

from __future__ import annotations

import errno
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TextIO

from rashomon.harness.errors import BadInput


@contextmanager
def atomic_file(path: Path) -> Iterator[TextIO]:
    """Open a text file (UTF-8) that takes the place of `path` when the block ends, or vanishes if the block raises."""
    # A new name each time: another command may be writing the same file, and a link of that name could lead anywhere.
    unfinished = path.parent / (f".{path.name}.{secrets.token_hex(4)}.unfinished")
    try:
        with unfinished.open("x", encoding="utf-8", errors="replace", newline="") as file:
            yield file
        unfinished.replace(path)
    except OSError as error:
        if error.filename is None and error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
            error.filename = str(path)  # a failed write does not name its file
        raise
    finally:
        unfinished.unlink(missing_ok=True)


LEAST_FREE_BYTES = 1_000_000
"""With less, a disk counts as full."""


def write_atomically(path: Path, text: str) -> Path:
    """Write the text, so that readers find the old file or the new one. Characters that UTF-8 can't hold become `?`."""
    with atomic_file(path) as file:
        file.write(text)
    return path


def refuse_links(folder: Path) -> None:
    """Raise `BadInput` if the folder of a run holds a link, a device or a pipe. No run writes any.

    Who sends a folder to others could else make them read, and send back, files of theirs.
    """
    for place, folders, files in os.walk(folder):
        for path in (Path(place, name) for name in (*folders, *files)):
            if path.is_symlink() or not (path.is_file() or path.is_dir()):
                raise BadInput(f"{path}: is a link, a device or a pipe, which no run writes: remove it first")
