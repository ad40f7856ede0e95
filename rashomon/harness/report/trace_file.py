"""Reads the steps that a run recorded inside its replicas. The files may be damaged, or written by someone else."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rashomon.checking.history.trace import DROPPED, MAX_STEPS, Step
from rashomon.harness.report.text import value_text
from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import imported_class

TRACE_FILE = "trace.jsonl"
SENT_MESSAGES_FILE = "messages.jsonl"
"""The steps that real replicas recorded during a scenario: see `rashomon.harness.runs.parts.action_logs`."""
MAX_TRACED_OPERATIONS = 200
"""A scenario with more operations than this gets a trace only if it has a finding, and only up to its findings."""
LAST_STEPS = 6_000
"""The number of steps before a finding that a report reads from the trace of a randomized run."""

_FIELD_TYPES_BY_KIND: dict[str, dict[str, type]] = {
    "send": {"peer": str, "key": str, "message": dict},
    "deliver": {"peer": str, "key": str, "message": dict},
    "lost": {"key": str},
    "request": {"client": str, "sequence": int, "operation": dict},
    "reply": {"client": str, "sequence": int, "outcome": dict},
    "state": {"subject": str, "before": str, "after": str},
    "role": {"role": str},
    "log": {"text": str},
}


@dataclass(frozen=True)
class RecordedSteps:
    """The content of a file of steps."""

    steps: Sequence[Step]
    is_whole: bool
    """Whether `steps` has everything that was recorded: the file is not damaged, and its beginning was not dropped."""


def read_step_file(path: Path, until_ns: int | None = None, limit: int = MAX_STEPS) -> RecordedSteps | None:
    """Return the last `limit` steps of a file up to `until_ns`, or up to the first damage. None if there is no such file."""
    steps: deque[Step] = deque(maxlen=limit)
    try:
        with path.open(encoding="utf-8", errors="replace") as file:
            for line in file:
                step = _parse_step(line)
                if step is None or (until_ns is not None and step["time"] > until_ns):
                    return RecordedSteps(steps, is_whole=False)
                steps.append(step)
    except OSError:
        return None
    return RecordedSteps(steps, is_whole=len(steps) < limit and not (steps and steps[0]["what"] == DROPPED))


def read_steps(directory: Path) -> Sequence[Step] | None:
    """Return the last steps of the run's trace, or None if it has no trace."""
    recorded = read_step_file(directory / TRACE_FILE, limit=LAST_STEPS)
    return None if recorded is None else recorded.steps


def stream_steps(directory: Path) -> Iterator[Step]:
    """Yield the steps of the run's trace up to the first damage, without keeping them in memory."""
    with suppress(OSError), (directory / TRACE_FILE).open(encoding="utf-8", errors="replace") as file:
        yield from iter(lambda: _parse_step(file.readline()), None)


def stored_before_reply(steps: Iterable[Mapping[str, Any]], f: str, key: str | None, value: str) -> tuple[str, ...]:
    """Return the replicas that synced a journal record between an operation's request and its reply.

    `f`, `key` and `value` (as JSON text) identify the operation. The result is empty if another request arrived in
    between, because the records could then belong to that request.
    """
    stored: list[str] = []
    unsynced: set[str] = set()
    requested = False
    for step in steps:
        if step["what"] == "request":
            if requested:
                return ()
            operation = step["operation"]
            signature = (operation["f"], operation["key"], value_text(operation.get("value")))
            requested = signature == (f, key, value)
        elif requested and step["what"] == "append":
            unsynced.add(step["replica"])
        elif requested and step["what"] == "sync" and step["replica"] in unsynced:
            stored.append(step["replica"])
        elif requested and step["what"] == "reply":
            return tuple(dict.fromkeys(stored))
    return ()


def _parse_step(line: str) -> Step | None:
    """Parse a line. Return None unless the step has all fields that a report needs, with the right types."""
    try:
        step: Any = json.loads(line)
    except (ValueError, RecursionError):
        return None
    if not isinstance(step, dict) or not isinstance(step.get("what"), str):
        return None
    types = {"time": int, "replica": str, **_FIELD_TYPES_BY_KIND.get(step["what"], {})}
    if not all(type(step.get(name)) is expected for name, expected in types.items()) or abs(step["time"]) >= 2**63:
        return None
    message = step.get("message", {})
    if not isinstance(message, dict):
        return None
    if not isinstance(message.get("type", ""), str):  # a program may number its types
        message["type"] = value_text(message["type"])
    return step


def find_protocol(name: str) -> type[Protocol] | None:
    """Return the class of a built-in protocol, or of a custom protocol that is already imported. Otherwise return None."""
    if name not in PROTOCOLS:  # a report must not import code that a run directory names
        return imported_class(name, Protocol)  # type: ignore[type-abstract]
    protocol = PROTOCOLS[name]
    return protocol if issubclass(protocol, Protocol) else None
