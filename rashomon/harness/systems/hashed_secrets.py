"""Replaces the secrets in responses and rows by keyed hashes, so that flows can compare them."""

from __future__ import annotations

import hmac
import json
import os
import re
from contextlib import suppress
from typing import Any

from rashomon.checking.history.flow_values import CHANGE, TIME_PATTERN
from rashomon.secrets.known import MIN_SECRET_LENGTH
from rashomon.secrets.names import is_secret_field
from rashomon.secrets.redact import replace_known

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
_PLAIN_WORD = re.compile(r"[a-z]{0,15}|\d{1,3}")
_SCHEMA_LEVELS = 3
"""The table, the kind of change, and the column."""


def redact_rows(rows_by_table: dict[str, Any]) -> Any:
    """Redact the state of a database observer. The names of tables and columns stay, even if they contain a password."""
    return redact_json(rows_by_table, schema_levels=_SCHEMA_LEVELS)


def redact_json(value: Any, name: str = "", is_secret: bool = False, schema_levels: int = 0) -> Any:
    """Replace each secret in a JSON value with `***` and a keyed hash, so that it can still be compared.

    A string in or below a field such as `api_key` is a secret even if it is unknown, unless it is an amount, a time or a state.
    The keys of the outermost `schema_levels` of objects are left unchanged.
    """
    name = name.removesuffix(f" {CHANGE}")
    is_secret = is_secret or is_secret_field(name) or name.lower().endswith("keys")
    if isinstance(value, dict):
        redacted = {}
        for key, part in value.items():
            shown_key = key if schema_levels > 0 else _redact_key(key, is_secret)
            part_name = "" if _names_entry(key, value) else key
            redacted[shown_key] = redact_json(part, part_name, is_secret, schema_levels - 1)
        return redacted
    if isinstance(value, list):
        return [redact_json(part, name, is_secret, schema_levels) for part in value]
    if not isinstance(value, str):
        return value
    if value.startswith(("{", "[")) and (is_secret or _SECRET_IN_JSON.search(value)):
        with suppress(ValueError, RecursionError):
            return json.dumps(redact_json(json.loads(value), name, is_secret), ensure_ascii=False)
    return _hashed(value) if is_secret and not _is_harmless(name, value) else replace_known(value, _hashed)


def _names_entry(field: str, record: dict[str, Any]) -> bool:
    """Return whether a field is the key of a key-value pair, like `meta_key` next to `meta_value`, and holds only words."""
    if not field.lower().endswith("key") or not isinstance(record[field], str):
        return False
    prefix = field.lower().removesuffix("key")
    if is_secret_field(prefix) or f"{prefix}value" not in map(str.lower, record):
        return False
    return all(map(_PLAIN_WORD.fullmatch, re.split(r"[_.:-]", record[field])))


def _redact_key(key: str, is_secret: bool) -> str:
    return (
        _hashed(key)
        if is_secret and _ID_KEY.fullmatch(key) and not is_secret_field(key)
        else replace_known(key, _hashed)
    )


def _is_harmless(name: str, text: str) -> bool:
    if len(text) < MIN_SECRET_LENGTH:
        return not (text and name.lower().endswith(("password", "passwd")))
    if re.fullmatch(TIME_PATTERN, text):
        return True
    if _NUMBER.fullmatch(text):
        return bool(_AMOUNT_NAME.search(name)) or not _SECRET_ITSELF.search(name)
    return bool(_STATE_NAME.search(name) and re.fullmatch(r"[a-z_ -]+|[A-Z_]+", text))


def _hashed(secret: str) -> str:
    data = _UNIQUE.sub("{unique}", secret).encode("utf-8", "surrogatepass")
    return "-".join([f"***{hmac.digest(_HASH_KEY, data, 'sha256')[:8].hex()}", *_UNIQUE.findall(secret)])
