"""Selects the events for the story of servers in virtual time. Their log lines take the place of messages.

A server logs in bursts: one line says what has happened, and the following lines say how it deals with that. The story
therefore prefers the first lines of each burst, and leaves out routine lines and stack traces.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from rashomon.harness.checkers.run.liveness import DIED
from rashomon.harness.diagnosis.log_lines import LogLine, virtual_lines
from rashomon.harness.history.events import HARNESS, Event
from rashomon.harness.history.faults import find_injections
from rashomon.harness.report.narration.events import StoryEvent, fault_events, log_event, operation_events, role_events
from rashomon.harness.report.narration.narrator import Fields, Line, Narrator
from rashomon.harness.spec.run import ScenarioSpec
from rashomon.harness.systems.log_text import line_pattern

MAX_LOG_LINES = 30
_MAX_OPERATIONS = 12
_BURST_GAP_NS = 20_000_000
_MAX_REPETITIONS = 2
"""How often a story shows similar lines, of all replicas together."""
_ROUTINE_REPETITIONS = 6
"""A line that one replica logs this often is shown only once."""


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
    shown, positions = Counter[str](), Counter[str]()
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
