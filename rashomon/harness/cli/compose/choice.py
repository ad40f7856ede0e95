"""Chooses the services of a compose file that are the replicas, and finds their port."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from itertools import takewhile

from rashomon.harness.cli.compose import images
from rashomon.harness.cli.compose.roles import Role, database_of, role_of, words_of
from rashomon.harness.systems.compose_format import ComposeService, as_mapping

Group = list[ComposeService]
"""Services that run the same server."""

_CLUSTER = 3
"""The size from which the replicas of a database are more likely to be under test than a smaller application."""
_OTHER_PORTS = (22, 443, 2345, 5005, 5678, 5858, 8443, 9229, 9230, 24678, 35729, 40000)
"""The usual ports of SSH, TLS, debuggers and live reloading."""
_PORT_VARIABLE = re.compile(r"((APP|API|HTTP|SERVER|WEB|LISTEN|FLASK_RUN|UVICORN)_)?PORT")
_IN_COMMAND = re.compile(
    r"(?:--(?:http[-.]|server\.)?port[= ]|\s-p |(?:0\.0\.0\.0|\[::\]|[\s=]0|[\s=+*/]):)(\d{2,5})\b"
)
_DEFAULT_PORTS = {"flask": 5000, "rails": 3000, "uvicorn": 8000, "gunicorn": 8000, "runserver": 8000}
_WEB_SERVERS = re.compile(r"\b(nginx|httpd|apache|caddy|traefik|wordpress|nextcloud)\b")


class Guess:
    """The roles of the services of a compose file, and the groups among them that could be the replicas."""

    def __init__(self, services: Collection[ComposeService]) -> None:
        self.services = services
        self.roles = {service.name: role_of(service, services) for service in services}
        self.databases = [service for service in services if self.roles[service.name] is Role.DATABASE]
        groups: list[Group] = []
        for service in services:
            if (group := next((group for group in groups if self._belongs(service, group)), None)) is None:
                groups.append(group := [])
            group.append(service)
        applications = [group for group in groups if self.roles[group[0].name] is Role.APPLICATION]
        self._largest_application = max(map(size_of, applications), default=0)
        self.candidates = sorted((sorted(group, key=_is_standby) for group in groups), key=self._rank, reverse=True)
        """All groups, with the most likely one first."""

    @property
    def replicas(self) -> Group:
        """The most likely replicas. PHP-FPM does not speak HTTP, so its web server stands in for it."""
        best = self.candidates[0]
        if "fpm" in best[0].base_image and not re.search("nginx|apache", best[0].base_image):
            return next((group for group in self.candidates if self.roles[group[0].name] is Role.PROXY), best)
        return best

    @property
    def is_certain(self) -> bool:
        """Whether one group is an application or a database, and more likely than the others."""
        ranks = [self._rank(group) for group in self.candidates[:2]]
        clusters = [database_of(group[0]) for group in self.candidates if size_of(group) > 1]
        is_sharded = (database := database_of(self.candidates[0][0])) is not None and clusters.count(database) > 1
        return ranks[0][0] > 0 and ranks[:1] != ranks[1:] and not is_sharded

    def alternatives(self, chosen: Group) -> list[Group]:
        """Return the other applications and clusters."""
        return [
            group
            for group in self.candidates
            if not any(service in chosen for service in group)
            and (self.roles[group[0].name] is Role.APPLICATION or (group[0] in self.databases and size_of(group) > 1))
        ]

    def databases_of(self, application: ComposeService) -> list[ComposeService]:
        """Return the databases that an application uses, with caches last. If it names none, return all that it can reach."""
        reachable = [database for database in self.databases if database.networks & application.networks]
        used = [database for database in reachable if application.uses(database)] or reachable
        return sorted(used, key=lambda used: (_is_cache(used), _is_standby(used)))

    def stores_of(self, replicas: Group) -> list[ComposeService]:
        """Return the services that the replicas use, and that seem to store data although they are no known database."""
        return [
            service
            for service in self.services
            if self.roles[service.name] in (Role.APPLICATION, Role.UNKNOWN)
            and service.keys.get("volumes")
            and not self._belongs(service, replicas)
            and service not in replicas
            and replicas[0].uses(service)
        ]

    def port_of(self, service: ComposeService) -> int | None:
        """Return the port on which a service serves its clients, or None if nothing reveals it."""
        if database := database_of(service):
            variable = rf"\b(?:PGPORT|MYSQL_TCP_PORT|{database.title.upper()}_PORT_NUMBER)="
            stated = re.search(rf"(?:--port[= ]|{variable})(\d{{1,5}})\b", service.settings)
            return int(stated[1]) if stated else database.port
        declared = sorted(service.ports, key=lambda port: port in _OTHER_PORTS)
        hints = [port for port in map(int, self._hints(service)) if 0 < port < 2**16]
        return next(iter([*(port for port in hints if port in declared), *declared, *hints]), None)

    def _hints(self, service: ComposeService) -> Sequence[str | int]:
        command = " ".join(service.command)
        built_command = " ".join(re.findall(r"^(?:CMD|ENTRYPOINT) (.*)", service.dockerfile, re.MULTILINE)[-2:])
        built_command = re.sub(r'[",\s]+', " ", built_command)
        others = " ".join(f"{other.settings} {other.configuration}" for other in self.services if other is not service)
        variables = [value for name, value in service.environment.items() if _PORT_VARIABLE.fullmatch(name)]
        return [
            *re.findall(r"(?:localhost|127\.0\.0\.1|0\.0\.0\.0)[:/](\d{2,5})\b", str(service.keys.get("healthcheck"))),
            *(value for value in variables if re.fullmatch("[0-9]{1,5}", value)),
            *_IN_COMMAND.findall(command),
            *re.findall(r"server\.port': '?(\d{1,5})\b", str(as_mapping(service.keys.get("labels")))),
            *re.findall(rf"\b{re.escape(service.name)}:(\d{{2,5}})\b", others),
            *re.findall(r"^EXPOSE +(\d{1,5})\b", service.dockerfile, re.MULTILINE),
            *_IN_COMMAND.findall(built_command),
            *(port for word, port in _DEFAULT_PORTS.items() if word in (command or built_command).split()),
            *([80] if _WEB_SERVERS.search(service.base_image) and "fpm" not in service.base_image else []),
        ]

    def _belongs(self, service: ComposeService, group: Group) -> bool:
        first = group[0]
        roles = {self.roles[service.name], self.roles[first.name]}
        if len(roles) > 1 and roles != {Role.APPLICATION, Role.UNKNOWN}:
            return False
        has_same_name = _stem(service) == _stem(first)
        if database := database_of(service):
            is_linked = any(service.uses(member) or member.uses(service) for member in group)
            is_same = database == database_of(first) and _replica_set(service) == _replica_set(first)
            return is_same and (has_same_name or is_linked or bool(_replica_set(service)))
        if (service.image, service.keys.get("build")) != (first.image, first.keys.get("build")):
            # One service often builds the image that the others run.
            return has_same_name and service.image == first.image != ""
        is_alike = (_program(service), service.ports) == (_program(first), first.ports)
        return has_same_name or (is_alike and service.uses(first) == first.uses(service))

    def _rank(self, group: Group) -> tuple[int, ...]:
        first, size = group[0], size_of(group)
        role = self.roles[first.name]
        if role is Role.DATABASE:
            likelihood = 4 if size >= _CLUSTER and size > self._largest_application else 2 if size > 1 else 1
        elif role is Role.APPLICATION:
            likelihood = 3 if "build" in first.keys or self.port_of(first) or first.command else 2
        else:
            likelihood = (3 if size > 1 else 0) if role is Role.UNKNOWN else -list(Role).index(role)
        uses_database = any(service.uses(other) for service in group for other in self.databases if other not in group)
        names = [word in words_of(first.name) for word in images.APPLICATION_WORDS]
        has_port, is_built = bool(self.port_of(first)), "build" in first.keys
        return likelihood, has_port, size > 1, uses_database, is_built, size, not _is_cache(first), *names


def size_of(group: Group) -> int:
    return sum(service.instances for service in group)


def _stem(service: ComposeService) -> list[str]:
    if match := re.fullmatch(r"(.*\d)[-_]?[a-z]", service.name):  # in `shard2-a`, the number names the group
        return [match[1]]
    return [word for word in words_of(service.name) if word not in images.REPLICA_WORDS]


def _program(service: ComposeService) -> list[str]:
    """Return what a service runs, without the flags and numbers by which replicas differ."""
    words = takewhile(lambda word: not word.startswith("-"), service.command)
    return [
        re.sub(r"\d+", "", word.replace(service.name, "")) for word in [*words, str(service.keys.get("working_dir"))]
    ]


def _replica_set(service: ComposeService) -> str:
    match = re.search(r"--replSet[= ](\S+)", service.settings)
    return match[1] if match else ""


def _is_standby(service: ComposeService) -> bool:
    names = {"replica", "standby", "slave", "follower", "secondary", "backup"}
    return bool(
        names.intersection(words_of(service.name)) or {"--replicaof", "--slaveof"}.intersection(service.command)
    )


def _is_cache(service: ComposeService) -> bool:
    database = database_of(service)
    return "cache" in service.name or (database is not None and database.title in ("Redis", "Memcached"))
