"""Creates a system from its name. `rashomon.harness.clusters.kinds` creates the cluster that runs the system."""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy

from rashomon.common.database_url import is_database_url
from rashomon.faults.traits import OptionsByName
from rashomon.harness.extensions import (
    PROGRAMS_EXTENSION,
    load_part,
)
from rashomon.harness.sources import MAELSTROM, is_description_path
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.system import System
from rashomon.node.protocols import PROTOCOLS


def make_system(
    name: str, options: OptionsByName | None = None, machine: str = "kv", bugs: Sequence[str] = ()
) -> System:
    """Return the system called `name`: a built-in protocol, a `Protocol` or `System` given as `package.module:Class`,
    the path of a system description (a YAML file), a database URL, or `maelstrom`.

    Raises `rashomon.node.registry.UnknownName` for an unknown name, and pydantic's `ValidationError` for invalid
    options.
    """
    if is_database_url(name):
        from rashomon.harness.systems.database import DatabaseSystem  # imports the workloads

        return DatabaseSystem(name, options)
    if is_description_path(name):
        return load_external_system(name, options)
    system_class = load_part(PROGRAMS_EXTENSION.system) if name == MAELSTROM else PROTOCOLS[name]
    if isinstance(system_class, type) and issubclass(system_class, System):
        system: System = system_class(system_class.Options.model_validate(options or {}))
        return system
    return BuiltinReplicas(name, options, machine, bugs)


def system_of(spec: RunSpec) -> System:
    """Return the system of a run, with its options and its state machine, but without its seeded bugs."""
    return with_consistency(make_system(spec.system.name, spec.system.options, spec.machine), spec.consistency)


def with_consistency(system: System, consistency: str | None) -> System:
    """Return the system with the `consistency` of a campaign, if the campaign has that key."""
    if consistency:
        system = copy(system)
        system.consistency = consistency
    return system
