"""Proposes changes that undo the random options that an exploration gave a protocol."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from operator import mul
from typing import Any

from rashomon.harness.explore.shrink.scenario_edits import change_times
from rashomon.harness.spec.run import RunSpec
from rashomon.node.protocols import PROTOCOLS, protocol_traits


def default_timeouts(spec: RunSpec) -> Iterator[dict[str, Any]]:
    """Yield changes to the spec that reset the timeouts, first without and then with scaling the scenario's times."""
    assert spec.scenario is not None
    options, defaults = spec.system.options, _defaults(spec)
    times = {
        name: defaults[name]
        for name in options
        if name.endswith("_seconds") and name in defaults and name not in spec.system.stated
    }
    factors = {default / options[name] for name, default in times.items() if options[name] != default and options[name]}
    protocol = spec.system.model_copy(update={"options": {**options, **times}})
    for factor in (1.0, max(factors)) if factors else ():
        scenario = change_times(spec.scenario, partial(mul, factor))
        yield {"system": protocol, "scenario": scenario, "duration_seconds": round(spec.duration_seconds * factor, 3)}


def default_sizes(spec: RunSpec) -> Iterator[tuple[str, Any]]:
    """Yield the name and the default of each size option, such as the snapshot interval, that has a random value."""
    defaults = _defaults(spec)
    sizes = protocol_traits(spec.system.name).explored_values.keys() - spec.system.stated
    for name, value in spec.system.options.items():
        if name in sizes and value != defaults.get(name, value):
            yield name, defaults[name]


def _defaults(spec: RunSpec) -> dict[str, Any]:
    defaults: dict[str, Any] = PROTOCOLS[spec.system.name].Options().model_dump(mode="json")
    return defaults
