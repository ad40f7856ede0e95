"""Chooses option values at random. Faults, protocols and workloads list the possible values in their `traits`.

Only options that the campaign does not set are randomized. A value that is listed twice is chosen twice as often. Some
combinations are unsupported, such as a bridge partition of two replicas, or targeting the leader of a leaderless
protocol. In that case `generate_run` tries again.
"""

from __future__ import annotations

import functools
import math
import random
from collections.abc import Mapping, Sequence
from typing import Any, Literal, get_args, get_origin

from pydantic import BaseModel, TypeAdapter, ValidationError
from pydantic.fields import FieldInfo

from rashomon.faults.schedule import subseed
from rashomon.harness.spec.run import Named
from rashomon.node.protocol import ProtocolOptions
from rashomon.node.protocols import PROTOCOLS, protocol_traits
from rashomon.simulation.updated import updated

OptionValues = Mapping[str, Sequence[Any]]

SIZES = (1, 2, 2, 5, 5, 20, 100, 128, 256, 1000)
"""The candidate values for integer options: small sizes that a short run exceeds, and typical boundaries in code."""

FieldValues = dict[str, Any]
"""Values for some fields of a spec, or for some options of a fault or protocol, by name."""


@functools.cache
def free_options(model: type[ProtocolOptions]) -> OptionValues:
    """Return the possible values of each integer, boolean or enumerated protocol option that is safe to randomize.

    An option is safe if the protocol's guarantees do not depend on it. An options class declares this with
    `promise_depends_on`, which covers its own options and the inherited ones.
    """
    for base in model.__mro__:
        if issubclass(base, ProtocolOptions) and (excluded := vars(base).get("promise_depends_on")) is not None:
            free = {name: model.model_fields[name] for name in base.model_fields if name not in excluded}
            return {name: values for name, field in free.items() if (values := _possible_values(field))}
    return {}


def default_options(protocol: str) -> FieldValues:
    options: ProtocolOptions = PROTOCOLS[protocol].Options()
    return options.model_dump(mode="json")


def describe_unrandomized_options(protocol: str) -> str | None:
    """Return a hint that names the options that are not randomized because no `promise_depends_on` covers them, or None."""
    model = PROTOCOLS[protocol].Options
    covered = {
        name for base in model.__mro__ if vars(base).get("promise_depends_on") is not None for name in base.model_fields
    }
    unrandomized = [
        name
        for name, field in model.model_fields.items()
        if name not in covered and name not in protocol_traits(protocol).explored_values and _possible_values(field)
    ]
    if not unrandomized:
        return None
    return (
        f"{protocol}: {', '.join(unrandomized)} had the same value in every run; set `promise_depends_on` in "
        f"{model.__name__} to the options that the protocol's guarantees depend on, and the others will be randomized"
    )


def _possible_values(field: FieldInfo) -> Sequence[Any]:
    if field.annotation is bool:
        return False, True
    if field.annotation is int:
        return tuple(size for size in SIZES if _is_valid(size, field))
    return get_args(field.annotation) if get_origin(field.annotation) is Literal else ()


def _is_valid(size: int, field: FieldInfo) -> bool:
    try:
        TypeAdapter(field.rebuild_annotation()).validate_python(size)
    except ValidationError:
        return False
    return True


def run_rng(seed: int, *names: object) -> random.Random:
    """Return an independent random generator for one named choice, so that adding a choice does not affect the others."""
    return random.Random(subseed(seed, "swarm", *names))


def log_uniform(rng: random.Random, low: float, high: float) -> float:
    """Return a log-uniform random number between `low` and `high`: the range 1 to 2 is as likely as the range 10 to 20."""
    return math.exp(rng.uniform(math.log(low), math.log(high))) if 0 < low < high else high


def is_free(named: Named, option: str, model: type[BaseModel]) -> bool:
    """Return whether an option may be randomized: the campaign does not set it, and it still has its default value."""
    default = model.model_fields[option].get_default(call_default_factory=True)
    return option not in named.stated and named.options.get(option, default) == default


def override_options(named: Named, values: OptionValues, rng: random.Random) -> Named:
    """Like `randomize_options`, but also replace earlier random values. Only the campaign's own values are kept."""
    chosen = {name: rng.choice(values[name]) for name in values if name in named.options and name not in named.stated}
    return updated(named, options=named.options | chosen)


def randomize_options(named: Named, model: type[BaseModel], values: OptionValues, rng: random.Random) -> Named:
    """Give each unset option a random value from `values`. `model` is the options class, which supplies the defaults."""
    options = dict(named.options)
    for option, choices in values.items():
        if option not in model.model_fields:
            continue
        # Always consume a random number, so that later choices do not depend on what the campaign sets.
        value = rng.choice(choices)
        if is_free(named, option, model):
            options[option] = value
    return updated(named, options=options)
