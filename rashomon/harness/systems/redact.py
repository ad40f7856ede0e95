"""Keeps the passwords and tokens of the user's environment out of reports and run folders.

Programs under test and their clients get the whole environment, and may print a password, or name it in an error.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path

_SECRET_NAME = re.compile(r"passw|passphrase|secret|token|credential|(key|_pwd)$", re.IGNORECASE)
_PASSWORD_IN_URL = re.compile(r"://[^/\s:@]*:([^/\s@]+)@")
_FEWEST_CHARACTERS = 6
"""Shorter values are often ordinary words or numbers, which a log may contain anyway."""


def redact(text: str) -> str:
    """Replace each password and token of this process's environment by `***`."""
    return _secrets().sub("***", text)


def redact_as(processes: Iterable[int], text: str) -> str:
    """Replace also those of other processes of this user. Where there is no /proc, only this one's are known."""
    for process in processes:
        with suppress(OSError):  # it has ended, or is another user's
            entries = Path(f"/proc/{process}/environ").read_bytes().decode("utf-8", "surrogateescape").split("\0")
            text = _secrets_in(dict(entry.split("=", 1) for entry in entries if "=" in entry)).sub("***", text)
    return redact(text)


def copy_redacted(source: Path, target: Path) -> None:
    """Copy a log without the passwords and tokens. Raises `OSError`."""
    with (
        source.open(encoding="utf-8", errors="surrogateescape", newline="") as lines,
        target.open("w", encoding="utf-8", errors="surrogateescape", newline="") as copy,
    ):
        copy.writelines(map(redact, lines))


@cache
def _secrets() -> re.Pattern[str]:
    return _secrets_in(os.environ)


def _secrets_in(environment: Mapping[str, str]) -> re.Pattern[str]:
    found = {value for name, value in environment.items() if _SECRET_NAME.search(name)}
    found.update(password for value in environment.values() for password in _PASSWORD_IN_URL.findall(value))
    long_enough = [re.escape(one) for one in found if len(one) >= _FEWEST_CHARACTERS]
    return re.compile("|".join(sorted(long_enough, key=len, reverse=True)) or "(?!)")  # which matches nothing
