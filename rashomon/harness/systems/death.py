"""Why a replica ended that no fault had killed.

an exception, an assertion, a segmentation fault          a crash: a bug of the system under test
a signal from outside, a full disk, too little memory     proves nothing: `Death.doubt` says why
"""

from __future__ import annotations

import errno
import os
import re
import signal
from collections.abc import Mapping
from typing import NamedTuple

COLOUR = re.compile(r"\x1b\[[\d;]*m")
_OWN_SIGNALS = {
    signal.SIGABRT,
    signal.SIGBUS,
    signal.SIGFPE,
    signal.SIGILL,
    signal.SIGSEGV,
    signal.SIGSYS,
    signal.SIGTRAP,
}
"""With these the system ends a program because of what the program itself did."""
_SHORTAGE_CODES = (errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EADDRINUSE)
_SHORTAGES = [
    *map(os.strerror, _SHORTAGE_CODES),
    "MemoryError",
    "bad_alloc",
    "memory allocation of",
    "failed to create new OS thread",
    "cannot fork",
    "OutOfMemory",
    "out of memory",
    "can't start new thread",
]
_SHORTAGE = re.compile("|".join(re.escape(words) for words in _SHORTAGES), re.IGNORECASE)
_SHORTAGE_CHARACTERS = 4096
"""At the end of a log: an earlier shortage is not why a replica ended."""
_ERROR = re.compile(
    r"^(?=\S).*?(error|exception|panic\w*|fatal|caused by)\b(.*:\s*\S|$)|^exception in thread", re.IGNORECASE
)
"""A line that names an error. The lines of a stack trace are indented."""

_TROUBLE = re.compile(
    r"\b(error|exception|panic|fatal|abort(ed|ing)?|fail(ed|ure)?|cannot|can't|could ?n[o']t|unable|denied|refused|invalid|"
    r"illegal|unknown|unrecogni[sz]ed|unexpected|no such|not found|missing|already in use)\b",
    re.IGNORECASE,
)
"""Words of a line that may name an error, if no line does it as plainly as `_ERROR` wants it."""
_MINOR = re.compile(r"\b(debug|info|note|notice|warn(ing)?)\b", re.IGNORECASE)
_LEVEL_CHARACTERS = 80
"""At the beginning of a line: there it says how weighty it is."""


class Death(NamedTuple):
    """The end of a replica that no fault had killed."""

    replica: str
    reason: str
    """`exit code 5; its last words: ...`"""
    doubt: str | None = None
    """Why this may be no bug of the system, in words; None if it crashed."""
    by_fault: bool = False
    """Whether a fault of the run made it end, such as a full disk."""

    @property
    def sentence(self) -> str:
        what = "died on its own" if self.doubt or self.by_fault else "crashed"
        return f"{self.replica} {what}: {self.reason}"


def describe_death(replica: str, exit_code: int | None, log: str, harmless: Mapping[int, str], lines: int = 1) -> Death:
    """Judge the end of a process. `exit_code` is negative for a signal, as in `subprocess`, or 128 more, as in shells.

    `log` is the end of the replica's log, of which so many `lines` are quoted, and `harmless` are the system's exit codes that
    are no crash, with their meaning.
    """
    last_words = f"; its last words: {last_words_of(log, lines)}" if log.strip() else ""
    if exit_code is None:
        return Death(replica, f"it never started{last_words}", "it never started")
    number = _signal_number(exit_code)
    if number is not None and number not in _OWN_SIGNALS:
        outside = f"{number.name} came from outside, or the machine ran out of memory"
        return Death(replica, f"ended by {number.name}", outside)
    doubt: str | None
    if shortage := _SHORTAGE.search(log[-_SHORTAGE_CHARACTERS:]):
        doubt = f"the machine ran short of something: {shortage.group()}"
    elif number is signal.SIGBUS:
        doubt = "SIGBUS also ends a program that writes to a mapped file when the disk is full"
    elif exit_code == 0:
        doubt = "it ended in good order, as after a signal from outside"
    else:
        doubt = harmless.get(exit_code)
    end = f"exit code {exit_code}" if number is None else f"ended by {number.name}"
    return Death(replica, end + last_words, doubt)


def last_line(log: str) -> str:
    """Return the last line that isn't blank, without its colours; empty if there is none."""
    return last_lines(log, 1)


def last_lines(log: str, count: int) -> str:
    """Return the last `count` lines that aren't blank, with ` / ` between them and without colours; empty if there are none."""
    return " / ".join([line.strip() for line in COLOUR.sub("", log).splitlines() if line.strip()][-count:])


def last_words_of(log: str, count: int) -> str:
    """Return the last lines, and before them the last one that names an error: Node, Java and Go write long traces after it."""
    lines = [line for line in COLOUR.sub("", log).splitlines() if line.strip()]
    errors = [line.strip() for line in lines if _ERROR.search(line)]
    if not errors or any(_ERROR.search(line) for line in lines[-count:]):
        return last_lines(log, count)
    return f"{errors[-1]:.300} / ... / {last_lines(log, count)}"


def first_error_of(log: str) -> str:
    """Return the first line that names an error; empty if there is none.

    What follows it is often its consequence, or advice: "Please check all of the above before submitting a bug report".
    """
    lines = [line for line in COLOUR.sub("", log).splitlines() if line.strip()]
    for pattern in (_ERROR, _TROUBLE):
        for line, following in zip(lines, [*lines[1:], ""], strict=False):
            if pattern.search(line) and not _MINOR.search(line[:_LEVEL_CHARACTERS]):
                whole = f"{line.strip()} {following.strip()}" if line.rstrip().endswith(":") else line.strip()
                return f"{whole.strip():.300}"
    return ""


def _signal_number(exit_code: int) -> signal.Signals | None:
    """Return the signal that ended a process, or None."""
    try:
        return signal.Signals(-exit_code if exit_code < 0 else exit_code - 128)
    except ValueError:
        return None
