"""Merges everything that a run recorded into one list of events in time order.

Operations and faults come from the history, so every run has them. Messages and changes of state come from the steps
that the replicas recorded, if there are any. Roles come from these steps too, or else from the status samples.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from rashomon.checking.checkers.result import Finding, TracedMessage
from rashomon.checking.checkers.text.finding_lines import split_finding
from rashomon.checking.history.deliveries import CLIENT, Delivery, follow_messages, is_send_between_replicas
from rashomon.checking.history.events import HARNESS, NEMESIS, Event
from rashomon.checking.history.faults import RecordedInjection
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.harness.diagnosis.log_lines import LogLine
from rashomon.harness.report.narration.narrator import REPLICA_PHRASES, Fields, Line, Narrator
from rashomon.harness.report.text import as_integer
from rashomon.harness.spec.run import ScenarioSpec
from rashomon.node.protocol import Protocol

_MAX_FINDINGS = 3
_PROCESS_STATES = {"kill": "down", "die": "down", "wipe": "down", "start": "up", "pause": "paused", "resume": "up"}


HEALING_STEPS = {"kill": "start", "wipe": "start", "pause": "resume"}
"""For each fault that acts on a replica's process, the kind of trace step that follows when the fault is healed."""


@dataclass
class StoryEvent:
    """One event of a run, with its wording and the facts that the conditions of a point refer to."""

    line: Line
    """The event in words. The text of a message is empty, because most messages are never shown."""
    key: str = ""
    """The key with which a point selects events of this kind, such as `inject`. Empty if no point can refer to the event."""
    value: object = None
    """The value that this key must have: the number of an operation or a fault, or a message type, a state or a role."""
    fields: Fields = field(default_factory=dict)
    """The message, the history event of a completed operation, or the trace step of a change of state."""
    label: str = ""
    """A shorter text for the sequence diagram, where an arrow shows the sender and the receiver."""
    delivery: Delivery | None = None
    """The receiver of a message, a request or a reply, and whether it arrived."""
    source: str = ""
    """The sender of a message, a request or a reply."""
    process_state: str = ""
    """The state of the replica's process after this event, if the event changes it: `up`, `down` or `paused`."""
    is_verified: bool = True
    """False for the injection or healing of a fault, unless a measurement confirmed its effect."""

    @property
    def time_ns(self) -> int:
        return self.line.time_ns


def in_order(events: Iterable[StoryEvent]) -> list[StoryEvent]:
    """Sort events by time. Among simultaneous events, a finding comes after the steps that caused it."""
    return sorted(events, key=lambda event: (event.time_ns, event.line.kind == "violation"))


def operation_events(
    history: Iterable[Event], scenario: ScenarioSpec | None, narrator: Narrator, first_ns: int, last_ns: int | None
) -> Iterator[StoryEvent]:
    """Yield the start and the end of each operation between two times.

    The n-th operation of a process in the history is its n-th operation in the scenario, and gets that number.
    """
    numbers: dict[str, deque[int]] = defaultdict(deque)
    for position, operation in enumerate(scenario.operations_by_time() if scenario else (), 1):
        numbers[f"p{operation.process}"].append(position)
    pending_numbers: dict[str, int | None] = {}
    for event in history:
        time_ns = event.get("time")
        client = f"p{event.get('process')}"
        replica = str(event.get("replica") or "")
        if type(time_ns) is not int or event.get("process") in (NEMESIS, HARNESS) or "f" not in event:
            continue
        if last_ns is not None and time_ns > last_ns:
            return
        if is_invocation := event.get("type") == "invoke":
            pending_numbers[client] = numbers[client].popleft() if numbers[client] else None
        if time_ns < first_ns:
            continue
        number = pending_numbers.get(client)
        if is_invocation:
            line = narrator.request(time_ns, replica, client, event)
            label = narrator.label_request(client, event)
            yield StoryEvent(line, "invoke", number, label=label, delivery=Delivery(replica), source=CLIENT)
        else:
            responder = str(event.get("responder") or replica)  # a point still names the replica that got the request
            line = narrator.completion(time_ns, responder, client, event)._replace(replica=replica)
            label = narrator.label_reply(client, event, event)
            delivery = None if event.get("type") == "info" else Delivery(CLIENT)
            yield StoryEvent(line, "complete", number, event, label, delivery, responder)


