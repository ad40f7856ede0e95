"""Keeps passwords and tokens from the user's environment and from logins out of reports and run directories.

Programs under test and their clients inherit the whole environment, and may print a secret in a log or an error
message.
"""

from __future__ import annotations

import hmac
import json
import os
import re
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import quote, quote_plus

from rashomon.harness.checkers.flows.fields import CHANGE
from rashomon.harness.checkers.flows.times import TIME_PATTERN

_SECRET_NAME = re.compile(r"passw|passphrase|secret|token|credential|(key|_pwd)$", re.IGNORECASE)
_PASSWORD_IN_URL = re.compile(r"://[^/\s:@]*:([^/\s@]+)@")
_MIN_SECRET_LENGTH = 6
"""Shorter secrets are not redacted, because they are often ordinary words or numbers that a log contains anyway."""
_added_variables: set[tuple[str, str]] = set()
_learned_by_start: dict[str, list[str]] = {}
"""The secrets from responses, by their first characters. There can be thousands, too many for a regular expression."""
_HASH_KEY = os.urandom(32)
"""Never stored, so that nobody can test guesses against the hashes in a run directory."""
_UNIQUE = re.compile(r"u\d[0-9a-f]{6}\d{5}", re.IGNORECASE)
"""A value of `{unique}`, by which the checker of flows tells the data of different trials apart."""
_SECRET_ITSELF = re.compile(
    r"(passw\w{0,3}|passphrase|secret|token|credential|key|pwd|code|pin|value)s?$", re.IGNORECASE
)
_AMOUNT_NAME = re.compile(r"tokens$", re.IGNORECASE)
_NUMBER = re.compile(r"-?\d{1,19}(\.\d+)?")
_STATE_NAME = re.compile(r"(status|state)$", re.IGNORECASE)
_SECRET_IN_JSON = re.compile(r'passw|passphrase|secret|token|credential|(keys?|_pwd)"', re.IGNORECASE)
_ID_KEY = re.compile(r"(?=.*\d)\S{16,}")


def also_redact(variables: Iterable[tuple[str, str]]) -> None:
    """From now on, treat these names and values as if they were in this process's environment."""
    _added_variables.update(variables)
    reread_environment()


def reread_environment() -> None:
    """Also redact the variables that were set since the environment was last read, for example by a fixture of a test."""
    _secrets.cache_clear()


def learn_secrets(secrets: Iterable[str]) -> None:
    """From now on, also redact these tokens and cookies, which a system has issued."""
    for secret in _spellings(secrets):
        if secret not in (known := _learned_by_start.setdefault(secret[:_MIN_SECRET_LENGTH], [])):
            known.append(secret)


def is_secret_name(name: str) -> bool:
    return _SECRET_NAME.search(name) is not None


def redact(text: str, replacement: Callable[[str], str] = lambda _: "***") -> str:
    """Replace each password and token from this process's environment, and each learned secret, with `***`."""
    starts = (text[index : index + _MIN_SECRET_LENGTH] for index in range(len(text) if _learned_by_start else 0))
    learned = [secret for start in {*filter(_learned_by_start.get, starts)} for secret in _learned_by_start[start]]
    for secret in sorted(learned, key=lambda secret: (-len(secret), secret)):
        text = text.replace(secret, replacement(secret))
    return _secrets().sub(lambda match: replacement(match[0]), text)


def redact_json(value: Any, name: str = "", is_secret: bool = False) -> Any:
    """Replace each secret in a JSON value with `***` and a keyed hash, so that it can still be compared.

    A string in or below a field such as `api_key` is a secret even if it is unknown, unless it is an amount, a time or a state.
    """
    name = name.removesuffix(f" {CHANGE}")
    is_secret = is_secret or is_secret_name(name) or name.lower().endswith("keys")
    if isinstance(value, dict):
        return {_redact_key(key, is_secret): redact_json(part, key, is_secret) for key, part in value.items()}
    if isinstance(value, list):
        return [redact_json(part, name, is_secret) for part in value]
    if not isinstance(value, str):
        return value
    if value.startswith(("{", "[")) and (is_secret or _SECRET_IN_JSON.search(value)):
        with suppress(ValueError, RecursionError):
            return json.dumps(redact_json(json.loads(value), name, is_secret), ensure_ascii=False)
    return _hashed(value) if is_secret and not _is_harmless(name, value) else redact(value, _hashed)


def _redact_key(key: str, is_secret: bool) -> str:
    return _hashed(key) if is_secret and _ID_KEY.fullmatch(key) and not is_secret_name(key) else redact(key, _hashed)


def _is_harmless(name: str, text: str) -> bool:
    if len(text) < _MIN_SECRET_LENGTH or re.fullmatch(TIME_PATTERN, text):
        return True
    if _NUMBER.fullmatch(text):
        return bool(_AMOUNT_NAME.search(name)) or not _SECRET_ITSELF.search(name)
    return bool(_STATE_NAME.search(name) and re.fullmatch(r"[a-z_ -]+|[A-Z_]+", text))


def _hashed(secret: str) -> str:
    data = _UNIQUE.sub("{unique}", secret).encode("utf-8", "surrogatepass")
    return "-".join([f"***{hmac.digest(_HASH_KEY, data, 'sha256')[:8].hex()}", *_UNIQUE.findall(secret)])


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
    secrets = {value for name, value in variables if _SECRET_NAME.search(name)}
    secrets.update(password for _, value in variables for password in _PASSWORD_IN_URL.findall(value))
    patterns = map(re.escape, sorted(_spellings(secrets), key=len, reverse=True))
    return re.compile("|".join(patterns) or "(?!)")  # (?!) never matches


def _spellings(secrets: Iterable[str]) -> set[str]:
    """Return the secrets that are long enough, also as a URL, a form and JSON would encode them."""
    return {
        spelling
        for secret in secrets
        if len(secret) >= _MIN_SECRET_LENGTH
        for data in [secret.encode("utf-8", "replace")]
        for spelling in (secret, quote(data, ""), quote_plus(data), json.dumps(secret)[1:-1])
    }
