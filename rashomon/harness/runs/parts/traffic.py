"""Records the traffic of a run, if it can explain a finding or the user keeps the run's data."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.harness.diagnosis.explanation.packets.received_writes import count_received_writes
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.runs.kept_data import keeps_data
from rashomon.harness.runs.real_part import RealRunPart


class TrafficRecording(RealRunPart):
    def after_start(self) -> None:
        started = self.started
        cluster = started.cluster
        self._finish = None
        if started.interrupt.is_set():
            return
        try:
            if self.spec.ballast_mib and not keeps_data():
                started.record.why_not_recorded = "the run has filler data"
            elif started.workload.has_unique_values or keeps_data():
                self._finish = cluster.start_recording()
                if cluster.promotions:
                    cluster.promotions.received_writes = partial(count_received_writes, self._finish, started.history)
        except (ClusterError, NetworkError) as error:
            started.record.why_not_recorded = str(error)

    def after_phases(self, run: ActiveRun) -> None:
        record = self.started.record
        try:
            if self._finish is not None:
                proxies = self.started.cluster.services.toxiproxies
                record.recording = replace(self._finish(), began_ns=self.started.history.began_ns, proxies=proxies)
        except (ClusterError, NetworkError, OSError) as error:
            record.why_not_recorded = str(error)
