"""Explains why a program cannot be started."""

from __future__ import annotations

import errno
import os
import shlex
import shutil
from pathlib import Path

from rashomon.common.errors import BadInput, RashomonError, RunFailed

_HEAD_BYTES = 256
_INTERPRETERS = {".py": "python3", ".js": "node", ".mjs": "node", ".rb": "ruby", ".sh": "sh", ".pl": "perl"}
_BUILD_COMMANDS = {".go": "go build", ".rs": "cargo build", ".c": "cc", ".cpp": "c++", ".java": "javac"}


def program_problem(program: str) -> str | None:
    """Return why the file with this absolute path cannot be executed, and how to fix that. None if no problem is known."""
    path = Path(program)
    if not os.access(path, os.F_OK):
        return f"the program {program} does not exist: check the path, and build the program first"
    if not path.is_file():
        return f"the program {program} is not a file: name the executable file itself"
    head = _read_head(path)
    is_script, is_text = head.startswith(b"#!"), bool(head) and b"\0" not in head
    if is_text and not is_script and path.suffix in _BUILD_COMMANDS:
        return (
            f"{program} is source code: compile it with `{_BUILD_COMMANDS[path.suffix]}`, and name the executable file"
        )
    if not os.access(path, os.X_OK):
        return f"the program {program} is not executable: run `chmod +x {shlex.quote(program)}`"
    if is_script:
        return _shebang_problem(program, head.partition(b"\n")[0])
    if head.startswith(b"\xef\xbb\xbf#!"):
        return f"the program {program} starts with a byte order mark, which hides its `#!` line: save it as UTF-8 without BOM"
    if is_text:
        interpreter = _INTERPRETERS.get(path.suffix, "python3")
        return f"the program {program} has no shebang: add a first line such as `#!/usr/bin/env {interpreter}`"
    return None


def start_failure(program: str, error: OSError) -> RashomonError:
    """Return the error to report when the operating system has refused to start a program."""
    if problem := program_problem(program):
        return BadInput(problem)
    if error.errno == errno.ENOEXEC:
        return BadInput(
            f"the program {program} is not an executable for this machine: build it for this system and CPU"
        )
    return RunFailed(f"cannot start the program {program}: {error.strerror or error}")


def _read_head(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            return file.read(_HEAD_BYTES)
    except OSError:  # a binary may be executable without being readable
        return b""


def _shebang_problem(program: str, line: bytes) -> str | None:
    text = line.decode("utf-8", "replace")
    if text.endswith("\r"):
        return (
            f"the program {program} has Windows line endings (CRLF), so its first line {text!r} names no interpreter: "
            "save it with Unix line endings (LF)"
        )
    words = text[2:].split()
    if len(words) == 2 and Path(words[0]).name == "env" and not words[1].startswith("-"):
        words = words[1:]
    if not words or not (words[0].startswith("/") or "/" not in words[0]) or shutil.which(words[0]):
        return None
    return (
        f"the interpreter {words[0]!r} of the program {program} is not installed: install it, or correct the first line, "
        f"{text!r}"
    )