def retry_events(steps: Iterable[Fields], narrator: Narrator) -> Iterator[StoryEvent]:
    """Yield each repeated request, and the reply that caused the repetition. The history has neither."""
    requested: set[tuple[str, int]] = set()
    last_replies: dict[tuple[str, int], Fields] = {}
    for step in steps:
        if step["what"] == "reply":
            last_replies[step["client"], step["sequence"]] = step
        elif step["what"] == "request" and "f" in step["operation"]:
            client = step["client"]
            operation = step["operation"]
            name = (step["client"], step["sequence"])
            if reply := last_replies.pop(name, None):
                outcome = {"type": "", **reply["outcome"]}
                line = narrator.reply(reply["time"], reply["replica"], client, operation, outcome)._replace(
                    kind="retry"
                )
                label = narrator.label_reply(client, operation, outcome)
                yield StoryEvent(line, label=label, delivery=Delivery(CLIENT), source=reply["replica"])
            if name in requested:
                line = narrator.retry(step["time"], step["replica"], client, operation)
                label = narrator.label_request(client, operation, is_retry=True)
                yield StoryEvent(line, label=label, delivery=Delivery(step["replica"]), source=CLIENT)
            requested.add(name)


def step_events(steps: Sequence[Fields], narrator: Narrator) -> Iterator[StoryEvent]:
    """Yield the messages between replicas, the changes of role and state, the log lines, and the kills, pauses and restarts."""
    transits = {id(step): transit for step, transit in follow_messages(steps)}
    roles_differ = len({step["role"] for step in steps if step["what"] == "role"}) > 1
    has_role: set[str] = set()
    for step in without_start_logs(steps):
        time_ns, kind, replica = step["time"], step["what"], step["replica"]
        if is_send_between_replicas(step):
            yield message_event(time_ns, replica, step["message"], transits[id(step)].delivery)
        elif is_replica_event(step):
            line = narrator.replica_event(time_ns, replica, kind, str(step.get("why", "")))
            yield StoryEvent(line, process_state=_PROCESS_STATES[kind])
        elif kind == "state":
            line = narrator.state_changes(time_ns, replica, step["subject"], [step["before"], step["after"]])
            yield StoryEvent(line, "state", step["after"], step)
        elif kind == "role":
            if roles_differ and replica in has_role:  # a replica's first role is not a change
                yield StoryEvent(narrator.new_role(time_ns, replica, step["role"], is_exact=True), "role", step["role"])
            has_role.add(replica)
        elif kind == "log":
            yield log_event(LogLine(time_ns, replica, step["text"]), narrator)


def narrate_steps(steps: Iterable[Fields], narrator: Narrator) -> Iterator[tuple[Fields, Line | None]]:
    """Yield each step, with a line if it is a request, the reply to a pending request, or an event such as a kill."""
    pending_requests: dict[tuple[str, str, int], Fields] = {}
    for step in steps:
        time_ns, kind, replica = step["time"], step["what"], step["replica"]
        line = None
        if is_replica_event(step):
            line = narrator.replica_event(time_ns, replica, kind, step.get("why", ""))
        elif kind == "request":
            pending_requests[request_of(step)] = step["operation"]
            line = narrator.request(time_ns, replica, step["client"], step["operation"])
        elif kind == "reply" and (operation := pending_requests.pop(request_of(step), None)):
            line = narrator.reply(time_ns, replica, step["client"], operation, step["outcome"])
        yield step, line


def request_of(step: Fields) -> tuple[str, str, int]:
    """Return what identifies the request of a `request` or `reply` step."""
    return step["replica"], step["client"], step["sequence"]


def message_event(time_ns: int, source: str, message: Fields, delivery: Delivery) -> StoryEvent:
    line = Line(time_ns, "message", "", source)
    return StoryEvent(line, "message", message.get("type"), message, delivery=delivery, source=source)


def log_event(line: LogLine, narrator: Narrator) -> StoryEvent:
    text = line.text.removeprefix(f"{line.replica} ")  # the story already names the replica
    return StoryEvent(narrator.log(line.time, line.replica, text), "log", line.text)


def fault_events(
    faults: Iterable[RecordedInjection], traced: Sequence[StoryEvent], traced_from_ns: int | None, narrator: Narrator
) -> Iterator[StoryEvent]:
    """Yield the start and the end of each fault.

    `traced` are the events of the simulator's trace, which begins at `traced_from_ns`, or None if there is no trace. If
    the trace has the kill, pause or restart that a fault caused, that event is marked as the fault's, and nothing is
    yielded.
    """
    unclaimed = {(event.time_ns, event.line.replica): event for event in reversed(traced) if event.process_state}
    for fault in faults:
        for key, time_ns, proof in (
            ("inject", fault.applied_at, fault.proof),
            ("heal", fault.healed_at, fault.healing),
        ):
            if time_ns is None:
                continue
            hits_process = recorded_fault_traits(fault.fault).target_state is not None
            names = [(time_ns, replica) for replica in fault.targets] if hits_process else []
            claimed = [unclaimed.pop(name) for name in names if name in unclaimed]
            is_traced = traced_from_ns is not None and time_ns >= traced_from_ns
            events = claimed or _describe_fault(fault, key, time_ns, narrator, is_traced)
            is_verified = proof == "verified" or (
                proof == "unverified" and key == "inject" and _lost_any(fault, traced)
            )
            for event in events:
                event.key = key
                event.value = fault.number
                event.is_verified = is_verified
            yield from () if claimed else events


