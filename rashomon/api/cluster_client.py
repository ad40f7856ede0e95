"""The clients that `InteractiveCluster.client` returns, and the replies to their operations."""

from __future__ import annotations

import json
from collections.abc import Sequence
from copy import deepcopy
from typing import Any, Literal, NoReturn

from rashomon.api.session import ClusterSession, wait_for
from rashomon.checking.history.operations import TRANSACTION
from rashomon.checking.history.values import json_value
from rashomon.common.errors import BadInput, OperationFailed
from rashomon.harness.campaign.defaults import functions_of
from rashomon.harness.engine.interactive import InteractivePhases
from rashomon.harness.workloads.client_process import Result
from rashomon.harness.workloads.manual_client import ManualCall
from rashomon.node.machine import Machine, Operation
from rashomon.node.machines import MACHINES
from rashomon.node.machines.transactions import Transactions


class Reply:
    """The outcome of an operation that a `ClusterClient` has sent.

    Comparing a reply with a value compares its `value`, as in `assert client.read("x") == 1`. A reply has no truth
    value, because `if client.cas(...)` could refer to `ok` or to `value`.
    """

    type: Literal["ok", "fail", "info"]
    """`ok` if the operation took effect, `fail` if it certainly did not, and `info` if that is unknown."""
    ok: bool
    """Whether `type` is `ok`. A `cas` that finds another value is `ok`, and its `value` is False."""
    error: str | None
    """Why the operation did not succeed. None if it succeeded."""
    replica: str
    """The replica that received the last attempt."""
    attempts: int
    """How many times the operation was sent."""

    def __init__(self, operation: Operation, result: Result) -> None:
        outcome = result.outcome
        self.type, self.ok = outcome.type, outcome.type == "ok"
        self.error = None if self.ok else outcome.error or "no reason given"
        self.replica = result.replica
        self.attempts = result.attempts
        self._value = deepcopy(outcome.result)
        arguments = [argument for argument in (operation["key"] or None, operation["value"]) if argument is not None]
        self._call = f"{operation['f']}({', '.join(f'{argument!r:.80}' for argument in arguments)}) on {self.replica}"

    @property
    def value(self) -> Any:
        """The operation's result, such as the value that was read. Raises `OperationFailed` unless the reply is `ok`."""
        __tracebackhide__ = True  # for pytest
        self.assert_ok()
        return self._value

    def assert_ok(self) -> None:
        """Raise `OperationFailed`, an `AssertionError`, unless the operation succeeded."""
        __tracebackhide__ = True  # for pytest
        if not self.ok:
            outcome = "failed" if self.type == "fail" else "has an unknown outcome"
            raise OperationFailed(f"{self._call} {outcome}: {self.error}")

    def __eq__(self, other: object) -> bool:
        __tracebackhide__ = True  # for pytest
        return bool(self.value == (other.value if isinstance(other, Reply) else other))

    __hash__ = None  # type: ignore[assignment]

    def __bool__(self) -> NoReturn:
        raise TypeError("a reply has no truth value: use `.ok` for whether it succeeded, or `.value` for its result")

    def __repr__(self) -> str:
        return f"<Reply to {self._call}: {self.type}, {repr(self._value) if self.ok else self.error}>"


class ClusterClient:
    """Sends operations to an `InteractiveCluster`, and records them in its history. Several threads may share a client.

    Every method returns a `Reply`, also if the operation fails or times out. A method raises `BadInput`, without
    sending anything, if the system does not have the operation or if an argument is invalid.
    """

    def __init__(self, session: ClusterSession, replica: str | None, retry_seconds: float) -> None:
        self._session = session
        self._replica = replica
        self._retry_seconds = retry_seconds

    def read(self, key: str) -> Reply:
        """Read a key. The value of a register that was never written is None."""
        __tracebackhide__ = True  # for pytest
        return self.call("read", key)

    def write(self, key: str, value: Any) -> Reply:
        """Write a JSON value to a key."""
        __tracebackhide__ = True  # for pytest
        return self.call("write", key, value)

    def cas(self, key: str, expected: Any, new: Any) -> Reply:
        """Write `new` to a key if the key holds `expected`. The reply's value says whether it did."""
        __tracebackhide__ = True  # for pytest
        return self.call("cas", key, [expected, new])

    def transaction(self, steps: Sequence[Sequence[Any]]) -> Reply:
        """Run a transaction, such as `[["r", "x", None], ["append", "y", 1]]`. The reply's value has the same steps,
        with the values that were read.
        """
        __tracebackhide__ = True  # for pytest
        return self.call(TRANSACTION, "", steps)

    def call(self, f: str, key: str = "", value: Any = None) -> Reply:
        """Call any function of the workload's state machine, as in `call("enqueue", "jobs", 7)`."""
        __tracebackhide__ = True  # for pytest
        call = ManualCall(_make_operation(f, key, value), self._retry_seconds)

        def send(phases: InteractivePhases) -> Result:
            self._validate(call.operation, phases)
            replicas = phases.cluster.replicas if self._replica else tuple(phases.serving_replicas)
            phases.clients.submit(call, replicas, self._replica)
            return wait_for(call.result)

        return Reply(call.operation, self._session.use(send))

    def _validate(self, operation: Operation, phases: InteractivePhases) -> None:
        spec = self._session.spec
        f = operation["f"]
        functions = [*MACHINES[spec.machine].functions] if spec.machine else functions_of(spec.workload.name)
        if f not in functions:
            raise BadInput(
                f"the workload {spec.workload.name} has no function {f!r}: use {', '.join(functions)}, or "
                "pass another `workload` to `rashomon.cluster`"
            )
        if not spec.machine and f != TRANSACTION:
            return  # there is no state machine that could validate the arguments
        machine: type[Machine] = MACHINES[spec.machine] if spec.machine else Transactions
        if problem := machine().problem(operation) or phases.cluster.system.unsupported_reason(machine, [f]):
            raise BadInput(problem)

    def __repr__(self) -> str:
        return f"<ClusterClient of {self._replica or 'the leader'}>"


def _make_operation(f: str, key: str, value: Any) -> Operation:
    """Return the operation with a copy of its value, exactly as the history stores it."""
    if not isinstance(f, str) or not isinstance(key, str):
        raise BadInput(f"the function and the key must be strings, not {f!r:.80} and {key!r:.80}")
    try:
        return {"f": f, "key": key, "value": json.loads(json.dumps(json_value(value), allow_nan=False))}
    except (TypeError, ValueError, RecursionError):
        raise BadInput(
            f"{f} cannot take {value!r:.80}: use only None, booleans, finite numbers, strings, lists and dicts"
        ) from None
