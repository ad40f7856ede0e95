"""The clients that write ballast (`rashomon.checking.history.ballast`) before they turn to the workload."""

from __future__ import annotations

import math
from collections.abc import Sequence

from rashomon.checking.history.ballast import (
    ballast_key,
    ballast_label,
    is_ballast_key,
    label_of_result,
    value_of_label,
)
from rashomon.checking.history.operation_errors import is_connect_failure
from rashomon.common.text import shorten
from rashomon.faults.randomness import rng_for
from rashomon.harness.workloads.client_process import ClientContext, Send, Task, Wait, WorkloadClient
from rashomon.harness.workloads.pacing import Pace
from rashomon.node.protocol import Outcome

MAX_WRITERS = 4
_OVERWRITE_SHARE = 0.3  # many stores compact only files that have obsolete values
_MIN_SHARE_OF_ROOM = 0.05
_LABELS_PER_WRITER = 1_000_000
_MAX_ERROR_LENGTH = 500  # an error may quote the value


class BallastWriter(WorkloadClient):
    """A client that sends its ballast at full speed, to any replica that takes it."""

    def __init__(self, context: ClientContext, process: int, pace: Pace) -> None:
        super().__init__(context, process, pace)
        self.remaining = 0
        """The number of values that the client has yet to write."""
        self.written = 0
        self.error = ""
        """The error of the latest write, if it did not succeed."""
        self._client = process
        self._rng = rng_for(context.seed, "ballast", process)
        self._ballast_selector = self.selector if self.selector.moves else self._any_replica

    def run(self) -> Task[None]:
        yield from self.write_ballast()
        yield from super().run()

    def write_ballast(self) -> Task[None]:
        while self.remaining > 0 and not (yield Wait(self._ballast_selector.delay_seconds())):
            key_number = len(self.changed_keys)
            if key_number and self._rng.random() < _OVERWRITE_SHARE:
                key_number = self._rng.randrange(key_number)
            key = ballast_key(self._client, key_number)
            outcome = yield from self._write(key, ballast_label(self._unique_number()))
            if outcome is None:
                return
            if outcome.type == "ok":
                self.written += 1
                self.remaining -= 1
            if outcome.type == "info":
                yield from self._read_interrupted(key)

    def make_room(self, wanted: int) -> Task[None]:
        """Replace the newest values with small ones. Otherwise the workload could fill a store that has only just kept them."""
        total = len(self.changed_keys)
        replaced = max(math.ceil(total * _MIN_SHARE_OF_ROOM), min(wanted, total // 2))
        numbers = list(range(total - replaced, total))
        while numbers and not (yield Wait(self._ballast_selector.delay_seconds())):
            outcome = yield from self._write(ballast_key(self._client, numbers[-1]), self._unique_number())
            if outcome is None:
                return
            if outcome.type == "ok":
                numbers.pop()

    def _unique_number(self) -> int:
        return (self._client + 1) * _LABELS_PER_WRITER + self._number

    def _write(self, key: str, value: str | int) -> Task[Outcome | None]:
        outcome = yield from self.perform({"f": "write", "key": key, "value": value}, self._ballast_selector)
        if outcome is not None:
            self.error = "" if outcome.type == "ok" else outcome.error or "no reason given"
        return outcome

    def _read_interrupted(self, key: str) -> Task[None]:
        """Read a value that a crash may have left half written, before the next write hides it."""
        while self.remaining > 0 and not (yield Wait(self._ballast_selector.delay_seconds())):
            outcome = yield from self.perform({"f": "read", "key": key, "value": None}, self._ballast_selector)
            if outcome is None or not is_connect_failure(outcome.error):
                return

    def read_ballast(self, keys: Sequence[str]) -> Task[None]:
        """Read those of the keys that this client has written."""
        for key in filter(self.changed_keys.__contains__, keys):
            if (yield Wait(self._ballast_selector.delay_seconds())):
                return
            yield from self.perform({"f": "read", "key": key, "value": None}, self._ballast_selector)


def with_ballast_values(task: Task[None]) -> Task[None]:
    """Run the task of a client, and translate between its labels and the values that the store sees."""
    response = None
    while True:
        try:
            request = task.send(response)
        except StopIteration:
            return
        if isinstance(request, Send) and is_ballast_key(request.operation["key"]):
            response = yield from _send(request)
        else:
            response = yield request


def _send(request: Send) -> Task[Outcome]:
    operation = request.operation.copy()
    if isinstance(operation["value"], str):
        operation["value"] = value_of_label(operation["value"])
    outcome: Outcome = yield request._replace(operation=operation)
    error = outcome.error and shorten(outcome.error, _MAX_ERROR_LENGTH)
    return outcome._replace(result=label_of_result(outcome.result), error=error)
