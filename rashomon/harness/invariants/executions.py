"""Checks that no request is executed twice, for any protocol, by watching each replica's state machine.

A state machine sees operations and their effects, but not the requests that they came from. The check therefore allows
an operation to be executed as many times as there are requests that contain it. When a state machine is restored from a
snapshot, its counts start again from zero, because the operations in the snapshot are unknown.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import wraps
from typing import Any

from rashomon.harness.invariants.invariants import RequestId
from rashomon.node.codec import encode
from rashomon.node.describe import describe_value
from rashomon.node.machine import Executed, Machine, Operation
from rashomon.node.protocol import Request

ONCE = "a request is executed once"

_MAX_PENDING_EFFECTS = 100  # effects that were computed but not applied; a protocol may discard them


class Executions:
    """Counts the requests that contain each operation, and creates state machines that report every execution."""

    def __init__(self, machine: type[Machine], violated: Callable[..., None]) -> None:
        self._machine = _watched(machine)
        self._violated = violated
        self._requests: dict[bytes, set[RequestId]] = {}
        """The requests, as `(client, sequence)`, that contain each encoded operation."""
        self.operation_by_effect: dict[bytes, bytes | None] = {}
        """The encoded operation that produced each encoded effect, or None if several operations produced that effect."""

    def make_machine(self, replica: str) -> Machine:
        machine = self._machine()
        machine._watcher = _MachineWatcher(self, replica)  # type: ignore[attr-defined]
        return machine

    def on_request(self, request: Request) -> None:
        """Record that a request has reached a replica."""
        self._requests.setdefault(encode(request.operation), set()).add((request.client, request.sequence))

    def check(self, replica: str, operation: Operation, text: bytes, times: int) -> None:
        requests = len(self._requests.get(text, ()))
        if 0 < requests < times:
            sent = "one request" if requests == 1 else f"{requests} requests"
            self._violated(
                ONCE,
                f"{replica} executed a request more than once.\n"
                f"Clients sent {sent} with the operation {describe_value(operation)}.\n"
                f"{replica} executed this operation {times} times.",
                replica,
            )


class _MachineWatcher:
    """Counts the operations that one replica's state machine is known to have applied."""

    def __init__(self, executions: Executions, replica: str) -> None:
        self._executions = executions
        self._replica = replica
        self._pending_effects: dict[int, tuple[Any, Operation, bytes]] = {}
        """The effects that this state machine has computed but not yet applied.

        They are keyed by `id()`, because an equal effect may also arrive from another replica.
        """
        self._execution_counts: Counter[bytes] = Counter()
        """The number of times that each encoded operation was executed."""

    def on_execute(self, operation: Operation, effect: Any) -> None:
        encoded = encode(operation)
        known, encoded_effect = self._executions.operation_by_effect, encode(effect)
        if known.setdefault(encoded_effect, encoded) != encoded:
            known[encoded_effect] = None
        self._pending_effects[id(effect)] = (effect, operation, encoded)
        if len(self._pending_effects) > _MAX_PENDING_EFFECTS:
            del self._pending_effects[next(iter(self._pending_effects))]

    def on_effect(self, effect: Any) -> None:
        if own := self._pending_effects.pop(id(effect), None):
            _, operation, encoded = own
            self._execution_counts[encoded] += 1
            self._executions.check(self._replica, operation, encoded, self._execution_counts[encoded])
            return
        known, encoded_effect = self._executions.operation_by_effect, encode(effect)
        if encoded_effect not in known:  # the effect may be a rollback, so the counts are no longer reliable
            self.forget()
        elif (remote_operation := known[encoded_effect]) is not None:
            self._execution_counts[remote_operation] = max(1, self._execution_counts[remote_operation])

    def forget(self) -> None:
        self._execution_counts.clear()
        self._pending_effects.clear()


def _new(machine: type[Machine]) -> Machine:
    return machine.__new__(machine)


def _watched(machine: type[Machine]) -> type[Machine]:
    """Return a subclass of `machine` whose instances report their executions to a watcher. Copied instances have no
    watcher.
    """

    @wraps(machine, updated=())
    class Watched(machine):  # type: ignore[misc, valid-type]
        _watcher: _MachineWatcher | None = None

        def execute(self, operation: Operation) -> Executed:
            executed: Executed = super().execute(operation)
            if self._watcher is not None and isinstance(executed.effect, list | dict | tuple):
                self._watcher.on_execute(operation, executed.effect)
            return executed

        def apply_effect(self, effect: Any) -> None:
            if self._watcher is not None and isinstance(effect, list | dict | tuple):
                self._watcher.on_effect(effect)
            super().apply_effect(effect)

        def restore(self, snapshot: Any) -> None:
            if self._watcher is not None:
                self._watcher.forget()
            super().restore(snapshot)

        def __reduce_ex__(self, protocol: Any) -> Any:
            state = {name: value for name, value in vars(self).items() if name != "_watcher"}
            return _new, (machine,), state

    return Watched
