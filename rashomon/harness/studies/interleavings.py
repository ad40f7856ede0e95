"""Ten small interleavings of transactions, each of which shows an anomaly unless the database prevents it.

They are those of Hermitage (https://github.com/ept/hermitage). `2 w x 12` means that the second transaction writes 12 to x. At
first x is 10, and y is 20; a and b are the lists [10] and [20]. Steps are executed one at a time, in the order in which they
are listed. If a transaction waits for another one, its next steps wait too, and the others go on.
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
from rashomon.harness.systems.described import DescribedSystem
from rashomon.harness.systems.stepped_transaction import SteppedTransaction
from rashomon.node.protocol import Outcome

How = Literal["possible", "reads only", "waits", "refuses", "hides", "unknown", "not tried"]
"""What a level does about an anomaly. `reads only`: it is hidden from transactions that only read, but not from others."""

Reads = Mapping[int, Sequence[Any]]
"""What each transaction has read, in order; of those that were committed only. 0 is one that runs after all others."""


class InterleavingVariant(NamedTuple):
    turns: str
    happened: Callable[[Reads], bool]


class Anomaly(NamedTuple):
    symbol: str
    """Its name in the literature."""
    title: str
    variants: tuple[InterleavingVariant, ...]
    """A second one is for transactions that also write."""


def _both(reads: Reads, expected: Any) -> bool:
    return reads.get(1) == reads.get(2) == expected


def _is_torn(seen: Sequence[Any]) -> bool:
    """Whether somebody who had seen the second transaction (12 and 18) misses it later."""
    return any(one in (12, 18) and later not in (12, 18) for i, one in enumerate(seen) for later in seen[i:])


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
                lambda reads: _is_torn(reads.get(3, ()))),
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
"""The anomalies that each level of the literature prevents."""

_LEVELS: Final = ("read uncommitted", "read committed", "repeatable read", "serializable")
"""Those of the SQL standard."""
_CLIENT_SECONDS = 10.0
"""What `connect` of a client is told: a deadlock that the database doesn't notice ends after that time."""
_PATIENCE_SECONDS = (0.1, 1.0, 5.0)
"""A step that takes longer waits for another transaction. If it was only slow, all is played again with the next limit."""
_PULSE = "p"
"""A key that only shows whether the database answers."""
_SCALE = 1000
"""By so much the values of one interleaving differ from those of the next, so that `find` finds no others."""


class LevelResult(NamedTuple):
    """What was found out about one level of a database."""

    name: str
    """As the database calls it; empty if it can't be chosen."""
    found: Mapping[str, How]
    """By the symbol of the anomaly. Empty if the database refuses the level."""
    problem: str = ""
    """Why it refuses the level."""

    @property
    def literature(self) -> str:
        """The strongest levels of the literature that allow all that was possible here."""
        possible = {symbol for symbol, how in self.found.items() if how in ("possible", "reads only", "unknown")}
        fitting = {name: prevented for name, prevented in LITERATURE.items() if not prevented & possible}
        strongest = [name for name, one in fitting.items() if not any(one < other for other in fitting.values())]
        return " and ".join(strongest) or "none"


