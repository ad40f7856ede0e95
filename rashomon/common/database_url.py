"""Parses database URLs, and keeps their passwords out of messages and files.

A campaign or a command can name a system as `postgresql://app:secret@db/shop`, or as `$DATABASE_URL`. `normalize`
replaces such a name by the URL without its password, which is the only form that cases, reports and run directories
see. The password stays in this process's memory, where `parse_url` finds it again.

People paste passwords without percent-encoding them, so `urllib.parse` would put parts of a password into the host or
the path, and so would libpq. No error in this module quotes text that could be part of a password.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from importlib import import_module
from pathlib import Path
from urllib.parse import quote, unquote

from rashomon.common.errors import BadInput

_SCHEMES = {
    **dict.fromkeys(("postgresql", "postgres", "postgis", "pgsql", "cockroachdb"), "postgresql"),
    **dict.fromkeys(("mysql", "mysql2", "mariadb"), "mysql"),
}
_SQLITE_SCHEMES = ("sqlite", "sqlite3")
_FORMS = "postgresql://USER@HOST:PORT/DATABASE, mysql://USER@HOST:PORT/DATABASE or sqlite:///FILE"
_SQLITE_NEEDS_FILE = (
    "a SQLite URL must name a file that all clients can open: write sqlite:///FILE for a relative path, or "
    "sqlite:////DIRECTORY/FILE for an absolute path"
)
_ENCODE = "percent-encode any special characters in the password, such as %40 for @ and %26 for &"

_PASSWORD_NAMES = ("password", "passwd", "pwd")
OTHER_SECRET_NAMES = ("sslpassword", "oauth_client_secret", "scram_client_key", "scram_server_key")
"""The secret parameters of libpq, apart from the password."""
_SECRET_NAMES = (*_PASSWORD_NAMES, *OTHER_SECRET_NAMES)
_PARAMETERS = {
    "postgresql": (
        "application_name", "channel_binding", "client_encoding", "connect_timeout", "dbname",
        "fallback_application_name", "gssdelegation", "gssencmode", "gsslib", "host", "hostaddr", "keepalives",
        "keepalives_count", "keepalives_idle", "keepalives_interval", "krbsrvname", "load_balance_hosts",
        "max_protocol_version", "min_protocol_version", "oauth_client_id", "oauth_client_secret", "oauth_issuer",
        "oauth_scope", "options", "passfile", "port", "replication", "require_auth", "requirepeer", "scram_client_key",
        "scram_server_key", "service", "ssl", "ssl_max_protocol_version", "ssl_min_protocol_version", "sslcert",
        "sslcertmode", "sslcompression", "sslcrl", "sslcrldir", "sslkey", "sslkeylogfile", "sslmode", "sslnegotiation",
        "sslpassword", "sslrootcert", "sslsni", "target_session_attrs", "tcp_user_timeout", "user",
    ),
    "mysql": (
        "charset", "connect_timeout", "host", "port", "ssl", "ssl_ca", "ssl_cert", "ssl_key", "ssl_mode", "unix_socket",
        "user",
    ),
}  # fmt: skip
_SYNONYMS = {"postgresql": {}, "mysql": {"sslmode": "ssl_mode", "socket": "unix_socket", "usessl": "ssl"}}
_OTHER_DRIVERS = "rashomon.systems.connection_strings"
_SCHEMA_NAMES = ("schema", "currentschema", "search_path")
_JDBC_SSL = {
    "postgresql": ("sslmode", {"true": "verify-full", "": "verify-full", "false": "prefer"}),
    "mariadb": ("ssl_mode", {"true": "verify_identity", "": "verify_identity", "false": "disabled"}),
}
"""For the JDBC drivers whose `ssl` verifies the certificate: the parameter that overrides `ssl`, and its equivalent values."""

_VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)\})")
_URL = re.compile(r"(?:jdbc:|r2dbc:)?([a-z][a-z0-9]*)(?:\+\w+|:[a-z-]+)?://(.*)", re.IGNORECASE | re.DOTALL)
"""A driver may follow the scheme, as in `postgresql+psycopg`, or a mode of failover, as in `jdbc:mariadb:sequential`."""
_OTHER_SQLITE_FORM = re.compile(r"jdbc:sqlite:|sqlite:.*\.|(?:sqlite:|file:)?:memory:")
"""How other tools name a SQLite database. `sqlite:Class` is not included, because it can name a Python class."""
_QUOTES = ('""', "''", "“”", "``")
_FREE_TEXT_PARAMETER = re.compile(rf"[?&](?:{'|'.join(_SECRET_NAMES)}|user|options|application_name)=", re.IGNORECASE)
"""The start of a query parameter whose value may contain `@`."""
_HOST = re.compile(r"(\[[0-9A-Fa-f:.]+(?:%[\w.-]+)?\]|[\w.%~-]*)(?::([0-9]{0,5}))?")
_HOST_WITH_PORT = re.compile(r"(?:\[[^]]*\]|[^:/]+):[0-9]+")
_SERVER_SCHEME = re.compile(rf"\b(?:{'|'.join(_SCHEMES)})(?:\+\w+)?://", re.IGNORECASE)
_PASSWORD_IN_FILE = re.compile(rf"{_SERVER_SCHEME.pattern}[^\s/:]*:((?:(?!://)\S)*@)", re.IGNORECASE)

_secrets_by_url: dict[str, Mapping[str, str]] = {}
"""The secrets that `normalize` has removed, keyed by the URL that it returned."""


@dataclass(frozen=True)
class DatabaseUrl:
    """The parts of a database URL, percent-decoded. A part that the URL omits is empty."""

    scheme: str
    """`postgresql`, `mysql` or `sqlite`."""
    database: str = ""
    """The name of the database, or the path of a SQLite file."""
    user: str = ""
    servers: tuple[tuple[str, str], ...] = ()
    """The host and port of each server. A host that starts with `/` is the location of a Unix socket."""
    parameters: Mapping[str, str] = field(default_factory=dict)
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The `password`, and other secrets such as the `sslpassword` of a key file, if they are given."""

    def __str__(self) -> str:
        """Return the URL without its secrets."""
        query = "&".join(f"{name}={quote(value, safe='/,:')}" for name, value in self.parameters.items())
        user = f"{quote(self.user, safe='')}@" if self.user else ""
        servers = ",".join(
            (f"[{host}]" if ":" in host and "/" not in host else quote(host, safe="")) + (port and f":{port}")
            for host, port in self.servers
        )
        path = self.database and f"/{quote(self.database)}"
        return f"{self.scheme}://{user}{servers}{path}{query and '?'}{query}"


