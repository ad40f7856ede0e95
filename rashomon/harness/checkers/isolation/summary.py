"""Summarizes which isolation levels a history satisfies, starting with the levels that database users know."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from rashomon.harness.checkers.isolation.models import LEVELS, MODEL_OF, MODELS, IsolationModel, strongest, weakest
from rashomon.harness.checkers.limits import Stopped

_WELL_KNOWN: Final = [
    MODEL_OF[name]
    for name in ("read-uncommitted", "read-committed", "snapshot-isolation", "serializable", "strict-serializable")
]
"""The isolation levels that database users know, from weakest to strongest."""


class Levels:
    """The verdicts on all models for one history."""

    def __init__(self, verdicts: Mapping[IsolationModel, bool | None]) -> None:
        """`verdicts` says whether the history satisfies each model, or is None for a model if a limit was reached."""
        self._verdicts = verdicts
        self.satisfied = strongest(model for model, fits in verdicts.items() if fits)
        self.broken = weakest(model for model, fits in verdicts.items() if fits is False)
        self.undecided = weakest(model for model, fits in verdicts.items() if fits is None)
        for models in (self.satisfied, self.broken, self.undecided):
            models.sort(reverse=True)

    def statistics(self) -> dict[str, list[str]]:
        groups = {"strongest": self.satisfied, "broken": self.broken, "undecided": self.undecided}
        return {name: [model.name for model in models] for name, models in groups.items()}

    def describe(self, statistics: Mapping[str, Any], stopped: Stopped | None) -> str:
        """Return a summary such as `snapshot isolation, not serializable: all 3 transactions satisfy snapshot-isolation`."""
        holding = [model for model in _WELL_KNOWN if self._verdicts.get(model)][-1:]
        failing = [model for model in _WELL_KNOWN if self._verdicts.get(model) is False][:1]
        parts = []
        if self.satisfied:
            parts.append(f"{describe_count(statistics)} {' and '.join(map(_with_other_names, self.satisfied))}")
        elif MODELS[0] in self.broken:
            parts.append("the transactions satisfy no isolation level")
        if variants := [model for model in self.broken if model not in failing]:
            parts.append(f"not {_join(variants, 'or')}")
        if self.undecided and stopped is not None:
            parts.append(f"{_join(self.undecided, 'and')} undecided, since {stopped.sentence}: {stopped.hint}")
        details = ", ".join(parts)
        if not holding or (holding == self.satisfied and not failing):
            return details
        lead = ", not ".join(model.name.replace("-", " ") for model in holding + failing)
        return f"{lead}: {details}"


def describe_count(statistics: Mapping[str, Any]) -> str:
    """Return the start of a summary, such as `all 12 transactions satisfy`."""
    count = statistics["ok"] + statistics["crashed"]
    return f"all {count:,} transactions satisfy" if count > 1 else "the only transaction satisfies"


def _with_other_names(model: IsolationModel) -> str:
    other_names = LEVELS[model.level].database_names
    return f"{model.name} ({other_names})" if other_names else model.name


def _join(models: Iterable[IsolationModel], word: str) -> str:
    return f" {word} ".join(model.name for model in models)
