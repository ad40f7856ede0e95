"""THE CONTRACT of a network: what can be cut between replicas and clients, and measured?

A cluster (`rashomon.harness.clusters.cluster`) has one network. It consists of directed links, `n1->n2` and `client->n1`::

    class Switches(Network):
        def address(self, link): ...        # where the source of the link finds its target
        def apply(self, changes): ...       # {Link("n1", "n2"): Condition(Mode.DROP)}
        def conditions(self): ...           # of all links

These three methods are enough. The others have defaults, which do nothing, or say that the network can't do it.
"""

from __future__ import annotations

import http.client
import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Literal

from rashomon.faults.cluster import (
    CLEAR,
    CLIENT,
    ClusterError,
    Condition,
    DeliveryStats,
    Link,
    PacketFaults,
    PacketsHit,
    Ping,
)
from rashomon.harness.systems.client import Connect
from rashomon.harness.systems.shipped_replicas import plain_reason
from rashomon.harness.systems.system import Place, System


class ClusterNetwork(ABC):
    """The links of one cluster: also a `rashomon.faults.cluster.Network`. Thread-safe, except `open` and `close`."""

    restriction: str | None = None
    """What it can't do only because this machine doesn't allow it, for people."""

    # Life

    def open(self) -> None:  # noqa: B027
        """Start what carries the links. Addresses are known from now on. The host is open already."""

    def connect(self) -> None:  # noqa: B027
        """Let all links work, and be clear. Called when the replicas are starting."""

    def close(self) -> None:  # noqa: B027
        """Let go of the links, which the host ends or leaves running. Called again, it does nothing."""

    def add(self, replica: str) -> None:
        """Connect one more replica with all others and with the clients, while a run goes on. Its host can start it."""
        raise ClusterError(f"{replica} can't join this network: start the cluster with more replicas")

    def facts(self) -> dict[str, Any]:
        """Return what commands need to know of a network that is left running."""
        return {}

    def lost_address(self) -> bool:
        """Whether the start has failed because another program took an address: then it is worth another try."""
        return False

    # Addresses

    @abstractmethod
    def address(self, link: Link) -> str:
        """Return where the source of the link finds its target: `127.0.0.1:21001`, or `n1`."""

    def place(self, replica: str, peers: Mapping[str, str]) -> Place:
        """Return where a replica has to listen. `peers` is where it finds the others."""
        host, _, port = self.address(Link(CLIENT, replica)).rpartition(":")
        return Place(replica, host, int(port), 0, peers=peers)

    def connect_from(self, member: str) -> Connect:
        """Return what opens connections from `client` or `harness` to replicas."""
        return socket.create_connection

    def run_clients(self, member: str, command: Sequence[str], variables: Mapping[str, str]) -> Path:
        """Run a program where `client` or `harness` is. It listens at the Unix socket `<member>.sock` in its folder.

        Returns the path of that socket. Raises `ProgramEnded` if the program ends before it listens.
        """
        raise ClusterError("clients have no processes of their own here")

    # Conditions

    @abstractmethod
    def apply(self, changes: Mapping[Link, Condition]) -> None: ...

    @abstractmethod
    def conditions(self) -> dict[Link, Condition]: ...

    @property
    def tainted(self) -> str | None:
        return None

    def clear(self) -> None:
        """Clear all links. Raises `NetworkError`."""
        self.apply(dict.fromkeys(self.conditions(), CLEAR))

    # Measurements

    def ping(self, link: Link, timeout_seconds: float, system: System, source: Place | None) -> Ping:
        """Measure a link. `source` is the place of the replica where it begins, which is up; None for a client.

        By default the replica itself sends the system's ping, or this process does.
        """
        answer = system.ping_peer(source, link.target, timeout_seconds) if source else None
        return answer or ping(system, link, self.address(link), timeout_seconds)

    def ping_without_replica(self, link: Link, timeout_seconds: float) -> Ping | None:
        """Measure how long what carries a clear link takes to answer, whatever its replica does.

        None if no replica answers the usual pings, so that they show it.
        """
        return None

    def most_requests(self) -> Mapping[str, int] | None:
        """Return how many requests clients can have sent to each replica at most, since the start; None if nobody counts."""
        return None

    # Single packets

    @property
    def baseline_packet_faults(self) -> PacketFaults:
        raise _cannot_hit_packets()

    def set_packet_faults(self, changes: Mapping[Link, PacketFaults]) -> None:
        raise _cannot_hit_packets()

    def probe_delivery(self, link: Link, messages: int) -> DeliveryStats:
        raise _cannot_hit_packets()

    def packets_hit(self) -> PacketsHit | None:
        return None


def _cannot_hit_packets() -> ClusterError:
    return ClusterError("this cluster cannot lose, repeat or delay single messages: use a simulated one")


def ping(system: System, link: Link, address: str, timeout_seconds: float) -> Ping:
    """Send the system's ping to `address` (`host:port`), and measure its outcome and duration."""
    began = time.monotonic()
    outcome: Literal["ok", "timeout", "refused", "closed"]
    detail = ""
    try:
        system.ping(address, timeout_seconds)
        outcome = "ok"
    except TimeoutError:
        outcome = "timeout"
    except ConnectionRefusedError:
        outcome = "refused"
    except (OSError, http.client.HTTPException) as error:
        outcome, detail = "closed", plain_reason(error)
    return Ping(link, outcome, time.monotonic() - began, detail)
