"""Adds to an operation of a program what only the trace knows about its response.

The history names the node that received the request, but another node may have responded. It also records the errors "key
does not exist" and "precondition failed" as results, without their codes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from rashomon.checking.history.deliveries import CLIENT
from rashomon.checking.history.events import Event
from rashomon.checking.history.maelstrom_messages import error_code


class Responses:
    """The keys `responder` and `error_code` of the operations that need them."""

    def __init__(self) -> None:
        self._fields_by_reply: dict[tuple[str, int], dict[str, Any]] = {}
        self._delivery: Mapping[str, Any] = {}

    def observe(self, step: Mapping[str, Any]) -> None:
        """Take the next step of a trace. A `reply` directly follows the delivery of the response that caused it."""
        delivery, self._delivery = self._delivery, step if step["what"] == "deliver" else {}
        if step["what"] != "reply" or delivery.get("replica") != CLIENT:
            return
        fields = {} if delivery["peer"] == step["replica"] else {"responder": delivery["peer"]}
        code = error_code(delivery["message"])
        outcome = step["outcome"]
        if code is not None and outcome.get("type") == "ok" and outcome.get("result") in (None, False):
            fields["error_code"] = code
        if fields:
            self._fields_by_reply[step["client"], step["time"]] = fields

    def fields_of(self, process: object, return_ns: object) -> dict[str, Any]:
        return self._fields_by_reply.get((f"p{process}", return_ns), {}) if type(return_ns) is int else {}


def with_responses(history: Iterable[Event], steps: Iterable[Mapping[str, Any]]) -> Iterator[Event]:
    """Yield the events of a history, with the keys of `Responses` in the completions."""
    responses = Responses()
    for step in steps:
        responses.observe(step)
    for event in history:
        fields = responses.fields_of(event.get("process"), event.get("time"))
        yield {**event, **fields} if fields else event
