"""Reading and writing EDN, the notation of Jepsen's histories. Files are read as a stream.

EDN values become JSON values:

    keyword, symbol, character    string, a keyword without its colon
    list, vector                  array
    set                           sorted array, so that equal sets are equal
    tagged value                  the value without its tag

See https://github.com/edn-format/edn. There are three parsers, of which the fastest that applies is used: lines of
plain values are translated to JSON in blocks, a flat map is split into words, and any other text is read token by token.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterator
from io import StringIO
from itertools import chain
from typing import Any, TextIO

from rashomon.harness.history.formats.text import MAX_LINE_LENGTH, BadLine
from rashomon.harness.history.values import MAX_DEPTH

_TOKEN = re.compile(
    r"""(?:[\s,]|;[^\n]*\n)*
    (?: (?P<atom> [^\s,;"()\[\]{}\\\#^][^\s,;"()\[\]{}]* )
      | (?P<close> [\])}] )
      | (?P<open> \#?\{ | [\[(] )
      | (?P<string> "[^"\\]*(?:\\.[^"\\]*)*" )
      | (?P<constant> \#\#\w+ )
      | (?P<discard> \#_ | \^ )
      | (?P<tag> \#[A-Za-z:][^\s,;"()\[\]{}]* )
      | (?P<character> \\(?:u[0-9A-Fa-f]{4}|[A-Za-z]+|.) )
    )""",
    re.VERBOSE | re.DOTALL,
)
_FLAT = r"""(?: [^{}()"\\;\#^]++ | "[^"\\]*+" )"""
_FLAT_TEXT = re.compile(f"{_FLAT}++", re.VERBOSE)
"""Matches atoms, plain strings and vectors of these."""
_FLAT_MAP = re.compile(
    rf"""[\s,]* (?: \#[A-Za-z:][^\s,;"()\[\]{{}}]* )?
    \{{ ( (?: {_FLAT} | (?: (?<=[\s,\[]) \# )? \{{ {_FLAT}*+ \}} )*+ ) \}}""",
    re.VERBOSE,
)
"""Matches a map that contains only flat text, and maps and sets of such text. Nearly every history event has this form."""
_WORD = re.compile(r"""[^\s,\[\]{}"\#]+ | [\[\]}] | \#?\{ | "[^"]*" """, re.VERBOSE)
_MAP_LINES = re.compile(r"(?:[^\n\\();^]*+\n){1,200}")
"""Matches a block of lines that may be plain enough for `_values_by_line`."""
_RECORD_TAG = re.compile(r"^ *#[A-Za-z][\w./-]*(?=\{)", re.MULTILINE)
_KEYWORD_OR_STRING = re.compile(r"""[":]( (?<=")[^"\\\n]*+(?=") | (?<=:)[^\s,;"\\()\[\]{}]*+(?!") )"?""", re.VERBOSE)
_NOT_BRACKETS = str.maketrans("{}", "[]", "\0 \t\r,#.-0123456789niltruefas")
_JSON_REPLACEMENTS = (
    ("nil", "null"),
    ("{", '{"map":['),
    ('#{"map"', '{"set"'),
    ("}", "]}"),
    ("[,", "["),
    (",]", "]"),
)
_BLANK = re.compile(r"(?:[\s,]|;[^\n]*(?:\n|\Z))*")
_INTEGER = re.compile(r"[+-]?\d+N?")
_FLOAT = re.compile(r"[+-]?\d+(?:\.\d*)?(?:[eE][+-]?\d+)?M?")
_NAMES = {"nil": None, "true": True, "false": False}
_CHARACTERS = {"newline": "\n", "space": " ", "tab": "\t", "return": "\r", "formfeed": "\f", "backspace": "\b"}
_ESCAPE = re.compile(r"\\(u[0-9A-Fa-f]{4}|.)", re.DOTALL)
_ESCAPES = {"n": "\n", "t": "\t", "r": "\r", "b": "\b", "f": "\f"}
_CLOSING_BRACKETS = {"[": "]", "(": ")", "{": "}", "#{": "}"}
_OUTER = {"outer [": "[", "outer (": "("}
"""The stack markers for a bracket that encloses all events of a file. Its elements are yielded one at a time."""
_CHUNK = 1 << 18
_CACHE_SIZE = 10_000
_LONG = 1000
"""The length, in characters, below which `loads` passes a number directly to `int`. Python rejects much longer integers."""
_MAX_FLAT_DEPTH = 20
_MAX_JSON_DEPTH = 6
_MIN_JSON_LENGTH = 40
"""Translating a shorter value takes longer than parsing it."""

_Frame = tuple[str, list[Any]]
"""A parser stack entry: an open bracket or a prefix (`tag`, `discard`) that awaits a value, and the values read so far."""


def read_items(file: TextIO) -> Iterator[tuple[int, Any]]:
    """Yield each value in an EDN file, paired with the number of the line on which it ends.

    If a vector or list encloses the whole file, its elements are yielded instead. Raises `BadLine` if the text is not
    EDN.
    """
    return _Reader(file).items()


def loads(text: str) -> Any:
    """Parse a string that contains exactly one EDN value. Raises `BadLine` if it contains anything else."""
    if text.isdecimal() and len(text) < _LONG:
        return int(text)  # by far the most frequent value
    if len(text) >= _MIN_JSON_LENGTH and (lines := _values_by_line(text)) and list(map(len, lines)) == [1]:
        return lines[0][0]
    values = _flat_values(text, _Atoms()) if _FLAT_TEXT.fullmatch(text) else None
    if values is None:
        values = [value for _, value in _Reader(StringIO(text), take_apart=False).items()]
    if len(values) != 1:
        raise BadLine(1, f"{text[:60]!r} is not one EDN value")
    return values[0]


def split_value(text: str) -> tuple[str, str]:
    """Split a string after its first EDN value, and return both parts unparsed."""
    end = depth = 0
    while match := _TOKEN.match(text, end):
        end = match.end()
        depth += (match.lastgroup == "open") - (match.lastgroup == "close")
        if depth <= 0 and match.lastgroup not in ("tag", "discard"):
            break
    return text[:end], text[end:]


class _Reader:
    def __init__(self, file: TextIO, take_apart: bool = True) -> None:
        self._file = file
        self._take_apart = take_apart
        self._text = ""
        self._at = 0
        self._line = 1
        self._counted = 0
        """The position in `_text` up to which line breaks have been counted in `_line`."""
        self._tried_until = 0
        """The end of the last block of lines that was not plain."""
        self._at_end = False
        self._stack: list[_Frame] = []
        self._atoms = _Atoms()

    def items(self) -> Iterator[tuple[int, Any]]:
        stack = self._stack
        while True:
            if not stack or (len(stack) == 1 and stack[0][0] in _OUTER):
                if self._at >= self._tried_until:
                    yield from self._maps_of_plain_lines()
                flat = _FLAT_MAP.match(self._text, self._at)
                event = None if flat is None else self._flat_map(flat[1])
                if flat is not None and event is not None:
                    self._at = flat.end()
                    yield self._current_line(), event
                    continue
            match = self._next()
            if match is None:
                break
            kind = match.lastgroup
            text = match[match.lastgroup or 0]
            if kind == "atom":
                value = self._atom(text)
            elif kind == "open":
                self._open(text)
                continue
            elif kind == "tag" or kind == "discard":
                stack.append((kind, []))
                continue
            elif kind == "close":
                opened, value = self._close(text)
                if opened in _OUTER:
                    continue
            else:
                value = self._value(kind, text)
            if self._complete(value):
                yield self._current_line(), value
        if stack:
            raise self._error("the file ends in the middle of a value")

    def _maps_of_plain_lines(self) -> Iterator[tuple[int, Any]]:
        """Yield the maps of the next lines in blocks, until a block has to be parsed map by map."""
        while block := _MAP_LINES.match(self._text, self._at):
            values_by_line = _values_by_line(block[0])
            if values_by_line is None or {*map(type, chain.from_iterable(values_by_line))} != {dict}:
                self._tried_until = block.end()
                return
            for line, values in enumerate(values_by_line, self._current_line()):
                for value in values:
                    yield line, value
            self._at = block.end()
        self._tried_until = self._at + _LONG

    def _flat_map(self, inside: str) -> dict[str, Any] | None:
        """Parse the text between a map's braces on the fast path. Return None if the map must be parsed token by token."""
        values = _flat_values(inside, self._atoms)
        if values is None or len(values) % 2 or set(map(type, values[::2])) - {str}:
            return None
        return dict(zip(values[::2], values[1::2], strict=True))

    def _open(self, bracket: str) -> None:
        if len(self._stack) >= MAX_DEPTH:
            raise self._error(f"more than {MAX_DEPTH} brackets are open")
        is_outer = self._take_apart and not self._stack and bracket in _OUTER.values()
        self._stack.append((f"outer {bracket}" if is_outer else bracket, []))

    def _next(self) -> re.Match[str] | None:
        """Return the next token, or None at the end of the file. Reads more text if the token may continue in the next
        chunk.
        """
        while True:
            match = _TOKEN.match(self._text, self._at)
            if match is not None and (match.end() < len(self._text) or self._at_end):
                self._at = match.end()
                return match
            if self._at_end:
                blank = _BLANK.match(self._text, self._at)
                if blank is not None and blank.end() == len(self._text):
                    return None
                self._at = blank.end() if blank is not None else self._at
                raise self._error(f"not EDN: {self._text[self._at : self._at + 40]!r}")
            self._read_chunk()

    def _read_chunk(self) -> None:
        if len(self._text) - self._at > MAX_LINE_LENGTH:
            raise self._error(
                f"a word or string is longer than {MAX_LINE_LENGTH // 2**20} MB, so this is not a history"
            )
        line = self._current_line()
        # Read at least as much as is already buffered, so that a long string is not rescanned too often.
        chunk = self._file.read(max(_CHUNK, len(self._text) - self._at))
        self._at_end = not chunk
        self._text = self._text[self._at :] + chunk
        self._at, self._counted, self._line = 0, 0, line
        self._tried_until = 0

    def _current_line(self) -> int:
        self._line += self._text.count("\n", self._counted, self._at)
        self._counted = self._at
        return self._line

    def _error(self, message: str) -> BadLine:
        return BadLine(self._current_line(), message)

    def _complete(self, value: Any) -> bool:
        """Add a parsed value to the enclosing collection. Return True if it is instead a top-level value that should be
        yielded.
        """
        stack = self._stack
        while stack:
            kind, values = stack[-1]
            if kind in _CLOSING_BRACKETS:
                values.append(value)
                return False
            if kind in _OUTER:
                return True
            stack.pop()
            if kind == "discard":
                return False
        return True

    def _close(self, text: str) -> tuple[str, Any]:
        opened, values = self._stack.pop() if self._stack else ("", [])
        bracket = _OUTER.get(opened, opened)
        try:
            return opened, _collection(bracket, values, text)
        except ValueError as error:
            raise self._error(str(error)) from None

    def _value(self, kind: str | None, text: str) -> Any:
        if kind == "string":
            return _ESCAPE.sub(_unescaped, text[1:-1]) if "\\" in text else text[1:-1]
        if kind == "constant":
            return text[2:]
        name = text[1:]
        return chr(int(name[1:], 16)) if len(name) == 5 and name[0] == "u" else _CHARACTERS.get(name, name)

    def _atom(self, text: str) -> Any:
        try:
            return self._atoms[text]
        except ValueError as error:  # it has thousands of digits
            raise self._error(f"the number {text[:20]}... is too long") from error


class _Atoms(dict[str, Any]):
    """A cache that maps the text of an atom or plain string to its value, and parses the text on first access."""

    def __missing__(self, text: str) -> Any:
        value = int(text) if text.isdecimal() else text[1:-1] if text[0] == '"' else _parsed(text)
        if len(self) < _CACHE_SIZE:
            self[text] = value
        return value


def _values_by_line(text: str) -> list[list[Any]] | None:
    """Parse lines by translating them to JSON. Return None unless they have only the most common kinds of values."""
    parts = _KEYWORD_OR_STRING.split(_RECORD_TAG.sub("", text) if "#" in text else text)
    code = "\0".join(parts[::2])
    brackets = code.translate(_NOT_BRACKETS)
    for _ in range(_MAX_JSON_DEPTH):
        brackets = brackets.replace("[]", "")
    if brackets.strip("\n") or "null" in code:
        return None
    code = ",".join(code.replace(",", " ").replace("\n", "] [").split())
    for old, new in _JSON_REPLACEMENTS:
        code = code.replace(old, new)
    try:
        parts[::2] = code.split("\0")
        values_by_line: list[list[Any]] = _decode("[[" + '"'.join(parts) + "]]")
    except ValueError:
        return None
    return values_by_line


def _map_or_set(wrapper: dict[str, list[Any]]) -> Any:
    if "set" in wrapper:
        return _collection("#{", wrapper["set"], "}")
    return _collection("{", wrapper["map"], "}")


_decode = json.JSONDecoder(object_hook=_map_or_set, parse_float=lambda text: _parsed(text)).decode


def _flat_values(text: str, atoms: _Atoms) -> list[Any] | None:
    """Parse atoms, plain strings and collections of these. Return None if the text must be parsed token by token."""
    if '"' in text or "{" in text:
        words = _WORD.findall(text)
    else:
        words = text.replace("[", " [ ").replace("]", " ] ").replace(",", " ").split()
    try:
        has_brackets = "[" in text or "]" in text or "{" in text
        return _nested_values(words, atoms) if has_brackets else list(map(atoms.__getitem__, words))
    except ValueError:
        return None


def _nested_values(words: list[str], atoms: _Atoms) -> list[Any]:
    """Parse a list of words that includes brackets. Raises `ValueError` if the brackets do not match."""
    values: list[Any] = []
    enclosing: list[_Frame] = []
    """Each open bracket, and the values that precede it in the enclosing collection."""
    for word in words:
        if word.isdecimal():  # most list elements are numbers, and too many are distinct for the cache of atoms
            values.append(int(word))
        elif word in _CLOSING_BRACKETS:
            enclosing.append((word, values))
            values = []
        elif word == "]" or word == "}":
            if not 0 < len(enclosing) < _MAX_FLAT_DEPTH:
                raise ValueError("it closes nothing, or is nested too deeply")
            opening, outer_values = enclosing.pop()
            outer_values.append(_collection(opening, values, word))
            values = outer_values
        else:
            values.append(atoms[word])
    if enclosing:
        raise ValueError("it is never closed")
    return values


def _collection(opening: str, values: list[Any], closing: str) -> Any:
    """Return the array or object that stands for the values between two brackets. Raises `ValueError`."""
    if _CLOSING_BRACKETS.get(opening) != closing:
        raise ValueError(f"{closing!r} has no matching opening bracket")
    if opening == "#{":
        return sorted(values, key=lambda value: (type(value).__name__, repr(value)))
    if opening == "{":
        if len(values) % 2:
            raise ValueError("the last key of a map has no value")
        keys = values[::2]
        return dict(zip(keys if {*map(type, keys)} == {str} else map(_name, keys), values[1::2], strict=True))
    return values


def _parsed(text: str) -> Any:
    if text[0] == ":":
        return text[1:]
    if text in _NAMES:
        return _NAMES[text]
    if _INTEGER.fullmatch(text):
        return int(text.rstrip("N"))
    if _FLOAT.fullmatch(text) and math.isfinite(number := float(text.rstrip("M"))):
        return number
    # A symbol, or a number too large for a float. As infinity, such a number would equal other large numbers.
    return text


def _unescaped(match: re.Match[str]) -> str:
    escape = match[1]
    return chr(int(escape[1:], 16)) if len(escape) > 1 else _ESCAPES.get(escape, escape)


def _name(key: Any) -> str:
    return key if isinstance(key, str) else json.dumps(key, sort_keys=True)


def dumps(value: Any) -> str:
    """Return a JSON value as EDN. Arrays become vectors."""
    if value is None:
        return "nil"
    if isinstance(value, list | tuple):
        return f"[{' '.join(map(dumps, value))}]"
    if isinstance(value, dict):
        return f"{{{', '.join(f'{dumps(name)} {dumps(part)}' for name, part in value.items())}}}"
    return json.dumps(value, ensure_ascii=False)
