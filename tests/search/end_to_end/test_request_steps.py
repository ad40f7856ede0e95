"""`rashomon explore` tries every step of a request, in an application whose front end retries its calls to a store."""

from __future__ import annotations

import html
import json
from pathlib import Path

import pytest
import yaml
from inline_snapshot import snapshot

from tests.support.external_systems import skip_client_check
from tests.support.snapshots import wording
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

APPLICATION = """
import json, os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

items = {}

def call_store(path, body=None):
    try:
        return json.load(urlopen("http://n2:8000" + path, body, 10))
    except OSError:
        return json.load(urlopen("http://n2:8000" + path, body, 10))

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.respond(call_store("/items") if self.path == "/orders" else list(items.values()))

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/orders":
            call_store("/stock", b"{}")
            call_store("/items?password=secret", body)
        elif self.path != "/stock":
            order = json.loads(body)
            items[order["key"] if os.environ["keys"] == "used" else len(items)] = order["item"]
        self.respond(None)

    def respond(self, body):
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + json.dumps(body).encode())

ThreadingHTTPServer(("0.0.0.0", 8000), Handler).serve_forever()
"""
DESCRIPTION = """
run: exec python3 $HERE/application.py
options: {keys: used}
record_name: order
http:
  port: 8000
  operations:
    create: {request: "POST /orders", body: {item: "{value}", key: "{request_id}"}}
    list: {request: "GET /orders", result: "*"}
"""
CAMPAIGN = """
systems: {application.yaml: {keys: %s}}
replicas: 2
recovery_seconds: 5
faults: [lose-response: {from: n1}, reset: {from: n1}]
clients: {timeout_seconds: 10}
"""


def explore(directory: Path, keys: str, runs: int, application: str = APPLICATION) -> tuple[Trial, int, str]:
    require_networks()
    files = {"application.py": application, "application.yaml": DESCRIPTION, "plan.yaml": CAMPAIGN % keys}
    for name, text in files.items():
        (directory / name).write_text(text)
    trial = Trial(directory)
    skip_client_check(trial, str(directory / "application.yaml"))
    return trial, *trial.run(
        "explore", str(directory / "plan.yaml"), "--results", str(trial.results), "--runs", str(runs)
    )


def test_a_finding_names_its_step_and_its_campaign_repeats_it(tmp_path: Path) -> None:
    trial, code, output = explore(tmp_path, "ignored", 4)
    assert code == 1, output
    cause = snapshot(
        "The order was created twice: n2's response to n1's 2nd message (`POST /items`) was lost, and n1 tried again"
    )
    assert cause in wording(output)
    assert "tried again" not in output.partition("run 4")[0]
    state = json.loads(next(trial.results.glob("plan/*-explore/explore-real.json")).read_text())
    assert [run["purpose"] for run in state["runs"]] == ["step", "step", "control", "isolation"]
    many_steps, single_step = (Path(state["runs"][number]["folder"]) for number in (1, 3))
    for name in ("report.html", "junit.xml", "results.json"):
        assert "tried again" not in (many_steps / name).read_text()
        assert cause in wording(html.unescape((single_step / name).read_text()))
    assert cause in wording(next(trial.results.glob("plan/*-explore/summary.md")).read_text())
    assert snapshot("reproduced in 1 of 1 run") in wording(output)
    assert "secret" not in output
    (campaign,) = trial.results.glob("plan/*-explore/finding-*.yaml")
    (faults,) = yaml.safe_load(campaign.read_text())["faults"].values()
    assert faults == [{"lose-response": {"from": "n1", "to": "n2", "trigger": {"step": "response", "message": 2}}}]
    code, output = trial.run("run", str(campaign), "--results", str(trial.results))
    assert code == 0, output
    assert cause in wording(output)
    code, output = trial.run("explore", str(tmp_path / "plan.yaml"), "--results", str(trial.results), "--runs", "1")
    assert snapshot("resuming after 4 runs") in wording(output)
    assert cause in wording(output.partition("finding 1:")[2])


def test_a_record_that_is_lost_without_any_fault_is_not_blamed_on_a_step(tmp_path: Path) -> None:
    trial, code, output = explore(
        tmp_path, "used", 2, APPLICATION.replace("list(items.values())", "list(items.values())[1:]")
    )
    assert code == 1, output
    assert snapshot("could not isolate the message: the finding also occurs without any fault") in wording(output)
    assert "but lost:" not in output
    (campaign,) = trial.results.glob("plan/*-explore/finding-*.yaml")
    saved = yaml.safe_load(campaign.read_text())
    assert (saved["faults"], saved["expect"]) == ("none", {"violation": ["lost element"]})


def test_a_step_is_isolated_although_the_timing_suggests_another(tmp_path: Path) -> None:
    """A repeated request makes the store drop its oldest order, which was created before any step."""
    drop = (
        'order = json.loads(body)\n            if order["key"] in items:\n                del items[next(iter(items))]'
    )
    trial, code, output = explore(tmp_path, "used", 8, APPLICATION.replace("order = json.loads(body)", drop))
    assert code == 1, output
    (campaign,) = trial.results.glob("plan/*-explore/finding-*.yaml")
    code, repeated = trial.run("run", str(campaign), "--results", str(trial.results))
    assert code == 0, repeated
    cause = snapshot("but lost: n2's response to n1's 2nd message (`POST /items`) was lost, and n1 tried again")
    assert cause in wording(repeated)
    assert wording(output).count("but lost:") == wording(output).count(cause) > 0


def test_a_correct_application_is_valid_at_every_step(tmp_path: Path) -> None:
    _, code, output = explore(tmp_path, "used", 2)
    assert code == 0, output
    assert snapshot("each message of a request is lost") in wording(output)
    assert snapshot("2 valid") in wording(output)
