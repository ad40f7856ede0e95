"""Runs `rashomon` as a subprocess with a private state directory, so that tests can see what it leaves behind."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from rashomon.harness.clusters.process_ids import ProcessId, find_marked, is_alive
from tests.support.waiting import wait_for

LIMIT_SECONDS = 60.0
RECOVERY_SECONDS = 10
"""For campaigns that lose a write or a replica. Such a run waits for all of `recovery_seconds`, which is 60 by default."""


def with_short_recovery(campaign: str) -> str:
    """Add `recovery_seconds` to the text of a campaign."""
    return f"{campaign}\nrecovery_seconds: {RECOVERY_SECONDS}\n"


class Trial:
    """Runs `rashomon` with a private state directory, so that a test can see what it leaves behind."""

    def __init__(self, directory: Path, own_state: bool = True) -> None:
        """Containers need the shared state directory, because its lock ensures that only one command uses them at a time."""
        self.folder = directory
        self.state = directory / "state"
        self.state.mkdir()
        self.results = directory / "results"
        self._own_state = own_state
        self.prefix: list[str] = []
        """The prefix of every command line."""
        self.place: Path | None = None
        """Where commands are called; None: where the tests are."""
        self._earlier_logs: set[Path] = set()

    def start(self, campaign: str, *options: str, **streams: Any) -> subprocess.Popen[str]:
        file = self.folder / "trial.yaml"
        file.write_text(textwrap.dedent(campaign))
        self._earlier_logs = self._harness_logs()
        return self.begin("run", str(file), "--results", str(self.results), *options, **streams)

    def wait_for_phase(self, process: subprocess.Popen[str], phase: str) -> None:
        """Wait until the campaign from `start` logs the beginning of a phase. Only a terminal would show the phases."""

        def has_begun() -> bool:
            has_ended = process.poll() is not None
            if any(f": {phase}\n" in log.read_text() for log in self._harness_logs() - self._earlier_logs):
                return True
            assert not has_ended, f"it ended before {phase!r}"
            return False

        wait_for(has_begun, 5 * LIMIT_SECONDS)

    def _harness_logs(self) -> set[Path]:
        return set(self.results.glob("[!.]*/*/harness.log"))  # the check for free space uses a short-lived `.room*`

    def run(self, *arguments: str) -> tuple[int, str]:
        """Run a command to its end. If it hangs, the time limit of the test ends it."""
        with ended(self.begin(*arguments)) as process:
            output, _ = process.communicate()
        return process.returncode, output

    def begin(self, *arguments: str, **streams: Any) -> subprocess.Popen[str]:
        own_state = {"TMPDIR": str(self.state)} if self._own_state else {}
        return subprocess.Popen(
            [*self.prefix, sys.executable, "-m", "rashomon.cli.main", *arguments],
            text=True,
            cwd=self.place,
            env={**os.environ, **own_state, "PYTHONUNBUFFERED": "1", "RASHOMON_TRIAL": str(self.folder)},
            **{"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, **streams},
        )

    def records(self) -> list[Path]:
        return list(self.state.glob("rashomon-*/records/*"))

    def children(self) -> dict[str, ProcessId]:
        """Every process on record now, by its name."""
        found: dict[str, ProcessId] = {}
        for path in self.records():
            if path.suffix == ".json":
                children = json.loads(path.read_text())["children"]
                found.update({name: ProcessId(*process) for name, process in children.items()})
        return found

    def running(self) -> list[ProcessId]:
        """Every process that descends from a command of this trial, on record or not. Empty where there is no /proc."""
        return find_marked(f"RASHOMON_TRIAL={self.folder}")

    def run_directory(self) -> Path:
        return (self.results / "latest").resolve()

    def outcome(self) -> dict[str, Any]:
        results: dict[str, Any] = json.loads((self.run_directory() / "results.json").read_text())
        return results

    def notes(self) -> str:
        return "\n".join(self.outcome()["notes"])

    def has_happened(self, *words: str) -> bool:
        """Whether a line of the history holds all of these."""
        history = self.run_directory() / "history.jsonl"
        return history.exists() and any(
            all(word in line for word in words) for line in history.read_text().splitlines()
        )

    def assert_nothing_left(self, started: dict[str, ProcessId]) -> None:
        wait_for(lambda: not any(is_alive(process) for process in started.values()))
        assert self.records() == []
        assert list(self.state.glob("rashomon-*/data/*")) == []


@contextmanager
def ended(process: subprocess.Popen[str]) -> Iterator[subprocess.Popen[str]]:
    """Ensures that the harness does not outlive the test, even if the test fails."""
    try:
        yield process
    finally:
        if process.poll() is None:
            process.kill()
        process.communicate(timeout=LIMIT_SECONDS)
