"""Checks whether a run showed the point of its scenario (see `rashomon.harness.spec.point`).

A condition that the run's files cannot decide counts as not met. For example, only the simulator records every
message, so only a simulated run can show that no message was sent.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from rashomon.checking.history.values import canonical
from rashomon.harness.report.narration.events import StoryEvent
from rashomon.harness.report.text import format_time, plain_text
from rashomon.harness.spec.point import ANY_MESSAGE, ForbiddenEvent, PointCondition, PointSpec, RequiredEvent
from rashomon.node.protocol import Protocol

_LOST = ("lost", "receiver down")
_USE_SIMULATOR = "use `--cluster simulated`"


@dataclass(frozen=True)
class PointEvidence:
    """Everything about a run that a point is checked against."""

    events: Sequence[StoryEvent]
    parts: Mapping[str, str]
    """The part of each replica, such as `group 1`."""
    protocol: type[Protocol] | None = None
    has_steps: bool = False
    """Whether the replicas' messages and changes of state were recorded."""
    is_simulated: bool = False
    is_whole: bool = False
    """Whether the recorded steps cover the scenario from its start to its end."""
    anomalies: Collection[str] = ()
    unverified_faults: Sequence[int] = ()
    """The numbers of the scenario's faults that were not injected, or whose effect was not confirmed."""
    deviation: str = ""
    """A sentence about the first operation that did not have its expected outcome. Empty if there is none."""

    @property
    def setup_events(self) -> int:
        """The number of events before the clients started. They cannot be the required events of a point."""
        return bisect_left(self.events, 0, key=lambda event: event.time_ns)


@dataclass(frozen=True)
class CheckedCondition:
    """One condition of a point, and whether the run met it."""

    says: str
    problem: str = ""
    """Why the condition is not met. Empty if it is met."""
    number: int | None = None
    """The position of a required event in the point, counted from 1. None for other conditions."""
    event: StoryEvent | None = None
    """The event that met the condition."""


@dataclass(frozen=True)
class CheckedPoint:
    """The point of a scenario, with the result of each condition."""

    statement: str
    conditions: list[CheckedCondition] = field(default_factory=list)

    @property
    def is_shown(self) -> bool:
        return not any(condition.problem for condition in self.conditions)

    @property
    def missing(self) -> str:
        """The first condition that the run did not meet, in quotes. Empty if the run showed the point."""
        return next((f'"{condition.says}"' for condition in self.conditions if condition.problem), "")


def check_against_run(point: PointSpec, evidence: PointEvidence) -> CheckedPoint:
    """Check each condition of a point. Each required event is matched with the earliest event that fits."""
    conditions: list[CheckedCondition] = []
    positions: dict[int, int] = {}
    setup = evidence.setup_events
    for number, required in enumerate(point.events, 1):
        start = max(positions.values(), default=setup - 1) + 1
        position = _find(required, evidence, start, len(evidence.events))
        if position is None:
            problem = _why_missing(required, evidence, max(positions, default=0))
            conditions.append(CheckedCondition(_sentence(required), problem, number))
        else:
            positions[number] = position
            conditions.append(CheckedCondition(_sentence(required), "", number, evidence.events[position]))
    conditions += [
        CheckedCondition(_sentence(forbidden), _why_not_absent(forbidden, evidence, positions))
        for forbidden in point.never
    ]
    if point.anomaly is not None:
        problem = "" if point.anomaly in evidence.anomalies else "no checker found it"
        conditions.append(CheckedCondition(f"The checkers find this anomaly: {plain_text(point.anomaly)}", problem))
    if evidence.unverified_faults:
        problem = f"no measurement confirmed the effect of fault {', '.join(map(str, evidence.unverified_faults))}"
        conditions.append(CheckedCondition("All faults take effect", problem))
    if evidence.deviation:
        conditions.append(CheckedCondition("All operations have their expected outcomes", evidence.deviation))
    return CheckedPoint(plain_text(point.statement), conditions)


def _sentence(condition: PointCondition) -> str:
    return plain_text(condition.says).rstrip(". ")


def _find(condition: PointCondition, evidence: PointEvidence, start: int, end: int) -> int | None:
    """Return the position of the first event in a range that meets a condition."""
    for position, event in enumerate(evidence.events[start:end], start):
        if event.key == condition.kind and event.is_verified and _matches(condition, event, evidence.parts):
            return position
    return None


