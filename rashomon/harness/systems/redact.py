"""Keeps passwords and tokens from the user's environment out of reports and run directories.

Programs under test and their clients inherit the whole environment, and may print a secret in a log or an error
message.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path

_SECRET_NAME = re.compile(r"passw|passphrase|secret|token|credential|(key|_pwd)$", re.IGNORECASE)
_PASSWORD_IN_URL = re.compile(r"://[^/\s:@]*:([^/\s@]+)@")
_MIN_SECRET_LENGTH = 6
"""Shorter secrets are not redacted, because they are often ordinary words or numbers that a log contains anyway."""
_added_variables: set[tuple[str, str]] = set()


def also_redact(variables: Iterable[tuple[str, str]]) -> None:
    """From now on, treat these names and values as if they were in this process's environment."""
    _added_variables.update(variables)
    _secrets.cache_clear()


def redact(text: str) -> str:
    """Replace each password and token from this process's environment with `***`."""
    return _secrets().sub("***", text)


def redact_for_processes(processes: Iterable[int], text: str) -> str:
    """Redact the secrets in the environments of this process and of the given processes.

    Other processes' environments are read from /proc. Without /proc, only this process's secrets are redacted.
    """
    for process in processes:
        with suppress(OSError):  # the process has exited, or belongs to another user
            entries = Path(f"/proc/{process}/environ").read_bytes().decode("utf-8", "surrogateescape").split("\0")
            text = _secrets_in([entry.partition("=")[::2] for entry in entries]).sub("***", text)
    return redact(text)


def copy_redacted(source: Path, target: Path) -> None:
    """Copy a log, replacing the secrets that this process's environment contains. Raises `OSError`."""
    with (
        source.open(encoding="utf-8", errors="surrogateescape", newline="") as lines,
        target.open("w", encoding="utf-8", errors="surrogateescape", newline="") as copy,
    ):
        copy.writelines(map(redact, lines))


@cache
def _secrets() -> re.Pattern[str]:
    return _secrets_in([*os.environ.items(), *_added_variables])


def _secrets_in(variables: Sequence[tuple[str, str]]) -> re.Pattern[str]:
    secrets = {value for name, value in variables if _SECRET_NAME.search(name)}
    secrets.update(password for _, value in variables for password in _PASSWORD_IN_URL.findall(value))
    long_enough = [re.escape(secret) for secret in secrets if len(secret) >= _MIN_SECRET_LENGTH]
    return re.compile("|".join(sorted(long_enough, key=len, reverse=True)) or "(?!)")  # (?!) never matches
