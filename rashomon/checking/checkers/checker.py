"""The interface of a checker, which takes a history and returns a verdict.

A checker is a class with a `name`, a `question` and a `check` method. This is a complete example::

    class Tickets(Checker):
        name = "tickets"
        question = "Was every ticket given to one client only?"

        def check(self, history, options):
            given = [event["result"] for event in history if event["type"] == "ok" and event["f"] == "take"]
            if len(given) > len(set(given)):
                return CheckResult(self.name, "violation", "a ticket was given twice")
            return CheckResult(self.name, "valid", f"{len(given)} tickets, each given once")

`history` contains the events of one run in real-time order. `rashomon.checking.history.events` describes the events, and
`rashomon.checking.history.operations.pair_events` pairs them into operations. There are three verdicts:

    valid        the whole history was checked, and nothing is wrong
    violation    something is certainly wrong; `findings` contains the operations that prove it
    unknown      undecided, because a limit was reached or the history lacks something that the checker needs

For `unknown`, the result's sentence gives the reason and says what to change. A checker must never guess. It is also
responsible for observing the time and memory limits::

    budget = Budget(options.limits)     # from rashomon.checking.checkers.limits
    for event in history:
        budget.check()                  # raises Stopped when a limit is reached

A checker can define its own options, which a campaign sets under `checks.options`::

    class Options(CheckerOptions):
        most: int = Field(default=1, ge=1, le=1000, description="how many clients may have the same ticket")

    if given.count(ticket) > self.options.most: ...

A campaign refers to a checker as `package.module:Class`, or by the name of its entry point in the group
`rashomon.checkers`.

For maintainers: adding a built-in checker

1. Write a subclass of `Checker` in `checking/checkers/`, and register it in `checking/checkers/__init__.py`.
   `harness/campaign/checks.py` passes it everything other than the history in `CheckOptions`.
2. List the names of its anomalies in `checking/checkers/anomalies.py`, and explain them in `docs/concepts/anomalies.md`.
3. Compare it with brute force on thousands of small random histories, and give that test the marker `long`.
4. Run `make reference`.
"""

from __future__ import annotations

import math
import time
import traceback
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, ClassVar, Literal, NamedTuple

from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.result import CheckResult, RejectedOperation
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import PairedOperations

if TYPE_CHECKING:
    from rashomon.checking.checkers.options import CheckerOptions  # needs pydantic, and `rashomon check` doesn't
    from rashomon.checking.require import RequireSpec
    from rashomon.node.machine import Operation


@dataclass(frozen=True)
class CheckProgress:
    """The progress of a check, as passed to the `progress` callback."""

    phase: Literal["reading", "judging", "explaining", "ordering"]
    keys: int = 0
    keys_done: int = 0
    operations: int = 0
    """The total number of operations. While a file is being read, this is the number read so far."""
    operations_done: int = 0
    """The number of operations on the keys that have been checked completely."""
    configurations: int = 0
    """The number of configurations that the linearizability searches have visited so far."""


@dataclass(frozen=True)
class Limits:
    """The time, memory and processes that a check may use, and callbacks for watching or canceling it.

    This example prints the progress, and cancels the check when `enough` becomes true:

        def progress(status):
            print(status.keys_done, "of", status.keys, "keys")
            return not enough       # False cancels the check; keys that are already decided keep their verdicts

        check(history, "register", limits=Limits(progress=progress))
    """

    time_seconds: float = 60.0
    """The seconds for the whole check, including reading a file. Keys that remain undecided get the verdict `unknown`."""
    memory_mb: int = 1024
    """The memory limit in MB. It applies to the total growth in memory use of all processes of the check.

    When a run is checked, the memory for loading its operations counts too.
    """
    cancelled: Callable[[], bool] = field(default=lambda: False)
    """A function that the checker calls frequently. The check is canceled when it returns True."""
    jobs: int | None = None
    """The number of keys to check in parallel, each in its own process. None means one per CPU, when that is faster."""
    progress: Callable[[CheckProgress], object] | None = None
    """A function that the checking thread calls with the progress, at most ten times per second. Returning False cancels."""
    deadline: float = field(default=math.inf, kw_only=True, repr=False)
    """The `time.monotonic` at which the time limit ends for all phases of a check together."""


class ExpectedOperation(NamedTuple):
    """One operation of a scenario, with its expected outcome and results."""

    process: int
    f: str
    key: str
    value: Any
    outcome: Literal["ok", "fail", "info"] | None = None
    """The expected outcome of the operation, or None if any outcome is acceptable."""
    results: Sequence[Any] | None = None
    """The acceptable results if the operation succeeds, or None if any result is acceptable."""


def _is_named_read(operation: Operation) -> bool:
    return operation["f"] == "read"


