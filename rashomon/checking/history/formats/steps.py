"""Parses the steps of a transaction in the notation that people type, such as `append x 1; w y "a b"; r x [1 2]`.

A step is a function, a key and a value. Keys and values are JSON, bare words, or strings in single quotes. The elements
of a list are separated by spaces or commas. Ambiguous text, such as `r x=1`, is rejected. A read without a value is a
read of null.
"""

from __future__ import annotations

import json
import re
from functools import lru_cache
from typing import Any, NamedTuple

from rashomon.checking.history.events import BadHistory
from rashomon.checking.history.formats.text import BOOLEAN_BY_WORD, NULL_WORDS, BadLine
from rashomon.checking.history.values import MAX_DEPTH, parse_json

READ_FUNCTIONS = frozenset(("r", "read", ":r"))
"""The lowercase function names that denote a read step."""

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
"""Matches a step whose value is a plain word or a list of integers. Nearly all steps match, and skip the tokenizer."""
_COMPOUND_WORD = re.compile(r"\w(?>[^\s,;\[\]\"\u201c]|,(?=\w)|\[\w*+\])*+(?=[\s;]|\Z)")
"""A key or a value that may have commas or brackets inside: `1,5` or `seats[3]`.

The group is atomic because, before Python 3.11.5, a possessive repeat kept the characters that its last, failed iteration
had consumed.
"""
_NEXT_TERM = re.compile(r"\s++[^;]")
_PAIR = re.compile(r"(?:=|->|<-|\u2192|\u2190)[^=]")
"""Matches an assignment sign inside a word, as in `x=1`. The trailing `=` padding of Base64 does not match."""
_OPERATOR = re.compile(r"=|->|<-|\u2192|\u2190")
_JSON_LIST_OF_LISTS = re.compile(r"\s*\[\s*[\[\]]")

_JSON_DECODER = json.JSONDecoder()


class _Term(NamedTuple):
    """A function, key or value of a step."""

    value: Any
    word: str = ""
    """The text of the term if it is a bare word."""
    is_attached: bool = False
    """Whether the next term follows immediately, without a space."""


class StepParser:
    """Parses the transaction steps of one history. It remembers all keys, to distinguish unusual keys from typing errors."""

    def __init__(self) -> None:
        self.has_implicit_null = False
        """Whether any read in a committed transaction was written without a value, and so was interpreted as reading null."""
        self._read_keys: set[str] = set()
        self._written_keys: set[str] = set()
        self._suspicious_keys: dict[str, tuple[int, str]] = {}
        """Keys that may be typing errors, as in `r x: 1` or `r x:1`, each with the line and text of its first step."""

    def parse(self, text: str, is_committed: bool, line: int) -> list[Any]:
        """Return the steps in `text`, which are separated by semicolons or form a JSON list. Raises `BadHistory`."""
        if _JSON_LIST_OF_LISTS.match(text):
            return list(_parse_json(text))
        steps = []
        position = 0
        while position < len(text):
            if plain := _PLAIN_STEP.match(text, position):
                function, key, word, numbers = plain.groups()
                value = _parse_word(word) if word else list(map(int, numbers.replace(",", " ").split()))
                steps.append([function, _key_of(_Term(_parse_word(key), key)), value])
                (self._read_keys if function == "r" else self._written_keys).add(key)
                position = plain.end()
                continue
            terms, end = _read_terms(text, position)
            if terms:
                typed = text[position:end].strip()[:60]
                steps.append(_make_step(terms, typed))
                self._note_key(terms, is_committed, line, typed)
            position = end + 1
        return steps

    def _note_key(self, terms: list[_Term], is_committed: bool, line: int, typed: str) -> None:
        function, key, *values = terms
        is_read = function.word.lower() in READ_FUNCTIONS
        (self._read_keys if is_read else self._written_keys).add(key.word or str(key.value))
        is_implicit_null = is_committed and not values
        self.has_implicit_null |= is_implicit_null
        if key.word.endswith(("=", ":")) or (is_implicit_null and ":" in key.word[1:]):
            self._suspicious_keys.setdefault(key.word, (line, typed))

    def accept_keys_from_line(self, line: int) -> None:
        """Stop treating keys as suspicious if they first occur on or after this line, because the line may be truncated."""
        self._suspicious_keys = {key: place for key, place in self._suspicious_keys.items() if place[0] < line}

    def reject_suspicious_keys(self) -> None:
        """Raise `BadLine` if a `:` or `=` in a key is more likely a separator between key and value, as in
        `w x 1; r x: 1`.
        """
        for key, (line, typed) in self._suspicious_keys.items():
            stem = key.rstrip("=:")
            needs_writer = stem == key or stem in self._written_keys
            if key not in self._written_keys if needs_writer else stem in self._read_keys:
                raise BadLine(line, _describe_sign(typed))


