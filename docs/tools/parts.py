"""Formats the built-in faults, workloads, protocols, seeded bugs, models and checkers for the reference pages."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from docs.tools.markdown import from_docstring, options_table, sentence
from rashomon.harness.checkers.isolation.models import describe_models
from rashomon.harness.explore.selftest.cases import tolerated_faults
from rashomon.harness.report.markdown import markdown_table
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.node.bugs import all_bugs
from rashomon.node.registry import Registry


def overview(registry: Registry, heading: str, summary_attribute: str) -> str:
    """Format a table that links to the section of each built-in part."""
    rows = [(f"[`{name}`](#{name})", sentence(getattr(registry[name], summary_attribute))) for name in registry.paths]
    return markdown_table((heading, "Summary"), rows)


def sections(registry: Registry, facts: Callable[[Any], Iterable[str]] = lambda kind: ()) -> str:
    """Format a section for each built-in part, with its facts, its options and its docstrings.

    A module that defines several parts is described in the section of the first. The first paragraph of a module's docstring
    is omitted, because it repeats the docstring of the class.
    """
    blocks: list[str] = []
    first_part_by_module: dict[str, str] = {}
    for name in registry.paths:
        kind = registry[name]
        blocks += [f"## `{name}`", *facts(kind), from_docstring(kind.__doc__)]
        if options := getattr(kind, "Options", None):
            blocks.append(options_table(options))
        first = first_part_by_module.setdefault(kind.__module__, name)
        notes = from_docstring(sys.modules[kind.__module__].__doc__).partition("\n\n")[2]
        if first == name:
            blocks.append(notes)
        elif notes:
            blocks.append(f"The notes under [`{first}`](#{first}) also apply.")
    return "\n\n".join(filter(None, blocks))


def words_table(heading: str, meanings: Mapping[str, str]) -> str:
    return markdown_table(
        (heading, "Meaning"), [(f"`{word}`", sentence(meaning)) for word, meaning in meanings.items()]
    )


def isolation_levels() -> str:
    return words_table("Level", {name: text.removeprefix("transactions: ") for name, text, _ in describe_models()})


def system_sections() -> str:
    """Format a section for each built-in system description, with the defaults of its options."""
    blocks = []
    for path in sorted(BUILTIN_SYSTEMS_DIRECTORY.glob("*.yaml")):
        description = load_external_system(str(path)).description
        blocks += [f"### `{path.stem}`", sentence(description.description)]
        options = ", ".join(f"`{name}: {json.dumps(default)}`" for name, default in description.options.items())
        source = f"`rashomon/systems/{path.name}`"
        blocks.append(f"Options and defaults: {options}. See {source}." if options else f"See {source}.")
    return "\n\n".join(blocks)


def workload_facts(workload: Any) -> Iterator[str]:
    machine = f"State machine: `{workload.machine}`. " if workload.machine else ""
    yield f"{machine}Checkers: {', '.join(f'[`{name}`](checkers.md#{name})' for name in workload.checkers)}."


def function_facts(kind: Any) -> Iterator[str]:
    """Yield the table of the operations of a model or state machine."""
    yield words_table("Operation", kind.functions)


def protocol_facts(protocol: Any) -> Iterator[str]:
    yield sentence(protocol.promises)
    facts = [f"- **Consistency:** {protocol.consistency}", f"- **Failures that it tolerates:** {protocol.tolerates}"]
    if faults := tolerated_faults(protocol.name):
        facts.append(f"- **Faults in the self-test:** {_names(faults)}")
    facts.append(f"- **State machines:** {'all' if protocol.machines is None else _names(sorted(protocol.machines))}")
    facts.append(f"- **Source:** `{protocol.__module__.replace('.', '/')}.py`")
    yield "\n".join(facts)


def _names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def bug_sections() -> str:
    """Format the seeded bugs, with a section for each protocol."""
    items_by_protocol: dict[str, list[str]] = {}
    for protocol, name, bug in all_bugs():
        description = " ".join(map(sentence, bug.summary().splitlines()))
        items_by_protocol.setdefault(protocol, []).append(f"- **`{name}`**: {description}")
    return "\n\n".join(f"## {protocol}\n\n" + "\n".join(items) for protocol, items in items_by_protocol.items())
