"""Formats messages, records and operations as short phrases for traces and reports.

A protocol has a template for each type of message and record. In a template, `{ballot:pair}` stands for the field
`ballot` in the format `pair`. The formats are the keys of `_FORMATS`::

    templates = {"accept": "accept: {entries:slots} (ballot {ballot:pair})"}
    describe_message(message, templates)    # accept: slot 7 is p3's write k0 17 (ballot 2.1)

A type may have several templates. The first template whose fields all exist in the message is used.
"""

from __future__ import annotations

import json
import string
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any

MessageTemplates = Mapping[str, str | Sequence[str]]
"""Maps each message or record type to a template, or to a list of alternative templates."""

_MAX_FIELD_LENGTH = 90
"""The maximum number of characters in the description of one field. Longer descriptions are truncated."""


def describe_message(message: Mapping[str, Any], templates: MessageTemplates | None = None) -> str:
    """Describe a message or record with the first template that fits it.

    If no template fits, the result lists the type and all fields, such as `accept ballot 2.1, entries 7: p3's write k0
    17, commit 6`.
    """
    candidates = (templates or {}).get(str(message.get("type")), ())
    for candidate in (candidates,) if isinstance(candidates, str) else candidates:
        try:
            return _FORMATTER.vformat(candidate, (), message)
        # The template expects other fields, or another version of the message.
        except (KeyError, IndexError, TypeError, ValueError):
            continue
    fields = [f"{name} {_json_value(value)}" for name, value in message.items() if name != "type"]
    return f"{message.get('type', 'message')} {', '.join(fields)}".strip()


def describe_value(value: Any, format: str = "") -> str:
    """Describe a value in the given format, a key of `_FORMATS`. Falls back to the generic format if the value does not
    fit.
    """
    try:
        return _FORMATS[format](value)
    except (KeyError, IndexError, TypeError, ValueError):
        return _json_value(value)


def describe_operation(operation: Mapping[str, Any]) -> str:
    """Format an operation compactly, such as `write k0 17` or `read k0`."""
    value = operation.get("value")
    argument = "" if value is None else f" {json.dumps(value)}"
    return _shorten(f"{operation['f']} {operation.get('key', '')}{argument}".strip())


# The formatters that `_FORMATS` refers to.


def _json_value(value: Any) -> str:
    """Format any JSON value. Operations and client requests become phrases, and other values become JSON without brackets."""
    if isinstance(value, dict):
        if "f" in value:
            return describe_operation(value)
        return _shorten(" ".join(f"{name}={_json_value(part)}" for name, part in value.items()) or "nothing")
    if not isinstance(value, list | tuple):
        return value if isinstance(value, str) else json.dumps(value)
    if len(value) == 3 and isinstance(value[0], str) and isinstance(value[2], dict) and "f" in value[2]:
        return f"{value[0]}'s {describe_operation(value[2])}"
    if len(value) == 3 and value[0] is None and isinstance(value[2], dict):
        return f"members are {' '.join(value[2])}"
    if len(value) == 2 and isinstance(value[0], int) and isinstance(value[1], list | dict):
        return _shorten(f"{value[0]}: {_json_value(value[1])}")
    return _list(_json_value, value)


def _pair(value: Any) -> str:
    """Format a ballot, proposal number or version, such as `[3, 1]`, as `3.1`."""
    return "none" if value is None else ".".join(map(str, value))


def _request(value: Any) -> str:
    """Format a request `[client, sequence, operation]` as a phrase such as `p3's write k0 17`."""
    return "nothing" if value is None else _json_value(value)


def _list(describe: Callable[[Any], str], values: Any) -> str:
    return _join(map(describe, values), "; ")


def _slot(value: Any) -> str:
    """Format a slot of a Multi-Paxos log, given as a slot number, `[slot, decree]` or `[slot, ballot, decree]`."""
    if isinstance(value, int):
        return f"slot {value}"
    under = f" under {_pair(value[1])}" if len(value) == 3 else ""
    return f"slot {value[0]}{under} is {_decree(value[-1])}"


def _decree(value: Any) -> str:
    """Format the list of requests in one slot of a Multi-Paxos log."""
    return _shorten(", ".join(map(_json_value, value)) or "a no-op")


def _entry(value: Any) -> str:
    """Format a Raft log entry `[term, request]` as a phrase such as `p3's write k0 17 (term 2)`."""
    term, request = value
    if isinstance(request, dict):
        return f"the members are {' '.join(request['members'])} (term {term})"
    return f"{'a no-op' if request is None else _json_value(request)} (term {term})"


def _effect(value: Any) -> str:
    """Format an operation's effect `[key, value]` as a phrase such as `k0.0: 17`."""
    match value:
        case [str(key), None]:
            return f"{key}: no value"
        case [str(key), new]:
            return f"{key}: {_json_value(new)}"
    return "no change" if value is None else _json_value(value)


