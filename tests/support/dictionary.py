"""A system under test that doesn't use the protocols of Rashomon: see `dictionary_server.py`."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from http.client import HTTPConnection
from pathlib import Path

from rashomon.harness.systems.client import Client, RequestId
from rashomon.harness.systems.system import Place, System
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

SERVER = Path(__file__).with_name("dictionary_server.py")


class Dictionary(System):
    def command(self, place: Place) -> Sequence[str]:
        return [sys.executable, str(SERVER), place.host, str(place.port)]

    def client(self) -> Client:
        return DictionaryClient()


class DictionaryClient(Client):
    def open(self, address: str, timeout_seconds: float) -> None:
        self.connection = HTTPConnection(address, timeout=timeout_seconds)
        self.connection.connect()

    def invoke(self, operation: Operation, request: RequestId) -> Outcome:
        if operation["f"] == "write":
            self.connection.request("PUT", f"/{operation['key']}", json.dumps(operation["value"]))
        else:
            self.connection.request("GET", f"/{operation['key']}")
        return Outcome.ok(json.load(self.connection.getresponse()))

    def close(self) -> None:
        self.connection.close()
