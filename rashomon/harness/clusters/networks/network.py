"""The network interface. A network connects replicas and clients, and can impair and measure each link.

A cluster (`rashomon.harness.clusters.cluster`) has one network, which consists of directed links such as `n1->n2` and
`client->n1`::

    class Switches(ClusterNetwork):
        def address(self, link): ...        # the address at which the link's source reaches its target
        def apply(self, changes): ...       # {Link("n1", "n2"): Condition(Mode.DROP)}
        def conditions(self): ...           # the current condition of every link

Only these three methods are required. The default implementations of the other methods do nothing, or raise an error
saying that the feature is not supported.
"""

from __future__ import annotations

import http.client
import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Literal

from rashomon.common.errors import root_cause_message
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
from rashomon.harness.clusters.networks.exchange_watch import ExchangeWatch
from rashomon.harness.clusters.networks.outside import OutsideUse, describe_blocked
from rashomon.harness.clusters.recording import FinishRecording, record_in_replicas
from rashomon.harness.systems.abilities import Controllable
from rashomon.harness.systems.place import Connect, Environment
from rashomon.harness.systems.system import Place, System


class ClusterNetwork(ABC):
    """The links of one real cluster. Implements `rashomon.faults.cluster.Network`. Thread-safe, except for `open` and
    `close`.
    """

    restriction: str | None = None
    """A message that names the features which the network lacks on this machine, such as packet faults. None if all
    features are available.
    """

    @property
    def proxy_server(self) -> str | None:
        """The name and version of the proxy server that carries the links, such as `Toxiproxy 2.13.0`. None if the
        network has no proxies, or is not connected.
        """
        return None

    # Life cycle

    def open(self) -> None:  # noqa: B027
        """Start the processes that carry the links, after the host has been opened. From then on, the addresses are known."""

    def connect(self) -> None:  # noqa: B027
        """Activate all links, without any impairment. Called while the replicas are starting."""

    def find_proxies(self) -> None:  # noqa: B027
        """Learn which links go through proxies that belong to the system. Called when the replicas have started."""

    def close(self) -> None:  # noqa: B027
        """Stop controlling the links. The processes that carry the links are not stopped, because the host manages
        them. Repeated calls have no effect.
        """

    def facts(self) -> dict[str, Any]:
        """Return the JSON values that later commands, such as `rashomon status`, need from this network in order to use
        a cluster that was left running.
        """
        return {}

    def lost_address(self) -> bool:
        """Return whether the start failed because another program took one of the cluster's ports. If so, the start is
        retried.
        """
        return False

    # Addresses

    @abstractmethod
    def address(self, link: Link) -> str:
        """Return the address at which the link's source reaches its target, such as `127.0.0.1:21001` or `n1`."""

    def place(self, replica: str, peers: Mapping[str, str]) -> Place:
        """Return a `Place` with the address on which the replica must listen. `peers` holds the addresses of the other
        replicas.
        """
        host, _, port = self.address(Link(CLIENT, replica)).rpartition(":")
        return Place(replica, host, int(port), 0, peers=peers)

    def connect_from(self, member: str) -> Connect:
        """Return a function that opens connections to replicas from `member`, which is `client` or `harness`."""
        return socket.create_connection

    def run_clients(self, member: str, command: Sequence[str], variables: Environment) -> Path:
        """Start a program in the network of `client` or `harness`, and wait for it to listen on the Unix socket
        `<member>.sock`.

        Returns the path of that socket. Raises `ProgramEnded` if the program exits before it listens.
        """
        raise ClusterError("this cluster cannot run clients in separate processes")

    # Conditions

    @abstractmethod
    def apply(self, changes: Mapping[Link, Condition]) -> None: ...

    @abstractmethod
    def conditions(self) -> dict[Link, Condition]: ...

    @property
    def tainted(self) -> str | None:
        return None

    def clear(self) -> None:
        """Remove all impairments from all links. Raises `NetworkError` on failure."""
        self.apply(dict.fromkeys(self.conditions(), CLEAR))

    # Measurements

    def ping(self, link: Link, timeout_seconds: float, system: System, source: Place | None) -> Ping:
        """Measure a link with a ping. `source` is the `Place` of the link's source replica, which must be running, or
        None for a link from the clients.

        By default, the source replica sends the ping if the system supports that. Otherwise this process sends it.
        """
        if source and isinstance(system, Controllable):
            return system.ping_peer(source, link.target, timeout_seconds)
        return ping(system, link, self.address(link), timeout_seconds)

    def ping_without_replica(self, link: Link, timeout_seconds: float) -> Ping | None:
        """Measure the latency that the proxy or packet forwarder adds to a healthy link, without involving the target
        replica.

        Returns None if the network's normal `ping` already involves no replica, and can be used instead.
        """
        return None

    def max_requests(self) -> Mapping[str, int] | None:
        """Return an upper bound on the number of requests that clients have sent to each replica, or None if traffic is
        not counted.
        """
        return None

    def outside_uses(self) -> list[OutsideUse]:
        """Return the connections that the containers of a Compose project have tried to open to other hosts."""
        return []

    def blocked_connections(self) -> str | None:
        """Return a message about the connections to outside servers that were blocked, or None if there are none."""
        return describe_blocked(self.outside_uses())

    def describe_bypass(self) -> str | None:
        """Return a message if links between replicas had faults that could not reach a part of their traffic, or None."""
        return None

    def explain_failed_start(self, message: str) -> str:
        """Return the message of a failed start, with the part that the network may have had in the failure."""
        return message

    def watch_exchanges(self) -> ExchangeWatch:
        """Return an object that lists the requests on all links, and can hold one back."""
        raise ClusterError("this cluster has no network namespaces, so it cannot watch requests: see `rashomon doctor`")

    def start_recording(self, system: System, places: Sequence[Place]) -> FinishRecording:
        """Begin to record the traffic between the replicas. Raises `ClusterError` or `NetworkError` if that is impossible.

        By default, the replicas have to record their own messages.
        """
        return record_in_replicas(system, places)

    # Packet faults

    @property
    def baseline_packet_faults(self) -> PacketFaults:
        raise _packet_faults_unsupported()

    def set_packet_faults(self, changes: Mapping[Link, PacketFaults]) -> None:
        raise _packet_faults_unsupported()

    def probe_delivery(self, link: Link, messages: int) -> DeliveryStats:
        raise _packet_faults_unsupported()

    def packets_hit(self) -> PacketsHit | None:
        return None


def _packet_faults_unsupported() -> ClusterError:
    return ClusterError("this cluster cannot drop, duplicate or delay individual messages: use `cluster: simulated`")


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
        outcome, detail = "closed", root_cause_message(error)
    return Ping(link, outcome, time.monotonic() - began, detail)
