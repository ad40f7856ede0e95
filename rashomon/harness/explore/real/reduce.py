"""Generates smaller versions of a run on real replicas, with fewer faults, fewer clients or a shorter duration.

Real runs are not deterministic, so it takes several runs to decide whether a version still shows a finding.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from rashomon.harness.explore.real.entries import faults_of, has_steps, with_faults, with_value_kinds
from rashomon.harness.explore.real.subject import Entry, FaultItem
from rashomon.harness.text import join_names

_MIN_CLIENTS = 2
_MIN_SECONDS = 4
_SECONDS_AFTER_FAULT = 4
_SCALED = ("duration_seconds", "at_seconds", "for_seconds", "every_seconds", "first_seconds")


def smaller_versions(entry: Entry) -> Iterator[tuple[str, Entry]]:
    """Yield each smaller version of a run with a description of the change, starting with the largest reductions."""
    faults = faults_of(entry)
    name = next(iter(entry["faults"])) if faults else ""
    if has_steps(entry):  # only the number of steps matters
        middle = len(faults) // 2
        for which, half in (("first", faults[:middle]), ("last", faults[middle:])) if middle else ():
            yield f"the {which} {len(half)} of {len(faults)} steps", with_faults(entry, "steps of a request", half)
        return
    kinds = [_describe(item) for item in faults]
    for number, item in enumerate(faults):
        others = faults[:number] + faults[number + 1 :]
        starts = _options(item).get("at_seconds") if kinds.count(kinds[number]) > 1 else None
        removed = f"{kinds[number]} at {starts[0]:g} s" if starts else kinds[number]
        yield f"without {removed}", with_faults(entry, join_names([*dict.fromkeys(map(_describe, others))]), others)
    if entry.get("maintenance"):
        yield "without maintenance", {key: value for key, value in entry.items() if key != "maintenance"}
    if (plain := with_value_kinds(entry, {})) != entry:
        yield "only small integers", plain
    schedules = [_options(item) for item in faults]
    if schedules and all(len(schedule.get("at_seconds", ())) > 1 for schedule in schedules):
        first = [_with_options(item, at_seconds=_options(item)["at_seconds"][:1]) for item in faults]
        end = max(schedule["at_seconds"][0] + schedule.get("for_seconds", 0) for schedule in schedules)
        seconds = min(entry["duration_seconds"], end + _SECONDS_AFTER_FAULT)
        yield "each fault once", {**with_faults(entry, name, first), "duration_seconds": seconds}
    if entry["duration_seconds"] >= 2 * _MIN_SECONDS:
        yield "half as long", {**entry, **_halved({key: entry[key] for key in ("duration_seconds", "faults")})}
    if smaller := with_fewer_clients(entry):
        yield f"{smaller['clients']['concurrency']} clients", smaller


def with_fewer_clients(entry: Entry, minimum: int = _MIN_CLIENTS) -> Entry | None:
    """Return the run with a third of its clients, but at least `minimum`. Returns None if it has no more than that."""
    clients = entry.get("clients", {}).get("concurrency", 0)
    if clients <= minimum:
        return None
    return {**entry, "clients": {**entry["clients"], "concurrency": max(minimum, clients // 3)}}


def _options(item: FaultItem) -> dict[str, Any]:
    return item if "mix" in item else next(iter(item.values()))


def _with_options(item: FaultItem, **options: Any) -> FaultItem:
    return {**item, **options} if "mix" in item else {fault: {**old, **options} for fault, old in item.items()}


def _describe(item: FaultItem) -> str:
    """Return a short name for a fault, such as `kill` or `triggered kill`."""
    return "triggered " * ("trigger" in _options(item)) + next(iter(item))


def _halved(value: Any, is_time: bool = False) -> Any:
    if isinstance(value, dict):
        return {key: _halved(inner, key in _SCALED) for key, inner in value.items()}
    if isinstance(value, list):
        return [_halved(inner, is_time) for inner in value]
    return max(0.1, round(value / 2, 2)) if is_time and value else value
