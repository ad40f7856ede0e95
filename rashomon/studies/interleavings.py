"""Tests a database's isolation with small interleavings of transactions, covering ten anomalies.

Each interleaving exhibits its anomaly unless the database prevents it. The tests follow Hermitage
(https://github.com/ept/hermitage).

In the notation used here, `2 w x 12` means that transaction 2 writes 12 to x. Initially x is 10 and y is 20, and a and
b are the lists [10] and [20]. `harness/scenes/player.py` executes the steps one at a time, in the listed order.
"""

from __future__ import annotations

import json
import random
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from typing import Any, Final, Literal, NamedTuple

from rashomon.common.errors import BadInput
from rashomon.harness.scenes.player import Performance, SceneTurn, TransactionFailed, run_alone
from rashomon.harness.scenes.session import CLIENT_SECONDS, COMMIT, Step, SteppedSession
from rashomon.harness.systems.external import ExternalSystem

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
_FORBIDDEN_BY_WEAK_MODEL = {
    "read-uncommitted": LITERATURE["read uncommitted"],
    "read-committed": LITERATURE["read committed"],
    "monotonic-atomic-view": LITERATURE["monotonic atomic view"],
    "cursor-stability": {*LITERATURE["read committed"], "P4"},
    "read-atomic": {*LITERATURE["monotonic atomic view"], "G-single"},  # that interleaving sees half of a transaction
    "causal": {*LITERATURE["monotonic atomic view"], "G-single"},
    "parallel-snapshot-isolation": {*LITERATURE["monotonic atomic view"], "G-single", "P4"},
}
"""The anomalies that each model below snapshot isolation forbids. Generated scenes check the stronger models."""

_FAILURES = (OSError, TransactionFailed)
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

    def violations_of(self, model: str) -> list[Anomaly]:
        """Return the anomalies that occurred, although a model below snapshot isolation forbids them."""
        forbidden = _FORBIDDEN_BY_WEAK_MODEL.get(model.removeprefix("strong-").removeprefix("session-"), ())
        occurred = (anomaly for anomaly in ANOMALIES if self.found.get(anomaly.symbol) in ("possible", "reads only"))
        return [anomaly for anomaly in occurred if anomaly.symbol in forbidden]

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
        self._system = system
        self._address = address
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
        except _FAILURES as error:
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
            except _FAILURES:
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
        key_space.interleave("1 w x 11, 1 rollback", CLIENT_SECONDS)
        if key_space.run_alone("r x") == [11]:
            raise BadInput(
                f"{name} keeps what it wrote before an error: it must send ROLLBACK instead of COMMIT, even if the error comes "
                "from `steps`"
            )
        for f, steps in (("find", "w x 10, find 10"), ("append", "append x 10, append x 11, r x")):
            key_space = self._new_key_space(options)
            expected = [key_space.name("x")] if f == "find" else [10, 11]
            try:
                if (reads := key_space.run_alone(steps)) != [expected]:
                    self.unsupported_steps[f] = f"it returns {json.dumps(reads)} instead of {json.dumps([expected])}"
            except _FAILURES as error:
                self.unsupported_steps[f] = str(error)


class _FixedSceneResult(NamedTuple):
    reads: Reads
    how: Handling
    """How the database prevented the anomaly, assuming that it did: by aborting, by blocking, or without either."""
    was_slow: bool


@dataclass
class _KeySpace:
    """A fresh set of keys and values for one interleaving, with methods that run transactions on them."""

    _system: ExternalSystem
    _address: str
    _options: Mapping[str, Any]
    _number: int

    def open(self) -> SteppedSession:
        return SteppedSession(self._system, self._address, self._options)

    def name(self, key: str) -> str:
        return f"{self._system.key_prefix}{key}{self._number}"

    def step(self, f: str, *arguments: str) -> Step:
        """Translate a step into the form that the client receives. In key space 17, `w x 12` becomes
        `["w", "x17", 17012]`.
        """
        if not arguments:
            return f
        key = None if f == "find" else self.name(arguments[0])
        return [f, key, None if f == "r" else self._shift(json.loads(arguments[-1]), 1)]

    def _shift(self, value: Any, direction: int) -> Any:
        if isinstance(value, list):
            return [self._shift(element, direction) for element in value]
        return value + direction * self._number * _SCALE if isinstance(value, int) else value

    def reads(self, steps: Any) -> list[Any]:
        """Return the values that a committed transaction read. Raises `BadInput` if the client did not return its steps."""
        try:
            return [self._shift(value, -1) for f, _, value in steps if f in ("r", "find")]
        except (TypeError, ValueError) as error:
            raise BadInput(
                f"`transaction` of {self._system.client_kind.client_name} returns {json.dumps(steps):.100}, "
                'not the list of its steps with what was read, such as [["w", "x", 5], ["r", "x", 5]]'
            ) from error

    def run_alone(self, steps: str, seconds: float = CLIENT_SECONDS) -> list[Any]:
        """Execute a transaction that nothing should block, and return the values that it read."""
        with closing(self.open()) as session:
            return self.reads(run_alone(session, [self.step(*step.split()) for step in steps.split(", ")], seconds))

    def interleave(self, turns: str, patience_seconds: float) -> _FixedSceneResult:
        """Execute concurrent transactions, with their steps in the order of `turns`."""
        planned = [SceneTurn(int(number), [self.step(*step)]) for number, *step in map(str.split, turns.split(", "))]

        def probe() -> None:
            with suppress(*_FAILURES):
                self.run_alone(f"r {_PROBE_KEY}", patience_seconds)

        with ExitStack() as stack:
            numbers = sorted({turn.session for turn in planned})
            sessions = {number: stack.enter_context(closing(self.open())) for number in numbers}
            performance = Performance(sessions, planned, patience_seconds, probe)
        outcomes = {turn.session: performance.outcomes[turn.session] for turn in planned if COMMIT in turn.steps}
        reads = {number: self.reads(outcome.result) for number, outcome in outcomes.items() if outcome.type == "ok"}
        types = {outcome.type for outcome in outcomes.values()}
        how: Handling = "waits" if performance.waited else "hides"
        if types != {"ok"}:
            how = "unknown" if "info" in types else "refuses"
        return _FixedSceneResult(reads, how, performance.was_slow)
