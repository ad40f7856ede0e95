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

from rashomon.checking.checkers.result import Finding, TracedMessage
from rashomon.checking.checkers.run.liveness import DIED
from rashomon.checking.history.deliveries import Delivery, is_send_between_replicas
from rashomon.checking.history.events import HARNESS, Event
from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.checking.history.operations import grouped
from rashomon.checking.history.responses import with_responses
from rashomon.checking.history.values import plain_text
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.text import counted
from rashomon.harness.diagnosis.log_lines import LogLine, virtual_lines
from rashomon.harness.report.narration.events import (
    StoryEvent,
    fault_events,
    first_roles,
    in_order,
    is_background,
    log_event,
    narrate_steps,
    operation_events,
    proof_events,
    role_events,
    step_events,
    without_start_logs,
)
from rashomon.harness.report.narration.folding import fold_events, shorten
from rashomon.harness.report.narration.narrator import Fields, Line, Narrator, ProgramNarrator
from rashomon.harness.spec.run import ScenarioSpec
from rashomon.harness.systems.log_text import line_pattern
from rashomon.node.protocol import Protocol

MAX_LINES = 80  # a longer description loses its beginning
_MAX_PROGRAM_LINES = 40
_MAX_PROOF_LINES = 30

_MILESTONES = ("request", "reply", "fault", "violation")
"""The kinds of lines that start a new section of the description. Repeated lines are merged only within a section."""


MAX_LOG_LINES = 30
_MAX_OPERATIONS = 12
_BURST_GAP_NS = 20_000_000
_MAX_REPETITIONS = 2
"""How often a story shows similar lines, of all replicas together."""
_ROUTINE_REPETITIONS = 6
"""A line that one replica logs this often is shown only once."""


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
    for count, note in (
        (other_operations, f"(the run also has {counted(other_operations, 'operation')} on other keys)"),
        (left_out, f"(the run's directory has {counted(left_out, 'more log line')} in logs/)"),
    ):
        if count:
            lines.append(Line(lines[-1].time_ns, "note", note))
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


# Selects the events for the story of servers in virtual time. Their log lines take the place of messages.
#
# A server logs in bursts: one line says what has happened, and the following lines say how it deals with that. The story
# therefore prefers the first lines of each burst, and leaves out routine lines and stack traces.


def server_events(
    history: Sequence[Event],
    statuses: Iterable[Fields],
    scenario: ScenarioSpec | None,
    log_lines: Iterable[LogLine],
    narrator: Narrator,
    last_ns: int | None,
) -> Iterator[StoryEvent]:
    """Yield the operations, faults, crashes, changes of role and the given log lines of a run, in no particular order."""
    yield from fault_events(find_injections(history), (), None, narrator)
    yield from operation_events(history, scenario, narrator, 0, last_ns)
    yield from role_events(statuses, narrator)
    yield from (log_event(line, narrator) for line in log_lines)
    for event in history:
        if (event.get("process"), event.get("f")) == (HARNESS, DIED) and type(event.get("time")) is int:
            replica = str(next(iter(event.get("replicas") or ()), ""))
            yield StoryEvent(Line(event["time"], "fault", str(event.get("value")), replica), process_state="down")


def focus_on_keys(history: Sequence[Event], keys: Collection[str]) -> tuple[Sequence[Event], int]:
    """Return a long history with only the operations on the keys of a finding, and the number of the others."""
    invoked = [event.get("key") in keys for event in history if _is_operation(event) and event.get("type") == "invoke"]
    if len(invoked) <= _MAX_OPERATIONS or not any(invoked):
        return history, 0
    return [event for event in history if not _is_operation(event) or event["key"] in keys], invoked.count(False)


def _is_operation(event: Event) -> bool:
    return isinstance(event.get("process"), int) and isinstance(event.get("key"), str)


def select_log_lines(
    logs: Mapping[str, Iterable[str]], first_ns: int, last_ns: int | None
) -> tuple[list[LogLine], int]:
    """Return the log lines between two times that a story shows, and the number of the others."""
    lines = [
        line for line in virtual_lines(logs) if first_ns <= line.time and (last_ns is None or line.time <= last_ns)
    ]
    patterns = [line_pattern(line.text) for line in lines]
    totals = Counter(zip((line.replica for line in lines), patterns, strict=True))
    shown = Counter[str]()
    positions = Counter[str]()
    previous_ns: dict[str, int] = {}
    ranks = []
    for index, (line, pattern) in enumerate(zip(lines, patterns, strict=True)):
        if line.time - previous_ns.get(line.replica, line.time) > _BURST_GAP_NS:
            positions[line.replica] = 0
        previous_ns[line.replica] = line.time
        is_routine = totals[line.replica, pattern] >= _ROUTINE_REPETITIONS
        if not line.is_continuation and shown[pattern] < (1 if is_routine else _MAX_REPETITIONS):
            ranks.append((positions[line.replica] + 2 * shown[pattern], index))
            shown[pattern] += 1
            positions[line.replica] += 1
    chosen = sorted(index for _, index in sorted(ranks)[:MAX_LOG_LINES])
    return [lines[index] for index in chosen], len(lines) - len(chosen)
