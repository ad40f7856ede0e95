"""Simple: recovery skips journal entries whose indexes are already in the log, as if they were duplicates.

Such entries replaced the uncommitted entries of a deposed leader. A restart brings the replaced entries back.
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.protocol import Record
from rashomon.node.protocols.raft import Raft


class ReplaySkipsKnownIndexes(Raft):
    def recover(self, records: Sequence[Record]) -> None:
        replayed: list[Record] = []
        last_index = 0
        for record in records:
            if record["type"] != "entries":
                replayed.append(record)
                continue
            first = max(record["first"], last_index + 1)
            if entries := record["entries"][first - record["first"] :]:
                replayed.append({**record, "first": first, "entries": entries})
                last_index = first + len(entries) - 1
        super().recover(replayed)
