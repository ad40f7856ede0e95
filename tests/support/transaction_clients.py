"""Clients that send transactions on the fake network, and the `isolation` checker's verdict on their history."""

from __future__ import annotations

import itertools
import random
from collections import Counter
from collections.abc import Sequence
from typing import Any

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.isolation.checker import check_list
from rashomon.checking.checkers.result import CheckResult
from rashomon.node.protocol import Outcome
from tests.support.fake_network import FakeNetwork

LIMITS = Limits(20.0, 512)


class TransactionClients:
    """Clients that read and append to lists in transactions until they are stopped.

    As in the harness, a transaction is sent up to `attempts` times with the same id, to each replica in turn. It fails
    only if every attempt certainly failed. After an unknown outcome, the client continues under a new name.
    """

    def __init__(
        self,
        net: FakeNetwork,
        count: int,
        keys: Sequence[str],
        pause_seconds: float = 0.05,
        patience_seconds: float = 1.0,
        attempts: int = 3,
    ) -> None:
        self.net = net
        self.keys = keys
        self.pause_seconds = pause_seconds
        self.patience_seconds = patience_seconds
        self.attempts = attempts
        self.random = random.Random(f"transactions/{net.seed}")
        self.events: list[dict[str, Any]] = []
        self.outcomes: Counter[str] = Counter()
        self.reasons: Counter[str] = Counter()
        self.working = True
        self.open = 0
        self._values = itertools.count(1)
        self._names = itertools.count(1)
        for _ in range(count):
            self._begin_client()

    def stop(self) -> None:
        """Begin no more transactions. Pending transactions continue."""
        self.working = False

    def check(self) -> CheckResult:
        """Whether the transactions are strictly serializable."""
        return check_list(self.events, "strict-serializable", LIMITS)

    def _begin_client(self) -> None:
        process = next(self._names)
        self.net.after(self.random.uniform(0.0, self.pause_seconds), lambda: self._begin(process, 1))

    def _begin(self, process: int, sequence: int) -> None:
        if not self.working:
            return
        keys = [self.random.choice(self.keys) for _ in range(self.random.randint(1, 4))]
        only_reads = self.random.random() < 0.3
        steps = [
            ["r", key, None] if only_reads or self.random.random() < 0.4 else ["append", key, next(self._values)]
            for key in keys
        ]
        self.events.append({"process": process, "type": "invoke", "f": "txn", "value": steps})
        self.open += 1
        self._send(process, sequence, steps, self.attempts, self.random.choice(self.net.replicas), False)

    def _send(self, process: int, sequence: int, steps: Any, left: int, replica: str, in_doubt: bool) -> None:
        is_over = False

        def on_outcome(outcome: Outcome) -> None:
            nonlocal is_over
            if is_over:
                return
            is_over = True
            if outcome.type != "ok" and outcome.error:
                self.reasons[outcome.error] += 1
            unknown = in_doubt or outcome.type == "info"
            if outcome.type != "ok" and left > 1:
                replicas = self.net.replicas
                following = replicas[(replicas.index(replica) + 1) % len(replicas)]
                self.net.after(0.02, lambda: self._send(process, sequence, steps, left - 1, following, unknown))
            else:
                type = "ok" if outcome.type == "ok" else "info" if unknown else "fail"
                self._end(process, sequence, type, outcome.result if type == "ok" else steps)

        self.net.ask(replica, f"c{process}", sequence, "transaction", "", steps, on_outcome=on_outcome)
        self.net.after(self.patience_seconds, lambda: on_outcome(Outcome.info("no answer in time")))

    def _end(self, process: int, sequence: int, type: str, steps: Any) -> None:
        self.events.append({"process": process, "type": type, "f": "txn", "value": steps})
        self.outcomes[type] += 1
        self.open -= 1
        if type == "info":
            self._begin_client()
        else:
            pause = self.random.uniform(0.5, 1.5) * self.pause_seconds
            self.net.after(pause, lambda: self._begin(process, sequence + 1))
