"""The services and error codes of Maelstrom's protocol, and what each code says about the outcome of a request.

A definite error promises that the request had no effect and never will. After an indefinite error, the request may or may not
take effect. Every code that is not listed here is indefinite.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final

SERVICE_NAMES: Final = ("lin-kv", "seq-kv", "lww-kv", "lin-tso")


class ErrorCode(IntEnum):
    """The `code` of a message with the type `error`."""

    TIMEOUT = 0
    NODE_NOT_FOUND = 1
    NOT_SUPPORTED = 10
    TEMPORARILY_UNAVAILABLE = 11
    MALFORMED_REQUEST = 12
    CRASH = 13
    ABORT = 14
    KEY_DOES_NOT_EXIST = 20
    KEY_ALREADY_EXISTS = 21
    PRECONDITION_FAILED = 22
    TXN_CONFLICT = 30


_NAMES_BY_CODE = {code.value: code.name.lower().replace("_", "-") for code in ErrorCode}
_DEFINITE_CODES = frozenset(ErrorCode) - {ErrorCode.TIMEOUT, ErrorCode.CRASH}
_MAX_TEXT_LENGTH = 300


def error_body(code: ErrorCode, text: str) -> dict[str, Any]:
    """Return the body of an error message."""
    return {"type": "error", "code": code.value, "text": text}


def error_code(body: dict[str, Any]) -> int | None:
    """Return the code of an error message. Returns None for any other message, and for an error without an integer code."""
    code = body.get("code")
    return code if body.get("type") == "error" and type(code) is int else None


def is_definite(body: dict[str, Any]) -> bool:
    """Return whether an error message promises that the request had no effect."""
    return error_code(body) in _DEFINITE_CODES


def describe_error(body: dict[str, Any]) -> str:
    """Describe an error message for the history, as in `error 11 (temporarily-unavailable): no leader`."""
    code = error_code(body)
    description = "error without a code" if code is None else f"error {code}"
    if code in _NAMES_BY_CODE:
        description += f" ({_NAMES_BY_CODE[code]})"
    text = " ".join(str(body.get("text") or "")[:_MAX_TEXT_LENGTH].split())
    return f"{description}: {text}" if text else description