class Interleavings:
    """Plays the interleavings with the client of a described system that is up, at the address of one replica.

    `judge` raises `BadInput` if the client can't take part, with a sentence that says what to change.
    """

    def __init__(self, system: DescribedSystem, address: str) -> None:
        self._system, self._address = system, address
        self._number = random.randrange(100_000)  # a cluster that ran before may have the keys of an earlier call
        self._is_examined = False
        self.not_possible: dict[str, str] = {}
        """Steps that the client can't execute, with the reason."""

    @property
    def levels(self) -> Sequence[str]:
        """The names of the levels; a single empty one if the description has no option `isolation`."""
        own = self._system.options.model_dump().get("isolation")
        return [""] if own is None else list(dict.fromkeys([*_LEVELS, own]))

    def judge(self, level: str) -> LevelResult:
        """Play all interleavings at one level."""
        options = {"isolation": level} if level else {}
        try:
            if (found := self._stage(options).run_alone("w x 10, r x")) != [10]:
                raise BadInput(
                    f"`transaction` of {self._system.client_name} has written 10 to x, and then read {json.dumps(found)}: it "
                    "returns `[f, key, value]` for each step, with the value that was read"
                )
            if not self._is_examined:
                self._examine_client(options)
                self._is_examined = True
        except _Failed as error:
            return LevelResult(level, {}, str(error))
        return LevelResult(level, {anomaly.symbol: self._try(anomaly, options) for anomaly in ANOMALIES})

    def _stage(self, options: Mapping[str, Any]) -> _Stage:
        self._number += 1
        return _Stage(self._system, self._address, options, self._number)

    def _try(self, anomaly: Anomaly, options: Mapping[str, Any]) -> How:
        variants = [one for one in anomaly.variants if not any(f" {f} " in one.turns for f in self.not_possible)]
        found = [self._play(variant, options) for variant in variants]
        if not found:
            return "not tried"
        return "reads only" if found[0] != "possible" and "possible" in found else found[0]

    def _play(self, variant: InterleavingVariant, options: Mapping[str, Any]) -> How:
        for patience in _PATIENCE_SECONDS:
            stage = self._stage(options)
            try:
                first = "append a 10, append b 20" if " append " in variant.turns else "w x 10, w y 20"
                stage.run_alone(f"{first}, w {_PULSE} 0")
                play = stage.interleave(variant.turns, patience)
                reads = {0: stage.run_alone("r x, r y"), **play.reads}
            except _Failed:
                return "unknown"
            if not play.was_slow:
                break
        return "possible" if variant.happened(reads) else play.how

    def _examine_client(self, options: Mapping[str, Any]) -> None:
        """Refuse a client whose transactions can't be interleaved, or aren't rolled back."""
        name = f"`transaction` of {self._system.client_name}"
        play = self._stage(options).interleave("1 r x, 2 w x 11, 2 commit, 1 commit", _PATIENCE_SECONDS[-1])
        if play.reads.get(1) == [11]:
            raise BadInput(
                f"{name} takes all steps before it executes the first one: let it execute each step before it takes the next, "
                "as in `for f, key, value in steps`"
            )
        stage = self._stage(options)
        stage.interleave("1 w x 11, 1 rollback", _CLIENT_SECONDS)
        if stage.run_alone("r x") == [11]:
            raise BadInput(
                f"{name} keeps what it wrote before an error: let it send ROLLBACK then, never COMMIT, also if the error comes "
                "from `steps`"
            )
        for f, steps in (("find", "w x 10, find 10"), ("append", "append x 10, append x 11, r x")):
            stage = self._stage(options)
            expected = [self._system.key_prefix + stage.name("x")] if f == "find" else [10, 11]
            try:
                if (found := stage.run_alone(steps)) != [expected]:
                    self.not_possible[f] = f"it returns {json.dumps(found)} where {json.dumps([expected])} is right"
            except _Failed as error:
                self.not_possible[f] = str(error)


class _Failed(Exception):
    """A transaction failed though no other one was open."""


