"""The `records` workload, which creates and lists an application's records, such as the orders of a shop."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import cycle
from typing import Any, ClassVar

from pydantic import Field

from rashomon.checking.checkers.models.records import CREATE, LIST, keys_not_read_back, unsettled_keys
from rashomon.checking.checkers.models.records_by_id import READ_BACK
from rashomon.checking.history.events import Event
from rashomon.faults.randomness import random_share_for
from rashomon.harness.workloads.eventual import EventualOptions, EventualWorkload
from rashomon.harness.workloads.workload import FinalOperation, Memory, OperationNeeds
from rashomon.node.machine import Operation

_VALUE = re.compile(r"r\d+-\d+")
_UNUSED_PROCESS = 10**9
_FURTHER_CREATES = 3
_FIRST_LIST_SHARE = 0.2
_FIRST_OPERATIONS = 25
"""After this many operations of a client, its lists become rarer, because each is longer than the one before."""


class RecordsOptions(EventualOptions):
    quiet_seconds: float = Field(
        default=1.0,
        ge=0,
        le=3_600,
        description="The time without requests and faults before the final lists, in seconds. Raise it if background jobs "
        "could still create a duplicate after that time.",
    )
    read_back: bool = Field(
        default=False,
        description="Whether each record is read back by its ID, which shows losses but no duplicates. This is the default "
        "if the client has `read_back` and no `list`.",
    )


class RecordsWorkload(EventualWorkload):
    """Clients create records with unique values, and sometimes list all records.

    In the end, an acknowledged record must exist exactly once, a refused record never, and a record with an unknown outcome
    at most once. The final lists are repeated for up to `recovery_seconds` while a record is missing, with a few more
    creates that show whether the list is [only a page](../concepts/verdicts.md#what-unknown-means). This workload finds
    lost and duplicated records, especially with the fault `lose-response` and `clients: {resend: true}`.

    A description needs the `http` operations `create` and `list`, which need no `{key}`, or a client class with the methods
    `create(key, value)` and `list(key)`. A value is a string such as `r3-17`. The application receives it with a suffix that
    identifies the run, so records that predate the run are ignored. An application without a list can
    [read each record back](../how-to/describe-a-service.md#log-in-and-read-records-back) instead, with `read_back(key, id)`.
    """

    name = "records"
    summary = "Clients create records, such as orders, of which each must exist exactly once in the end."
    key = "records"
    client_functions = (CREATE, LIST)
    operation_needs = {
        CREATE: OperationNeeds(("value",)),
        LIST: OperationNeeds((), has_result=True),
        READ_BACK: OperationNeeds((), has_result=True, follows=CREATE),
    }
    model = "records"
    checkers = ("records", "availability", "faults")
    only_if_named = False
    Options = RecordsOptions
    options: RecordsOptions
    is_for_applications = True
    has_unique_values = True
    record_headlines: ClassVar[Mapping[str, str]] = {
        "created twice": "The {} was created twice",
        "lost element": "The {} was acknowledged but lost",
        "failed write seen": "The {} was refused but exists",
    }

    @classmethod
    def defaults_for_client(cls, methods: Collection[str]) -> Mapping[str, Any]:
        return {"read_back": READ_BACK in methods and LIST not in methods}

    def plan(self, process: int, number: int) -> Operation:
        list_share = _FIRST_LIST_SHARE * _FIRST_OPERATIONS / max(number, _FIRST_OPERATIONS)
        is_read = random_share_for(self.seed, "is list", process, number) < list_share
        value = f"r{process}-{number}"
        if self.options.read_back:
            return {"f": READ_BACK if is_read else CREATE, "key": value, "value": value}
        return self.final_operation() if is_read else {"f": CREATE, "key": self.key, "value": value}

    def bind(self, planned: Operation, memory: Mapping[str, Any]) -> Operation:
        """Read back the process's latest record. A process that has none creates one instead."""
        return memory.get(READ_BACK, {**planned, "f": CREATE}) if planned["f"] == READ_BACK else planned

    @classmethod
    def unbind(cls, operation: Operation) -> Operation:
        return {**operation, "value": operation["key"]} if operation["f"] == READ_BACK else operation

    def observe(self, operation: Operation, result: Any, memory: Memory) -> None:
        if self.options.read_back and operation["f"] == CREATE:
            memory[READ_BACK] = {"f": READ_BACK, "key": operation["key"], "value": result}

    def planned_part(self, operation: Operation) -> Any:
        return None if self.options.read_back else operation

    def final_operation(self) -> Operation:
        return {"f": LIST, "key": self.key, "value": None}

    def final_operations(self, keys: Sequence[str], replicas: Sequence[str]) -> list[FinalOperation]:
        return (
            [] if self.options.read_back else [FinalOperation(self.final_operation(), replica) for replica in replicas]
        )

    def further_final_operations(
        self, keys: Sequence[str], replicas: Sequence[str], history: Callable[[], Sequence[Event]]
    ) -> list[FinalOperation]:
        events = history() if self.options.read_back else ()
        creates = (event for event in events if event.get("f") == CREATE and event["type"] == "ok")
        return [
            FinalOperation({"f": READ_BACK, "key": create["key"], "value": create.get("result")}, replica)
            for create, replica in zip(creates, cycle(replicas))
        ]

    def changes_while_waiting(self, round_number: int, replicas: Sequence[str]) -> list[FinalOperation]:
        """Return further creates, which lengthen a list that has lost records, but not a list that is a full page."""
        return [
            FinalOperation({"f": CREATE, "key": self.key, "value": f"r{_UNUSED_PROCESS + round_number}-{n}"}, replica)
            for n, replica in enumerate([] if self.options.read_back else [*replicas] * _FURTHER_CREATES)
        ]

    def asks_any_replica(self, operation: Operation) -> bool:
        return operation["f"] != CREATE

    def keys_with_missing_writes(self, history: Sequence[Event], since: int) -> Collection[str]:
        return keys_not_read_back(history, since == 0) if self.options.read_back else unsettled_keys(history)

    @classmethod
    def with_run_suffix(cls, operation: Operation, suffix: str) -> Operation:
        is_created = operation["f"] == CREATE and _is_value(operation["value"])
        return {**operation, "value": operation["value"] + suffix} if is_created else operation

    @classmethod
    def without_run_suffix(cls, operation: Operation, result: Any, suffix: str) -> Any:
        if operation["f"] == READ_BACK and isinstance(result, str):
            return result.removesuffix(suffix)
        if not (suffix and operation["f"] == LIST and isinstance(result, list)):
            return result
        return [
            value.removesuffix(suffix) if isinstance(value, str) else value for value in result if not _is_value(value)
        ]


def _is_value(value: Any) -> bool:
    return isinstance(value, str) and _VALUE.fullmatch(value) is not None
