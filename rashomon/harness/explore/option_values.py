"""Chooses option values at random. Faults, protocols and workloads list the possible values in their `traits`.

Only options that the campaign doesn't state are drawn. A value that is listed twice is drawn twice as often. Some
combinations aren't supported, such as a bridge of two replicas, or the leader of a protocol without one: then `draw_run` draws
again.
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
from rashomon.harness.spec import Named
from rashomon.node.protocol import ProtocolOptions
from rashomon.node.protocols import PROTOCOLS, protocol_traits

OptionValues = Mapping[str, Sequence[Any]]

SIZES = (1, 2, 2, 5, 5, 20, 100, 128, 256, 1000)
"""Small ones, which a short run exceeds, and those at which code often changes what it does."""


@functools.cache
def free_options(model: type[ProtocolOptions]) -> Mapping[str, Sequence[Any]]:
    """Return the sizes, switches and choices on which no promise depends, each with its possible values.

    A class says it with `promise_depends_on`, for its own options and those that it inherits.
    """
    for says in model.__mro__:
        if issubclass(says, ProtocolOptions) and (excluded := vars(says).get("promise_depends_on")) is not None:
            free = {name: model.model_fields[name] for name in says.model_fields if name not in excluded}
            return {name: values for name, field in free.items() if (values := _possible_values(field))}
    return {}


def describe_undrawn(protocol: str) -> str | None:
    """Say which options of a protocol aren't drawn since its class doesn't say whether its promise depends on them."""
    model = PROTOCOLS[protocol].Options
    said = {
        name for base in model.__mro__ if vars(base).get("promise_depends_on") is not None for name in base.model_fields
    }
    undrawn = [
        name
        for name, field in model.model_fields.items()
        if name not in said and name not in protocol_traits(protocol).explored_values and _possible_values(field)
    ]
    if not undrawn:
        return None
    return (
        f"{protocol}: {', '.join(undrawn)} had the same value in every run; set `promise_depends_on` in "
        f"{model.__name__} to the options that the promise depends on, and the others are drawn"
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
    """Return the random source for one thing that is drawn. Each has its own, so that one more changes no other."""
    return random.Random(subseed(seed, "swarm", *names))


def log_uniform(rng: random.Random, low: float, high: float) -> float:
    """Draw a number from `low` to `high`, as likely between 1 and 2 as between 10 and 20."""
    return math.exp(rng.uniform(math.log(low), math.log(high))) if 0 < low < high else high


def is_free(named: Named, option: str, model: type[BaseModel]) -> bool:
    """Whether nobody has set the option: the campaign doesn't state it, and it has the default of `model`."""
    default = model.model_fields[option].get_default(call_default_factory=True)
    return option not in named.stated and named.options.get(option, default) == default


def draw_options(named: Named, model: type[BaseModel], values: OptionValues, rng: random.Random) -> Named:
    """Draw the options that nobody has set, from `values`. `model` has the defaults."""
    options = dict(named.options)
    for option, choices in values.items():
        if option not in model.model_fields:
            continue
        value = rng.choice(choices)  # drawn in any case, so that later draws don't depend on the campaign
        if is_free(named, option, model):
            options[option] = value
    return named.model_copy(update={"options": options})
