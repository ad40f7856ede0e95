"""Tests a database's isolation with small interleavings of transactions, covering ten anomalies.

Each interleaving exhibits its anomaly unless the database prevents it. The tests follow Hermitage
(https://github.com/ept/hermitage).

In the notation used here, `2 w x 12` means that transaction 2 writes 12 to x. Initially x is 10 and y is 20, and a and
b are the lists [10] and [20]. Steps are executed one at a time, in the listed order. If a transaction blocks on
another, its remaining steps are queued while the other transactions continue.
"""

from __future__ import annotations

import json
import random
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from typing import Any, Final, Literal, NamedTuple

from rashomon.harness.errors import BadInput
from rashomon.harness.systems.external import ExternalSystem
from rashomon.node.protocol import Outcome
from rashomon.studies.stepped_transaction import SteppedTransaction

Handling = Literal["possible", "reads only", "waits", "refuses", "hides", "unknown", "not tried"]
"""How an isolation level handles an anomaly:

- `possible`: the anomaly occurred.
- `waits`, `refuses`, `hides`: it was prevented by blocking, by aborting a transaction, or without either.
- `reads only`: it was prevented for read-only transactions, but not for transactions that also write.
- `unknown`: the test could not be completed, or a transaction had an unknown outcome.
- `not tried`: the client does not support the steps that the test needs.
"""

Reads = Mapping[int, Sequence[Any]]
"""The values that each committed transaction read, in order. Transaction 0 is a final read after all the others."""


class InterleavingVariant(NamedTuple):
    turns: str
    happened: Callable[[Reads], bool]


class Anomaly(NamedTuple):
    symbol: str
    """The anomaly's name in the literature, such as `G1a`."""
    title: str
    variants: tuple[InterleavingVariant, ...]
    """The interleavings that test for this anomaly. If there are two, the second tests whether a transaction that also
    writes can observe the anomaly.
    """


def _both(reads: Reads, expected: Any) -> bool:
    return reads.get(1) == reads.get(2) == expected


def _observed_write_vanishes(seen: Sequence[Any]) -> bool:
    """Return whether a reader saw a write of transaction 2 (12 or 18), and later read a value from before that
    transaction.
    """
    return any(value in (12, 18) and later not in (12, 18) for i, value in enumerate(seen) for later in seen[i:])


ANOMALIES: Final = (
    Anomaly("G0", "dirty write", (
        InterleavingVariant("1 w x 11, 2 w x 12, 2 w y 22, 1 w y 21, 1 commit, 2 commit",
                lambda reads: reads[0] in ([11, 22], [12, 21])),
    )),
    Anomaly("G1a", "aborted read", (
        InterleavingVariant("1 w x 101, 2 r x, 1 rollback, 2 r x, 2 commit",
                lambda reads: 101 in reads.get(2, ())),
    )),
    Anomaly("G1b", "intermediate read", (
        InterleavingVariant("1 w x 101, 2 r x, 1 w x 11, 1 commit, 2 r x, 2 commit",
                lambda reads: 101 in reads.get(2, ())),
    )),
    Anomaly("G1c", "circular flow", (
        InterleavingVariant("1 w x 11, 2 w y 22, 1 r y, 2 r x, 1 commit, 2 commit",
                lambda reads: (reads.get(1), reads.get(2)) == ([22], [11])),
    )),
    Anomaly("OTV", "vanishing writes", (
        InterleavingVariant("1 w x 11, 1 w y 19, 2 w x 12, 1 commit, 3 r x, 3 r y, 2 w y 18, 2 commit, 3 r y, 3 r x, 3 commit",
                lambda reads: _observed_write_vanishes(reads.get(3, ()))),
    )),
    Anomaly("PMP", "phantom", (
        InterleavingVariant("1 find 30, 2 w z 30, 2 commit, 1 find 30, 1 commit",
                lambda reads: 1 in reads and reads[1][0] != reads[1][1]),
        InterleavingVariant("1 find [10], 2 append a 11, 2 commit, 1 append a 12, 1 find [10,11,12], 1 commit",
                lambda reads: 1 in reads and all(reads[1])),
    )),
    Anomaly("P4", "lost update", (
        InterleavingVariant("1 r x, 2 r x, 1 w x 11, 2 w x 12, 1 commit, 2 commit",
                lambda reads: _both(reads, [10])),
    )),
    Anomaly("G-single", "read skew", (
        InterleavingVariant("1 r x, 2 w x 12, 2 w y 18, 2 commit, 1 r y, 1 commit",
                lambda reads: reads.get(1) == [10, 18]),
        InterleavingVariant("1 r a, 2 append a 12, 2 append b 18, 2 commit, 1 append b 21, 1 r b, 1 commit",
                lambda reads: reads.get(1) == [[10], [20, 18, 21]]),
    )),
    Anomaly("G2-item", "write skew", (
        InterleavingVariant("1 r x, 1 r y, 2 r x, 2 r y, 1 w x 11, 2 w y 21, 1 commit, 2 commit",
                lambda reads: _both(reads, [10, 20])),
    )),
    Anomaly("G2", "phantom write skew", (
        InterleavingVariant("1 find 30, 2 find 30, 1 w z 30, 2 w u 30, 1 commit, 2 commit",
                lambda reads: _both(reads, [[]])),
    )),
)  # fmt: skip


