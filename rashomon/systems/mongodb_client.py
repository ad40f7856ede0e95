"""A client for a MongoDB replica set. When run as a script, it initiates a replica set from the hosts in its arguments."""

from __future__ import annotations

import os
import random
import sys
from typing import Any

from pymongo import MongoClient
from pymongo.errors import DuplicateKeyError, OperationFailure
from pymongo.read_concern import ReadConcern
from pymongo.write_concern import WriteConcern

PORT = 27017
PORT_BY_REPLICA: dict[str, int] = {}
"""The replicas that do not listen on `PORT`, as in `{"n2": 27018}`."""
LOGIN: dict[str, Any] = {}
"""Further arguments of each connection, such as `password`."""
NOT_YET_INITIALIZED = 94


class Changed(Exception):
    """A compare-and-set wrote nothing, because the primary had a different value for the key."""


class MongoDB:
    not_done = (Changed,)
    options: dict[str, Any]

    def connect(self, host: str, timeout: float) -> None:
        """Connect to the replica that claims to be the primary, trying `host` first.

        The search fails as soon as it reaches a replica that is down. The replicas after `host` are therefore tried in
        random order, so that a later search has a chance to find the primary first.
        """
        self.host, self.timeout = host, timeout
        for replica in sorted(os.environ["REPLICAS"].split(), key=lambda replica: (replica != host, random.random())):
            self.mongo = open_replica(replica, timeout)
            if self.mongo.admin.command("hello")["isWritablePrimary"]:
                break
            self.mongo.close()
        else:
            raise ConnectionError("no replica is the primary")
        acknowledged_by = self.options["write_concern"]
        self.keys = self.mongo.test.get_collection(
            "kv",
            read_concern=ReadConcern(self.options["read_concern"]),
            write_concern=WriteConcern(int(acknowledged_by) if acknowledged_by.isdigit() else acknowledged_by),
        )

    def read(self, key: str) -> Any:
        document = self.keys.find_one(key)
        return document and document["value"]

    def write(self, key: str, value: Any) -> None:
        result = self.keys.replace_one({"_id": key}, {"value": value}, upsert=True)
        if not result.acknowledged or (result.matched_count == 0 and result.upserted_id is None):
            raise RuntimeError("the server did not acknowledge the write")

    def delete(self, key: str) -> None:
        result = self.keys.delete_one({"_id": key})
        if not result.acknowledged:
            raise RuntimeError("the server did not acknowledge the delete")
        if result.deleted_count == 0:  # nothing was replicated, so a former primary could have said the same
            self.write(key, None)
            self.keys.delete_one({"_id": key, "value": None})

    def cas(self, key: str, old: Any, new: Any) -> bool:
        try:
            if old is None:
                if not self.keys.insert_one({"_id": key, "value": new}).acknowledged:
                    raise RuntimeError("the server did not acknowledge the write")
            elif self.keys.replace_one({"_id": key, "value": old}, {"value": new}).matched_count == 0:
                raise Changed
        except DuplicateKeyError as error:
            raise Changed from error
        return True

    def role(self) -> str:
        with open_replica(self.host, self.timeout) as here:
            return "primary" if here.admin.command("hello")["isWritablePrimary"] else "secondary"

    def checkpoint(self, host: str) -> None:
        with open_replica(host, self.timeout) as here:
            here.admin.command("fsync")

    def compact(self, host: str) -> None:
        with open_replica(host, self.timeout) as here:
            here.test.command("compact", "kv", force=True)

    def step_down(self, host: str) -> None:
        """Make a secondary the primary. The old primary first waits until that secondary has all its writes."""
        if len(os.environ["REPLICAS"].split()) > 1:
            self.mongo.admin.command("replSetStepDown", 2, secondaryCatchUpPeriodSecs=1)

    def close(self) -> None:
        self.mongo.close()


def open_replica(host: str, timeout: float) -> MongoClient[dict[str, Any]]:
    return MongoClient(
        host,
        port=PORT_BY_REPLICA.get(host, PORT),
        directConnection=True,
        retryReads=False,
        retryWrites=False,
        timeoutMS=int(timeout * 1000),
        **LOGIN,
    )


def make_replica_set(hosts: list[str]) -> None:
    members = [
        {"_id": number, "host": f"{host}:{PORT_BY_REPLICA.get(host, PORT)}"} for number, host in enumerate(hosts)
    ]
    settings = {"electionTimeoutMillis": 2000, "heartbeatIntervalMillis": 500}
    mongo = open_replica(hosts[0], 20)
    try:
        mongo.admin.command("replSetGetStatus")
    except OperationFailure as error:
        if error.code != NOT_YET_INITIALIZED:
            raise
        mongo.admin.command("replSetInitiate", {"_id": "main", "members": members, "settings": settings})
    states = [member["stateStr"] for member in mongo.admin.command("replSetGetStatus")["members"]]
    if sorted(states) != ["PRIMARY"] + ["SECONDARY"] * (len(hosts) - 1):
        sys.exit(f"the replicas are {', '.join(states)}")


if __name__ == "__main__":
    make_replica_set(sys.argv[1:])
