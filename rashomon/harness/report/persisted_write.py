"""Finds the replicas that had persisted a write before it was acknowledged."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from rashomon.harness.report.text import value_text


def stored_before_reply(steps: Iterable[Mapping[str, Any]], f: str, key: str | None, value: str) -> tuple[str, ...]:
    """Return the replicas that synced a journal record between an operation's request and its reply.

    `f`, `key` and `value` (as JSON text) identify the operation. The result is empty if another request arrived in
    between, because the records could then belong to that request.
    """
    stored: list[str] = []
    unsynced: set[str] = set()
    requested = False
    for step in steps:
        if step["what"] == "request":
            if requested:
                return ()
            operation = step["operation"]
            signature = (operation["f"], operation["key"], value_text(operation.get("value")))
            requested = signature == (f, key, value)
        elif requested and step["what"] == "append":
            unsynced.add(step["replica"])
        elif requested and step["what"] == "sync" and step["replica"] in unsynced:
            stored.append(step["replica"])
        elif requested and step["what"] == "reply":
            return tuple(dict.fromkeys(stored))
    return ()
