"""Controls a cluster's links through a Toxiproxy server, real or embedded. Each directed link has one proxy.

The real server and its Python client have bugs that could cause a wrong verdict. These rules avoid them:

- Each stream of a proxy has either `timeout`, or `reset_peer`, or the delays `bandwidth` and `latency`, always with
  toxicity 1. Other combinations can crash the real server, or block its API forever.
- Toxics are removed individually, and never with the server's `/reset`.
- A `bandwidth` behind a `latency` is removed first, and added again if it is still wanted. The real server blocks its API
  until the data that `latency` has queued has passed the later toxics.
- Every call has a timeout, and a 5xx response is an error, although the client library ignores it. Every change is
  verified with `GET /proxies`.
- Changes start from the state that the server reports, so the next call repairs the effects of a failed call.
- A watchdog detects a server that has exited, hangs or has lost its proxies. It restarts the server, restores all
  links, and marks the run as tainted.

The client library is used where possible, with two exceptions. All proxies are created with one `POST /populate`. And a
server that has `/rashomon/apply`, such as the embedded server, changes all links of a partition at once.
"""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from http.client import HTTPConnection, HTTPException
from io import BytesIO
from typing import Any, Final, NamedTuple

import requests
import toxiproxy
import toxiproxy.api
from toxiproxy.exceptions import InvalidToxic, NotFound, ProxyExists

from rashomon.faults.cluster import CLEAR, Condition, Link, Mode, NetworkError, Stream

CALL_SECONDS: Final = 5.0
"""The timeout for a call to the proxy server's API."""

WATCH_SECONDS: Final = 1.0
"""The time between two checks of the watchdog."""

PROBE_SECONDS: Final = 3.0
"""The timeout for the watchdog's health check. The watchdog checks twice before it restarts the proxy server."""

RESTART_SECONDS: Final = 15.0
"""The time limit for a restarted proxy server to begin responding."""


class ProxyAddress(NamedTuple):
    """The listen and upstream addresses of a link's proxy, such as `127.0.0.1:21001`, from the proxy server's point of
    view.

    To listen on all interfaces, write `[::]:21001`, because a real Toxiproxy does not recognize its own proxy with
    `0.0.0.0`. Choose ports below the ephemeral range, or another connection may take the port while the proxy is
    disabled.
    """

    listen: str
    upstream: str


class Unreachable(NetworkError):
    """The proxy server could not be reached, or did not respond in time."""


class _Server:
    """An HTTP client for one proxy server. Calls have a timeout, and a 5xx response is an error. Thread-safe."""

    def __init__(self, host: str, port: int, call_seconds: float = CALL_SECONDS) -> None:
        self.address = f"{host}:{port}"
        self._call_seconds = call_seconds
        self._session = requests.Session()
        self._session.trust_env = False  # ignore the machine's HTTP proxy

    def request(self, method: str, path: str, json: Any = None) -> requests.Response:
        """Send a request and return the response. Raises `NetworkError` if there is no response, or if its status is 5xx."""
        call = f"{method} {path}"
        try:
            response = self._session.request(
                method, f"http://{self.address}{path}", json=json, timeout=self._call_seconds
            )
        except requests.Timeout as error:
            text = f"the proxy server at {self.address} did not respond to {call} within {self._call_seconds:g} s"
            raise Unreachable(text) from error
        except requests.RequestException as error:
            raise Unreachable(f"the proxy server at {self.address} can't be reached ({_cause(error)})") from error
        if response.status_code >= 500:
            raise NetworkError(f"the proxy server at {self.address} failed at {call}: {_error_text(response)}")
        return response

    def json(self, method: str, path: str, json: Any = None) -> Any:
        """Send a request and return the JSON body of the response. Raises `NetworkError` unless the request succeeds."""
        response = self.request(method, path, json)
        if not response.ok:
            raise NetworkError(f"the proxy server at {self.address} rejected {method} {path}: {_error_text(response)}")
        try:
            return response.json()
        except requests.JSONDecodeError as error:
            text = f"the server at {self.address} is not a Toxiproxy server: {_error_text(response)}"
            raise NetworkError(text) from error

    def close(self) -> None:
        self._session.close()

    @contextmanager
    def used_by_client(self) -> Iterator[None]:
        """Route the calls of the toxiproxy-python library to this server, within this block and this thread."""
        token = _current_server.set(self)
        try:
            yield
        except (InvalidToxic, NotFound, ProxyExists) as error:
            text = error.args[0].decode(errors="replace").strip() if error.args else ""
            raise NetworkError(f"the proxy server at {self.address} rejected a change: {text}") from error
        finally:
            _current_server.reset(token)