def _update(value: Any) -> str:
    """Format an update that a primary sends to its backups. There are three forms:

    - An effect, `[client, sequence, result, effect]`, becomes `p3's request 0 changes k0.0: 17`.
    - An operation, `[client, sequence, operation]`, becomes `p3's write k0.0 17`.
    - A membership change, `[None, 0, replicas]`, becomes `members may be n1 n2`.
    """
    if value[0] is None:
        return f"members may be {' '.join(value[2])}"
    if len(value) == 3:
        return _json_value(value)
    client, sequence, _, effect = value
    request = f"{client}'s request {sequence}"
    if effect is None:
        return f"{request} changes nothing"
    if isinstance(effect, dict):
        return f"{request} is {_json_value(effect)}"
    key, change = effect
    if change is None:
        return f"{request} deletes {key}"
    parts = change if isinstance(change, list) else [change]
    return f"{request} changes {key}: {' '.join(part if isinstance(part, str) else json.dumps(part) for part in parts)}"


def _steps(value: Any) -> str:
    """Format the steps of a transaction: `[["r", "x", null], ["append", "y", 5]]` becomes `r x, append y 5`."""
    parts = [f"{f} {key}" if written is None else f"{f} {key} {_json_value(written)}" for f, key, written in value]
    return _join(parts)


def _modes(value: Any) -> str:
    """Format a cache's permissions: `{"x": "read", "y": ["write", 3, 17]}` becomes `x to read, y to write (17)`."""
    parts = [
        f"{key} to {held[0]} ({_json_value(held[2])})" if isinstance(held, list) else f"{key} to {held}"
        for key, held in dict(value).items()
    ]
    return _join(parts)


def _released_items(value: Any) -> str:
    """Format the items that a cache releases. Each key maps to the permission that the cache keeps, if any.

    For example, `{"x": null, "y": "read"}` becomes `x, the right to write y`.
    """
    return _shorten(", ".join(f"the right to write {key}" if keeps else key for key, keeps in dict(value).items()))


def _versions(value: Any) -> str:
    """Format item versions, with optional values: `{"x": 2, "y": [3, 17]}` becomes `x version 2, y version 3 (17)`."""
    parts = [
        f"{key} version {item[0]} ({_json_value(item[1])})" if isinstance(item, list) else f"{key} version {item}"
        for key, item in dict(value).items()
    ]
    return _join(parts)


def _view(value: Any) -> str:
    """Format a primary-backup view `[number, primary, since, members]` as a phrase such as `2 of n1 with n1 n3`."""
    return f"{value[0]} of {value[1]} with {' '.join(value[3])}"


def _view_rank(value: Any) -> str:
    """Format the sort key of a primary-backup view, `[view number, primary's number]`, as a phrase such as `view 2 of n1`."""
    return f"view {value[0]} of {f'n{value[1]}' if value[1] else 'nobody'}"


def _versioned_value(value: Any) -> str:
    """Format a replica's copy of a key, `[version, [key, value]]`, as a phrase such as `17 (version 3.1)`."""
    version, effect = value
    return f"{json.dumps(effect[1]) if effect else 'nothing'} (version {_pair(version)})"


def _state_digest(value: Any) -> str:
    """Format a state machine's digest, or a pair of that digest and the digest of the client table."""
    if isinstance(value, str):
        return f"a state with digest {value}"
    machine, clients = value
    return f"a machine with digest {machine} and {_clients_digest(clients)}"


def _clients_digest(value: int) -> str:
    return f"a client table with digest {value:08x}"


_FORMATS: Mapping[str, Callable[[Any], str]] = {
    "": _json_value,
    "pair": _pair,
    "ballot": lambda value: f"ballot {_pair(value)}",
    "number": lambda value: f"number {_pair(value)}",
    "version": lambda value: f"version {_pair(value)}",
    "request": _request,
    "slots": partial(_list, _slot),
    "decree": _decree,
    "decrees": lambda value: _shorten("; ".join(map(_decree, value))),
    "entry": _entry,
    "entries": partial(_list, _entry),
    "term": lambda value: f"term {value}",
    "effect": _effect,
    "versioned-value": _versioned_value,
    "update": _update,
    "updates": partial(_list, _update),
    "steps": _steps,
    "modes": _modes,
    "given-back": _released_items,
    "versions": _versions,
    "view": _view,
    "view-rank": _view_rank,
    "state-digest": _state_digest,
    "clients-digest": _clients_digest,
    "yes-or-no": lambda value: "yes" if value else "no",
    "commit-or-abort": lambda value: "commit" if value else "abort",
    "vote": lambda value: f"votes for {value}" if value else "has not voted",
}


class _Formatter(string.Formatter):
    def format_field(self, value: Any, format_spec: str) -> str:
        return _FORMATS[format_spec](value)


_FORMATTER = _Formatter()


def _join(parts: Iterable[str], separator: str = ", ") -> str:
    return _shorten(separator.join(parts) or "nothing")


def _shorten(text: str) -> str:
    return text if len(text) <= _MAX_FIELD_LENGTH else text[: _MAX_FIELD_LENGTH - 3] + "..."
