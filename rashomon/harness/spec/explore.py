"""Defines `ExploreSpec`, which restricts what `rashomon explore` randomizes."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import Field, field_validator

from rashomon.common.fault_catalog import FAULTS, trigger_problem
from rashomon.harness.spec.base import ExtensibleSpec

MAX_BALLAST_MIB = 1024


class ExploreSpec(ExtensibleSpec):
    """Restricts what `rashomon explore` randomizes in the runs of a case. Other commands ignore these settings."""

    added = (
        "bursts",
        "message_types",
        "leader_events",
        "acknowledgments",
        "election_seconds",
        "partial_writes",
        "ballast_mib",
    )

    replicas: list[Annotated[int, Field(ge=1, le=25)]] = Field(
        default_factory=list,
        description="The cluster sizes to choose from, such as `[3, 5]`. By default, simulated runs have sizes up to the "
        "case's `replicas`, most often 3.",
    )
    network: bool = Field(
        default=True,
        description="Whether to randomize the delay, loss and duplication of messages, and the speed of disks and clocks. "
        "If false, the keys under `simulation` apply.",
    )
    timeouts: bool = Field(
        default=True, description="Whether to scale all timeouts of the protocol by a common random factor."
    )
    bursts: bool = Field(
        default=True,
        description="Whether some runs send a burst of operations to a leader that has just been partitioned.",
    )
    triggers: (
        dict[
            str, list[Annotated[str, Field(pattern=r"^((send|deliver|append)( \S+)?|isolate-leader)$", max_length=90)]]
        ]
        | None
    ) = Field(
        default=None,
        description="The events that may trigger each fault, such as `{kill: [send voted, append]}`. An event is `send`, "
        "`deliver` or `append`, optionally followed by a type of message or journal record. `partition: [isolate-leader]` "
        "isolates the leader repeatedly. By default, the search prefers rare events. `{}` disables triggered faults.",
    )
    partial_writes: bool = Field(
        default=True,
        description="Whether power losses at crash points can leave partly written files. If false, each file returns to its "
        "last sync.",
    )
    ballast_mib: int = Field(
        default=100,
        ge=0,
        le=MAX_BALLAST_MIB,
        description="The most filler data that a run on real replicas writes, in MiB. 0 turns it off.",
    )
    message_types: list[Annotated[str, Field(min_length=1, max_length=80)]] = Field(
        default_factory=list,
        description="Message types that trigger faults even if they are frequent. A protocol declares its own.",
    )
    leader_events: list[Annotated[str, Field(pattern=r"^(send|deliver) .{1,80}$")]] = Field(
        default_factory=list,
        description="For a program, the events that occur only on its leader, such as `[send append_entries]`. The search "
        "uses them to cut off the leader.",
    )
    acknowledgments: list[Annotated[str, Field(min_length=1, max_length=80)]] = Field(
        default_factory=list,
        description="For a program, the types of the responses that acknowledge an update, such as `[write_ok]`.",
    )
    election_seconds: float = Field(
        default=0.5,
        ge=0.01,
        le=60,
        description="For a program, roughly how long it takes to elect a leader.",
    )
    options: dict[str, Annotated[list[Any], Field(min_length=1)]] = Field(
        default_factory=dict,
        description="Options of the system to randomize, each with the list of values to choose from, such as "
        "`{replication_interval_seconds: [0.05, 0.5]}`.",
    )

    @field_validator("triggers")
    @classmethod
    def _check_faults(cls, triggers: dict[str, list[str]] | None) -> dict[str, list[str]] | None:
        for fault, events in (triggers or {}).items():
            # A spec may come from a stored run, so a user's fault is not imported here. Loading a campaign checks it.
            is_from_user = fault not in FAULTS.paths and (":" in fault or fault in FAULTS)
            if not is_from_user and (problem := trigger_problem(fault, events)):
                raise ValueError(problem)
        return triggers
