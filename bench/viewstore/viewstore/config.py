"""The settings of a replica, and the bugs that can be switched on."""

import json
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

Message = dict[str, Any]

HTTP_PORT = 8000
PEER_PORT = 8001

HEARTBEAT_SECONDS = 0.1
PRIMARY_SILENT_SECONDS = 0.5
FIRST_ELECTION_SECONDS = (0.25, 0.45)
ELECTION_SECONDS = (0.7, 1.0)
CALL_SECONDS = 1.0
FORWARD_SECONDS = 1.2
STEP_DOWN_SECONDS = 1.8


class Bug(StrEnum):
    """The seeded bugs, which README.md describes."""

    NONE = "none"
    UNCONFIRMED_READS = "unconfirmed-reads"
    READS_DURING_STARTUP = "reads-during-startup"
    NETWORK_ERROR_IS_SUCCESS = "network-error-is-success"
    STEP_DOWN_IS_FAILURE = "step-down-is-failure"
    FORWARD_RETRIED = "forward-retried"
    CROSSED_REPLIES = "crossed-replies"
    SHRINKING_QUORUM = "shrinking-quorum"
    FOLLOWS_TWO_PRIMARIES = "follows-two-primaries"
    LONGEST_LOG_WINS = "longest-log-wins"
    LAZY_FSYNC = "lazy-fsync"
    DAMAGED_RECORDS_SKIPPED = "damaged-records-skipped"
    SNAPSHOT_NOT_SAVED = "snapshot-not-saved"
    LAST_TIMESTAMP_WINS = "last-timestamp-wins"
    SET_READ_MODIFY_WRITE = "set-read-modify-write"
    INTEGERS_AS_FLOATS = "integers-as-floats"


def parse_bugs(text: str) -> frozenset[Bug]:
    """Parse the name of a bug, or a JSON array of names."""
    names = json.loads(text) if text.startswith("[") else [text]
    return frozenset(map(Bug, names))


@dataclass(frozen=True)
class Config:
    """The name of this replica, the names of all replicas, and the active bugs."""

    me: str
    replicas: tuple[str, ...]
    bugs: frozenset[Bug]

    @property
    def peers(self) -> list[str]:
        return [name for name in self.replicas if name != self.me]

    @property
    def majority(self) -> int:
        return len(self.replicas) // 2 + 1

    def next_view(self, after: int) -> int:
        """Return the first view above `after` that belongs to this replica. No two replicas share a view."""
        view = after + 1
        while view % len(self.replicas) != self.replicas.index(self.me):
            view += 1
        return view
