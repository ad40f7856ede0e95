"""Generates random test inputs by corrupting valid JSON values.

`RASHOMON_FUZZ` sets the number of inputs per test, and `RASHOMON_SEED` reproduces a failure::

    RASHOMON_FUZZ=20000 RASHOMON_SEED=7 pytest tests/node/test_random_requests.py
"""

from __future__ import annotations

import copy
import os
import random
from typing import Any

INPUTS = int(os.environ.get("RASHOMON_FUZZ", "300"))
SEED = int(os.environ.get("RASHOMON_SEED", str(random.SystemRandom().randrange(10**6))))

ODD_VALUES: list[Any] = [
    *(None, True, False, 0, -1, 1, 2**31, 2**63 - 1, 2**63, -(2**63), 10**30, 10**400, 0.5, -0.0, 1e308, 5e-324),
    *("", "x", "0", "null", "\0", "\ud800", "größer ✓", "../../etc/passwd", "a" * 5000, "\r\nHost: x", "{}", "n1"),
    *([], {}, [None], [[]], {"": None}, [1, 2, 3], {"f": "read"}, [1, "1", True, 1.0]),
]


def mutate(rng: random.Random, value: Any) -> Any:
    """Return a copy of the JSON value with one to three random mutations."""
    for _ in range(rng.randint(1, 3)):
        value = _mutate_once(rng, copy.deepcopy(value))
    return value


def _mutate_once(rng: random.Random, value: Any) -> Any:
    if not isinstance(value, dict | list) or not value or rng.random() < 0.1:
        return copy.deepcopy(rng.choice(ODD_VALUES))
    place = rng.choice([*value] if isinstance(value, dict) else [*range(len(value))])
    kind = rng.random()
    if kind < 0.15:
        del value[place]
    elif kind < 0.3:
        extra = copy.deepcopy(rng.choice(ODD_VALUES))
        if isinstance(value, list):
            value.insert(place, extra)
        else:
            value[rng.choice(["", "x", f"{place}s", place.upper()])] = extra
    else:
        value[place] = _mutate_once(rng, value[place])
    return value


def damage(rng: random.Random, data: bytes) -> bytes:
    """Return the data with one to three random mutations: truncation, or zeroed, changed, repeated or missing bytes."""
    for _ in range(rng.randint(1, 3)):
        begin = rng.randint(0, len(data))
        end = min(len(data), begin + rng.choice([1, 1, 2, 8, 40, 500]))
        part = data[begin:end]
        replacement = rng.choice([b"", b"\0" * len(part), part * 2, rng.randbytes(len(part)), bytes(reversed(part))])
        data = data[:begin] if rng.random() < 0.2 else data[:begin] + replacement + data[end:]
    return data
