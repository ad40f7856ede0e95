"""Finds the tracers of values.

A *tracer* is the part of a written value that can be recognized anywhere: a number of at least seven digits, or the name of a
record, such as `r3-17`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from typing import Any

from rashomon.checking.history.events import Event
from rashomon.checking.history.functions import TAKES_VALUE

_TRACER = re.compile(r"\br\d+-\d+|(?<![\d.])\d{7,20}")
_WRITING = {*TAKES_VALUE, "create"} - {"remove"}


def tracers_in(value: Any) -> list[str]:
    if type(value) is int:
        return _TRACER.findall(str(value))
    return [] if value is None else _TRACER.findall(json.dumps(value, ensure_ascii=False, default=str))


def written_tracer(f: Any, value: Any) -> str | None:
    """Return the tracer of the value that an operation stores, or None."""
    if f not in _WRITING:
        return None
    is_cas = f == "cas" and isinstance(value, list | tuple) and len(value) == 2
    return next(iter(tracers_in(value[1] if is_cas else value)), None)


def tracers_by_index(events: Iterable[Event]) -> dict[int, str]:
    """Return the tracer of each write, by the index of its invocation."""
    invocations = (event for event in events if event.get("type") == "invoke")
    written = ((event["index"], written_tracer(event.get("f"), event.get("value"))) for event in invocations)
    return {index: tracer for index, tracer in written if tracer}
