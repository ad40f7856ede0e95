"""The interface of a state machine: the deterministic service that a protocol replicates.

A machine holds the state and implements the operations. It knows nothing about replicas, messages or disks. Execution
has two steps, because a primary may send its backups the effect of an operation instead of the operation:

    executed = machine.execute(operation)     # computes the result and the effect, and changes nothing
    machine.apply_effect(executed.effect)     # changes the state, in the same way on every replica

`apply` does both steps, for protocols that replicate the operations themselves.

A machine must be deterministic. In the same state, the same operation must have the same result and the same effect. Do
not use clocks, random numbers or the iteration order of a set.

For maintainers: adding a built-in state machine

1. Write a subclass of `Machine` in `node/machines/`, and register it in `node/machines/__init__.py`.
2. Add a model (`checking/checkers/models/model.py`) and a workload (`harness/workloads/workload.py`) for it.
3. Add that workload to `campaigns/gallery.yaml`, and run `make reference`.
"""

from __future__ import annotations

import hashlib
import json
from abc import ABC, abstractmethod
from typing import Any, ClassVar, NamedTuple, TypedDict

import msgspec

_encode_sorted = msgspec.json.Encoder(order="sorted").encode


def _canonical_json(state: Any) -> bytes:
    """Encode a state as canonical JSON. Equal states give equal bytes, and tuples are treated as lists."""
    try:
        try:
            return _encode_sorted(state)
        except TypeError:  # msgspec sorts only keys that are strings
            return _encode_sorted(json.loads(json.dumps(state, default=list)))
    except UnicodeEncodeError:  # a lone surrogate
        return json.dumps(state, sort_keys=True).encode()


class Operation(TypedDict):
    """An operation that a client asks a state machine to execute, such as `{"f": "cas", "key": "x", "value": [1, 2]}`."""

    f: str
    """The name of the function to execute, such as `read`."""
    key: str
    """The key of the object to operate on. It is the empty string if the machine has only one object."""
    value: Any
    """The function's argument: any JSON value, or None if the function takes no argument."""


class Executed(NamedTuple):
    """The result and the effect of an operation, as returned by `Machine.execute`."""

    result: Any
    """The value that is returned to the client. It can be any JSON value."""
    effect: Any
    """The state change, as a JSON value to pass to `apply_effect`. None means that the state does not change."""


class Machine(ABC):
    """The base class of state machines. A machine holds one replica's copy of the service's state, and executes
    operations on it.

    A subclass sets `name` and `functions`, and implements `problem`, `execute`, `apply_effect`, `snapshot` and
    `restore`. It must be deterministic, so it may not use clocks, random numbers or the iteration order of a set.
    """

    name: ClassVar[str]
    """The machine's name, such as `kv`."""
    functions: ClassVar[dict[str, str]]
    """Maps each function name to a sentence that describes the function's argument, result and effect."""
    queries: ClassVar[frozenset[str]] = frozenset()
    """The functions that never change the state. A protocol may execute them any number of times. See `is_query`."""
    weakly_durable: ClassVar[frozenset[str]] = frozenset()
    """The functions whose effect is allowed to be lost after it was acknowledged. A protocol may reply to them before
    it has replicated them.
    """

    @abstractmethod
    def problem(self, operation: Operation) -> str | None:
        """Validate an operation. Return None if it is valid, or else a sentence that says why not, such as an unknown
        function.

        The replica calls this method before the protocol sees the operation, so `execute` only receives valid
        operations.
        """

    @classmethod
    def is_query(cls, operation: Operation) -> bool:
        """Return whether the operation is read-only in every state.

        By default, this checks whether the operation's function is in `queries`. If a function is read-only only for
        some arguments, override this method and leave the function out of `queries`.
        """
        return operation["f"] in cls.queries

    @abstractmethod
    def execute(self, operation: Operation) -> Executed:
        """Compute the result and the effect of the operation in the current state, without changing the state."""

    @abstractmethod
    def apply_effect(self, effect: Any) -> None:
        """Apply an effect that `execute` returned on this or another replica. An effect of None must change nothing."""

    @abstractmethod
    def snapshot(self) -> Any:
        """Return the whole state as a JSON value. Later operations must not modify the returned value."""

    @abstractmethod
    def restore(self, snapshot: Any) -> None:
        """Replace the whole state with a value that `snapshot` returned. None resets the machine to its initial state."""

    def apply(self, operation: Operation) -> Any:
        """Execute the operation and apply its effect. Returns the result."""
        executed = self.execute(operation)
        self.apply_effect(executed.effect)
        return executed.result

    def digest(self) -> str:
        """Return a hash of the state as twelve hexadecimal digits. Equal states have equal digests."""
        return hashlib.sha256(_canonical_json(self.snapshot())).hexdigest()[:12]
