"""Compares the replicas of a built-in system for its assertion: `python agreement.py etcd` prints how they differ, or nothing.

Replicas that have applied the same part of the replicated log must have the same data. A replica that is unreachable or stays
behind is not compared, because the final reads already report it.
"""

from __future__ import annotations

import importlib
import json
import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from http.client import HTTPConnection
from itertools import combinations
from typing import NamedTuple

TIMEOUT_SECONDS = 1.0
CATCH_UP_SECONDS = 1.0
CONFIRMATION_SECONDS = 1.0
POLL_SECONDS = 0.1
ETCD_PEER_PORT = 2380


class ReplicaDigest(NamedTuple):
    """A summary of a replica's data at a position of the log."""

    position: str
    values: Mapping[str, object]
    """Revisions and hashes. Only those with the same name are comparable."""


ReadDigest = Callable[[str], ReplicaDigest]


def etcd(host: str) -> ReplicaDigest:
    with closing(importlib.import_module("etcd_client").Etcd()) as client:
        client.connect(host, TIMEOUT_SECONDS)
        client.call("kv/range", key="AA==")  # a linearizable read waits until the replica has caught up
        status = client.call("maintenance/status")
    values = {"revision": status["header"]["revision"]}
    with closing(HTTPConnection(host, ETCD_PEER_PORT, timeout=TIMEOUT_SECONDS)) as peer:  # the gateway lacks HashKV
        peer.request("GET", "/members/hashkv", "{}")
        response = peer.getresponse()
        if response.status == 200:
            hashed = json.load(response)
            compacted = max(hashed.get("compact_revision", 0), 0)
            values[f"hash since revision {compacted}"] = hashed.get("hash", 0)
    return ReplicaDigest(f"applied index {status['raftAppliedIndex']}", values)


def mongodb(host: str) -> ReplicaDigest:
    with importlib.import_module("mongodb_client").open_replica(host, TIMEOUT_SECONDS) as replica:
        applied = replica.admin.command("hello")["lastWrite"]["opTime"]
        hashed = replica.test.command("dbHash")
    position = f"operation {applied['ts'].time}.{applied['ts'].inc} of term {applied['t']}"
    return ReplicaDigest(position, {"hash": hashed["md5"]})


def read_digests(read: ReadDigest, hosts: Sequence[str]) -> dict[str, ReplicaDigest]:
    """Return the digests of the replicas that respond. Raises an error if none does."""
    digests = {}
    errors = []
    for host in hosts:
        try:
            digests[host] = read(host)
        except Exception as error:  # each driver has its own exceptions
            errors.append(error)
    if not digests:
        raise errors[0]
    return digests


def describe_difference(digests: Mapping[str, ReplicaDigest]) -> str:
    for (host, digest), (other_host, other) in combinations(digests.items(), 2):
        for name, value in digest.values.items():
            if digest.position == other.position and other.values.get(name, value) != value:
                return f"at {digest.position}, the {name} is {value} on {host} and {other.values[name]} on {other_host}"
    return ""


def find_difference(read: ReadDigest, hosts: Sequence[str]) -> str:
    """Wait briefly until the replicas are at the same position, and return how they differ, or an empty string."""
    deadline = time.monotonic() + CATCH_UP_SECONDS
    digests = read_digests(read, hosts)
    while len({digest.position for digest in digests.values()}) > 1 and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
        digests = read_digests(read, list(digests))
    if len(digests) == len({digest.position for digest in digests.values()}):
        raise RuntimeError("no two replicas respond and are at the same position of the log")
    if not describe_difference(digests):
        return ""
    # A digest is not read atomically, so it counts only if the replica has not changed since.
    time.sleep(CONFIRMATION_SECONDS)
    later = read_digests(read, list(digests))
    return describe_difference({host: digest for host, digest in digests.items() if later.get(host) == digest})


if __name__ == "__main__":
    replicas = os.environ["REPLICAS"].split()
    if len(replicas) > 1:
        print(find_difference({"etcd": etcd, "mongodb": mongodb}[sys.argv[1]], replicas))
