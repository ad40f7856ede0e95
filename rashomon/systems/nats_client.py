"""A client of a key-value bucket in NATS JetStream. As a program, it creates the bucket, with up to five copies."""

from __future__ import annotations

import asyncio
import sys
from typing import cast
from urllib.parse import quote

import nats
from nats.js.errors import KeyNotFoundError

BUCKET = "rashomon"
STREAM_NOT_FOUND = 10059


class Changed(Exception):
    """The key had another value, as far as the client knows: so nothing was written."""


class Nats:
    not_done = (Changed,)

    async def connect(self, host: str, timeout: float) -> None:
        self.host = host
        self.nats = await nats.connect(f"nats://{host}:4222", connect_timeout=timeout, allow_reconnect=False)
        self.jetstream = self.nats.jetstream(timeout=timeout)
        self.bucket = await self.jetstream.key_value(BUCKET)

    async def read(self, key: str) -> int | None:
        return (await self.look(key))[0]

    async def write(self, key: str, value: int) -> None:
        await self.bucket.put(plain(key), str(value).encode())

    async def cas(self, key: str, old: int | None, new: int) -> bool:
        found, revision = await self.look(key)
        if found != old:
            raise Changed
        # Another revision in between is no proof that nothing happened: an old leader may refuse what the new one does.
        await self.bucket.update(plain(key), str(new).encode(), last=revision)
        return True

    async def role(self) -> str:
        cluster = (await self.jetstream.stream_info(f"KV_{BUCKET}")).cluster
        return "leader" if cluster is None or cluster.leader == self.host else "follower"

    async def close(self) -> None:
        await self.nats.close()

    async def look(self, key: str) -> tuple[int | None, int | None]:
        """Return the value and its revision, which is 0 if the key was never written."""
        try:
            entry = await self.bucket.get(plain(key))
        except KeyNotFoundError as error:
            if getattr(error.__context__, "err_code", None) == STREAM_NOT_FOUND:
                raise RuntimeError("the bucket is gone") from error
            return None, 0
        return int(cast(bytes, entry.value)), entry.revision


def plain(key: str) -> str:
    """Return the key in characters that NATS takes anywhere in a key: `a.b c` becomes `a=2Eb=20c`."""
    return quote(key, safe="/").replace("%", "=").replace(".", "=2E").replace("~", "=7E")


async def create_bucket(host: str, replicas: int, direct_reads: bool) -> None:
    connection = await nats.connect(f"nats://{host}:4222", connect_timeout=2, allow_reconnect=False)
    await connection.jetstream().create_key_value(bucket=BUCKET, replicas=min(replicas, 5), direct=direct_reads)
    await connection.close()


if __name__ == "__main__":
    asyncio.run(create_bucket(sys.argv[1], int(sys.argv[2]), sys.argv[3] == "true"))
