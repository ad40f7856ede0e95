"""Parses and writes the lines of Maelstrom's protocol::

    {"src": "n1", "dest": "n2", "body": {"type": "gossip", "values": [3, 7]}}

A body that goes from one node to another is never decoded. It arrives byte for byte as it was sent.
"""

from __future__ import annotations

import codecs
import json
from typing import Any

import msgspec

from rashomon.simulation.maelstrom.clients.client import Body
from rashomon.simulation.simulator.programs import mistakes

UNTYPED = "message"
"""The type of a message whose body has no usable `type`."""
_MAX_TYPE_LENGTH = 80
_MAX_DEPTH = 100
"""The maximum nesting of a body that is decoded. The checkers process values recursively."""


class _Envelope(msgspec.Struct, gc=False):
    src: str
    dest: str
    body: msgspec.Raw


class _TypedBody(msgspec.Struct, gc=False):
    type: Any = UNTYPED


_decode_envelope = msgspec.json.Decoder(_Envelope).decode
_decode_type = msgspec.json.Decoder(_TypedBody).decode
_decode = msgspec.json.Decoder().decode
encode_json = msgspec.json.Encoder().encode


def parse_line(node: str, line: bytes, is_initialized: bool = True) -> tuple[str, str, str, bytes]:
    """Return the source, destination, type and encoded body of a line that `node` printed. Raises `ProgramMistake`."""
    try:
        envelope = _decode_envelope(line)
        kind = _decode_type(envelope.body).type
    except (ValueError, RecursionError) as error:
        raise _explain(node, line, error, is_initialized) from None
    if type(kind) is not str or len(kind) > _MAX_TYPE_LENGTH:
        kind = UNTYPED
    return envelope.src, envelope.dest, kind, bytes(envelope.body)


def decode_body(node: str, line: bytes, text: bytes) -> Body:
    """Decode the body `text` of a line that `node` printed. Raises `ProgramMistake`."""
    try:
        body: Body = _decode(text)
    except (ValueError, RecursionError) as error:
        raise mistakes.invalid_json(node, line, str(error)) from None
    if text.count(b"[") + text.count(b"{") > _MAX_DEPTH and _is_too_deep(body):
        raise mistakes.invalid_json(node, line, f"it is nested more than {_MAX_DEPTH} levels deep")
    return body


def format_line(number: int, source: str, destination: str, body: bytes) -> bytes:
    """Return a line for a node's standard input. `number` identifies the message within the run."""
    return b'{"id":%d,"src":%b,"dest":%b,"body":%b}\n' % (number, encode_json(source), encode_json(destination), body)


def _is_too_deep(body: Body) -> bool:
    level: list[Any] = [body]
    for _ in range(_MAX_DEPTH):
        children = (child for value in level for child in (value.values() if type(value) is dict else value))
        level = [child for child in children if type(child) in (dict, list)]
        if not level:
            return False
    return True


def _explain(node: str, line: bytes, error: Exception, is_initialized: bool) -> mistakes.ProgramMistake:
    if line.startswith(codecs.BOM_UTF8):
        return mistakes.byte_order_mark(node, line)
    if not line.lstrip().startswith(b"{"):
        return mistakes.not_a_message(node, line)
    try:
        message = json.loads(line)
    except (ValueError, RecursionError) as problem:
        return mistakes.invalid_json(node, line, getattr(problem, "msg", str(problem)))
    body = message.get("body")
    if not is_initialized and message.get("src") is None and isinstance(body, dict) and body.get("type") != "init_ok":
        return mistakes.sent_before_init(node, line)
    for field, expected, noun in (("src", str, "a string"), ("dest", str, "a string"), ("body", dict, "an object")):
        if not isinstance(message.get(field), expected):
            problem_of_field = f"is not {noun}" if field in message else "is missing"
            if field not in message and field.title() in message:  # a Go struct without JSON tags
                problem_of_field = f"is spelled `{field.title()}`"
            return mistakes.invalid_envelope(node, line, f"`{field}` {problem_of_field}")
    return mistakes.invalid_json(node, line, str(error))  # such as NaN, which only Python's parser accepts
