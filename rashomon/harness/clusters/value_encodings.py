"""The forms in which the tracer of a written value appears in packets and files. Uses only the standard library."""

from __future__ import annotations

import base64
import re
import struct
import zlib
from collections.abc import Callable, Sequence

TEXT = "text"
COMPRESSED = re.compile(rb"\x78[\x01\x5e\x9c\xda]|\x1f\x8b\x08")
"""Matches the beginning of a zlib or gzip stream."""
_MAX_INFLATED_BYTES = 1 << 20
_ZLIB_OR_GZIP = 47


def _varint(number: int) -> bytes:
    groups = [number >> shift & 0x7F for shift in range(0, number.bit_length(), 7)]
    return bytes([*(group | 0x80 for group in groups[:-1]), groups[-1]])


def _numeric(number: int) -> bytes:
    """Return the digits to the base 10,000, as in the types `numeric` and `jsonb`."""
    digits = [number // 10_000**power % 10_000 for power in (2, 1, 0) if number >= 10_000**power]
    return struct.pack(f"<{len(digits)}H", *digits)


def _in_base64(shift: int) -> Callable[[bytes], bytes]:
    """Return the encoding at one alignment, without the characters that depend on the neighboring bytes."""
    return lambda text: base64.b64encode(bytes(shift) + text)[(0, 2, 3)[shift] : (shift + len(text)) * 4 // 3]


_TEXT_ENCODINGS: dict[str, Sequence[Callable[[bytes], bytes]]] = {
    TEXT: [bytes],
    "base64": [_in_base64(shift) for shift in range(3)],
}
INTEGER_ENCODINGS: dict[str, Callable[[int], bytes]] = {
    "little-endian": struct.Struct("<I").pack,
    "big-endian": struct.Struct(">I").pack,
    "varint": _varint,
    "zigzag varint": lambda number: _varint(2 * number),
    "double": struct.Struct("<d").pack,
    "PostgreSQL numeric": _numeric,
    "nested pickle": lambda number: struct.pack("<I", number).decode("latin-1").encode(),
}
ENCODINGS = (*_TEXT_ENCODINGS, *INTEGER_ENCODINGS)


def needles(tracer: str, encoding: str) -> list[bytes]:
    """Return the bytes that stand for a tracer in an encoding."""
    if encoding in _TEXT_ENCODINGS:
        return [encode(tracer.encode()) for encode in _TEXT_ENCODINGS[encoding]]
    return [INTEGER_ENCODINGS[encoding](int(tracer))] if is_integer(tracer) else []


def is_integer(tracer: str) -> bool:
    """Return whether the `INTEGER_ENCODINGS` apply to a tracer."""
    return tracer.isdecimal() and 0 < int(tracer) < 2**32


def inflate(data: bytes | bytearray, start: int) -> tuple[bytes, int]:
    """Return what could be inflated from an offset, and the end of the compressed data, or 0 if it is not complete."""
    inflater = zlib.decompressobj(_ZLIB_OR_GZIP)
    content = b""
    size = 512  # most data is short, or not compressed at all
    while start < len(data) and not inflater.eof and len(content) < _MAX_INFLATED_BYTES:
        piece = data[start : start + size]
        try:
            content += inflater.decompress(piece, _MAX_INFLATED_BYTES - len(content))
        except zlib.error:
            break
        start += len(piece)
        size *= 2
    return content, start - len(inflater.unused_data) if inflater.eof else 0
