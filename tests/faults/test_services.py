"""Compose services as fault targets, and links that are selected with `from` and `to`."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.common.fault_catalog import fault_problem, make_fault
from rashomon.faults.cluster import Link
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import RunContext
from rashomon.faults.services import ServiceMap, every_link
from rashomon.faults.targets import choose_targets
from tests.support.fake_cluster import FakeCluster, FakeNetwork

SERVICES = ServiceMap(
    instances={"api": ("n1", "n2", "n3"), "db": ("db",), "primary": ("service-primary",), "offline": ("offline",)},
    others=("db", "service-primary", "offline"),
    links=tuple(Link(*ends) for replica in ("n1", "n2", "n3") for ends in ((replica, "db"), ("db", replica))),
    reserved=frozenset({"primary"}),
    unavailable={"migrate": "it is a job"},
)
RUN = RunContext("local", ("n1", "n2", "n3"), "shop.yaml", None, services=SERVICES)


class Project(FakeCluster):
    services = SERVICES

    def __init__(self) -> None:
        super().__init__(3)
        self.network = FakeNetwork(every_link(self.replicas, SERVICES))
        self.states |= dict.fromkeys(SERVICES.others, "up")
        self.clocks |= dict.fromkeys(SERVICES.others, self.clocks["n1"])

    def status(self, replica: str) -> dict[str, Any] | None:
        if replica in self.replicas:
            return super().status(replica)
        return {} if self.states[replica] == "up" else None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("target", "possible"),
    [
        ("db", {"db"}),
        ("api", {"n1", "n2", "n3"}),
        ("all of api", {"n1 n2 n3"}),
        ("service primary", {"service-primary"}),
        ("primary", {"n1"}),
        ("all", {"n1 n2 n3"}),
        ("majority", {"n1 n2", "n1 n3", "n2 n3"}),
    ],
)
def test_only_a_name_selects_a_service_that_is_not_a_replica(target: str, possible: set[str]) -> None:
    assert {" ".join(choose_targets(target, Project(), random.Random(seed)).replicas) for seed in range(30)} == possible


@pytest.mark.parametrize(
    ("name", "options", "description", "links"),
    [
        ("kill", {"target": "db"}, "db", ""),
        ("pause", {"target": "api"}, "n1 (api)", ""),
        ("partition", {"target": "db"}, "isolate: db | n1 n2 n3, drop", "db->n1 db->n2 db->n3 n1->db n2->db n3->db"),
        ("partition", {"target": "db", "shape": "one-way"}, "one-way: nothing from db, drop", "db->n1 db->n2 db->n3"),
        ("partition", {"from": "n2", "to": "db"}, "links: from n2 to db, drop", "n2->db"),
        ("reset", {"from": "api", "to": "db"}, "on 3 links from api to db", "n1->db n2->db n3->db"),
        ("reset", {"from": "client", "to": "leader"}, "on 1 link from client to leader", "client->n1"),
        ("reset", {"to": "n1"}, "on 4 links to n1", "client->n1 db->n1 n2->n1 n3->n1"),
        ("reset", {"target": "n1"}, "on 4 links of n1", "n1->n2 n1->n3 n2->n1 n3->n1"),
        ("reset", {"target": "api"}, "on 6 links of n1 (api)", "db->n1 n1->db n1->n2 n1->n3 n2->n1 n3->n1"),
    ],
)
def test_a_fault_on_a_service_is_verified_and_healed(
    name: str, options: dict[str, str], description: str, links: str
) -> None:
    cluster, fault = Project(), make_fault(name, options)
    context = FaultContext.for_cluster(cluster)
    assert fault.unsupported_reason(replace(RUN, leader_role="leader")) is None
    injection = fault.inject(context, 1, random.Random(1))
    assert injection.description == description
    assert sorted(map(str, cluster.network.impaired_links())) == links.split()
    assert fault.verify(context, injection).effective
    fault.heal(context, injection)
    assert fault.verify_healed(context, injection).effective
    assert not cluster.network.impaired_links() and set(cluster.states.values()) == {"up"}


def test_impossible_targets_and_links_are_explained() -> None:
    faults: list[tuple[str, dict[str, str]]] = [
        ("kill", {"target": "dbb"}),
        ("kill", {"target": "migrate"}),
        ("kill", {"target": "primary"}),
        ("partition", {"target": "offline"}),
        ("latency", {"target": "db", "links": "clients"}),
        ("latency", {"from": "client", "to": "db"}),
        ("latency", {"from": "api", "to": "client"}),
        ("latency", {"from": "db", "to": "offline"}),
        ("partition", {"from": "apy"}),
    ]
    assert [fault_problem(name, options, RUN) for name, options in faults] == snapshot(
        [
            "unknown target 'dbb' (the replicas are n1 to n3; the services are api, db, service primary, offline): did you mean 'db'?",
            "target 'migrate': it is a job",
            "target 'primary': shop.yaml has no leader: use `service primary` for the service",
            "partition: offline has no links with other services, because of its `networks` or `network_mode`: choose another target",
            "latency: clients do not connect to db: choose a service in `replicas` as the target",
            "latency: there is no link from client to db: clients connect only to the services in `replicas`",
            "latency: nothing connects to the clients, and a link includes its responses: use `from: client`",
            "latency: there is no link from db to offline: choose two different ends that share a network in the compose file",
            "partition: `from`: unknown target 'apy' (the replicas are n1 to n3; the services are api, db, service primary, offline): did you mean 'api'?",
        ]
    )


def test_ends_are_stored_only_if_they_are_given() -> None:
    assert not {"from", "to"} & set(make_fault("reset", {}).options.model_dump())
    assert make_fault("reset", {"from": "api"}).options.model_dump()["from"] == "api"
