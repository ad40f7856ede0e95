"""A violation that only the check of the client shows fails the command."""

from __future__ import annotations

import json
import sys
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner

import rashomon
from rashomon.cli.main import main
from rashomon.harness.runs import checked_clients
from rashomon.harness.runs.client_check import ClientCheck
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

STORE = """
import json, os, sys
from http.server import BaseHTTPRequestHandler, HTTPServer

is_broken = not os.path.exists(sys.argv[1])
data, writes = {}, []

class Handler(BaseHTTPRequestHandler):
    def respond(self):
        if self.command == "PUT":
            value = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            writes.append(value)
            if not (is_broken and len(writes) % 5 == 0):
                data[self.path] = value["value"]
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"value": data.get(self.path)}).encode())

    do_GET = do_PUT = respond

HTTPServer.request_queue_size = 128
HTTPServer(("", 8000), Handler).serve_forever()
"""
DESCRIPTION = """
run: exec {python} $HERE/store.py {marker}
measured: {{start_seconds: 0.2, restart_seconds: 0.2}}
http:
  port: 8000
  operations:
    read: {{request: "GET /{{key}}", result: value}}
    write: {{request: "PUT /{{key}}", body: {{value: "{{value}}"}}}}
"""


@pytest.fixture(autouse=True)
def _store_that_is_broken_only_in_the_check(tmp_path, monkeypatch):
    require_networks()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(checked_clients, "state_directory", lambda: tmp_path)
    marker = tmp_path / "checked"
    check_new = ClientCheck.check_new
    monkeypatch.setattr(ClientCheck, "check_new", lambda *arguments: (check_new(*arguments), marker.touch())[0])
    monkeypatch.setattr(ClientCheck, "check_after", lambda *_: {})
    (tmp_path / "store.py").write_text(STORE)
    (tmp_path / "store.yaml").write_text(DESCRIPTION.format(python=sys.executable, marker=marker))
    campaign = {"systems": "store.yaml", "replicas": 1, "duration_seconds": 3, "clients": {"rate_per_second": 150}}
    (tmp_path / "run.yaml").write_text(json.dumps({**campaign, "faults": "none"}))
    (tmp_path / "search.yaml").write_text(json.dumps({**campaign, "faults": "pause"}))


def test_run_lists_the_check_and_forgets_it_after_a_clean_one():
    result = CliRunner().invoke(main, ["run", "run.yaml"])
    assert result.exit_code == 1, result.output
    (failed,) = ElementTree.parse("results/run/junit.xml").findall(".//testcase[failure]")
    assert failed.get("name").startswith("check of the client")
    assert CliRunner().invoke(main, ["run", "run.yaml"]).exit_code == 0
    assert ElementTree.parse("results/run/junit.xml").find(".//failure") is None


def test_the_function_returns_the_check_as_its_last_run():
    results = rashomon.run("run.yaml")
    assert [run.verdict for run in results.runs] == ["valid", "violation"]
    assert not results.as_expected


def test_a_search_has_a_finding_that_later_invocations_keep():
    result = CliRunner().invoke(main, ["explore", "search.yaml", "--jobs", "1", "--runs", "1", "--json"])
    assert result.exit_code == 1, result.output
    state = json.loads(result.stdout)
    assert [run["purpose"] for run in state["runs"] if run["findings"]] == ["client check"]
    assert state["findings"][0]["best"]["entry"]["faults"] == "none"
    assert CliRunner().invoke(main, ["explore", "search.yaml", "--jobs", "1", "--runs", "1"]).exit_code == 1
