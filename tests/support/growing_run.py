"""Writes the files of a run in progress, for the tests of its live page. No run is executed."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

SECOND = 10**9


class GrowingRun:
    """A run directory without results, to which a test adds one second after another."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.seconds = 0
        directory.mkdir(parents=True)
        (directory / "run.yaml").write_text("case: growing run\n")

    def work(self, seconds: int, rate: int = 10, latency_ms: int = 2, leader: str = "n1", down: str = "") -> None:
        """Add successful reads, and a status of each replica at the end of each second."""
        for _ in range(seconds):
            read = {"process": 0, "f": "read", "key": "x", "replica": leader}
            events = []
            for number in range(rate):
                called = self.seconds * SECOND + number * SECOND // rate + 1
                events.append({**read, "time": called, "type": "invoke"})
                events.append({**read, "time": called + latency_ms * 10**6, "type": "ok"})
            self._append("history.jsonl", events)
            self.seconds += 1
            for replica in ("n1", "n2"):
                role = "leader" if replica == leader else "follower"
                status = {"state": "down"} if replica == down else {"state": "up", "role": role, "leader": leader}
                self._append("statuses.jsonl", [{"time": self.seconds * SECOND, "replica": replica, **status}])

    def kill(self, step: str, description: str = "") -> None:
        """Add the injection (`inject`) or the healing (`heal`) of a kill of n1."""
        event = {"time": self.seconds * SECOND, "process": "nemesis", "f": step, "fault": "kill", "number": 1}
        completion = {"type": "ok", "targets": ["n1"], "description": description, "evidence": {"effective": True}}
        self._append("history.jsonl", [{**event, "type": "invoke"}, event | completion])

    def _append(self, name: str, lines: list[dict[str, Any]]) -> None:
        with (self.directory / name).open("a") as file:
            file.writelines(f"{json.dumps(line)}\n" for line in lines)
