"""Defines `ModelTraits`, the record through which the checkers find everything that is specific to a built-in model.

A model declares the record as its class attribute `traits`:

    class Queue(Model):
        traits = ModelTraits(
            algorithms="rashomon.checking.checkers.models.queue.search:QueueAlgorithms",
            explainer="rashomon.checking.checkers.models.queue.explain:QueueExplainer",
        )

The record and all its fields are optional, because the defaults are correct for any model. Code is referenced as
`package.module:name` and imported on first use. A check thus loads the algorithms of only one model, and loads no
explainer unless it finds a violation.

The record is not inherited. A subclass may change `step`, and its parent's algorithms would then give wrong verdicts.
"""

from __future__ import annotations

from functools import cache
from importlib import import_module
from typing import Any, NamedTuple

from rashomon.checking.checkers.models.model import Model


class ModelTraits(NamedTuple):
    """The properties of a model, beyond its sequential specification, that the checkers use."""

    algorithms: str | None = None
    """The import path of the model's `ModelAlgorithms` subclass. If None, histories are checked by the generic search."""
    explainer: str | None = None
    """The import path of the model's `ModelExplainer` subclass. If None, a finding lists a minimal proof with the
    reason from `step`.
    """
    lost_operations_rule: str | None = None
    """The import path of the function that counts lost operations after the final reads. If None, losses are not counted."""
    missing_updates_rule: str | None = None
    """The import path of the function that finds the acknowledged writes that a replica lacks after healing. See
    `rashomon.checking.checkers.run.missing_updates`.
    """
    reports_resurrected_keys: bool = False
    """Whether a lost delete is reported as a resurrected key, and is therefore not counted as a lost write."""
    doubt_guess: str | None = None
    """The import path of a function `(record, limits)` that gives a second opinion on a violation when the model was
    guessed.

    If a variant of the model explains the history, the function returns a message, and the verdict becomes `unknown`.
    Otherwise it returns None.
    """
    is_preferred_guess: bool = False
    """Whether this model is preferred when the model is guessed and several models have all the functions in the history."""
    has_initial_value: bool = False
    """Whether the model's constructor takes the initial value of every key. Each history file format has a default for
    that value.
    """
    write_may_be_rejected: bool = False
    """Whether false is a normal result of the model's `write` function, rather than a sign of an error."""
    supports_causal_check: bool = False
    """Whether each key is a read-write register, as the `causal` checker requires."""
    is_faster_with_unique_values: bool = False
    """Whether the model is faster to check if each value is written only once. If true, a check that hits a limit
    advises the user to write unique values.
    """
    variant: str | None = None
    """The import path of a function `(record)` that returns the variant of the model that a history asks for, such as a
    lock with leases, or None.
    """
    remark: str | None = None
    """The import path of a function `(record)` that describes something suspicious that the model allows, or returns ""."""


DEFAULT_TRAITS = ModelTraits()


def traits_of(model: Model | type[Model]) -> ModelTraits:
    """Return the traits that exactly this model class declares, ignoring its base classes, or else the defaults."""
    traits = vars(model if isinstance(model, type) else type(model)).get("traits")
    return traits if isinstance(traits, ModelTraits) else DEFAULT_TRAITS


@cache
def load_part(path: str) -> Any:
    """Import and return the class or function with the import path `package.module:name`."""
    module, _, name = path.partition(":")
    return getattr(import_module(module), name)
