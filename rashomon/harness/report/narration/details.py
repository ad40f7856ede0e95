"""Selects the events for a step-by-step description of a small simulated run.

    1.931  n2 -> n1 n3: prepare ballot 2.2
    1.932  n3 persists: promise ballot 2.2
    3.600  n3 is paused

The protocol's `background_messages` are omitted. A repeated line is shown once, with a count.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import NamedTuple

from rashomon.harness.checkers.result import Finding, TracedMessage
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.history.deliveries import Delivery, is_send_between_replicas
from rashomon.harness.history.events import Event
from rashomon.harness.history.faults import RecordedInjection, find_injections
from rashomon.harness.history.responses import with_responses
from rashomon.harness.history.values import plain_text
from rashomon.harness.report.narration.events import (
    fault_events,
    first_roles,
    in_order,
    operation_events,
    proof_events,
    step_events,
)
from rashomon.harness.report.narration.folding import fold_events, shorten
from rashomon.harness.report.narration.narrator import Fields, Line, Narrator, ProgramNarrator
from rashomon.harness.report.narration.relevance import is_background, is_replica_event, without_start_logs
from rashomon.harness.report.narration.servers import focus_on_keys, select_log_lines, server_events
from rashomon.node.protocol import Protocol

MAX_LINES = 80  # a longer description loses its beginning
_MAX_PROGRAM_LINES = 40
_MAX_PROOF_LINES = 30

_MILESTONES = ("request", "reply", "fault", "violation")
"""The kinds of lines that start a new section of the description. Repeated lines are merged only within a section."""


class _Append(NamedTuple):
    """A journal record that a replica writes. Equal records of several replicas are later combined into one line."""

    time_ns: int
    replica: str
    description: str


def narrate_details(
    trace: Iterable[Fields],
    events: Sequence[Event],
    protocol: type[Protocol] | None,
    until_ns: int | None = None,
    explained_invariant: str | None = None,
) -> list[Line]:
    """Describe a run step by step from its trace and its history, up to `until_ns` if that is given.

    A violation of `explained_invariant` is only marked, because the caller prints its explanation after the steps.
    `protocol` is None if the replicas are programs.
    """
    if protocol is None:
        return _narrate_programs(list(trace), events, until_ns)
    narrator = Narrator(protocol, detailed=True, explained_invariant=explained_invariant)
    entries = [*_select_steps(list(trace), protocol, narrator), *_select_faults(events, narrator)]
    entries = [entry for entry in entries if until_ns is None or entry.time_ns <= until_ns]
    entries.sort(key=lambda entry: entry.time_ns)
    lines = _count_repeated_lines(_join_appends(entries, narrator), narrator)
    if len(lines) <= MAX_LINES:
        return lines
    left_out = len(lines) - MAX_LINES
    return [narrator.omission(lines[left_out].time_ns, left_out), *lines[left_out:]]


def _narrate_programs(steps: Sequence[Fields], history: Sequence[Event], until_ns: int | None) -> list[Line]:
    """Fold the events like a story. Routine messages are unknown, and would otherwise push out the operations and faults."""
    narrator = ProgramNarrator()
    traced = list(step_events(steps, narrator))
    faults = fault_events(find_injections(history), traced, 0, narrator)
    operations = operation_events(with_responses(history, steps), None, narrator, 0, until_ns)
    events = in_order([*faults, *operations, *traced])
    folded = fold_events(
        (event for event in events if until_ns is None or event.time_ns <= until_ns), None, narrator, {}
    )
    return [row.line(narrator) for row in shorten(folded.rows, _MAX_PROGRAM_LINES)]


def narrate_proof(
    finding: Finding, messages: Sequence[TracedMessage], faults: Sequence[RecordedInjection]
) -> list[str]:
    """Describe the operations of a finding about a program, with the messages and the faults behind them."""
    narrator = ProgramNarrator()
    rows = fold_events(proof_events(finding, messages, faults, narrator), None, narrator, {}).rows
    return [plain_text(str(row.line(narrator))) for row in shorten(rows, _MAX_PROOF_LINES)]


def narrate_servers(
    history: Sequence[Event],
    statuses: Sequence[Fields],
    logs: Mapping[str, Iterable[str]],
    until_ns: int | None,
    keys: Collection[str],
) -> list[Line]:
    """Describe a run of servers in virtual time up to `until_ns`, with the most informative lines of their logs.

    Of a long run, only the operations on `keys` are shown.
    """
    history, other_operations = focus_on_keys(history, keys)
    narrator = Narrator(None, detailed=True)
    log_lines, left_out = select_log_lines(logs, 0, until_ns)
    events = in_order(server_events(history, statuses, None, log_lines, narrator, until_ns))
    folded = fold_events(
        (event for event in events if until_ns is None or event.time_ns <= until_ns), None, narrator, {}
    )
    lines = [row.line(narrator) for row in shorten(folded.rows, MAX_LINES)]
    if roles := first_roles(statuses, 0):
        lines.insert(0, narrator.initial_roles(roles))
    if other_operations:
        lines.append(narrator.omitted_operations(lines[-1].time_ns, other_operations))
    return [*lines, narrator.omitted_log_lines(lines[-1].time_ns, left_out)] if left_out else lines


def _select_faults(events: Sequence[Event], narrator: Narrator) -> Iterator[Line]:
    """Yield a line for each start and end of a fault, except for kills, pauses and wipes, which the trace already
    contains.
    """
    for injection in find_injections(events):
        if recorded_fault_traits(injection.fault).target_state is not None or injection.applied_at is None:
            continue
        yield narrator.fault_begins(injection.applied_at, injection.fault, injection.description)
        if injection.healed_at is not None:
            yield narrator.fault_ends(injection.healed_at, injection.fault, injection.description)


def _select_steps(steps: Sequence[Fields], protocol: type[Protocol], narrator: Narrator) -> Iterator[Line | _Append]:
    """Yield an entry for each step worth showing. Equal messages that are sent at the same time share a line."""
    lost = {(step["key"], step["time"]) for step in steps if step["what"] == "lost"}
    pending_requests: dict[tuple[str, str, int], Fields] = {}
    deliveries_by_broadcast: dict[tuple[int, str, str], list[Delivery]] = {}

    def finish_broadcasts() -> Iterator[Line]:
        for (time_ns, source, description), deliveries in deliveries_by_broadcast.items():
            yield narrator.broadcast(time_ns, source, description, deliveries)
        deliveries_by_broadcast.clear()

    for time_ns, simultaneous_steps in groupby(without_start_logs(steps), key=lambda step: step["time"]):
        for step in simultaneous_steps:
            if is_send_between_replicas(step) and not is_background(step["message"], protocol):
                fate = "lost" if (step["key"], time_ns) in lost else step.get("fate", "on time")
                broadcast = time_ns, step["replica"], narrator.describe_message(step["message"])
                delivery = Delivery(step["peer"], fate, step.get("late_ns", 0))
                deliveries_by_broadcast.setdefault(broadcast, []).append(delivery)
            elif (entry := _select_step(step, pending_requests, narrator)) is not None:
                yield from finish_broadcasts()
                yield entry
        yield from finish_broadcasts()


def _select_step(
    step: Fields, pending_requests: dict[tuple[str, str, int], Fields], narrator: Narrator
) -> Line | _Append | None:
    """Return the entry for a trace step other than a message, or None if the step is not worth showing.

    `pending_requests` tracks the operations that have not received a reply yet.
    """
    time_ns, kind, replica = step["time"], step["what"], step["replica"]
    if is_replica_event(step):
        return narrator.replica_event(time_ns, replica, kind, step.get("why", ""))
    if kind == "append":
        return _Append(time_ns, replica, narrator.describe_record(step["record"]))
    if kind == "log":
        return narrator.log(time_ns, replica, step["text"])
    if kind == "request":
        pending_requests[replica, step["client"], step["sequence"]] = step["operation"]
        return narrator.request(time_ns, replica, step["client"], step["operation"])
    if kind == "reply" and (operation := pending_requests.pop((replica, step["client"], step["sequence"]), None)):
        return narrator.reply(time_ns, replica, step["client"], operation, step["outcome"])
    if kind == "broken":
        return narrator.violation(time_ns, step["invariant"], step["text"])
    return None


def _join_appends(entries: Iterable[Line | _Append], narrator: Narrator) -> Iterator[Line]:
    """Turn consecutive appends of the same record into a single line."""
    for description, group in groupby(entries, lambda entry: entry.description if isinstance(entry, _Append) else None):
        run = list(group)
        if description is None:
            yield from (entry for entry in run if isinstance(entry, Line))
        else:
            yield narrator.persist(run[0].time_ns, list(dict.fromkeys(entry.replica for entry in run)), description)


def _count_repeated_lines(lines: Iterable[Line], narrator: Narrator) -> list[Line]:
    """Merge repeated lines within each section (see `_MILESTONES`) into one line that shows their count."""
    shown: list[Line] = []
    indexes: dict[str, int] = {}
    counts: Counter[int] = Counter()
    for line in lines:
        is_milestone = line.kind in _MILESTONES
        if is_milestone:
            indexes.clear()
        index = len(shown) if is_milestone else indexes.setdefault(line.text, len(shown))
        counts[index] += 1
        if index == len(shown):
            shown.append(line)
    return [narrator.repeated(line, counts[index]) for index, line in enumerate(shown)]
