"""Classifies the exit of a replica that was not killed by a fault.

An exception, a failed assertion or a segmentation fault is a crash, which is a bug in the system under test. An
external signal, a full disk or a lack of memory proves nothing about the system. In these cases, `Death.doubt` gives
the reason.
"""

from __future__ import annotations

import errno
import os
import re
import signal
from collections.abc import Mapping
from typing import NamedTuple

from rashomon.common.text import LAST_OUTPUT, shorten

ANSI_COLOR = re.compile(r"\x1b\[[\d;]*m")
_CRASH_SIGNALS = {
    signal.SIGABRT,
    signal.SIGBUS,
    signal.SIGFPE,
    signal.SIGILL,
    signal.SIGSEGV,
    signal.SIGSYS,
    signal.SIGTRAP,
}
"""Signals that terminate a program because of an error in the program itself."""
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
_SHORTAGE = re.compile("|".join(map(re.escape, _SHORTAGES)), re.IGNORECASE)
_SHORTAGE_CHARACTERS = 4096
"""The number of characters at the end of a log that are searched for resource errors, such as a full disk. An earlier
error is assumed not to have caused the exit.
"""
_ERROR = re.compile(
    r"^(?=\S).*?(error|exception|panic\w*|fatal|caused by)\b(.*:\s*\S|$)|^exception in thread", re.IGNORECASE
)
"""Matches a log line that reports an error. Indented lines are excluded, because they belong to stack traces."""
_FRAME = re.compile(r"^(?:(?:goroutine .*\n)?(\S.*\n\t.+\.(?:go|s):\d+).*|[ \t]+(at \S.*))$", re.MULTILINE)
"""Matches a frame of a stack trace that starts with the innermost call: two lines in Go, or one in Java and Node.js."""
_RUNTIME_FRAME = re.compile(r"(internal/)?runtime[./]|panic\(|at (java\.base/|.*\bnode:internal/)")
_FINAL_ERROR = re.compile(
    r"^(panic: |fatal error: |thread 'main' .*panicked|terminate called|F\d{4} \d)|Assertion `.*' failed"
)
"""Matches the error with which Go, Rust, C or C++ ends a process. Other threads can still log errors afterwards."""
_FINAL_TRACE = re.compile(
    r"""
    ^(?: Exception[ ]in[ ]thread[ ]"main".*
       | .*\b(?:ERROR|FATAL|SEVERE)\b.*\b(?i:exit|abort|terminat|halt|shut).* \n\S.*
    )
    \n[ \t]+at[ ].* (?:\n(?:[ \t]|Caused[ ]by:).*)*
    """,
    re.MULTILINE | re.VERBOSE,
)
"""Matches the stack trace with which a Java program announces its exit."""
_MAX_LINES_OF_EXIT = 40
"""If more lines follow such a trace, only a part of the program has shut down."""
_SURVIVED_TRACE = re.compile(
    r"""
    ^(?: Exception[ ](?:in[ ]thread|ignored|occurred).* \nTraceback.* (?:\n[ \t].*)+ \n.* (?:\n-+$)?  # Python
       | (?: Exception[ ]in[ ]thread[ ]"(?!main").* | .*\b(?:WARN|WARNING|INFO|DEBUG)\b.* \n[\w.$]+(?::.*)? )  # Java
         \n[ \t]+at[ ].* (?:\n(?:[ \t]|Caused[ ]by:).*)*
    )
    """,
    re.MULTILINE | re.VERBOSE,
)
"""Matches a stack trace that does not end a process by itself: that of a background thread, or of a warning."""
_CONTINUED_ERROR = re.compile(r"^(thread '.*panicked at .*:|terminate called .*|Caused by:)\n[ \t]*", re.MULTILINE)
"""Matches an error of Rust or C++ whose message is on the next line."""
_QUOTED_FRAMES = 3
_MAX_CONTEXT_SECONDS = 3
_MAX_QUOTED_CHARACTERS = 300

