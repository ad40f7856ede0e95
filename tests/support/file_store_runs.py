"""Runs of `file_store.py` that end as soon as their history meets a test's condition."""

from __future__ import annotations

import json
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

from rashomon.checking.checkers.result import worst
from rashomon.checking.history.events import Event
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import NoProgress, run
from tests.support.wired import require_networks

STORE = f"{sys.executable} -IS {Path(__file__).with_name('file_store.py')} $forgets"
DESCRIPTION = """
leader_role: leader
ready_seconds: 120
options: {forgets: false}
http:
  port: 8000
  operations:
    read: {request: "GET /{key}", result: ""}
    write: {request: "PUT /{key}", body: "{value}"}
    role: {request: "GET /role", result: ""}
"""
CAMPAIGN = {
    "systems": "store.yaml",
    "replicas": 1,
    "duration_seconds": 120,
    "minimum_operations": 0,
    "clients": {"concurrency": 4, "rate_per_second": 100, "timeout_seconds": 10},
}


def run_until(
    directory: Path, is_enough: Callable[[list[Event]], object], script: Any = f"exec {STORE}", **campaign: Any
) -> tuple[dict[str, Any], list[Event]]:
    """Return the results and the history."""
    require_networks()
    (directory / "store.yaml").write_text(f"run: {json.dumps(script)}{DESCRIPTION}")
    (directory / "trial.yaml").write_text(json.dumps({**CAMPAIGN, **campaign}))
    (case,) = load_campaign(directory / "trial.yaml")
    interrupt = threading.Event()

    def history() -> list[Event]:
        return [json.loads(line) for line in (directory / "run/history.jsonl").read_text().split("\n")[:-1]]

    class Ends(NoProgress):
        def tick(self, *arguments: object) -> None:
            if is_enough(history()):
                interrupt.set()

    return run(case, directory / "run", Ends(), interrupt).as_json(), history()


def verdict_of_checkers(results: dict[str, Any]) -> str:
    """Return the worst verdict of the checkers. The run's own verdict is never `valid` after an interruption."""
    return worst(check["verdict"] for check in results["checks"] if check["checker"] != "conditions")


def completed(history: list[Event], f: str) -> list[Event]:
    """Return the last events of the injections (`inject`), of the healings (`heal`), or of the operations `f`."""
    return [event for event in history if event["f"] == f and event["type"] != "invoke"]
