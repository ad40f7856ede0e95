"""The `mailbox` workload. `rashomon.harness.workloads.keyed` describes how keys and message names are chosen."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pydantic import Field

from rashomon.harness.workloads.keyed import BUSY_KEYS, NEAR_VALUES, KeyedOptions, KeyedWorkload
from rashomon.harness.workloads.workload import RETURNS_RESULT, SENDS_KEY, Memory, WorkloadTraits, tuples_in
from rashomon.node.machine import Operation
from rashomon.node.option_types import Count, PositiveWeight, Weight

_MAX_REMEMBERED = 10
"""A client remembers only this many of the latest unread messages that it has seen in a mailbox."""


class MailboxOptions(KeyedOptions):
    operations_per_key: Count = Field(
        default=30, description="The number of operations after which a client moves on to a new mailbox."
    )
    send: PositiveWeight = Field(
        default=3.0, description="The weight of sending a message in the operation mix, relative to `mark` and `list`."
    )
    mark: Weight = Field(
        default=2.0, description="The weight of marking a message as read, relative to `send` and `list`."
    )
    list: Weight = Field(default=3.0, description="The weight of listing a mailbox, relative to `send` and `mark`.")


class Mailbox(KeyedWorkload):
    """Clients send messages to mailboxes, list the mailboxes, and mark messages as read.

    Every message has a unique name. A client marks only messages that it saw the last time it listed the mailbox. The
    service has two levels of consistency. Messages must be linearizable. Read marks may be delayed or lost, which the
    `mailbox` checker measures, but a message must never appear as read unless a client marked it.
    """

    name = "mailbox"
    summary = "Clients send mail and mark it as read; messages must never be lost, but read marks may be."
    key_prefix = "m"
    processes_per_epoch = 1
    final_function = "list"
    machine = "mailbox"
    operation_needs = {"send": SENDS_KEY, "mark": SENDS_KEY, "list": RETURNS_RESULT}
    model = "mailbox"
    checkers = ("mailbox", "linearizable", "availability", "faults")
    Options = MailboxOptions
    traits = WorkloadTraits(
        option_values=BUSY_KEYS, more_option_values={**NEAR_VALUES, "send": (3.0, 3.0, 10.0), "mark": (2.0, 6.0)}
    )
    options: MailboxOptions

    def plan(self, process: int, number: int) -> Operation:
        rng = self.rng(process, number)
        f = self.choose_function(rng, "send", "mark", "list")
        message = self.text(f"m{self.number(process, number)}", process, number)
        if (near := self.near_number(process, number)) is not None:
            message = rng.choice((f"m{near}", f"m{near}", f"M{near}", f"m{near} ", f"m{near}0"))
        values: dict[str, Any] = {"send": message, "mark": rng.randrange(_MAX_REMEMBERED)}
        return {"f": f, "key": self.key(process, number), "value": values.get(f)}

    def bind(self, planned: Operation, memory: Mapping[str, Any]) -> Operation:
        if planned["f"] != "mark":
            return planned
        unread = memory.get(planned["key"])
        if not unread:
            return {"f": "list", "key": planned["key"], "value": None}
        return {**planned, "value": unread[planned["value"] % len(unread)]}

    def observe(self, operation: Operation, result: Any, memory: Memory) -> None:
        if operation["f"] == "list":
            unread = [message for message, marked in tuples_in(result, 2) if not marked]
            memory[operation["key"]] = unread[-_MAX_REMEMBERED:]

    def planned_part(self, operation: Operation) -> Any:
        return (operation["key"], operation["value"] if operation["f"] == "send" else None)
