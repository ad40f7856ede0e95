"""Guesses the role of each service in a compose file."""

from __future__ import annotations

import re
from collections.abc import Collection
from enum import Enum

from rashomon.harness.systems.compose import images
from rashomon.harness.systems.compose.format import ComposeService, awaited_jobs, without_tag
from rashomon.harness.systems.compose.images import DATABASES, Database


class Role(Enum):
    APPLICATION = "application"
    DATABASE = "database"
    UNKNOWN = "cannot tell"
    WORKER = "worker"
    FRONTEND = "front end"
    PROXY = "proxy"
    SENTINEL = "Sentinel"
    CONTROLLER = "controller or arbiter"
    EXPORTER = "exporter or monitoring"
    TOOL = "tool"
    JOB = "one-time job"
    INACTIVE = "not started"


_SQL_SERVER_SETTING = re.compile(r"POSTGRES_(PASSWORD|HOST_AUTH)|(MYSQL|MARIADB)_\w*(ROOT|EMPTY)_PASSWORD")
_CONTROLLER_SETTING = re.compile(
    r"(?i)process[._]roles=controller(\s|$)|REPLICA_SET_MODE=arbiter|--configsvr|SHARDING_MODE=configsvr|\bgarbd\b"
)
_STORAGE_SETTINGS = {
    "Consul": re.compile(r"""(?i)(^|\s)--?(server(?!=false)|dev)\b|\bserver"?\s*[:=]\s*true|_MODE=server"""),
    "NATS": re.compile(r"(?i)jetstream|(^|\s)--?js\b"),
}
"""For each database whose members can run without data, the setting with which a member stores data."""
_ROLE_BY_WORDS = ((Role.EXPORTER, images.EXPORTERS), (Role.TOOL, images.TOOLS), (Role.PROXY, images.PROXIES))


def words_of(name: str) -> list[str]:
    """Split a name into lowercase words, without numbers: `Redis_node-1` has `redis` and `node`."""
    return re.findall(r"k6|[a-z]+", name.lower())


_DATABASE_IMAGE_WORDS = images.IMAGE_VARIANTS | {word for database in DATABASES for word in words_of(database.names)}


def database_of(service: ComposeService) -> Database | None:
    """Return the database server that a service's image contains or its command starts, or None."""
    image = without_tag(service.base_image).lower()
    names = [_last_part(image.removesuffix("/server")), _last_part(service.image)]  # as in mssql/server
    # One image can contain several servers.
    names.insert(0 if any(map(_database_named, names)) else len(names), service.name)
    names[:0] = [_last_part(word) for word in service.command[:1] if word not in images.CLIENT_PROGRAMS]
    for database in filter(None, [*map(_database_named, names), _database_by_image_and_port(service)]):
        is_galera = database.client == "mariadb" and re.search(
            r"(?im)^[^#\n]*(wsrep|galera)", f"{service.settings}\n{service.configuration}"
        )
        return DATABASES[0] if is_galera else database
    return None


def is_sql_database(service: ComposeService) -> bool:
    """Return whether a service has the image of PostgreSQL, MySQL or MariaDB, whose rows a flow can observe."""
    database = database_of(service)
    if database is None:  # a custom image, which is configured like the official one
        is_named = service.name in ("db", "database")
        return is_named and _SQL_SERVER_SETTING.search(service.settings) is not None
    return database.client in ("postgresql", "mariadb", "galera")


def _database_named(name: str) -> Database | None:
    if not set(words_of(re.sub(r"\b(pg|v)\d+", "", name))) <= _DATABASE_IMAGE_WORDS:
        return None
    name = re.sub(r"[_.]|\d+$", "-", f"-{name.lower()}") + "-"
    matches = [database for database in DATABASES if any(f"-{alias}-" in name for alias in database.names.split())]
    return next(iter(matches), None)


def _database_by_image_and_port(service: ComposeService) -> Database | None:
    """Return the database in a vendor's image, such as `acme-postgres`, if the service also has that database's port."""
    words = set(words_of(_last_part(without_tag(service.base_image))))
    if words & {*images.PROXIES, "router", "pooler"}:
        return None
    named = [database for database in DATABASES if words.intersection(database.names.split())]
    return next((database for database in named if database.port in service.ports), None)


def role_of(service: ComposeService, services: Collection[ComposeService]) -> Role:
    """Guess the role of a service. `services` are all services of its file."""
    if not service.is_active and any(other.is_active for other in services):
        return Role.INACTIVE
    if _is_job(service, services):
        return Role.JOB
    name = set(words_of(service.name))
    program = _last_part("".join(service.command[:1]))
    database = database_of(service)
    is_built = "build" in service.keys
    if _is_sentinel(service):
        return Role.SENTINEL
    if database and (name & images.ARBITERS or _CONTROLLER_SETTING.search(service.settings)):
        return Role.CONTROLLER
    if program in images.PROXIES or _only_forwards(service, services):
        return Role.PROXY
    if database or is_sql_database(service):
        return Role.DATABASE
    image = _last_part(without_tag(service.base_image))
    if is_built and name & images.FRONTENDS:
        return Role.FRONTEND
    for role, words in _ROLE_BY_WORDS:
        # An application is often built on the image of a web server.
        is_own_code = is_built and role is Role.PROXY and not name & words and _uses_database(service, services)
        if not is_own_code and words & {image, service.name, *words_of(image), *name}:
            return role
    if name & images.WORKERS or (not service.ports and images.WORKERS & {*map(_last_part, service.command)}):
        return Role.WORKER
    if name & images.FRONTENDS or images.FRONTENDS.intersection(words_of(image)):
        return Role.FRONTEND
    if not is_built and name & images.DATABASE_WORDS:
        return Role.DATABASE
    is_application = (
        is_built or service.ports or _uses_database(service, services) or name & {*images.APPLICATION_WORDS}
    )
    return Role.APPLICATION if is_application else Role.UNKNOWN


