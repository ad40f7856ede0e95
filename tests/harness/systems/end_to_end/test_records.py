"""The workload `records` and resending clients, against an HTTP service whose replicas share a database."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.run import NoProgress, run
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

SERVICE = """
import json, os, sqlite3
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

def execute(*statement):
    with closing(sqlite3.connect(os.environ["HERE"] + "/orders.db", timeout=30, isolation_level=None)) as database:
        database.execute("PRAGMA synchronous = OFF")
        return database.execute(*statement).fetchall()

class Orders(BaseHTTPRequestHandler):
    def do_GET(self):
        self.respond({"orders": [{"item": item} for item, in execute("SELECT item FROM orders")]})

    def do_POST(self):
        item = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["item"]
        scope = os.environ["ME"] if os.environ["keys"] == "per-replica" else ""
        execute("INSERT OR IGNORE INTO orders VALUES (?, ?)", [scope + self.headers.get("Idempotency-Key", os.urandom(8).hex()), item])
        if os.environ["ME"] != "n1" or not item.split("-")[1].endswith("3"):  # otherwise the response is lost
            self.respond(None)

    def respond(self, body):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

execute("CREATE TABLE IF NOT EXISTS orders (key PRIMARY KEY, item)")
ThreadingHTTPServer(("0.0.0.0", 8000), Orders).serve_forever()
"""
DESCRIPTION = """
run: exec python3 $HERE/service.py
options: {keys: shared}
http:
  port: 8000
  operations:
    create: {request: "POST /orders", body: {item: "{value}"}, headers: {Idempotency-Key: "{request_id}"}}
    list: {request: "GET /orders", result: "orders.*.item"}
"""
CAMPAIGN = """
systems: {service.yaml: {keys: %s}}
replicas: 2
duration_seconds: 2
minimum_operations: 5
clients: {concurrency: 6, rate_per_second: 100, resend: true, timeout_seconds: 10}
"""


def run_service(directory: Path, keys: str, description: str = DESCRIPTION) -> RunResult:
    for name, text in {"service.py": SERVICE, "service.yaml": description, "trial.yaml": CAMPAIGN % keys}.items():
        (directory / name).write_text(text)
    (case,) = load_campaign(directory / "trial.yaml")
    assert case.workload.name == "records"
    (directory / keys).mkdir()
    return run(case, directory / keys, NoProgress(), threading.Event())


def test_a_resent_request_is_a_duplicate_unless_all_replicas_know_its_id(tmp_path: Path) -> None:
    require_networks()
    broken = run_service(tmp_path, "per-replica")
    assert {finding.anomaly for finding in broken.findings} == {"created twice"}, broken.reason
    correct = run_service(tmp_path, "shared")  # with the same seed, and the records and duplicates of the first run
    assert correct.verdict == "valid", correct.reason
    assert '"attempts":2' in (tmp_path / "shared" / "history.jsonl").read_text("utf-8").replace(" ", "")


def test_a_finding_says_that_a_resent_request_had_no_id(tmp_path: Path) -> None:
    require_networks()
    result = run_service(tmp_path, "shared", DESCRIPTION.replace(', headers: {Idempotency-Key: "{request_id}"}', ""))
    *_, attempts, remark = result.findings[0].sentence.splitlines()
    assert attempts == "The client sent the request 2 times."
    assert "`create` request was sent again" in remark and "no `{request_id}`" in remark
