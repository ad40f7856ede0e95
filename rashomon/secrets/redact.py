"""Keeps passwords and tokens from the user's environment and from logins out of reports and run directories.

Programs under test and their clients inherit the whole environment, and may print a secret in a log or an error
message.
"""

from __future__ import annotations

import html
import json
import os
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import BinaryIO
from urllib.parse import quote, quote_plus

_SECRET_NAME = re.compile(r"passw|passphrase|secret|token|credential|(key|_pwd)$", re.IGNORECASE)
PASSWORD_IN_URL = re.compile(r"://[^/\s:@]*:([^/\s@]+)@")
MIN_SECRET_LENGTH = 6
"""Shorter secrets are not redacted, because they are often ordinary words or numbers that a log contains anyway."""
_added_variables: set[tuple[str, str]] = set()
_learned_by_start: dict[str, set[str]] = {}
"""The secrets from responses, by their first characters. There can be thousands, too many for a regular expression."""


def also_redact(variables: Iterable[tuple[str, str]]) -> None:
    """From now on, treat these names and values as if they were in this process's environment."""
    _added_variables.update(variables)
    reread_environment()


def reread_environment() -> None:
    """Also redact the variables that were set since the environment was last read, for example by a fixture of a test."""
    _secrets.cache_clear()


def learn_secrets(secrets: Iterable[str]) -> None:
    """From now on, also redact these tokens and cookies, which a system has issued."""
    learn_spellings(_spellings(secrets))


def learned_spellings() -> list[str]:
    """Return what another process has to pass to `learn_spellings`, to redact the secrets that this one has learned."""
    return [secret for secrets in [*_learned_by_start.values()] for secret in [*secrets]]


def learn_spellings(spellings: Iterable[str]) -> None:
    for secret in spellings:
        _learned_by_start.setdefault(secret[:MIN_SECRET_LENGTH], set()).add(secret)


def is_secret_name(name: str) -> bool:
    return _SECRET_NAME.search(name) is not None


def redact(text: str, replacement: Callable[[str], str] = lambda _: "***") -> str:
    """Replace each password and token from this process's environment, and each learned secret, with `***`."""
    starts = (text[index : index + MIN_SECRET_LENGTH] for index in range(len(text) if _learned_by_start else 0))
    # The sets are copied, because another thread may be adding a secret.
    learned = [secret for start in {*filter(_learned_by_start.get, starts)} for secret in [*_learned_by_start[start]]]
    for secret in sorted(learned, key=lambda secret: (-len(secret), secret)):
        text = text.replace(secret, replacement(secret))
    return _secrets().sub(lambda match: replacement(match[0]), text)


def redact_for_processes(processes: Iterable[int], text: str) -> str:
    """Redact the secrets in the environments of this process and of the given processes.

    Other processes' environments are read from /proc. Without /proc, only this process's secrets are redacted.
    """
    for process in processes:
        with suppress(OSError):  # the process has exited, or belongs to another user
            entries = Path(f"/proc/{process}/environ").read_bytes().decode("utf-8", "surrogateescape").split("\0")
            text = _secrets_in([entry.partition("=")[::2] for entry in entries]).sub("***", text)
    return redact(text)


def copy_redacted(source: Path, target: Path, max_bytes: int | None = None) -> None:
    """Copy a log, replacing the secrets that this process's environment contains. Raises `OSError`.

    The copy ends where the log ended at first, because a program can write faster than its log is redacted. Of a log with more
    than `max_bytes`, only the beginning and the end are copied.
    """
    with source.open("rb") as log, target.open("wb") as copy:
        size = os.fstat(log.fileno()).st_size
        lines = _lines_until(log, size)
        if max_bytes is not None and size > max_bytes:
            lines = iter(without_middle(log, size, max_bytes).splitlines(keepends=True))
        for line in lines:
            copy.write(redact(line.decode("utf-8", "surrogateescape")).encode("utf-8", "surrogateescape"))


def without_middle(log: BinaryIO, size: int, max_bytes: int) -> bytes:
    """Return the beginning and the end of a long log. Only whole lines are removed, so no fragment of a password remains."""
    beginning = log.read(max_bytes // 2).rpartition(b"\n")[0]
    log.seek(size - max_bytes // 2)
    end = log.read(max_bytes // 2).partition(b"\n")[2]
    return b"%s\n... %d bytes omitted ...\n%s" % (beginning, size - len(beginning) - len(end), end)


def _lines_until(log: BinaryIO, size: int) -> Iterator[bytes]:
    while size > 0 and (line := log.readline()):
        size -= len(line)
        yield line


def redact_file(path: Path) -> None:
    """Replace the secrets in a log that have been learned since it was written."""
    if _learned_by_start:
        with suppress(OSError):
            copy_redacted(path, copy := path.with_suffix(".redacted"))
            copy.replace(path)


@cache
def _secrets() -> re.Pattern[str]:
    return _secrets_in([*os.environ.items(), *_added_variables])


def _secrets_in(variables: Sequence[tuple[str, str]]) -> re.Pattern[str]:
    return pattern_of_secrets(secret_values(variables))


def secret_values(variables: Sequence[tuple[str, str]]) -> set[str]:
    """Return the values of the variables that are named like secrets, and the passwords in URLs."""
    secrets = {value for name, value in variables if _SECRET_NAME.search(name)}
    secrets.update(password for _, value in variables for password in PASSWORD_IN_URL.findall(value))
    return secrets


def pattern_of_secrets(secrets: Iterable[str]) -> re.Pattern[str]:
    """Return a pattern that matches each spelling of the secrets."""
    patterns = map(re.escape, sorted(_spellings(secrets), key=len, reverse=True))
    return re.compile("|".join(patterns) or "(?!)")  # (?!) never matches


def _spellings(secrets: Iterable[str]) -> set[str]:
    """Return the secrets that are long enough, also as a URL, a form, a quoted string and a binary column would encode them."""
    return {
        spelling
        for secret in secrets
        if len(secret) >= MIN_SECRET_LENGTH
        for data in [secret.encode("utf-8", "replace")]
        for spelling in (secret, quote(data, ""), quote_plus(data), *_escaped(secret, data), data.hex())
    }


def _escaped(secret: str, data: bytes) -> Iterator[str]:
    """Yield a secret as it appears within a string of JSON, XML, SQL or Python. `data` is its UTF-8."""
    yield json.dumps(secret)[1:-1]
    yield json.dumps(secret, ensure_ascii=False)[1:-1]
    yield html.escape(secret)
    yield html.escape(secret, quote=False)
    yield secret.replace("'", "''")
    yield repr(secret)[1:-1]
    yield repr(data)[2:-1]
    # Python escapes an apostrophe only in a string that also has a double quote.
    yield repr('"' + secret)[2:-1]
    yield repr(b'"' + data)[3:-1]
    yield repr(json.dumps(secret))[2:-2]
