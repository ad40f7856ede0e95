"""Formats the built-in faults, workloads, protocols, models and checkers for the reference pages."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any

from docs.tools.markdown import (
    OptionRow,
    first_paragraph,
    from_docstring,
    option_rows,
    rows_table,
    sentence,
)
from rashomon.harness.report.markdown import markdown_table
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.workloads.keyed import KeyedOptions
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import Registry
from rashomon.studies.cost import FUNCTIONS, Cost, Variant, measure_cost, variants_of

_MIN_SHARING_PARTS = 3
_COMMON_CHECKERS = ("availability", "faults")

# The options that tune a protocol's storage and batching, or the values of a workload. They are left to `rashomon list`.
_TUNING_OPTIONS = frozenset({
    "batch", "compact_every", "snapshot_every", "window",
    "auctions", "function", "highest_bid", "largest", "near_values", "read_all", "resting_writes", "skew", "wrong_release",
    "keys_at_once", "mixed_keys",
})  # fmt: skip

# The options of checkers that Rashomon fills in itself.
_GENERATED_OPTIONS = frozenset({"reason", "sql"})

_SHARED_LINK = "[Shared options](#shared-options)"
_VERIFICATION = re.compile(r"\n\nThe fault is verified by (.|\n(?!\n))*")
"""The paragraph that is left to `rashomon fault NAME --help`."""
_USUAL_FAULTS = re.compile(",? under crashes, restarts, pauses, partitions, and lost or delayed messages")
"""The part of a protocol's promise that its page states once."""
_TARGET_LIST = re.compile(r": `one` \(chosen at random\), .*, such as `spare`")


def sections(
    registry: Registry,
    facts: Callable[[Any], Iterable[str]] = lambda kind: (),
    general: Collection[str] = (),
    brief: Collection[str] = (),
    defaults_only: Collection[str] = (),
    without: Collection[str] = (),
) -> str:
    """Format a section for each built-in part, with its facts, its docstring and its options.

    The parts in `brief` get only the first paragraph of their docstring. For the parts in `defaults_only`, the options are
    listed with their defaults, and their descriptions are left to `rashomon list`. The parts in `without` get no section.

    Each option is described once: under "Shared options", or in the section of the first part that has it. Other sections
    link there, and give their own default. The options in `general` count as shared although their wording varies.
    """
    links_by_meaning = dict.fromkeys(_shared_options(registry, general), _SHARED_LINK)
    blocks: list[str] = []
    for name in (name for name in registry.paths if name not in without):
        kind = registry[name]
        text = _VERIFICATION.sub("", from_docstring(kind.__doc__))
        blocks += [f"## `{name}`", *facts(kind), first_paragraph(text) if name in brief else text]
        own_rows = []
        defaults_by_link: dict[str, list[str]] = {}
        for row in _listed_rows(kind):
            meaning = row.name, row.description
            link = _SHARED_LINK if row.name in general else links_by_meaning.get(meaning)
            if row.description.startswith("The weight of "):
                link = "[Weights](#shared-options)"
            if name in defaults_only:
                link = "Options"
            if link:
                defaults_by_link.setdefault(link, []).append(_with_default(row))
            else:
                own_rows.append(row)
                links_by_meaning[meaning] = f"As in [`{name}`](#{name})"
        blocks.append(rows_table(own_rows))
        blocks.append(" ".join(f"{link}: {', '.join(defaults)}." for link, defaults in defaults_by_link.items()))
    return "\n\n".join(filter(None, blocks))


def shared_options(registry: Registry, general: Collection[str] = ()) -> str:
    """Format the options that mean the same in several parts."""
    rows = [(f"`{name}`", description) for name, description in _shared_options(registry, general)]
    return markdown_table(("Option", "Description"), rows)


def _shared_options(registry: Registry, general: Collection[str]) -> list[tuple[str, str]]:
    """Return the name and the most common description of each shared option."""
    counts = Counter((row.name, row.description) for name in registry.paths for row in _rows(registry[name]))
    descriptions_by_name: dict[str, str] = {}
    for (name, description), count in counts.most_common():
        if count >= _MIN_SHARING_PARTS or name in general:
            descriptions_by_name.setdefault(name, description)
    return sorted(descriptions_by_name.items())


def _rows(kind: Any) -> list[OptionRow]:
    options = getattr(kind, "Options", None)
    omitted = _TUNING_OPTIONS | _GENERATED_OPTIONS
    rows = [row for row in option_rows(options) if row.name not in omitted] if options else []
    return [row._replace(description=_TARGET_LIST.sub(": see [Targets](#targets)", row.description)) for row in rows]


