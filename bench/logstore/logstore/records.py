"""The record format of the log and the snapshot: a length, a checksum, and a payload with a key and its value."""

import json
import struct
import zlib
from typing import Any

from .bugs import Bug, Bugs

HEADER = struct.Struct(">II")  # the payload's length, the checksum
ENTRY = struct.Struct(">I?")  # the key's length, whether the value is a bare string rather than JSON
SECTOR_BYTES = 512


class CorruptionError(Exception):
    """A file has damage that no crash explains."""


def checksum(payload: bytes, bugs: Bugs) -> int:
    length = len(payload).to_bytes(4)
    seed = 0 if Bug.ZERO_RECORD in bugs else zlib.crc32(length)
    if Bug.PREFIX_CHECKSUM in bugs:
        payload = payload[:SECTOR_BYTES]
    return zlib.crc32(payload, seed)


def encode(key: str, value: Any, bugs: Bugs) -> bytes:
    is_string = isinstance(value, str)
    text = value if is_string else json.dumps(value)
    key_bytes = key.encode()
    value_bytes = text.encode(errors="surrogatepass")
    payload = ENTRY.pack(len(key_bytes), is_string) + key_bytes + value_bytes
    header = HEADER.pack(len(payload), checksum(payload, bugs))
    return header + payload


def decode(payload: bytes) -> tuple[str, Any]:
    key_length, is_string = ENTRY.unpack_from(payload)
    key_end = ENTRY.size + key_length
    key = payload[ENTRY.size : key_end].decode()
    text = payload[key_end:].decode(errors="surrogatepass")
    value = text if is_string else json.loads(text)
    return key, value


def scan(data: bytes, bugs: Bugs) -> tuple[list[tuple[str, Any]], int]:
    """Return the entries before the first damaged record, and the offset at which they end."""
    entries = []
    offset = 0
    while offset < len(data):
        start = offset + HEADER.size
        if start > len(data) and Bug.SHORT_HEADER not in bugs:
            break
        length, expected = HEADER.unpack_from(data, offset)
        payload = data[start : start + length]
        if len(payload) < length or checksum(payload, bugs) != expected:
            break
        entries.append(decode(payload))
        offset = start + length
    return entries, offset
