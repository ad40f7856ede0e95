"""Formats the built-in faults, workloads, protocols, models and checkers for the reference pages."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from docs.tools.markdown import OptionRow, from_docstring, option_rows, options_table, rows_table, sentence
from rashomon.harness.report.markdown import markdown_table
from rashomon.harness.studies.cost import FUNCTIONS, Variant, formula, measure_cost, variants_of
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import Registry

_MIN_SHARING_PARTS = 3


def overview(registry: Registry, heading: str, summary_attribute: str) -> str:
    """Format a table that links to the section of each built-in part."""
    rows = [(f"[`{name}`](#{name})", sentence(getattr(registry[name], summary_attribute))) for name in registry.paths]
    return markdown_table((heading, "Summary"), rows)


def sections(registry: Registry, facts: Callable[[Any], Iterable[str]] = lambda kind: ()) -> str:
    """Format a section for each built-in part, with its facts, its docstring and the options that are its own."""
    shared = _shared_options(registry)
    blocks: list[str] = []
    first_part_by_table: dict[str, str] = {}
    for name in registry.paths:
        kind = registry[name]
        blocks += [f"## `{name}`", *facts(kind), from_docstring(kind.__doc__)]
        rows = _rows(kind)
        if table := rows_table(row for row in rows if _meaning(row) not in shared):
            first = first_part_by_table.setdefault(table, name)
            blocks.append(table if first == name else f"It takes the options of [`{first}`](#{first}).")
        if defaults := [f"`{row.name}: {row.default.strip('`')}`" for row in rows if _meaning(row) in shared]:
            blocks.append(f"[Shared options](#shared-options): {', '.join(defaults)}.")
    return "\n\n".join(filter(None, blocks))


def shared_options(registry: Registry) -> str:
    """Format the options that `sections` only names, because they mean the same in several parts."""
    rows = [(f"`{name}`", kind, description) for name, kind, description in _shared_options(registry)]
    return markdown_table(("Option", "Type", "Description"), rows)


def _shared_options(registry: Registry) -> list[tuple[str, str, str]]:
    """Return the meanings that several parts give to an option. Of two meanings of one name, the more common is returned."""
    counts = Counter(_meaning(row) for name in registry.paths for row in _rows(registry[name]))
    meanings_by_name: dict[str, tuple[str, str, str]] = {}
    for meaning, count in counts.most_common():
        if count >= _MIN_SHARING_PARTS:
            meanings_by_name.setdefault(meaning[0], meaning)
    return list(meanings_by_name.values())


def _rows(kind: Any) -> list[OptionRow]:
    options = getattr(kind, "Options", None)
    return option_rows(options) if options else []


def _meaning(row: OptionRow) -> tuple[str, str, str]:
    return row.name, row.kind, row.description


def checker_sections(registry: Registry, detailed: Iterable[str]) -> str:
    """Format a table of all checkers, and a section for each checker that has options or is named in `detailed`."""
    names = sorted({*detailed, *(name for name in registry.paths if _rows(registry[name]))})
    rows = [
        (f"[`{name}`](#{name})" if name in names else f"`{name}`", sentence(registry[name].question))
        for name in registry.paths
    ]
    blocks = [markdown_table(("Checker", "Question"), rows)]
    for name in names:
        kind = registry[name]
        blocks += [f"## `{name}`", from_docstring(kind.__doc__), options_table(kind.Options) if kind.Options else ""]
    return "\n\n".join(filter(None, blocks))


def words_table(heading: str, meanings: Mapping[str, str]) -> str:
    return markdown_table(
        (heading, "Meaning"), [(f"`{word}`", sentence(meaning)) for word, meaning in meanings.items()]
    )


def systems_table() -> str:
    """Format the built-in system descriptions, with the defaults of their options."""
    rows = []
    for path in sorted(BUILTIN_SYSTEMS_DIRECTORY.glob("*.yaml")):
        description = load_external_system(str(path)).description
        options = ", ".join(f"`{name}: {json.dumps(default)}`" for name, default in description.options.items())
        rows.append((f"`{path.stem}`", sentence(description.description), options))
    return markdown_table(("System", "Description", "Options and defaults"), rows)


def machines_table(registry: Registry) -> str:
    rows = [(f"`{name}`", _names(registry[name].functions)) for name in registry.paths]
    return markdown_table(("State machine", "Functions"), rows)


def workload_facts(workload: Any) -> Iterator[str]:
    machine = f"State machine: `{workload.machine}`. " if workload.machine else ""
    yield f"{machine}Checkers: {_names(workload.checkers)}."


def model_facts(model: Any) -> Iterator[str]:
    yield words_table("Operation", model.functions)


def protocol_facts(protocol: Any) -> Iterator[str]:
    yield sentence(protocol.promises)
    machines = "" if protocol.machines is None else f"State machines: only {_names(sorted(protocol.machines))}. "
    yield f"{machines}Source: `{protocol.__module__.replace('.', '/')}.py`."


def protocols_table() -> str:
    """Format what each protocol guarantees, and what its operations cost in the simulator."""
    columns = ("Protocol", "Consistency", "Failures tolerated", "Write: messages, delays", "Read: messages, delays")
    rows, names = [], set()
    for variant in variants_of(PROTOCOLS.paths):
        name = variant.protocol
        protocol = PROTOCOLS[name]
        promise = ("", "") if name in names else (protocol.consistency, protocol.tolerates.removesuffix(" replicas"))
        rows.append((f"[`{variant}`](#{name})", *promise, *(_cost(variant, function) for function in FUNCTIONS)))
        names.add(name)
    return markdown_table(columns, rows)


def _cost(variant: Variant, function: str) -> str:
    costs = {replicas: measure_cost(variant, function, replicas) for replicas in (3, 5)}
    return f"{formula(costs)}, {costs[3].delays}"


def _names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)
