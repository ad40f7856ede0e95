"""Sends one request of an `http` description as a user: fills it in, logs in, follows redirects, and keeps cookies and saved
values.

`http_templates.py` describes the keys of a request. This file imports only the standard library and its neighbors.
"""

from __future__ import annotations

import html
import itertools
import json
import os
import re
import runpy
import threading
import time
import uuid
from collections.abc import Iterator, Mapping
from contextlib import suppress
from email.utils import mktime_tz, parsedate_tz
from http.client import HTTPException
from pathlib import Path
from string import punctuation
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import SplitResult, quote, unquote, urlencode, urljoin, urlsplit

if TYPE_CHECKING or __package__:
    from rashomon.checking.history import operation_errors
    from rashomon.harness.systems.executables import templates
    from rashomon.harness.systems.executables.http_connection import (
        DeadlineConnection,
        ServiceResponse,
        UnusableResponse,
    )
else:  # this Python may not have Rashomon installed
    import templates
    from http_connection import DeadlineConnection, ServiceResponse, UnusableResponse

    operation_errors = SimpleNamespace(
        **runpy.run_path(str(Path(__file__).resolve().parents[3] / "checking/history/operation_errors.py"))
    )

if TYPE_CHECKING:
    from rashomon.harness.systems.executables.http_templates import RequestTemplate

_UNSAVED_ADVICE = ": save a first value in `login`, or send it in `http.headers`, where it is left out until it exists"
_MAX_REDIRECTS = 10
_SECRET_COOKIE = re.compile(r"\d|.{12}")
"""Matches the value of a cookie unless it is a short word such as `default`, which a log may contain anyway."""
LOGIN_PAGE = r"(?i)/(log|sign)[-_]?in(\.\w+)?/?$|/sessions?/new$"
_LOGIN = "login ID"
_logins = itertools.count()


class NotDone(Exception):
    """The operation certainly had no effect, either because the response status is in `not_done` or because nothing was
    sent.
    """


class HttpUser(NamedTuple):
    """What one user has received. The harness passes it as JSON, so that a step can continue on any connection."""

    cookies: dict[str, str]
    """A deleted cookie has an empty value. Domains, paths and `Secure` are ignored: they describe the public address."""
    values: dict[str, Any]
    """The saved values. The key `_LOGIN` identifies the login that the user has."""