def _with_default(row: OptionRow) -> str:
    default = row.default and f": {row.default.strip('`')}"
    return f"`{row.name}{default}`"


def _keyed_rows() -> list[OptionRow]:
    """Return the options that most workloads with `operations_per_key` inherit unchanged."""
    return [row for row in option_rows(KeyedOptions) if row.name not in (*_TUNING_OPTIONS, "operations_per_key")]


def keyed_defaults() -> str:
    """Format the inherited options that the section of a workload leaves out."""
    return ", ".join(map(_with_default, _keyed_rows()))


def _listed_rows(kind: Any) -> list[OptionRow]:
    is_keyed = issubclass(getattr(kind, "Options", object), KeyedOptions)
    inherited = set(map(_with_default, _keyed_rows())) if is_keyed else set()
    return [row for row in _rows(kind) if _with_default(row) not in inherited]


def workloads_table(registry: Registry, names: Iterable[str]) -> str:
    """Format the checkers and the options of workloads that another page describes."""
    rows = [
        (f"`{name}`", _own_checkers(registry[name]), ", ".join(map(_with_default, _listed_rows(registry[name]))))
        for name in names
    ]
    return markdown_table(("Workload", "Checkers", "Options"), rows)


def _own_checkers(workload: Any) -> str:
    return _names(name for name in workload.checkers if name not in _COMMON_CHECKERS)


def checker_sections(registry: Registry, detailed: Collection[str]) -> str:
    """Format a table of all checkers, and a section for each checker that has options or is named in `detailed`.

    A docstring's first paragraph is left out, because it repeats the checker's question. Only the checkers in `detailed` get
    the other paragraphs.
    """
    names = sorted({*detailed, *(name for name in registry.paths if _rows(registry[name]))})
    rows = [
        (f"[`{name}`](#{name})" if name in names else f"`{name}`", sentence(registry[name].question))
        for name in registry.paths
    ]
    blocks = [markdown_table(("Checker", "Question"), rows)]
    names_by_row: dict[OptionRow, str] = {}
    for name in names:
        kind = registry[name]
        details = from_docstring(kind.__doc__).partition("\n\n")[2] if name in detailed else ""
        options = []
        for row in _rows(kind):
            first = names_by_row.setdefault(row, name)
            options.append(row if first == name else row._replace(description=f"As in [`{first}`](#{first})."))
        blocks += [f"## `{name}`", details, rows_table(options)]
    return "\n\n".join(filter(None, blocks))


def words_table(heading: str, meanings: Mapping[str, str]) -> str:
    return markdown_table(
        (heading, "Meaning"), [(f"`{word}`", sentence(meaning)) for word, meaning in meanings.items()]
    )


def systems_table() -> str:
    """Format the built-in system descriptions, with their first sentence and the defaults of their options."""
    rows = []
    for path in sorted(BUILTIN_SYSTEMS_DIRECTORY.glob("*.yaml")):
        description = load_external_system(str(path)).description
        options = ", ".join(f"`{name}: {json.dumps(default)}`" for name, default in description.options.items())
        rows.append((f"`{path.stem}`", sentence(description.description.partition(". ")[0]), options))
    return markdown_table(("System", "Description", "Options and defaults"), rows)


def workload_facts(workload: Any) -> Iterator[str]:
    machine = f"State machine: `{workload.machine}`. " if workload.machine else ""
    yield f"{machine}Checkers: {_own_checkers(workload)}."


def model_facts(model: Any) -> Iterator[str]:
    if "\n| function |" not in from_docstring(model.__doc__):  # some models have a more detailed table
        yield words_table("Operation", model.functions)


def protocol_facts(protocol: Any) -> Iterator[str]:
    yield sentence(_USUAL_FAULTS.sub("", protocol.promises))
    if protocol.machines is not None:
        yield f"State machines: only {_names(sorted(protocol.machines))}."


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


def formula(costs: Mapping[int, Cost]) -> str:
    """Express the message count as a formula in the number of replicas n, such as `2(n-1)`, `4(n-1) + 2` or `0`.

    `costs` is keyed by cluster size. If the growth per replica is not a whole number, the count for each size is listed
    instead.
    """
    (few, first), (many, second) = sorted(costs.items())[0], sorted(costs.items())[-1]
    slope, rest = divmod(second.total - first.total, many - few)
    offset = first.total - slope * (few - 1)
    if rest:
        return ", ".join(f"{cost.total} of {replicas}" for replicas, cost in sorted(costs.items()))
    terms = [f"{slope}(n-1)" if slope != 1 else "n-1"] if slope else []
    terms += [str(offset)] if offset or not slope else []
    return " + ".join(terms)
