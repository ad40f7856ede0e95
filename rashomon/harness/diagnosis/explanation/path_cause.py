"""The cause that a rule has found, and the kinds of cause that a search keeps apart."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from rashomon.checking.checkers.result import TracedMessage

TOO_FEW_COPIES = "too few copies"
NOT_RECEIVED = "not received"
ELECTION = "election"
RESTART = "restart"
REPEATED_REQUEST = "repeated request"
WRONG_ORDER = "wrong order"
FAILED_START = "failed start: "
"""The beginning of a kind that continues with the replica's error."""
PLACE_MARK = " @ "
"""Precedes each place of that error. Earlier versions did not store the places."""

ALLOW_LAG = ("conditions", "staleness")
"""The checkers that allow a write to be acknowledged before it is replicated."""


class FoundCause(NamedTuple):
    """The end of a headline. It can replace the line about stops and leaders, and add messages."""

    phrase: str
    line: str | None = None
    messages: Sequence[TracedMessage] = ()
    kind: str = ""
    """See `FindingCause.kind`. A search keeps findings with different kinds apart."""
    replicas: Sequence[str] = ()
    rule: str = ""
    """See `FindingCause.rule`."""


def first_cause(rules: Iterable[Callable[..., FoundCause | None]], *evidence: object) -> FoundCause | None:
    """Return the cause of the first rule that finds one. Saved findings store the name of the rule's function."""
    for rule in rules:
        if cause := rule(*evidence):
            return cause._replace(rule=rule.__name__.strip("_").replace("_", " "))
    return None
