"""Hides the private keys that a log has over several lines, each of which may begin with a time or a level."""

from __future__ import annotations

import re
from string import ascii_letters, ascii_uppercase, digits
from typing import BinaryIO

from rashomon.secrets.log_budget import LOOKUP, MATCH, STEP, LogBudget
from rashomon.secrets.text import HIDDEN, hide_spans

_MAX_KEY_BYTES = 32 * 1024
_HEADER = re.compile(rb"-----BEGIN [A-Z ]{0,40}PRIVATE KEY[A-Z ]{0,9}-----(?=[^\n]{0,200}\n)")
_ONLY_BASE64 = bytes.maketrans(f"{ascii_letters}{digits}+/".encode(), b"x" * 64)
_FULL_LINE = re.compile(b"x" * 62 + b"[x=]{2,}")
"""Matches a line of a key in a text that has been translated with `_ONLY_BASE64`."""
_CAPITALS = ascii_uppercase.encode()
_MIN_CAPITALS = 8
_BASE64 = re.compile(rb"[A-Za-z\d+/]{2,}=*")
_HIDDEN = HIDDEN.encode()


def without_private_keys(block: bytes, budget: LogBudget) -> bytes:
    """Return a block of a log with `***` for the lines of each key. Other lines in between stay. Raises `OverBudget`."""
    parts: list[bytes] = []
    end = 0
    for header in budget.scan([_HEADER], block):
        budget.require(MATCH)
        parts.append(block[end : header.end()])
        if (end := block.find(b"-----", header.end())) < 0:
            end = len(block)
        parts.append(_without_key(block[header.end() : end], budget, is_complete=block.startswith(b"-----END", end)))
    return b"".join([*parts, block[end:]])


def _without_key(body: bytes, budget: LogBudget, *, is_complete: bool) -> bytes:
    spans = []
    for line in _FULL_LINE.finditer(body.translate(_ONLY_BASE64)):
        budget.require(LOOKUP)
        if len(line[0]) - len(body[line.start() : line.end()].translate(None, _CAPITALS)) >= _MIN_CAPITALS:
            spans.append(line.span())
    lines = hide_spans(body, spans).rsplit(b"\n", 3)
    if spans and len(lines) > 3 and is_complete and _HIDDEN not in lines[-2]:
        budget.require(MATCH + len(lines[-2]) * (STEP + len(lines[-3]) // 4))
        # The last line is shorter. The words that the line before it has too are those of the logger.
        lines[-2] = _BASE64.sub(
            lambda word: word[0] if len(word[0]) % 4 or word[0] in lines[-3] else _HIDDEN, lines[-2]
        )
    return b"\n".join(lines)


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
