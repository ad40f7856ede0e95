"""Keeps the secrets that a run takes from its description out of `run.yaml`, which names their keys instead."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any

from rashomon.secrets.names import is_secret_name
from rashomon.secrets.redact import known_secrets, redact_known
from rashomon.secrets.text import HIDDEN

_REFERENCE = re.compile(r" \(see (\S+) in the description\)\Z")


def with_references(data: Any, description: Any) -> Any:
    """Return parsed YAML in which each string of the description that has a secret is redacted, and names its key."""
    path_by_setting = {(path.rpartition("/")[2], text): path for path, text in _strings(description)}

    def replace(key: str, text: str) -> str:
        is_password = is_secret_name(key) and text in known_secrets().values
        if (key, text) not in path_by_setting or (shown := HIDDEN if is_password else redact_known(text)) == text:
            return text
        return f"{shown} (see {path_by_setting[key, text]} in the description)"

    return _map_strings(data, replace)


def has_references(data: Any) -> bool:
    return any(_REFERENCE.search(text) for _, text in _strings(data))


def without_references(data: Any, description: Any) -> Any:
    """Undo `with_references`. Raises `KeyError` with the path of a key that the description no longer has."""
    text_by_path = dict(_strings(description))
    return _map_strings(data, lambda _, text: text_by_path[match[1]] if (match := _REFERENCE.search(text)) else text)


def _strings(data: Any, path: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(data, str):
        yield path, data
    for key, value in _items(data):
        yield from _strings(value, f"{path}/{key}".removeprefix("/"))


def _map_strings(data: Any, replace: Callable[[str, str], str], key: str = "") -> Any:
    mapped = {name: _map_strings(value, replace, str(name)) for name, value in _items(data)}
    if isinstance(data, dict | list):
        return mapped if isinstance(data, dict) else list(mapped.values())
    return replace(key, data) if isinstance(data, str) else data


def _items(data: Any) -> list[tuple[Any, Any]]:
    if isinstance(data, dict):
        return list(data.items())
    return list(enumerate(data)) if isinstance(data, list) else []