class _SharedLogin:
    """The login of one user at one replica. Clients share it, because logins are slow and often rate-limited."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.user: HttpUser | None = None
        self.failure: NotDone | None = None
        """The error of the latest login that failed."""


_shared_logins: dict[tuple[str, str], _SharedLogin] = {}


class UserRequests:
    """Sends requests to one replica. Set `deadline` first: it covers logins and redirects too."""

    def __init__(self, options: Mapping[str, Any], host: str) -> None:
        self.deadline = 0.0
        self.secrets: set[str] = set()
        """The tokens and cookies that have arrived, which the harness must keep out of its files."""
        self._options = options
        self._host = host
        self._connection_by_host: dict[str, DeadlineConnection] = {}
        self.connection = self._connection_to(host)

    def _connection_to(self, host: str) -> DeadlineConnection:
        if host not in self._connection_by_host:
            tls_name = ""
            remote_host = self._options.get("remote_hosts", {}).get(host)
            if self._options["tls"]:
                public = _header(self.headers({}, self._options["options"]), "host")
                tls_name = urlsplit(f"//{public}").hostname or remote_host or host
            self._connection_by_host[host] = DeadlineConnection(
                host, port_of(host, self._options), tls_name, bool(remote_host)
            )
        return self._connection_by_host[host]

    def close(self) -> None:
        for connection in self._connection_by_host.values():
            connection.close()

    def send_logged_in(
        self, request: RequestTemplate, user: HttpUser, values: Mapping[str, Any], path: str = ""
    ) -> ServiceResponse:
        """Like `send`, but log in first, and again if the service has forgotten the user.

        The request is then repeated, if the response shows that it had no effect.
        """
        is_fresh = request["logs_in_first"] and self.log_in(request["user"], user, values)
        for _ in range(3):  # with the user's login, with a newer one of another client, and with a fresh one
            response = self.send(request, user, values, path)
            if response.status in (403, 419):  # some frameworks say so if they have lost a session
                self.distrust_login(request["user"], user)
            if not self.asks_for_login(request, response):
                break
            self.distrust_login(request["user"], user)
            user.values[_LOGIN] = ""
            has_no_effect = not 300 <= response.status < 400 or request["method"] == "GET"
            if is_fresh or response.status in request["final"] or not has_no_effect:
                break
            is_fresh = self.log_in(request["user"], user, values)
        return response

    def distrust_login(self, name: str, user: HttpUser) -> None:
        """Stop passing on a user's login to other clients, so that the next one logs in again."""
        shared = _shared_logins.get((self._host, name))
        if shared and (login := shared.user) and login.values[_LOGIN] == user.values.get(_LOGIN):
            shared.user = None

    def asks_for_login(self, request: RequestTemplate, response: ServiceResponse) -> bool:
        """Return whether a response has the status 401, or redirects to a page to which the user's `login` posts.

        For a step of a flow, GraphQL's `UNAUTHENTICATED` and the usual names of a login page count too.
        """
        if not (steps := self._options["login"].get(request["user"])):
            return False
        pages = {step["path"].partition("?")[0] for step in steps if step["method"] != "GET"} - {"/"}
        target = _redirect_target("/", response)
        if response.status == 401 or (target is not None and target.path in pages):
            return True
        if request["is_operation"]:
            return False
        if target is not None:
            return re.search(LOGIN_PAGE, target.path) is not None
        code = templates.select_or_none(response.body, "errors.0.extensions.code")
        return code == "UNAUTHENTICATED" and not any(templates.select_or_none(response.body, "data.*") or ())

    def failure_of(self, request: RequestTemplate, path: str, response: ServiceResponse) -> str:
        """Return why a request for `path` was not executed, as far as its status does not say so. Otherwise return ""."""
        if response.status == 400 and not self._options["tls"] and re.search(rb"HTTPS|SSL|TLS", response.body):
            return "if the port serves HTTPS, add `tls: true` to `http`"
        if (target := _redirect_target(path, response)) is None:
            return (
                _graphql_failure(response) if isinstance(request["body"], dict) and "query" in request["body"] else ""
            )
        # A form may acknowledge with a redirect to its own page.
        may_acknowledge = response.status in (302, 303) or "Set-Cookie" in response.headers
        if may_acknowledge or target.path.rstrip("/") != path.partition("?")[0].rstrip("/"):
            return ""
        return (
            self.redirect_advice(response) or "the request was only redirected: use the path and `Host` of its target"
        )

    def redirect_advice(self, response: ServiceResponse) -> str:
        if self._options["tls"] or not (target := _redirect_target("/", response)) or target.scheme != "https":
            return ""
        return (
            "if the application requires HTTPS, add `X-Forwarded-Proto: https` to `http.headers`, or set `tls: true` and "
            "its HTTPS port"
        )

    def log_in(self, name: str, user: HttpUser, values: Mapping[str, Any]) -> bool:
        """Give a user the cookies and tokens of `login`, unless the user has valid ones. Returns whether requests were sent."""
        if name not in self._options["login"] or user.values.get(_LOGIN):
            return False
        shared = _shared_logins.setdefault((self._host, name), _SharedLogin())
        earlier_failure = shared.failure
        if not shared.lock.acquire(timeout=max(0.0, self.deadline - time.monotonic())):
            raise NotDone("the login failed: timed out")
        try:
            known = shared.user
            if known is None and shared.failure and shared.failure is not earlier_failure:
                raise shared.failure  # it failed while this client waited, and a repetition might only time out
            login = shared.user = known or self._send_login(name, f"{values['request_id']} {next(_logins)}")
        except NotDone as error:
            shared.failure = error
            raise
        finally:
            shared.lock.release()
        user.cookies.update(login.cookies)
        user.values.update(login.values)
        return known is None

    def _send_login(self, name: str, seed: str) -> HttpUser:
        user = HttpUser({}, {_LOGIN: str(uuid.uuid5(uuid.NAMESPACE_OID, seed))})
        for number, step in enumerate(self._options["login"][name]):
            request_id = str(uuid.uuid5(uuid.NAMESPACE_OID, f"{seed} {number}"))
            values = {"request_id": request_id, "unique": unique_text(seed)}
            advice = ""
            try:
                response = self.send(step, user, values)
                failure = self.failure_of(step, self.path_of(step, user, values), response)
                if response.status >= 400 or failure:
                    start = operation_errors.unexpected_status(response.status, request=step["request"])
                    details = [
                        _describe_redirect(response),
                        failure,
                        quote_body(response) if response.status >= 400 else "",
                    ]
                    raise NotDone(f"{start}: the login failed: {'; '.join(filter(None, details))}")
                advice = "".join(
                    f"; {part}" for part in (_describe_redirect(response), self.redirect_advice(response)) if part
                )
                self.save(step, user, response)
            except (OSError, HTTPException, UnusableResponse) as error:
                raise NotDone(f"the login failed at {step['request']}: {error}{advice}") from None
        return user

    def path_of(self, request: RequestTemplate, user: HttpUser, values: Mapping[str, Any]) -> str:
        options = self._options["options"].keys() - request["arguments"]
        return templates.fill_path(
            request["path"], self._all_values(request, user, values), options, request["has_variables"]
        )

    def _all_values(self, request: RequestTemplate, user: HttpUser, values: Mapping[str, Any]) -> dict[str, Any]:
        arguments = {name: values[name] for name in request["arguments"] if name in values}
        return {**values, **user.values, **self._options["options"], **arguments}

    def send(
        self, request: RequestTemplate, user: HttpUser, values: Mapping[str, Any], path: str = ""
    ) -> ServiceResponse:
        """Send a request, and follow its redirects. `values` has what the user has not saved. `path` replaces the request's."""
        path = path or self.path_of(request, user, values)
        values = self._all_values(request, user, values)
        if missing := [name for name in request["needs"] if name not in values]:
            advice = _UNSAVED_ADVICE if request["is_operation"] else ""
            raise NotDone(f"{request['request']} was not sent, because its user has not saved {{{missing[0]}}}{advice}")
        headers = self.headers(request["headers"], values)
        body = self._encode_body(request, values, headers)
        host = self._host
        scheme = "https" if self._options["tls"] else "http"
        schemes = (scheme, _header(headers, "x-forwarded-proto"))
        for redirects in range(_MAX_REDIRECTS + 1):
            connection = self._connection_to(host)
            try:
                connection.open(self.deadline)
            except OSError as error:
                reason = f"{type(error).__name__}: {error}"
                if redirects:
                    # The request may have taken effect: a standby may forward it, and redirect when it gets no response.
                    raise ConnectionError(f"redirected to {host}, which is unreachable: {reason}") from error
                raise NotDone(operation_errors.connect_failure(reason)) from error
            sent = _with_cookies(headers, user) if request["sends_cookies"] else headers
            response = connection.exchange(request["method"], path, body, sent)
            self._keep_cookies(user, response)
            target = _redirect_target(f"{scheme}://{host}:{connection.port}{path}", response)
            if (
                target is None
                or target.scheme not in schemes
                or not _may_follow(request, path, response.status, target)
            ):
                break
            if not request["is_login"] and self.asks_for_login(request, response):
                break
            if not (host := self._replica_of(target, host, headers)):
                break
            path = path_and_query(target)
        return response

    def _encode_body(
        self, request: RequestTemplate, values: Mapping[str, Any], headers: dict[str, bytes]
    ) -> bytes | None:
        """Return the body of a request. The boundary of a multipart form is added to `headers`."""
        if request["body_file"] is not None:
            return self._read_file(request["body_file"])
        if request["is_multipart"]:
            boundary = uuid.uuid4().hex
            name = next(name for name in headers if name.lower() == "content-type")
            headers[name] = re.sub(rb"(?i);\s*boundary=[^;]*", b"", headers[name]) + f"; boundary={boundary}".encode()
            parts = (f"--{boundary}\r\n".encode() + part + b"\r\n" for part in self._form_parts(request, values))
            return b"".join([*parts, f"--{boundary}--\r\n".encode()])
        if request["form"] is not None:
            return urlencode(templates.fill_form(request["form"], values)).encode()
        if request["body"] is None:
            return None
        body = templates.fill_body(request["body"], values, request["in_strings"], request["has_variables"])
        return (templates.as_text(body) if request["is_text"] else json.dumps(body)).encode()

    def _form_parts(self, request: RequestTemplate, values: Mapping[str, Any]) -> Iterator[bytes]:
        """Yield the headers and the content of each part of a multipart form (RFC 7578)."""

        def fill(text: str) -> str:
            return templates.fill_text(text, values, has_variables=False)

        for name, text in templates.fill_form(request["form"] or {}, values):
            yield f"Content-Disposition: form-data; name={_quoted(name)}\r\n\r\n{text}".encode()
        for file in request["files"]:
            head = f"Content-Disposition: form-data; name={_quoted(fill(file['field']))}"
            if file["filename"]:
                head += f"; filename={_quoted(fill(file['filename']))}"
            content = self._read_file(file["path"]) if file["path"] else fill(file["content"] or "").encode()
            yield f"{head}\r\nContent-Type: {file['type']}\r\n\r\n".encode() + content

    def _read_file(self, path: str) -> bytes:
        try:
            return Path(self._options["directory"], path).read_bytes()
        except OSError as error:
            raise NotDone(f"cannot read the file {path} to upload it: {error.strerror}") from None

    def _replica_of(self, target: SplitResult, host: str, headers: Mapping[str, bytes]) -> str:
        """Return the replica to which `host` redirects, or "" if the target is somewhere else."""
        replicas = {
            f"{name}:{port_of(name, self._options)}": name for name in [host, *os.environ.get("REPLICAS", "").split()]
        }
        for alias in os.environ.get("REPLICA_ALIASES", "").split():  # host names that lead to every replica
            replicas.update({f"{alias}:{port_of(name, self._options)}": name for name in set(replicas.values())})
        replicas.update({value.decode(): host for name, value in headers.items() if name.lower() == "host"})
        return replicas.get(target.netloc) or replicas.get(f"{target.netloc}:{self.connection.default_port}", "")

    def headers(self, own: Mapping[str, str], values: Mapping[str, Any]) -> dict[str, bytes]:
        """Return the headers of a request. A common header is left out while one of its values has not been saved."""
        common = self._options["headers"].items()
        spellings = {name.lower(): name for name in own}
        stated = {
            spellings.get(name.lower(), name): text
            for name, text in common
            if templates.placeholders_in(text) <= values.keys()
        }
        stated.update(own)
        return {name: templates.fill_text(text, values).encode() for name, text in stated.items()}

    def _keep_cookies(self, user: HttpUser, response: ServiceResponse) -> None:
        for header in response.headers.get_all("Set-Cookie", ()):
            name, value = parse_set_cookie(header)
            user.cookies[name] = value
            if _SECRET_COOKIE.search(value):
                self.secrets.update((value.strip('" '), unquote(value.strip('" '))))

    def save(self, request: RequestTemplate, user: HttpUser, response: ServiceResponse) -> dict[str, Any]:
        """Keep and return the values of a request's `save`. Raises `UnusableResponse` if one is missing."""
        saved = {name: _find(source, user, response) for name, source in request["save"].items()}
        for name, value in saved.items():
            if value is not None and name in self._options["secret_names"]:
                self.secrets.add(templates.as_text(value))
        for name in (name for name, value in saved.items() if value is None):
            wanted = " with ".join(f"{kind} `{text}`" for kind, text in request["save"][name].items())
            raise UnusableResponse(
                f"cannot save `{name}`: the response ({response.status}) has no {wanted}{_list_keys(response)}"
            )
        user.values.update(saved)
        return saved


