"""Validates the shape of responses, and turns errors into outcomes. All workload clients share these functions."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from rashomon.checking.history.maelstrom_messages import describe_error, is_definite
from rashomon.checking.history.values import show
from rashomon.node.protocol import Outcome
from rashomon.simulation.maelstrom.clients.client import TIMEOUT, Body, Exchange, MalformedResponse

_COMMON_FIELDS = ("type", "msg_id", "in_reply_to")
_INTEGER_KEY = re.compile(r"0|[1-9][0-9]{0,17}")
_KINDS_BY_TYPE: dict[type, str] = {
    bool: "a boolean",
    int: "an integer",
    float: "a floating-point number",
    str: "a string",
    list: "a list",
    dict: "an object",
}


def call(
    request: Body, field: str | None = None, parse: Callable[[Any, str], Any] = lambda value, name: value
) -> Exchange:
    """Send one request, and return the outcome that `outcome_of` derives from the response."""
    return outcome_of(request, (yield request), field, parse)


def outcome_of(
    request: Body,
    response: Body,
    field: str | None = None,
    parse: Callable[[Any, str], Any] = lambda value, name: value,
) -> Outcome:
    """Return the outcome of a request. Raises `MalformedResponse`.

    A successful response must have `field`, and no other field of its own. The result is `parse(value, "`field`")`, or None if
    there is no such field.
    """
    if response is TIMEOUT:
        return Outcome.info("timeout")
    if response.get("type") == "error":
        return (Outcome.fail if is_definite(response) else Outcome.info)(describe_error(response))
    _check_type(request, response)
    _check_fields(response, field)
    return Outcome.ok(None if field is None else parse(response[field], f"`{field}`"))


def _check_type(request: Body, response: Body) -> None:
    expected = f"{request['type']}_ok"
    if response.get("type") != expected:
        actual = f"has the type {show(response['type'])}" if "type" in response else "has no `type`"
        raise MalformedResponse(f"the response to `{request['type']}` must have the type `{expected}`, but {actual}")


def _check_fields(response: Body, field: str | None) -> None:
    kind = response["type"]
    unexpected = next((name for name in response if name != field and name not in _COMMON_FIELDS), None)
    if field is not None and field not in response:
        hint = ", even if its value is empty or 0" if unexpected is None else f", but has {show(unexpected)} instead"
        raise MalformedResponse(f"`{kind}` must have the field `{field}`{hint}")
    if unexpected is not None:
        allowed = ", ".join(f"`{name}`" for name in (*_COMMON_FIELDS, field) if name)
        raise MalformedResponse(f"`{kind}` must not have the field {show(unexpected)} (its fields are {allowed})")


def as_list(value: Any, name: str) -> list[Any]:
    """Return a value that must be a list. Null counts as empty, because that is how Go encodes a nil slice."""
    if value is not None and not isinstance(value, list):
        raise wrong_type(name, "a list", value)
    return value or []


def as_integer(value: Any, name: str) -> int:
    """Return a value that must be an integer."""
    if type(value) is not int:
        raise wrong_type(name, "an integer", value)
    return value


def wrong_type(name: str, expected: str, value: Any) -> MalformedResponse:
    """Return the error for a part of a response that has the wrong JSON type."""
    return MalformedResponse(f"{name} must be {expected}, but is {_KINDS_BY_TYPE.get(type(value), 'null')}")


def key_in_request(key: str) -> int | str:
    """Return a key as nodes receive it. Keys are strings in a history, but nodes expect numeric keys to be integers."""
    return int(key) if _INTEGER_KEY.fullmatch(key) else key