def is_database_url(name: str) -> bool:
    """Return whether a system's name is meant as a database URL or as a variable that holds a URL, even if it is malformed."""
    if _URL.match(_unwrap(name)) or _VARIABLE.fullmatch(name):
        return True
    has_other_form = re.search(r":/|:.*@|(?i:password|pwd|host|server|dbname|service)\s*=|tcp\(|unix\(", name)
    return bool(has_other_form or _OTHER_SQLITE_FORM.match(name)) and not name.endswith((".yaml", ".yml"))


def normalize(name: str, directory: Path) -> str:
    """Return the URL that `name` stands for, without its secrets, and remember the secrets for `parse_url`.

    The path of a SQLite file is resolved against `directory`, or against the current directory if it comes from an
    environment variable. Raises `BadInput` if the URL is invalid.
    """
    url = _parse_name(name, directory)
    if url.secrets:
        _secrets_by_url[str(url)] = url.secrets
    return str(url)


def parse_url(name: str, finds_secrets: bool = True) -> DatabaseUrl:
    """Parse a URL, or the URL in the environment variable `$NAME`. Raises `BadInput` if it is invalid.

    With `finds_secrets`, a URL without secrets gets those that `normalize` removed from it, or else those of the same URL in
    any environment variable. A stored run can therefore be replayed wherever its campaign could run.
    """
    url = _parse_name(name, Path())
    if url.secrets or not finds_secrets:
        return url
    return replace(url, secrets=_secrets_by_url.get(str(url)) or _secrets_in_environment(url))


