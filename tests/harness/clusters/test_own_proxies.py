"""Attributing the connections to a Compose project's own proxies. The servers are real, and the containers are imitated."""

import socket
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
import requests

from rashomon.harness.clusters.networks.between_containers import OwnProxies
from tests.support.ports import free_port
from tests.support.proxy import ProxyProcess

pytestmark = pytest.mark.slow

REPLICAS = {"n1": "left", "n2": "right"}


@pytest.fixture
def project():
    """Return a function that takes the upstreams of each server by port, and returns the project's proxies."""
    with ExitStack() as stack:

        def create(upstreams_by_server, others=()):
            api_ports = {}
            for name, upstreams in upstreams_by_server.items():
                server = ProxyProcess()
                stack.callback(server.stop)
                api_ports[name] = server.port
                for port, upstream in upstreams.items():
                    proxy = {"name": str(port), "listen": f"127.0.0.1:{port}", "upstream": upstream}
                    requests.post(f"http://127.0.0.1:{server.port}/proxies", json=proxy, timeout=5).raise_for_status()
            services = REPLICAS | {name: name for name in (*upstreams_by_server, *others)}
            keys = {service: {} for service in services.values()}
            keys |= {service: {"networks": {"default": {"aliases": ["any"]}}} for service in REPLICAS.values()}
            host = SimpleNamespace(
                networks={name: {f"10.0.0.{number}": []} for number, name in enumerate(services, 1)},
                instances={name: SimpleNamespace(service=service, key=service) for name, service in services.items()},
                compose_file=SimpleNamespace(services=keys),
                state=lambda name: "up",
                container=lambda name: SimpleNamespace(command=["/toxiproxy"]),
            )

            def connect_from(name):
                port = api_ports.get(name) or free_port()
                return lambda address, seconds: socket.create_connection(("127.0.0.1", port), seconds)

            return OwnProxies(host, list(REPLICAS), connect_from)

        yield create


@pytest.mark.long
def test_a_proxy_belongs_to_the_one_replica_at_the_end_of_its_chain(project):
    first, second, third, to_database, to_any = (free_port() for _ in range(5))
    outer = {first: "left:80", second: f"inner:{third}", to_database: "db:5432", to_any: "any:80"}
    proxies = project({"outer": outer, "inner": {third: "10.0.0.2:80"}}, others=["db"])
    assert proxies.read() == {("outer", first): "n1", ("outer", second): "n2", ("inner", third): "n2"}
    assert proxies.containers == {"outer", "inner"}
    known = [("client", "outer", to_any), ("inner", "n2", 80), ("n1", "outer", second), ("n1", "outer", to_database)]
    assert proxies.describe_unattributed(known) is None
    assert "of the service outer leads to n1 and n2" in proxies.describe_unattributed([*known, ("n2", "outer", to_any)])


@pytest.mark.parametrize(
    ("connections", "is_named"),
    [
        ([("n1", "relay", 80), ("relay", "n2", 80)], True),
        ([("n1", "relay", 80), ("n2", "relay", 80)], False),
        ([("client", "relay", 80), ("relay", "n2", 80)], False),
        ([("n1", "relay", 80), ("relay", "n2", 80), ("n1", "n2", 80)], False),
    ],
)
def test_another_relay_is_named_if_it_is_the_only_way_between_the_replicas(project, connections, is_named):
    proxies = project({}, others=["relay"])
    assert proxies.read() == {}
    assert ("through the service relay" in (proxies.describe_unattributed(connections) or "")) == is_named


def test_a_load_balancer_between_the_replicas_is_named_although_they_also_talk_directly(project):
    connections = [("n1", "nginx", 80), ("nginx", "n2", 80), ("n1", "n2", 80)]
    assert "through the service nginx" in project({}, others=["nginx"]).describe_unattributed(connections)