def _lost_any(fault: RecordedInjection, traced: Iterable[StoryEvent]) -> bool:
    """Return whether a fault cuts links, and the trace shows that a message on one of them was lost during the fault.

    The nemesis does not measure a fault that overlaps with another fault, but such a loss proves its effect too.
    """
    return recorded_fault_traits(fault.fault).outage_phrase is not None and any(
        event.delivery is not None
        and event.delivery.fate == "lost"
        and f"{event.source}->{event.delivery.peer}" in fault.links
        and fault.began <= event.time_ns <= (fault.ended or event.time_ns)
        for event in traced
    )


def _describe_fault(
    fault: RecordedInjection, key: str, time_ns: int, narrator: Narrator, is_traced: bool
) -> list[StoryEvent]:
    if not is_traced and fault.targets and fault.fault in HEALING_STEPS and fault.fault in REPLICA_PHRASES:
        kind = fault.fault if key == "inject" else HEALING_STEPS[fault.fault]
        # A real process has died or restarted before the nemesis has finished, so the effects would precede their cause.
        began_ns = fault.begun_at if key == "inject" else fault.healing_at or time_ns
        process_narrator = Narrator(detailed=fault.lost_unsynced_data and key == "inject")
        lines = [process_narrator.replica_event(began_ns, replica, kind) for replica in fault.targets]
        return [StoryEvent(line, process_state=_PROCESS_STATES[kind]) for line in lines]
    phrase = narrator.fault_begins if key == "inject" else narrator.fault_ends
    return [StoryEvent(phrase(time_ns, fault.fault, fault.description))]


def first_roles(statuses: Iterable[Mapping[str, Any]], from_ns: int) -> dict[str, str]:
    """Return the role of each replica at a time, or its first known role."""
    roles: dict[str, str] = {}
    for time_ns, replica, role, _ in _role_samples(statuses):
        if time_ns <= from_ns or replica not in roles:
            roles[replica] = role
    return roles


def role_events(statuses: Iterable[Mapping[str, Any]], narrator: Narrator) -> Iterator[StoryEvent]:
    """Yield an event whenever a replica reports another role than before."""
    roles: dict[str, str] = {}
    for time_ns, replica, role, is_exact in _role_samples(statuses):
        if roles.setdefault(replica, role) != role:
            roles[replica] = role
            yield StoryEvent(narrator.new_role(time_ns, replica, role, is_exact), "role", role)


def _role_samples(statuses: Iterable[Mapping[str, Any]]) -> list[tuple[int, str, str, bool]]:
    """Return the time, replica and role of each sample, and whether it was taken exactly when the role changed."""
    samples = [
        (sample["time"], str(sample.get("replica")), sample["role"], sample.get("changed") is True)
        for sample in statuses
        if type(sample.get("time")) is int and isinstance(sample.get("role"), str)
    ]
    return sorted(samples, key=lambda sample: sample[0])


def finding_events(findings: Iterable[Finding]) -> Iterator[StoryEvent]:
    """Yield the first findings, each at the time from which the history proves it."""
    timed = sorted((finding for finding in findings if finding.prefix_end is not None), key=lambda f: f.prefix_end or 0)
    for finding in timed[:_MAX_FINDINGS]:
        headline = split_finding(finding.checker, finding.anomaly, finding.sentence).headline
        yield StoryEvent(Line(finding.prefix_end or 0, "violation", f"VIOLATION: {headline}"))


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


# Rules for selecting trace steps, shared by the overview, the step-by-step description and the story.


def is_replica_event(step: Fields) -> bool:
    """Return whether a trace step is an event such as a kill, pause or restart. A replica's initial start does not count."""
    return step["what"] in REPLICA_PHRASES and not (step["what"] == "start" and step.get("incarnation") == 1)


def is_background(message: Fields, protocol: type[Protocol] | None) -> bool:
    """Return whether a message is routine background traffic, such as a heartbeat."""
    return message.get("type") in (protocol.background_messages if protocol else ("heartbeat",))


def routine_traffic(message: Fields, protocol: type[Protocol] | None) -> str | None:
    """Return the protocol's name for the routine traffic that a message belongs to, or None if the message matters."""
    try:
        name = protocol.routine_traffic(message) if protocol else None
    except (KeyError, TypeError, ValueError):  # the trace was written by another version of the protocol
        return None
    return str(name) if name else None


def without_start_logs(steps: Sequence[Fields]) -> Iterator[Fields]:
    """Omit the log line that the simulator writes right after each start, since the start is shown already."""
    previous = None
    for step in steps:
        if (previous, step["what"]) != ("start", "log"):
            yield step
        previous = step["what"]
