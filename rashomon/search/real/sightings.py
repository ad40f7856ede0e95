"""A sighting is one kind of damage in one run. Its key has the facts that decide to which finding it belongs."""

from __future__ import annotations

from dataclasses import dataclass

from pydantic import BaseModel, Field

from rashomon.checking.checkers.guarantees import LOSSES, REPLICAS_RECOVER, severity_rank
from rashomon.harness.diagnosis.symptoms import effects_of, kind_of
from rashomon.harness.run_result import Damage
from rashomon.search.real.choice import RunChoice


@dataclass(frozen=True, order=True)
class SightingKey:
    """Confirmed sightings with equal keys belong to one finding."""

    subject: int
    guarantee: str
    kind: str
    """See `kind_of`. In a run with steps, it is the anomaly."""
    workload: str
    cause: str = ""
    effects: tuple[str, ...] = ()
    """See `effects_of`. In a run with steps, these are the names of all its faults."""
    has_steps: bool = False
    has_points: bool = False
    loses_power: bool = False
    """Whether the crashes at the points are power losses."""
    is_alone: bool = False
    """Whether the points are those of a single replica."""


class DamageSighting(BaseModel):
    """Damage that a run has shown, with everything that is needed to make this run the example of a finding."""

    key: SightingKey
    damage: Damage
    run: int
    """The index of the run. It is negative if `is_settled`."""
    choice: RunChoice
    folder: str = ""
    sentence: str = ""
    operations: int = Field(default=0, ge=0, le=10**9)
    search_runs: int = 1
    """What the run adds to `RealFinding.runs`. A repetition adds nothing."""
    was_awaited: bool = True

    @property
    def is_settled(self) -> bool:
        """Whether it stands for a finding whose runs were not stored. All sightings of that finding have the same `run`."""
        return self.run < 0


def key_of(subject: int, choice: RunChoice, damage: Damage) -> SightingKey:
    workload = choice.workload
    if choice.has_steps:
        names = {fault for fault, _ in choice.named_faults}
        effects = tuple(sorted(names | {"power"} if choice.loses_power else names))
        return SightingKey(subject, damage.guarantee, damage.anomaly, workload, effects=effects, has_steps=True)
    has_points = bool(choice.points)
    return SightingKey(
        subject,
        damage.guarantee,
        kind_of(damage),
        workload,
        damage.cause,
        tuple(sorted(effects_of(damage))),
        has_points=has_points,
        loses_power=has_points and choice.loses_power,
        is_alone=has_points and choice.replicas == 1,
    )


def may_be_load(damage: Damage) -> bool:
    """Return whether the damage cannot be told from that of an overloaded machine."""
    return damage.guarantee == REPLICAS_RECOVER and not damage.cause


def rank_of(damage: Damage) -> tuple[int, bool]:
    """Return a sort key that puts the worst damage first."""
    return severity_rank(damage.guarantee), damage.anomaly not in LOSSES
