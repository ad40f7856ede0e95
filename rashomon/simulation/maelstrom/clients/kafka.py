"""The client of the workload `kafka`.

operation    requests
send         `send`
poll         `poll`, and then `commit_offsets` with the highest offsets that it returned
assign       `list_committed_offsets`
poll_all     `poll`, from offset 0 until it returns nothing new
"""

from __future__ import annotations

from typing import Any

from rashomon.checking.history.values import show
from rashomon.harness.mappings import without_empty
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.simulation.maelstrom.clients.client import Exchange, MaelstromClient, MalformedResponse
from rashomon.simulation.maelstrom.clients.responses import as_integer, as_list, call, wrong_type


class KafkaClient(MaelstromClient):
    """Sends and polls messages. The workload remembers each consumer's offsets, so this client has no state."""

    def execute(self, operation: Operation) -> Exchange:
        f, key, value = operation["f"], operation["key"], operation["value"]
        if f == "send":
            return call({"type": "send", "key": key, "msg": value}, "offset", as_integer)
        if f == "assign":
            return call({"type": "list_committed_offsets", "keys": value}, "offsets", _as_offsets)
        return _poll_and_commit(value) if f == "poll" else _poll_all(key, value)


def _poll(offsets: dict[str, int]) -> Exchange:
    return call({"type": "poll", "offsets": offsets}, "msgs", _as_pairs_by_key)


def _poll_and_commit(offsets: dict[str, int]) -> Exchange:
    polled = yield from _poll(offsets)
    if polled.type != "ok" or not polled.result:
        return polled
    highest = {key: max(offset for offset, _ in pairs) for key, pairs in polled.result.items()}
    committed = yield from call({"type": "commit_offsets", "offsets": highest})
    return polled if committed.type == "ok" else committed


def _poll_all(key: str, limit: int) -> Exchange:
    """Poll a whole log. The limit on its messages, and the check for progress, stop a node that never reports the end."""
    pairs: list[Any] = []
    start = 0
    while len(pairs) < limit:
        polled = yield from _poll({key: start})
        if polled.type != "ok":
            return polled
        page = polled.result.get(key, [])
        pairs += page
        if not page or page[0][0] < start:
            break
        start = max(offset for offset, _ in page) + 1
    return Outcome.ok(pairs)


def _as_object(value: Any, name: str, contents: str) -> dict[str, Any]:
    """Return a value that must be an object. Null counts as empty, because that is how Go encodes a nil map."""
    if value is not None and not isinstance(value, dict):
        raise wrong_type(name, f"an object with {contents} for each key", value)
    return value or {}


def _as_offsets(value: Any, name: str) -> dict[str, int]:
    offsets = _as_object(value, name, "an offset")
    return {key: as_integer(offset, f"the offset of {show(key)} in {name}") for key, offset in offsets.items()}


def _as_pairs_by_key(value: Any, name: str) -> dict[str, list[Any]]:
    pairs_by_key = _as_object(value, name, "a list of [offset, message] pairs")
    for key, pairs in pairs_by_key.items():
        for pair in as_list(pairs, f"the entry {show(key)} of {name}"):
            if type(pair) is not list or len(pair) != 2 or type(pair[0]) is not int:
                raise MalformedResponse(
                    f"{name} must list [offset, message] pairs with integer offsets, but has {show(pair)} for {show(key)}"
                )
    return without_empty(pairs_by_key)
