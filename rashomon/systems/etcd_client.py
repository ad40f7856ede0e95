"""A client for etcd that uses its HTTP gateway. With `serializable`, reads use the replica's local copy and may be stale."""

from __future__ import annotations

import base64
import json
import math
import re
from http.client import HTTPConnection, HTTPResponse, RemoteDisconnected
from typing import Any
from urllib.parse import urlsplit

PORT = 2379
PORT_BY_REPLICA: dict[str, int] = {}
"""The replicas that do not listen on `PORT`, as in `{"n2": 22379}`."""
API = "/v3/"
"""The path of the gateway, which is `/v3beta/` in etcd 3.3."""
USUAL_HEAD = re.compile(rb"HTTP/1\.1 200 OK\r\n(?:(?:Access|Content-Type|Date|Grpc).*\n)*Content-Length: (\d+)\r\n\r\n")


class GatewayResponse(HTTPResponse):
    """Skips the usual headers of a success. Parsing them would be the largest cost of an operation."""

    def begin(self) -> None:
        if not (received := self.fp.peek()):
            raise RemoteDisconnected("Remote end closed connection without response")
        if (head := USUAL_HEAD.match(received)) is None:
            super().begin()
            return
        self.fp.read(head.end())
        self.status = 200
        self.length = int(head[1])
        self.chunked = self.will_close = False


class Etcd:
    options: dict[str, Any]

    def connect(self, host: str, timeout: float) -> None:
        self.http = HTTPConnection(host, PORT_BY_REPLICA.get(host, PORT), timeout=timeout)
        self.http.response_class = GatewayResponse
        self.http.connect()

    def read(self, key: str) -> Any:
        entries = self.call("kv/range", key=text(key), serializable=self.options["serializable"]).get("kvs")
        return stored_value(base64.b64decode(entries[0]["value"])) if entries else None

    def write(self, key: str, value: Any) -> None:
        self.call("kv/put", key=text(key), value=text(json.dumps(value)))

    def delete(self, key: str) -> None:
        self.call("kv/deleterange", key=text(key))

    def cas(self, key: str, old: Any, new: Any) -> bool:
        condition: dict[str, Any] = {"key": text(key), "target": "VALUE", "value": text(json.dumps(old))}
        if old is None:
            condition = {"key": text(key), "target": "CREATE", "create_revision": 0}
        put = {"request_put": {"key": text(key), "value": text(json.dumps(new))}}
        return bool(self.call("kv/txn", compare=[condition], success=[put]).get("succeeded"))

    def acquire(self, key: str, owner: str) -> int | bool:
        """Create the key with a lease, unless it exists. The revision of that change is the fencing token."""
        if self.call("kv/range", key=text(key)).get("kvs"):
            return False  # without creating a lease
        lease = self.call("lease/grant", TTL=math.ceil(self.options["lease_seconds"]))["ID"]
        is_free = {"key": text(key), "target": "CREATE", "create_revision": 0}
        put = {"request_put": {"key": text(key), "value": text(owner), "lease": lease}}
        response = self.call("kv/txn", compare=[is_free], success=[put])
        return int(response["header"]["revision"]) if response.get("succeeded") else False

    def release(self, key: str, owner: str) -> bool:
        is_owner = {"key": text(key), "target": "VALUE", "value": text(owner)}
        delete = {"request_delete_range": {"key": text(key)}}
        return bool(self.call("kv/txn", compare=[is_owner], success=[delete]).get("succeeded"))

    def role(self) -> str:
        status = self.call("maintenance/status")
        return "leader" if status.get("leader") == status["header"]["member_id"] else "follower"

    def members(self) -> list[str]:
        return list(self.member_ids())

    def join(self, name: str) -> None:
        if name not in self.current_member_ids():
            self.call("cluster/member/add", peerURLs=[f"http://{name}:2380"])

    def leave(self, name: str) -> None:
        if name in (ids := self.current_member_ids()):
            self.call("cluster/member/remove", ID=ids[name])

    def current_member_ids(self) -> dict[str, str]:
        # The member list is the replica's own copy, which is stale if the replica is cut off. A linearizable read succeeds
        # only after the replica has applied everything that a majority has committed.
        self.call("kv/range", key=text("members"))
        return self.member_ids()

    def member_ids(self) -> dict[str, str]:
        members = self.call("cluster/member/list")["members"]
        return {urlsplit(member["peerURLs"][0]).hostname: member["ID"] for member in members}

    def defragment(self, host: str) -> None:
        self.post("maintenance/defragment")

    def compact(self, host: str) -> None:
        """Discard the older versions of all keys."""
        self.call("kv/compaction", revision=self.call("maintenance/status")["header"]["revision"])

    def move_leader(self, host: str) -> None:
        """Make this replica the leader. Only the current leader accepts that request."""
        status = self.call("maintenance/status")
        hosts_by_id = {member_id: name for name, member_id in self.member_ids().items()}
        if status.get("leader") not in hosts_by_id:
            raise RuntimeError(f"{host} knows no leader")
        self.close()
        self.connect(hosts_by_id[status["leader"]], self.http.timeout or 1)
        self.post("maintenance/transfer-leadership", targetID=status["header"]["member_id"])

    def close(self) -> None:
        self.http.close()

    def call(self, path: str, **body: Any) -> dict[str, Any]:
        content = self.post(path, **body)
        if "header" not in content:
            raise RuntimeError(f"etcd did not acknowledge the request: {content}")
        return content

    def post(self, path: str, **body: Any) -> dict[str, Any]:
        self.http.request("POST", API + path, json.dumps(body))
        response = self.http.getresponse()
        content: dict[str, Any] = json.load(response)
        if response.status != 200:
            raise RuntimeError(content.get("message", response.status))
        return content


def stored_value(data: bytes) -> Any:
    """Parse a value. A corrupted value is returned as text, so that the checker sees a value that nobody wrote."""
    try:
        return json.loads(data)
    except ValueError:
        return data.decode(errors="backslashreplace")


def text(value: str) -> str:
    return base64.b64encode(value.encode()).decode()
