"""The patterns that find the possible secrets in a block of a log.

Parsing a line takes 10 to 600 microseconds, while a search for a literal takes about a nanosecond for each byte. Every pattern
here therefore begins with a literal, and is a necessary condition for a pattern of `text.py` or `known.py`. A new place there
needs a marker here. `tests/secrets/test_logs.py` compares the result with the redaction of every single line.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from string import ascii_lowercase

from rashomon.secrets.known import BETWEEN_WORDS, PASSWORD_MARKERS
from rashomon.secrets.names import NAME_ENDINGS, NAME_PARTS, WORD_WITHOUT_SECRET
from rashomon.secrets.text import AFTER_BEARER, AFTER_COUNTER_NAME, NODE_NAME

_NAME_BYTES = rb"[\w.\x80-\xff-]"
_SCHEME = rb"(?>(?:basic|bearer|apikey|token) +|)"
"""An atomic group, because early releases of Python 3.11 mismatch a group with a possessive quantifier."""
_GENERATED = rb"(?P<generated>(?=[A-Za-z_-]{0,40}+\d)[A-Za-z\d][\w+=-]{21,2000}+(?:\.[\w+=-]{8,1000}+){0,2})"
"""Matches a token that is too long to be a switch, a version or the name of a file, so `ANY_GENERATED` can stand for it."""
ANY_GENERATED = b"0123456789abcdef0123456789abcdef"
SIMPLE_VALUE = re.compile(
    rb"""(?:(?<==)>)?[ \t]*(?P<value>(["'])?%b%b(?(2)\2(?!')|(?=,?\s|"|&[\w-]+=))"""
    rb"""|"[^"\\\n]*"|'[^'\\\n]*'(?!')|%b[\w.,;&}\]=/+~-]{1,500}+(?![^\s"']))""" % (_SCHEME, _GENERATED, _SCHEME)
)
"""Matches a value whose end does not depend on the rest of the line."""
BEARER = re.compile(
    rb"Bearer(?<![\w\x80-\xff]Bearer)(?=(?: +%b(?![\w.~+/=-]))?)%b(?![\x80-\xff])" % (_GENERATED, AFTER_BEARER.encode())
)
"""Matches a token that is not next to a character outside ASCII, which may be a letter. Other tokens have a marker."""
_SIGN = rb"""(?=(\\?["']?[ \t]*[=:])(?![ ]?["']?(?:bearer )?\*\*\*))"""
NAME_ENDS = [
    re.compile(pattern + _SIGN)
    for pattern in (
        *(rb"%b%b{0,80}+" % (part.encode(), _NAME_BYTES) for part in NAME_PARTS if part != "token"),
        rb"token(?!%b)%b{0,80}+" % (AFTER_COUNTER_NAME.encode(), _NAME_BYTES),
        *(rb"%b[\d_.\x80-\xff-]{0,80}+" % ending.encode() for ending in NAME_ENDINGS if ending != "key"),
        rb"key(?<=%bkey)[\d_.\x80-\xff-]{0,80}+" % _NAME_BYTES,
    )
]
LONE_KEY = re.compile(rb"KEY(?<!%bKEY)%b" % (_NAME_BYTES, _SIGN))
"""Matches the only name that is secret in capitals alone."""
ONLY_NAMES = bytes(byte if re.match(_NAME_BYTES, bytes([byte])) else ord(" ") for byte in range(256))
LOGIN = re.compile(
    rb""":(?=//|[^\s:/,"'@]*+@)(?!(?://[\w.-]{0,19}+:)?\*\*\*@(?![^/\s"]*@))"""
    rb"""(?://[\w.-]{0,19}+:(?!(?:%b)@)(?P<password>[a-z\d][\w+=%%-]{5,200}+)@(?![^/\s"]*@)"""
    rb"""|//[^/\s:@]*+:[^/\s"]+@|//[^/\s:@]{8,}+(?::[\w-]*)?@|(?!\d{1,5}@)(?=[^\s:/,"']+@(?!\d+\]))(?!%b))"""
    % (WORD_WITHOUT_SECRET.lower().encode(), NODE_NAME.encode())
)
"""Matches what may be a login before a host. The `password` of an ordinary URL is certain."""
MARKERS = [
    re.compile(marker)
    for marker in (
        rb"identified (?:by|using|with|via)",
        rb"""pass(?:word(?: for |[ (]+e?[\\'"$]|>)|wd>)""",
        rb"secret>",
        rb"token>",
        rb"https://(?:hooks\.|[\w./\x80-\xff-]{0,800}webhook)",
        rb"bearer (?:(?<=[\x80-\xff]bearer )| *+[!-~]{0,4096}+[\x80-\xff!-~])",
        rb"begin [a-z ]{0,40}private key[a-z ]*+-----[^\S\n]*+\S",
        rb"_variables: \{",
        rb"loginmodule",
    )
]
"""The markers of the other places that have no name, in lower case."""
_TABLE = rb"[^\S\n]++[^\s(]{1,200}+[^\S\n]*+\("
_INTO = b"into" + _TABLE
INSERT = re.compile(_INTO + rb"[^()\n]*(?:pass|phrase|pw|pin)")
"""The marker of an `INSERT` with a column that resembles a password, such as `passenger`."""
COLUMNS = re.compile(rb"[Ii][Nn][Tt][Oo]%b(?=([^()\n]*+))" % _TABLE)
SCRIPT_MARKERS = [re.compile(marker.encode()) for marker in PASSWORD_MARKERS]
_NAME_KEYS = (rb"(?<![^\s,])user=", rb"(?<![^\s,])db=", b'"user":"', b'"user": "', b'"dbname":"', b'"dbname": "')
"""What precedes the names of the user and the database in each line of a database's log."""
NEEDS_PARSING = re.compile(rb"[Aa][Uu][Tt][Hh]2|\$\{?\d|_variables: \{")
"""Matches a line for which its shape cannot stand: a digit matters, as in the parameter `$2`, or names follow secret keys."""
_NO_LETTERS = bytes(byte for byte in range(256) if not bytes([byte]).islower())
_FIRST_WORD = re.compile(rb"_?([a-z]*)")
LEAD_IN = re.compile(rb"""(?:://:|(?:://|(?<![\w.-]))(?:[\w.-]+["']? ?[=:] ?["']?(?:Bearer |Basic )?|Bearer ))\Z""")
"""Matches the name and the sign before a secret, or the user in a URL."""


