"""The base of the hosts whose replicas are containers. Commands that only look for containers do not import it."""

from __future__ import annotations

from abc import abstractmethod

from rashomon.faults.cluster import ClusterError
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.hosts.docker.engine import Container, Engine
from rashomon.harness.clusters.hosts.host import Host


class DockerHost(Host):
    """A host whose replicas are containers."""

    _engine: Engine | None = None

    @property
    def engine(self) -> Engine:
        if self._engine is None:
            raise ClusterError("the cluster is not up")
        return self._engine

    @abstractmethod
    def container(self, name: str, /) -> Container: ...

    def pause(self, replica: str) -> None:
        self.engine.call("pause", self.container(replica))

    def resume(self, replica: str) -> None:
        self.engine.call("unpause", self.container(replica))

    def _await_kill(self, replica: str, seconds: float = 10.0) -> None:
        if not wait_until(lambda: self.state(replica) == "down", seconds):
            raise ClusterError(f"{replica} is still running {seconds:.0f} s after docker kill")

    def _close_engine(self) -> None:
        if self._engine:
            self._engine.close()
            self._engine = None
