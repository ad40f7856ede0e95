"""Defines `RequireSpec`, the limits on availability and latency that a campaign sets under `require`."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any, Literal

from pydantic import (
    BaseModel,
    ConfigDict,
    Field,
    SerializerFunctionWrapHandler,
    ValidationInfo,
    field_validator,
    model_serializer,
    model_validator,
)

from rashomon.common.yaml_document import validation_error

Scope = Literal["all", "reads", "writes"]
"""The operations to which a limit applies."""

_MAX_LIMIT = 10**9
_NUMBER_WITH_UNIT = re.compile(r"([+-]?(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d{1,3})?) ?([a-z]*|%)")
_SECONDS_BY_UNIT = {
    unit: Decimal(seconds)
    for seconds, units in {"0.001": "ms", "1": "s sec secs second seconds", "60": "min minute minutes"}.items()
    for unit in units.split()
}
_MILLISECONDS_BY_UNIT = {unit: seconds * 1000 for unit, seconds in _SECONDS_BY_UNIT.items()}
_FACTORS_BY_KEY: Mapping[str, Mapping[str, Decimal]] = {
    "failover_seconds": _SECONDS_BY_UNIT,
    "outage_seconds": _SECONDS_BY_UNIT,
    "p95_ms": _MILLISECONDS_BY_UNIT,
    "success_rate": {"%": Decimal("0.01")},
    "msgs_per_op": {},
    "stable_latency_median_ms": _MILLISECONDS_BY_UNIT,
    "stable_latency_max_ms": _MILLISECONDS_BY_UNIT,
}
"""For each numeric limit, the units that may follow the number, and the factors that convert them to the key's unit."""
_EXPECTED_BY_KEY = {
    "failover_seconds": "a number of seconds above 0, as in `failover_seconds: 3`",
    "outage_seconds": "a number of seconds above 0, as in `outage_seconds: 5`",
    "p95_ms": "a number of milliseconds above 0, as in `p95_ms: 200`",
    "success_rate": "a fraction above 0 and at most 1, as in `success_rate: 0.9`, or a percentage, as in `90%`",
    "msgs_per_op": "a number of messages above 0, as in `msgs_per_op: 30`",
    "stable_latency_median_ms": "a number of milliseconds above 0, as in `stable_latency_median_ms: 400`",
    "stable_latency_max_ms": "a number of milliseconds above 0, as in `stable_latency_max_ms: 600`",
}


class OperationLimits(BaseModel):
    """Limits that apply to all operations, or to reads or writes alone."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    failover_seconds: float | None = Field(
        default=None,
        description="The longest allowed failover time, in seconds: the time from a fault taking effect to the return of the "
        "first successful write that was called after that. Under `reads`, the first successful read ends the failover.",
    )
    outage_seconds: float | None = Field(
        default=None,
        description="The longest time that clients may wait without any operation succeeding, in seconds.",
    )
    p95_ms: float | None = Field(
        default=None,
        description="The highest allowed 95th percentile of the latency, in milliseconds. It covers the operations that "
        "succeeded or timed out, including their retries.",
    )
    success_rate: float | None = Field(
        default=None,
        description="The lowest allowed fraction of operations that succeed, such as `0.9` or `90%`. A `cas` that does not "
        "match counts as a success. An aborted transaction does not.",
    )

    @model_validator(mode="before")
    @classmethod
    def _check_form(cls, given: Any) -> Any:
        if isinstance(given, cls):
            return given
        if not isinstance(given, dict):
            raise validation_error("limits are a mapping of names to numbers, as in `{failover_seconds: 3}`")
        for key in given:
            name, *rest = re.split("[:= ]+", str(key), maxsplit=1)
            if rest and name in cls.model_fields:
                raise validation_error(f"{key!r} needs a colon and a space: write `{name}: {rest[0]}`", key)
            if key in RequireSpec.model_fields and key not in cls.model_fields:
                raise validation_error(f"`{key}` belongs directly under `require`", key)
        return given

    @field_validator(*_FACTORS_BY_KEY, mode="before", check_fields=False)  # some are fields of `RequireSpec` only
    @classmethod
    def _parse_limit(cls, given: Any, info: ValidationInfo) -> float:
        key = str(info.field_name)
        if given is None or given == "":
            raise validation_error(f"`{key}` has no number: give {_EXPECTED_BY_KEY[key]}")
        number = _parse_number(str(given), _FACTORS_BY_KEY[key])
        if number is None or not 0 < number <= (1 if key == "success_rate" else _MAX_LIMIT):
            shown = str(given).lower() if isinstance(given, bool) else f"{given!r:.60}"
            raise validation_error(f"`{key}` cannot be {shown}: give {_EXPECTED_BY_KEY[key]}")
        return number

    @model_serializer(mode="wrap")
    def _omit_unset_limits(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        return {key: value for key, value in serialize(self).items() if value}


class RequireSpec(OperationLimits):
    """The limits that a run must meet. An instance is false if it sets no limit."""

    all_replicas_recover: bool = Field(
        default=False,
        strict=True,
        description="Whether every replica must respond normally again within `recovery_seconds` after all faults are healed.",
    )
    reads: OperationLimits = Field(
        default=OperationLimits(),
        description="Limits for reads alone, such as `{p95_ms: 20}`.",
    )
    writes: OperationLimits = Field(
        default=OperationLimits(),
        description="Limits for writes alone, such as `{outage_seconds: 5}`.",
    )
    msgs_per_op: float | None = Field(
        default=None,
        description="For the system `maelstrom`, the highest allowed number of messages per operation. It counts the messages "
        "between nodes, and between nodes and services, including lost messages. Reads count as operations.",
    )
    stable_latency_median_ms: float | None = Field(
        default=None,
        description="For the workloads `broadcast` and `g-set`, the highest allowed median of the stable latency, in "
        "milliseconds. That is the time from when an element was first acknowledged or read until the last read that lacks it.",
    )
    stable_latency_max_ms: float | None = Field(
        default=None,
        description="For the workloads `broadcast` and `g-set`, the highest allowed stable latency of any element, in "
        "milliseconds.",
    )

    def __bool__(self) -> bool:
        return self.all_replicas_recover or any(self.numeric_limits())

    def numeric_limits(self) -> Iterator[tuple[str, Scope, float]]:
        """Yield the key, scope and value of each numeric limit that is set."""
        scopes: dict[Scope, OperationLimits] = {"all": self, "reads": self.reads, "writes": self.writes}
        for key in _FACTORS_BY_KEY:
            for scope, limits in scopes.items():
                if (limit := getattr(limits, key, None)) is not None:
                    yield key, scope, limit

    @property
    def longest_wait_seconds(self) -> float:
        """The highest limit on a failover or an outage, or 0 if there is no such limit."""
        limits = (limit for key, _, limit in self.numeric_limits() if _FACTORS_BY_KEY[key] is _SECONDS_BY_UNIT)
        return max(limits, default=0.0)


def _parse_number(text: str, factors: Mapping[str, Decimal]) -> float | None:
    """Parse a number with an optional unit, such as `3`, `500ms` or `90 %`. Return None for any other text."""
    match = _NUMBER_WITH_UNIT.fullmatch(" ".join(text.lower().split()))
    if match is None or (match[2] and match[2] not in factors):
        return None
    return float(Decimal(match[1]) * factors.get(match[2], 1))
