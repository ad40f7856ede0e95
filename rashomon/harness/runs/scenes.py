"""Plays the generated scenes of a run, before its workload and its faults begin."""

from __future__ import annotations

import threading
import time
from dataclasses import asdict
from pathlib import Path

from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.history.events import Event, harness_event
from rashomon.harness.history.scenes import SCENE_SECONDS, SCENES
from rashomon.harness.scenes.levels import OVERTIME_FACTOR, required_levels
from rashomon.harness.scenes.search import find_venue, search_levels
from rashomon.harness.spec.run import RunSpec


def play_scenes(spec: RunSpec, cluster: RealCluster, directory: Path, interrupt: threading.Event) -> list[Event]:
    """Save the script of each finding, and return an event for each level."""
    seconds = spec.workload.options[SCENE_SECONDS]
    deadline = time.monotonic() + OVERTIME_FACTOR * seconds

    def must_end() -> bool:
        return interrupt.is_set() or time.monotonic() > deadline

    venue = find_venue(cluster)
    reports = list(search_levels(venue, required_levels(spec), seconds, spec.seed, must_end)) if venue else []
    for proof in (proof for report in reports for proof in report.proofs):
        (directory / proof.file_name).write_text(proof.script, "utf-8")
    return [harness_event(SCENES, report.sentence, report=asdict(report)) for report in reports]