_POSSIBLE_ERROR = re.compile(
    r"\b(error|exception|panic|fatal|abort(ed|ing)?|fail(ed|ure)?|cannot|can't|could ?n[o']t|unable|denied|refused|invalid|"
    r"illegal|unknown|unrecogni[sz]ed|unexpected|no such|not found|missing|already in use)\b",
    re.IGNORECASE,
)
"""Matches words that suggest an error. This pattern is the fallback if no log line matches `_ERROR`."""
_LOW_SEVERITY = re.compile(r"\b(debug|info|note|notice|warn(ing)?)\b", re.IGNORECASE)
_LEVEL_CHARACTERS = 80
"""The log level is expected within this many characters of the start of a line."""
_VALUES = re.compile(r"""'[^']*'|"[^"]*"|\{.*""")
_SIGNATURE_WORDS = 6


class Death(NamedTuple):
    """The unexpected exit of a replica, that is, an exit that the harness did not cause by killing the replica."""

    replica: str
    reason: str
    """The exit status and the end of the replica's log, for example `exit code 5; last output: ...`."""
    doubt: str | None = None
    """A reason why the exit may not be a bug in the system under test, or None if the replica crashed."""
    by_fault: bool = False
    """Whether an injected fault, such as a full disk, caused the exit."""
    circumstance: str = "unexpectedly"
    """A phrase that follows `exited`, such as `during a disk fault`."""
    service: str = ""
    """The Compose service of which the replica is an instance, if its name does not show that."""
    exit_code: int | None = None

    @property
    def sentence(self) -> str:
        event = f"exited {self.circumstance}" if self.doubt or self.by_fault else "crashed"
        name = f"{self.replica} ({self.service})" if self.service else self.replica
        return f"{name} {event}: {self.reason}"


def describe_death(replica: str, exit_code: int | None, log: str, harmless: Mapping[int, str], lines: int = 1) -> Death:
    """Decide whether a replica's exit was a crash, and describe it.

    For a signal, `exit_code` is either the negated signal number (as in `subprocess`) or 128 plus that number (as in
    shells). `log` is the end of the replica's log, and the last `lines` lines of it are quoted. `harmless` maps the
    exit codes that do not indicate a crash to their meaning.
    """
    last_output = f"{LAST_OUTPUT}{last_output_of(log, lines)}" if log.strip() else ""
    if exit_code is None:
        return Death(replica, f"it never started{last_output}", "it never started")
    number = _signal_number(exit_code)
    if number is not None and number not in _CRASH_SIGNALS:
        outside = f"{number.name} came from another process, or the machine ran out of memory"
        return Death(replica, f"ended by {number.name}", outside)
    doubt: str | None
    if shortage := _SHORTAGE.search(log[-_SHORTAGE_CHARACTERS:]):
        doubt = f"the machine ran out of a resource: {shortage.group()}"
    elif number is signal.SIGBUS:
        doubt = "a full disk can cause SIGBUS in a program that writes to a memory-mapped file"
    elif exit_code == 0:
        doubt = "it exited normally, possibly after a signal from another process"
    else:
        doubt = harmless.get(exit_code)
    end = f"exit code {exit_code}" if number is None else f"ended by {number.name}"
    return Death(replica, end + last_output, doubt, exit_code=exit_code)


def last_line(log: str) -> str:
    """Return the last non-blank line of a log without color codes, or an empty string if there is no such line."""
    return last_lines(log, 1)


def last_lines(log: str, count: int) -> str:
    """Return the last `count` non-blank lines of a log, joined by ` / ` and without color codes."""
    return " / ".join(map(str.strip, _nonblank_lines(log)[-count:]))


def _nonblank_lines(log: str) -> list[str]:
    return list(filter(str.strip, ANSI_COLOR.sub("", log).splitlines()))


