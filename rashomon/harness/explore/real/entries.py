"""Reads and changes the parts of a generated campaign entry."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from rashomon.harness.explore.real.subject import Entry, FaultItem, named, split_named
from rashomon.harness.workloads.value_kinds import ValueKind

WITHOUT_MODEL = {"checkers": ["availability"]}
"""The `checks` of a run whose values the system may change."""


def is_value_test(entry: Entry) -> bool:
    return entry.get("checks") == WITHOUT_MODEL and not faults_of(entry)


def with_value_kinds(entry: Entry, shares: Mapping[ValueKind, float]) -> Entry:
    """Return a copy of a run that writes these kinds of value. Without `shares`, it writes only small integers."""
    name, options = split_named(entry["workloads"])
    options.pop("value_kinds", None)
    return {**entry, "workloads": named(name, {**options, "value_kinds": dict(shares)} if shares else options)}


def faults_of(entry: Entry) -> list[FaultItem]:
    """Return the list of faults in a generated campaign entry."""
    return [] if entry["faults"] == "none" else list(*entry["faults"].values())


def has_steps(entry: Entry) -> bool:
    """Return whether the faults of a generated run are triggered by the steps of a request."""
    return any(
        "step" in options.get("trigger", ())
        for item in faults_of(entry)
        if "mix" not in item
        for options in item.values()
    )


def points_of(item: FaultItem) -> list[str]:
    """Return the patterns of the crash points that trigger a fault. A `mix` is left out."""
    return [] if "mix" in item else list(split_named(item)[1].get("trigger", {}).get("call", ()))


def points_in(entry: Entry) -> list[str]:
    return [point for item in faults_of(entry) for point in points_of(item)]


def with_faults(entry: Entry, name: str, faults: list[FaultItem]) -> Entry:
    return {**entry, "faults": {name: faults} if faults else "none"}


def describe_trigger(trigger: Mapping[str, Any]) -> str:
    """Describe a trigger in words, such as `data/*.dump is replaced` or `a replica logs "snapshot written"`."""
    return f"{trigger['file']} is {trigger['is']}" if "file" in trigger else f'a replica logs "{trigger["log"]}"'
