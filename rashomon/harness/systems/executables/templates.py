"""The template language of `http` descriptions: fills in placeholders, and selects parts of a JSON response.

The client fills in templates, and `systems/http/description.py` validates them with the same rules. This file imports only
the standard library.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from functools import lru_cache
from string import punctuation
from typing import Any
from urllib.parse import quote, urlsplit

_WORD = re.compile(r"\$\{(\w+)\}|\$((?!\d)\w+)|\{(\w+)\}|\$\$(?=\$*(?!\d)[\w{])")
"""A variable, a placeholder, or the escaped dollar sign in `$$name`."""
_IN_BRACES = re.compile(r"\{([^{}]+)\}")
_GRAPHQL_START = (
    r'(?:^|[?&]query=|"query":\s*")\s*(?:#.*\n\s*)*(?=(?:query|mutation|subscription|fragment)\b|\{\s*[A-Za-z_])'
)
_GRAPHQL_TOKEN = r'\\.|"""[\s\S]*?"""|"(?:\\.|[^"\\])*"|#.*|\$\w+|\{\w+\}|[(){}]'


def as_text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)


def is_plain_word(text: str) -> bool:
    """Return whether a text can neither end a quotation or a statement, nor begin a comment."""
    has_syntax = any(part in text for part in (*" '\"`\\;,()#", "--", "/*"))
    return bool(text) and text.isprintable() and not has_syntax


def is_statement(template: str) -> bool:
    """Return whether the receiver of a text will probably split it into words, as in `SET {key} '{value}'`."""
    return any(character in template.strip() for character in " '\"(")


def _graphql_syntax(text: str) -> set[int]:
    """Return the positions of a GraphQL query's own variables, and of selections such as the last in `{ a(b: {id}) {id} }`."""
    positions: set[int] = set()
    if not (start := re.search(_GRAPHQL_START, text)):
        return positions
    declared = re.findall(r"(\$\w+)\s*:", text)
    braces = parentheses = 0
    for token in re.compile(_GRAPHQL_TOKEN).finditer(text, start.end()):
        word = token[0]
        braces += {"{": 1, "}": -1}.get(word, 0)
        parentheses += {"(": 1, ")": -1}.get(word, 0)
        if word in declared and (parentheses or braces):
            positions.add(token.start())
        elif braces and not parentheses and _IN_BRACES.fullmatch(word):
            follows_field = re.match(r"[\w)]", text[: token.start()].rstrip()[-1:])
            is_in_name = text[token.end() :].lstrip().startswith((":", "(", "{"))
            if follows_field and not is_in_name:
                positions.add(token.start())
    return positions


@lru_cache(maxsize=1024)  # each request fills in the same few templates
def _words_in(text: str, has_variables: bool = True) -> list[re.Match[str]]:
    words = list((_WORD if has_variables else _IN_BRACES).finditer(text))
    syntax = _graphql_syntax(text) if words else set()
    return [word for word in words if word.start() not in syntax]


def fill_text(
    text: str,
    values: Mapping[str, Any],
    has_variables: bool = True,
    encode: Callable[[str, str], str] = lambda name, value: value,
) -> str:
    """Fill in the placeholders of a text, and perhaps its environment variables. Unknown text in braces stays as it is."""

    def replace(word: re.Match[str]) -> str:
        name = word[word.lastindex or 0]
        if word[0] == "$$":
            return "$"
        if word[0].startswith("$"):
            return encode("", os.environ[name])
        return encode(name, as_text(values[name])) if name in values else word[0]

    for word in reversed(_words_in(text, has_variables)):
        text = text[: word.start()] + replace(word) + text[word.end() :]
    return text


def fill_path(path: str, values: Mapping[str, Any], options: Container[str], has_variables: bool) -> str:
    """Fill in a path, with percent-encoding. An option may be a part of the path or of the query, such as `stale&wait=5s`.

    The path may begin with a saved URL, such as a `Location`. Its host is the public address, and is left out.
    """

    def fill(part: str) -> str:
        return fill_text(part, values, has_variables, lambda name, text: quote(text, "/?&=:,;+%" * (name in options)))

    has_slash = path.startswith("/")
    first = _IN_BRACES.match(path, int(has_slash))
    if first and first[1] in values:
        value = as_text(values[first[1]])
        if not has_slash or (first[1] not in options and value.startswith(("/", "http://", "https://"))):
            return quote(_extend_url(value, fill(path[first.end() :])), punctuation)
    return quote(fill(path), punctuation)


def _extend_url(url: str, rest: str) -> str:
    """Return the path and query of a URL, extended by those of `rest`."""
    parts = urlsplit(url)
    more_path, _, more_query = ("?" + rest[1:] if rest.startswith("&") else rest).partition("?")
    path = parts.path.rstrip("/") if more_path.startswith("/") else parts.path
    query = "&".join(filter(None, [parts.query, more_query]))
    return "/" + (path + more_path).lstrip("/") + (query and f"?{query}")


def fill_form(form: Mapping[str, Any], values: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Return the fields of a form. A list repeats its field."""
    return [
        (fill_text(name, values, has_variables=False), fill_text(as_text(item), values))
        for name, field in form.items()
        for item in (field if isinstance(field, list) else [field])
    ]


def fill_body(body: Any, values: Mapping[str, Any], in_strings: Iterable[str] | None, has_variables: bool) -> Any:
    """Fill in a JSON body. A string that is exactly a placeholder is replaced by the value, which keeps its type.

    `in_strings` names the values that are also filled in within longer strings. None stands for all.
    """
    if isinstance(body, dict):
        return {
            as_text(fill_body(name, values, in_strings, False)): fill_body(part, values, in_strings, has_variables)
            for name, part in body.items()
        }
    if isinstance(body, list):
        return [fill_body(part, values, in_strings, has_variables) for part in body]
    if not isinstance(body, str):
        return body
    if (word := _IN_BRACES.fullmatch(body)) and word[1] in values:
        return values[word[1]]
    return fill_text(body, values if in_strings is None else {name: values[name] for name in in_strings}, has_variables)


def strings_in(template: Any, field: str = "", with_names: bool = False) -> Iterator[tuple[str, str]]:
    """Yield each string of a template, after the name of its field. Names can have placeholders, but no variables."""
    if isinstance(template, dict):
        for name, part in template.items():
            yield from strings_in([name, part] if with_names else part, name, with_names)
    elif isinstance(template, list):
        for part in template:
            yield from strings_in(part, field, with_names)
    elif isinstance(template, str):
        yield field, template


def placeholders_in(template: Any, only_whole_strings: bool = False) -> set[str]:
    words = (word for _, text in strings_in(template, with_names=True) for word in _words_in(text))
    return {word[3] for word in words if word[3] and (word[0] == word.string or not only_whole_strings)}


def variables_in(text: str) -> list[str]:
    return [name for word in _words_in(text) if (name := word[1] or word[2])]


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
