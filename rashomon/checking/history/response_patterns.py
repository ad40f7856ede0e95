"""Matches responses against the patterns of a description's `refused`, `missing` and `acknowledged`.

The process that runs the clients loads this file by its path. It must therefore import only the standard library, and
work in older versions of Python.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

KEY = "{key}"
"""The part of a path that stands for the key of the operation."""
ANY = "<any>"
ID = "<id>"
ITEMS = "<items>"
NUMBER = "<number>"
POSITIVE = "<positive>"
RULE = "<rule>"
RULE_REGEX = r"[-=+| \u2500-\u257f]{3,}"
"""Matches a horizontal line of a table."""
VALUE = "<value>"
WORD = "<word>"
TOKEN = r"[\w.:/@+=-]"
"""Matches a character of a name, an address or a time."""
WILDCARD = re.compile(f"({'|'.join(map(re.escape, (KEY, ANY, ID, ITEMS, NUMBER, RULE, VALUE, WORD)))})")
_REGEX_BY_WILDCARD = {
    ANY: ".*",
    RULE: RULE_REGEX,
    VALUE: ".+",
    WORD: r"\S+",
    NUMBER: r"[\d.]+",
    ID: rf"(?={TOKEN}*\d){TOKEN}+",
}
_REGEX_BY_WILDCARD_IN_OUTPUT = {**_REGEX_BY_WILDCARD, ANY: r"[^\n]*", VALUE: r"\S+"}
"""A command may report an error after the usual text, so these wildcards end earlier."""
REPLY = "reply"
"""The status of a response from an interactive program. That of another command is `exit 0`, `exit 1`, and so on."""
_LABEL = re.compile(r"[A-Za-z]+:|[(\[][A-Za-z]+[)\]]|-?[A-Z]{2,}(?= [A-Z]?[a-z])")
"""Matches a first word that stands apart from its sentence, such as `Error:`, `(error)` or `ERR`."""


def is_of_command(status: int | str) -> bool:
    return isinstance(status, str)


def as_http_status(status: int | str) -> int:
    """Return the HTTP status that says as much as a status. Like 500, an exit code above 0 may have any reason."""
    if isinstance(status, int):
        return status
    return 200 if status in ("exit 0", REPLY) else 500


def as_text(body: Any) -> str:
    return body if isinstance(body, str) else json.dumps(body, ensure_ascii=False)


def values_at(data: Any, path: Sequence[str]) -> Iterator[Any]:
    """Yield the values at a path. `*` or a number stands for every element of an array, and a final array for its elements."""
    if not path:
        yield from data if isinstance(data, list) else [data]
    elif isinstance(data, dict) and path[0] in data:
        yield from values_at(data[path[0]], path[1:])
    elif isinstance(data, list) and (path[0] == "*" or path[0].lstrip("-").isdecimal()):
        for element in data:
            yield from values_at(element, path[1:])


def matches(pattern: Mapping[str, Any], status: int | str, body: Any, location: str, key: str | None = None) -> bool:
    """Return whether a response has everything that a pattern states. `body` is parsed JSON, or else text.

    `key` is given for the response to an operation. A field that such a response leaves out counts as null.
    """

    def values_of(path: str) -> list[Any]:
        if key is None:
            return list(values_at(body, path.split(".")))
        parts = [key if part == KEY else part for part in path.split(".") if part]
        return list(values_at(body, parts)) or [None]

    return (
        pattern["status"] in (None, status)
        and pattern["location"] in location
        and (not pattern["text"] or pattern["text"] in as_text(body))
        and all(value in values_of(path) for path, value in pattern["body"].items())
        and is_like(pattern.get("like", ANY), body, key or "", is_of_command(status))
    )


def is_like(like: Any, body: Any, key: str, is_output: bool = False) -> bool:
    """Return whether a body has exactly the fields of `like`, and the same values except where `like` has a wildcard."""
    if isinstance(like, dict):
        fields = {key if name == KEY else str(name): part for name, part in like.items()}
        has_same_fields = isinstance(body, dict) and fields.keys() == body.keys()
        return has_same_fields and all(is_like(part, body[name], key, is_output) for name, part in fields.items())
    if isinstance(like, list):
        has_same_length = isinstance(body, list) and len(like) == len(body)
        return has_same_length and all(is_like(part, body[index], key, is_output) for index, part in enumerate(like))
    if not isinstance(like, str):
        return bool(like == body) and isinstance(like, bool) == isinstance(body, bool)
    if like == ANY:
        return True
    if like == NUMBER:
        return is_count(body)
    if like == POSITIVE:
        return is_count(body) and body > 0
    if like == ITEMS:
        return isinstance(body, (dict, list)) and bool(body)
    if like == VALUE:
        return may_be_value(body, key) and not (is_output and len(as_text(body).split()) > 1)
    regex = regex_of(like.strip(), key, is_output)
    return isinstance(body, str) and re.fullmatch(regex, body.strip(), re.DOTALL) is not None


def regex_of(like: str, key: str, is_output: bool) -> str:
    """Return the regular expression for a text with wildcards. `is_output` says that the text is a command's output."""
    regex_by_wildcard = _REGEX_BY_WILDCARD_IN_OUTPUT if is_output else _REGEX_BY_WILDCARD
    regex = "".join(regex_by_wildcard.get(part) or re.escape(part.replace(KEY, key)) for part in WILDCARD.split(like))
    return re.sub(r"(\\ )+", " +", regex) if is_output else regex  # a table pads its cells


