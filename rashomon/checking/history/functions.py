"""The table of the functions that clients call on keys and containers, and the sets of names that follow from it.

Code that works for any model uses these sets instead of listing names. Models and file formats define their own functions.

For maintainers: adding an operation

These steps add an operation to an existing workload. The `delete` of `register` is an example to follow.

1. Add the function to `FUNCTIONS` in this file, and check which of the sets below it the function joins: one that both
   reads and changes is not in `UPDATES`, so its loss is not counted. If it returns data, also add it to `RETURNING` in
   `checking/history/formats/jepsen.py`. Generic code takes the result `false` for a rejected change, so if a change can
   return a stored value, review each `is False` and `is not False`.
2. Implement it in the state machine, such as `node/machines/kv.py`: in `functions`, `problem` and `execute`, and in
   `queries` if it only reads. A protocol that lists its functions in `machines`, such as `quorum`, supports it only if
   you add it there.
3. Specify it in the model, such as `checking/checkers/models/register/model.py`: in `functions`, `step` and `problem`,
   and in `changes`, or in `observations` and `pure`.
4. Update the algorithms, the explainer and the rules that the model's `traits` name. The register's algorithms take any
   unknown change for a `cas`, so translate the operation into one that they know, in `decide_fast`, `linearize_fast`,
   `decide_by_search` and the explainer's `translate`. Its wording is in `checking/checkers/text/describe.py` and the
   model's `sentences.py`. The checkers `causal` and `staleness` do not use the model: teach them the operation, or keep
   a search from combining it with them.
5. Generate it in the workload's `plan`, handle it in `observe`, and list it in `operation_needs`, against which an
   `http` description is validated. Name the option for its weight after the function, so that it defaults to 0 for a
   client without that method.
6. Add the method to those clients in `systems/` whose system has the operation, and its name to `_CALLED_METHODS` in
   `harness/systems/client_class.py`. It is called with the key, and with the value unless that is null. If the value
   can be null, add it to `_TAKES_VALUE` in `harness/systems/executables/clients.py`. For other arguments, change
   `arguments` there and `argument_count` in `harness/campaign/defaults.py`. If clients may lack it, also leave it out
   in `_workloads_by_fit`.
7. If the weight is 0 by default, `explore` has to switch it on: in `options_for_search` in
   `harness/campaign/defaults.py`, and in `added_options` and `_ADDED_OPTIONS` in `search/real/`. For a
   built-in protocol, that changes the runs of its seeds.
8. Test that a store which ignores the operation is a violation, and that a correct store is valid, as
   `tests/checking/checkers/test_deletes.py` does. In `tests/harness/workloads/test_workloads.py`, list the function in
   `LEFT_ALONE` for the other workloads of its machine. Run `tests/compatibility/` and `make update-snapshots` too.
9. Run `make reference`.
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
TAKES_ELEMENT = _names(lambda traits: traits.reads and traits.changes)
"""The functions that remove and return an element, or return null if there is none."""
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
