"""The `records` workload, which creates and lists an application's records, such as the orders of a shop."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any, ClassVar

from pydantic import Field

from rashomon.faults.randomness import random_share_for
from rashomon.harness.checkers.models.records import CREATE, LIST, unsettled_keys
from rashomon.harness.history.events import Event
from rashomon.harness.workloads.eventual import EventualOptions, EventualWorkload
from rashomon.harness.workloads.workload import FinalOperation, OperationNeeds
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


class RecordsWorkload(EventualWorkload):
    """Clients create records with unique values, and sometimes list all records.

    In the end, an acknowledged record must exist exactly once, a refused record never, and a record with an unknown outcome
    at most once. The final lists are repeated for up to `recovery_seconds` while a record is missing, with a few more
    creates that show whether the list is [only a page](checkers.md#records). This workload finds
    lost and duplicated records, especially with the fault `lose-response` and `clients: {resend: true}`.

    A description needs the `http` operations `create` and `list`, which need no `{key}`, or a client class with the methods
    `create(key, value)` and `list(key)`. A value is a string such as `r3-17`. The application receives it with a suffix that
    identifies the run, so records that predate the run are ignored.
    """

    name = "records"
    summary = "Clients create records, such as orders, of which each must exist exactly once in the end."
    key = "records"
    client_functions = (CREATE, LIST)
    operation_needs = {CREATE: OperationNeeds(("value",)), LIST: OperationNeeds((), has_result=True)}
    model = "records"
    checkers = ("records", "availability", "faults")
    only_if_named = False
    Options = RecordsOptions
    is_for_applications = True
    record_headlines: ClassVar[Mapping[str, str]] = {
        "created twice": "The {} was created twice",
        "lost element": "The {} was acknowledged but lost",
        "failed write seen": "The {} was refused but exists",
    }

    def plan(self, process: int, number: int) -> Operation:
        list_share = _FIRST_LIST_SHARE * _FIRST_OPERATIONS / max(number, _FIRST_OPERATIONS)
        if random_share_for(self.seed, "is list", process, number) < list_share:
            return self.final_operation()
        return {"f": CREATE, "key": self.key, "value": f"r{process}-{number}"}

    def final_operation(self) -> Operation:
        return {"f": LIST, "key": self.key, "value": None}

    def final_operations(self, keys: Sequence[str], replicas: Sequence[str]) -> list[FinalOperation]:
        return [FinalOperation(self.final_operation(), replica) for replica in replicas]

    def changes_while_waiting(self, round_number: int, replicas: Sequence[str]) -> list[FinalOperation]:
        """Return further creates, which lengthen a list that has lost records, but not a list that is a full page."""
        return [
            FinalOperation({"f": CREATE, "key": self.key, "value": f"r{_UNUSED_PROCESS + round_number}-{n}"}, replica)
            for n, replica in enumerate([*replicas] * _FURTHER_CREATES)
        ]

    def asks_any_replica(self, operation: Operation) -> bool:
        return operation["f"] == LIST

    def keys_with_missing_writes(self, history: Sequence[Event], since: int) -> Collection[str]:
        return unsettled_keys(history)

    @classmethod
    def with_run_suffix(cls, operation: Operation, suffix: str) -> Operation:
        is_created = operation["f"] == CREATE and _is_value(operation["value"])
        return {**operation, "value": operation["value"] + suffix} if is_created else operation

    @classmethod
    def without_run_suffix(cls, operation: Operation, result: Any, suffix: str) -> Any:
        if not (suffix and operation["f"] == LIST and isinstance(result, list)):
            return result
        return [
            value.removesuffix(suffix) if isinstance(value, str) else value for value in result if not _is_value(value)
        ]


def _is_value(value: Any) -> bool:
    return isinstance(value, str) and _VALUE.fullmatch(value) is not None
