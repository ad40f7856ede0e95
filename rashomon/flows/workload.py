"""The `flows` workload. `rashomon.flows.races` runs its trials, because each depends on the earlier ones."""

from __future__ import annotations

from typing import Any

from pydantic import Field

from rashomon.checking.history.flow_trials import FLOWS, TRIAL
from rashomon.harness.workloads.workload import Workload, WorkloadOptions
from rashomon.node.machine import Operation


class FlowsOptions(WorkloadOptions):
    flow: str = Field(
        default="",
        description="The only flow to test. A recording has the names of its files, as in `ann.har+bob.har`. By default, "
        "all flows share the run's time.",
    )
    pair: list[str] = Field(
        default=[],
        max_length=2,
        description="The only two actions of `flow` to test, or one action to test against its own background work.",
    )
    hold: str = Field(
        default="",
        description="The message of `pair` to delay first, such as `redeem before UPDATE coupons`, or with faults "
        "`order: kill api after COMMIT`. The other messages are tried only if it shows no anomaly, or no longer exists.",
    )
    checkpoint: str = Field(
        default="", description="The place in a recording at which `pair` is tested, such as `before POST /orders`."
    )
    repetitions: int = Field(
        default=2, ge=2, le=1000, description="How often a schedule that shows an anomaly is run, at least."
    )


class FlowsWorkload(Workload):
    """Runs the `flows` and the `recording` of a description, and delays each message of an action while another runs.

    A case with `faults` instead injects them at each message of each action.
    The run ends when all schedules have been tried, or after `duration_seconds`, which defaults to ten minutes.
    """

    name = FLOWS
    summary = "Pairs of HTTP requests overlap, and must leave behind what they leave behind one at a time."
    machine = ""
    client_functions = (TRIAL,)
    model = ""
    checkers = ("flows",)
    only_if_named = True
    runs_flows = True
    Options = FlowsOptions

    def plan(self, process: int, number: int) -> Operation:
        return {"f": TRIAL, "key": "", "value": None}

    def planned_part(self, operation: Operation) -> Any:
        return operation["f"]  # the schedules depend on what the application does
