"""Writes results directories quickly, for tests and benchmarks of the home page. No run is executed."""

from __future__ import annotations

import itertools
import json
import os
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

_LONG_AGO = datetime(2026, 1, 5, 12, tzinfo=UTC)


class StoredResults:
    """A results directory. Each entry that is added starts a minute after the previous entry."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self._times = (_LONG_AGO + timedelta(minutes=minute) for minute in itertools.count())

    def run(
        self, *anomalies: str, seed: int = 1, system: str = "raft", campaign: str = "nightly", **fields: Any
    ) -> Path:
        """Add a run, which is a violation if it has anomalies. `fields` override the fields of `results.json`."""
        started = fields.pop("started", None) or next(self._times)
        verdict = fields.get("verdict", "violation" if anomalies else "valid")
        results = {
            "campaign": campaign,
            "case": f"{system}, register, kill, seed {seed}",
            "seed": seed,
            "cluster": "simulated",
            "replicas": 3,
            "system": {"name": system},
            "workload": {"name": "register"},
            "nemesis": "kill",
            "verdict": verdict,
            "as_expected": verdict == fields.get("expect", "valid"),
            "anomalies": anomalies,
            "headline": anomalies[0].capitalize() if anomalies else "No violation found",
            "started": started.isoformat(),
            "faults": {"injected": 2, "verified": 2},
        }
        return self._write(campaign, started, f"{system}-seed-{seed}", "results.json", results | fields)

    def exploration(self, first_seed: int, runs: int, saved: Path | None = None) -> Path:
        """Add an exploration of the default case, which found a lost write if it has a `saved` run."""
        started = next(self._times) - timedelta(seconds=90 if saved else 0)
        findings = [{"checker": "linearizable", "anomaly": "lost write", "folder": str(saved)}] if saved else []
        outcome = {"verdict": "violation" if saved else "valid", "as_expected": not saved, "runs": runs}
        case = {"case": "raft, register, kill", "first_seed": first_seed, "proving": runs, "findings": findings}
        content = {"started": started.isoformat(), **outcome, "cases": [case | outcome]}
        return self._write("nightly", started, "explore", "explore.json", content)

    def _write(self, campaign: str, started: datetime, name: str, file: str, content: dict[str, Any]) -> Path:
        directory = self.root / campaign / f"{started.astimezone(UTC):%Y%m%dT%H%M%S}-{name}"
        directory.mkdir(parents=True)
        (directory / file).write_text(json.dumps(content))
        return backdate(directory)


def backdate(directory: Path) -> Path:
    """Make a directory and its files look as if they were written long ago."""
    for path in (directory, *directory.iterdir()):
        os.utime(path, (_LONG_AGO.timestamp(),) * 2, follow_symlinks=False)
    return directory
