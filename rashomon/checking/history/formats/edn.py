"""Reading and writing EDN, the notation of Jepsen's histories. Files are read as a stream.

EDN values become JSON values:

    keyword, symbol, character    string, a keyword without its colon
    list, vector                  array
    set                           sorted array, so that equal sets are equal
    tagged value                  the value without its tag

See https://github.com/edn-format/edn. There are two parsers. `_Reader` reads any text token by token, and reports all
errors. `_parse_as_json` is the fast path for one value. The events of a history differ mostly in their numbers and strings,
which JSON writes in the same way, so it translates only the text between these literals, and caches the translations.
"""

from __future__ import annotations

import json
import math
import re
from contextlib import suppress
from functools import lru_cache
from io import StringIO
from typing import Any, TextIO

import msgspec

from rashomon.checking.history.formats.text import MAX_LINE_LENGTH, BadLine, NumberedItems
from rashomon.checking.history.values import MAX_DEPTH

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
_LITERAL = re.compile(
    r"""( [-"\#0-9]  # a pattern that starts with a character class is found faster
      (?: (?<=") [^"\\\0-\x1f]*+ (?: \\["\\ntrbf] [^"\\\0-\x1f]*+ )* "
        | (?<=[\s,{][-0-9]) [0-9.]{0,30}+ (?<=[0-9]) (?=[\s,\])}])
        | (?<=[\[(][-0-9]) [-0-9 ]* (?<=[0-9]) (?=[\s,\])}])
        | (?<=[\s,\[({]\#) \{ [^{}]*+ \}
      ) )""",
    re.VERBOSE,
)
"""Matches a string that is also JSON, a number, the integers with which a vector or list begins, or a set without maps."""
_EVENT_END = re.compile(r"\}(?=,?\n ?[#{]|\n?\Z|[\s,]*+(?:#[\w.]++)?\{:(?:index|time|type|process|f|value) )")
"""Matches a brace that probably ends an event. A wrong guess only costs time."""
_JSON_BRACKETS = {"[": "[", "(": "[", "{": "{", "]": "]", ")": "]", "}": "}"}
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
_CHUNK = 1 << 15
_LONG = 1000
"""The length, in characters, of a number or of text between literals that is left to the token parser."""
_MAX_JSON_DEPTH = 20
_NOT_PLAIN = (ValueError, msgspec.DecodeError)
_decode = msgspec.json.Decoder().decode

_Frame = tuple[str, list[Any]]
"""A parser stack entry: an open bracket or a prefix (`tag`, `discard`) that awaits a value, and the values read so far."""


def read_items(file: TextIO) -> NumberedItems:
    """Yield each value in an EDN file, paired with the number of the line on which it ends.

    If a vector or list encloses the whole file, its elements are yielded instead. Raises `BadLine` if the text is not
    EDN.
    """
    return _Reader(file).items()


def loads(text: str) -> Any:
    """Parse a string that contains exactly one EDN value. Raises `BadLine` if it contains anything else."""
    if text.isdecimal() and len(text) < _LONG:
        return int(text)  # by far the most frequent value
    with suppress(*_NOT_PLAIN):
        return _parse_as_json(f" {text} ")  # a number is a literal only between delimiters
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
        """The end of the last text that the fast path could not parse."""
        self._at_end = False
        self._stack: list[_Frame] = []

    def items(self) -> NumberedItems:
        stack = self._stack
        while True:
            if self._at >= self._tried_until and (not stack or (len(stack) == 1 and stack[0][0] in _OUTER)):
                yield from self._plain_events()
            match = self._next()
            if match is None:
                break
            kind = match.lastgroup
            text = match[match.lastgroup or 0]
            if kind == "atom":
                try:
                    value = _parsed(text)
                except ValueError as error:  # it has thousands of digits
                    raise self._error(f"the number {text[:20]}... is too long") from error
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

    def _plain_events(self) -> NumberedItems:
        """Yield the next events on the fast path, until one has to be parsed token by token."""
        while True:
            line = self._current_line()
            for end in _EVENT_END.finditer(self._text, self._at):
                self._tried_until = end.end()
                text = self._text[self._at : self._tried_until]
                try:
                    event = _parse_as_json(text)
                except _NOT_PLAIN:
                    return
                self._at = self._tried_until
                line += text.count("\n")
                yield line, event
            if self._at_end or len(self._text) - self._at > 1:
                self._tried_until = len(self._text)
                return
            self._read_chunk()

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
        chunk = self._file.read(max(_CHUNK, len(self._text) - self._at)) + self._file.readline(32 * _CHUNK)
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


