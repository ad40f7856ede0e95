"""HTTP services that need only a YAML description: headers, options, idle connections, and errors at startup."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import RashomonError
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import NoProgress, run
from rashomon.secrets.redact import reread_environment
from tests.support.snapshots import wording
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

STORE = """
import json, os, socket
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

values = {}

class Store(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.respond(200 if self.path in values else 404)

    def do_PUT(self):
        values[self.path] = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.respond(200)

    def respond(self, status):
        if self.headers["Authorization"] != "Bearer " + os.environ["API_TOKEN"]:
            status = 401
        print("asked with", self.headers["Authorization"], flush=True)
        text = json.dumps(values.get(self.path)).encode()
        # The end of the connection leaves in one packet with the response: no request is on its way meanwhile.
        self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)
        self.connection.shutdown(socket.SHUT_WR)
        self.close_connection = True

ThreadingHTTPServer(("0.0.0.0", 8000), Store).serve_forever()
"""
DESCRIPTION = """
run: exec python3 $HERE/store.py
options: {mode: fast}
http:
  port: 8000
  headers: {Authorization: "Bearer $API_TOKEN"}
  operations:
    read: {request: "GET /{key}?{mode}", result: "", results: {404: null}}
    write: {request: "PUT /{key}?{mode}", body: "{value}"}
"""
CAMPAIGN = """
systems: {store.yaml: {mode: safe}}
replicas: 1
duration_seconds: 5
minimum_operations: 10
clients: {concurrency: 4, rate_per_second: 6}
"""


@pytest.fixture(autouse=True)
def token(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    require_networks()
    monkeypatch.setenv("API_TOKEN", "correct horse")
    reread_environment()
    yield
    reread_environment()


def results_of(directory: Path, description: str) -> dict[str, Any]:
    for name, text in {"store.py": STORE, "store.yaml": description, "trial.yaml": CAMPAIGN}.items():
        (directory / name).write_text(text)
    (case,) = load_campaign(directory / "trial.yaml")
    (directory / "run").mkdir()
    return run(case, directory / "run", NoProgress(), threading.Event()).as_json()


def test_a_service_that_closes_idle_connections_has_no_unknown_outcome(tmp_path: Path) -> None:
    results = results_of(tmp_path, DESCRIPTION)
    assert results["verdict"] == "valid", results["reason"]
    assert results["operations"]["info"] == results["operations"]["fail"] == 0
    files = {path.name: path.read_text("utf-8") for path in (tmp_path / "run").rglob("*.*")}
    assert snapshot("asked with Bearer ***") in wording(files["n1.log"])
    assert not [name for name, text in files.items() if "correct horse" in text]


@pytest.mark.parametrize(
    ("old", "new", "sentence"),
    [
        ("exec python3 $HERE/store.py", "true; exec python3 store.py", snapshot("did you mean $HERE/store.py?")),
        ("exec python3 $HERE/store.py", "exec python3 -m store", snapshot("start Python with PYTHONPATH=$HERE")),
        ("port: 8000", "port: 8080", snapshot("n1 listens on port 8000; the program must listen on all addresses")),
        (
            "operations:",
            'operations:\n    role: {request: "GET /role", result: ""}',
            snapshot(
                "cannot parse the responses of n1: RuntimeError: `role` got status 404, which is not in its `results`: add the "
                "status there, as in `results: {404: follower}`"
            ),
        ),
    ],
    ids=["file", "module", "port", "role"],
)
def test_a_start_that_fails_says_what_to_change(tmp_path: Path, old: str, new: str, sentence: str) -> None:
    with pytest.raises(RashomonError) as error:
        results_of(tmp_path, f"ready_seconds: {10 if '8080' in new else 30}{DESCRIPTION.replace(old, new)}")
    assert sentence in wording(str(error.value))
