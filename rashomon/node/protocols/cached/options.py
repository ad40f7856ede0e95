"""The options of `cached`."""

from __future__ import annotations

from typing import Literal, Self

from pydantic import Field, model_validator

from rashomon.node.protocols.detector import DetectorOptions
from rashomon.node.protocols.multi_paxos import MultiPaxosOptions


class CachedOptions(DetectorOptions):
    promise_depends_on = frozenset({"concurrency", "lock_order", "cache", "server", "client_log", "max_drift"})

    concurrency: Literal["optimistic", "locking"] = Field(
        default="optimistic",
        description="whether the server validates the versions that a transaction has read, or caches lock their items",
    )
    lock_order: bool = Field(
        default=False,
        description="with `locking`: locks are taken in the order of their keys, which prevents deadlocks",
    )
    cache: Literal["none", "write-through", "write-back"] = Field(
        default="write-through",
        description="whether caches keep nothing, keep copies and commit at the server, or own items and commit alone",
    )
    server: Literal["single", "leased"] = Field(
        default="leased",
        description="`single`: one replica, and no leases: everybody waits for the dead. `leased`: Paxos names it for a time",
    )
    client_log: Literal["local", "replicated"] = Field(
        default="local",
        description="with `write-back`: whether only its owner has a cache's log, or a majority of the replicas of its part",
    )
    lease_seconds: float = Field(
        default=1.5, gt=0, le=86_400, description="how long the server is named for; leases of caches end no later"
    )
    max_drift: float = Field(
        default=0.1, ge=0, lt=1, description="the share by which a clock may run faster or slower than true time"
    )
    wait_seconds: float = Field(
        default=1.0,
        gt=0,
        le=86_400,
        description="a transaction fails if it waits so long at the server for other caches",
    )
    answer_seconds: float = Field(
        default=1.5, gt=0, le=86_400, description="after this long a client is told why its transaction isn't committed"
    )
    retry_seconds: float = Field(
        default=0.25, gt=0, le=86_400, description="after this long an unanswered message is sent again"
    )
    snapshot_every: int = Field(
        default=1_000, ge=1, le=1_000_000_000, description="slots after which the servers' journal becomes a snapshot"
    )

    @model_validator(mode="after")
    def _fit_together(self) -> Self:
        if self.lock_order and self.concurrency != "locking":
            raise ValueError(
                "optimistic transactions take no locks: set `concurrency: locking`, or leave out lock_order"
            )
        if self.concurrency == "locking" and self.cache == "none":
            raise ValueError(
                "locks are states of cached items: set `cache: write-through`, or `concurrency: optimistic`"
            )
        if self.client_log == "replicated" and not self.writes_back:
            raise ValueError(
                "only caches that commit alone have logs: set `cache: write-back`, or leave out client_log"
            )
        if self.client_log == "replicated" and not self.has_leases:
            raise ValueError(
                "a log is taken over when a lease ends, and a single server gives none: set `server: leased`"
            )
        if self.has_leases and self.lease_seconds <= 2 * self.heartbeat_seconds:
            raise ValueError(
                "lease_seconds must be more than twice heartbeat_seconds, or a lease ends before it is renewed"
            )
        return self

    @property
    def has_leases(self) -> bool:
        return self.server == "leased"

    @property
    def writes_back(self) -> bool:
        return self.cache == "write-back"

    def for_paxos(self) -> MultiPaxosOptions:
        shared = {"heartbeat_seconds", "failure_timeout_seconds", "retry_seconds", "snapshot_every"}
        return MultiPaxosOptions.model_validate(self.model_dump(include=shared))
