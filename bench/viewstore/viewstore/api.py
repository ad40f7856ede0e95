"""The HTTP API."""

import asyncio
import json
from http import HTTPStatus
from urllib.parse import unquote

from . import outcome
from .config import HTTP_PORT, Bug, Message
from .machine import SET_PREFIX
from .process import die
from .replica import Replica
from .router import Router

# The method and the first part of the path select a function, and the fields that the body must have.
_ROUTES: dict[tuple[str, str], tuple[str, tuple[str, ...]]] = {
    ("GET", "keys"): ("read", ()),
    ("PUT", "keys"): ("write", ("value",)),
    ("DELETE", "keys"): ("delete", ()),
    ("POST", "cas"): ("cas", ("old", "value")),
    ("POST", "add"): ("add", ("value",)),
    ("POST", "remove"): ("remove", ("value",)),
    ("POST", "contains"): ("contains", ("value",)),
}
_SET_FUNCTIONS = ("add", "remove", "contains")
_MAX_DEPTH = 500


def _depth(value: object) -> int:
    depth = 0
    level = [value]
    while level:
        depth += 1
        arrays = [item for item in level if isinstance(item, list)]
        arrays += [list(item.values()) for item in level if isinstance(item, dict)]
        level = [item for array in arrays for item in array]
    return depth


def _rounded_to_double(digits: str) -> int:
    return int(float(digits))


class Api:
    """Serves HTTP/1.1 with persistent connections."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._router = Router(replica)
        self._parse_int = _rounded_to_double if Bug.INTEGERS_AS_FLOATS in replica.config.bugs else int

    async def start(self) -> asyncio.Server:
        return await asyncio.start_server(self._serve, "0.0.0.0", HTTP_PORT, backlog=512)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while request := await _read_request(reader):
                response = await self._respond(*request)
                writer.write(_encode_response(response))
                await writer.drain()
        except OSError:
            pass
        except Exception as error:
            die(error)
        finally:
            writer.close()

    async def _respond(self, method: str, path: str, body: bytes) -> Message:
        if (method, path) == ("GET", "/role"):
            return outcome.done("backup" if self._replica.primary is None else "primary")
        try:
            command = self._parse_command(method, path, body)
        except (ValueError, OverflowError, RecursionError) as error:
            return {"status": HTTPStatus.BAD_REQUEST, "body": {"error": str(error)}}
        return await self._router.submit(command)

    def _parse_command(self, method: str, path: str, body: bytes) -> Message:
        resource, _, quoted_key = path.removeprefix("/").partition("/")
        if (method, resource) not in _ROUTES:
            raise ValueError("no such operation")
        function, fields = _ROUTES[method, resource]
        key = unquote(quoted_key)
        if function != "read" and key.startswith(SET_PREFIX) != (function in _SET_FUNCTIONS):
            raise ValueError(f"wrong type of key: only the names of sets start with {SET_PREFIX!r}")
        arguments = json.loads(body or b"{}", parse_int=self._parse_int)
        if not isinstance(arguments, dict) or set(arguments) != set(fields):
            raise ValueError(f"the body must be an object with the fields {list(fields)}")
        if _depth(arguments) > _MAX_DEPTH:
            raise ValueError("the value is nested too deeply")
        return {"f": function, "key": key, **arguments}


async def _read_request(reader: asyncio.StreamReader) -> tuple[str, str, bytes] | None:
    """Return the method, the path and the body, or None if no well-formed request follows."""
    try:
        head = await reader.readuntil(b"\r\n\r\n")
        first_line, *headers = head.decode("latin-1").split("\r\n")
        method, path, _ = first_line.split(" ")
        length = 0
        for header in headers:
            name, _, value = header.partition(":")
            if name.lower() == "content-length":
                length = int(value)
        body = await reader.readexactly(length)
    except (EOFError, ValueError, asyncio.LimitOverrunError):
        return None
    return method, path, body


def _encode_response(response: Message) -> bytes:
    status = HTTPStatus(response["status"])
    body = json.dumps(response["body"]).encode()
    lines = [
        f"HTTP/1.1 {status.value} {status.phrase}",
        "Content-Type: application/json",
        f"Content-Length: {len(body)}",
    ]
    return "\r\n".join(lines).encode() + b"\r\n\r\n" + body