class _ConnectedServer(_Server):
    """A server that is reached over an open socket, for one call. `token` is the server's `TOXIPROXY_AUTH_TOKEN`, if any."""

    def __init__(self, connection: socket.socket, token: str) -> None:
        self._connection = HTTPConnection(*connection.getpeername())
        self._connection.sock = connection
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}
        self.address = f"{self._connection.host}:{self._connection.port}"

    def request(self, method: str, path: str, json: Any = None) -> requests.Response:
        self._connection.request(method, path, headers=self._headers)
        response = requests.Response()
        with self._connection.getresponse() as raw:
            response.status_code = raw.status
            response.raw = BytesIO(raw.read())
        return response


_current_server: ContextVar[_Server] = ContextVar("_current_server")


class _ClientTransport:
    """Replaces the module `requests` inside the toxiproxy-python library.

    The library has one host and port for the whole process, sets no timeouts, and treats a 5xx response as success.
    This transport sends the library's calls to the current thread's server instead (see `_Server.used_by_client`).
    """

    def get(self, url: str, params: None = None) -> requests.Response:
        return self._request("GET", url)

    def delete(self, url: str) -> requests.Response:
        return self._request("DELETE", url)

    def post(self, url: str, data: None = None, json: Any = None) -> requests.Response:
        return self._request("POST", url, json)

    def _request(self, method: str, url: str, json: Any = None) -> requests.Response:
        base = f"http://{toxiproxy.api.APIConsumer.host}:{toxiproxy.api.APIConsumer.port}"
        return _current_server.get().request(method, url.removeprefix(base), json)


toxiproxy.api.requests = _ClientTransport()


class _Health(NamedTuple):
    problem: str | None
    """A description of the proxy server's problem, or None if the server is healthy."""
    responds: bool


