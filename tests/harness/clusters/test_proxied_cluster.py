"""Tests the startup timeout of real clusters, and the error messages of clusters that fail to start."""

from __future__ import annotations

import time
from types import SimpleNamespace

import pytest
from inline_snapshot import snapshot

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.health import wait_until_healthy
from rashomon.harness.clusters.kinds import processes_behind_proxies
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas
from rashomon.harness.systems.system import Place
from tests.support.snapshots import message_matches


class RespondsWith503(BuiltinReplicas):
    def is_ready(self, place: Place) -> bool:
        self.last_error = "RuntimeError (client.py:9): status 503" if place.replica == "n2" else "TimeoutError"
        return place.replica == "n1"

    def status(self, place: Place) -> dict[str, str]:
        return {"role": "leader"}


class NeverLed(BuiltinReplicas):
    def is_ready(self, place: Place) -> bool:
        return True

    def status(self, place: Place) -> dict[str, str]:
        return {"role": "follower"}


def test_a_replica_that_responds_with_a_status_is_not_called_silent(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = processes_behind_proxies(2, RespondsWith503("raft"))
    cluster._replicas.places = {replica: Place(replica, "127.0.0.1", 1, 2) for replica in cluster.replicas}
    monkeypatch.setattr(cluster._replicas, "deaths", list)
    monkeypatch.setattr(cluster.host, "end_of_log", lambda replica: "")
    with pytest.raises(
        ClusterError,
        check=message_matches(snapshot(r"n2 gave no usable response \(RuntimeError \(client.py:9\): status 503\)$")),
    ):
        wait_until_healthy(cluster._replicas, time.monotonic())


@pytest.mark.parametrize(
    ("replicas", "sentence"),
    [
        (3, snapshot("the cluster was not healthy within 23 s: no replica became leader, only follower$")),
        (25, snapshot("only follower; this machine may be too slow for 25 replicas: use fewer, or raise")),
    ],
)
def test_many_replicas_get_more_time_and_a_hint(monkeypatch: pytest.MonkeyPatch, replicas: int, sentence: str) -> None:
    cluster = processes_behind_proxies(replicas, NeverLed("raft"))
    cluster._replicas.places = {replica: Place(replica, "127.0.0.1", 1, 2) for replica in cluster.replicas}
    monkeypatch.setattr(cluster._replicas, "deaths", list)
    with pytest.raises(ClusterError, check=message_matches(sentence)):
        wait_until_healthy(cluster._replicas, time.monotonic())


@pytest.mark.slow
def test_slow_restarts_do_not_use_up_the_time_for_the_election(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now, time=lambda: clock.now)
    clock.sleep = lambda seconds: setattr(clock, "now", clock.now + seconds)
    for module in ("harness.clusters.cluster", "faults.timing"):
        monkeypatch.setattr(f"rashomon.{module}.time", clock)

    class ElectsInThreeSeconds(NeverLed):
        def begin_run(self, *arguments) -> None:
            self.elected_at = clock.now + 3

        def status(self, place: Place) -> dict[str, str]:
            return {"role": "leader" if clock.now >= self.elected_at else "follower"}

    cluster = processes_behind_proxies(1, ElectsInThreeSeconds("raft"))
    cluster._replicas.places = {"n1": Place("n1", "127.0.0.1", 1, 2)}
    cluster._replicas.has_run = True
    monkeypatch.setattr(cluster._replicas, "deaths", list)
    monkeypatch.setattr(cluster, "_repair", lambda: clock.sleep(cluster.ready_seconds - 1))
    cluster.begin_run("second", seed=1)
    assert cluster.status("n1") == {"role": "leader"}