@dataclass(frozen=True)
class CheckOptions:
    """The options that a run passes to all of its checkers. Each checker reads only the options that it needs."""

    limits: Limits = field(default_factory=Limits)
    """The time, memory and processes that each check may use."""
    model: Model | None = None
    """The sequential specification of the service, used by the `linearizable`, `sequential` and `consistency` checkers."""
    staleness_limit_ms: float | None = None
    """The staleness above which the `staleness` checker reports a violation, in ms. If None, staleness is only measured."""
    faults_expected: bool = False
    """Whether the run was configured with faults. If so, the `faults` checker returns `unknown` when none was injected."""
    scenario: Sequence[ExpectedOperation] | None = None
    """The expected operations of the run's scenario in chronological order, used by the `scenario` checker."""
    recovery_seconds: float | None = None
    """How long the run waited for a successful operation after healing all faults, used by the `client` checker.

    If None, the wait is assumed to have started when the last fault was healed.
    """
    require: RequireSpec | None = None
    """The limits on availability and latency, used by the `requirements` checker."""
    is_read: Callable[[Operation], bool] = field(default=_is_named_read)
    """A function that returns whether an operation is a read. Every other operation counts as a write."""
    client_timeout_seconds: float | None = None
    """How long clients waited for the response to a request, or None if that is unknown."""
    clients_are_pinned: bool = False
    """Whether each client always used the same replica."""
    clients_reach_all_replicas: bool = True
    """Whether the clients together try every replica while operations keep failing."""
    liveness_test_at_seconds: float | None = None
    """When the simulator began to impair replicas for its liveness test, or None if the run had no such test."""
    is_maelstrom_program: bool = False
    """Whether the system speaks Maelstrom's protocol. If so, a finding says when Maelstrom would let it pass."""
    minimum_operations: int = 0
    """The number of operations that must succeed. With 0, the verdict does not need any operation to work."""
    every_function_must_succeed: bool = False
    """Whether a function that was tried must succeed once, however rarely it was tried."""
    verifies_recovery: bool = False
    """Whether the history must record that the system works again, and that its data was seen on the replicas."""
    assertions: Sequence[str] = ()
    """The names of the assertions whose outcomes the history must record, used by the `assertions` checker."""
    requests_may_be_wrong: bool = False
    """Whether an operation that never succeeds suggests a wrong description, rather than a broken system."""
    _: KW_ONLY
    has_ballast: bool = False
    """Whether the run has filled the store, which may then evict or refuse data."""
    skips_final_reads: bool = False
    """Whether the run ends without waiting for missing data. Reads that miss a write then do not show that it is lost."""


class CheckerTraits(NamedTuple):
    """What a checker needs from a run, so that randomly generated runs and shrunk runs can still be checked with it.

    A subclass of a checker does not inherit its parent's traits.
    """

    needs_distinct_values: bool = False
    """Whether the checker skips keys to which the same value is written twice.

    If so, randomly generated workloads do not enable the option `near_values`, which repeats values.
    """
    shown_by_final_reads: tuple[str, ...] = ()
    """The anomalies that this checker can detect only through repeated final reads.

    Without these reads, a checker that allows stale reads cannot distinguish a lost write from a delayed one. The
    shrinker looks up the checker by the name in the finding, so that name must be registered.
    """
    measures_performance: bool = False
    """Whether the findings are about speed or availability, and so say something only about the cluster as configured.

    The shrinker then removes operations and faults, but keeps the replicas, timeouts, network and clients.
    """
    checks_deletes: bool = False
    """Whether the checker verifies the keys of a register that are deleted. A search sends deletes only if one does."""
    needs_one_of: tuple[str, ...] = ()
    """Functions of which a workload must have one, or else the checker's verdict is always `unknown`. Empty for any."""
    needs_sequential_model: bool = False
    """Whether the checker works only with a model that has a sequential specification."""
    unreadable_workloads: tuple[str, ...] = ()
    """Further built-in workloads whose results the checker cannot read."""


class Checker(ABC):
    """The base class of checkers. A checker verifies one property of a history. Each instance is used for a single check."""

    name: ClassVar[str]
    """The name of the checker in campaigns and reports."""
    question: ClassVar[str]
    """The question that the checker answers about a history, in one sentence. `rashomon list checkers` prints it."""
    Options: ClassVar[type[CheckerOptions] | None] = None
    """The class of this checker's own options, which a campaign sets under `checks.options`. None if it has no options."""
    traits: ClassVar[CheckerTraits] = CheckerTraits()
    """The properties of a run that `rashomon explore` and `rashomon shrink` must preserve for this checker. Subclasses
    do not inherit traits.
    """

    @cached_property
    def options(self) -> Any:
        """This checker's `Options` instance. It has the default values unless the campaign sets others."""
        return self.Options and self.Options()

    @abstractmethod
    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        """Return the verdict on the history, with its findings and statistics."""

    def _unknown(
        self, sentence: str, statistics: dict[str, Any] | None = None, unmet: str | None = None
    ) -> CheckResult:
        return CheckResult(self.name, "unknown", sentence, statistics=statistics or {}, unmet=unmet)


def rejection(checker: str, record: PairedOperations, model: Model) -> CheckResult | None:
    """Return the result `unknown` if an operation does not match the model."""
    for operation in record.operations:
        if (problem := model.problem(operation)) is not None:
            sentence = f"the operation at event {operation.index} cannot be checked: {problem}"
            return CheckResult(checker, "unknown", sentence, rejected=RejectedOperation(operation.f, problem))
    return None


def run_checker(checker: Checker, history: Sequence[Event], options: CheckOptions) -> CheckResult:
    """Run a checker and add its running time to the statistics as `seconds`. If the checker crashes, the verdict is
    `unknown`.
    """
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
    sentence = f"the checker crashed ({type(error).__name__}: {error}): this is a bug in the checker, please report it"
    return CheckResult(name, "unknown", sentence, statistics=statistics)
