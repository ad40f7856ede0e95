"""Runs `echo_node.py` in short campaigns."""

from __future__ import annotations

import json
import os
import sys
import threading
from pathlib import Path
from typing import Any

import pytest

from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.simulator.programs.clock_choice import why_no_virtual_time

SOURCE = Path(__file__).with_name("echo_node.py").read_text()
PYTHON = os.path.realpath(sys.executable)
REAL_TIME = {"clock": "real"}

needs_tracer = pytest.mark.skipif(why_no_virtual_time() is not None, reason="needs a machine with virtual time")
both_clocks = pytest.mark.parametrize("clock", ["real", pytest.param("virtual", marks=needs_tracer)])


def write_program(path: Path, text: str = f"#!{PYTHON} -IS\n{SOURCE}") -> Path:
    path.write_bytes(text.encode())
    path.chmod(0o755)
    return path


def campaign_of(mode: str = "", options: dict[str, Any] | None = None, **keys: Any) -> dict[str, Any]:
    system = {"maelstrom": {"bin": "./node.py", "args": [mode] if mode else [], **(options or {})}}
    return {"systems": system, "replicas": 2, "duration_seconds": 0.3, "minimum_operations": 1, **keys}


def spec_of(directory: Path, mode: str = "", options: dict[str, Any] | None = None, **keys: Any) -> RunSpec:
    if not (directory / "node.py").exists():
        write_program(directory / "node.py")
    (spec,) = parse_campaign(campaign_of(mode, options, **keys), directory / "campaign.yaml")
    return spec


def run_node(directory: Path, mode: str = "", options: dict[str, Any] | None = None, **keys: Any) -> RunResult:
    return run(spec_of(directory, mode, options, **keys), directory / "run", NoProgress(), threading.Event())


def read_lines(path: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in path.read_text().splitlines()]
