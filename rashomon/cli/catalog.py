"""`rashomon list`: prints the available campaigns, systems, faults and other parts, with their descriptions and options."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import chain
from typing import Any, get_args, get_origin

import click
from pydantic import BaseModel
from rich.markup import escape
from rich.padding import Padding
from rich.text import Text

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.isolation.models import describe_models
from rashomon.checking.checkers.models import MODELS
from rashomon.cli.output.terminal import console, plain_table
from rashomon.common.errors import BadInput
from rashomon.common.fault_catalog import FAULTS
from rashomon.harness.spec.nemesis import FaultChoice, FaultStream
from rashomon.harness.spec.run import RunSpec
from rashomon.node.bugs import all_bugs
from rashomon.node.machines import MACHINES
from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import Registry, UnknownName, unknown_name

Entry = tuple[str, str, type[BaseModel] | None]
"""One item of a listing: its name, its description, and its options class (None if it has no options)."""

_KEYS_WITH_OWN_SYNTAX = ("systems", "workloads", "faults")
"""The keys of a campaign that are parsed into classes whose fields are not keys."""


def describe_protocol(name: str, protocol: type[Protocol]) -> str:
    """Describe a protocol's guarantees, the faults that it tolerates, and the state machines that it can replicate."""
    from rashomon.simulation.selftest.cases import tolerated_faults  # slow to import

    lines = [protocol.promises, f"consistency: {protocol.consistency}", f"available without: {protocol.tolerates}"]
    if faults := tolerated_faults(name):
        lines.append(f"survives: {', '.join(faults)}")
    if protocol.machines is not None:
        machines = (f"{name} ({', '.join(sorted(functions))})" for name, functions in sorted(protocol.machines.items()))
        lines.append(f"machines: {', '.join(machines)}")
    return "\n".join(lines)


def _functions(functions: Mapping[str, str]) -> str:
    return "\n".join(f"{name}: {sentence}" for name, sentence in functions.items())


def _options(kind: Any) -> type[BaseModel] | None:
    options = getattr(kind, "Options", None)
    return options if isinstance(options, type) and issubclass(options, BaseModel) else None


def _entries(registry: Registry, describe: Callable[[str, Any], str]) -> Iterator[Entry]:
    """Yield an entry for each class in a registry.

    A class from another installed package may lack the attributes that `describe` needs. Its description is then the
    first line of its docstring.
    """
    for name in registry:
        try:
            kind = registry[name]
        except (UnknownName, SystemExit) as error:
            yield name, f"can't be used: {error if isinstance(error, UnknownName) else repr(error)}", None
            continue
        try:
            description = describe(name, kind)
        except Exception:
            if name in registry.paths:
                raise
            description = (getattr(kind, "__doc__", None) or "").strip().partition("\n")[0]
        yield name, description, _options(kind)


def _campaigns() -> Iterator[Entry]:
    from rashomon.harness.campaign.load import describe_campaign  # slow to import
    from rashomon.harness.campaign.locate import builtin_campaigns  # slow to import

    return ((name, describe_campaign(path), None) for name, path in builtin_campaigns().items())


def _workloads() -> Iterator[Entry]:
    from rashomon.harness.workloads import WORKLOADS  # slow to import

    return _entries(WORKLOADS, lambda name, workload: str(workload.summary))


def _systems() -> Iterator[Entry]:
    from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
    from rashomon.harness.systems.external_loader import load_external_system  # slow to import
    from rashomon.simulation.maelstrom.system import Maelstrom

    yield from _entries(PROTOCOLS, describe_protocol)
    yield Maelstrom().title_for_people, Maelstrom.summary, Maelstrom.Options
    for path in sorted(BUILTIN_SYSTEMS_DIRECTORY.glob("*.yaml")):
        system = load_external_system(str(path))
        yield path.stem, system.description.description, system.Options


