"""Adds the faults at crash points to a run. `engine/point_triggers.py` injects them."""

from __future__ import annotations

from rashomon.harness.engine.point_triggers import PointStream
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.runs.real_part import RealRunPart


class CrashPoints(RealRunPart):
    """With `skip_idle_time`, a crash ends the run, and a violation or a lack of crash points ends its working phase."""

    def before_work(self, run: ActiveRun) -> None:
        spec = self.spec
        started = self.started
        streams = [
            PointStream(stream, spec, started.cluster, run.history, run.clients)
            for stream in spec.nemesis.point_streams
        ]
        run.triggers += (stream.run for stream in streams)
        if spec.skip_idle_time and not spec.require:
            run.is_work_done = lambda: started.has_new_violation() or any(stream.lacks_points() for stream in streams)
            run.end_conditions.append(started.death.is_set)