def _read_terms(text: str, start: int) -> tuple[list[_Term], int]:
    """Parse the step that begins at `start`. Return its terms (function, key and value), and the position at which it
    ends.
    """
    terms: list[_Term] = []
    open_lists: list[list[Any]] = []
    position = start
    while position < len(text):
        token = _TOKEN.match(text, position)
        if token is None:
            raise BadHistory(f"the quotes in the step {text[start:].strip()[:60]!r} are never closed")
        kind, word = token.lastgroup, token[0]
        if kind == "word" and terms and not open_lists:
            word = _compound_word(text, position, terms) or word
        if word == ";":
            break
        position += len(word)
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
            terms.append(_Term(value, word if kind == "word" else "", text[position : position + 1].strip() != ""))
    if open_lists:
        raise BadHistory(f"the list in the step {text[start:position].strip()[:60]!r} lacks its closing bracket")
    return terms, position


def _compound_word(text: str, position: int, terms: list[_Term]) -> str | None:
    """Return the key or value at `position`, including embedded commas and brackets. Return None if they could be
    separators.
    """
    word = _COMPOUND_WORD.match(text, position)
    if word is None:
        return None
    is_certain = _NEXT_TERM.match(text, word.end()) if len(terms) == 1 else terms[0].word.lower() != "append"
    return word[0] if is_certain else None


def _describe_sign(step: str) -> str:
    return (
        f"the step {step!r} has a symbol between its key and its value: separate them by a space, as in `r x 1`, or put the "
        "key and the value in quotes if the symbol is part of them"
    )


def _make_step(terms: list[_Term], text: str) -> list[Any]:
    """Validate the terms of a step and return `[function, key, value]`. `text` is the step as typed, for error messages."""
    if len(terms) < 2 or not terms[0].word:
        raise BadHistory(f"{text!r} is not a step: {_EXAMPLES}")
    function, key, *values = terms
    name = function.word.lower()
    if _has_operator(key, values):
        raise BadHistory(_describe_sign(text))
    if len(values) > 1:
        raise BadHistory(
            f"the step {text!r} has several values: a list needs brackets, as in `r x [1 2]`, and a string with spaces "
            "needs quotes"
        )
    if not values and name not in READ_FUNCTIONS:
        raise BadHistory(f"the step {text!r} lacks the value that it writes")
    return [name, _key_of(key), values[0].value if values else None]


def _key_of(term: _Term) -> Any:
    """Return the key that a term names. Words such as `none` and `nil` stay distinct keys, although as values they mean
    null.
    """
    return term.word if term.value is None and term.word != "null" else term.value


def _has_operator(key: _Term, values: list[_Term]) -> bool:
    """Whether the bare words of a step look like `x=1` or `x -> 1`. In `id=7 1` and `YQ== 1` the sign is part of the key."""
    if key.word.endswith((":=", "->", "=>", "<-", "\u2192", "\u2190")):
        return True
    if not values:
        return _OPERATOR.search(key.word) is not None or key.word.endswith(":")
    if key.is_attached and key.word.endswith(("=", ":")):
        return True
    value = values[0].word
    is_second_pair = _PAIR.search(key.word) is not None and _PAIR.search(value) is not None
    return is_second_pair or _OPERATOR.match(value.removeprefix(":")) is not None


@lru_cache(maxsize=4096)
def _parse_word(word: str) -> Any:
    """Return a bare word as a number, a boolean or null, or else as a string."""
    lowercase = word.casefold()
    if lowercase in NULL_WORDS:
        return None
    if lowercase in BOOLEAN_BY_WORD:
        return BOOLEAN_BY_WORD[lowercase]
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
