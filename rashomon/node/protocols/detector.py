"""A heartbeat failure detector. It can wrongly suspect a live replica, and each protocol documents the consequences."""

from __future__ import annotations

from typing import Self

from pydantic import Field, model_validator

from rashomon.node.option_types import Seconds
from rashomon.node.protocol import Io, ProtocolOptions


class DetectorOptions(ProtocolOptions):
    """The options shared by all protocols that use the heartbeat failure detector."""

    heartbeat_seconds: Seconds = Field(
        default=0.15, description="The interval at which a replica sends heartbeats to the other replicas, in seconds."
    )
    failure_timeout_seconds: Seconds = Field(
        default=0.75,
        description="The failure detector's timeout, in seconds. A replica that has been silent for this long is suspected "
        "to have crashed. Must be larger than `heartbeat_seconds`.",
    )

    @model_validator(mode="after")
    def _check_failure_timeout(self) -> Self:
        if self.failure_timeout_seconds <= self.heartbeat_seconds:
            raise ValueError(
                "failure_timeout_seconds must be larger than heartbeat_seconds, or healthy replicas suspect each other"
            )
        return self


class Detector:
    """A failure detector that considers a peer alive if a message from it arrived in the last `failure_timeout_seconds`."""

    def __init__(self, io: Io, options: DetectorOptions) -> None:
        self.io = io
        self.tick_seconds = options.heartbeat_seconds
        self.failure_timeout_seconds = options.failure_timeout_seconds
        self._heard_at: dict[str, float] = {}
        self._ticked_at = io.now()

    def hear(self, peer: str) -> None:
        """Record that a message from this peer has arrived."""
        self._heard_at[peer] = self.io.now()

    def is_alive(self, peer: str) -> bool:
        return peer in self._heard_at and self.io.now() - self._heard_at[peer] <= self.failure_timeout_seconds

    def alive(self) -> list[str]:
        """Return the peers that are considered alive, sorted by replica number."""
        heard_at = self._heard_at
        now = self.io.now()
        limit = self.failure_timeout_seconds
        return [peer for peer in self.io.peers if peer in heard_at and now - heard_at[peer] <= limit]

    def tick(self) -> float:
        """Detect whether this replica itself was paused. Must be called every `heartbeat_seconds`.

        Returns the length of the pause in seconds, or 0 if there was none. A paused replica receives no messages even
        though its peers may be alive. The detector therefore does not count the pause toward their timeouts, and the
        protocol should not either.
        """
        now = self.io.now()
        pause = now - self._ticked_at - self.tick_seconds
        self._ticked_at = now
        if pause <= self.failure_timeout_seconds / 2:
            return 0.0
        for peer in self._heard_at:
            self._heard_at[peer] += pause
        return pause
