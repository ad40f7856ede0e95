"""The options of `partitioned`."""

from __future__ import annotations

from typing import Any, Literal

from pydantic import Field, model_validator

from rashomon.node.protocol import Protocol, ProtocolOptions
from rashomon.node.protocols.multi_paxos import MultiPaxos
from rashomon.node.protocols.partitioned.named_primary import NamedPrimary
from rashomon.node.protocols.partitioned.placement import COORDINATOR, MAP
from rashomon.node.protocols.raft import Raft

GROUP_PROTOCOLS: dict[str, type[Protocol]] = {"raft": Raft, "multi-paxos": MultiPaxos, "primary-backup": NamedPrimary}


class PartitionedOptions(ProtocolOptions):
    promise_depends_on = frozenset({"groups", "group_options", "coordinator"})

    groups: Literal["raft", "multi-paxos", "primary-backup"] = Field(
        default="raft",
        description="the protocol that runs in each group; with `primary-backup` the map names the primaries, and runs Raft",
    )
    group_options: dict[str, Any] = Field(default={}, description="options of that protocol")
    coordinator: Literal["replicated", "single"] = Field(
        default="replicated",
        description="who decides transactions over groups: one of the groups, or a single replica, without which they wait",
    )
    ranges: dict[str, tuple[int, int]] = Field(
        default={},
        description="by group: the first and last of 60 shares of all keys that it has at first; default: equal ranges",
    )
    move_seconds: float = Field(
        default=0, ge=0, le=86_400, description="how often a range of keys moves to another group; 0: never"
    )
    lock_seconds: float = Field(
        default=0.5, gt=0, le=86_400, description="how long a transaction waits in a group for the locks of others"
    )
    vote_seconds: float = Field(
        default=2.0, gt=0, le=86_400, description="a group that gives no vote for so long makes the transaction fail"
    )
    retry_seconds: float = Field(
        default=0.25, gt=0, le=86_400, description="after this long an unanswered command is sent to another replica"
    )
    answer_seconds: float = Field(
        default=10.0,
        gt=0,
        le=86_400,
        description="after this long a client whose transaction is not decided is told so",
    )

    @model_validator(mode="after")
    def _checks_group_options(self) -> PartitionedOptions:
        self.for_group("")
        return self

    def protocol_of(self, group: str) -> str:
        """Return the name of the replication protocol that a group runs."""
        return "raft" if self.groups == "primary-backup" and group in (MAP, COORDINATOR) else self.groups

    def protocol_class_of(self, group: str) -> type[Protocol]:
        """Return the class of the replication protocol that a group runs."""
        return GROUP_PROTOCOLS[self.protocol_of(group)]

    def for_group(self, group: str) -> ProtocolOptions:
        """Return the validated options for the replication protocol that a group runs."""
        name = self.protocol_of(group)
        return GROUP_PROTOCOLS[name].Options.model_validate(self.group_options if name == self.groups else {})
