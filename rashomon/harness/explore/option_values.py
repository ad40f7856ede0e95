"""The values that an exploration draws options from: faults list theirs in `FaultTraits.option_values`.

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
from rashomon.node.protocols import PROTOCOLS

OptionValues = Mapping[str, Sequence[Any]]

MESSAGE_TYPES: Mapping[str, Sequence[str]] = {
    "cached": ("poll", "holds", "grant", "callback", "released", "commit", "committed", "accept", "lease"),
    "causal": ("updates", "heartbeat"),
    "leased-primary": ("prevote", "prevoted", "vote", "voted", "append", "appended", "heartbeat"),
    "log-shipping": ("update", "ok", "state", "heartbeat"),
    "multi-paxos": ("prepare", "promise", "accept", "accepted", "commit", "fetch", "decrees", "heartbeat"),
    "naive-two-phase": ("value", "ack", "commit", "behind", "state"),
    "paxos": ("prepare", "prepare-ok", "accept", "accept-ok", "decide"),
    "primary-backup": ("update", "ok", "state", "heartbeat"),
    "quorum": ("ask", "copy", "forward", "store", "stored"),
    "raft": ("prevote", "prevoted", "vote", "voted", "append", "appended", "heartbeat"),
    "read-only-replicas": ("read", "answer", "change", "effects", "state"),
    "two-phase-commit": ("prepare", "vote", "decide", "ask"),
}
"""Messages that may trigger faults, by protocol. Any message does, for a protocol that isn't listed."""

RECORD_TYPES: Mapping[str, Sequence[str]] = {
    "leased-primary": ("term", "entries"),
    "log-shipping": ("view", "entry"),
    "multi-paxos": ("promise", "accepted", "chosen"),
    "naive-two-phase": ("acked", "committed"),
    "paxos": ("promise", "accepted", "decided"),
    "primary-backup": ("view", "entry"),
    "quorum": ("numbered", "copy"),
    "raft": ("term", "entries"),
    "two-phase-commit": ("prepared", "decision"),
}
"""Records of the journal that may trigger faults, by protocol. Any record does, for a protocol that isn't listed."""

PROTOCOL_SIZES: OptionValues = {
    "compact_every": (2, 5, 20, 100),
    "max_drift": (0.1, 0.3, 0.3),
    "snapshot_every": (2, 5, 20, 100),
    "window": (1, 2, 16),
}
"""Options of protocols that say how much or how often. No promise depends on them, as long as clocks drift less than
`max_drift`."""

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
        if name not in said and name not in PROTOCOL_SIZES and _possible_values(field)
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


_BUSY_KEYS: OptionValues = {"processes_per_key": (3, 3, 10, 10), "operations_per_key": (20, 300, 1000)}
"""With many operations a key's log, set or queue gets longer than 128 or 256."""

_TRANSACTIONS: OptionValues = {
    "keys": (2, 5, 5, 10),
    "steps": (2, 4, 4),
    "read_only": (0.3, 0.3, 0.6),
    "writes_per_key": (20, 50, 200),
}

WORKLOAD_OPTIONS: Mapping[str, OptionValues] = {
    **dict.fromkeys(("counter", "log", "mailbox", "set"), _BUSY_KEYS),  # a busy lock may take minutes to check
    **dict.fromkeys(("list-append", "rw-register"), _TRANSACTIONS),
    "bank": {option: values for option, values in _TRANSACTIONS.items() if option != "steps"},
    "queue": {**_BUSY_KEYS, "enqueue": (5.0, 5.0, 15.0)},
    "register": {
        "read": (1.0, 5.0, 5.0),
        "write": (1.0, 3.0, 3.0),
        "cas": (0.0, 2.0, 6.0),
        "processes_per_key": (2, 3, 5, 10, 10),
        "operations_per_key": (20, 100, 100),
        "final_reads_per_key": (1, 3),
        "readers": (0.0, 0.5, 0.5),
    },
}


_NEAR: OptionValues = {"near_values": (0.0, 0.0, 0.0, 0.3)}

MORE_WORKLOAD_OPTIONS: Mapping[str, OptionValues] = {
    "register": _NEAR,
    "auction": {
        "processes_per_key": (3, 3, 10),
        "operations_per_key": (5, 40, 300),
        "auctions": (1, 4, 20),
        "highest_bid": (3, 1000),  # of few bids many are equal, or one more
    },
    "causal": {"keys_at_once": (1, 3, 3, 10), "operations_per_key": (20, 100, 300)},
    "counter": {"add": (2.0, 10.0), "largest": (1, 1, 3, 1000)},
    "lock": {"operations_per_key": (5, 20, 20), "wrong_release": (0.05, 0.05, 0.3)},
    "log": {"near_values": (0.0, 0.0, 0.0, 0.05), "append": (2.0, 2.0, 10.0)},
    "mailbox": {**_NEAR, "send": (3.0, 3.0, 10.0), "mark": (2.0, 6.0)},
    "queue": _NEAR,
    "set": {**_NEAR, "add": (4.0, 4.0, 15.0), "remove": (1.0, 4.0)},
    "write-once": {**_NEAR, "processes_per_key": (3, 3, 10), "operations_per_key": (2, 6, 20)},
}
"""Drawn apart from the other options, so that these stay the same."""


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
