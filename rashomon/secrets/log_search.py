"""Finds the lines in a block of a log that may have a secret, so that the other lines need not be parsed.

Parsing a line takes 10 to 600 microseconds, while a search for a literal takes about a nanosecond for each byte. Every pattern
here therefore begins with a literal, and is a necessary condition for a pattern of `text.py` or `known.py`. A new place there
needs a marker here. `tests/secrets/test_logs.py` compares the result with the redaction of every single line.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from functools import lru_cache

from rashomon.secrets.known import MIN_SECRET_LENGTH, PASSWORD_MARKERS, KnownSecrets, spellings
from rashomon.secrets.names import NAME_PART
from rashomon.secrets.text import has_secret_name, named_places

_NAME_BYTES = rb"[\w.\x80-\xff-]"
_SIMPLE_VALUE = re.compile(rb""">?[ \t]*(?:"[^"\\\n]*"|(?!basic|bearer|apikey|token)[\w.,;&}\]-]++(?![^\s"']))""")
"""Matches a value whose end does not depend on the rest of the line."""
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
        rb"bearer ",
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


class LogSearch:
    """Searches blocks of whole lines. A line is given by the position of its first byte."""

    def __init__(self, known: KnownSecrets, issued: Collection[str]) -> None:
        distinctive = known.values - known.indistinct_values
        short_tokens = (token for token in issued if len(token) < _MIN_LONG_TOKEN)
        self._values = [
            re.compile(re.escape(value)) for value in _encoded({*distinctive, *spellings(distinctive), *short_tokens})
        ]

        # There can be thousands of tokens, so their search looks for long words that consist of their characters.
        tokens = _encoded(token for token in issued if len(token) >= _MIN_LONG_TOKEN)
        alphabet = set(b"".join(tokens))
        self._token_starts = {token[:MIN_SECRET_LENGTH] for token in tokens}
        self._token_length = min(map(len, tokens), default=0)
        self._only_token_bytes = bytes(ord("x" if byte in alphabet else " ") for byte in range(256))

        ordinary = _encoded(known.indistinct_values)
        self._ordinary_words = [re.compile(_unless_name(word)) for word in ordinary]
        digits = bytes(set(b"0123456789").difference(b"".join(ordinary)))
        self._same_digits = bytes.maketrans(digits, digits[-1:] * len(digits))

    def lines_with_known_secrets(self, block: bytes) -> set[int]:
        """Return the lines that may have a known secret, or that their `shape` cannot stand for."""
        lines = _lines_matching(self._values, block) | _line_starts(block, self._tokens(block))
        if self._ordinary_words and (scripts := _lines_matching(_DEPENDS_ON_DIGITS, block.lower())):
            lines |= scripts & _lines_matching(self._ordinary_words, block)
        return lines

    def lines_with_places(self, block: bytes) -> set[int]:
        """Return the lines that may have the place of a secret. Such a line has none if its `shape` has none."""
        lowered = block.lower()
        lines = _lines_matching(_MARKERS, lowered) | _line_starts(block, self._secret_names(block, lowered))
        if with_word := _lines_matching(self._ordinary_words, block):
            lines |= with_word & _lines_matching(_PASSWORD_MARKERS, lowered)
        return lines

    def _tokens(self, block: bytes) -> Iterator[int]:
        if not self._token_starts:
            return
        for word in re.finditer(b"x" * self._token_length + b"+", block.translate(self._only_token_bytes)):
            starts = range(word.start(), word.end() - self._token_length + 1)
            yield from (start for start in starts if block[start : start + MIN_SECRET_LENGTH] in self._token_starts)

    def _secret_names(self, block: bytes, lowered: bytes) -> Iterator[int]:
        """Yield a position in each secret name before a sign, unless its value is no secret, as in `"auth": true`."""
        names = block.translate(_ONLY_NAMES)
        for match in (match for pattern in _NAME_ENDS for match in pattern.finditer(lowered)):
            start = names.rfind(b" ", 0, match.start()) + 1
            if _is_secret_name(names[start : match.end()]):
                value = _SIMPLE_VALUE.match(lowered, match.end(1))
                if not value or _has_secret(self.shape(block[start : value.end()])):
                    yield start

    def shape(self, line: bytes) -> bytes:
        """Return a line with all its digits made equal. Most lines of a log differ only in their times and numbers."""
        return line.translate(self._same_digits)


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
def _has_secret(setting: bytes) -> bool:
    return any(place.is_literal for place in named_places(setting.decode("utf-8", "surrogateescape"), is_prose=False))
