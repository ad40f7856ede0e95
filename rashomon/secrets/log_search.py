"""Finds the secrets in a block of a log, and the few lines that have to be parsed because their secrets depend on context.

Parsing a line takes 10 to 600 microseconds, while a search for a literal takes about a nanosecond for each byte. Every pattern
here therefore begins with a literal, and is a necessary condition for a pattern of `text.py` or `known.py`. A new place there
needs a marker here. `tests/secrets/test_logs.py` compares the result with the redaction of every single line.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from functools import lru_cache

from rashomon.secrets.known import MIN_SECRET_LENGTH, PASSWORD_MARKERS, KnownSecrets, spellings
from rashomon.secrets.names import NAME_PART, can_be_secret
from rashomon.secrets.text import AFTER_BEARER, has_secret_name, named_places, occurrences

_NAME_BYTES = rb"[\w.\x80-\xff-]"
_SIMPLE_VALUE = re.compile(
    rb"""(?:(?<==)>)?[ \t]*(?:(")?(?>(?:basic|bearer|apikey|token) +|)"""
    rb"""(?P<generated>(?=[a-z_-]{0,40}+\d)[a-z\d][\w+=-]{21,2000}+(?:\.[\w+=-]{8,1000}+){0,2})(?(1)"|(?=,?\s|"))"""
    rb"""|"[^"\\\n]*"|(?>(?:basic|bearer|apikey|token) +|)[\w.,;&}\]=/+~-]{1,500}+(?![^\s"']))"""
)
"""Matches a value whose end does not depend on the rest of the line.

A `generated` token is too long to be a switch, a version or the name of a file, so `_ANY_GENERATED` can stand for it.
The scheme is an atomic group because early releases of Python 3.11 mismatch a group with a possessive quantifier.
"""
_ANY_GENERATED = b"0123456789abcdef0123456789abcdef"
_BEARER = re.compile(rb"Bearer(?<![\w\x80-\xff]Bearer)%b(?![\x80-\xff])" % AFTER_BEARER.encode())
"""Matches a token that is not next to a character outside ASCII, which may be a letter. Other tokens have a marker."""
_NAME_ENDS = [
    re.compile(rb"""%b%b{0,320}+(?=(\\?["']?[ \t]*[=:]))""" % (part, _NAME_BYTES))
    for part in NAME_PART.encode().split(b"|")
]
_ONLY_NAMES = bytes(byte if re.match(_NAME_BYTES, bytes([byte])) else ord(" ") for byte in range(256))
_MARKERS = [
    re.compile(marker)
    for marker in (
        rb"""://[^/\s:@]*:[^/\s"]+@""",
        rb""":[^\s:/,"']+@(?!\d+\])""",
        rb"identified (?:by|using|with|via)",
        rb"""pass(?:word(?: for |[ (]+e?[\\'"$]|>)|wd>)""",
        rb"secret>",
        rb"token>",
        rb"hook(?:s\.|(?<=webhook))",
        rb"bearer (?:(?<=[\x80-\xff]bearer )| *+[!-~]{0,4096}+[\x80-\xff!-~])",
        rb"private key",
        rb"loginmodule",
        rb"into[^\w][^(\n]{0,400}\([^()\n]*(?:pass|phrase|pw|pin(?![a-z]))",
    )
]
"""The markers of the places that have no name, in lower case."""
_PASSWORD_MARKERS = [re.compile(marker.encode()) for marker in PASSWORD_MARKERS]
_NAME_KEYS = (rb"(?<![^\s,])user=", rb"(?<![^\s,])db=", b'"user":"', b'"user": "', b'"dbname":"', b'"dbname": "')
"""What precedes the names of the user and the database in each line of a database's log."""
_DEPENDS_ON_DIGITS = [re.compile(marker) for marker in (rb"auth2", rb"\(\)\s*\{", rb"function ")]
"""The syntax of scripts in which it matters which digit is used, such as the parameter `$2` of a function."""
_NOT_IN_A_LOG = re.compile(r"[\ud800-\udc7f\udd00-\udfff]")
"""The surrogates that JSON can spell, but that stand for no byte."""
_MIN_LONG_TOKEN = 16
_MAX_FEW_SHAPES = 200
"""With more, searching the distinct shapes of a block first may cost more than it saves."""


class LogSearch:
    """Searches blocks of whole lines. A line is given by the position of its first byte."""

    def __init__(self, known: KnownSecrets, issued: Collection[str]) -> None:
        distinctive = known.values - known.indistinct_values
        values = spellings(distinctive).union(distinctive, issued)
        unusual = {value for value in values if len(value) < MIN_SECRET_LENGTH or "\n" in value}
        self._need_context = [re.compile(re.escape(text)) for text in _encoded([*unusual, "_variables: {"])]

        # There can be thousands of tokens, so their search looks for long words that consist of their characters.
        long_tokens = {token for token in issued if len(token) >= _MIN_LONG_TOKEN}
        self._values = _encoded(values - unusual - long_tokens)
        tokens = _encoded(long_tokens - unusual)
        alphabet = set(b"".join(tokens))
        self._tokens_by_start: dict[bytes, list[bytes]] = {}
        for token in tokens:
            self._tokens_by_start.setdefault(token[:MIN_SECRET_LENGTH], []).append(token)
        self._token_length = min(map(len, tokens), default=0)
        self._only_token_bytes = bytes(ord("x" if byte in alphabet else " ") for byte in range(256))

        ordinary = _encoded(known.indistinct_values)
        self._ordinary_words = [re.compile(_unless_name(word)) for word in ordinary]
        digits = bytes(set(b"0123456789").difference(b"".join(ordinary)))
        self._same_digits = bytes.maketrans(digits, digits[-1:] * len(digits))

    def lines_to_parse(self, block: bytes) -> set[int]:
        """Return the lines that neither their `shape` nor the spans that were found can stand for."""
        lines = _lines_matching(self._need_context, block)
        if self._ordinary_words and (scripts := _lines_matching(_DEPENDS_ON_DIGITS, block.lower())):
            lines |= scripts & _lines_matching(self._ordinary_words, block)
        return lines

    def places(self, block: bytes) -> tuple[list[tuple[int, int]], set[int]]:
        """Return the spans of the secrets that are certain from their places, and the lines that may have further places.

        Such a line has none if its `shape` has none.
        """
        lowered = block.lower()
        spans, unclear = _named_secrets(block, lowered)
        spans += (match.span(1) for match in _BEARER.finditer(block) if can_be_secret(match[1].decode(), "token"))
        lines = _lines_matching(_MARKERS, lowered) | _line_starts(block, unclear)
        if with_word := _lines_matching(self._ordinary_words, block):
            lines |= with_word & _lines_matching(_PASSWORD_MARKERS, lowered)
        return spans, lines

    def may_have_places(self, block: bytes) -> bool:
        """Return False for a block whose lines have only a few shapes, none of which has the place of a secret."""
        shapes = set(self.shape(block).split(b"\n"))
        return len(shapes) > _MAX_FEW_SHAPES or any(self.places(b"\n".join(shapes)))

    def known_spans(self, block: bytes) -> Iterator[tuple[int, int]]:
        """Yield the start and the end of each known secret that is hidden wherever it is."""
        yield from occurrences(self._values, block)
        if not self._tokens_by_start:
            return
        for word in re.finditer(b"x" * self._token_length + b"+", block.translate(self._only_token_bytes)):
            for start in range(word.start(), word.end() - self._token_length + 1):
                for token in self._tokens_by_start.get(block[start : start + MIN_SECRET_LENGTH], ()):
                    if block.startswith(token, start):
                        yield start, start + len(token)

    def shape(self, line: bytes) -> bytes:
        """Return a line with all its digits made equal. Most lines of a log differ only in their times and numbers."""
        return line.translate(self._same_digits)


def _named_secrets(block: bytes, lowered: bytes) -> tuple[list[tuple[int, int]], list[int]]:
    """Return the spans of the secrets after a name and a sign, and the positions where the rest of the line matters."""
    spans, unclear = [], []
    names = block.translate(_ONLY_NAMES)
    for match in (match for pattern in _NAME_ENDS for match in pattern.finditer(lowered)):
        start = names.rfind(b" ", 0, match.start()) + 1
        if not _is_secret_name(names[start : match.end()]):
            continue
        if not (value := _SIMPLE_VALUE.match(lowered, match.end(1))):
            unclear.append(start)
        elif value["generated"]:
            begin, end = value.span("generated")
            if _secret_span(block[start:begin] + _ANY_GENERATED + block[end : end + 1]):
                spans.append((begin, end))
        elif span := _secret_span(block[start : value.end() + 1]):  # the next character tells a setting from a sentence
            spans.append((start + span[0], start + span[1]))
    return spans, unclear


def _encoded(texts: Iterable[str]) -> list[bytes]:
    return [_NOT_IN_A_LOG.sub("?", text).encode("utf-8", "surrogateescape") for text in texts]


def _lines_matching(patterns: Iterable[re.Pattern[bytes]], block: bytes) -> set[int]:
    return _line_starts(block, (match.start() for pattern in patterns for match in pattern.finditer(block)))


def _line_starts(block: bytes, positions: Iterable[int]) -> set[int]:
    starts = set()
    end = 0
    for position in sorted(positions):
        if position >= end:  # a long line is not searched again for each of its matches
            starts.add(block.rfind(b"\n", 0, position) + 1)
            end = block.find(b"\n", position) + 1 or len(block)
    return starts


def _unless_name(word: bytes) -> bytes:
    """Return a pattern for a password such as `postgres`, except where it is a name, as in ` postgres@postgres`.

    After `user=`, the word can still be a password if the line is a script that goes on to use `$user`.
    """
    word = re.escape(word)
    after_key = b"".join(b"(?<!%b%b)" % (key, word) for key in _NAME_KEYS)
    return rb"%b(?![A-Za-z])(?<!@%b)(?!(?<= %b)@)(?:%b|(?=.*\$\{?(?:user|db)))" % (word, word, word, after_key)


@lru_cache(maxsize=4096)
def _is_secret_name(word: bytes) -> bool:
    return has_secret_name(word.decode("utf-8", "surrogateescape") + "=")


@lru_cache(maxsize=4096)
def _secret_span(setting: bytes) -> tuple[int, int] | None:
    """Return the bytes to hide in a name with its sign and value. Most logs repeat a few settings."""
    text = setting.decode("utf-8", "surrogateescape")
    place = next(named_places(text, is_prose=True), None)
    if place and place.is_literal:
        before, value = map(len, _encoded([text[: place.start], place.value]))
        return before, before + value
    return None