def searched_form(block: bytes) -> bytes:
    """Return the text of the same length to which the patterns apply, except for `BEARER`."""
    return LONE_KEY.sub(b"pwd", block).lower()


def possible_in(lowered: bytes, searched: Sequence[re.Pattern[bytes]]) -> list[re.Pattern[bytes]]:
    """Return the patterns whose first word is among the letters of a block, which are faster to search than the block."""
    letters = lowered.translate(None, _NO_LETTERS)
    word_by_pattern = {pattern: _FIRST_WORD.split(pattern.pattern, 1)[1] for pattern in searched}
    alphabet = {letter for letter in ascii_lowercase.encode() if letter in letters}  # far faster than a word
    present = {word for word in set(word_by_pattern.values()) if alphabet.issuperset(word) and word in letters}
    return [pattern for pattern, word in word_by_pattern.items() if word in present]


def insert_into(column_lists: Iterable[bytes]) -> re.Pattern[bytes]:
    """Return the marker of an `INSERT` with one of these lists of `COLUMNS`."""
    return re.compile(b"%b(?:%b)" % (_INTO, b"|".join(re.escape(searched_form(columns)) for columns in column_lists)))


def value_after(lead_in: bytes) -> re.Pattern[bytes]:
    """Return a pattern for a `LEAD_IN` with a value whose end is certain. The number of a counter is no such value."""
    start = re.escape(lead_in)
    if lead_in.startswith(b"://"):
        return re.compile(rb"""%b[\w+=.~%%-]++(?=@(?![^/\s"]*@))""" % start)
    is_quoted = lead_in.endswith((b"'", b'"'))
    end = rb"%b(?!')" % lead_in[-1:] if is_quoted else rb"""[,;]?\s|"|&[\w-]+="""
    other = rb"(?i:basic|bearer|apikey|token) |\d++[^\w-]"
    return re.compile(rb"%b(?<![\w.-]%b)(?!%b)[\w+=./~%%-]++(?=%b)" % (start, start, other, end))


def unless_name(word: bytes) -> re.Pattern[bytes]:
    """Return a pattern for a password such as `postgres`, except where it is a name, as in ` postgres@postgres`.

    After `user=`, the word can still be a password if the line is a script that goes on to use `$user`.
    """
    word = re.escape(word)
    after_key = b"".join(b"(?<!%b%b)" % (key, word) for key in _NAME_KEYS)
    in_login = rb"(?<!@%b)(?!(?<![:/]%b)@[\w\[])" % (word, word)
    return re.compile(rb"%b(?![A-Za-z])%b(?:%b|(?=[^$\n]{0,200}+\$\{?(?:user|db)))" % (word, in_login, after_key))


def after_marker(words: Iterable[bytes], marker: re.Pattern[bytes]) -> re.Pattern[bytes]:
    """Return a pattern for the passwords such as `postgres` that closely follow one of the `SCRIPT_MARKERS`."""
    between = BETWEEN_WORDS.encode()
    return re.compile(
        rb"""%b(?:[\w-]{0,20}+(?:%b|[ =,"']{0,4}+))??(?:[\w.-]{1,40}+(?:[ :/]["']?|%b))??(?:%b)\b"""
        % (marker.pattern, between, between, b"|".join(re.escape(word.lower()) for word in words))
    )
