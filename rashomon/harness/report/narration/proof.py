"""Selects the events that explain a finding about a program: its operations, its messages, and the faults in between."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from rashomon.harness.checkers.result import Finding, TracedMessage
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.history.events import Event
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.report.narration.events import StoryEvent, fault_events, in_order, message_event, operation_events
from rashomon.harness.report.narration.narrator import Delivery, Narrator
from rashomon.harness.report.text import as_integer


def proof_events(
    finding: Finding, messages: Sequence[TracedMessage], faults: Iterable[RecordedInjection], narrator: Narrator
) -> list[StoryEvent]:
    """Return the events of a finding in time order."""
    events = list(operation_events(_history_of(finding), None, narrator, 0, None))
    for message in messages:
        delivery = Delivery(message.target, message.fate, message.late_ns, message.arrival)
        events.append(message_event(message.time, message.source, message.body, delivery))
    relevant = [fault for fault in faults if _is_relevant(fault, events, messages)]
    last_ns = max((event.time_ns for event in events), default=0)
    changes = [event for event in fault_events(relevant, (), None, narrator) if event.time_ns <= last_ns]
    return in_order([*changes, *events])


def _history_of(finding: Finding) -> Iterator[Event]:
    for operation in finding.operations:
        yield {**operation, "type": "invoke", "time": as_integer(operation.get("call"))}
        yield {**operation, "time": as_integer(operation.get("return"))}


def _is_relevant(fault: RecordedInjection, events: Sequence[StoryEvent], messages: Sequence[TracedMessage]) -> bool:
    """Return whether a fault dropped a message, was active at an event of a node that it hit, or killed that node later."""
    if any(message.dropped_by == fault.number for message in messages):
        return True
    replicas = fault.replicas
    kills = recorded_fault_traits(fault.fault).target_state == "down"
    return any(
        (kills or fault.began <= event.time_ns) and (fault.ended is None or event.time_ns <= fault.ended)
        for event in events
        if event.line.replica in replicas or (event.delivery is not None and event.delivery.peer in replicas)
    )
