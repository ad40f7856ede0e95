"""Implements the option `scene_seconds`: runs the interleavings of `harness/scenes/` before the workload begins."""

from __future__ import annotations

import time
from dataclasses import asdict

from rashomon.checking.history.events import harness_event
from rashomon.checking.history.scenes import SCENE_SECONDS, SCENES
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.runs.real_part import RealRunPart
from rashomon.harness.scenes.levels import OVERTIME_FACTOR, required_levels
from rashomon.harness.scenes.search import find_venue, search_levels


class SceneRuns(RealRunPart):
    def after_start(self) -> None:
        """Run the interleavings at each level, and save the script of each finding."""
        started = self.started
        seconds = self.spec.workload.options[SCENE_SECONDS]
        started.seconds_outside_setup += seconds
        deadline = time.monotonic() + OVERTIME_FACTOR * seconds

        def must_end() -> bool:
            return started.interrupt.is_set() or time.monotonic() > deadline

        venue = find_venue(started.cluster)
        levels = required_levels(self.spec)
        self._reports = list(search_levels(venue, levels, seconds, self.spec.seed, must_end)) if venue else []
        for proof in (proof for report in self._reports for proof in report.proofs):
            (started.record.directory / proof.file_name).write_text(proof.script, "utf-8")

    def before_work(self, run: ActiveRun) -> None:
        for report in self._reports:
            run.history.append(harness_event(SCENES, report.sentence, report=asdict(report)))
