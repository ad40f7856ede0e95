"""Request IDs reach client classes, and `result` paths select parts of HTTP responses."""

from __future__ import annotations

import json
from typing import Any

import pytest

from rashomon.harness.systems.executables.clients import Session
from rashomon.harness.systems.executables.templates import select


class ReturnsId:
    request_id: Any = None

    def connect(self, host: str, timeout: float) -> None:
        pass

    def create(self, key: str, value: Any) -> Any:
        return self.request_id


class CountsRequests(ReturnsId):
    def connect(self, host: str, timeout: float) -> None:
        self.request_id = 0


@pytest.mark.parametrize(("client_class", "seen"), [(ReturnsId, ["a", "b"]), (CountsRequests, [0, 0])])
def test_a_client_gets_the_request_id_unless_it_has_its_own(client_class: type, seen: list[Any]) -> None:
    session = Session(client_class, {})
    session.handle({"connect": ["n1", 1.0]})
    responses = [session.handle({"f": "create", "key": "", "value": 1, "request_id": name}) for name in "ab"]
    assert [json.loads(response)["ok"] for response in responses] == seen


@pytest.mark.parametrize(
    ("path", "response", "result"),
    [
        ("orders.*.item", {"orders": [{"item": 1}, {"item": [2]}]}, [1, [2]]),
        ("orders.*.item", {"orders": None}, []),
        ("*.item", {"7": {"item": 1}}, [1]),
        ("*.lines.*", [{"lines": [1, 2]}, {"lines": [3]}], [1, 2, 3]),
        ("", [1], [1]),
    ],
)
def test_a_star_selects_every_element(path: str, response: Any, result: Any) -> None:
    assert select(response, path.split(".")) == result