class _Stage:
    """Keys and values of their own for one interleaving, and transactions that use them."""

    def __init__(self, system: DescribedSystem, address: str, options: Mapping[str, Any], number: int) -> None:
        self._system, self._address, self._options, self._number = system, address, options, number

    def open(self) -> SteppedTransaction:
        return SteppedTransaction(self._system, self._address, self._options, _CLIENT_SECONDS)

    def name(self, key: str) -> str:
        return f"{key}{self._number}"

    def step(self, f: str, *arguments: str) -> list[Any]:
        """Return a step as the client gets it: `w x 12` is `["w", "x17", 17012]`."""
        key = None if f == "find" else self.name(arguments[0])
        return [f, key, None if f == "r" else self._shift(json.loads(arguments[-1]), 1)]

    def _shift(self, value: Any, direction: int) -> Any:
        if isinstance(value, list):
            return [self._shift(one, direction) for one in value]
        return value + direction * self._number * _SCALE if isinstance(value, int) else value

    def reads(self, outcome: Outcome) -> list[Any]:
        """Return what a committed transaction has read. Raises `BadInput` if it hasn't returned its steps."""
        try:
            return [self._shift(value, -1) for f, _, value in outcome.result if f in ("r", "find")]
        except (TypeError, ValueError) as error:
            raise BadInput(
                f"`transaction` of {self._system.client_name} returns {json.dumps(outcome.result):.100}, not the list of its "
                'steps with what was read, such as [["w", "x", 5], ["r", "x", 5]]'
            ) from error

    def run_alone(self, steps: str, seconds: float = _CLIENT_SECONDS) -> list[Any]:
        """Execute a transaction that waits for no other one, and return what it has read. Raises `_Failed`."""
        try:
            with closing(self.open()) as transaction:
                for step in steps.split(", "):
                    if transaction.wait(seconds) and transaction.is_open():
                        transaction.give(self.step(*step.split()))
                if transaction.wait(seconds) and transaction.is_open():
                    transaction.end("commit")
                    transaction.wait(seconds)
        except OSError as error:
            raise _Failed(str(error)) from error
        outcome = transaction.outcome or Outcome.info(f"`transaction` takes longer than {seconds:g} s")
        if outcome.type != "ok":
            raise _Failed(outcome.error)
        return self.reads(outcome)

    def interleave(self, turns: str, patience_seconds: float) -> _Play:
        """Execute several transactions at once, in this order. Raises `_Failed` if the client can't connect."""
        planned = [(int(number), step) for number, _, step in (turn.partition(" ") for turn in turns.split(", "))]
        with ExitStack() as stack:
            try:
                numbers = sorted({number for number, _ in planned})
                play = _Play(self, {number: stack.enter_context(closing(self.open())) for number in numbers})
                for number, step in planned:
                    play.queues[number].append(step)
                    play.go_on(patience_seconds)
                play.finish(patience_seconds)
            except OSError as error:
                raise _Failed(str(error)) from error
        return play


class _Play:
    """Transactions that are open at the same time. What one of them can't execute yet is queued."""

    def __init__(self, stage: _Stage, transactions: Mapping[int, SteppedTransaction]) -> None:
        self._stage, self._transactions = stage, transactions
        self.queues: dict[int, deque[str]] = {number: deque() for number in transactions}
        self._ended = 0
        self._waits: dict[int, int] = {}
        """How many transactions had ended when this one was last waited for."""
        self._has_waited = False
        self._rolled_back: set[int] = set()
        self.was_slow = False
        """Whether a step was taken for one that waits, but ended though no other transaction had ended."""

    def go_on(self, patience_seconds: float) -> None:
        """Execute the queues until they are empty, or all that is left waits for other transactions."""
        ended = -1
        while ended < self._ended:  # a transaction that ends may let others go on
            ended = self._ended
            for number, queue in self.queues.items():
                while self._is_free(number, patience_seconds) and queue:
                    self._execute(number, queue.popleft())

    def finish(self, patience_seconds: float) -> None:
        """Wait until all transactions have ended, as the client's own time limit makes sure."""
        until = time.monotonic() + 2 * _CLIENT_SECONDS
        while self._ended < len(self._transactions) and time.monotonic() < until:
            time.sleep(0.01)
            self.go_on(patience_seconds)

    def _execute(self, number: int, step: str) -> None:
        if step == "commit":
            self._transactions[number].end("commit")
        elif step == "rollback":
            self._rolled_back.add(number)
            self._transactions[number].end("rollback")
        else:
            self._transactions[number].give(self._stage.step(*step.split()))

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
        """Return whether the step ends while somebody else gets an answer: on a busy machine all take long."""
        with suppress(_Failed):
            self._stage.run_alone(f"r {_PULSE}", patience_seconds)
        return transaction.wait(0.0)

    @property
    def _outcomes(self) -> dict[int, Outcome | None]:
        """Of the transactions that were to be committed."""
        return {number: one.outcome for number, one in self._transactions.items() if number not in self._rolled_back}

    @property
    def reads(self) -> dict[int, list[Any]]:
        """What each committed transaction has read."""
        return {number: self._stage.reads(one) for number, one in self._outcomes.items() if one and one.type == "ok"}

    @property
    def how(self) -> How:
        """How an anomaly was prevented, if it was."""
        outcomes = {outcome.type if outcome else "info" for outcome in self._outcomes.values()}
        if "info" in outcomes:
            return "unknown"
        if "fail" in outcomes:
            return "refuses"
        return "waits" if self._has_waited else "hides"