class ToxiproxyNetwork:
    """Implements `rashomon.faults.cluster.Network` with one Toxiproxy proxy for each link. Thread-safe.

    `restart` restarts a server that has exited or hangs. It is called from the watchdog's thread or from `apply`, and
    must not call this object. Without `restart`, the network waits for the server to come back, and then restores the
    proxies.

    When a bandwidth limit is removed, the delayed data arrives immediately, even on connections that the client has
    abandoned. This cannot cause a wrong verdict, because the outcome of such an operation is unknown. Rates are rounded
    to thousands of bytes per second. They are never rounded to 0, which would block the link until the limit is
    removed.
    """

    def __init__(
        self,
        host: str,
        port: int,
        proxies: Mapping[Link, ProxyAddress],
        restart: Callable[[], None] | None = None,
    ) -> None:
        self._host = host
        self._port = port
        self._proxies = dict(proxies)
        self._restart = restart
        self._server = _Server(host, port)
        self._watched_server = _Server(host, port, PROBE_SECONDS)
        self._changing = threading.Lock()
        self._wanted = dict.fromkeys(self._proxies, CLEAR)
        self.tainted: str | None = None
        """The reason why the run's results cannot be trusted because the proxy server failed, or None."""
        self.server_name: str | None = None
        """The server's name and version, such as `Toxiproxy 2.13.0`. None until the network is connected."""
        self._can_apply = False
        """Whether the server has `/rashomon/apply`."""
        self._closing = threading.Event()
        self._watchdog: threading.Thread | None = None

    # --- creating and closing -----------------------------------------------------------------------------------------

    def create(self) -> None:
        """Create all proxies, with clear links, and start the watchdog. Raises `NetworkError`.

        Existing proxies with the same names are deleted first.
        """
        with self._changing:
            response = self._server.json("GET", "/version")
            self._can_apply = "apply" in response.get("extensions", ())
            self.server_name = describe_server(response)
            self._delete_proxies()
            self._create_proxies()
            self._update(self._proxies)
        self._watchdog = threading.Thread(target=self._watch, name=f"watchdog of {self._server.address}", daemon=True)
        self._watchdog.start()

    def clear(self) -> None:
        """Clear all links. Raises `NetworkError`."""
        self.apply(dict.fromkeys(self._proxies, CLEAR))

    def close(self) -> None:
        """Stop the watchdog, and delete this network's proxies if the server can be reached.

        Raises `NetworkError` if the server rejects the deletion.
        """
        self._stop_watchdog()
        try:
            with self._changing:
                self._delete_proxies()
        except Unreachable:
            pass
        finally:
            self.detach()

    def detach(self) -> None:
        """Stop the watchdog without deleting the proxies. Use this if the server is about to exit, or the cluster keeps
        running.
        """
        self._stop_watchdog()
        self._server.close()
        self._watched_server.close()

    def _stop_watchdog(self) -> None:
        self._closing.set()
        if self._watchdog is not None:
            self._watchdog.join(RESTART_SECONDS + 4 * CALL_SECONDS)
            self._watchdog = None

    # --- the `Network` interface --------------------------------------------------------------------------------------

    def apply(self, changes: Mapping[Link, Condition]) -> None:
        """Set the conditions of links, and verify them. Raises `NetworkError`."""
        for link in changes:
            if link not in self._proxies:
                raise NetworkError(f"there is no proxy for the link {link}")
        with self._changing:
            self._wanted.update(changes)
            try:
                self._update(changes)
            except Unreachable as error:
                self._restore(self._check_health(), str(error))

    def conditions(self) -> dict[Link, Condition]:
        """Return the most recently requested condition of every link."""
        with self._changing:
            return dict(self._wanted)

    def bytes_sent(self) -> dict[Link, int]:
        """Return how many bytes the source of each link has sent. Only Rashomon's embedded proxy server supports this."""
        proxies = self._server.json("GET", "/rashomon/traffic")["proxies"]
        return {link: sum(proxies[_proxy_name(link)]["upstream"].values()) for link in self._proxies}

    # --- changes ------------------------------------------------------------------------------------------------------

    def _update(self, links: Iterable[Link]) -> None:
        """Bring the proxies of these links into the wanted conditions, and verify them."""
        wanted = {_proxy_name(link): _proxy_state(self._wanted[link]) for link in links}
        if self._can_apply:
            changes = [
                {"name": name, "enabled": state.enabled, "toxics": [toxic._asdict() for toxic in state.toxics]}
                for name, state in wanted.items()
            ]
            self._server.json("POST", "/rashomon/apply", {"changes": changes})
        else:
            self._change_one_by_one(wanted)
        self._verify(wanted)

    def _change_one_by_one(self, wanted: Mapping[str, _ProxyState]) -> None:
        shown = self._read_proxies()
        failures = []
        for name, state in wanted.items():
            if name not in shown:
                raise Unreachable(f"the proxy server at {self._server.address} has lost the proxy {name}")
            try:
                with self._server.used_by_client():
                    _change_proxy(shown[name], state)
            except Unreachable:
                raise
            except NetworkError as error:  # still try to change the other links
                failures.append(error)
        if failures:
            raise failures[0]

    def _verify(self, wanted: Mapping[str, _ProxyState]) -> None:
        shown = self._read_proxies()
        for name, state in wanted.items():
            if name not in shown:
                raise Unreachable(f"the proxy server at {self._server.address} has lost the proxy {name}")
            if _shown_state(shown[name]) != state:
                text = f"the proxy server at {self._server.address} did not change the proxy {name} as requested"
                raise NetworkError(f"{text}: wanted {state}, got {_shown_state(shown[name])}")

    def _read_proxies(self, server: _Server | None = None) -> dict[str, dict[str, Any]]:
        """Return this network's proxies as the server reports them."""
        shown = (server or self._server).json("GET", "/proxies")
        return {_proxy_name(link): shown[_proxy_name(link)] for link in self._proxies if _proxy_name(link) in shown}

    def _create_proxies(self) -> None:
        self._server.json("POST", "/populate", populate_body(self._proxies))

    def _delete_proxies(self) -> None:
        for shown in self._read_proxies().values():
            with self._server.used_by_client():
                toxiproxy.Proxy(**shown).destroy()
        if remaining := self._read_proxies():
            raise NetworkError(f"the proxy server at {self._server.address} did not delete {', '.join(remaining)}")

    # --- the watchdog -------------------------------------------------------------------------------------------------

    def _watch(self) -> None:
        while not self._closing.wait(WATCH_SECONDS):
            if self._check_health().problem is None:
                continue
            with self._changing:
                # Check again, because the problem may have passed or `apply` may have fixed it.
                health = self._check_health()
                if health.problem is None or self._closing.is_set():
                    continue
                try:
                    self._restore(health, health.problem)
                except NetworkError as error:
                    self.tainted = f"{error}; the state of the links has been unknown since that error"

    def _check_health(self) -> _Health:
        # Request the proxies instead of the version, because a server whose proxies are deadlocked still reports its
        # version.
        try:
            lost = len(self._proxies) - len(self._read_proxies(self._watched_server))
        except NetworkError as error:
            return _Health(str(error), responds=False)
        problem = f"the proxy server at {self._server.address} has lost {lost} proxies" if lost else None
        return _Health(problem, responds=True)

    def _restore(self, health: _Health, reason: str) -> None:
        """Restart the proxy server if it does not respond, and restore all proxies. `reason` describes the failure."""
        if health.problem is not None:
            self.tainted = f"{reason}; the links were not in their requested state until they were all recreated"
            if not health.responds:
                if self._restart is None:
                    raise Unreachable(f"{health.problem}, and Rashomon has no way to restart the server")
                try:
                    self._restart()
                except Exception as error:
                    raise NetworkError(
                        f"the proxy server at {self._server.address} can't be restarted: {error}"
                    ) from error
                wait_for_server(self._host, self._port, RESTART_SECONDS)
            self._create_proxies()
        self._update(self._proxies)


