"""The `eventual-set` model: a grow-only set, or a broadcast, whose nodes must have all elements in the end."""

from rashomon.harness.checkers.models.eventual_set.model import EventualSet, EventualSetChecker, stability_of_run
from rashomon.harness.checkers.models.eventual_set.stability import Stability

__all__ = ["EventualSet", "EventualSetChecker", "Stability", "stability_of_run"]
