"""Extracts `messages.jsonl` from the action logs of real replicas, so that a scenario's story can show its messages.

The file has the `send`, `state` and `log` steps of a trace (see `rashomon.harness.history.trace`), with times on the
history's clock. Real replicas record neither their background messages, nor whether a message arrived.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from rashomon.harness.files import write_atomically
from rashomon.harness.history.trace import MAX_STEPS, Step
from rashomon.harness.invariants.recorded_actions import action_lines
from rashomon.harness.report.trace_file import SENT_MESSAGES_FILE
from rashomon.harness.spec.run import RunSpec


def write_sent_messages(spec: RunSpec, directory: Path, began_ns: int) -> None:
    """Write `messages.jsonl`, unless an action log is missing or incomplete, or there are too many messages.

    `began_ns` is the time on the monotonic clock at which the history's clock was 0.
    """
    steps: list[Step] = []
    for replica in spec.replica_names:
        path = directory / "logs" / f"{replica}.acts.jsonl"
        if not path.exists():
            return
        for time_ns, _, line in action_lines(replica, path):
            if "end" in line or len(steps) > MAX_STEPS:
                return
            steps += ({"time": time_ns - began_ns, "replica": replica, **step} for step in _steps(line))
    steps.sort(key=lambda step: step["time"])
    write_atomically(directory / SENT_MESSAGES_FILE, "".join(f"{json.dumps(step)}\n" for step in steps))


def _steps(line: dict[str, Any]) -> Iterator[Step]:
    if "state" in line:
        yield {"what": "state", **line["state"]}
    if "log" in line:
        yield {"what": "log", "text": line["log"]}
    for kind, peer, message, _ in line.get("acts", ()):
        if kind == "send":
            yield {"what": "send", "peer": peer, "key": "", "message": message}
