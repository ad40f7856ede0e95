"""Builds the stories of simulated scenarios and of handwritten traces, without writing reports."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.campaign.locate import builtin_campaigns
from rashomon.harness.report.narration.story import Story, read_story
from rashomon.harness.report.run_directory import read_run_directory
from rashomon.harness.spec.run import RunSpec


def builtin_scenarios() -> list[RunSpec]:
    paths = [path for path in builtin_campaigns().values() if "scenario:" in path.read_text("utf-8")]
    return [case for path in paths for case in load_campaign(path, Overrides(cluster="simulated")) if case.scenario]


def story_in(directory: Path) -> Story:
    story = read_story(read_run_directory(directory))
    assert story is not None
    return story


def lines_of(story: Story) -> list[str]:
    return [story.text(row) for row in story.text_rows()]


def send(
    ms: float, link: str, kind: str = "ping", arrives_ms: float | None = None, **fields: Any
) -> list[dict[str, Any]]:
    """The steps of a message on a link such as `n1->n2`. It arrives after 1 ms by default."""
    source, target = link.split("->")
    common = {"key": f"{link} {kind} {ms}", "message": {"type": kind, **fields}}
    return [
        step(ms, "send", source, peer=target, **common),
        step(ms + 1 if arrives_ms is None else arrives_ms, "deliver", target, peer=source, **common),
    ]


def step(ms: float, what: str, replica: str, **more: Any) -> dict[str, Any]:
    return {"time": round(ms * 1e6), "what": what, "replica": replica, **more}


def write_run(
    directory: Path,
    steps: list[dict[str, Any]],
    point: dict[str, Any] | None = None,
    system: str = "multi-paxos",
    cluster: str = "simulated",
    **results: Any,
) -> Path:
    """Write the files of a run of three replicas that has a scenario without operations, and these steps."""
    spec = {"cluster": cluster, "replicas": 3, "system": {"name": system}, "scenario": {"name": "test", "point": point}}
    (directory / "run.yaml").write_text(json.dumps(spec), "utf-8")
    (directory / "results.json").write_text(json.dumps({"verdict": "valid", **results}), "utf-8")
    lines = "".join(json.dumps(step) + "\n" for step in sorted(steps, key=lambda step: step["time"]))
    (directory / ("trace.jsonl" if cluster == "simulated" else "messages.jsonl")).write_text(lines, "utf-8")
    return directory
