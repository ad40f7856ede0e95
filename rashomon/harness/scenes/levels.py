"""Decides which levels get generated scenes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from rashomon.checking.checkers.isolation.models import MODEL_OF
from rashomon.harness.scenes.check import SERIALIZABLE, SNAPSHOT_ISOLATION
from rashomon.harness.spec.run import RunSpec

OVERTIME_FACTOR: Final = 1.5
"""A run's scenes may take this multiple of `scene_seconds`, to shrink and repeat a late finding."""


def checked_models(required_by_level: Mapping[str, str]) -> dict[str, str]:
    """Return the strongest model that scenes can check at each level, without the levels that promise less."""
    return {
        level: model
        for model in (SNAPSHOT_ISOLATION, SERIALIZABLE)
        for level, required in required_by_level.items()
        if required in MODEL_OF and MODEL_OF[required].implies(MODEL_OF[model])
    }


def required_levels(spec: RunSpec) -> dict[str, str]:
    """Return the `checked_models` of a run. There are none unless it sends `list-append` to a description with `sql`."""
    options = spec.checks.options.get("isolation", {})
    levels = spec.workload.options.get("sql_levels", ()) if options.get("sql") else ()
    return checked_models({level: options.get("level") or options["sql"]["levels"][level] for level in levels})
