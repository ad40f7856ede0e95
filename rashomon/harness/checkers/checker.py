"""THE CONTRACT of a checker: a history in, a verdict out.

A checker is a class with a name, a question and the method `check`. A whole one::

    class Tickets(Checker):
        name = "tickets"
        question = "Was every ticket given to one client only?"

        def check(self, history, options):
            given = [event["result"] for event in history if event["type"] == "ok" and event["f"] == "take"]
            if len(given) > len(set(given)):
                return CheckResult(self.name, "violation", "a ticket was given twice")
            return CheckResult(self.name, "valid", f"{len(given)} tickets, each given once")

`history` has the events of one run, in the order in which they happened; `rashomon.harness.history.events` describes them, and
`rashomon.harness.history.operations.pair_events` makes operations of them. The verdict is one of three:

    valid        the whole history was checked, and nothing is wrong
    violation    something is wrong for certain; `findings` hold the operations that prove it
    unknown      not decided: a limit was reached, or the history lacks what the checker needs

The sentence of an `unknown` says why, and what to change. A checker never guesses, and keeps its limits itself::

    budget = Budget(options.limits)     # from rashomon.harness.checkers.limits
    for event in history:
        budget.check()                  # raises Stopped when a limit is reached

It may have options of its own, which a campaign sets under `checks.options`::

    class Options(CheckerOptions):
        most: int = Field(default=1, ge=1, le=1000, description="how many clients may have the same ticket")

    if given.count(ticket) > self.options.most: ...

A campaign names a checker as `package.module:Class`, or by the name of its entry point in the group `rashomon.checkers`.
"""

from __future__ import annotations

import time
import traceback
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, ClassVar, Literal, NamedTuple

from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.history.events import Event

if TYPE_CHECKING:
    from rashomon.harness.checkers.options import CheckerOptions  # needs pydantic, and `rashomon check` doesn't


@dataclass(frozen=True)
class CheckProgress:
    """The progress of a check."""

    phase: Literal["reading", "judging", "explaining", "ordering"]
    keys: int = 0
    keys_done: int = 0
    operations: int = 0
    """The number of operations; while a file is read, of those read so far."""
    operations_done: int = 0
    """The operations of the keys that are done."""
    configurations: int = 0
    """The configurations that searches have visited."""


@dataclass(frozen=True)
class Limits:
    """The time, memory and processes that a check may use, and how to watch or cancel it.

    A function that shows the progress, and cancels the check when it has found enough::

        def progress(status: Status) -> bool:
            print(status.keys_done, "of", status.keys, "keys")
            return not enough       # False cancels the check; the keys decided so far keep their verdicts

        check(history, "register", limits=Limits(progress=progress))
    """

    time_seconds: float = 60.0
    memory_mb: int = 1024
    """How much the memory of all processes together may grow, the operations of a run included."""
    cancelled: Callable[[], bool] = field(default=lambda: False)
    """Called often; the check is cancelled when it returns True."""
    jobs: int | None = None
    """Keys checked at the same time, each in its own process; None: one for each processor, where that pays."""
    progress: Callable[[CheckProgress], object] | None = None
    """Called at most ten times a second, by the thread that checks; the check is cancelled when it returns False."""


class ExpectedOperation(NamedTuple):
    """One operation of a scenario, and how it has to end."""

    process: int
    f: str
    key: str
    value: Any
    outcome: Literal["ok", "fail", "info"] | None = None
    """None: any outcome is right."""
    results: Sequence[Any] | None = None
    """The right results of an `ok`; None: any result is right."""


@dataclass(frozen=True)
class CheckOptions:
    """What all checkers of a run get besides the history. Each reads the few options that it needs."""

    limits: Limits = field(default_factory=Limits)
    model: Model | None = None
    """For `linearizable`: the sequential specification of the service."""
    staleness_limit_ms: float | None = None
    """For `staleness`: a read that is certainly staler is a violation. None: staleness is only measured."""
    faults_expected: bool = False
    """For `faults`: whether a run without any fault proves nothing."""
    scenario: Sequence[ExpectedOperation] | None = None
    """For `scenario`: the operations of the scenario that was run, in order of time."""
    recovery_seconds: float | None = None
    """For `client`: how long the run waited for a success after healing. None: the wait began with the last healing."""


class CheckerTraits(NamedTuple):
    """What an exploration and the shrinker have to preserve for a checker. Subclasses of a checker do not inherit it."""

    needs_distinct_values: bool = False
    """Whether the checker skips keys on which a value is written twice. An exploration then generates no such values."""
    shown_by_final_reads: tuple[str, ...] = ()
    """The anomalies that only repeated final reads reveal: a checker that allows stale reads cannot otherwise tell a lost
    write from a late one. The shrinker finds the checker by the name in a finding, so that name must be registered."""


class Checker(ABC):
    """A checker, which answers one question about a history. An object is used for one check."""

    name: ClassVar[str]
    question: ClassVar[str]
    """What the checker asks of a history, in one sentence, for `rashomon list checkers`."""
    Options: ClassVar[type[CheckerOptions] | None] = None
    """What a campaign can set for this checker alone, under `checks.options`."""
    traits: ClassVar[CheckerTraits] = CheckerTraits()

    @cached_property
    def options(self) -> Any:
        """The `Options`: their defaults, unless others are set."""
        return self.Options and self.Options()

    @abstractmethod
    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        """Return the verdict on the history, with its findings and statistics."""


def run_checker(checker: Checker, history: Sequence[Event], options: CheckOptions) -> CheckResult:
    """Return the result of a checker, with its `seconds`. A checker that crashes has the verdict `unknown`, never `valid`."""
    began = time.monotonic()
    try:
        result = checker.check(history, options)
    except Exception as error:
        result = crashed(checker.name, error)
    result.statistics.setdefault("seconds", round(time.monotonic() - began, 3))
    return result


def crashed(name: str, error: Exception) -> CheckResult:
    """Return the result of a checker that raised `error`. Call it while the exception is being handled."""
    statistics: dict[str, Any] = {"traceback": traceback.format_exc()}
    sentence = f"the checker crashed ({type(error).__name__}: {error}): this is a bug of the checker, please report it"
    return CheckResult(name, "unknown", sentence, statistics=statistics)
