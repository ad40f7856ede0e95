"""The built-in models, by the way in which they are checked."""

from __future__ import annotations

from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.models.rule_model import RuleModel

SEQUENTIAL_MODELS = [name for name in MODELS.paths if not issubclass(MODELS[name], RuleModel)]
"""The names of the models that have a sequential specification, and are checked for linearizability."""