def _parse_as_json(text: str) -> Any:
    """Parse one value by translating it to JSON. Raises one of `_NOT_PLAIN` if the text is unusual or invalid."""
    parts = _LITERAL.split(text)
    brackets = separator = ""
    for position in range(1, len(parts), 2):
        parts[position - 1], brackets, separator = _translate(parts[position - 1], brackets, separator)
        literal = parts[position]
        if literal[0] == '"':
            continue
        if separator == ":":
            parts[position] = f'"{int(literal)}"'
        elif literal[0] == "#":
            parts[position] = _translate_set(literal)
        elif " " in literal:
            parts[position] = literal.replace(" ", ",")
    parts[-1] = _translate(parts[-1], brackets, separator, True)[0]
    return _decode("".join(parts))


@lru_cache(maxsize=10_000)
def _translate(text: str, brackets: str, separator: str, is_last: bool = False) -> tuple[str, str, str]:
    """Translate the text before a literal, or after the last one, to JSON.

    `brackets` has the open brackets, and a `#` for a tag that awaits its value. `separator` is what JSON needs before the
    next value. Both are returned as they are after the literal. Raises `ValueError`, but leaves most errors to the JSON parser.
    """
    if len(text) > _LONG or ";" in text or '"' in text:
        raise ValueError("it is long, or has a comment or an unusual string")
    translation = ""
    end = 0
    text += "" if is_last else '""'  # stands for the literal
    while match := _TOKEN.match(text, end):
        kind, token, end = match.lastgroup, match[match.lastgroup or 0], match.end()
        if kind == "close" and _CLOSING_BRACKETS.get(brackets[-1:]) == token:
            translation += _JSON_BRACKETS[token]
            brackets, separator = brackets[:-1], ","
        elif kind == "tag" and not brackets.endswith("#"):
            brackets += "#"
        else:
            translation += separator
            brackets = brackets.removesuffix("#")
            separator = ":" if brackets.endswith("{") and separator != ":" else ","
            if kind == "atom":
                value = _parsed(token)
                translation += json.dumps(_name(value) if separator == ":" else value, ensure_ascii=False)
            elif token in ("[", "(", "{") and len(brackets) < _MAX_JSON_DEPTH:
                translation += _JSON_BRACKETS[token]
                brackets, separator = brackets + token, ""
            elif kind != "string":
                raise ValueError("it is a rare or misplaced token, or is nested deeply")
    if (is_last and brackets) or not _BLANK.fullmatch(text, end):
        raise ValueError("it is not EDN")
    return translation, brackets, separator


@lru_cache(maxsize=32)
def _translate_set(text: str) -> str:
    return msgspec.json.encode(_collection("#{", _parse_as_json(f"[{text[2:-1]}]"), "}")).decode()


def _collection(opening: str, values: list[Any], closing: str) -> Any:
    """Return the array or object that stands for the values between two brackets. Raises `ValueError`."""
    if _CLOSING_BRACKETS.get(opening) != closing:
        raise ValueError(f"{closing!r} has no matching opening bracket")
    if opening == "#{":
        return sorted(values, key=lambda value: (type(value).__name__, repr(value)))
    if opening == "{":
        if len(values) % 2:
            raise ValueError("the last key of a map has no value")
        return dict(zip(map(_name, values[::2]), values[1::2], strict=True))
    return values


@lru_cache(maxsize=10_000)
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
