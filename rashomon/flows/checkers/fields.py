"""Names the fields of an observed state, and separates a trial's data from that of earlier trials.

A field is a path in a response, in which `*` stands for every element of an array, and `#` for every entry under a varying key.
It has the sorted list of the values at that path. A last part in parentheses names a property, such as an array's length.

The other properties are `(rows)` if each column has the usual values but in other rows, `(duplicates)` for the number of
repeated values, `(equal to)` for the fields with the same value, and `(linked rows)` for the rows that share a value.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Any, TypeVar

from rashomon.checking.history.flow_values import CHANGE, TIME_PATTERN
from rashomon.flows.checkers.amounts import FORMATTED_NUMBER

FieldPath = tuple[str, ...]
Fields = dict[FieldPath, list[Any]]
_Trial = TypeVar("_Trial")

STATUS = "(status)"
LOCATION = "(location)"
LENGTH = "(length)"
KEY = "(key)"
ROWS = "(rows)"
DUPLICATES = "(duplicates)"
EQUAL_TO = "(equal to)"
LINKED_ROWS = "(linked rows)"
EQUALITIES = (DUPLICATES, EQUAL_TO, LINKED_ROWS)
_PROPERTIES = (STATUS, LOCATION, LENGTH, KEY, ROWS, *EQUALITIES)

UNIQUE = "{unique}"
_EARLIER = "{earlier}"
_VARIABLE_WORD = re.compile(
    rf"{TIME_PATTERN}|{FORMATTED_NUMBER}|[0-9a-fA-F]{{8}}(?:-[0-9a-fA-F]{{4}}){{3}}-[0-9a-fA-F]{{12}}|\*\*\*\w+"
    r"|(?<![\w+/-])(?![a-z_-]*/[a-z_-]+/)(?![a-z_-]+=)[\w+/-]{24,}=*|(?<!\w)-?[^\W\d]*\d\w*(?:\.\w+)*"
)
_REPEATED_ELEMENT = re.compile(r"</(?!t[dh]>)([\w:-]+)>(?=\s*<\1[\s>])")
_MAX_DEPTH = 40


def json_or_text(text: str) -> Any:
    with suppress(ValueError, RecursionError):
        return json.loads(text, parse_constant=str)
    return text


def embedded_json(value: Any) -> Any:
    """Parse a text that is a JSON object or array, as databases often store them. Any other value is returned unchanged."""
    return json_or_text(value) if isinstance(value, str) and value.startswith(("{", "[")) else value


def own_data(body: Any, unique: str, prefix: str) -> Any:
    """Return a body with `{unique}` in place of its value, and without the elements and lines of earlier trials."""
    any_unique = re.compile(re.escape(prefix) + r"\d{0,5}", re.IGNORECASE)

    def renamed(text: str) -> str:
        return any_unique.sub(lambda match: UNIQUE if match[0].lower() == unique else _EARLIER, text)

    def walk(value: Any, depth: int) -> Any:
        if depth > _MAX_DEPTH:
            return renamed(json.dumps(value))
        value = embedded_json(value)
        if isinstance(value, dict):
            children = {renamed(key): walk(child, depth + 1) for key, child in value.items()}
            return {key: child for key, child in children.items() if not is_foreign(key)}
        if isinstance(value, list):
            elements = (walk(element, depth + 1) for element in value)
            return [element for element in elements if not is_foreign(element)]
        return renamed(value) if isinstance(value, str) else value

    data = walk(body, 0)
    if isinstance(data, str):
        return "\n".join(line.strip() for line in _records_of(data) if line.strip() and not is_foreign(line))
    return data


def _records_of(text: str) -> Iterator[str]:
    """Yield the lines of a text. A line of markup with the data of several trials is split between its repeated elements."""
    for line in text.splitlines():
        if UNIQUE in line and _EARLIER in line:
            yield from _REPEATED_ELEMENT.sub(r"\g<0>\n", line).splitlines()
        else:
            yield line


def is_foreign(data: Any) -> bool:
    """Return whether a part of `own_data` names only earlier trials."""
    text = repr(data)
    return _EARLIER in text and UNIQUE not in text


@lru_cache(maxsize=10_000)
def template_of(text: str) -> str:
    """Return a text with `#` in place of each word that could be a number, a time or an ID."""
    return _VARIABLE_WORD.sub("#", text)


@lru_cache(maxsize=10_000)
def words_of(text: str) -> dict[str, str | int]:
    """Return the words that `template_of` replaces, by their position."""
    words = enumerate((match[0] for match in _VARIABLE_WORD.finditer(text)), 1)
    return {str(number): int(word) if re.fullmatch(r"-?[0-9]{1,19}", word) else word for number, word in words}


def name_of_field(path: FieldPath) -> str:
    return "".join(f" {part}" if part in _PROPERTIES else f".{part}" for part in path)[1:]


@lru_cache(maxsize=10_000)
def is_ignored(path: FieldPath, patterns: tuple[str, ...], databases: tuple[str, ...]) -> bool:
    """Return whether one of the user's patterns names a field, or something that contains it."""
    names = [name_of_field(path), *path, *(".".join(path[:end]) for end in range(2, len(path) + 1))]
    match path:
        case (observer, table, _, "*", column, *_) if observer in databases:
            column = column.removesuffix(f" {CHANGE}")
            names += [column, f"{table}.{column}", f"{observer}.{table}.{column}"]
        case (observer, line, "*", word) if word.isdecimal():
            names.append(f"{observer}.{line}.{word}")
    names += [re.sub(r"(?<=\.)[^.]*\d[^.]*", "#", name) for name in names]  # `#` also stands for a constant ID
    return any(name == pattern or fnmatchcase(name, pattern) for pattern in patterns for name in names)


def varies(orders: Iterable[Sequence[_Trial]], value_of: Callable[[_Trial], object]) -> bool:
    """Return whether a value differs between the repetitions of some serial order."""
    for first, *others in orders:
        expected = value_of(first)
        if any(value_of(trial) != expected for trial in others):
            return True
    return False


def unordered(values: Iterable[Any]) -> list[Any]:
    return sorted(values, key=repr)


def differing_fields(first: Fields, second: Fields) -> tuple[FieldPath, ...]:
    """Return the fields that differ. Rows and equalities are left out if a simpler difference explains theirs."""
    paths = [path for path in first | second if first.get(path) != second.get(path)]
    found = [path for path in paths if path[-1] not in (ROWS, *EQUALITIES)]
    changes = {(*path[:-1], f"{path[-1]} {CHANGE}") for path in found}
    found = [path for path in found if path not in changes]
    explained = {path[:end] for path in found for end in range(len(path) + 1)}
    for path in sorted(paths, key=len, reverse=True):
        if path[-1] in (ROWS, DUPLICATES) and path[:-1] not in explained:
            found.append(path)
            explained.update(path[:end] for end in range(len(path)))
    return tuple(found or [path for path in paths if path[-1] == EQUAL_TO] or paths)


def without_repeated_elements(paths: Sequence[FieldPath], first: Fields, second: Fields) -> tuple[FieldPath, ...]:
    """Leave out the fields whose values are only repeated more or less often, because their array has another length."""
    arrays = [path[:-1] for path in paths if path[-1] == LENGTH]

    def is_implied(path: FieldPath) -> bool:
        if not any(path[: len(array) + 1] in ((*array, "*"), (*array, "#")) for array in arrays):
            return False
        if path not in first or path not in second:
            return path[-1] != "*"  # a row has too many columns to list
        return set(map(repr, first[path])) == set(map(repr, second[path]))

    return tuple(path for path in paths if not is_implied(path))
