"""Translates the names in Maelstrom's option `--consistency-models` into the isolation level that Rashomon checks."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.isolation.models import MODEL_OF
from rashomon.checking.checkers.isolation.requirement import RequiredLevel
from rashomon.node.registry import unknown_name

_LEVELS_BY_SYNONYM = {
    "PL-1": "read-uncommitted",
    "PL-2": "read-committed",
    "PL-CS": "cursor-stability",
    "PL-2+": "parallel-snapshot-isolation",
    "PL-2.99": "repeatable-read",
    "PL-SI": "snapshot-isolation",
    "PL-3": "serializable",
    "PL-SS": "strict-serializable",
    "strong-session-PL-1": "strong-session-read-uncommitted",
    "strong-session-PL-2": "strong-session-read-committed",
    "strong-PL-1": "strong-read-uncommitted",
    "strong-PL-2": "strong-read-committed",
    "causal-cerone": "causal",
    "conflict-serializable": "serializable",
    "consistent-view": "parallel-snapshot-isolation",  # both forbid exactly the cycles with at most one anti-dependency
}
_UNCHECKED_MODELS_BY_SIMILAR_LEVEL = {
    "read-committed": "monotonic-view PL-2L monotonic-snapshot-read PL-MSR",
    "read-atomic": "ROLA",
    "causal": "prefix",
    "parallel-snapshot-isolation": "forward-consistent-view PL-FCV update-serializable PL-3U",
    "serializable": "view-serializable 1SR",
    "strong-session-causal": "PRAM monotonic-reads monotonic-writes read-your-writes writes-follow-reads",
    "strong-session-serializable": "session-serializable sequential",
    "strict-serializable": "linearizable",
}
SIMILAR_LEVELS_BY_UNCHECKED_MODEL = {
    model: level for level, models in _UNCHECKED_MODELS_BY_SIMILAR_LEVEL.items() for model in models.split()
}
"""The models that Maelstrom accepts but Rashomon does not check, each with a level to suggest instead."""


def isolation_level(models: Sequence[str]) -> str:
    """Return the isolation level that holds exactly if all `models` do. Raises `ValueError` if there is no such level."""
    if not models:
        raise ValueError("name at least one consistency model, such as `serializable`")
    levels = [RequiredLevel(name) for name in dict.fromkeys(map(_level_of, models))]
    for level in levels:
        if all(other is level or level.model.implies(other.sufficient_model) for other in levels):
            return level.name
    names = ", ".join(level.name for level in levels)
    raise ValueError(
        f"a run checks one isolation level, and none of {names} implies the others: test each in its own run"
    )


def _level_of(model: str) -> str:
    if similar := SIMILAR_LEVELS_BY_UNCHECKED_MODEL.get(model):
        raise ValueError(f"the consistency model {model!r} cannot be checked: a similar level is {similar!r}")
    if model not in MODEL_OF and model not in _LEVELS_BY_SYNONYM:
        raise unknown_name("consistency model", model, MODEL_OF)
    return _LEVELS_BY_SYNONYM.get(model, model)