def last_output_of(log: str, count: int) -> str:
    """Return the last `count` lines of a log, preceded by the error that ended the process if that came earlier.

    Node.js, Java and Go print long stack traces after the error message, so the last lines alone often omit the cause.
    Of such a trace, only the first frames outside the language's runtime are kept.
    """
    lines = _without_other_traces(log).splitlines()
    errors = [number for number, line in enumerate(lines) if _ERROR.search(line)]
    final = [number for number, line in enumerate(lines) if _FINAL_ERROR.search(line)]
    if not (errors or final):
        return last_lines(log, count)
    error, *following = lines[(final or errors)[-1] :]
    rest = "\n".join(following)
    if len(following) < count and not _FRAME.search(rest):
        recent = [line for line in lines[-count:] if not _seconds(error) - _seconds(line) > _MAX_CONTEXT_SECONDS]
        return last_lines("\n".join(recent), count)
    frames = [" ".join("".join(match).split()) for match in _FRAME.findall(rest)]
    frames = [frame for frame in frames if not _RUNTIME_FRAME.match(frame)]
    first = [shorten(line, _MAX_QUOTED_CHARACTERS) for line in (error.strip(), *frames[:_QUOTED_FRAMES])]
    return " / ".join(filter(None, [*first, "...", last_lines(_FRAME.sub("", rest), count)]))


def _seconds(line: str) -> float:
    """Return the time of day at the beginning of a log line, or NaN."""
    time = re.search(r"(?<![\d:])(\d\d):(\d\d):(\d\d)", line[:_LEVEL_CHARACTERS])
    return int(time[1]) * 3600 + int(time[2]) * 60 + int(time[3]) if time else float("nan")


def _without_other_traces(log: str) -> str:
    """Return a log without blank lines, and without the stack traces that would hide the error that ended its process."""
    text = "\n".join(_nonblank_lines(log))
    text = _CONTINUED_ERROR.sub(r"\1 ", text)
    for final in list(_FINAL_TRACE.finditer(text))[-1:]:
        if len(re.findall(r"\n\S", text[final.end() :])) <= _MAX_LINES_OF_EXIT:
            return text[: final.end()]
    rest = [line for line in _SURVIVED_TRACE.sub("", text).splitlines() if line]
    ends_with_error = rest and (_ERROR.search(rest[-1]) or _POSSIBLE_ERROR.search(rest[-1]) or rest[-1][0].isspace())
    return "\n".join(rest) if ends_with_error else text


class QuotedError(NamedTuple):
    line: str
    callers: list[str]
    """The functions in which the error occurred, the innermost first. For Python, the line of code."""


def quoted_error(output: str) -> QuotedError:
    """Return the error in `ReplicaExit.error`. Its line is empty if no log was quoted."""
    lines = output.split(" / ")
    if end := next((number for number, line in enumerate(lines) if line in ("...", "..")), 0):
        calls = (frame.removeprefix("at ").partition(" ")[0] for frame in lines[1:end])
        return QuotedError(lines[0], [call.rpartition("(")[0] or call for call in calls])
    patterns = (_FINAL_ERROR, _ERROR, _POSSIBLE_ERROR)
    error = next((line for pattern in patterns for line in reversed(lines) if pattern.search(line)), lines[-1])
    match lines[: lines.index(error)]:
        case [*_, place, code] if place.startswith('File "'):
            return QuotedError(error, [code])
        case [*_, code, underline] if set(underline) <= set("~^"):
            return QuotedError(error, [code])
    return QuotedError(error, [])


def error_signature(log: str) -> str:
    """Return the first words of the last error in a log, without values, so that two crashes from one bug compare equal."""
    errors = list(filter(_ERROR.search, _nonblank_lines(log)))
    return " ".join(re.findall(r"\b[A-Za-z_]+\b", _VALUES.sub("", errors[-1]))[:_SIGNATURE_WORDS]) if errors else ""


def first_error_of(log: str) -> str:
    """Return the first log line that reports an error, or an empty string if there is no such line.

    Later lines often contain only consequences of the first error, or general advice such as "Please check all of the
    above before submitting a bug report".
    """
    lines = _nonblank_lines(log)
    for pattern in (_ERROR, _POSSIBLE_ERROR):
        for line, following in zip(lines, [*lines[1:], ""], strict=False):
            if pattern.search(line) and not _LOW_SEVERITY.search(line[:_LEVEL_CHARACTERS]):
                whole = f"{line.strip()} {following.strip()}" if line.rstrip().endswith(":") else line.strip()
                return shorten(whole.strip(), _MAX_QUOTED_CHARACTERS)
    return ""


def _signal_number(exit_code: int) -> signal.Signals | None:
    """Return the signal that ended a process, or None."""
    try:
        return signal.Signals(-exit_code if exit_code < 0 else exit_code - 128)
    except ValueError:
        return None