def describe_server(response: Mapping[str, Any]) -> str:
    """Return a server's name and version, given its response to `GET /version`."""
    embedded = f"Rashomon's embedded proxy (Toxiproxy API {response['version']})"
    return embedded if "apply" in response.get("extensions", ()) else f"Toxiproxy {response['version']}"


def read_proxies(connection: socket.socket, token: str = "") -> list[ProxyAddress]:
    """Return the proxies of the server at the other end of a socket. Raises `NetworkError` if it is another kind of server."""
    server = _ConnectedServer(connection, token)
    try:
        with server.used_by_client():
            return [ProxyAddress(proxy.listen, proxy.upstream) for proxy in toxiproxy.Toxiproxy().proxies().values()]
    except (HTTPException, ValueError, TypeError, KeyError, AttributeError) as error:
        raise NetworkError(f"the server at {server.address} is not a Toxiproxy server") from error


def wait_for_server(host: str, port: int, timeout_seconds: float) -> str:
    """Wait until a Toxiproxy server responds, and return its version. Raises `NetworkError` after the timeout."""
    server = _Server(host, port, call_seconds=1.0)
    deadline = time.monotonic() + timeout_seconds
    try:
        while True:
            try:
                return str(server.json("GET", "/version")["version"])
            except Unreachable as error:
                if time.monotonic() > deadline:
                    raise NetworkError(f"{error}; gave up after {timeout_seconds:g} s") from error
            time.sleep(0.01)
    finally:
        server.close()


# --- conditions as toxics ---------------------------------------------------------------------------------------------


class _Toxic(NamedTuple):
    type: str
    stream: str
    attributes: dict[str, int]

    @property
    def name(self) -> str:
        """The toxic's name, in the default format that every Toxiproxy server uses."""
        return f"{self.type}_{self.stream}"


