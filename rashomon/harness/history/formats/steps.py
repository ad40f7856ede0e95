"""Parses the steps of a transaction as people type them: `append x 1; w y "a b"; r x [1 2]`.

A step is a function, a key and a value. Keys and values are JSON, bare words, or strings in single quotes. The elements of a
list are separated by blanks or commas. Text that could mean something else, such as `r x=1`, is rejected.
"""

from __future__ import annotations

import json
import re
from functools import lru_cache
from typing import Any, NamedTuple

from rashomon.harness.history.events import BadHistory
from rashomon.harness.history.formats.text import NOTHING
from rashomon.harness.history.values import MAX_DEPTH, parse_json

READ_FUNCTIONS = frozenset(("r", "read", ":r"))
"""The names of a read, in lowercase."""

_EXAMPLES = "write `append x 1`, `w x 1`, `r x 1` or `r x [1 2]`"
_TOKEN = re.compile(
    r"""(?P<blank> [\s,]+ )
      | (?P<mark> [;\[\]] )
      | (?P<json> "(?:[^"\\]|\\.)*+" )
      | (?P<quoted> '[^']*+' | \u201c[^\u201d]*+\u201d | \u2018[^\u2019]*+\u2019 )
      | (?P<object> \{ )
      | (?P<word> [^\s,;\[\]"\u201c]+ )""",
    re.VERBOSE | re.DOTALL,
)
_PLAIN_STEP = re.compile(
    r" *+(r|w|append) (\w++) (?:(\w++)|\[((?:(?:0|[1-9]\d{0,17})\b,? ?)*+)\]) *+(?:;|\Z)", re.ASCII
)
"""A step of plain words, or with a list of whole numbers. Nearly all steps are such, and need not be read token by token."""
_OPERATOR = re.compile(r"=|->|<-|\u2192|\u2190")
_JSON_LIST_OF_LISTS = re.compile(r"\s*\[\s*[\[\]]")
_BOOLEANS = {"true": True, "false": False}
_JSON_DECODER = json.JSONDecoder()


class _Term(NamedTuple):
    """A function, key or value of a step."""

    value: Any
    word: str = ""
    """The text of the term if it is a bare word."""


def parse_steps(text: str, needs_results: bool) -> list[Any]:
    """Return the steps in `text`, which are separated by semicolons or form a JSON list. Raises `BadHistory`.

    `needs_results` says whether every read must have a result, which is the case in a committed transaction.
    """
    if _JSON_LIST_OF_LISTS.match(text):
        return list(_parse_json(text))
    steps = []
    position = 0
    while position < len(text):
        if plain := _PLAIN_STEP.match(text, position):
            function, key, word, numbers = plain.groups()
            value = _parse_word(word) if word else list(map(int, numbers.replace(",", " ").split()))
            steps.append([function, _key_of(_Term(_parse_word(key), key)), value])
            position = plain.end()
            continue
        terms, end = _read_terms(text, position)
        if terms:
            steps.append(_make_step(terms, text[position:end].strip()[:60], needs_results))
        position = end + 1
    return steps


def _read_terms(text: str, start: int) -> tuple[list[_Term], int]:
    """Return the terms of the step that begins at `start`, and the position of its end."""
    terms: list[_Term] = []
    open_lists: list[list[Any]] = []
    position = start
    while position < len(text):
        token = _TOKEN.match(text, position)
        if token is None:
            raise BadHistory(f"the quotes in the step {text[start:].strip()[:60]!r} are never closed")
        kind, word = token.lastgroup, token[0]
        if word == ";":
            break
        position = token.end()
        if kind == "blank":
            if "," in word and not open_lists:
                raise BadHistory(
                    f"the step {text[start:].strip()[:60]!r} has a comma: separate steps by semicolons, and put a list in "
                    "brackets and a string with a comma in quotes"
                )
            continue
        if word == "[":
            if len(open_lists) == MAX_DEPTH - 2:
                raise BadHistory("a list in the transaction is nested too deeply")
            open_lists.append([])
            continue
        if word == "]":
            if not open_lists:
                raise BadHistory(f"the step {text[start:position].strip()[:60]!r} closes a list that it never opened")
            value: Any = open_lists.pop()
        elif kind == "object":
            value, position = _read_object(text, token.start())
        else:
            value = _parse_word(word) if kind == "word" else _parse_json(word) if kind == "json" else word[1:-1]
        if open_lists:
            open_lists[-1].append(value)
        else:
            terms.append(_Term(value, word if kind == "word" else ""))
    if open_lists:
        raise BadHistory(f"the list in the step {text[start:position].strip()[:60]!r} lacks its closing bracket")
    return terms, position


def _make_step(terms: list[_Term], text: str, needs_results: bool) -> list[Any]:
    """Return `[function, key, value]`. `text` is the step as it was typed."""
    if len(terms) < 2 or not terms[0].word:
        raise BadHistory(f"{text!r} is no step: {_EXAMPLES}")
    function, key, *values = terms
    name = function.word.lower()
    if _has_operator(key.word, [value.word for value in values]):
        raise BadHistory(
            f"the step {text!r} has a sign between its key and its value: separate them by a blank, as in `{name} x 1`, "
            "or put the key and the value in quotes if the sign is part of them"
        )
    if len(values) > 1:
        raise BadHistory(
            f"the step {text!r} has several values: a list needs brackets, as in `r x [1 2]`, and a string with blanks "
            "needs quotes"
        )
    if not values and name not in READ_FUNCTIONS:
        raise BadHistory(f"the step {text!r} lacks the value that it writes")
    if not values and needs_results:
        raise BadHistory(f"the step {text!r} lacks the value that it read: write `r x 1`, or `r x null` for nothing")
    return [name, _key_of(key), values[0].value if values else None]


def _key_of(term: _Term) -> Any:
    """Return the key that a term names. Words such as `none` and `nil` are different keys, although as values all are null."""
    return term.word if term.value is None and term.word != "null" else term.value


def _has_operator(key: str, values: list[str]) -> bool:
    """Whether the bare words of a step look like `x=1`, `x -> 1` or `x: 1`. In `id=7 1` the sign is part of the key."""
    if key.endswith(("=", ":", "->", "=>", "<-", "\u2192", "\u2190")):
        return True
    if not values:
        return _OPERATOR.search(key) is not None
    value = values[0]
    is_second_pair = _OPERATOR.search(key) is not None and _OPERATOR.search(value) is not None
    return is_second_pair or _OPERATOR.match(value.removeprefix(":")) is not None


@lru_cache(maxsize=4096)
def _parse_word(word: str) -> Any:
    """Return a bare word as a number, a boolean or null, or else as a string."""
    lowercase = word.casefold()
    if lowercase in NOTHING:
        return None
    if lowercase in _BOOLEANS:
        return _BOOLEANS[lowercase]
    try:
        return parse_json(word)
    except ValueError:
        return word


def _read_object(text: str, start: int) -> tuple[Any, int]:
    """Return the JSON object that begins at `start`, and the position of its end."""
    try:
        _, end = _JSON_DECODER.raw_decode(text, start)
    except (ValueError, RecursionError):
        raise BadHistory(
            f"{text[start : start + 60]!r} is not a JSON object: a list needs brackets, and a string with braces needs quotes"
        ) from None
    return _parse_json(text[start:end]), end


def _parse_json(text: str) -> Any:
    try:
        return parse_json(text)
    except ValueError as error:
        raise BadHistory(f"{text.strip()[:60]!r} is not JSON ({error})") from error