def _matches(condition: PointCondition, event: StoryEvent, parts: Mapping[str, str]) -> bool:
    def is_at(wanted: str | None, replica: str) -> bool:
        return wanted in (None, replica, parts.get(replica, replica))

    kind = event.key
    wanted = getattr(condition, kind)
    if kind == "message":
        assert event.delivery is not None
        has_fate = event.delivery.fate in _LOST if condition.lost else event.delivery.arrival_ns is not None
        return (
            wanted in (ANY_MESSAGE, event.value)
            and is_at(condition.sender, event.source)
            and is_at(condition.receiver, event.delivery.peer)
            and (condition.lost is None or has_fate)
            and _contains(event.fields, condition.fields or {})
        )
    if not (wanted in str(event.value) if kind == "log" else wanted == event.value):
        return False
    if isinstance(condition, RequiredEvent) and kind == "complete" and not _ends_as_required(condition, event):
        return False
    return is_at(condition.replica, event.line.replica) and condition.of in (None, event.fields.get("subject"))


def _ends_as_required(required: RequiredEvent, event: StoryEvent) -> bool:
    outcome = event.fields.get("type")
    if required.outcome not in (None, outcome):
        return False
    results = required.results
    return results is None or (outcome == "ok" and canonical(event.fields.get("result")) in map(canonical, results))


def _contains(actual: Any, wanted: Any) -> bool:
    """Return whether a JSON value matches a pattern, which may omit keys of mappings and the last elements of lists."""
    if isinstance(wanted, dict):
        return isinstance(actual, Mapping) and all(
            key in actual and _contains(actual[key], value) for key, value in wanted.items()
        )
    if isinstance(wanted, list):
        return isinstance(actual, list) and len(actual) >= len(wanted) and all(map(_contains, actual, wanted))
    return bool(canonical(actual) == canonical(wanted))


def _why_missing(required: RequiredEvent, evidence: PointEvidence, previous_number: int) -> str:
    kind = required.kind
    if kind in PointCondition.qualifiers_by_kind and not evidence.has_steps:
        return f"this run recorded no messages or states: {_USE_SIMULATOR}"
    if required.lost is not None and not evidence.is_simulated:
        return f"real replicas do not record whether a message arrived: {_USE_SIMULATOR}"
    if (position := _find(required, evidence, evidence.setup_events, len(evidence.events))) is not None:
        return f"it happened at {format_time(evidence.events[position].time_ns)}, but not after step {previous_number}"
    same = [event for event in evidence.events if (event.key, event.value) == (kind, getattr(required, kind))]
    if same and kind == "complete":
        return f"instead, {plain_text(same[0].line.text)}"
    if same and kind in ("inject", "heal"):
        return "no measurement confirmed its effect"
    return "the run has no such event"


def _why_not_absent(forbidden: ForbiddenEvent, evidence: PointEvidence, positions: Mapping[int, int]) -> str:
    """Return why the run does not show that an event never happened, or an empty string if it does."""
    if unmet := [step for step in (forbidden.after, forbidden.before) if step and step not in positions]:
        return f"it depends on step {unmet[0]}"
    start = positions[forbidden.after] + 1 if forbidden.after else 0
    end = positions[forbidden.before] if forbidden.before else len(evidence.events)
    if (position := _find(forbidden, evidence, start, end)) is not None:
        event = evidence.events[position]
        happened = (
            f"{event.source} sent `{event.value}` to {event.delivery.peer}" if event.delivery else event.line.text
        )
        return plain_text(f"at {format_time(event.time_ns)}, {happened}")
    if not evidence.is_simulated and not (evidence.has_steps and _is_recorded_by_real_replicas(forbidden, evidence)):
        return f"real replicas do not record all of these events: {_USE_SIMULATOR}"
    if not evidence.is_whole:
        return "the recorded steps do not cover the whole scenario"
    return "" if _is_known(forbidden, evidence) else f"the protocol has no such {forbidden.kind}: check the name"


def _is_recorded_by_real_replicas(forbidden: ForbiddenEvent, evidence: PointEvidence) -> bool:
    if evidence.protocol is None or forbidden.lost is not None:
        return False
    background = evidence.protocol.background_messages
    return forbidden.message not in background and not (forbidden.message == ANY_MESSAGE and background)


def _is_known(forbidden: ForbiddenEvent, evidence: PointEvidence) -> bool:
    """Return whether the protocol has the forbidden message or state. A misspelled name would never occur in any run."""
    name = forbidden.message or forbidden.state
    if forbidden.message and (
        name == ANY_MESSAGE or (evidence.protocol and name in evidence.protocol.message_templates)
    ):
        return True
    kind = forbidden.kind
    return any(event.key == kind and name in (event.value, event.fields.get("before")) for event in evidence.events)
