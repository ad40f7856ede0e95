"""Recognizes limits that a campaign sets in the wrong place or under a guessed name, and points to `require`."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from rashomon.harness.checkers.run.availability import Availability
from rashomon.harness.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.harness.yaml_document import KeyPath, validation_error

_EXAMPLES_BY_PATTERN = {
    "failover": "failover_seconds: 3",
    "(msgs|messages).per.op": "msgs_per_op: 30",
    "stable.latenc": "stable_latency_median_ms: 400, stable_latency_max_ms: 600",
    "outage|unavailab|downtime": "outage_seconds: 5",
    r"p\d\d|(^|_)latency_|max_latency": "p95_ms: 200",
    "success": "success_rate: 0.9",
    "replicas_recover": "all_replicas_recover: true",
    "^(limits?|slos?|slas?|availability|requires|required|requirements?)$": "failover_seconds: 3, outage_seconds: 5",
}


def limit_advice(key: object) -> str | None:
    """Return a message that points to `require` if an unknown key looks like a limit, or else None."""
    for pattern, example in _EXAMPLES_BY_PATTERN.items():
        if re.search(pattern, str(key).lower()):
            return f"unknown key {key!r}: limits belong under the case's key `require`, as in `require: {{{example}}}`"
    return None


def reject_misplaced_limits(entry: Mapping[str, Any]) -> None:
    """Raise a validation error if a campaign entry has a limit anywhere but under `require`."""
    for *parents, key in _keys_outside_require(entry):
        if advice := limit_advice(key):
            raise validation_error(advice, *parents, key)
    checks = entry.get("checks")
    if isinstance(checks, dict) and "require" in checks:
        raise validation_error("`require` belongs next to `checks`, not inside it", "checks", "require")


def _keys_outside_require(entry: Mapping[str, Any]) -> Iterator[KeyPath]:
    """Yield the paths of the keys in the places where users look for limits. Their own checkers' options are skipped."""
    places: list[KeyPath] = [(), ("checks",), ("clients",), ("expect",)]
    places += [("checks", "options", checker) for checker in (Availability.name, REQUIREMENTS)]
    for place in places:
        value: Any = entry
        for step in place:
            value = value.get(step) if isinstance(value, dict) else None
        yield from ((*place, key) for key in (value if isinstance(value, dict) else ()))
