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
        description="The replication protocol inside each group (shard). With `primary-backup`, the `map` group runs Raft "
        "and appoints the primary of each other group with a lease.",
    )
    group_options: dict[str, Any] = Field(
        default={},
        description="The options of the protocol that `groups` selects, such as `{election_seconds: 1}` for Raft. With "
        "`primary-backup`, the options are `lease_seconds`, `max_drift`, `failure_timeout_seconds`, "
        "`retry_seconds` and `snapshot_every`.",
    )
    coordinator: Literal["replicated", "single"] = Field(
        default="replicated",
        description="The coordinator of two-phase commit for multi-group transactions. With `replicated`, the first "
        "participating group coordinates, and survives the crash of its leader. With `single`, one replica "
        "coordinates all multi-group transactions, which block while that replica is down.",
    )
    ranges: dict[str, tuple[int, int]] = Field(
        default={},
        description="The initial key range of each group, as its first and last hash slot from 0 to 59, such as "
        "`{group 1: [0, 29], group 2: [30, 59]}`. By default all groups get equal ranges.",
    )
    move_seconds: float = Field(
        default=0,
        ge=0,
        le=86_400,
        description="The interval at which a range of keys is moved to another group (rebalancing), in seconds. 0 disables "
        "moves.",
    )
    lock_seconds: float = Field(
        default=0.5,
        gt=0,
        le=86_400,
        description="The lock timeout, in seconds. A transaction fails if it waits this long in a group for another "
        "transaction's locks.",
    )
    vote_seconds: float = Field(
        default=2.0,
        gt=0,
        le=86_400,
        description="How long the coordinator waits for a group's vote before it aborts the transaction, in seconds.",
    )
    retry_seconds: float = Field(
        default=0.25,
        gt=0,
        le=86_400,
        description="How long a replica waits for the response to a command before it tries another member of the group, in "
        "seconds.",
    )
    answer_seconds: float = Field(
        default=10.0,
        gt=0,
        le=86_400,
        description="The server-side timeout of a transaction, in seconds. After this time the client is told that the "
        "outcome is unknown, or that the transaction failed if no group has accepted it.",
    )

    @model_validator(mode="after")
    def _check_group_options(self) -> PartitionedOptions:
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
