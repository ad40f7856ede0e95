"""Translates the key and value names of runs that were stored in format 1 into the names of the current format.

Keys that were added after format 1 need no translation, because their defaults match the behavior of format 1.
"""

from __future__ import annotations

from typing import Any

from rashomon.harness.checkers.run.invariants import INVARIANTS_KEPT
from rashomon.harness.history.events import HARNESS, Event

_KEYS = {
    "cell": "case",
    "protocol": "system",
    "protocol.flaws": "bugs",
    "protocol.options.acknowledge": "replication",
    "protocol.options.suspect_seconds": "failure_timeout_seconds",
    "protocol.options.ship_seconds": "replication_interval_seconds",
    "nemesis.streams.*.moment": "trigger",
    "nemesis.streams.*.moment.what": "event",
    "nemesis.streams.*.moment.rest_seconds": "cooldown_seconds",
    "clients.processes": "concurrency",
    "explore.weather": "network",
    "explore.tempo": "timeouts",
    "explore.moments": "triggers",
    "explore.options.acknowledge": "replication",
    "explore.options.suspect_seconds": "failure_timeout_seconds",
    "explore.options.ship_seconds": "replication_interval_seconds",
    "script": "scenario",
    "script.cues": "order",
    "script.cues.*.what": "event",
}
"""Maps the path of a renamed key in an old `run.yaml` to its current name. In a path, `*` stands for any list item."""

_REPLICATION = {"all": "sync", "none": "async"}
_VALUES = {
    "machine": {"register": "write-once"},
    "workload.name": {"once": "write-once", "crossing": "causal"},
    "protocol.options.acknowledge": _REPLICATION,
    "explore.options.acknowledge.*": _REPLICATION,
    "explore.moments.partition.*": {"siege": "isolate-leader"},
    "nemesis.streams.*.moment.hits": {"doer": "replica"},
    "checks.checkers.*": {
        "bounds": "counter",
        "elements": "set",
        "holders": "lock",
        "marks": "mailbox",
        "script": "scenario",
        "totals": "queue",
    },
    "script.cues.*.what": {"ask": "invoke", "answer": "complete"},
}
"""Maps the path of a key in an old `run.yaml` to its renamed values, as `{old value: current value}`."""

ADDED_KEYS = frozenset({"stated", "allowed", "old_copies", "uneven_ms", "until_violation", "code"})
"""The keys of `run.yaml` that were added after format 1, and that old runs may therefore lack."""


def translate_spec(data: Any, path: str = "") -> Any:
    """Translate the parsed content of a `run.yaml` from format 1 to the current format."""
    if isinstance(data, dict):
        paths = {key: f"{path}.{key}" if path else key for key in data}
        return {_KEYS.get(paths[key], key): translate_spec(value, paths[key]) for key, value in data.items()}
    if isinstance(data, list):
        return [translate_spec(item, f"{path}.*") for item in data]
    return _VALUES.get(path, {}).get(data, data) if isinstance(data, str) else data


def translate_event(event: Event) -> Event:
    """Translate a history event from format 1 to the current format. Only the events about invariants have changed."""
    if event.get("process") != HARNESS:
        return event
    if event.get("f") == "witness":
        return {**event, "f": INVARIANTS_KEPT}
    return {("invariant" if key == "law" else key): value for key, value in event.items()}
