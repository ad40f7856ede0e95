"""The table of a server's proxies, with all the changes that the API can make to them.

The body of each request is validated before anything changes. A request can still fail halfway, for example if a proxy
cannot listen on its address. Only `ProxyTable.apply` then undoes its earlier changes.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Any, NamedTuple, TypeVar

from rashomon.faults.proxy.address import join_address, split_address
from rashomon.faults.proxy.connection import ClientSocket, Connection
from rashomon.faults.proxy.errors import ApiError
from rashomon.faults.proxy.stream import ByteCounters
from rashomon.faults.proxy.toxics import STREAMS, StreamName, Toxic, parse_toxic

MAX_PROXIES = 4096
"""The maximum number of proxies in one server."""

_DEFAULT_LISTEN = "127.0.0.1:0"
_Value = TypeVar("_Value", str, bool)


MAX_CONNECTIONS = 4096
"""The maximum number of open connections per proxy. Further connections are closed as soon as they are accepted."""

_BACKLOG = 512


# One proxy: its listening socket, its upstream, its toxics and its connections.


class Proxy:
    """A TCP proxy with toxics. It is enabled while it listens; a disabled proxy keeps its toxics."""

    def __init__(self, name: str, listen: str, upstream: str, seed: int) -> None:
        self.name = name
        self.upstream = upstream
        self.toxics: list[Toxic] = []
        self.counters: dict[StreamName, ByteCounters] = {stream: ByteCounters() for stream in STREAMS}
        self.accepted = 0
        """How many connections were accepted since the proxy was created."""
        self._seed = seed
        self._requested_listen = listen
        self._listen = listen
        self._listener: asyncio.Server | None = None
        self._connections: set[Connection] = set()

    @property
    def enabled(self) -> bool:
        return self._listener is not None

    def describe(self) -> dict[str, Any]:
        """Return the proxy's JSON representation for the API. `listen` is the address that the proxy is actually bound to."""
        return {
            "name": self.name,
            "listen": self._listen,
            "upstream": self.upstream,
            "enabled": self.enabled,
            "toxics": [toxic.describe() for toxic in self.toxics],
        }

    def traffic(self) -> dict[str, Any]:
        """Return the proxy's live counters: accepted and open connections, buffered bytes, and the bytes of each stream."""
        return {
            "connections": self.accepted,
            "open_connections": len(self._connections),
            "buffered_bytes": sum(connection.buffered_bytes for connection in self._connections),
            **{stream: asdict(counters) for stream, counters in self.counters.items()},
        }

    def has_addresses(self, listen: str, upstream: str) -> bool:
        """Return whether the proxy uses these addresses. `listen` may be the requested address or the actually bound
        address.
        """
        return listen in (self._requested_listen, self._listen) and upstream == self.upstream

    def set_addresses(self, listen: str, upstream: str) -> None:
        """Change the addresses of a disabled proxy."""
        assert not self.enabled
        self._requested_listen = self._listen = listen
        self.upstream = upstream

    # --- listening ----------------------------------------------------------------------------------------------------

    async def enable(self) -> None:
        """Start listening, unless the proxy is already enabled. Raises `ApiError` if the address is in use or invalid."""
        if self.enabled:
            return
        try:
            listener = _listening_socket(self._listen)
        except (OSError, TypeError, ValueError) as error:  # `bind` raises TypeError for a host that it cannot encode
            reason = (os.strerror(error.errno) if isinstance(error, OSError) and error.errno else str(error)).lower()
            raise ApiError(f"listen tcp {self._listen}: {reason}", 500) from error
        # Accepted sockets inherit this option. asyncio sets it only on sockets with an explicit protocol number, which
        # these lack. Without it, the second part of a response waits up to 40 ms for the acknowledgment of the first
        # part.
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._listen = join_address(*listener.getsockname()[:2])
        loop = asyncio.get_running_loop()
        self._listener = await loop.create_server(lambda: ClientSocket(self._accept), sock=listener, backlog=_BACKLOG)

    def disable(self) -> None:
        """Stop listening, and abort all open connections. The toxics stay."""
        if self._listener is None:
            return
        self._listener.close()
        self._listener = None
        for connection in tuple(self._connections):
            connection.abort()

    def _accept(self, client: asyncio.Transport) -> Connection | None:
        if not self.enabled or len(self._connections) >= MAX_CONNECTIONS:
            return None
        self.accepted += 1
        connection = Connection(
            client,
            self.upstream,
            self.counters,
            f"{self._seed}/{self.name}/{self.accepted}",
            self.toxics,
            self._connections.discard,
        )
        self._connections.add(connection)
        return connection

    # --- toxics -------------------------------------------------------------------------------------------------------

    def find_toxic(self, name: str) -> Toxic | None:
        return next((toxic for toxic in self.toxics if toxic.name == name), None)

    def change_toxic(self, toxic: Toxic, toxicity: float, attributes: dict[str, int]) -> None:
        """Change the values of a toxic, for open connections too."""
        toxic.toxicity, toxic.attributes = toxicity, attributes
        self._update_connections(updated=toxic)

    def set_toxics(self, toxics: Sequence[Toxic]) -> None:
        """Replace all toxics, including on open connections. Toxics that the proxy already had keep their state."""
        self.toxics = list(toxics)
        self._update_connections()

    def _update_connections(self, updated: Toxic | None = None) -> None:
        for connection in tuple(self._connections):
            connection.set_toxics(self.toxics, updated)