def _keys(annotation: Any, prefix: str, listed: dict[type, str], without: Collection[str] = ()) -> Iterator[Entry]:
    """Yield each YAML key within a type, named by its path. Those in `without` are left out.

    `listed` has the prefix of each section that has been yielded, so that a recurring section only refers to it.
    """
    for argument in get_args(annotation):
        yield from _keys(argument, f"{prefix}NAME." if get_origin(annotation) is dict else prefix, listed)
    if not (isinstance(annotation, type) and issubclass(annotation, BaseModel)):
        return
    if listed.setdefault(annotation, prefix) != prefix:
        yield f"{prefix}*", f"The same keys as {listed[annotation]}*", None
        return
    annotation.model_rebuild()  # resolves forward references
    for name, field in annotation.model_fields.items():
        if name in without:
            continue
        path = prefix + (field.alias or name)
        has_plain_default = isinstance(field.default, str | int | float) and field.default != ""
        title = f"{path}: {json.dumps(field.default)}" if has_plain_default else path
        yield title, field.description or RunSpec.model_fields.get(name, field).description or "", None
        if path not in _KEYS_WITH_OWN_SYNTAX:
            yield from _keys(field.annotation, f"{path}.", listed)


def _campaign_keys() -> Iterator[Entry]:
    from rashomon.harness.campaign.cases import CampaignEntry  # slow to import
    from rashomon.harness.campaign.load import _File

    yield from _keys(_File, "", {})
    yield from _keys(CampaignEntry, "", {}, without=["names", "absent_without_faults"])
    yield from _keys(FaultStream, "faults.NAME.", {}, without=["choices"])
    yield from _keys(FaultChoice, "faults.NAME.", {}, without=["fault", "options", "stated"])


def _description_keys() -> Iterator[Entry]:
    from rashomon.harness.systems.description import Description  # slow to import

    return _keys(Description, "", {})


ENTRIES_BY_TOPIC: Mapping[str, Callable[[], Iterator[Entry]]] = {
    "campaigns": _campaigns,
    "systems": _systems,
    "bugs": lambda: ((f"{name} ({protocol})", bug.summary(), None) for protocol, name, bug in all_bugs()),
    "machines": lambda: _entries(MACHINES, lambda name, machine: _functions(machine.functions)),
    "faults": lambda: _entries(FAULTS, lambda name, fault: str(fault.summary)),
    "workloads": _workloads,
    "checkers": lambda: _entries(CHECKERS, lambda name, checker: str(checker.question)),
    "models": lambda: chain(_entries(MODELS, lambda name, model: _functions(model.functions)), describe_models()),
    "campaign-keys": _campaign_keys,
    "description-keys": _description_keys,
}
"""For each topic of `rashomon list`, the function that yields its entries."""

TOPIC_SUMMARIES: Mapping[str, str] = {
    "campaigns": "Built-in test campaigns, which `rashomon run` accepts by name.",
    "systems": "Built-in replication protocols and external systems that can be tested.",
    "bugs": "Seeded bugs that can be enabled in the built-in protocols.",
    "machines": "State machines that the protocols replicate, with their operations.",
    "faults": "Faults that can be injected, such as partitions, kills and clock skew.",
    "workloads": "Workloads, which generate the operations that clients send.",
    "checkers": "Checkers, each with the question that it decides about a history.",
    "models": "Models and isolation levels that a history can be checked against.",
    "campaign-keys": "The keys of a campaign file.",
    "description-keys": "The keys of a system description.",
}
"""The line that `rashomon list` prints about each topic when it is called without an argument."""


@click.command("list")
@click.argument("topic", metavar="[TOPIC]", required=False)
def list_command(topic: str | None) -> None:
    """List the available campaigns, systems, faults and other parts, with their options.

    TOPIC is campaigns, systems, bugs, machines, faults, workloads, checkers, models, campaign-keys or description-keys.

    Examples:

    \b
    rashomon list
    rashomon list campaigns
    rashomon list faults
    """
    out = console()
    if topic is None:
        table = plain_table(show_header=False)
        for name, summary in TOPIC_SUMMARIES.items():
            table.add_row(Text(name, style="bold"), Text(summary))
        out.print(table)
        out.print("\nTo list a topic, name it: rashomon list campaigns")
        return
    if topic not in ENTRIES_BY_TOPIC:
        raise BadInput(str(unknown_name("topic", topic, ENTRIES_BY_TOPIC)))
    for name, description, options in ENTRIES_BY_TOPIC[topic]():
        out.print(f"[bold]{escape(name)}[/]")
        out.print(Padding(Text(description), (0, 0, 0, 2)))
        if options and options.model_fields:
            table = plain_table(show_header=False)
            for option, field in options.model_fields.items():
                default = json.dumps(field.get_default(call_default_factory=True), default=str)
                table.add_row(Text(f"{option}: {default}", style="cyan"), Text(field.description or ""))
            out.print(Padding(table, (0, 0, 0, 2)))
        out.print()