LITERATURE: Final = {
    "read uncommitted": {"G0"},
    "read committed": {"G0", "G1a", "G1b", "G1c"},
    "monotonic atomic view": {"G0", "G1a", "G1b", "G1c", "OTV"},
    "repeatable read": {"G0", "G1a", "G1b", "G1c", "OTV", "P4", "G-single", "G2-item"},
    "snapshot isolation": {"G0", "G1a", "G1b", "G1c", "OTV", "PMP", "P4", "G-single"},
    "serializable": {anomaly.symbol for anomaly in ANOMALIES},
}
"""The anomalies that each isolation level prevents, as the levels are defined in the literature."""

_CLIENT_SECONDS = 10.0
"""The timeout that is passed to the client's `connect`. It ends a deadlock that the database does not detect."""
_PATIENCE_SECONDS = (0.1, 1.0, 5.0)
"""The successive time limits after which a step counts as blocked. If the step turns out to have been merely slow, the
test is repeated with the next limit.
"""
_PROBE_KEY = "p"
"""A key that is read only to test whether the database is responsive."""
_SCALE = 1000
"""The offset between the values of consecutive interleavings, so that `find` never matches data from another test."""


class LevelResult(NamedTuple):
    """How a database handled each anomaly at one of its isolation levels."""

    name: str
    """The database's name for the isolation level. Empty if the level cannot be configured."""
    found: Mapping[str, Handling]
    """How each anomaly was handled, keyed by its symbol. Empty if the database rejects this isolation level."""
    problem: str = ""
    """The error with which the database rejected this isolation level, or "" if it accepted the level."""

    @property
    def literature(self) -> str:
        """The names of the strongest isolation levels in the literature that allow every anomaly that this level was
        not shown to prevent. Anomalies that were not tried are ignored.
        """
        possible = {symbol for symbol, how in self.found.items() if how in ("possible", "reads only", "unknown")}
        fitting = {name: prevented for name, prevented in LITERATURE.items() if not prevented & possible}
        strongest = [
            name for name, prevented in fitting.items() if not any(prevented < other for other in fitting.values())
        ]
        return " and ".join(strongest) or "none"


