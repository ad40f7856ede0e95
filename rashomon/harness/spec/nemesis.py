"""Defines `NemesisSpec`, the faults of a run and their schedules."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import Field

from rashomon.harness.spec.base import Named, Spec
from rashomon.harness.spec.trigger import Trigger

FIRST_FAULT_SECONDS = 2.0


class FaultChoice(Spec):
    """A fault, with its options and duration, that a `FaultStream` can inject."""

    fault: str = Field(description="The name of the fault. `rashomon list faults` shows all names.")
    options: dict[str, Any] = Field(default_factory=dict, description="The options of the fault, such as `target`.")
    stated: list[str] = Field(
        default_factory=list,
        description="The names of the options that the campaign sets explicitly. Exploring and shrinking never change them.",
    )
    for_seconds: float = Field(
        default=3.0,
        gt=0,
        description="The time from injection to healing. Next to a `mix`, it is the default for all faults of the mix.",
    )
    weight: float = Field(
        default=1.0,
        gt=0,
        le=1e6,
        description="How often this fault is chosen from a `mix`, relative to the other faults.",
    )

    @property
    def named(self) -> Named:
        return Named(name=self.fault, options=self.options, stated=self.stated)


class FaultStream(Spec):
    """A schedule that injects faults repeatedly, choosing each fault at random from `choices`.

    The injection times are periodic (`every_seconds`), fixed (`at_seconds`), or determined by events on the replicas
    (`trigger`). Faults may overlap in time.
    """

    choices: list[FaultChoice] = Field(
        min_length=1,
        description="The faults from which each injection is chosen at random, by weight. A campaign lists them under `mix`.",
    )
    every_seconds: float | None = Field(
        default=6.0,
        ge=0.05,
        description="The interval between injections, in seconds. Each interval varies at random by up to 20%. Cannot be "
        "combined with `at_seconds`, or with a `trigger` that watches a log or file.",
    )
    first_seconds: float = Field(
        default=FIRST_FAULT_SECONDS,
        ge=0,
        description="The time of the first injection. By default, the faults of a list such as `everything: [partition, "
        "kill]` are staggered over their interval, and wait up to 4 s more for 100 successful operations. "
        "With a `trigger` that watches a log or file, events before this time "
        "are ignored, and the default is 0.",
    )
    at_seconds: list[Annotated[float, Field(ge=0)]] | None = Field(
        default=None,
        description="A list of fixed injection times. Replaces `every_seconds`.",
    )
    trigger: Trigger | None = Field(
        default=None,
        description="Inject the fault after an event on a replica, such as `{log: snapshot written}`, instead of on a timer. "
        "Events are ignored while the previously triggered fault is still active.",
    )


class NemesisSpec(Spec):
    """The nemesis of a run: the faults that it injects, and their schedules."""

    name: str = Field(default="none", description="The name of this set of faults in case names and tables.")
    streams: list[FaultStream] = Field(
        default_factory=list, description="The fault schedules. They run concurrently and independently of each other."
    )
    allowed: list[str] = Field(
        default_factory=list,
        description="For a run that `rashomon explore` generated, the names of all faults in the original case. Shrinking "
        "never introduces other faults, because the protocol may not promise to tolerate them. If empty, only the run's own "
        "faults are allowed.",
    )

    @property
    def choices(self) -> list[FaultChoice]:
        """The faults of all streams."""
        return [choice for stream in self.streams for choice in stream.choices]

    @property
    def point_streams(self) -> list[FaultStream]:
        """The streams that are triggered at crash points. A valid run has at most one."""
        return [stream for stream in self.streams if stream.trigger is not None and stream.trigger.call]
