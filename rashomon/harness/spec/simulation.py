"""Defines `SimulationSpec`, the network, disks and clocks of a simulated cluster."""

from __future__ import annotations

from typing import Any, Literal

from pydantic import Field, field_validator

from rashomon.harness.spec.base import ExtensibleSpec

TRANSATLANTIC_DELAY_MS = 40.0  # the one-way delay across the Atlantic


class SimulationSpec(ExtensibleSpec):
    """The behavior of a simulated cluster's network, disks and clocks while no fault is active.

    The defaults describe a fast and reliable local network.
    """

    added = ("minority", "old_answers", "last_requests", "places", "between_places_ms", "rare_late", "cpus")

    delay_ms: float = Field(
        default=0.2, ge=0, le=60_000, description="The minimum one-way latency of a message, in milliseconds."
    )
    jitter_ms: float = Field(
        default=0.3,
        ge=0,
        le=60_000,
        description="A random delay that is added to each message, in milliseconds.",
    )
    distribution: Literal["uniform", "exponential"] = Field(
        default="exponential",
        description="The distribution of the jitter: `exponential` with `jitter_ms` as its mean, or `uniform` with `jitter_ms` "
        "as its maximum.",
    )
    overtaking: float = Field(
        default=0.0,
        ge=0,
        le=1,
        description="The fraction of messages that may be reordered, by overtaking earlier messages on the same link.",
    )
    lost: float = Field(default=0.0, ge=0, lt=1, description="The fraction of messages that are lost.")
    duplicated: float = Field(default=0.0, ge=0, le=1, description="The fraction of messages that are delivered twice.")
    late: float = Field(
        default=0.0, ge=0, le=1, description="The fraction of messages that get an extra delay of up to `late_ms`."
    )
    late_ms: int = Field(
        default=300,
        ge=1,
        le=60_000,
        description="The maximum extra delay of a `late` message, and of the second copy of a `duplicated` message, in "
        "milliseconds.",
    )
    rare_late: float = Field(
        default=0.0,
        ge=0,
        le=1,
        description="The probability that a message between replicas is up to `late_ms` late, if its link has recently "
        "carried no similar message. It does not apply to the servers of a description.",
    )
    old_copies: float = Field(
        default=0.0,
        ge=0,
        le=1,
        description="The fraction of messages between replicas that may be delivered again, arbitrarily late. The stale "
        "copy arrives just after its receiver has restarted, has compacted its journal, or was sent a rare type of message, "
        "such as a vote request.",
    )
    uneven_ms: float = Field(
        default=0.0,
        ge=0,
        le=60_000,
        description="The maximum extra delay for one type of message on one link, in milliseconds. The delay is chosen at "
        "random for each type and link, so that messages of other types overtake the slow type.",
    )
    sync_ms: float = Field(
        default=1.0,
        ge=0,
        le=60_000,
        description="The average time to sync (fsync) a replica's journal to disk, in milliseconds. Each sync varies by up "
        "to 50%.",
    )
    clock_offset_seconds: float = Field(
        default=0.0,
        ge=0,
        description="The maximum clock skew, in seconds. Each replica's clock is ahead by a random amount up to this value.",
    )
    clock_drift: float = Field(
        default=0.0,
        ge=0,
        lt=1,
        description="The clock drift as a fraction: with 0.01, a clock can run 1% too fast or too slow. Each replica's "
        "rate is chosen at random.",
    )
    liveness_seconds: float = Field(
        default=60.0,
        ge=0,
        description="The time limit of the liveness check, in seconds. After all faults are healed, only a majority of the "
        "replicas is left working, and an operation must succeed within this time. 0 disables the check. In a scenario the "
        "default is 0.",
    )
    minority: Literal["killed", "isolated", "deaf", "mute"] = Field(
        default="killed",
        description="What happens to the replicas outside the majority during the liveness check. They are `killed`, "
        "`isolated`, unable to receive messages (`deaf`), or unable to send messages (`mute`).",
    )
    old_answers: bool = Field(
        default=False,
        description="Whether to replay stale replies. When a replica reuses an ID in a request, the reply to the "
        "earlier request with that ID is delivered again.",
    )
    last_requests: bool = Field(
        default=False,
        description="Whether to test retransmission at the end of the run. A single client sends an update to each replica "
        "while messages are being lost, and each replica must respond within `liveness_seconds`. Steady traffic would hide "
        "a protocol that never resends messages.",
    )
    places: dict[str, list[str]] = Field(
        default_factory=dict,
        description="The replicas at each site (region or data center) of a wide-area network, such as `{paris: [n1, n2], "
        "boston: [n3]}`. Every replica must be at exactly one site. A client is at the same site as the replica that it uses.",
    )
    between_places_ms: float | dict[str, float] = Field(
        default=TRANSATLANTIC_DELAY_MS,
        description="The additional one-way latency between two sites of `places`, in milliseconds. Give one number, or a "
        "number for each pair of sites, such as `{paris-boston: 40}`.",
    )
    cpus: int = Field(
        default=2,
        ge=1,
        le=64,
        description="The number of CPUs that the servers of a system description see. With 1, runtimes start fewer "
        "threads, so a run is faster but has fewer interleavings. Unless it is set, `rashomon explore` mostly uses 1.",
    )

    @field_validator("between_places_ms", mode="before")
    @classmethod
    def _check_distances(cls, between: Any) -> Any:
        # Without this validator, pydantic would report a bad value twice, once for each type of the union.
        for pair, ms in between.items() if isinstance(between, dict) else [("", between)]:
            if not isinstance(pair, str) or type(ms) not in (int, float) or not 0 <= ms <= 60_000:
                raise ValueError(
                    "give a latency from 0 to 60000 ms, as one number or for each pair of places, as in {paris-boston: 40}"
                )
        return between

    @property
    def is_unreliable(self) -> bool:
        """Whether the network loses, duplicates, delays or reorders messages even without a fault."""
        return bool(self.lost or self.duplicated or self.late or self.overtaking)

    @property
    def mean_latency_ms(self) -> float:
        """The average one-way latency of a message within one site."""
        return self.delay_ms + self.jitter_ms / (2 if self.distribution == "uniform" else 1)

    def distance_ms(self, source: str, target: str) -> float:
        """Return the extra delay, in addition to `delay_ms`, of a message between two replicas at different sites."""
        here, there = (
            next((place for place, replicas in self.places.items() if end in replicas), None)
            for end in (source, target)
        )
        if here is None or there is None or here == there:
            return 0.0
        between = self.between_places_ms
        if isinstance(between, dict):
            return between.get(f"{here}-{there}", between.get(f"{there}-{here}", TRANSATLANTIC_DELAY_MS))
        return between
