"""Interleaving: a replica seals its copy of another cache's log in memory only.

After a restart, the replica accepts entries from the evicted owner again. The owner then acknowledges a commit that the
server did not recover.
"""

from __future__ import annotations

from rashomon.node.protocol import Record
from rashomon.node.protocols.cached.client_log import ClientLog
from rashomon.node.protocols.cached.protocol import Cached


class VolatileSealLog(ClientLog):
    def _record(self, record: Record) -> None:
        if record["type"] != "seal" or record["owner"] == self._io.id:
            super()._record(record)


class SealIsNotDurable(Cached):
    log_class = VolatileSealLog
