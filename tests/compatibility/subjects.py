"""Writes a small project with one subject of each kind that runs in virtual time."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

from tests.simulation.simulator.programs.support import write_program
from tests.simulation.simulator.servers.support import PYTHON

_SERVER = {"run": f"exec {PYTHON} -S $HERE/store.py true", "leader_role": "leader"}
_OPERATIONS = {
    "read": {"request": "GET /kv/{key}", "result": ""},
    "write": {"request": "PUT /kv/{key}", "body": "{value}"},
    "role": {"request": "GET /role", "result": ""},
}
_CLIENT = """
import json
from http.client import HTTPConnection

class Client:
    def connect(self, host, timeout):
        self.http = HTTPConnection(host, 8000, timeout=timeout)
        self.http.connect()

    def read(self, key):
        return self._call("GET", f"/kv/{key}")

    def write(self, key, value):
        self._call("PUT", f"/kv/{key}", json.dumps(value))

    def role(self):
        return self._call("GET", "/role")

    def close(self):
        self.http.close()

    def _call(self, *request):
        self.http.request(*request)
        return json.load(self.http.getresponse())
"""
KEYS_BY_SUBJECT: dict[str, dict[str, Any]] = {
    "protocol": {"systems": "raft", "workloads": "register"},
    "program": {"systems": {"maelstrom": {"bin": "./node.py"}}, "workloads": "echo"},
    "http server": {"systems": "http.yaml", "workloads": "register"},
    "server with a client class": {"systems": "class.yaml", "workloads": "register"},
}


def write_campaign(directory: Path, subject: str, **keys: Any) -> Path:
    """Write the files of all subjects, and a campaign for one of them."""
    shutil.copy(Path(__file__).parents[1] / "simulation/simulator/servers/store.py", directory)
    write_program(directory / "node.py")
    (directory / "client.py").write_text(_CLIENT)
    (directory / "class.yaml").write_text(json.dumps({**_SERVER, "client": "client.py:Client"}))
    (directory / "http.yaml").write_text(json.dumps({**_SERVER, "http": {"port": 8000, "operations": _OPERATIONS}}))
    cluster = {} if subject == "program" else {"cluster": "simulated"}
    campaign = directory / "campaign.yaml"
    campaign.write_text(json.dumps({"replicas": 3, **cluster, **KEYS_BY_SUBJECT[subject], **keys}))
    return campaign
