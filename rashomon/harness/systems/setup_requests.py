"""Sends the `setup` requests of an `http` or `command` section to a cluster that has just started.

The leader is not known yet, so each request goes to the replicas in turn until one accepts it. A reply at a prompt, or the
status 200, may still be an error. Only a working operation therefore shows that the setup is complete.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import closing
from itertools import count
from typing import Any

from rashomon.checking.history.new_responses import PresumedOutcome
from rashomon.checking.history.operation_errors import OperationError
from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError
from rashomon.harness.systems.client import Client, RequestId
from rashomon.node.protocol import Outcome

TIMEOUT_SECONDS = 15.0
_EFFECT_SECONDS = 3.0
_PAUSE_SECONDS = 0.3
_KEY = "rashomon-setup"
_VALUE_BY_TEST = {"write": 4_710_000, "dequeue": None}
"""The operations that show whether the setup is complete. No workload sees their effect."""


def setup_function(index: int) -> str:
    """Return the name of the operation that sends a request of `setup`."""
    return f"setup request {index + 1}"


class SetupRounds:
    def __init__(self, requests: int, replicas: Sequence[str], send: Callable[[str, int], Outcome]) -> None:
        """`send` takes a replica and the index of a request."""
        self._requests = requests
        self._replicas = list(replicas)
        self._send = send
        self._next_round_at = 0.0
        self.accepted = 0
        """The number of requests that may have taken effect."""
        self.repetitions = 0
        self.error = ""

    def advance(self) -> bool:
        """Send the requests that no replica has accepted yet, and return whether none is left.

        Once all have had time to take effect, another call repeats them at the next replica.
        """
        if self.accepted < self._requests:
            while self.accepted < self._requests and self._is_accepted(self.accepted):
                self.accepted += 1
        elif timing.monotonic() < self._next_round_at:
            return True
        else:
            self.repetitions += 1
            for index in range(self._requests):
                self._send(self._replicas[self.repetitions % len(self._replicas)], index)
        self._next_round_at = timing.monotonic() + _EFFECT_SECONDS
        return self.accepted == self._requests

    def _is_accepted(self, index: int) -> bool:
        replica_by_error: dict[str, str] = {}
        for replica in self._replicas:
            outcome = self._send(replica, index)
            if outcome.type == "ok":
                return True
            replica_by_error.setdefault(OperationError.parse(outcome.error or "").message, replica)
        self.error = "; ".join(f"{replica}: {error}" for error, replica in replica_by_error.items())
        return False


def set_up(
    requests: int, operations: Collection[str], replicas: Sequence[str], connect: Callable[[], Client], seconds: float
) -> None:
    """Send the requests, and wait until one of the described `operations` works. Raises `ClusterError`."""
    deadline = timing.monotonic() + seconds
    numbers = count()

    def send(replica: str, f: str, value: Any = None) -> Outcome:
        with closing(connect()) as client:
            try:
                client.open(replica, TIMEOUT_SECONDS)
                return client.invoke({"f": f, "key": _KEY, "value": value}, RequestId("setup", next(numbers)))
            except OSError as error:
                return Outcome.info(str(error))

    rounds = SetupRounds(requests, replicas, lambda replica, index: send(replica, setup_function(index)))
    test = next((f for f in _VALUE_BY_TEST if f in operations), None)

    def problem() -> str | None:
        if not rounds.advance():
            return f"no replica accepted its request {rounds.accepted + 1}: {rounds.error}"
        if test is None:
            return None
        errors = []
        for replica in replicas:
            outcome = send(replica, test, _VALUE_BY_TEST[test])
            may_be_error = isinstance(outcome, PresumedOutcome) and rounds.repetitions < len(replicas)
            if outcome.type == "ok" and not may_be_error:
                return None
            errors.append(f"{replica}: {outcome.error or 'a response that the description does not list'}")
        return f"a `{test}` after it got {errors[0]}"

    while reason := problem():
        if timing.monotonic() > deadline:
            raise ClusterError(f"`setup` did not succeed: {reason}. Correct the request, or raise `ready_seconds`")
        timing.sleep(_PAUSE_SECONDS)