def short_url(name: str) -> str:
    """Return a URL for display: without secrets, parameters, or the directory of a SQLite file."""
    try:
        url = _parse(name, Path())
    except BadInput:
        return "an invalid database URL"
    return str(replace(url, parameters={}, database=Path(url.database).name))


def password_spans(text: str) -> list[range]:
    """Return the positions of each password that a database URL in a file's text appears to contain."""
    return [range(*match.span(1)) for match in _PASSWORD_IN_FILE.finditer(text)]


def mentions_database_url(text: str) -> bool:
    return bool(_SERVER_SCHEME.search(text))


def _secrets_in_environment(url: DatabaseUrl) -> Mapping[str, str]:
    for value in filter(mentions_database_url, os.environ.values()):
        with suppress(BadInput):
            if (other := _parse(value, Path())).secrets and other == replace(url, secrets=other.secrets):
                return other.secrets
    return {}


def _parse_name(name: str, directory: Path) -> DatabaseUrl:
    if not (match := _VARIABLE.fullmatch(name)):
        return _parse(name, directory)
    variable = match[1] or match[2]
    if not os.environ.get(variable):
        raise BadInput(f"the environment variable {variable} is not set: set it to a database URL, such as {_FORMS}")
    try:
        return _parse(os.environ[variable], Path())
    except BadInput as error:
        raise BadInput(f"the environment variable {variable}: {error}") from None


def _unwrap(text: str) -> str:
    """Remove the white space, byte order mark and quotes around a URL. `docker run --env-file`, for example, keeps quotes."""
    text = text.lstrip("\ufeff").strip()
    return text[1:-1].strip() if text[:1] + text[-1:] in _QUOTES else text


def _parse(text: str, directory: Path) -> DatabaseUrl:
    text = import_module(_OTHER_DRIVERS).as_url(_unwrap(text))
    if not (match := _URL.fullmatch(text)):
        if _OTHER_SQLITE_FORM.match(text):
            raise BadInput(_SQLITE_NEEDS_FILE)
        if mentions_database_url(text):
            raise BadInput("the database URL is preceded by other text, such as `NAME=` or a quote: give only the URL")
        raise BadInput(f"the system is not a valid database URL: write {_FORMS}")
    scheme, rest = match[1].lower(), match[2]
    if not rest.replace(" ", "").isprintable() or "%00" in rest:
        raise BadInput("the database URL contains a line break or another invisible character: remove it")
    if scheme in _SQLITE_SCHEMES:
        return _parse_sqlite(rest, directory)
    if scheme not in _SCHEMES:
        raise BadInput(f"{scheme}:// is not a supported kind of database URL: write {_FORMS}")
    if mentions_database_url(rest):  # the first URL's password would be sent to the server of the second
        raise BadInput("the database URL contains a second URL: give each URL separately, as an item of a list")
    url = _parse_server(_SCHEMES[scheme], rest)
    return _translate_jdbc_ssl(url, scheme) if text.lower().startswith("jdbc:") and scheme in _JDBC_SSL else url


def _translate_jdbc_ssl(url: DatabaseUrl, driver: str) -> DatabaseUrl:
    """Replace `ssl` with the mode that it stands for in a JDBC driver, so that the URL keeps its meaning without `jdbc:`."""
    mode_name, modes = _JDBC_SSL[driver]
    parameters = dict(url.parameters)
    if mode_name in parameters:
        parameters[mode_name] = parameters[mode_name].lower()
    elif (ssl := parameters.pop("ssl", None)) is not None:
        if ssl.lower() not in modes:
            raise BadInput(f"`ssl` in a JDBC URL must be true or false: correct it, or use `{mode_name}`")
        parameters[mode_name] = modes[ssl.lower()]
    return replace(url, parameters=parameters)


