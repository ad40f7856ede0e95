"""Parses the items of a campaign's axes: systems, workloads and seeds. `cases.py` parses the faults."""

from __future__ import annotations

from typing import Any

from pydantic import ValidationInfo

from rashomon.harness.campaign.validate import (
    check_system,
    check_workload,
)
from rashomon.harness.spec.run import (
    Named,
    SystemSpec,
)
from rashomon.harness.systems.system import System
from rashomon.harness.yaml_document import to_list, validation_error

_EXAMPLES = {
    "systems": "multi-paxos",
    "workloads": "register",
    "faults": "partition",
    "seeds": "1",
    "system": "primary-backup: {replication: async}",
    "workload": "register: {processes_per_key: 3}",
    "fault": "kill: {target: leader}",
}


def parse_axis(value: Any, info: ValidationInfo) -> Any:
    """Return the value of `systems`, `workloads`, `faults` or `seeds` as a list. A single value becomes a list of one
    item.
    """
    if value is None or value == []:
        name = str(info.field_name)
        raise validation_error(f"no {name}: name at least one, for example `{name}: [{_EXAMPLES[name]}]`")
    return to_list(value)


def parse_name_and_options(item: Any, kind: str) -> tuple[str, dict[str, Any]]:
    """Split an item into its name and options: `kill` gives `("kill", {})`, and `{kill: {target: n1}}` includes the
    target.
    """
    if isinstance(item, str):
        return item, {}
    if isinstance(item, dict) and len(item) == 1:
        name, options = next(iter(item.items()))
        if isinstance(options, dict | None):
            return str(name), options or {}
    raise validation_error(f"a {kind} is a name, or a name with options such as `{_EXAMPLES[kind]}`")


ParsedSystem = tuple[SystemSpec, System]
"""A system as the campaign specifies it, and an instance with default options that is used to query its capabilities."""


def parse_system(item: Any) -> ParsedSystem:
    name, given = parse_name_and_options(item, "system")
    options = dict(given)
    bugs = options.pop("bugs", [])
    bugs = [bugs] if isinstance(bugs, str) else bugs
    system = check_system(name, options, bugs)
    return SystemSpec(name=name, options=options, bugs=bugs), system


def parse_workload(item: Any) -> Named:
    name, options = parse_name_and_options(item, "workload")
    check_workload(name, options)
    return Named(name=name, options=options)


def parse_seed(item: Any) -> int:
    if isinstance(item, bool) or not isinstance(item, int) or item < 0:
        raise validation_error(f"seed {item!r}: a seed is a whole number, 0 or more")
    return item
