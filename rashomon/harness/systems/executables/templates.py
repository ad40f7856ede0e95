"""The template language of `http` descriptions: fills in placeholders, and selects parts of a JSON response.

The client fills in templates, and `systems/http_description.py` validates them with the same rules. This file imports only
the standard library.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Container, Iterator, Mapping
from typing import Any
from urllib.parse import quote

_WORD = re.compile(r"\$\{(\w+)\}|\$(\w+)|\{(\w+)\}")
_IN_BRACES = re.compile(r"\{([^{}]+)\}")


def as_text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)


def fill_path(path: str, values: Mapping[str, Any], options: Container[str]) -> str:
    """Fill in a path, with percent-encoding. An option may be a part of the path or of the query, such as `stale&wait=5s`."""

    def replace(word: re.Match[str]) -> str:
        name = word[1]
        return quote(as_text(values[name]), safe="/?&=:,;+%" if name in options else "") if name in values else word[0]

    return _IN_BRACES.sub(replace, path)


def fill_text(text: str, values: Mapping[str, Any]) -> str:
    """Fill in the placeholders and environment variables of a text. Unknown text in braces stays as it is."""

    def replace(word: re.Match[str]) -> str:
        variable, name = word[1] or word[2], word[3]
        return os.environ[variable] if variable else as_text(values[name]) if name in values else word[0]

    return _WORD.sub(replace, text)


def fill_body(body: Any, values: Mapping[str, Any]) -> Any:
    """Return a copy of a JSON body in which each string that is exactly a placeholder is replaced by its value."""
    if isinstance(body, dict):
        return {name: fill_body(part, values) for name, part in body.items()}
    if isinstance(body, list):
        return [fill_body(part, values) for part in body]
    if isinstance(body, str) and (word := _IN_BRACES.fullmatch(body)) and word[1] in values:
        return values[word[1]]
    return body


def strings_in(template: Any) -> Iterator[str]:
    """Yield the strings of a template that may be filled in. The keys of a mapping never are."""
    if isinstance(template, (dict, list)):
        for part in template.values() if isinstance(template, dict) else template:
            yield from strings_in(part)
    elif isinstance(template, str):
        yield template


def placeholders_in(template: Any, only_whole_strings: bool = False) -> set[str]:
    words = (word for text in strings_in(template) for word in _WORD.finditer(text))
    return {word[3] for word in words if word[3] and (word[0] == word.string or not only_whole_strings)}


def variables_in(template: Any) -> list[str]:
    return [word[1] or word[2] for text in strings_in(template) for word in _WORD.finditer(text) if not word[3]]


def select(result: Any, path: list[str]) -> Any:
    """Return the part of a response at a path, or raise `LookupError`.

    A number selects an element of an array. `*` stands for every element of an array, or every value of an object.
    """
    for position, part in enumerate(path):
        if part == "*" and isinstance(result, (list, dict, type(None))):
            rest = path[position + 1 :]
            selected = [
                select(child, rest) for child in (result.values() if isinstance(result, dict) else result or ())
            ]
            return [value for values in selected for value in values] if "*" in rest else selected
        if isinstance(result, list) and re.fullmatch(r"-?[0-9]+", part):
            result = result[int(part)]
        elif part:
            result = (result if isinstance(result, dict) else {})[part]
    return result