def _parse_sqlite(rest: str, directory: Path) -> DatabaseUrl:
    path, _, query = rest.removeprefix("/").partition("?")
    if not rest.startswith("/") or path in ("", ":memory:", "file::memory:"):
        raise BadInput(_SQLITE_NEEDS_FILE)
    if query:
        raise BadInput("a SQLite URL cannot have parameters: remove everything from the `?` on")
    return DatabaseUrl("sqlite", os.path.realpath(directory / os.path.expanduser(unquote(path))))  # noqa: PTH111


def _parse_server(scheme: str, rest: str) -> DatabaseUrl:
    """Parse `user:password@host:port/database?query`. The credentials end at the last `@` that is not in a parameter."""
    free_text = _FREE_TEXT_PARAMETER.search(rest)
    at = rest.rfind("@", 0, free_text.start() if free_text else len(rest))
    user, _, password = rest[: max(at, 0)].partition(":")
    location, _, query = rest[at + 1 :].partition("?")
    servers, _, database = location.partition("/")
    parsed_servers = tuple(map(_parse_host, servers.split(","))) if servers else ()
    if re.search(r"[;&]\w+=|=.*[;&]", location) or re.search(r"[/?]", user):
        raise BadInput(f"the database URL is malformed: write {scheme}://USER@HOST:PORT/DATABASE?NAME=VALUE")
    items = _parse_query(scheme, query)
    parameters = dict(items)
    hosts = [value for name, value in items if name == "host"]
    if len(hosts) > 1 or (hosts and _HOST_WITH_PORT.fullmatch(hosts[0])):  # SQLAlchemy's way to list servers
        if "port" in parameters:
            raise BadInput(
                "the database URL mixes two ways to list servers: write host=HOST:PORT for each, without `port`"
            )
        del parameters["host"]
        parsed_servers = tuple((host, "") if host.startswith("/") else _parse_host(host) for host in hosts)
    if schemas := [parameters.pop(name) for name in _SCHEMA_NAMES if name in parameters]:
        search_path = schemas[0].replace(" ", "\\ ")
        parameters["options"] = f"{parameters.get('options', '')} -csearch_path={search_path}".strip()
    secrets = {"password": unquote(password)} | {
        name: parameters.pop(name) for name in _SECRET_NAMES if name in parameters
    }
    secrets = {name: value for name, value in secrets.items() if value}
    return DatabaseUrl(
        scheme, unquote(database), parameters.pop("user", unquote(user)), parsed_servers, parameters, secrets
    )


def _parse_host(text: str) -> tuple[str, str]:
    match = _HOST.fullmatch(text)
    if not match or not 0 < int(match[2] or 1) < 65536:
        raise BadInput(
            "the database URL has no valid HOST:PORT, such as db:5432 or [::1]:5432: check that `@` follows the password, "
            f"and {_ENCODE}"
        )
    host = match[1].strip("[]") if match[1].startswith("[") else unquote(match[1])
    return host, match[2] or ""


def _parse_query(scheme: str, query: str) -> list[tuple[str, str]]:
    """Return the name and value of each parameter, including repeated parameters."""
    items: list[tuple[str, str]] = []
    supported = ("password", *_PARAMETERS[scheme], *(_SCHEMA_NAMES if scheme == "postgresql" else ()))
    for number, item in enumerate(filter(None, query.split("&")), 1):
        if not (item := import_module(_OTHER_DRIVERS).translate_parameter(scheme, item, supported)):
            continue
        given, has_value, value = item.partition("=")
        name = given.lower().replace("-", "_")
        name = "password" if name in _PASSWORD_NAMES else _SYNONYMS[scheme].get(name, name)
        if not (has_value or name == "ssl") or name not in supported:
            if "password" in query.lower() or any(earlier in _SECRET_NAMES for earlier, _ in items):
                raise BadInput(f"parameter {number} of the database URL is not supported: remove it, or {_ENCODE}")
            known = "those of libpq, such as sslmode" if scheme == "postgresql" else ", ".join(_PARAMETERS[scheme])
            raise BadInput(
                f"the database URL has the unsupported parameter {given!r}: remove it; the supported parameters are {known}"
            )
        items.append((name, unquote(value) if has_value else "true"))
    return items
