"""The `echo` and `unique-ids` workloads, whose operations do not read what other operations wrote."""

from __future__ import annotations

from rashomon.faults.randomness import random_share_for
from rashomon.harness.workloads.workload import OperationNeeds, Workload
from rashomon.node.machine import Operation

_PAYLOADS = 1_000_000


class EchoWorkload(Workload):
    """Clients send a string, and expect the same string back.

    This workload shows that a node starts, reads requests and responds to them. The client of an external system needs the
    method `echo(key, payload)`.
    """

    name = "echo"
    summary = "Clients send a string and expect it back."
    machine = ""
    model = "echo"
    client_functions = ("echo",)
    operation_needs = {"echo": OperationNeeds(("value",), has_result=True)}
    checkers = ("echo", "availability", "faults")
    only_if_named = True
    every_function_must_succeed = True

    def plan(self, process: int, number: int) -> Operation:
        payload = int(random_share_for(self.seed, "echo", process, number) * _PAYLOADS)
        return {"f": "echo", "key": "", "value": f"Hello {payload}"}


class UniqueIdsWorkload(Workload):
    """Clients request IDs, and no ID may be returned twice. An ID is any JSON value.

    This workload finds generators that collide across replicas, or that start again from the beginning after a restart. The
    client of an external system needs the method `generate(key)`.
    """

    name = "unique-ids"
    summary = "Clients request IDs, which must all be different."
    machine = ""
    model = "unique-ids"
    client_functions = ("generate",)
    operation_needs = {"generate": OperationNeeds((), has_result=True)}
    checkers = ("unique-ids", "availability", "faults")
    only_if_named = True
    every_function_must_succeed = True

    def plan(self, process: int, number: int) -> Operation:
        return {"f": "generate", "key": "", "value": None}
