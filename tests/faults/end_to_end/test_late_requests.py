"""`lose-response` with `late`, in a real store whose replicas repeat their requests."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

import rashomon
from rashomon.checking.history.events import SavedHistory
from rashomon.checking.history.faults import RecordedInjection, find_injections
from tests.support import forwarding_store
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

PORTS = [8001, 8002, 8003]
OPERATIONS = {
    "read": {"request": "GET /{key}", "result": "", "missing": [{"status": 404}]},
    "write": {"request": "PUT /{key}", "body": "{value}"},
}


def run(directory: Path, variant: str, **options: Any) -> tuple[str, list[RecordedInjection]]:
    """Return the verdict and the injections of a run."""
    require_networks()
    store = f"{sys.executable} -IS {forwarding_store.__file__}"
    start = [{"run": f"{store} {port} 8001 {variant}", "ports": [port]} for port in PORTS]
    description = {"start": start, "http": {"port": PORTS, "operations": OPERATIONS}}
    (directory / "store.yaml").write_text(yaml.safe_dump(description))
    campaign = {
        "systems": "store.yaml",
        # A forwarder repeats one request for a whole fault, and only a write can show the bug. So there are many of both.
        "workloads": {"register": {"cas": 0, "write": 8}},
        "faults": {
            "lose-response": {
                "links": "replicas",
                "at_seconds": [0.5 + 1.5 * n for n in range(8)],
                "for_seconds": 1,
                **options,
            }
        },
        "duration_seconds": 13,
    }
    (directory / "late.yaml").write_text(yaml.safe_dump(campaign))
    (result,) = rashomon.run(directory / "late.yaml", results=directory / "results").runs
    (history,) = directory.glob("results/late/*/history.jsonl")
    return result.verdict, find_injections(SavedHistory(history))


@pytest.mark.parametrize("connection", ["reset", "hang"])
@pytest.mark.parametrize(("variant", "expected"), [("last-only", "violation"), ("correct", "valid")])
def test_a_late_request_must_not_overwrite_newer_values(tmp_path, variant, expected, connection):
    verdict, (first, *_) = run(tmp_path, variant, late=True, connection=connection)
    assert (verdict, first.proof) == (expected, "verified")
    assert "newer requests overtook" in first.detail


def test_lost_responses_alone_do_not_show_that_bug(tmp_path):
    assert run(tmp_path, "last-only")[0] == "valid"
