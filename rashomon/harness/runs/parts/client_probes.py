"""Tests the client after the workload. `runs/client_probes.py` and `runs/meaning_probe.py` have the experiments."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from rashomon.checking.checkers.run.client_observations import misunderstanding, requests_sent
from rashomon.checking.history.events import Event
from rashomon.faults.cluster import NetworkError
from rashomon.harness.campaign.defaults import functions_of
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.runs.client_probes import probe_clients
from rashomon.harness.runs.meaning_probe import find_misunderstanding
from rashomon.harness.runs.real_part import RealRunPart


class ClientProbes(RealRunPart):
    def before_work(self, run: ActiveRun) -> None:
        if self.spec.probes_client:  # the probe takes the place of the final reads
            run.end_conditions.append(lambda: run.seconds["recovery"] is not None)

    def after_phases(self, run: ActiveRun) -> None:
        """Count the workload's requests. Then probe the client, unless the cluster does not respond or the run was
        interrupted.
        """
        started = self.started
        is_responding = run.seconds["recovery"] is not None or started.watch.ends_run
        with suppress(NetworkError):  # the network has failed, and the run will be marked as tainted
            if not self.system.traits.is_embedded and (requests := started.cluster.max_requests()) is not None:
                run.history.append(requests_sent(requests))
            if is_responding and not started.interrupt.is_set():
                for event in self._probe(started.cluster):
                    run.history.append(event)

    def _probe(self, cluster: RealCluster) -> Iterator[Event]:
        spec = self.spec
        if spec.probes_client:
            if text := find_misunderstanding(cluster, spec, self.started.interrupt):
                yield misunderstanding(text)
        elif self.system.has_own_client and spec.clients.mode == "pinned":
            yield from probe_clients(cluster, functions_of(spec.workload.name), spec.clients.timeout_seconds)
