"""The network between the containers of docker-compose.yml. Its links are proxies in a Toxiproxy server that runs in
another container.

The server creates the proxies whenever it starts, from `toxiproxy.json` or `toxiproxy.nine.json` in this directory. A
test keeps these files equal to `proxy_addresses`.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from rashomon.faults.cluster import CLIENT, ClusterError, Link, NetworkError, Ping, all_links
from rashomon.faults.toxiproxy import ProxyAddress, ToxiproxyNetwork, wait_for_server
from rashomon.harness.clusters.children import READY_SECONDS
from rashomon.harness.clusters.hosts.containers import Containers
from rashomon.harness.clusters.hosts.docker.layout import API_PORT, PROXY_CLI, TOXIPROXY, listen_port
from rashomon.harness.clusters.machine_usage import describe_load
from rashomon.harness.clusters.networks.network import ping
from rashomon.harness.clusters.networks.proxies import ProxiedLinks
from rashomon.harness.mappings import without_keys
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.place import HOST
from rashomon.harness.systems.system import Place, System

_PUBLIC_PORT = 8000
_API_PROXY = "api"
"""The proxy through which the harness reaches the API of the proxy server, which listens only inside its container."""


class ProxiesInContainer(ProxiedLinks):
    def __init__(self, host: Containers) -> None:
        super().__init__()
        self._host = host
        self._is_open = False

    def connect(self) -> None:
        port = self.open_api()
        proxies = proxy_addresses(self._host.replicas)
        self._create(port, proxies)
        # Clear the links of replicas that the run does not use too, since they may have faults that were injected by hand.
        every_proxy = proxy_addresses(self._host.all_replicas())
        if unused := without_keys(every_proxy, proxies):
            others = ToxiproxyNetwork(HOST, port, unused)
            try:
                others.create()
            finally:
                others.detach()

    def close(self) -> None:
        self.close_api()
        super().close()

    def close_api(self) -> None:
        """Close the proxy server's API to this machine, and so to web pages. The links keep their conditions.

        The watchdog needs the API, so it stops for good. `apply` still repairs a server that has failed.
        """
        if self._links:
            self._links.detach()
        if self._is_open:
            self._is_open = False
            with suppress(ClusterError):  # the container may already have been removed
                self._host.engine.execute(self._host.container(TOXIPROXY), PROXY_CLI, "delete", _API_PROXY)

    def open_api(self) -> int:
        """Make the proxy server's API reachable from this machine until `close_api` or `close` is called. Returns the
        port.
        """
        self._is_open = True
        container = self._host.container(TOXIPROXY)
        port = container.ports[API_PORT]
        create = ("create", "--listen", f"[::]:{API_PORT}", "--upstream", "127.0.0.1:8474", _API_PROXY)
        deadline = time.monotonic() + READY_SECONDS
        while True:
            # This fails while the server is starting, and if a killed command has left the proxy behind.
            with suppress(ClusterError):
                self._host.engine.execute(container, PROXY_CLI, *create)
            try:
                wait_for_server(HOST, port, timeout_seconds=0.5)
                return port
            except NetworkError as error:
                if time.monotonic() > deadline:
                    raise ClusterError(self._explain_closed_api(port)) from error

    def _explain_closed_api(self, port: int) -> str:
        container = self._host.inspect(TOXIPROXY)
        if container.running and not container.health_failure:
            return (
                f"the proxy server is running, but its API did not respond on port {port} within {READY_SECONDS:.0f} s; "
                f"this machine is probably too slow ({describe_load()}): reduce the load, or use --cluster local"
            )
        reason = container.health_failure if container.running else last_line(self._host.engine.end_of_log(container))
        return f"the proxy server does not work ({reason}): see `docker logs {container.id[:12]}`"

    def restart_server(self) -> None:
        container = self._host.container(TOXIPROXY)
        if self._host.inspect(TOXIPROXY).running:
            self._host.engine.call("kill", container)
        self._host.engine.call("start", container)
        self.open_api()

    def address(self, link: Link) -> str:
        port = listen_port(link)
        return (
            f"{HOST}:{self._host.container(TOXIPROXY).ports[port]}" if link.source == CLIENT else f"{TOXIPROXY}:{port}"
        )

    def place(self, replica: str, peers: Mapping[str, str]) -> Place:
        return Place(replica, HOST, 0, 0, peers=peers)  # the host knows which ports are published

    def ping(self, link: Link, timeout_seconds: float, system: System, source: Place | None) -> Ping:
        """Ping over a link, and detect a refused connection even if Docker's port forwarding hides the refusal.

        Docker's port forwarding accepts every connection, and then closes it if the container refuses. If a ping over a
        client link ends as `closed`, this method therefore pings the container directly. That works only where the
        containers' network is reachable, as on Linux. Elsewhere, the result stays `closed`, and `may_be_refused`.
        """
        result = super().ping(link, timeout_seconds, system, source)
        if result.outcome != "closed" or source is not None:
            return result
        address = next(iter(self._host.inspect(TOXIPROXY).addresses.values()), "")
        if not address:
            return result
        direct = ping(system, link, f"{address}:{listen_port(link)}", timeout_seconds=1.0)
        if direct.outcome != "refused":
            return replace(result, may_be_refused=direct.outcome != "ok")
        return Ping(link, "refused", result.seconds, "seen in the containers' network; clients see a closed connection")


def proxy_addresses(replicas: Sequence[str]) -> dict[Link, ProxyAddress]:
    """Return the addresses of every link's proxy, from the point of view of the proxy container."""
    # Listening on [::] also accepts IPv4. With 0.0.0.0, the original Toxiproxy would restart the proxy on every /populate.
    return {
        link: ProxyAddress(f"[::]:{listen_port(link)}", f"{link.target}:{_PUBLIC_PORT}")
        for link in all_links(tuple(replicas))
    }
