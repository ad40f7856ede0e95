"""Defines `FailoverPlan`, which orders the operations and faults of a program's run by its elections instead of by time.

`rashomon.simulation.generate.failover_plans` generates plans, and `rashomon.simulation.simulator.programs.planned_run`
executes them. A plan appears in the `run.yaml` of an explored run, but not in campaigns.
"""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import Field

from rashomon.harness.spec.base import Spec
from rashomon.node.machine import Operation

NodeRole = Literal["leader", "previous", "candidate", "follower"]
"""The newest leader, the leader before it, the node that last began an election, or any other node without a fault."""
AwaitedEvent = Literal["time", "leader", "candidate", "vote", "send", "deliver", "responses"]


class WaitStep(Spec):
    """Waits for an event, for at most `seconds`.

    time             no event
    leader           there is a leader that no fault has hit
    candidate        a node begins an election
    vote             a node sends a message to the candidate
    send, deliver    the leader sends or receives a message
    responses        the nodes without a fault have responded to the requests of this round
    """

    do: Literal["wait"] = "wait"
    until: AwaitedEvent
    seconds: float = Field(ge=0)


class OperationStep(Spec):
    """Sends an operation to a node, and does not wait for the response."""

    do: Literal["request"] = "request"
    node: NodeRole
    f: str
    key: str
    value: Any

    @property
    def operation(self) -> Operation:
        return {"f": self.f, "key": self.key, "value": self.value}


class FaultStep(Spec):
    """Injects a fault into a node. Without `seconds`, the fault lasts until the step `heal`.

    Such a fault is skipped if it would take the leader's last follower.
    """

    do: Literal["inject"] = "inject"
    node: NodeRole
    fault: str
    options: dict[str, Any]
    seconds: float | None = Field(default=None, gt=0)


class HoldStep(Spec):
    """Holds back the messages that are in flight from and to a node."""

    do: Literal["hold"] = "hold"
    node: NodeRole


class RepairStep(Spec):
    """Heals the oldest faults until a majority can survive one more (`heal`), or delivers held messages (`release`)."""

    do: Literal["heal", "release"]


PlanStep = Annotated[WaitStep | OperationStep | FaultStep | HoldStep | RepairStep, Field(discriminator="do")]


class FailoverPlan(Spec):
    leader_messages: list[str]
    """The types of the messages that only a leader sends."""
    rounds: list[list[PlanStep]]
    """The steps in order, grouped by the election that they follow."""

    @property
    def steps(self) -> list[PlanStep]:
        return [step for steps in self.rounds for step in steps]

    @property
    def faults(self) -> list[str]:
        """The names of the plan's faults, without repetitions."""
        return list(dict.fromkeys(step.fault for step in self.steps if isinstance(step, FaultStep)))
