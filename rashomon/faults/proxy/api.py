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
from collections.abc import Callable
from inspect import isawaitable
from typing import Any, NamedTuple

from rashomon.faults.proxy.errors import ApiError
from rashomon.faults.proxy.http_server import HttpResponse, ReceivedRequest
from rashomon.faults.proxy.table import ProxyTable, as_objects

VERSION = "2.12.0"
"""The version of Toxiproxy whose API this server implements."""

EXTENSIONS = ("apply", "traffic")


class _Endpoint(NamedTuple):
    action: Callable[..., Any]
    """Takes the names in the path, and then the parsed body. Returns the response's body, or an awaitable for it."""
    parse_body: Callable[[bytes], Any] | None = None
    status: int = 200


class Api:
    """Routes each API request to a method of the proxy table."""

    def __init__(self, table: ProxyTable) -> None:
        self._table = table
        update_proxy = _Endpoint(table.update, _object)
        update_toxic = _Endpoint(table.update_toxic, _object)
        # Maps path patterns to their endpoints. In a pattern, None matches any name.
        self._endpoints: dict[tuple[str | None, ...], dict[str, _Endpoint]] = {
            ("version",): {"GET": _Endpoint(lambda: {"version": VERSION, "extensions": EXTENSIONS})},
            ("reset",): {"POST": _Endpoint(table.reset, status=204)},
            ("populate",): {"POST": _Endpoint(self.populate, bytes, 201)},
            ("proxies",): {"GET": _Endpoint(table.describe), "POST": _Endpoint(table.create, _object, 201)},
            ("proxies", None): {
                "GET": _Endpoint(lambda proxy: table.proxy(proxy).describe()),
                "POST": update_proxy,
                "PATCH": update_proxy,
                "DELETE": _Endpoint(table.delete, status=204),
            },
            ("proxies", None, "toxics"): {
                "GET": _Endpoint(lambda proxy: table.proxy(proxy).describe()["toxics"]),
                "POST": _Endpoint(table.add_toxic, _object),
            },
            ("proxies", None, "toxics", None): {
                "GET": _Endpoint(lambda proxy, toxic: table.toxic(proxy, toxic).describe()),
                "POST": update_toxic,
                "PATCH": update_toxic,
                "DELETE": _Endpoint(table.remove_toxic, status=204),
            },
            ("rashomon", "apply"): {"POST": _Endpoint(self._apply, _object)},
            ("rashomon", "traffic"): {"GET": _Endpoint(lambda: {"proxies": table.traffic()})},
        }

    async def handle(self, request: ReceivedRequest) -> HttpResponse:
        """Return the response to an API request. Raises `ApiError` if the request fails."""
        for pattern, methods in self._endpoints.items():
            if len(pattern) == len(request.parts) and all(
                fixed == part if fixed else part for fixed, part in zip(pattern, request.parts, strict=True)
            ):
                if request.method not in methods:
                    raise ApiError(f"method not allowed, can be {', '.join(methods)}", 405)
                action, parse_body, status = methods[request.method]
                names = [part for fixed, part in zip(pattern, request.parts, strict=True) if not fixed]
                result = action(*names, parse_body(request.body)) if parse_body else action(*names)
                return HttpResponse(status, await result if isawaitable(result) else result)
        raise ApiError("404 page not found", 404)

    async def populate(self, content: bytes) -> dict[str, Any]:
        """Create the proxies of a JSON list, which is the body of `POST /populate` or a configuration file."""
        return {"proxies": await self._table.populate(as_objects(_json(content), "it"))}

    async def _apply(self, body: dict[str, Any]) -> dict[str, Any]:
        return {"proxies": await self._table.apply(as_objects(body.get("changes"), "changes"))}


def _json(content: bytes) -> Any:
    """Parse JSON as Go does: keys are case-insensitive, null means absent, and trailing text is ignored."""
    try:
        return _decoder.raw_decode(content.decode("utf-8", "replace").lstrip(" \t\r\n"))[0]
    except (ValueError, RecursionError) as error:
        raise ApiError(f"bad request body: {error}", 400) from error


_decoder = json.JSONDecoder(
    object_pairs_hook=lambda pairs: {name.lower(): value for name, value in pairs if value is not None}
)


def _object(content: bytes) -> dict[str, Any]:
    body = _json(content)
    if not isinstance(body, dict):
        raise ApiError("bad request body: it must be an object", 400)
    return body
