"""Defines `ScenarioSpec`, an explicit list of the operations and faults of a run."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import Field

from rashomon.harness.spec.base import ExtensibleSpec, Spec
from rashomon.harness.spec.point import PointSpec

MAX_SCENARIO_OPERATIONS = 100_000


class ScenarioOperation(ExtensibleSpec):
    """One operation of a scenario. If its client is still waiting for an earlier operation, it starts when that one ends."""

    added = ("aimed",)

    at_seconds: float = Field(ge=0, description="When the operation is invoked.")
    process: int = Field(ge=0, description="The number of the client that sends the operation.")
    replica: str = Field(description="The replica to which the operation is sent first, such as `n1`.")
    f: str = Field(
        description="The function of the state machine to call, such as `read` or `write`, or `transaction`."
    )
    key: str = Field(description="The key that the operation accesses.")
    value: Any = Field(
        default=None,
        description="The argument of the function, such as the value to write. For a transaction, this is a list of steps "
        "such as `[r, x, null]`, `[w, x, 1]` or `[append, x, 1]`.",
    )
    outcome: Literal["ok", "fail", "info"] | None = Field(
        default=None,
        description="The expected outcome: `ok`, `fail`, or `info` (unknown). If the outcome differs, the `scenario` "
        "checker reports `unknown` rather than a violation, because real replicas may be slow.",
    )
    results: list[Any] | None = Field(
        default=None,
        description="The acceptable results of the operation. Requires `outcome: ok`.",
    )
    aimed: bool = Field(
        default=False,
        description="Whether the operation is sent only once, and its client then returns to its former replica.",
    )


class ScenarioFault(Spec):
    """One fault of a scenario, with fixed times for its injection and healing."""

    fault: str = Field(description="The name of the fault. `rashomon list faults` shows all names.")
    options: dict[str, Any] = Field(default_factory=dict, description="The options of the fault, such as `target`.")
    at_seconds: float = Field(ge=0, description="When the fault is injected.")
    until_seconds: float = Field(
        ge=0,
        description="When the fault is healed. It must be within the case's `duration_seconds`.",
    )
    seed: int = Field(
        default=0, description="The seed for the fault's random choices, such as the replica that it hits."
    )


class ScenarioStep(Spec):
    """One entry in the order of events that is enforced when a scenario runs on real replicas."""

    event: Literal["invoke", "complete", "inject", "heal", "lead"] = Field(
        description="The kind of event: an operation starts (`invoke`) or ends (`complete`), a fault is injected (`inject`) or "
        "healed (`heal`), or a replica becomes the leader (`lead`)."
    )
    number: int = Field(
        default=0,
        description="The number of the event's operation or fault. Each kind is numbered from 1 in order of `at_seconds`.",
    )
    replica: str = Field(default="", description="For a `lead` event, the replica that becomes the leader.")
    at_seconds: float = Field(description="The planned time of the event.")


class ScenarioSpec(ExtensibleSpec):
    """An explicit list of all operations and faults of a run, used instead of randomly generated ones.

    You can write a scenario by hand, and `rashomon shrink` produces one as its result.
    """

    added = ("point", "binds_operations", "backs_off_like_workload", "workload_resumes_at")

    name: str = Field(
        default="scenario",
        max_length=80,
        description="A part of the case name, of at most 80 characters.",
    )
    operations: list[ScenarioOperation] = Field(
        default_factory=list,
        max_length=MAX_SCENARIO_OPERATIONS,
        description="The operations that the clients send. A scenario in a campaign has no final reads.",
    )
    faults: list[ScenarioFault] = Field(default_factory=list, max_length=10_000, description="The faults to inject.")
    messages: dict[str, Annotated[str, Field(pattern=r"^(lost|on time|(late|duplicated)( \d{1,6}(\.\d+)?)?)$")]] = (
        Field(
            default_factory=dict,
            description="What happens to individual messages on a simulated cluster. A key names a message by link, type and "
            "position: `n1->n2 accept 3` is the third `accept` from n1 to n2, and `n1->n2 accept @1.25` is the first one sent "
            "at or after 1.25 s. The value is `lost`, `on time`, `late` or `duplicated`. The last two accept a delay in "
            "milliseconds, as in `late 400`.",
        )
    )
    order: list[ScenarioStep] = Field(
        default_factory=list,
        description="The order in which events must occur on a real cluster. If empty, each operation and fault simply starts "
        "at its scheduled time.",
    )
    point: PointSpec | None = Field(
        default=None,
        description="What the scenario demonstrates. The point never changes the verdict.",
    )
    backs_off_like_workload: bool = Field(
        default=False,
        description="Whether the clients wait after a failed transaction exactly as the workload's clients do. `rashomon "
        "shrink` sets this, so that the scenario repeats the original run.",
    )
    binds_operations: bool = Field(
        default=False,
        description="Whether the workload adapts each operation to its client's earlier results, as `kafka` does with the "
        "offsets of a poll. `rashomon shrink` sets this, so that a smaller run has no request that a client could not send.",
    )
    workload_resumes_at: int | None = Field(
        default=None,
        ge=0,
        description="If set, the run tests recovery: after all faults are healed, clients send the workload's operations "
        "from this sequence number on, until one succeeds. `rashomon shrink` sets this for a program that stalled.",
    )

    def operations_by_time(self) -> list[ScenarioOperation]:
        """Return the operations sorted by start time. `ScenarioStep.number` is a position in this list, counted from 1."""
        return sorted(self.operations, key=lambda operation: operation.at_seconds)