def unique_text(seed: str) -> str:
    """Return a value for `{unique}` that is also a valid name of a user or a file."""
    return "u" + uuid.uuid5(uuid.NAMESPACE_OID, seed).hex[:11]


def port_of(replica: str, options: Mapping[str, Any]) -> int:
    """Return a replica's port. The option `port` is either the port of all replicas, or a list with that of each."""
    ports = options["port"]
    port: int = ports[int(replica[1:]) - 1] if isinstance(ports, list) else ports
    return port


def quote_body(response: ServiceResponse) -> str:
    # The harness later redacts passwords and then shortens the message. The limit here is large, because a password
    # that is cut in half would not be redacted.
    return response.body[:2000].decode("utf-8", "replace")


def path_and_query(url: SplitResult) -> str:
    return quote(url._replace(scheme="", netloc="", fragment="").geturl(), punctuation, "latin-1", "replace")


def _header(headers: Mapping[str, bytes], wanted: str) -> str:
    return next((value.decode() for name, value in headers.items() if name.lower() == wanted), "")


def _quoted(name: str) -> str:
    """Quote the name of a field or a file as browsers do."""
    return '"' + name.replace('"', "%22").replace("\r", "%0D").replace("\n", "%0A") + '"'


def _graphql_failure(response: ServiceResponse) -> str:
    """Quote GraphQL's first error, unless every field of the query has a result."""
    message = templates.select_or_none(response.body, "errors.0.message")
    results = templates.select_or_none(response.body, "data.*") or [None]
    return f"GraphQL reported an error: {message!s:.2000}" if message and None in results else ""


