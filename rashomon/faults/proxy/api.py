"""Toxiproxy's HTTP API, version 2.12, with additions under `/rashomon`.

| request | response |
|---|---|
| `GET /version` | `{"version", "extensions"}` |
| `GET /proxies`, `POST /proxies` | all proxies by name; create a proxy (201) |
| `POST /populate` | create or replace several proxies (201) |
| `POST /reset` | enable all proxies, remove all toxics (204) |
| `GET`, `POST` or `PATCH`, `DELETE /proxies/{proxy}` | show, update, delete (204) |
| `GET`, `POST /proxies/{proxy}/toxics` | list, add (200) |
| `GET`, `POST` or `PATCH`, `DELETE /proxies/{proxy}/toxics/{toxic}` | show, update, remove (204) |
| `POST /rashomon/apply` | `{"changes": [{"name", "enabled", "toxics"}]}`: change several proxies atomically |
| `GET /rashomon/traffic` | live counters of every proxy |

An error response has the body `{"error", "status"}`. These endpoints fail with the status 400, 404, 405 or 409, or
with 500 if a proxy cannot listen on its address or there are too many proxies.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from typing import Any

from rashomon.faults.proxy.errors import ApiError
from rashomon.faults.proxy.http_server import HttpResponse, ReceivedRequest
from rashomon.faults.proxy.table import ProxyTable

VERSION = "2.12.0"
"""The version of Toxiproxy whose API this server implements."""

EXTENSIONS = ("apply", "traffic")

Endpoint = Callable[[ReceivedRequest], Awaitable[HttpResponse]]


class Api:
    """Routes each API request to its endpoint, which passes the request's JSON body to the proxy table."""

    def __init__(self, table: ProxyTable) -> None:
        self._table = table
        # Maps path patterns to their handlers. In a pattern, None matches any name.
        self._endpoints: dict[tuple[str | None, ...], dict[str, Endpoint]] = {
            ("version",): {"GET": self._version},
            ("reset",): {"POST": self._reset},
            ("populate",): {"POST": self._populate},
            ("proxies",): {"GET": self._list_proxies, "POST": self._create_proxy},
            ("proxies", None): {
                "GET": self._show_proxy,
                "POST": self._update_proxy,
                "PATCH": self._update_proxy,
                "DELETE": self._delete_proxy,
            },
            ("proxies", None, "toxics"): {"GET": self._list_toxics, "POST": self._add_toxic},
            ("proxies", None, "toxics", None): {
                "GET": self._show_toxic,
                "POST": self._update_toxic,
                "PATCH": self._update_toxic,
                "DELETE": self._remove_toxic,
            },
            ("rashomon", "apply"): {"POST": self._apply},
            ("rashomon", "traffic"): {"GET": self._traffic},
        }

    async def handle(self, request: ReceivedRequest) -> HttpResponse:
        """Return the response to an API request. Raises `ApiError` if the request fails."""
        for pattern, methods in self._endpoints.items():
            if len(pattern) == len(request.parts) and all(
                fixed == part if fixed else part for fixed, part in zip(pattern, request.parts, strict=True)
            ):
                if request.method not in methods:
                    raise ApiError(f"method not allowed, can be {', '.join(methods)}", 405)
                return await methods[request.method](request)
        raise ApiError("404 page not found", 404)

    async def populate(self, content: bytes) -> list[dict[str, Any]]:
        """Create the proxies of a JSON list, which is the body of `POST /populate` or a configuration file."""
        bodies = _json(content)
        if not isinstance(bodies, list) or not all(isinstance(body, dict) for body in bodies):
            raise ApiError("bad request body: it must be a list of objects", 400)
        return await self._table.populate(bodies)

    async def _version(self, request: ReceivedRequest) -> HttpResponse:
        return HttpResponse(200, {"version": VERSION, "extensions": EXTENSIONS})

    async def _reset(self, request: ReceivedRequest) -> HttpResponse:
        await self._table.reset()
        return HttpResponse(204)

    async def _populate(self, request: ReceivedRequest) -> HttpResponse:
        return HttpResponse(201, {"proxies": await self.populate(request.body)})

    async def _list_proxies(self, request: ReceivedRequest) -> HttpResponse:
        return HttpResponse(200, self._table.describe())

    async def _create_proxy(self, request: ReceivedRequest) -> HttpResponse:
        return HttpResponse(201, await self._table.create(_object(request)))

    async def _show_proxy(self, request: ReceivedRequest) -> HttpResponse:
        return HttpResponse(200, self._table.proxy(request.parts[1]).describe())

    async def _update_proxy(self, request: ReceivedRequest) -> HttpResponse:
        return HttpResponse(200, await self._table.update(request.parts[1], _object(request)))

    async def _delete_proxy(self, request: ReceivedRequest) -> HttpResponse:
        await self._table.delete(request.parts[1])
        return HttpResponse(204)

    async def _list_toxics(self, request: ReceivedRequest) -> HttpResponse:
        return HttpResponse(200, self._table.proxy(request.parts[1]).describe()["toxics"])

    async def _add_toxic(self, request: ReceivedRequest) -> HttpResponse:
        return HttpResponse(200, await self._table.add_toxic(request.parts[1], _object(request)))

    async def _show_toxic(self, request: ReceivedRequest) -> HttpResponse:
        return HttpResponse(200, self._table.toxic(request.parts[1], request.parts[3]).describe())

    async def _update_toxic(self, request: ReceivedRequest) -> HttpResponse:
        body = _object(request)
        return HttpResponse(200, await self._table.update_toxic(request.parts[1], request.parts[3], body))

    async def _remove_toxic(self, request: ReceivedRequest) -> HttpResponse:
        await self._table.remove_toxic(request.parts[1], request.parts[3])
        return HttpResponse(204)

    async def _apply(self, request: ReceivedRequest) -> HttpResponse:
        changes = _object(request).get("changes")
        if not isinstance(changes, list) or not all(isinstance(change, dict) for change in changes):
            raise ApiError("bad request body: changes must be a list of objects", 400)
        return HttpResponse(200, {"proxies": await self._table.apply(changes)})

    async def _traffic(self, request: ReceivedRequest) -> HttpResponse:
        return HttpResponse(200, {"proxies": self._table.traffic()})


def _json(content: bytes) -> Any:
    """Parse JSON as Go does: keys are case-insensitive, null means absent, and trailing text is ignored."""
    try:
        return _decoder.raw_decode(content.decode("utf-8", "replace").lstrip(" \t\r\n"))[0]
    except (ValueError, RecursionError) as error:
        raise ApiError(f"bad request body: {error}", 400) from error


_decoder = json.JSONDecoder(
    object_pairs_hook=lambda pairs: {name.lower(): value for name, value in pairs if value is not None}
)


def _object(request: ReceivedRequest) -> dict[str, Any]:
    body = _json(request.body)
    if not isinstance(body, dict):
        raise ApiError("bad request body: it must be an object", 400)
    return body