def visible_settings(service: ComposeService) -> str | None:
    """Return a server's command, variables and configuration without comments, or None if a part of them is unknown."""
    text = re.sub(r"(?m)^\s*#.*", "", f"{service.settings}\n{service.configuration}")
    has_unknown_file = re.search(r"(^|\s)(-c|--?config)\b", service.settings) and not service.configuration.strip()
    has_script = re.search(r"\.sh\b|^\s*include\b", text, re.MULTILINE)
    return None if has_unknown_file or has_script or "build" in service.keys else text


def _only_forwards(service: ComposeService, services: Collection[ComposeService]) -> bool:
    """Return whether a member of a cluster leaves the data to other members, as a client agent of Consul does."""
    database = database_of(service)
    if database is None or not (storage := _STORAGE_SETTINGS.get(database.title)):
        return False
    settings = visible_settings(service)
    if not service.command or settings is None or storage.search(settings):
        return False
    return any(database_of(other) == database and storage.search(visible_settings(other) or "") for other in services)


def _is_sentinel(service: ComposeService) -> bool:
    programs = set(map(_last_part, service.command))
    if programs & {"--sentinel", "redis-sentinel", "valkey-sentinel"} or "sentinel" in _last_part(service.image):
        return True
    # A whole project may be named after Sentinel, as in `sentinel-master`.
    return "sentinel" in service.name and not {"master", "primary", "slave", "replica"} & {*words_of(service.name)}


def _uses_database(service: ComposeService, services: Collection[ComposeService]) -> bool:
    return any(database_of(other) and service.uses(other) for other in services)


def _is_job(service: ComposeService, services: Collection[ComposeService]) -> bool:
    """Return whether another service waits for this service to exit, or whether it looks like a job."""
    if service.name in awaited_jobs(other for other in services if other.is_active or not service.is_active):
        return True
    if "REDIS_CLUSTER_CREATOR" in service.environment and "REDIS_NODES" in service.environment:
        return not service.is_named_in(service.environment["REDIS_NODES"])
    if _runs_only_a_client(service):
        return True
    if service.ports or service.restart_policy in ("always", "unless-stopped"):
        return False
    programs = [_last_part(word) for word in service.command]
    image = _last_part(service.image)
    is_named_job = bool(images.JOBS.intersection(words_of(service.name)))
    if database := database_of(service):
        is_named_job = is_named_job or bool(images.DATABASE_JOB.search(service.name.lower()))
        # The image of a database also has its clients. Without a command, or with flags alone, it runs the server.
        if not programs or programs[0].startswith("-") or _server_programs(database).intersection(programs):
            return is_named_job and "build" in service.keys
        is_awaited = any(service.name in other.dependencies() for other in services)
        runs_client = bool(images.CLIENT_PROGRAMS.intersection(programs))
        return is_named_job or (runs_client and not is_awaited) or _only_administers(service, database, services)
    if is_named_job or service.name in ("test", "tests") or images.JOBS.intersection(words_of(image)):
        return not images.WORKERS.intersection(words_of(service.name))
    if image in images.UTILITY_IMAGES:
        return not any(other.uses(service) for other in services) and not service.keys.get("healthcheck")
    last_command = re.split(r"&&|;", " ".join(service.command))[-1]
    return bool(re.search(r"(^|[ :])(migrate|alembic|pytest|seed)\b(?![./-])", last_command))


def _runs_only_a_client(service: ComposeService) -> bool:
    """Return whether a service has the image of a database, but runs a client such as `redis-cli`."""
    built_command = " ".join(re.findall(r"(?m)^(?:CMD|ENTRYPOINT) (.*)", service.dockerfile))
    programs = [_last_part(word) for word in service.command or re.findall(r"[\w./-]+", built_command)]
    if not programs or programs[0] not in images.CLIENT_PROGRAMS or not (database := database_of(service)):
        return False
    return _server_programs(database).isdisjoint(programs)


def _only_administers(service: ComposeService, database: Database, services: Collection[ComposeService]) -> bool:
    """Return whether a service's command and scripts name several servers of its database, but start no server."""
    script = f"{' '.join(service.command)}\n{service.file_text}"
    readable = set(map(_last_part, service.input_files))
    calls_unknown_script = not readable.issuperset(re.findall(r"[\w.-]+\.sh\b", script))
    # The name of a server program is also that of its user and of its URLs' scheme.
    programs = words_of(re.sub(r"\w+://\S*|\s-[Uud] ?\w+", " ", script))
    if calls_unknown_script or "$@" in script or _server_programs(database).intersection(programs):
        return False
    servers = [other for other in services if other.name != service.name and database_of(other) == database]
    if any(service.is_named_in(f"{other.settings}\n{other.file_text}") for other in servers):
        return False
    has_own_command = all(service.command != other.command for other in servers)
    return has_own_command and sum(other.is_named_in(script) for other in servers) > 1


def _server_programs(database: Database) -> set[str]:
    return {f"{name}{suffix}" for name in database.names.split() for suffix in ("", "-server")} - images.CLIENT_PROGRAMS


def _last_part(name: str) -> str:
    return name.rpartition("/")[2]
