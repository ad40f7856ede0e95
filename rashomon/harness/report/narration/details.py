"""Selects the events for a step-by-step description of a small simulated run.

    1.931  n2 -> n1 n3: prepare ballot 2.2
    1.932  n3 persists: promise ballot 2.2
    3.600  n3 is paused

The protocol's `background_messages` are omitted. A repeated line is shown once, with a count.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import groupby

from rashomon.harness.checkers.result import Finding, TracedMessage
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.history.deliveries import Delivery, is_send_between_replicas
from rashomon.harness.history.events import Event
from rashomon.harness.history.faults import RecordedInjection, find_injections
from rashomon.harness.history.operations import grouped
from rashomon.harness.history.responses import with_responses
from rashomon.harness.history.values import plain_text
from rashomon.harness.report.narration.events import (
    StoryEvent,
    fault_events,
    first_roles,
    in_order,
    narrate_steps,
    operation_events,
    proof_events,
    step_events,
)
from rashomon.harness.report.narration.folding import fold_events, shorten
from rashomon.harness.report.narration.narrator import Fields, Line, Narrator, ProgramNarrator
from rashomon.harness.report.narration.relevance import is_background, without_start_logs
from rashomon.harness.report.narration.servers import focus_on_keys, select_log_lines, server_events
from rashomon.harness.text import counted
from rashomon.node.protocol import Protocol

MAX_LINES = 80  # a longer description loses its beginning
_MAX_PROGRAM_LINES = 40
_MAX_PROOF_LINES = 30

_MILESTONES = ("request", "reply", "fault", "violation")
"""The kinds of lines that start a new section of the description. Repeated lines are merged only within a section."""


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
    narrator = Narrator(protocol, explained_invariant=explained_invariant)
    # The trace already has the kills, pauses and wipes.
    faults = (
        fault
        for fault in find_injections(events)
        if fault.applied_at is not None and not recorded_fault_traits(fault.fault).target_state
    )
    lines = [
        *_select_steps(list(trace), protocol, narrator),
        *(event.line for event in fault_events(faults, (), 0, narrator)),
    ]
    lines = sorted(
        (line for line in lines if until_ns is None or line.time_ns <= until_ns), key=lambda line: line.time_ns
    )
    lines = _count_repeated_lines(_join_appends(lines, narrator))
    if len(lines) <= MAX_LINES:
        return lines
    left_out = len(lines) - MAX_LINES
    return [Line(lines[left_out].time_ns, "note", f"({left_out} earlier lines are omitted)"), *lines[left_out:]]


def _narrate_programs(steps: Sequence[Fields], history: Sequence[Event], until_ns: int | None) -> list[Line]:
    """Fold the events like a story. Routine messages are unknown, and would otherwise push out the operations and faults."""
    narrator = ProgramNarrator()
    traced = list(step_events(steps, narrator))
    faults = fault_events(find_injections(history), traced, 0, narrator)
    operations = operation_events(with_responses(history, steps), None, narrator, 0, until_ns)
    return _folded_lines([*faults, *operations, *traced], narrator, _MAX_PROGRAM_LINES, until_ns)


def narrate_proof(
    finding: Finding, messages: Sequence[TracedMessage], faults: Sequence[RecordedInjection]
) -> list[str]:
    """Describe the operations of a finding about a program, with the messages and the faults behind them."""
    narrator = ProgramNarrator()
    lines = _folded_lines(proof_events(finding, messages, faults, narrator), narrator, _MAX_PROOF_LINES)
    return [plain_text(str(line)) for line in lines]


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
    narrator = Narrator()
    log_lines, left_out = select_log_lines(logs, 0, until_ns)
    events = server_events(history, statuses, None, log_lines, narrator, until_ns)
    lines = _folded_lines(events, narrator, MAX_LINES, until_ns)
    if roles := first_roles(statuses, 0):
        lines.insert(0, Line(0, "role", ", ".join(f"{replica} is {role}" for replica, role in roles.items())))
    if other_operations:
        lines.append(
            Line(
                lines[-1].time_ns, "note", f"(the run also has {counted(other_operations, 'operation')} on other keys)"
            )
        )
    if left_out:
        lines.append(
            Line(lines[-1].time_ns, "note", f"(the run's directory has {counted(left_out, 'more log line')} in logs/)")
        )
    return lines


def _folded_lines(
    events: Iterable[StoryEvent], narrator: Narrator, limit: int, until_ns: int | None = None
) -> list[Line]:
    """Return the events up to `until_ns` in time order, folded and shortened to about `limit` lines."""
    shown = in_order(event for event in events if until_ns is None or event.time_ns <= until_ns)
    return [row.line(narrator) for row in shorten(fold_events(shown, None, narrator, {}).rows, limit)]


def _select_steps(steps: Sequence[Fields], protocol: type[Protocol], narrator: Narrator) -> Iterator[Line]:
    """Yield a line for each step worth showing. Equal messages that are sent at the same time share a line.

    The line of an append has only the description of its record, until `_join_appends` completes it.
    """
    lost = {(step["key"], step["time"]) for step in steps if step["what"] == "lost"}
    deliveries_by_broadcast: dict[tuple[int, str, str], list[Delivery]] = {}

    def finish_broadcasts() -> Iterator[Line]:
        for broadcast, deliveries in deliveries_by_broadcast.items():
            yield narrator.broadcast(*broadcast, deliveries)
        deliveries_by_broadcast.clear()

    for step, line in narrate_steps(without_start_logs(steps), narrator):
        time_ns, kind, replica = step["time"], step["what"], step["replica"]
        if is_send_between_replicas(step) and not is_background(step["message"], protocol):
            fate = "lost" if (step["key"], time_ns) in lost else step.get("fate", "on time")
            broadcast = time_ns, replica, narrator.describe_message(step["message"])
            deliveries_by_broadcast.setdefault(broadcast, []).append(
                Delivery(step["peer"], fate, step.get("late_ns", 0))
            )
        elif kind == "append":
            line = Line(time_ns, "store", narrator.describe_record(step["record"]), replica)
        elif kind == "log":
            line = narrator.log(time_ns, replica, step["text"])
        elif kind == "broken":
            line = narrator.violation(time_ns, step["invariant"], step["text"])
        if line:
            yield from finish_broadcasts()
            yield line
    yield from finish_broadcasts()


def _join_appends(lines: Iterable[Line], narrator: Narrator) -> Iterator[Line]:
    """Turn consecutive appends of the same record into a single line."""
    for description, group in groupby(lines, lambda line: line.text if line.kind == "store" else None):
        run = list(group)
        if description is None:
            yield from run
        else:
            yield narrator.persist(run[0].time_ns, list(dict.fromkeys(line.replica for line in run)), description)


def _count_repeated_lines(lines: Iterable[Line]) -> list[Line]:
    """Merge repeated lines within each section (see `_MILESTONES`) into one line that shows their count."""
    shown: list[Line] = []
    for is_milestone, section in groupby(lines, lambda line: line.kind in _MILESTONES):
        if is_milestone:
            shown += section
        else:
            for first, *repeats in grouped(section, lambda line: line.text).values():
                shown.append(first._replace(text=f"{first.text} [{len(repeats) + 1} times]") if repeats else first)
    return shown
