"""The result of checking one limit, and the facts about a run from which every limit is checked."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.result import Finding, Verdict
from rashomon.checking.checkers.run.calls import ClientCall, read_calls
from rashomon.checking.checkers.run.downtime import end_of_measurement
from rashomon.checking.checkers.run.machine_delays import MachineDelays
from rashomon.checking.history.events import HARNESS, Event, non_client_events
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.values import show

if TYPE_CHECKING:
    from rashomon.checking.checkers.models.eventual_set.stability import Stability
    from rashomon.checking.require import Scope

REQUIREMENTS = "requirements"
"""The name of the checker."""
CLIENT_BUG = "operations ended with an error in the client's own code: fix the client"
_MAX_ERROR_LENGTH = 100


class RequiredLimit(NamedTuple):
    """One numeric limit of `require`."""

    key: str
    scope: Scope
    value: float

    def __str__(self) -> str:
        setting = f"{self.key}: {self.value:g}"
        return f"`{setting}`" if self.scope == "all" else f"`{self.scope}: {{{setting}}}`"

    @property
    def writes(self) -> bool | None:
        """True if the limit applies to writes, False if it applies to reads, and None if it applies to both."""
        return None if self.scope == "all" else self.scope == "writes"


def noun_for(writes: bool | None) -> str:
    """Return the word for one operation of a scope."""
    return "operation" if writes is None else "write" if writes else "read"


@dataclass(frozen=True)
class Assessment:
    """Whether one limit was met."""

    verdict: Verdict
    sentence: str
    """What was measured. For the verdict `unknown`, it gives the reason and says what to change."""
    measured: float | None = None
    """The measured value, in the unit of the limit."""
    finding: Finding | None = None


class ObservedRun:
    """The operations, faults and observations of a run."""

    def __init__(self, history: Sequence[Event], options: CheckOptions, leader_role: str | None) -> None:
        self.history = history
        self.options = options
        self.leader_role = leader_role
        events = non_client_events(history)
        self.harness_events = [event for event in events if event["process"] == HARNESS]
        self.delays = MachineDelays(self.harness_events)
        self.injections = find_injections(events)
        self.faults = [injection for injection in self.injections if injection.proof == "verified"]
        """The faults whose effect was measured."""
        self.calls = list(read_calls(history, options))
        self.until = end_of_measurement(events, options)
        """The time after which the system is not held to the limits, because the simulator's liveness test has begun."""

    @cached_property
    def stability(self) -> Stability | None:
        """How fast the elements of a grow-only set reached all replicas. None for other workloads."""
        from rashomon.checking.checkers.models.eventual_set.model import stability_of_run  # few runs need it

        return stability_of_run(self.history, self.options.limits)

    @property
    def no_fault(self) -> str:
        """The reason why a limit that needs a fault was not tested."""
        if self.injections:
            return "no fault had a measurable effect: see the evidence of the faults in the report"
        if self.options.faults_expected:
            return "no fault was injected: make the run longer"
        return "the case has no fault: add one, such as `faults: {kill: {target: leader}}`"

    def violation(
        self, anomaly: str, lines: Sequence[str], proof: Iterable[ClientCall], time: int | None, measured: float | None
    ) -> Assessment:
        """Return the assessment of a broken limit. The first of the `lines` says what happened.

        `time` is when the limit was broken. It is None for a statistic, which depends on the whole run.
        """
        calls = {call.invocation: call for call in proof}
        operations = [calls[position].as_operation(self.history).as_json() for position in sorted(calls)]
        text = "\n".join(filter(None, lines))
        finding = Finding(REQUIREMENTS, anomaly, text, operations=operations, prefix_end=time, minimal=False)
        return Assessment("violation", f"{lines[0][:1].lower()}{lines[0][1:]}".rstrip("."), measured, finding)


def distinguish(measured: float, limit: float) -> str:
    """Format a measurement with one decimal, or with more if it would otherwise seem to be on the other side of the limit."""
    digits = next((digits for digits in range(1, 4) if (round(measured, digits) - limit) * (measured - limit) > 0), 4)
    return f"{measured:,.{digits if measured != limit else 1}f}"


def most_common_error(calls: Iterable[ClientCall]) -> str:
    """Return a sentence about the most common error of the calls. Empty if none ended with an error."""
    errors = Counter(call.error for call in calls if call.error)
    if not errors:
        return ""
    error = show(errors.most_common(1)[0][0], _MAX_ERROR_LENGTH)
    return f"The error was {error}." if len(errors) == 1 else f"The most common error was {error}."
