"""Prepares the settings that a report shows: the system, the workload and their options."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from pydantic_core import PydanticUndefined, to_jsonable_python

from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.report.text import as_sentences, format_options, name_with_options
from rashomon.harness.run_result import RunResult
from rashomon.harness.spec.run import Named
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import RENAMED, Registry


@dataclass(frozen=True)
class SetupRow:
    """One part of a run, such as its system, formatted for display."""

    title: str
    name: str
    details: str = ""
    """The seeded bugs, and the options that differ from their defaults."""
    defaults: str = ""
    """The options that have their default values. The report folds them away."""


def setup_rows(result: RunResult, faults: Sequence[RecordedInjection]) -> list[SetupRow]:
    """Return a row for each of the run's system, state machine, workload and faults."""
    bugs = [f"seeded bug: {bug}" for bug in as_sentences(result.system.bugs)]
    kinds = list(dict.fromkeys(fault.fault for fault in faults))
    parts = (
        ("System", result.system.name, *_split_options(result.system, PROTOCOLS, result.case, bugs)),
        ("State machine", result.machine, "", ""),  # a run with transactions has none
        ("Workload", result.workload.name, *_split_options(result.workload, WORKLOADS, result.case)),
        ("Faults", result.nemesis, ", ".join(kinds) if len(kinds) > 1 else "", ""),
    )
    return [SetupRow(title, name_with_options(name), details, rest) for title, name, details, rest in parts if name]


def _split_options(part: Named, registry: Registry, case: str, remarks: Sequence[str] = ()) -> tuple[str, str]:
    """Format the `remarks` with the options that differ from their defaults, and separately the other options.

    The defaults of a user's part are unknown unless its code is already imported. An option then counts as changed if the
    campaign stated it. Runs of format 1 record that only in the name of their `case`.
    """
    declared = _declared_defaults(part.name, registry)
    changed: dict[str, Any] = {}
    unchanged: dict[str, Any] = {}
    for option, value in part.options.items():
        current_name = option if option in declared else RENAMED.get(option, option)
        if current_name in declared:
            is_changed = value != declared[current_name]
        else:
            is_changed = option in part.stated or f"({option}=" in case or f" {option}=" in case
        (changed if is_changed else unchanged)[option] = value
    return ", ".join(filter(None, [*remarks, format_options(changed)])), format_options(unchanged)


def _declared_defaults(name: str, registry: Registry) -> dict[str, Any]:
    """Return the default of each option as a JSON value. This never imports code that a stored run names."""
    fields = getattr(getattr(registry.trusted(name), "Options", None), "model_fields", {})
    return {
        option: to_jsonable_python(field.default, fallback=repr)
        for option, field in fields.items()
        if field.default is not PydanticUndefined
    }
