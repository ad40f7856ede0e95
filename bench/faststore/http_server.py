"""A key-value store in memory, which is much faster than its clients. It understands only the requests of `http.yaml`."""

import asyncio
import re
from contextlib import closing, suppress

RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
body_by_path: dict[bytes, bytes] = {}


async def respond(requests: asyncio.StreamReader, responses: asyncio.StreamWriter) -> None:
    with closing(responses), suppress(asyncio.IncompleteReadError, ConnectionError):
        while head := await requests.readuntil(b"\r\n\r\n"):
            path = head.split()[1]
            if length := re.search(rb"Content-Length: (\d+)", head):
                body_by_path[path] = await requests.readexactly(int(length[1]))
            body = body_by_path.get(path, b'{"value": null}')
            responses.write(RESPONSE % (len(body), body))


async def serve() -> None:
    server = await asyncio.start_server(respond, "0.0.0.0", 8000)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(serve())
