"""Formats the built-in faults, workloads, protocols, models and checkers for the reference pages."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any

from docs.tools.markdown import Option, definitions, first_sentence, from_docstring, names, options_of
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
    "batch", "compact_every", "snapshot_every",
    "auctions", "function", "highest_bid", "largest", "near_values", "read_all", "resting_writes", "skew", "wrong_release",
    "keys_at_once", "mixed_keys",
})  # fmt: skip

# The options of checkers that Rashomon fills in itself.
_GENERATED_OPTIONS = frozenset({"reason", "sql"})


def sections(
    registry: Registry,
    facts: Callable[[Any], Iterable[str]] = lambda kind: (),
    *,
    full: Collection[str] = (),
    describes_options: bool = False,
    without: Collection[str] = (),
) -> str:
    """Format a section for each built-in part, with the first sentence of its docstring, its facts and its options.

    The parts in `full` get their whole docstring, and those in `without` get no section. Options are listed with their
    defaults. With `describes_options`, an option is also described, unless it is shared or an earlier section has described it.
    """
    blocks: list[str] = []
    described = set(_shared_options(registry).items())
    for name in (name for name in registry.paths if name not in without):
        kind = registry[name]
        text = from_docstring(kind.__doc__)
        options = _listed_options(kind)
        own = [option for option in options if describes_options and (option.name, option.description) not in described]
        own = [option for option in own if option.name != "target"]  # its page has a section on targets
        described.update((option.name, option.description) for option in own)
        blocks += [f"## `{name}`", text if name in full else first_sentence(text), *facts(kind)]
        blocks.append("\n".join(option.as_item() for option in own))
        if others := [option.with_default() for option in options if option not in own]:
            blocks.append(f"{'Further options' if own else 'Options'}: {', '.join(others)}.")
    return "\n\n".join(filter(None, blocks))


def shared_options(registry: Registry, without: Collection[str] = ()) -> str:
    """Format the options that mean the same in several parts."""
    return definitions({name: text for name, text in sorted(_shared_options(registry).items()) if name not in without})


def _shared_options(registry: Registry) -> dict[str, str]:
    """Return the most common description of each shared option."""
    counts = Counter(
        (option.name, option.description) for name in registry.paths for option in _options(registry[name])
    )
    descriptions_by_name: dict[str, str] = {}
    for (name, description), count in counts.most_common():
        if count >= _MIN_SHARING_PARTS:
            descriptions_by_name.setdefault(name, description)
    return descriptions_by_name


def _options(kind: Any) -> list[Option]:
    model = getattr(kind, "Options", None)
    omitted = _TUNING_OPTIONS | _GENERATED_OPTIONS
    return [option for option in options_of(model) if option.name not in omitted] if model else []


def keyed_defaults() -> list[str]:
    """Format the options that most workloads with `operations_per_key` inherit unchanged. Their sections leave them out."""
    omitted = (*_TUNING_OPTIONS, "operations_per_key")
    return [option.with_default() for option in options_of(KeyedOptions) if option.name not in omitted]


def _listed_options(kind: Any) -> list[Option]:
    inherited = keyed_defaults() if issubclass(getattr(kind, "Options", object), KeyedOptions) else []
    return [option for option in _options(kind) if option.with_default() not in inherited]


def workloads_list(registry: Registry, workloads: Iterable[str]) -> str:
    """Format the options of workloads that another page describes. Workloads with the same options share an item."""
    workloads_by_options: dict[str, list[str]] = {}
    for name in workloads:
        options = ", ".join(option.with_default() for option in _listed_options(registry[name]))
        workloads_by_options.setdefault(options or "no options", []).append(name)
    return "\n".join(f"- {names(group)}: {options}." for options, group in workloads_by_options.items())


def checkers_list(registry: Registry) -> str:
    """Format the question and the options of each checker."""
    meanings = {}
    for name in registry.paths:
        options = ", ".join(option.with_default() for option in _options(registry[name]))
        meanings[name] = f"{registry[name].question} Options: {options}" if options else registry[name].question
    return definitions(meanings)


def details(kind: Any) -> str:
    """Format a docstring without its first paragraph."""
    return from_docstring(kind.__doc__).partition("\n\n")[2]


def systems_list() -> str:
    """Format the built-in system descriptions, with the defaults of their options."""
    meanings = {}
    for path in sorted(BUILTIN_SYSTEMS_DIRECTORY.glob("*.yaml")):
        options = load_external_system(str(path)).description.options
        meanings[path.stem] = names(f"{name}: {json.dumps(default)}" for name, default in options.items())
    return definitions(meanings)


def workload_facts(workload: Any) -> Iterator[str]:
    yield f"Checkers: {names(name for name in workload.checkers if name not in _COMMON_CHECKERS)}."


def model_facts(model: Any) -> Iterator[str]:
    yield f"Operations: {names(model.functions)}."


def protocol_facts(protocol: Any) -> Iterator[str]:
    if protocol.machines is not None:
        yield f"State machine: only {names(sorted(protocol.machines))}."


def protocols_table() -> str:
    """Format what each protocol guarantees, and what its operations cost in the simulator."""
    columns = ("Protocol", "Consistency", "Failures tolerated", "Write: messages, delays", "Read: messages, delays")
    rows = []
    listed = set()
    for variant in variants_of(PROTOCOLS.paths):
        name = variant.protocol
        protocol = PROTOCOLS[name]
        promise = ("", "") if name in listed else (protocol.consistency, protocol.tolerates.removesuffix(" replicas"))
        rows.append((f"[`{variant}`](#{name})", *promise, *(_cost(variant, function) for function in FUNCTIONS)))
        listed.add(name)
    return markdown_table(columns, rows)


def _cost(variant: Variant, function: str) -> str:
    costs = {replicas: measure_cost(variant, function, replicas) for replicas in (3, 5)}
    return f"{formula(costs)}, {costs[3].delays}"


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
