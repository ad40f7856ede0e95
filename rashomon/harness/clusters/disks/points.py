"""Selects the crash points at which the call servers hold replicas, and reports what the replicas have reached."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from rashomon.common.crash_points import HeldCall, PassedPoint, digest_of
from rashomon.harness.clusters.call_connection import CallServers
from rashomon.secrets.redact import redact


def begin_watch(server: CallServers, replica: str, location: Mapping[str, Any], loses_power: bool = False) -> None:
    """Have the call server name and count the calls that change the files at `location`. Raises `ClusterError`."""
    server.request("disk", replica=replica, settings=location)
    server.request("watch", replica=replica, loses_power=loses_power)


class WatchedPoints:
    """The harness's side of `call_server/points.py`. Methods raise `ClusterError`. Only `held` is thread-safe."""

    def __init__(
        self, server: CallServers, location_by_replica: Mapping[str, Mapping[str, Any]], loses_power: bool = False
    ) -> None:
        self.replicas = tuple(location_by_replica)
        self._server = server
        self._selection_by_replica: dict[str, dict[str, Any]] = {}
        for replica, location in location_by_replica.items():
            begin_watch(server, replica, location, loses_power)

    def select(
        self, replicas: Collection[str], patterns: Sequence[str], skipped: Collection[str] = (), is_eager: bool = False
    ) -> None:
        """Hold each of the replicas at its next point that matches a pattern and is not skipped."""
        selection = {"patterns": list(patterns), "skipped": sorted(map(digest_of, skipped)), "is_eager": is_eager}
        for replica in replicas:
            if self._selection_by_replica.get(replica) != selection:
                self._selection_by_replica[replica] = selection
                self._server.request("select", replica=replica, **selection)

    def release(self, replicas: Collection[str]) -> None:
        """Let the replicas continue, and hold them at no further point."""
        for replica in replicas:
            self._server.request("release", replica=replica)
            self._selection_by_replica.pop(replica, None)

    def held(self) -> list[HeldCall]:
        responses = [self._server.request("held", replica=replica) for replica in list(self._selection_by_replica)]
        calls = [HeldCall(*response) for response in responses if response]
        return [held._replace(call=_printable(held.call), previous=_printable(held.previous)) for held in calls]

    def take_passed(self) -> list[PassedPoint]:
        """Return the points that the replicas have passed since the last call."""
        responses = [self._server.request("passed", replica=replica) for replica in self.replicas]
        return [PassedPoint(*fields) for response in responses for fields in response]


def _printable(call: str) -> str:
    return "".join(character if character.isprintable() else "?" for character in redact(call))
