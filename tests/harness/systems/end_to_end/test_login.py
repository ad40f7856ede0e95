"""The workload `records` against a service with a login and pages, which logs every secret that it sees."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import NoProgress, run
from rashomon.secrets import redact
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

SERVICE = """
import json, os, secrets, sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

orders, uses = [], {}

class Shop(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if self.path == "/login":
            token, cookie = "hush" + secrets.token_hex(8), "hush" + secrets.token_hex(8)
            uses["Bearer " + token, "sid=" + cookie] = 0
            print(body, token, cookie, file=sys.stderr)
            self.respond(200, {"access_token": token}, "sid=" + cookie)
        elif self.is_known():
            order = {"id": secrets.randbelow(10**12), "item": json.loads(body)["item"]}
            if not (os.environ["loses"] == "true" and order["item"].split("-")[1] in ("3", "4")):
                orders.append(order)
            self.respond(201, order)

    def do_GET(self):
        if not self.is_known():
            return
        path, _, page = self.path.partition("?page=")
        found = [order for order in orders if path == f"/orders/{order['id']}"]
        if page:
            self.respond(200, orders[::-1][10 * int(page) :][:10])
        else:
            self.respond(200 if found else 404, found and found[0])

    def is_known(self):
        session = self.headers["Authorization"], self.headers["Cookie"]
        if uses.get(session, 40) < 40:
            uses[session] += 1
            return True
        self.respond(401, session)

    def respond(self, status, body, cookie=None):
        self.send_response(status)
        if cookie:
            self.send_header("Set-Cookie", cookie)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

ThreadingHTTPServer(("0.0.0.0", 8000), Shop).serve_forever()
"""
DESCRIPTION = """
run: exec $PYTHON $HERE/shop.py
options: {loses: false}
http:
  port: 8000
  headers: {Authorization: "Bearer {token}"}
  login:
    - {request: POST /login, form: {password: $SHOP_PASSWORD}, save: {token: access_token}}
  operations:
    create: {request: POST /orders, body: {item: "{value}"}, save: {order: id}}
    %s
"""
LIST = 'list: {request: "GET /orders?page=0", result: "*.item", next: {page: page}}'
READ_BACK = 'read_back: {request: "GET /orders/{order}", result: item, results: {404: null}}'
CAMPAIGN = """
systems: {shop.yaml: {loses: %s}}
cluster: %s
replicas: 1
duration_seconds: 2
recovery_seconds: 3
minimum_operations: 5
clients: {concurrency: 2, rate_per_second: 30, timeout_seconds: 10}
"""


@pytest.fixture
def run_shop(tmp_path: Path, monkeypatch):
    require_networks()
    monkeypatch.setenv("SHOP_PASSWORD", "hush & hush")
    redact.reread_environment()

    def run_shop(read, loses, cluster="local"):
        files = {"shop.py": SERVICE, "shop.yaml": DESCRIPTION % read, "trial.yaml": CAMPAIGN % (loses, cluster)}
        for name, text in files.items():
            (tmp_path / name).write_text(text)
        (case,) = load_campaign(tmp_path / "trial.yaml")
        (tmp_path / "run").mkdir()
        result = run(case, tmp_path / "run", NoProgress(), threading.Event())
        stored = [path for path in (tmp_path / "run").rglob("*") if path.is_file() and path.name != "shop.py"]
        assert [path.name for path in stored if b"hush" in path.read_bytes()] == []
        assert "password=*** *** ***" in (tmp_path / "run/logs/n1.log").read_text()
        return result

    yield run_shop
    redact.reread_environment()


def test_a_correct_service_with_expiring_tokens_and_pages_is_valid(run_shop):
    result = run_shop(LIST, False)
    assert result.verdict == "valid", result.reason


@pytest.mark.parametrize("cluster", ["local", "simulated"])
@pytest.mark.parametrize("read", [LIST, READ_BACK], ids=["list", "read back"])
def test_a_lost_record_is_found_behind_a_login(run_shop, read, cluster):
    result = run_shop(read, True, cluster)
    assert {finding.anomaly for finding in result.findings} == {"lost element"}, result.reason
    assert result.divergence is None


@pytest.mark.parametrize(
    ("old", "new", "verdict", "words"),
    [
        ("", "", "valid", "was read back"),
        ("/orders/", "/order/", "unknown", "check that the clients read what they change"),
        ("item", "id", "unknown", "`read_back` never returned"),
    ],
)
def test_records_are_read_back_and_a_wrong_request_accuses_nobody(run_shop, old, new, verdict, words):
    result = run_shop(READ_BACK.replace(old, new), False)
    assert result.verdict == verdict and words in result.reason, result.reason
