"""Tests which connections may leave a Compose project."""

from __future__ import annotations

import socket
import struct

import pytest
from inline_snapshot import snapshot

from rashomon.harness.clusters.executables.host_names import addresses_in
from rashomon.harness.clusters.executables.outside_rules import OutsideConnection, OutsideRules
from rashomon.harness.clusters.networks.outside import OutsideUse, describe_all


@pytest.mark.parametrize(
    ("allowed", "host", "decision"),
    [(["mail"], "cache", "blocked"), (["mail:1025"], "mail", "allowed"), (["mail", "cache"], "mail", "allowed")],
)
def test_an_entry_does_not_allow_the_other_names_of_its_address(allowed, host, decision):
    assert OutsideRules(allowed).by_address(["mail", "cache", "192.0.2.1"], 1025) == (host, 1025, decision)


@pytest.mark.parametrize(
    ("hosts", "port", "decision"),
    [
        (["host.docker.internal", "192.0.2.9"], 80, "blocked"),
        (["host.docker.internal", "192.0.2.9"], 8025, "allowed"),
        (["192.0.2.1"], 80, "blocked"),
        (["192.0.2.2"], 80, "allowed"),
        (["db.example.com", "192.0.2.9"], 5432, "blocked"),
        (["db.staging.example.com", "192.0.2.9"], 5432, "allowed"),
        (["objects.example.com", "192.0.2.9"], 443, "blocked"),
        (["mail.example.com", "192.0.2.9"], 25, "blocked"),
    ],
)
def test_only_the_listed_hosts_are_allowed(hosts, port, decision):
    allowed = ["host.docker.internal:8025", "*.Staging.example.com", "192.0.2.2"]
    assert OutsideRules(allowed).by_address(hosts, port) == (hosts[0], port, decision)


def test_the_addresses_in_a_dns_response_get_the_queried_name():
    question = b"\2DB\7example\3com\0\0\1\0\1"
    alias = b"\xc0\x0c\0\5\0\1\0\0\0\0\0\4\1a\xc0\x0f"
    address = b"\xc0\x2c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton("192.0.2.9")
    response = struct.pack("!6H", 1, 0x8180, 1, 2, 0, 0) + question + alias + address
    assert list(addresses_in(response)) == [("db.example.com", "192.0.2.9")]
    assert not [found for size in range(len(response)) for found in addresses_in(response[:size])]


def test_each_address_is_named_once():
    store = OutsideConnection("db.example.com", 25_060, "blocked")
    web = OutsideConnection("pay.example.com", 443, "allowed")
    uses = [("api", store), ("api", store), ("api", web), ("api", web), ("worker", web)]
    assert describe_all([OutsideUse(service, connection, 0) for service, connection in uses]) == snapshot(
        [
            "Rashomon blocked connections from api to db.example.com:25060, because a test must not change data outside its project: use a service in the Compose file instead, or, if the test may change that data, add `outside_hosts: [db.example.com:25060]` to the description",
            "api and worker connected to pay.example.com:443 outside the project, where effects are not observed",
        ]
    )
