"""`ModelTraits`: the one record through which the checkers find everything that is specific to a built-in model.

A model declares the record as its class attribute `traits`::

    class Queue(Model):
        traits = ModelTraits(
            algorithms="rashomon.harness.checkers.models.queue.algorithms:QueueAlgorithms",
            explainer="rashomon.harness.checkers.models.queue.explain:QueueExplainer",
        )

Every field is optional, and so is the record: the defaults are correct for any model. Code is named as `package.module:name`
and imported on first use, so a check loads the algorithms of one model only, and a valid check loads no explanations.

The record is not inherited. A subclass may change `step`, and the algorithms of its parent would then give wrong verdicts.
"""

from __future__ import annotations

from functools import cache
from importlib import import_module
from typing import Any, NamedTuple

from rashomon.harness.checkers.models.model import Model


class ModelTraits(NamedTuple):
    """What the checkers know about a model beyond its sequential specification."""

    algorithms: str | None = None
    """A subclass of `linearizable.algorithms.ModelAlgorithms`. Default: the generic search."""
    explainer: str | None = None
    """A subclass of `linearizable.explain.explainer.ModelExplainer`. Default: a minimal proof, with the reason from `step`."""
    gone_rule: str | None = None
    """A `linearizable.explain.gone.GoneRule`, which counts lost operations after the final reads. Default: none are counted."""
    doubt_guess: str | None = None
    """A function `(record, limits)`, called if the model was guessed from the functions of a history and is violated.
    If a variant of the model explains the history, it returns the sentence for the verdict `unknown`; otherwise None."""
    is_preferred_guess: bool = False
    """Whether the model is chosen when other models have all functions of a history too."""
    has_initial_value: bool = False
    """Whether the constructor takes the value that every key holds at first. File formats have a default for that value."""
    write_may_be_rejected: bool = False
    """Whether false is a normal result of the function `write`, and not the sign of an error."""
    supports_causal_check: bool = False
    """Whether each key is a read-write register, as the checker `causal` requires."""
    is_faster_with_unique_values: bool = False
    """Whether a search that reaches a limit should advise writing every value only once."""


DEFAULT_TRAITS = ModelTraits()


def traits_of(model: Model | type[Model]) -> ModelTraits:
    """Return the record that exactly this class declares, or the defaults."""
    traits = vars(model if isinstance(model, type) else type(model)).get("traits")
    return traits if isinstance(traits, ModelTraits) else DEFAULT_TRAITS


@cache
def load_part(path: str) -> Any:
    """Import the class or function that a field of the record names."""
    module, _, name = path.partition(":")
    return getattr(import_module(module), name)
