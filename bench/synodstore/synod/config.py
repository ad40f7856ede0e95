"""The settings of a replica, and the names of the seeded bugs."""

import json
from dataclasses import dataclass
from enum import Enum

HTTP_PORT = 8000
PEER_PORT = 7000
HEARTBEAT_SECONDS = 0.1
LEADER_ALIVE_SECONDS = 0.4
ELECTION_SECONDS = 0.6
ELECTION_STAGGER_SECONDS = 0.3
BOOTSTRAP_SECONDS = 3.0
PEER_TIMEOUT_SECONDS = 2.0
REQUEST_SECONDS = 1.0
FORWARD_SECONDS = 1.2
MAX_BATCH = 200


class Bug(Enum):
    """A seeded bug. The README describes each bug and names its source."""

    NONE = "none"
    LEADER_LOCAL_READS = "leader-local-reads"
    DIRTY_READS = "dirty-reads"
    DEFERRED_RECOVERY = "deferred-recovery"
    EMPTY_READS_ON_STARTUP = "empty-reads-on-startup"
    ASYNC_REPLICATION = "async-replication"
    TIMEOUT_AS_SUCCESS = "timeout-as-success"
    STEP_DOWN_AS_FAILURE = "step-down-as-failure"
    PROXY_RETRY = "proxy-retry"
    CROSSED_REPLIES = "crossed-replies"
    LAZY_FSYNC = "lazy-fsync"
    WALL_CLOCK_ORDER = "wall-clock-order"
    TWO_LEADERS = "two-leaders"
    SHRINKING_QUORUM = "shrinking-quorum"
    LONGEST_LOG_WINS = "longest-log-wins"
    BLIND_CAS_RETRY = "blind-cas-retry"


def parse_bugs(text: str) -> frozenset[Bug]:
    """Parse the name of a bug, or a JSON array of names."""
    names = json.loads(text) if text.startswith("[") else [text]
    return frozenset(map(Bug, names))


@dataclass(frozen=True)
class Config:
    """A replica's name, the members of its cluster, and the selected bugs."""

    name: str
    replicas: list[str]
    bugs: frozenset[Bug]

    @property
    def peers(self) -> list[str]:
        return [replica for replica in self.replicas if replica != self.name]

    @property
    def rank(self) -> int:
        return self.replicas.index(self.name)

    @property
    def majority(self) -> int:
        return len(self.replicas) // 2 + 1
