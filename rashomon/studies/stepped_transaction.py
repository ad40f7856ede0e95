"""Runs a transaction on an external system one step at a time, under the control of the harness.

    writer = SteppedTransaction(system, "n1", {"isolation": "serializable"}, timeout_seconds=10)
    writer.wait(0.3)            # True: the client is ready for a step
    writer.send_step(["w", "x", 5])
    writer.wait(0.3)            # True: the step was executed. False: it is blocked, for example by a lock
    writer.end("commit")
    writer.wait(0.3)
    writer.outcome              # ok (with the steps and the values read), fail or info; None while in progress

The client class runs in `harness/systems/executables/clients.py` and takes the steps from an iterator. When it requests
the next step, it has executed all earlier steps.
"""

from __future__ import annotations

import json
import select
from collections.abc import Mapping, Sequence
from typing import Any, Literal

from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_client import ExternalClient
from rashomon.node.protocol import Outcome


class SteppedTransaction(ExternalClient):
    """A transaction whose steps the caller sends one at a time.

    The methods raise `OSError` if the client cannot connect, or if the client process has exited.
    """

    def __init__(
        self, system: ExternalSystem, address: str, options: Mapping[str, Any], timeout_seconds: float
    ) -> None:
        assert system.socket_path is not None, "the cluster must be up"
        super().__init__(system.socket_path, system.key_prefix, {**system.client_options, **options})
        self.outcome: Outcome | None = None
        self._is_working = False
        self._may_be_committed = False
        self._connect_to_process(2 * timeout_seconds)
        response = self._request({"connect": [address, timeout_seconds], "options": self._options})
        if "ok" not in response:
            self.close()
            raise ConnectionError(next(iter(response.values())))
        self._send({"transaction": "by turns"})

    def is_open(self) -> bool:
        return self.outcome is None

    def send_step(self, step: Sequence[Any]) -> None:
        """Make the client execute the next step of the transaction. Call this only after `wait` has returned True."""
        f, key, value = step
        self._send({"step": [f, key and self._key_prefix + key, value]})

    def end(self, how: Literal["commit", "rollback"]) -> None:
        """Commit or roll back the transaction. For a rollback, the client's step iterator raises an exception."""
        self._may_be_committed = how == "commit"
        self._send({"end": how})

    def wait(self, seconds: float) -> bool:
        """Wait until the most recent step has been executed or the transaction has ended. Return False on a timeout."""
        if not self._is_working:
            return True
        if not select.select([self._socket], [], [], seconds)[0]:
            return False
        line = self._receive_line()
        self._is_working = False
        response = json.loads(line)
        if "ok" in response:
            self.outcome = Outcome.ok(response["ok"])
        elif "next" not in response:
            is_certain = "fail" in response or not self._may_be_committed
            self.outcome = (Outcome.fail if is_certain else Outcome.info)(next(iter(response.values())))
        return True

    def _send(self, message: Mapping[str, Any]) -> None:
        self._send_line(message)
        self._is_working = True