class _ProxyState(NamedTuple):
    """The state of a proxy. Its toxics are sorted by stream, with `bandwidth` after `latency`."""

    enabled: bool
    toxics: tuple[_Toxic, ...]


def populate_body(proxies: Mapping[Link, ProxyAddress]) -> list[dict[str, Any]]:
    """Return the body of the `POST /populate` request that creates the proxies. A `-config` file is the same."""
    return [
        {"name": _proxy_name(link), "listen": address.listen, "upstream": address.upstream, "enabled": True}
        for link, address in proxies.items()
    ]


def _proxy_name(link: Link) -> str:
    """Return the name of the link's proxy, which needs no quoting in URLs and shells."""
    return f"{link.source}-to-{link.target}"


def _proxy_state(condition: Condition) -> _ProxyState:
    if condition.mode is Mode.REFUSE:
        return _ProxyState(enabled=False, toxics=())
    return _ProxyState(enabled=True, toxics=(*_toxics(condition, "responses"), *_toxics(condition, "requests")))


def _toxics(condition: Condition, stream: Stream) -> Iterator[_Toxic]:
    """Yield the toxics of one direction. A proxy cannot affect only a share of the data."""
    name = "upstream" if stream == "requests" else "downstream"
    effect = condition.in_stream(stream)
    if stream == "responses" and condition.response_losses and effect.mode is not Mode.RESET:
        effect = condition.response_losses[0]
    if effect.mode in (Mode.DROP, Mode.DROP_RESPONSE):
        yield _Toxic("timeout", name, {"timeout": 0})
    elif effect.mode in (Mode.RESET, Mode.RESET_RESPONSE):
        yield _Toxic("reset_peer", name, {"timeout": 0})
    else:
        if effect.latency_ms:
            yield _Toxic("latency", name, {"latency": effect.latency_ms, "jitter": 0})
        if effect.mode is Mode.SLOW:
            yield _Toxic("bandwidth", name, {"rate": max(1, round(effect.rate_bytes_per_second / 1000))})


def _shown_state(shown: Mapping[str, Any]) -> _ProxyState:
    toxics = [_Toxic(toxic["type"], toxic["stream"], toxic["attributes"]) for toxic in shown["toxics"]]
    return _ProxyState(
        shown["enabled"], tuple(sorted(toxics, key=lambda toxic: (toxic.stream, toxic.type == "bandwidth")))
    )


def _change_proxy(shown: Mapping[str, Any], wanted: _ProxyState) -> None:
    """Change one proxy from its reported state to the wanted state, using the toxiproxy-python library."""
    proxy = toxiproxy.Proxy(**shown)
    present = _shown_state(shown)
    # Disable the proxy before removing toxics, and add toxics before enabling it, so that no data passes in between.
    if present.enabled and not wanted.enabled:
        proxy.disable()
    removed: dict[str, _Toxic] = {}
    for fields in shown["toxics"]:  # in the order in which data passes them
        toxic = _Toxic(fields["type"], fields["stream"], fields["attributes"])
        if toxic not in wanted.toxics or f"latency_{toxic.stream}" in removed:
            removed[fields["name"]] = toxic
    for name in reversed(removed):
        proxy.destroy_toxic(name)
    for wanted_toxic in wanted.toxics:
        if wanted_toxic not in present.toxics or wanted_toxic in removed.values():
            proxy.add_toxic(name=wanted_toxic.name, toxicity=1.0, **wanted_toxic._asdict())
    if wanted.enabled and not present.enabled:
        proxy.enable()


def _error_text(response: requests.Response) -> str:
    """Return the status and the message of an error response, on one line."""
    try:
        text = str(response.json()["error"])
    except (requests.JSONDecodeError, KeyError, TypeError):
        text = response.text
    return f"{response.status_code} {' '.join(text.split())[:200]}".strip()


def _cause(error: BaseException) -> str:
    """Return the operating system's error, such as `connection refused`, from a chain of exceptions."""
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, OSError) and cause.strerror:
            return cause.strerror.lower()
        cause = cause.__cause__ or cause.__context__
    return type(error).__name__
