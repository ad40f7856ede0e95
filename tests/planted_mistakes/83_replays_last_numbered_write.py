"""Simple: recovery replays only the last `numbered` record of each client, because only that write can be retried.

The earlier records also hold this replica's copies of other keys, which counted toward write quorums.
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.protocol import Record
from rashomon.node.protocols.quorum import Quorum


class ReplaysLastNumberedWrite(Quorum):
    def recover(self, records: Sequence[Record]) -> None:
        last_writes = {record["client"]: record for record in records if record["type"] == "numbered"}
        copies = [record for record in records if record["type"] != "numbered"]
        super().recover([*copies, *last_writes.values()])
