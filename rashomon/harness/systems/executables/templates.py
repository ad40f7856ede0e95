"""The template language of `http` descriptions: fills in placeholders, and selects parts of a JSON response.

The client fills in templates, and `systems/http/description.py` validates them with the same rules. This file imports only
the standard library.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from string import punctuation
from typing import Any
from urllib.parse import quote

_WORD = re.compile(r"\$\{(\w+)\}|\$((?!\d)\w+)|\{(\w+)\}")
_IN_BRACES = re.compile(r"\{([^{}]+)\}")


def as_text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)


def fill_text(
    text: str,
    values: Mapping[str, Any],
    has_variables: bool = True,
    encode: Callable[[str, str], str] = lambda name, value: value,
) -> str:
    """Fill in the placeholders of a text, and perhaps its environment variables. Unknown text in braces stays as it is."""

    def replace(word: re.Match[str]) -> str:
        name = word[word.lastindex or 0]
        if word[0].startswith("$"):
            return encode("", os.environ[name])
        return encode(name, as_text(values[name])) if name in values else word[0]

    return (_WORD if has_variables else _IN_BRACES).sub(replace, text)


def fill_path(path: str, values: Mapping[str, Any], options: Container[str], has_variables: bool) -> str:
    """Fill in a path, with percent-encoding. An option may be a part of the path or of the query, such as `stale&wait=5s`."""
    path = fill_text(path, values, has_variables, lambda name, text: quote(text, "/?&=:,;+%" * (name in options)))
    return quote(path, punctuation)


def fill_form(form: Mapping[str, Any], values: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Return the fields of a form. A list repeats its field."""
    return [
        (name, fill_text(as_text(item), values))
        for name, field in form.items()
        for item in (field if isinstance(field, list) else [field])
    ]


def fill_body(body: Any, values: Mapping[str, Any], in_strings: Iterable[str] | None, has_variables: bool) -> Any:
    """Fill in a JSON body. A string that is exactly a placeholder is replaced by the value, which keeps its type.

    `in_strings` names the values that are also filled in within longer strings. None stands for all.
    """
    if isinstance(body, dict):
        return {name: fill_body(part, values, in_strings, has_variables) for name, part in body.items()}
    if isinstance(body, list):
        return [fill_body(part, values, in_strings, has_variables) for part in body]
    if not isinstance(body, str):
        return body
    if (word := _IN_BRACES.fullmatch(body)) and word[1] in values:
        return values[word[1]]
    return fill_text(body, values if in_strings is None else {name: values[name] for name in in_strings}, has_variables)


def strings_in(template: Any, field: str = "") -> Iterator[tuple[str, str]]:
    """Yield each string of a template that may be filled in, after the name of its field. Names are never filled in."""
    if isinstance(template, dict):
        for name, part in template.items():
            yield from strings_in(part, name)
    elif isinstance(template, list):
        for part in template:
            yield from strings_in(part, field)
    elif isinstance(template, str):
        yield field, template


def placeholders_in(template: Any, only_whole_strings: bool = False) -> set[str]:
    words = (word for _, text in strings_in(template) for word in _WORD.finditer(text))
    return {word[3] for word in words if word[3] and (word[0] == word.string or not only_whole_strings)}


def variables_in(text: str) -> list[str]:
    return [word[1] or word[2] for word in _WORD.finditer(text) if not word[3]]


def select_or_none(body: bytes, path: str) -> Any:
    """Return the part of a body at a dotted path, or None if the body lacks that part or is not JSON."""
    try:
        return select(json.loads(body), path.split("."))
    except (ValueError, LookupError):
        return None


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
