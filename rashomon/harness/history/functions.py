"""The table of the functions that clients call on keys and containers, and the sets of names that follow from it.

Code that works for any model uses these sets instead of listing names. Models and file formats define their own functions.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

DELETE: Final = "delete"


class FunctionTraits(NamedTuple):
    """What a function does, in every built-in model that has it."""

    reads: bool = False
    """Whether its purpose is to return data."""
    changes: bool = False
    """Whether it can change the state."""
    takes_value: bool = False
    """Whether it has an argument in addition to the key."""
    overwrites: bool = False
    """Whether its change replaces the whole state of the key."""
    is_conditional: bool = False
    """Whether its value is a pair of the expected state and the new state."""
    is_optional: bool = False
    """Whether a client counts as complete without it."""


FUNCTIONS: Mapping[str, FunctionTraits] = {
    "read": FunctionTraits(reads=True),
    "get": FunctionTraits(reads=True),
    "contains": FunctionTraits(reads=True, takes_value=True),
    "dequeue": FunctionTraits(reads=True, changes=True),
    "pop": FunctionTraits(reads=True, changes=True),
    "write": FunctionTraits(changes=True, takes_value=True, overwrites=True),
    "put": FunctionTraits(changes=True, takes_value=True, overwrites=True),
    "cas": FunctionTraits(changes=True, takes_value=True, overwrites=True, is_conditional=True, is_optional=True),
    DELETE: FunctionTraits(changes=True, overwrites=True, is_optional=True),
    "append": FunctionTraits(changes=True, takes_value=True),
    "add": FunctionTraits(changes=True, takes_value=True),
    "broadcast": FunctionTraits(changes=True, takes_value=True),
    "remove": FunctionTraits(changes=True, takes_value=True),
    "enqueue": FunctionTraits(changes=True, takes_value=True),
    "push": FunctionTraits(changes=True, takes_value=True),
    "send": FunctionTraits(changes=True, takes_value=True),
}


def _names(matches: Callable[[FunctionTraits], bool]) -> frozenset[str]:
    return frozenset(name for name, traits in FUNCTIONS.items() if matches(traits))


READING = _names(lambda traits: traits.reads)
"""The functions that return data."""
RETURNS_VALUE = _names(lambda traits: traits.reads and not traits.takes_value)
"""The functions that return a previously written value."""
READS = _names(lambda traits: traits.reads and not (traits.changes or traits.takes_value))
"""The functions that return the whole state of a key."""
UPDATES = _names(lambda traits: traits.changes and not traits.reads)
"""The functions whose only purpose is to change the state."""
TAKES_VALUE = _names(lambda traits: traits.changes and traits.takes_value)
"""The functions that store or remove their value. A client may choose that value only while the operation runs."""
OVERWRITES = _names(lambda traits: traits.overwrites)
"""The functions that replace the state of a key, with a value or with nothing."""
SETS_VALUE = _names(lambda traits: traits.overwrites and traits.takes_value)
"""The functions that replace the state of a key with a value."""
WRITES = _names(lambda traits: traits.overwrites and traits.takes_value and not traits.is_conditional)
"""The functions that store their value, whatever the key held."""
OPTIONAL = _names(lambda traits: traits.is_optional)
"""The functions that a client may lack."""
