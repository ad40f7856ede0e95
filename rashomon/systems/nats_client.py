"""A client for a NATS JetStream key-value bucket. When run as a script, it creates the bucket with up to five replicas."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from typing import Any
from urllib.parse import quote

import nats
from nats.js.errors import BucketNotFoundError, KeyNotFoundError

PORT = 4222
PORT_BY_REPLICA: dict[str, int] = {}
"""The replicas that do not listen on `PORT`, as in `{"n2": 4223}`."""
LOGIN: dict[str, Any] = {}
"""Further arguments of each connection, such as `password`."""
BUCKET = "rashomon"
CREATES_BUCKET = False
"""Whether a client creates the bucket if it is missing, because no script does."""
STREAM_NOT_FOUND = 10059


class Changed(Exception):
    """A compare-and-set wrote nothing, because the client read a different value for the key."""


class Nats:
    not_done = (Changed,)

    async def connect(self, host: str, timeout: float) -> None:
        self.timeout = timeout
        self.nats = await nats.connect(url(host), connect_timeout=timeout, allow_reconnect=False, **LOGIN)
        self.jetstream = self.nats.jetstream(timeout=timeout)
        try:
            self.bucket = await self.jetstream.key_value(BUCKET)
        except BucketNotFoundError:
            if not CREATES_BUCKET:
                raise
            replicas = min(len(os.environ["REPLICAS"].split()), 5)
            self.bucket = await self.jetstream.create_key_value(bucket=BUCKET, replicas=replicas, direct=False)

    async def read(self, key: str) -> Any:
        return (await self.look(key))[0]

    async def write(self, key: str, value: Any) -> None:
        if not await self.bucket.put(plain(key), json.dumps(value).encode()):
            raise RuntimeError("the server did not return a revision")

    async def delete(self, key: str) -> None:
        await self.bucket.delete(plain(key))  # the library raises an error unless the stream acknowledges it

    async def cas(self, key: str, old: Any, new: Any) -> bool:
        current, revision = await self.look(key)
        if current != old:
            raise Changed
        # A revision conflict does not prove that nothing happened, because an old leader may reject a write that the
        # new leader applies.
        if not await self.bucket.update(plain(key), json.dumps(new).encode(), last=revision):
            raise RuntimeError("the server did not return a revision")
        return True

    async def role(self) -> str:
        cluster = (await self.jetstream.stream_info(f"KV_{BUCKET}")).cluster
        name = self.nats._server_info["server_name"]  # the library has no public way to get it
        return "leader" if cluster is None or cluster.leader == name else "follower"

    async def snapshot(self, host: str) -> None:
        """Receive a backup of the bucket, and discard it."""
        chunks = await self.nats.subscribe(self.nats.new_inbox())
        await self.administer("SNAPSHOT", json.dumps({"deliver_subject": chunks.subject}))
        while (chunk := await chunks.next_msg(self.timeout)).data:
            if chunk.reply:
                await chunk.respond(b"")

    async def step_down(self, host: str) -> None:
        if len(os.environ["REPLICAS"].split()) > 1:
            await self.administer("LEADER.STEPDOWN")

    async def administer(self, action: str, body: str = "") -> None:
        response = await self.nats.request(f"$JS.API.STREAM.{action}.KV_{BUCKET}", body.encode(), self.timeout)
        if error := json.loads(response.data).get("error"):
            raise RuntimeError(error["description"])

    async def close(self) -> None:
        await self.nats.close()

    async def look(self, key: str) -> tuple[Any, int | None]:
        """Return the value and its revision, which is 0 if the key was never written."""
        try:
            entry = await self.bucket.get(plain(key))
        except KeyNotFoundError as error:
            if getattr(error.__context__, "err_code", None) == STREAM_NOT_FOUND:
                raise RuntimeError("the bucket is gone") from error
            marker = getattr(error, "entry", None)  # a delete leaves a marker, which has a revision
            return None, marker.revision if marker else 0
        return stored_value(entry.value or b""), entry.revision


def stored_value(data: bytes) -> Any:
    """Parse a value. A corrupted value is returned as text, so that the checker sees a value that nobody wrote."""
    try:
        return json.loads(data)
    except ValueError:
        return data.decode(errors="backslashreplace")


def url(host: str) -> str:
    return f"nats://{host}:{PORT_BY_REPLICA.get(host, PORT)}"


def plain(key: str) -> str:
    """Escape a key so that it contains only characters that NATS allows anywhere in a key. For example, `a.b c` becomes
    `a=2Eb=20c`.
    """
    return quote(key, safe="/").replace("%", "=").replace(".", "=2E").replace("~", "=7E")


async def create_bucket(host: str, replicas: int, direct_reads: bool) -> None:
    connection = await nats.connect(url(host), connect_timeout=2, allow_reconnect=False, **LOGIN)
    await connection.jetstream().create_key_value(bucket=BUCKET, replicas=min(replicas, 5), direct=direct_reads)
    await connection.close()


if __name__ == "__main__":
    asyncio.run(create_bucket(sys.argv[1], int(sys.argv[2]), sys.argv[3] == "true"))
