"""Interleaving: a group answers a repeated `give` from its current data, instead of keeping a copy of the range.

The first `give` has deleted these keys. If its response is lost, or the map's leader changes before `take`, the new
owner receives an empty range.
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.protocols.partitioned.group_state import Change, GroupState, Result
from rashomon.node.protocols.partitioned.placement import share_of
from rashomon.node.protocols.partitioned.protocol import Partitioned


class State(GroupState):
    def _give(self, number: int, shares: Sequence[int]) -> tuple[Result, list[Change]]:
        if number != self.given["number"]:
            return super()._give(number, shares)
        values = {key: value for key, value in self.data.snapshot().items() if share_of(key) in shares}
        return ["given", {**self.given, "values": values}], []


class RepeatedGiveReadsAgain(Partitioned):
    group_state = State
