"""The HTTP API."""

import asyncio
import json
import time
from contextlib import closing, suppress
from functools import partial
from http import HTTPStatus

from .config import HTTP_PORT
from .messages import Command, Reply
from .router import Router


async def serve(router: Router) -> None:
    server = await asyncio.start_server(partial(_serve_connection, router), "0.0.0.0", HTTP_PORT)
    await server.serve_forever()


async def _serve_connection(router: Router, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(OSError, ValueError, asyncio.IncompleteReadError):
        while True:
            method, path, body = await _read_request(reader)
            reply = await _handle(router, method, path, body)
            writer.write(_encode(reply))
            await writer.drain()


async def _read_request(reader: asyncio.StreamReader) -> tuple[str, str, bytes]:
    head = await reader.readuntil(b"\r\n\r\n")
    request_line, *headers = head.decode().splitlines()
    method, path, _ = request_line.split()
    length = 0
    for header in headers:
        name, _, value = header.partition(":")
        if name.lower() == "content-length":
            length = int(value)
    body = await reader.readexactly(length)
    return method, path, body


async def _handle(router: Router, method: str, path: str, body: bytes) -> Reply:
    if path == "/role":
        return Reply(200, "leader" if router.replica.leader else "follower")
    if not path.startswith("/kv/"):
        return Reply(404)
    if method not in ("GET", "PUT", "POST", "DELETE"):
        return Reply(405)
    try:
        command = _parse_command(method, path.removeprefix("/kv/"), body)
    except (ValueError, KeyError, TypeError):
        return Reply(400)
    return await router.submit(command)


def _parse_command(method: str, key: str, body: bytes) -> Command:
    if method == "GET":
        return {"op": "read", "key": key}
    if method == "DELETE":
        return {"op": "delete", "key": key, "timestamp": time.time()}
    fields = json.loads(body)
    update = {"key": key, "value": fields["value"], "timestamp": time.time()}
    if method == "PUT":
        return {"op": "write", **update}
    return {"op": "cas", "old": fields["old"], **update}


def _encode(reply: Reply) -> bytes:
    phrase = HTTPStatus(reply.status).phrase
    fields = {"value": reply.value} if reply.status == 200 else {"error": phrase}
    body = json.dumps(fields)
    lines = [
        f"HTTP/1.1 {reply.status} {phrase}",
        "Content-Type: application/json",
        f"Content-Length: {len(body)}",
        "",
        body,
    ]
    return "\r\n".join(lines).encode()
