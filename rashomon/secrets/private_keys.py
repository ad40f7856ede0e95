"""Hides the private keys that a log has over several lines, each of which may begin with a time or a level."""

from __future__ import annotations

import re
from typing import BinaryIO

from rashomon.secrets.text import HIDDEN

_MAX_KEY_BYTES = 32 * 1024
_KEY = re.compile(rb"(-----BEGIN [A-Z ]{0,40}PRIVATE KEY[A-Z ]{0,9}-----)(?=[^\n]{0,200}\n)(?s:(.*?))(?=-----|\Z)")
"""Matches the header of a key, and the text up to the next header or footer."""
_FULL_LINE = re.compile(rb"(?<![A-Za-z\d+/])(?=[A-Za-z\d+/=]{64})(?=(?:[a-z\d+/]*+[A-Z]){8})[A-Za-z\d+/=]++")
_BASE64 = re.compile(rb"[A-Za-z\d+/]{2,}=*")
_HIDDEN = HIDDEN.encode()


def without_private_keys(block: bytes) -> bytes:
    """Return a block of a log with `***` for the lines of each key. Other lines in between stay."""
    return _KEY.sub(_without_body, block)


def _without_body(key: re.Match[bytes]) -> bytes:
    body, count = _FULL_LINE.subn(_HIDDEN, key[2])
    lines = body.rsplit(b"\n", 3)
    if count and len(lines) > 3 and key.string.startswith(b"-----END", key.end()) and _HIDDEN not in lines[-2]:
        # The last line is shorter. The words that the line before it has too are those of the logger.
        lines[-2] = _BASE64.sub(
            lambda word: word[0] if len(word[0]) % 4 or word[0] in lines[-3] else _HIDDEN, lines[-2]
        )
    return key[1] + b"\n".join(lines)


def rest_of_key(block: bytes, log: BinaryIO) -> bytes:
    """Read the remaining lines of the key within which a block ends, if there is one."""
    lines = []
    size = 0
    last = block.rfind(b"-----BEGIN", -_MAX_KEY_BYTES)
    is_open = last >= 0 and b"-----END" not in block[last:]
    while is_open and size < _MAX_KEY_BYTES and (line := log.readline()):
        lines.append(line)
        size += len(line)
        is_open = b"-----END" not in line
    return b"".join(lines)
