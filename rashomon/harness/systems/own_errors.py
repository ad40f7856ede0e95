"""The errors that a replica can get from Rashomon, but not on its owner's machine. A run that logs one has no findings."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

_BLOCK_SIZE = 2**18


class OwnError(NamedTuple):
    pattern: re.Pattern[str]
    """Matches the ways in which runtimes print the error."""
    markers: tuple[str, ...]
    """Every match contains one of these. Searching a long log for them is many times faster than for the pattern."""
    explanation: str

    def search(self, text: str) -> re.Match[str] | None:
        return self.pattern.search(text) if any(marker in text for marker in self.markers) else None

    def describe(self, replica: str, match: re.Match[str]) -> str:
        return f'{replica} logged "{match[0]}", which may have caused what went wrong: {self.explanation}'


INTERRUPTED_CALL = OwnError(
    re.compile(r"[Ii]nterrupted system call|\bEINTR\b|\bInterruptedError\b"),
    ("nterrupted", "EINTR"),
    "with crash points, disk faults or power loss, a signal can fail a call on a file. Turn off the program's timer "
    "signals, or install their handlers with SA_RESTART",
)
"""A signal can fail an intercepted call until the call server has received it."""
PRIVATE_FILE_ERRORS = (
    OwnError(
        re.compile(r"[Rr]ead-only file system|\bEROFS\b"),
        ("ead-only file system", "EROFS"),
        "that path cannot be made private to the run, so it is read-only: use a path in a subdirectory of the project, of "
        "your home directory or of /tmp",
    ),
    OwnError(
        re.compile(r"[Cc]ross-device link|\bEXDEV\b"),
        ("ross-device link", "EXDEV"),
        "the private files allow no rename between top-level directories such as /tmp and /home, and without root none of an "
        "existing directory with files: set TMPDIR for the program, or keep its data in a new directory or in `data_paths`",
    ),
)
"""The limits of the overlays that make files private."""


def hint_for_private_files(output: str) -> str:
    """Return advice to append to the error message for a program that has failed with this output, or an empty string."""
    return next((f"; {error.explanation}" for error in PRIVATE_FILE_ERRORS if error.search(output)), "")


def describe_own_error(logs: Path, errors: Sequence[OwnError]) -> str | None:
    """Return why a run can have no findings, if a log in the directory `logs` has one of the errors."""
    for log in sorted(logs.glob("*.log")):
        with suppress(OSError), log.open(encoding="latin-1") as file:
            while block := file.read(_BLOCK_SIZE) + file.readline():
                for error in errors:
                    if match := error.search(block):
                        return error.describe(log.stem, match)
    return None
