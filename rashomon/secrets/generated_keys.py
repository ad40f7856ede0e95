"""Finds what may be a generated key in a file, although no name marks it as a secret."""

from __future__ import annotations

import re
from collections.abc import Iterator

from rashomon.secrets.key_paths import has_hint
from rashomon.secrets.names import RANDOM_WORD, words_of

_BASE64_WORD = re.compile(r"[\w+/-]{22,}")
_CHANGE_OF_CASE = re.compile(r"[a-z\d][A-Z]")
_BYTES_AS_NUMBERS = re.compile(r"(?:\b(?:0x\w\w|\d{1,3}),\s*){15,}|(?:\\x\w\w(?:(?!\\x).){0,12}){4,}")
_BYTE = re.compile(r"(?:\\x|\b0x)([\da-fA-F]{2})|\b(\d{1,3})\b")
_MIN_IRREGULAR_BYTES = 2
_MIN_DISTINCT_DIGITS = 5
_HEXADECIMAL = re.compile(r"[\da-f-]+")
_BEFORE_DIGEST = re.compile(r"(@sha256:|/(commits?|blob|tree)/)$")
_IDENTIFIER_NAME = re.compile(r"(^|_)(id|[ug]uid|namespace|commit|revision|(eval)?sha|digest|checksum)$")
_HASHING = re.compile(r"\bsha\d+\(")


def keys_in(text: str, *, is_program: bool = False) -> Iterator[tuple[int, int]]:
    """Yield the spans of the words that may be generated keys. The digest of an image or a commit is none."""
    for word in RANDOM_WORD.finditer(text):
        before = text[max(0, word.start() - 200) : word.start()].rpartition("\n")[2]
        is_harmless = _BEFORE_DIGEST.search(before) or (is_program and _is_identifier(word[0], before))
        if not (is_harmless and _HEXADECIMAL.fullmatch(word[0])):
            yield word.span()
    for word in _BASE64_WORD.finditer(text):
        is_mixed = len(_CHANGE_OF_CASE.findall(word[0])) > len(word[0]) // 16  # unlike `HERE/redis-7-2/bin/server`
        if is_mixed and not word[0].isupper() and RANDOM_WORD.search(re.sub("[_+/-]", "", word[0])):
            yield word.span()


def _is_identifier(word: str, before: str) -> bool:
    """Return whether a UUID or a hash is too regular to be random, or follows a name such as `TENANT_ID`."""
    is_named = _IDENTIFIER_NAME.search(words_of(before)) and not _HASHING.search(before)
    grants_access = has_hint(before) or "sess" in before.lower()
    return len(set(word) - {"-"}) < _MIN_DISTINCT_DIGITS or bool(is_named and not grants_access)


def has_random_bytes(text: str) -> bool:
    """Return whether a text spells out bytes that may be a key, unlike the padding and the small numbers of a protocol."""
    for numbers in _BYTES_AS_NUMBERS.findall(text):
        values = {int(digits, 16) if digits else int(decimal) for digits, decimal in _BYTE.findall(numbers)}
        if len(values - {*range(0x10), 0xFF}) >= _MIN_IRREGULAR_BYTES:
            return True
    return False
