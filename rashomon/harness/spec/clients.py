"""Defines `ClientsSpec`, the campaign key `clients`."""

from __future__ import annotations

import re
from typing import Annotated

from pydantic import Field, field_validator

from rashomon.common.yaml_document import problem_error
from rashomon.harness.spec.base import ExtensibleSpec
from rashomon.node.registry import unknown_name


class ClientsSpec(ExtensibleSpec):
    """The number of clients, and how they send operations."""

    added = ("bursts_at", "idle", "resend", "spread", "dedicated_readers", "after_first_fault")

    concurrency: int = Field(
        default=10,
        ge=1,
        le=200,
        description="The number of concurrent clients. Each client has one pending operation at a time. The default is "
        "raised if a replica would otherwise lack a writer or a reader.",
    )
    rate_per_second: float = Field(
        default=0.0,
        ge=0,
        description="The rate limit for all clients together, in operations per second. 0 means no limit.",
    )
    mode: str = Field(
        default="leader",
        description="Where clients send their requests. `leader`: clients follow the leader, and fail over to another replica "
        "after a failure. `pinned`: each client always uses the same replica. A replica name such as `n2`: all clients use "
        "that replica. The default is `leader` for built-in protocols. For an external system it is `pinned`, unless the "
        "workload has transactions and the system description has a `leader_role`.",
    )
    timeout_seconds: float = Field(
        default=2.0,
        gt=0,
        description="The request timeout, in seconds. The outcome of an attempt that times out is unknown.",
    )
    attempts: int = Field(
        default=3,
        ge=1,
        description="The maximum number of times that an operation is sent, including retries. After an attempt with an "
        "unknown outcome, the operation is retried only with `resend`, or if a built-in protocol deduplicates requests. It is "
        "then never recorded as `fail`.",
    )
    resend: bool = Field(
        default=False,
        description="Whether a client sends an operation with an unknown outcome again, with the same request ID. A change "
        "goes to the next replica. All attempts are one operation in the history, so the system must detect the repetition. "
        "HTTP requests get the ID as `{request_id}`, and a client class as `self.request_id`.",
    )
    bursts_at: tuple[Annotated[float, Field(ge=0)], ...] = Field(
        default=(),
        description="The times of request bursts, in seconds, such as `[3, 9]`. At each time, two thirds of the clients "
        "send three seconds' worth of operations within half a second. Requires `rate_per_second`.",
    )
    spread: float = Field(
        default=1.0,
        gt=0,
        le=1,
        description="How evenly the clients' operations are spread over time. With 0.05, all clients send within the first 5% "
        "of each interval, so that their operations overlap even at a low rate. Requires `rate_per_second`.",
    )
    idle: bool = Field(
        default=False,
        description="Whether the clients send no operations before the final reads, to show what the replicas do on their "
        "own. Such a run finds little more than crashes.",
    )
    dedicated_readers: bool = Field(
        default=False,
        description="Whether one client for each replica only reads, always the key that was last changed through another "
        "replica. This finds stale reads while the writers are blocked. It needs two clients per replica, a workload with "
        "final reads, and checkers that reject stale reads.",
    )
    after_first_fault: bool = Field(
        default=False,
        description="Whether the clients start only when the first scheduled fault is healed, so that it meets an empty store.",
    )

    @field_validator("mode")
    @classmethod
    def _check_mode(cls, mode: str) -> str:
        if mode not in ("leader", "pinned") and not re.fullmatch(r"n(0|[1-9]\d?)", mode):
            sentence = unknown_name("mode of clients:", mode, ["leader", "pinned", "n1"])
            raise problem_error(sentence)
        return mode

    @property
    def replica(self) -> str | None:
        """The replica that all clients use, if the campaign names one."""
        return None if self.mode in ("leader", "pinned") else self.mode

    @property
    def min_replicas(self) -> int:
        """The smallest cluster size that includes the replica named in `mode`. It is 1 if `mode` names no replica."""
        return 1 if self.replica is None else max(1, int(self.replica[1:]))

    def readers(self, replicas: int) -> range:
        """Return the numbers of the dedicated readers. They are consecutive, so they start at different replicas."""
        count = min(replicas, self.concurrency - replicas) if self.dedicated_readers and replicas > 1 else 0
        return range(self.concurrency - count, self.concurrency)

    def reach_all_replicas(self, replicas: int) -> bool:
        """Return whether the clients eventually try every replica of a cluster of this size while operations keep failing."""
        return self.mode == "leader" or (self.mode == "pinned" and self.concurrency >= replicas)