class Interleavings:
    """Runs the interleavings against one replica of a running external system, using the system's client.

    `check_level` raises `BadInput` if the client is unsuitable, with a message that says what to change.
    """

    def __init__(self, system: ExternalSystem, address: str) -> None:
        self._system, self._address = system, address
        self._number = random.randrange(100_000)  # a running cluster may still hold the keys of an earlier invocation
        self._is_examined = False
        self.unsupported_steps: dict[str, str] = {}
        """The kinds of steps (`find`, `append`) that the client cannot execute, each with the reason."""

    @property
    def levels(self) -> Sequence[str]:
        """The isolation levels to test. If the system description has no `isolation` option, this is a single empty name."""
        return self._system.isolation_settings or [""]

    def check_level(self, level: str) -> LevelResult:
        """Run all interleavings at one isolation level, and return how the database handled each anomaly."""
        options = {"isolation": level} if level else {}
        try:
            if (reads := self._new_key_space(options).run_alone("w x 10, r x")) != [10]:
                raise BadInput(
                    f"`transaction` of {self._system.client_kind.client_name} wrote 10 to x, and then read "
                    f"{json.dumps(reads)}: it must return `[f, key, value]` for each step, with the value that was read"
                )
            if not self._is_examined:
                self._examine_client(options)
                self._is_examined = True
        except _Failed as error:
            return LevelResult(level, {}, str(error))
        return LevelResult(level, {anomaly.symbol: self._try(anomaly, options) for anomaly in ANOMALIES})

    def _new_key_space(self, options: Mapping[str, Any]) -> _KeySpace:
        self._number += 1
        return _KeySpace(self._system, self._address, options, self._number)

    def _try(self, anomaly: Anomaly, options: Mapping[str, Any]) -> Handling:
        variants = [
            variant
            for variant in anomaly.variants
            if not any(f" {f} " in variant.turns for f in self.unsupported_steps)
        ]
        results = [self._run_variant(variant, options) for variant in variants]
        if not results:
            return "not tried"
        return "reads only" if results[0] != "possible" and "possible" in results else results[0]

    def _run_variant(self, variant: InterleavingVariant, options: Mapping[str, Any]) -> Handling:
        for patience in _PATIENCE_SECONDS:
            key_space = self._new_key_space(options)
            try:
                first = "append a 10, append b 20" if " append " in variant.turns else "w x 10, w y 20"
                key_space.run_alone(f"{first}, w {_PROBE_KEY} 0")
                execution = key_space.interleave(variant.turns, patience)
                reads = {0: key_space.run_alone("r x, r y"), **execution.reads}
            except _Failed:
                return "unknown"
            if not execution.was_slow:
                break
        return "possible" if variant.happened(reads) else execution.how

    def _examine_client(self, options: Mapping[str, Any]) -> None:
        """Reject a client whose transactions cannot be interleaved or are not rolled back, and detect unsupported steps."""
        name = f"`transaction` of {self._system.client_kind.client_name}"
        turns = "1 r x, 2 w x 11, 2 commit, 1 commit"
        # A first read that is merely slow also sees the write, so the test is repeated with more patience.
        executions = (self._new_key_space(options).interleave(turns, patience) for patience in _PATIENCE_SECONDS)
        if all(execution.reads.get(1) == [11] for execution in executions):
            raise BadInput(
                f"{name} consumes all steps before it executes the first: it must execute each step before it takes the next, "
                "as in `for f, key, value in steps`"
            )
        key_space = self._new_key_space(options)
        key_space.interleave("1 w x 11, 1 rollback", _CLIENT_SECONDS)
        if key_space.run_alone("r x") == [11]:
            raise BadInput(
                f"{name} keeps what it wrote before an error: it must send ROLLBACK instead of COMMIT, even if the error comes "
                "from `steps`"
            )
        for f, steps in (("find", "w x 10, find 10"), ("append", "append x 10, append x 11, r x")):
            key_space = self._new_key_space(options)
            expected = [self._system.key_prefix + key_space.name("x")] if f == "find" else [10, 11]
            try:
                if (reads := key_space.run_alone(steps)) != [expected]:
                    self.unsupported_steps[f] = f"it returns {json.dumps(reads)} instead of {json.dumps([expected])}"
            except _Failed as error:
                self.unsupported_steps[f] = str(error)


class _Failed(Exception):
    """Raised if the client cannot connect, or if a transaction fails although no other transaction was running."""


class _KeySpace:
    """A fresh set of keys and values for one interleaving, with methods that run transactions on them."""

    def __init__(self, system: ExternalSystem, address: str, options: Mapping[str, Any], number: int) -> None:
        self._system, self._address, self._options, self._number = system, address, options, number

    def open(self) -> SteppedTransaction:
        return SteppedTransaction(self._system, self._address, self._options, _CLIENT_SECONDS)

    def name(self, key: str) -> str:
        return f"{key}{self._number}"

    def step(self, f: str, *arguments: str) -> list[Any]:
        """Translate a step into the form that the client receives. In key space 17, `w x 12` becomes
        `["w", "x17", 17012]`.
        """
        key = None if f == "find" else self.name(arguments[0])
        return [f, key, None if f == "r" else self._shift(json.loads(arguments[-1]), 1)]

    def _shift(self, value: Any, direction: int) -> Any:
        if isinstance(value, list):
            return [self._shift(element, direction) for element in value]
        return value + direction * self._number * _SCALE if isinstance(value, int) else value

    def reads(self, outcome: Outcome) -> list[Any]:
        """Return the values that a committed transaction read. Raises `BadInput` if the client did not return its steps."""
        try:
            return [self._shift(value, -1) for f, _, value in outcome.result if f in ("r", "find")]
        except (TypeError, ValueError) as error:
            raise BadInput(
                f"`transaction` of {self._system.client_kind.client_name} returns {json.dumps(outcome.result):.100}, "
                'not the list of its steps with what was read, such as [["w", "x", 5], ["r", "x", 5]]'
            ) from error

    def run_alone(self, steps: str, seconds: float = _CLIENT_SECONDS) -> list[Any]:
        """Execute a transaction that nothing should block, and return the values that it read. Raises `_Failed` if it
        fails.
        """
        try:
            with closing(self.open()) as transaction:
                for step in steps.split(", "):
                    if transaction.wait(seconds) and transaction.is_open():
                        transaction.send_step(self.step(*step.split()))
                if transaction.wait(seconds) and transaction.is_open():
                    transaction.end("commit")
                    transaction.wait(seconds)
        except OSError as error:
            raise _Failed(str(error)) from error
        outcome = transaction.outcome or Outcome.info(f"`transaction` takes longer than {seconds:g} s")
        if outcome.type != "ok":
            raise _Failed(outcome.error)
        return self.reads(outcome)

    def interleave(self, turns: str, patience_seconds: float) -> _InterleavingExecution:
        """Execute concurrent transactions, with their steps in the order of `turns`. Raises `_Failed` if the client
        cannot connect.
        """
        planned = [(int(number), step) for number, _, step in (turn.partition(" ") for turn in turns.split(", "))]
        with ExitStack() as stack:
            try:
                numbers = sorted({number for number, _ in planned})
                execution = _InterleavingExecution(
                    self, {number: stack.enter_context(closing(self.open())) for number in numbers}
                )
                for number, step in planned:
                    execution.queues[number].append(step)
                    execution.advance(patience_seconds)
                execution.finish(patience_seconds)
            except OSError as error:
                raise _Failed(str(error)) from error
        return execution


