"""Interleaving: a group recognizes a repeated `take` by owning the range already, instead of by the number of the move.

A copy that arrives after part of the range has moved on restores the old values, and two groups then own the same keys.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from rashomon.node.protocols.partitioned.group_state import Change, GroupState, Result
from rashomon.node.protocols.partitioned.protocol import Partitioned


class State(GroupState):
    def _take(
        self, number: int, shares: Sequence[int], values: Mapping[str, Any], clients: Mapping[str, Any]
    ) -> tuple[Result, list[Change]]:
        if set(shares) <= set(self.shares):
            return ["taken"], []
        return ["taken"], [["take", number, shares, values, clients]]


class TakeChecksOwnership(Partitioned):
    group_state = State
