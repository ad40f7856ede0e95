"""The options of `cached`."""

from __future__ import annotations

from typing import Literal, Self

from pydantic import Field, model_validator

from rashomon.node.option_types import Count, MaxDrift, Seconds
from rashomon.node.protocols.detector import DetectorOptions
from rashomon.node.protocols.multi_paxos import MultiPaxosOptions


class CachedOptions(DetectorOptions):
    promise_depends_on = frozenset({"concurrency", "lock_order", "cache", "server", "client_log", "max_drift"})

    concurrency: Literal["optimistic", "locking"] = Field(
        default="optimistic",
        description="The concurrency control. With `optimistic`, the server validates at commit time the versions that a "
        "transaction has read. With `locking`, a transaction locks its items in the cache (two-phase locking).",
    )
    lock_order: bool = Field(
        default=False,
        description="Whether a transaction takes its locks in key order, which prevents deadlocks. Requires `concurrency: "
        "locking`.",
    )
    cache: Literal["none", "write-through", "write-back"] = Field(
        default="write-through",
        description="The caching policy. `none` fetches all items for every transaction. `write-through` caches items and "
        "commits writes at the server. `write-back` lets a cache own items and commit writes to its own log.",
    )
    server: Literal["single", "leased"] = Field(
        default="leased",
        description="How the server is chosen. `single` uses one fixed server without leases or failover, so transactions "
        "wait for any crashed replica that they depend on. `leased` elects the server with Multi-Paxos and uses "
        "leases to recover from crashes.",
    )
    client_log: Literal["local", "replicated"] = Field(
        default="local",
        description="Where a write-back cache stores its commit log. With `local`, only the cache has the log, and its "
        "items are unavailable while it is down. With `replicated`, the log is copied to the other replicas of "
        "the same kind (`server` or `cache` in the campaign's `replicas`), and a commit waits for a majority of that "
        "kind. `replicated` requires `cache: write-back` and `server: leased`.",
    )
    lease_seconds: Seconds = Field(
        default=1.5,
        description="The length of the server's lease, in seconds. The caches' leases end no later than the server's, so "
        "this also bounds how long a crashed cache blocks its items. Must be more than twice "
        "`heartbeat_seconds`.",
    )
    max_drift: MaxDrift = 0.1
    wait_seconds: Seconds = Field(
        default=1.0,
        description="How long a transaction may wait at the server for other caches before it fails, in seconds.",
    )
    answer_seconds: Seconds = Field(
        default=1.5,
        description="The timeout of a transaction in its cache, in seconds. After this time the transaction fails, or its "
        "outcome is reported as unknown if its commit is already in progress.",
    )
    retry_seconds: Seconds = Field(
        default=0.25, description="How long a replica waits for a response before it retransmits a message, in seconds."
    )
    snapshot_every: Count = Field(
        default=1_000,
        description="The number of Multi-Paxos slots after which a server compacts its journal into a snapshot.",
    )

    @model_validator(mode="after")
    def _check_combination(self) -> Self:
        if self.lock_order and self.concurrency != "locking":
            raise ValueError("lock_order needs locks: set `concurrency: locking`, or remove lock_order")
        if self.concurrency == "locking" and self.cache == "none":
            raise ValueError(
                "locking needs cached items to lock: set `cache: write-through`, or `concurrency: optimistic`"
            )
        if self.client_log == "replicated" and not self.writes_back:
            raise ValueError("only write-back caches have logs: set `cache: write-back`, or remove client_log")
        if self.client_log == "replicated" and not self.has_leases:
            raise ValueError(
                "a replicated log needs leases, which a single server does not grant: set `server: leased`"
            )
        if self.has_leases and self.lease_seconds <= 2 * self.heartbeat_seconds:
            raise ValueError(
                "lease_seconds must be more than twice heartbeat_seconds, or leases expire before they are renewed"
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
