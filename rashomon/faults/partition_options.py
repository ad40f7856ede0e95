"""The options of the fault `partition`."""

from __future__ import annotations

from typing import Annotated, Any, Literal, Self

from pydantic import Field, model_validator

from rashomon.faults.fault import FaultOptions
from rashomon.faults.link_ends import LinkEnds
from rashomon.faults.targets import TARGET_DESCRIPTION

Shape = Literal[
    "halves", "random-halves", "minority-third", "isolate", "bridge", "ring", "one-way", "partial", "clients", "sides"
]


class _ShapeOptions(FaultOptions):
    shape: Shape = Field(
        default="random-halves",
        description="the shape of the network partition: `halves` or `random-halves` (two sides whose sizes differ by at "
        "most one), `minority-third` (less than a third is cut off), `isolate` (the target is cut off), `bridge` (two "
        "halves joined by one replica), `ring` (overlapping majorities), `one-way` (asymmetric), `partial` (random links "
        "around the target), `clients` (clients cannot reach the target), or `sides` (see that option). If it is left out, "
        "`target` implies `isolate`, and `direction` implies `one-way`",
    )
    sides: list[Annotated[list[str], Field(min_length=1)]] = Field(
        default=[],
        description="the sides of the partition, such as `[[leader, n2]]`; each is a list of targets, and everything else "
        "forms the last side",
    )
    target: str = Field(
        default="one", description=f"for the shapes `isolate`, `one-way`, `partial` and `clients`, {TARGET_DESCRIPTION}"
    )
    direction: Literal["outgoing", "incoming"] = Field(
        default="outgoing",
        description="for the shape `one-way`, whether the target's `outgoing` or `incoming` links are cut",
    )
    block: Literal["drop", "refuse"] = Field(
        default="drop",
        description="how links are cut: `drop` silently discards data, so senders time out; `refuse` makes "
        "connections fail immediately",
    )
    clients: bool = Field(
        default=False,
        description="for the shapes `halves`, `random-halves`, `minority-third` and `isolate`, whether clients are also "
        "cut off from the smaller side (the first half if they are equal) or from the isolated replicas; with `sides`, "
        "whether they reach only the last side",
    )


class PartitionOptions(LinkEnds, _ShapeOptions):
    """The options that select the cut links: a shape, named sides, or the two ends of the links."""

    omitted_if_empty = (*LinkEnds.omitted_if_empty, "sides")

    @model_validator(mode="before")
    @classmethod
    def _sides_are_lists(cls, options: Any) -> Any:
        sides = options.get("sides", []) if isinstance(options, dict) else []
        if not isinstance(sides, list) or not all(isinstance(side, list) for side in sides):
            raise ValueError("`sides` is a list of lists, as in `sides: [[leader, n2]]`")
        return options

    @model_validator(mode="after")
    def _sides_stand_alone(self) -> Self:
        if self.shape == "sides" and not self.sides:
            raise ValueError("the shape `sides` needs the option `sides`, as in `sides: [[leader, n2]]`")
        if self.sides and (self.shape != "sides" or self.has_ends):
            raise ValueError("`sides` selects the links by itself: remove `shape`, `from` and `to`")
        return self