class _InterleavingExecution:
    """One execution of concurrent transactions. The steps of a blocked transaction are queued until it can continue."""

    def __init__(self, key_space: _KeySpace, transactions: Mapping[int, SteppedTransaction]) -> None:
        self._key_space, self._transactions = key_space, transactions
        self.queues: dict[int, deque[str]] = {number: deque() for number in transactions}
        self._ended = 0
        self._waits: dict[int, int] = {}
        """For each blocked transaction, the number of transactions that had ended when it was last found to be blocked."""
        self._has_waited = False
        self._rolled_back: set[int] = set()
        self.was_slow = False
        """Whether a step that seemed blocked was merely slow, since it finished without any other transaction ending."""

    def advance(self, patience_seconds: float) -> None:
        """Execute queued steps until the queues are empty or every remaining transaction is blocked."""
        ended = -1
        while ended < self._ended:  # a transaction that ends may unblock others
            ended = self._ended
            for number, queue in self.queues.items():
                while self._is_free(number, patience_seconds) and queue:
                    self._execute(number, queue.popleft())

    def finish(self, patience_seconds: float) -> None:
        """Keep executing steps until all transactions have ended. The client's timeout ensures that they eventually do."""
        until = time.monotonic() + 2 * _CLIENT_SECONDS
        while self._ended < len(self._transactions) and time.monotonic() < until:
            time.sleep(0.01)
            self.advance(patience_seconds)

    def _execute(self, number: int, step: str) -> None:
        if step == "commit":
            self._transactions[number].end("commit")
        elif step == "rollback":
            self._rolled_back.add(number)
            self._transactions[number].end("rollback")
        else:
            self._transactions[number].send_step(self._key_space.step(*step.split()))

    def _is_free(self, number: int, patience_seconds: float) -> bool:
        """Return whether the transaction can execute its next step."""
        transaction = self._transactions[number]
        if not transaction.is_open():
            return False
        ended = self._waits.get(number)
        if ended == self._ended:
            is_done = transaction.wait(0.0)
        else:
            is_done = transaction.wait(patience_seconds) or self._is_slow(transaction, patience_seconds)
        if not is_done:
            self._waits[number] = self._ended
            self._has_waited = True
            return False
        self._waits.pop(number, None)
        if not transaction.is_open():
            self._ended += 1
        elif ended == self._ended:
            self.was_slow = True
        return transaction.is_open()

    def _is_slow(self, transaction: SteppedTransaction, patience_seconds: float) -> bool:
        """Return whether a step finishes while a probe read runs. This distinguishes a busy machine from a blocked
        transaction.
        """
        with suppress(_Failed):
            self._key_space.run_alone(f"r {_PROBE_KEY}", patience_seconds)
        return transaction.wait(0.0)

    @property
    def _outcomes(self) -> dict[int, Outcome | None]:
        """The outcome of each transaction that was meant to commit, or None if it has not ended."""
        return {
            number: transaction.outcome
            for number, transaction in self._transactions.items()
            if number not in self._rolled_back
        }

    @property
    def reads(self) -> dict[int, list[Any]]:
        """The values that each committed transaction read, keyed by transaction number."""
        return {
            number: self._key_space.reads(outcome)
            for number, outcome in self._outcomes.items()
            if outcome and outcome.type == "ok"
        }

    @property
    def how(self) -> Handling:
        """How the database prevented the anomaly, assuming that it did: by aborting, by blocking, or without either.

        The result is `unknown` if a transaction that was meant to commit has an unknown outcome.
        """
        outcomes = {outcome.type if outcome else "info" for outcome in self._outcomes.values()}
        if "info" in outcomes:
            return "unknown"
        if "fail" in outcomes:
            return "refuses"
        return "waits" if self._has_waited else "hides"
