"""The `eventual-counter` model: a counter whose nodes must have counted all adds in the end."""

from rashomon.checking.checkers.models.eventual_counter.model import EventualCounter, EventualCounterChecker

__all__ = ["EventualCounter", "EventualCounterChecker"]
