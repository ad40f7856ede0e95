"""Runs transactions on an external system one step at a time, under the control of the harness.

    writer = SteppedSession(system, "n1", {"isolation": "serializable"})
    writer.send([["w", "x", 5]])
    writer.wait(0.3)            # True: the step was executed. False: it is blocked, for example by a lock
    writer.send([COMMIT])
    writer.wait(0.3)
    writer.outcome              # ok (with the steps and the values read), fail or info; None while in progress

The client class runs in `harness/systems/executables/clients.py` and takes the steps from an iterator. When it requests
the next step, it has executed all earlier steps.
"""

from __future__ import annotations

import select
from collections.abc import Mapping, Sequence
from typing import Any, Final

from rashomon.checking.history.operation_errors import OperationError
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_client import ExternalClient, parse_response
from rashomon.node.protocol import Outcome

COMMIT: Final = "commit"
ROLLBACK: Final = "rollback"
CLIENT_SECONDS: Final = 10.0
"""The timeout that is passed to the client's `connect`. It ends a deadlock that the database does not detect."""
_NEXT = b'{"next": true}\n'

Step = str | Sequence[Any]
"""`COMMIT`, `ROLLBACK`, or a step of the client's `transaction`, such as `["w", "x", 5]`."""


class SteppedSession(ExternalClient):
    """A connection whose transactions the caller sends one step at a time.

    The methods raise `OSError` if the client cannot connect, or if the client process has exited.
    """

    def __init__(self, system: ExternalSystem, address: str, options: Mapping[str, Any]) -> None:
        assert system.socket_path is not None, "the cluster must be up"
        super().__init__(system.socket_path, options={**system.client_options, **options})
        self.outcome: Outcome | None = None
        self.is_reusable = True
        """False during a transaction, and after an error that may have broken the connection."""
        self._is_working = False
        self._is_open = False
        self._last_step: Step = ROLLBACK
        self._responses = select.poll()
        self._responses.register(self._socket, select.POLLIN)
        try:
            self.open(address, CLIENT_SECONDS)
        except OSError:
            self.close()
            raise

    def send(self, steps: Sequence[Step]) -> None:
        """Make the client execute steps, in a new transaction unless one is open. The earlier steps must have returned."""
        self._send_line(steps if self._is_open else {"transaction": steps})
        self.outcome = None
        self.is_reusable = False
        self._last_step = steps[-1]
        self._is_open = True
        self._is_working = True

    def wait(self, seconds: float) -> bool:
        """Wait until the steps have been executed or the transaction has ended. Return False on a timeout."""
        if not self._is_working:
            return True
        if not self._responses.poll(seconds * 1000):
            return False
        line = self._receive_line()
        self._is_working = False
        if line == _NEXT:
            return True
        self._is_open = False
        response = parse_response(line)
        self.is_reusable = "info" not in response or OperationError.parse(response["info"]).name == "InterruptedError"
        if "ok" in response:
            self.outcome = Outcome.ok(response["ok"])
        else:
            is_certain = "fail" in response or self._last_step != COMMIT
            self.outcome = (Outcome.fail if is_certain else Outcome.info)(next(iter(response.values())))
        return True
