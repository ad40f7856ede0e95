"""The client of the `lin-kv` workload."""

from __future__ import annotations

from rashomon.checking.history.maelstrom_messages import ErrorCode, error_code
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.simulation.maelstrom.clients.client import Body, Exchange, MaelstromClient
from rashomon.simulation.maelstrom.clients.responses import call, key_in_request, outcome_of

_TIMEOUT_IN_LATENCIES = 10


class KeyValueClient(MaelstromClient):
    """Sends `read {key}`, `write {key, value}` and `cas {key, from, to}`.

    The errors "key does not exist" and "precondition failed" are observations of the store's state, and so count as results: a
    `read` returns null, and a `cas` returns false. Otherwise a key could vanish unnoticed.
    """

    @classmethod
    def timeout_seconds(cls, latency_seconds: float) -> float:
        return max(1.0, _TIMEOUT_IN_LATENCIES * latency_seconds)

    def execute(self, operation: Operation) -> Exchange:
        key = key_in_request(operation["key"])
        value = operation["value"]
        if operation["f"] == "write":
            return call({"type": "write", "key": key, "value": value})
        if operation["f"] == "cas":
            return _compare_and_set({"type": "cas", "key": key, "from": value[0], "to": value[1]})
        return _read({"type": "read", "key": key})


def _read(request: Body) -> Exchange:
    response = yield request
    if error_code(response) == ErrorCode.KEY_DOES_NOT_EXIST:
        return Outcome.ok(None)
    return outcome_of(request, response, "value")


def _compare_and_set(request: Body) -> Exchange:
    response = yield request
    if error_code(response) in (ErrorCode.KEY_DOES_NOT_EXIST, ErrorCode.PRECONDITION_FAILED):
        return Outcome.ok(False)
    outcome = outcome_of(request, response)
    return Outcome.ok(True) if outcome.type == "ok" else outcome
