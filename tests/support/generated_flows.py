"""Generates flows for `wish_service.py`, whose responses are full of IDs, timestamps and unordered lists."""

from __future__ import annotations

import json
import random
import shutil
import threading
from pathlib import Path

import yaml

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import run_quietly

KINDS = ("correct", "racy", "blind", "correct", "racy", "failing")
_NOISE = {
    "ids": ("uuid", "hex", "base64", "snowflake", "sequence"),
    "times": ("iso", "minutes", "http", "seconds", "milliseconds", "duration"),
    "layout": ("array", "by id", "html"),
    "all lists": (False, True),  # whether the observer also shows the lists of earlier trials
}


def generate_habits(seed):
    rng, kind = random.Random(seed), KINDS[seed % len(KINDS)]
    habits = {name: rng.choice(values) for name, values in _NOISE.items()}
    habits["race"] = kind == "racy" or (kind != "correct" and rng.random() < 0.5)
    if kind == "blind":
        habits["blind"] = True
    if kind == "failing":
        habits["failure"] = rng.choice((302, 403, 409, 422, 500, 503))
    return habits


def expected_result(habits):
    """Return the verdict that the habits deserve, and a phrase of its reason."""
    if habits.get("failure", 0) >= 400:
        return "unknown", f"never succeeded (status {habits['failure']}"
    if "failure" in habits or "blind" in habits:
        return "unknown", "the observers see no effect"
    return ("violation", "Race between") if habits["race"] else ("valid", "ended like a serial order")


def run_flow(habits, directory):
    run = "exec $PYTHON -IS $HERE/service.py {} $HERE/habits.json"
    flow = {
        "setup": [{"request": "PUT /{unique}"}],
        "actions": {title: {"request": "POST /{unique}", "body": {"title": title}} for title in ("book", "lamp")},
        "pairs": [["book", "lamp"]],
        "observe": {"page": {"request": "GET /{unique}"}},
    }
    description = {
        "kinds": {"api": {"run": run.format("api")}, "store": {"run": run.format("store"), "clients": False}},
        "assemble": "$PYTHON -ISc \"import socket; socket.create_connection(('$REPLICAS_store', 8000))\"",
        "http": {"port": 8000, "flows": {"wishes": flow}},
    }
    shutil.copy(Path(__file__).with_name("wish_service.py"), directory / "service.py")
    (directory / "habits.json").write_text(json.dumps(habits))
    (directory / "wishes.yaml").write_text(yaml.safe_dump(description))
    (directory / "campaign.yaml").write_text("systems: wishes.yaml")
    (spec,) = load_campaign(directory / "campaign.yaml")
    result, _ = run_quietly(spec, directory / "results", threading.Event())
    assert not isinstance(result, Exception), result
    return result
