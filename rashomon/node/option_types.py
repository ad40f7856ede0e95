"""The types of options that several protocols or workloads have. Their upper bounds only reject absurd values."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

Seconds = Annotated[float, Field(gt=0, le=86_400)]
Count = Annotated[int, Field(ge=1, le=1_000_000_000)]
Share = Annotated[float, Field(ge=0, le=1)]
Weight = Annotated[float, Field(ge=0, le=1e6)]
PositiveWeight = Annotated[float, Field(gt=0, le=1e6)]

CompactionInterval = Annotated[
    Count,
    Field(description="The number of journal records after which a replica compacts its journal into a snapshot."),
]
MaxDrift = Annotated[
    float,
    Field(
        ge=0,
        lt=1,
        description="The maximum clock drift that leases tolerate, as a fraction: 0.1 allows each clock to run 10% fast or "
        "slow. More drift, or a clock jump, can cause stale reads.",
    ),
]
OperationsPerKey = Annotated[
    Count, Field(description="The number of operations after which a client moves on to a new key.")
]
