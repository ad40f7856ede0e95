"""Records the responses whose form a learned description does not list. `checkers/run/readings.py` decides what they prove."""

from __future__ import annotations

from typing import Any, TypedDict

from rashomon.node.protocol import Outcome


class NewResponse(TypedDict):
    text: str
    """The status and the beginning of the body."""
    status: int | str
    like: Any
    """The form of the body."""
    read_as: str
    """The list of the description to which the response belongs by its status: `acknowledged`, `missing` or `mismatch`."""


class PresumedOutcome(Outcome):
    """A success that rests only on the status of its response."""

    response: NewResponse


class OutcomeOfDelete(Outcome):
    """The success of a delete that a description defines, with its response."""

    text: str
    found_nothing: bool
