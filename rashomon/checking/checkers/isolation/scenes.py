"""The checker `scenes`, which reports what the generated scenes of a run have shown."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.events import Event, recorded_by_harness
from rashomon.checking.history.scenes import SCENES, SceneProof, SceneReport

SCENES_BY_LEVEL = "scenes_by_level"


class Scenes(Checker):
    """Reports the violations of the scenes that the option `scene_seconds` of `list-append` generates."""

    name = SCENES
    question = "Did generated interleavings of transactions satisfy the levels that an SQL cluster promises?"

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        reports = [msgspec.convert(event["report"], SceneReport) for event in recorded_by_harness(history, SCENES)]
        if not reports:
            return self._unknown("no interleaving was run: set `scene_seconds` of `list-append`")
        findings = [self._finding(proof) for report in reports for proof in report.proofs]
        has_doubt = any(report.doubt for report in reports)
        return CheckResult(
            self.name,
            "violation" if findings else "unknown" if has_doubt else "valid",
            " ".join(report.sentence for report in reports).rstrip("."),
            findings,
            {SCENES_BY_LEVEL: {report.level: report.scenes for report in reports}},
        )

    def _finding(self, proof: SceneProof) -> Finding:
        lines = [proof.headline, *proof.reasons, proof.recurrence]
        lines.append(f"The directory of the run has its script, {proof.file_name}.")
        return Finding(self.name, proof.anomaly, "\n".join(lines), prefix_end=0, scene=proof)  # it precedes all faults