def contains_words_of(pattern: Mapping[str, Any], output: Any, key: str) -> bool:
    """Return whether a text or a command's output has all words of a pattern, and a value if the pattern has one.

    A pattern with neither says nothing by which another output could resemble it. An output that only lacks some lines
    of the pattern counts too, because these may report a redirect.
    """
    expected = _expected_text(pattern)
    text = _joined_streams(output).replace(key, "")
    words = _words_of(WILDCARD.sub(" ", expected))
    words = {word for word in words if not word.isdecimal()} or words  # a term may change during a fault
    has_content = may_be_value(text, key) if VALUE in expected else bool(words)
    return has_content and (words <= _words_of(text) or _has_only_lines_of(expected, _joined_streams(output), key))


def _has_only_lines_of(expected: str, text: str, key: str) -> bool:
    regex = "|".join(regex_of(line, key, is_output=True) for line in expected.split("\n") if line != ANY)
    return bool(text.strip()) and all(re.fullmatch(regex, line) for line in text.strip().split("\n"))


def may_be_error_text(operations: Mapping[str, Any], status: int | str, body: Any, key: str) -> bool:
    """Return whether a store is known to report errors in responses like this one, whatever their status suggests."""

    def listed(name: str, functions: Iterable[str] = operations) -> list[Mapping[str, Any]]:
        return [pattern for f in functions for pattern in operations.get(f, {}).get(name, ())]

    refusals = listed("refused") if is_of_command(status) else []
    if status == REPLY or any(contains_words_of(pattern, body, key) for pattern in refusals):
        return True
    if not (label := label_of(status, body)):
        return False

    def have_label(patterns: list[Mapping[str, Any]]) -> bool:
        texts = (_expected_text(pattern) for pattern in patterns if pattern.get("status") in (None, status))
        return any(text.lstrip().startswith(label) for text in texts)

    changes = listed("acknowledged", ("write", "enqueue"))
    marks_errors = have_label(listed("missing")) or lacks_receipt(changes, body, key)
    return marks_errors and have_label(listed("refused")) and not have_label(listed("acknowledged"))


def lacks_receipt(acknowledged: Sequence[Mapping[str, Any]], body: Any, key: str) -> bool:
    """Return whether every acknowledgment is nothing but an ID, such as that of a new job, and a response has no ID."""
    has_id = any(map(str.isdecimal, _joined_streams(body).replace(key, "")))
    return {_expected_text(pattern).strip() for pattern in acknowledged} == {ID} and not has_id


def label_of(status: int | str, body: Any) -> str:
    """Return the label with which a plain text begins, if its status suggests a success. Otherwise return ""."""
    is_text = is_of_command(status) or isinstance(body, str)
    label = _LABEL.match(_joined_streams(body).lstrip())
    return label[0] if label and is_text and as_http_status(status) < 300 else ""


def _expected_text(pattern: Mapping[str, Any]) -> str:
    return "\n".join([pattern.get("text", ""), _joined_streams(pattern.get("like", ANY))])


def _joined_streams(output: Any) -> str:
    return "\n".join(map(as_text, output.values() if isinstance(output, dict) else [output]))


def _words_of(text: str) -> set[str]:
    return set(re.findall(r"\w+", text.lower()))


def is_count(value: Any) -> bool:
    return type(value) in (int, float) and value >= 0


def may_be_value(result: Any, key: str) -> bool:
    """Return whether a workload may have written a value. Its strings contain a long number, unlike an error message."""
    return re.search(r"^\s*[1-9]\d*\s*$|\d{7}", as_text(result).replace(key, "")) is not None
