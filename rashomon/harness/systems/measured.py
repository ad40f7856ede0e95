"""The schema of the key `measured` in a system description. `runs/measurement.py` measures these values.

To time a failover, Rashomon pauses the leader, or each replica in turn, for 45 seconds or more. If the description has
`promote`, or the replicas exchange no heartbeats, it assumes after a few seconds that no failover comes. A search makes a
fault of the leader last twice as long as the failover, and waits three times as long as a restart and a failover for the
recovery.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, NamedTuple, Protocol, runtime_checkable

from pydantic import Field, model_validator

from rashomon.common.yaml_document import validation_error
from rashomon.harness.systems.description_part import DescriptionPart

FAILOVER_LIMIT_SECONDS = 45.0
"""How long a failover is awaited if it seems possible. Common timeouts are up to 30 s."""

_Seconds = Annotated[float, Field(ge=0, le=3600)]


class MeasuredRow(NamedTuple):
    title: str
    text: str
    key: str
    """The key of `measured` that changes the row."""
    is_assumed: bool = False


class Measured(DescriptionPart):
    """The times from which a search derives its waits. A system without a leader has neither of the keys for a failover."""

    start_seconds: _Seconds = Field(description="The time from the start of a new cluster to its first write.")
    restart_seconds: _Seconds | None = Field(
        default=None, description="The time from starting stopped replicas until the cluster serves as before."
    )
    failover_seconds: _Seconds | None = Field(
        default=None, description="The time from a pause of the leader to the first write that another replica takes."
    )
    no_failover_within_seconds: _Seconds | None = Field(
        default=None, description="How long no other replica took a write. Use this key instead of `failover_seconds`."
    )
    copies: int | None = Field(
        default=None,
        ge=0,
        description="The number of replicas that return a new write, if not all do. A run's start waits only for as many.",
    )

    @model_validator(mode="after")
    def _has_one_result_of_failover(self) -> Measured:
        if None not in (self.failover_seconds, self.no_failover_within_seconds):
            raise validation_error("this contradicts `failover_seconds`: remove one", "no_failover_within_seconds")
        return self

    @property
    def as_keys(self) -> dict[str, float]:
        return self.model_dump(exclude_none=True)

    def rows(self) -> Iterator[MeasuredRow]:
        yield MeasuredRow("start", f"{self.start_seconds:g} s", "start_seconds")
        if self.restart_seconds is not None:
            yield MeasuredRow("restart", f"{self.restart_seconds:g} s", "restart_seconds")
        if self.failover_seconds is not None:
            yield MeasuredRow("failover", f"{self.failover_seconds:g} s", "failover_seconds")
        elif (seconds := self.no_failover_within_seconds) is not None:
            is_assumed = seconds < FAILOVER_LIMIT_SECONDS
            yield MeasuredRow("failover", f"none within {seconds:g} s", "failover_seconds", is_assumed)


@runtime_checkable
class Measurable(Protocol):
    """A system whose times can be measured with the methods of its client."""

    @property
    def measured(self) -> Measured | None: ...

    @property
    def methods(self) -> frozenset[str] | None: ...


def stored_times(system: object) -> Measured | None:
    return system.measured if isinstance(system, Measurable) else None