def _describe_redirect(response: ServiceResponse) -> str:
    """Say where a response redirects. Parameters and a password are left out, because they may be secrets."""
    if (target := _redirect_target("", response)) is None:
        return ""
    place = SplitResult(target.scheme, target.netloc.rpartition("@")[2], target.path.partition(";")[0], "", "")
    return f"it redirects to {place.geturl()}"


def _redirect_target(url: str, response: ServiceResponse) -> SplitResult | None:
    if response.status in (301, 302, 303, 307, 308) and "Location" in response.headers:
        with suppress(ValueError):
            return urlsplit(urljoin(url, response.headers["Location"]))
    return None


def _may_follow(request: RequestTemplate, path: str, status: int, target: SplitResult) -> bool:
    """Return whether the response from the target of a redirect is the response to the original request.

    That needs the same method. If the status alone can decide the outcome, it also needs the same last part of the path.
    Otherwise a redirect to a login page would pass for an acknowledgment.
    """
    if status in request["final"]:
        return False
    is_same = Path(target.path).name == Path(path.partition("?")[0]).name
    if request["method"] in ("GET", "HEAD"):
        return is_same or request["needs_body"]
    return status in (307, 308) and is_same


def _with_cookies(headers: Mapping[str, bytes], user: HttpUser) -> dict[str, bytes]:
    name = next((name for name in headers if name.lower() == "cookie"), "Cookie")
    pairs = [f"{cookie}={value}".encode("latin-1") for cookie, value in user.cookies.items() if value]
    return {**headers, name: b"; ".join(filter(None, [headers.get(name), *pairs]))} if pairs else dict(headers)


