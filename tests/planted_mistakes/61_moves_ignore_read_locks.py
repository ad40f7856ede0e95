"""Interleaving: a range move waits only for write locks, because a read leaves nothing to apply.

The new owner does not know the read lock. Another transaction can overwrite the key while the reader is still acquiring
its locks in other groups.
"""

from __future__ import annotations

from collections.abc import Collection

from rashomon.node.protocols.partitioned.group_state import GroupState
from rashomon.node.protocols.partitioned.placement import share_of
from rashomon.node.protocols.partitioned.protocol import Partitioned


class State(GroupState):
    def is_in_doubt(self, shares: Collection[int]) -> bool:
        return any(share_of(key) in shares for held in self.locked.values() for key in held["writes"])


class MovesIgnoreReadLocks(Partitioned):
    group_state = State