def _listening_socket(address: str) -> socket.socket:
    host, port = split_address(address)
    if host in ("", "::"):  # all interfaces, IPv4 and IPv6 if the machine has both
        if socket.has_dualstack_ipv6():
            return socket.create_server(("::", port), family=socket.AF_INET6, backlog=_BACKLOG, dualstack_ipv6=True)
        host = "0.0.0.0"
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return socket.create_server((host, port), family=family, backlog=_BACKLOG)


class ProxyTable:
    """Holds a server's proxies by name, and makes changes to them one at a time. Methods raise `ApiError` on failure."""

    def __init__(self, seed: int) -> None:
        self._seed = seed
        self._proxies: dict[str, Proxy] = {}
        self._changing = asyncio.Lock()

    def close(self) -> None:
        """Stop every proxy."""
        for proxy in self._proxies.values():
            proxy.disable()
        self._proxies.clear()

    # --- queries ------------------------------------------------------------------------------------------------------

    def describe(self) -> dict[str, Any]:
        return {name: proxy.describe() for name, proxy in self._proxies.items()}

    def traffic(self) -> dict[str, Any]:
        return {name: proxy.traffic() for name, proxy in self._proxies.items()}

    def proxy(self, name: str) -> Proxy:
        if name not in self._proxies:
            raise ApiError("proxy not found", 404)
        return self._proxies[name]

    def toxic(self, proxy: str, name: str) -> Toxic:
        toxic = self.proxy(proxy).find_toxic(name)
        if toxic is None:
            raise ApiError("toxic not found", 404)
        return toxic

    # --- proxies ------------------------------------------------------------------------------------------------------

    async def create(self, body: Mapping[str, Any]) -> dict[str, Any]:
        new = _parse_proxy(body, "")
        async with self._changing:
            if new.name in self._proxies:
                raise ApiError("proxy already exists", 409)
            return (await self._add(new)).describe()

    async def populate(self, bodies: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
        """Create or replace proxies. An existing proxy with the same name and addresses stays as it is."""
        new_proxies = [_parse_proxy(body, f" at proxy {number}") for number, body in enumerate(bodies, 1)]
        async with self._changing:
            return [(await self._add_or_replace(new)).describe() for new in new_proxies]

    async def update(self, name: str, body: Mapping[str, Any]) -> dict[str, Any]:
        """Enable or disable a proxy, or change its addresses, which restarts it."""
        async with self._changing:
            proxy = self.proxy(name)
            shown = proxy.describe()
            listen = _field(body, "listen", shown["listen"])
            upstream = _field(body, "upstream", shown["upstream"])
            enabled = _field(body, "enabled", proxy.enabled)
            if not proxy.has_addresses(listen, upstream):
                proxy.disable()
                proxy.set_addresses(listen, upstream)
            if enabled:
                await proxy.enable()
            else:
                proxy.disable()
            return proxy.describe()

    async def delete(self, name: str) -> None:
        async with self._changing:
            self.proxy(name).disable()
            del self._proxies[name]

    async def reset(self) -> None:
        """Enable every proxy and remove every toxic. Raises the first error after trying all proxies."""
        errors = []
        async with self._changing:
            for proxy in self._proxies.values():
                proxy.set_toxics([])
                try:
                    await proxy.enable()
                except ApiError as error:
                    errors.append(error)
        if errors:
            raise errors[0]

    async def _add_or_replace(self, new: _NewProxy) -> Proxy:
        old = self._proxies.get(new.name)
        if old is not None:
            if old.has_addresses(new.listen, new.upstream):
                return old
            old.disable()
            del self._proxies[new.name]
        return await self._add(new)

    async def _add(self, new: _NewProxy) -> Proxy:
        if len(self._proxies) >= MAX_PROXIES:
            raise ApiError(f"too many proxies: {MAX_PROXIES} is the limit", 500)
        proxy = Proxy(new.name, new.listen, new.upstream, self._seed)
        if new.enabled:
            await proxy.enable()
        self._proxies[new.name] = proxy
        return proxy

    # --- toxics -------------------------------------------------------------------------------------------------------

    async def add_toxic(self, proxy_name: str, body: Mapping[str, Any]) -> dict[str, Any]:
        async with self._changing:
            proxy = self.proxy(proxy_name)
            toxic = parse_toxic(body)
            if proxy.find_toxic(toxic.name) is not None:
                raise ApiError("toxic already exists", 409)
            proxy.set_toxics([*proxy.toxics, toxic])
            return toxic.describe()

    async def update_toxic(self, proxy_name: str, name: str, body: Mapping[str, Any]) -> dict[str, Any]:
        async with self._changing:
            toxic = self.toxic(proxy_name, name)
            self.proxy(proxy_name).change_toxic(toxic, *toxic.updated_values(body))
            return toxic.describe()

    async def remove_toxic(self, proxy_name: str, name: str) -> None:
        async with self._changing:
            removed = self.toxic(proxy_name, name)
            proxy = self.proxy(proxy_name)
            proxy.set_toxics([toxic for toxic in proxy.toxics if toxic is not removed])

    # --- atomic changes to several proxies ----------------------------------------------------------------------------

    async def apply(self, bodies: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
        """Change several proxies atomically, within one iteration of the event loop.

        Each body has a proxy's `name`, whether it is `enabled`, and its complete list of `toxics`. Listed toxics that
        the proxy already has are kept, and their attributes are updated. The proxy's other toxics are removed.
        """
        async with self._changing:
            changes = [self._parse_change(body) for body in bodies]
            toxics_before: dict[Proxy, list[Toxic]] = {}
            try:
                for change in changes:
                    if change.enabled and not change.proxy.enabled:
                        # Set the toxics first, so that no data passes before all proxies are changed.
                        toxics_before[change.proxy] = change.proxy.toxics
                        change.proxy.set_toxics(change.toxics)
                        await change.proxy.enable()
            except ApiError:
                for proxy, toxics in toxics_before.items():
                    proxy.disable()
                    proxy.set_toxics(toxics)
                raise
            for change in changes:  # nothing awaits or fails from here on, so the changes are atomic
                _apply(change)
            return {change.proxy.name: change.proxy.describe() for change in changes}

    def _parse_change(self, body: Mapping[str, Any]) -> _ProxyChange:
        proxy = self.proxy(_field(body, "name", ""))
        toxics = [parse_toxic(toxic) for toxic in as_objects(body.get("toxics") or [], "toxics")]
        if len({toxic.name for toxic in toxics}) < len(toxics):
            raise ApiError("toxic already exists", 409)
        return _ProxyChange(proxy, _field(body, "enabled", True), toxics)


class _NewProxy(NamedTuple):
    name: str
    listen: str
    upstream: str
    enabled: bool


class _ProxyChange(NamedTuple):
    proxy: Proxy
    enabled: bool
    toxics: list[Toxic]


def _apply(change: _ProxyChange) -> None:
    proxy = change.proxy
    if not change.enabled:
        proxy.disable()
    toxics = []
    for wanted in change.toxics:
        present = proxy.find_toxic(wanted.name)
        if present is None or (present.type, present.stream) != (wanted.type, wanted.stream):
            toxics.append(wanted)
            continue
        toxics.append(present)
        if (present.toxicity, present.attributes) != (wanted.toxicity, wanted.attributes):
            proxy.change_toxic(present, wanted.toxicity, wanted.attributes)
    if toxics != proxy.toxics:
        proxy.set_toxics(toxics)


def _parse_proxy(body: Mapping[str, Any], where: str) -> _NewProxy:
    name, upstream = _field(body, "name", ""), _field(body, "upstream", "")
    if not name:
        raise ApiError(f"missing required field: name{where}", 400)
    if not upstream:
        raise ApiError(f"missing required field: upstream{where}", 400)
    return _NewProxy(name, _field(body, "listen", "") or _DEFAULT_LISTEN, upstream, _field(body, "enabled", True))


def _field(body: Mapping[str, Any], name: str, default: _Value) -> _Value:
    """Return a field of a request's body, which must have the type of its default."""
    value = body.get(name)
    if value is None:
        return default
    if not isinstance(value, type(default)):
        expected = "a string" if isinstance(default, str) else "true or false"
        raise ApiError(f"bad request body: {name} must be {expected}", 400)
    return value


def as_objects(value: Any, name: str) -> list[dict[str, Any]]:
    """Return a part of a request's body. Raises `ApiError` unless it is a list of objects."""
    if not isinstance(value, list) or not all(isinstance(item, dict) for item in value):
        raise ApiError(f"bad request body: {name} must be a list of objects", 400)
    return value
