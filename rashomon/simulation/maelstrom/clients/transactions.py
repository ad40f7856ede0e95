"""The clients of the `txn-list-append` and `txn-rw-register` workloads."""

from __future__ import annotations

from functools import partial
from typing import Any

from rashomon.checking.history.values import canonical, show
from rashomon.node.machine import Operation
from rashomon.simulation.maelstrom.clients.client import Exchange, MaelstromClient, MalformedResponse
from rashomon.simulation.maelstrom.clients.responses import as_list, call, key_in_request, wrong_type


class TransactionClient(MaelstromClient):
    """Sends `txn {txn}`, and expects the same steps in `txn_ok {txn}`, with the values of the reads filled in."""

    def execute(self, operation: Operation) -> Exchange:
        steps = [[f, key_in_request(key), value] for f, key, value in operation["value"]]
        return call({"type": "txn", "txn": steps}, "txn", partial(self._completed_steps, steps))

    def check_read_value(self, value: Any, name: str) -> None:
        """Raise `MalformedResponse` if a read cannot return this value. A register may hold any value."""

    def _completed_steps(self, requested: list[list[Any]], value: Any, name: str) -> list[list[Any]]:
        completed = as_list(value, name)
        if len(completed) != len(requested):
            raise MalformedResponse(
                f"{name} must list every step of the request, including writes, but its length is {len(completed)} "
                f"instead of {len(requested)}"
            )
        return [
            self._completed_step(request, step, f"step {number} of {name}")
            for number, (request, step) in enumerate(zip(requested, completed, strict=True), 1)
        ]

    def _completed_step(self, requested: list[Any], step: Any, name: str) -> list[Any]:
        f, key, written = requested
        if not isinstance(step, list):
            raise wrong_type(name, "a list of a function, a key and a value", step)
        if f != "r":
            if canonical(step) != canonical(requested):
                raise MalformedResponse(f"{name} must be {show(requested)}, as in the request, but is {show(step)}")
            return [f, str(key), written]
        if len(step) != len(requested) or canonical(step[:2]) != canonical([f, key]):
            raise MalformedResponse(f'{name} must be ["r", {show(key)}, VALUE], as in the request, but is {show(step)}')
        self.check_read_value(step[2], f"the value in {name}")
        return [f, str(key), step[2]]


class ListAppendClient(TransactionClient):
    """A `TransactionClient` whose reads return lists. A key that does not exist reads as null."""

    def check_read_value(self, value: Any, name: str) -> None:
        as_list(value, name)