def parse_set_cookie(header: str) -> tuple[str, str]:
    """Return the name and the value of a cookie. A deleted cookie has an empty value."""
    (name, _, value), *others = (part.partition("=") for part in header.split(";"))
    attributes = {key.strip().lower(): text.strip() for key, _, text in others}
    return name.strip(), "" if _has_expired(attributes) else value.strip()


def _has_expired(attributes: Mapping[str, str]) -> bool:
    with suppress(KeyError, ValueError):
        return int(attributes["max-age"]) <= 0
    date = parsedate_tz(attributes.get("expires", ""))
    return date is not None and date[0] <= time.gmtime().tm_year and mktime_tz(date) < time.time()


def _find(source: Mapping[str, str], user: HttpUser, response: ServiceResponse) -> Any:
    """Return the value that an entry of `save` names, or None."""
    if "path" in source:
        return templates.select_or_none(response.body, source["path"])
    if "header" in source:
        text = response.headers.get(source["header"], "")
    elif "cookie" in source:
        text = unquote(user.cookies.get(source["cookie"], "").strip('"'))
    else:
        text = response.body.decode("utf-8", "replace")
    if "regex" not in source:
        return text or None
    match = re.search(source["regex"], text)
    found = match and match[min(1, match.re.groups)]
    return (
        html.unescape(found) if found and len(source) == 1 and "html" in response.headers.get_content_type() else found
    )


def _list_keys(response: ServiceResponse) -> str:
    """Name the keys of a JSON response. Its values are not quoted, because a token among them would not be recognized."""
    body = templates.select_or_none(response.body, "")
    return f"; its keys are {', '.join(body)}" if isinstance(body, dict) and body else ""
