"""Chooses the services of a compose file that are the replicas, and finds their port."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise, permutations, takewhile

from rashomon.checking.history.operations import grouped
from rashomon.checking.history.values import as_list
from rashomon.harness.systems.compose import images
from rashomon.harness.systems.compose.format import ComposeService, as_mapping, awaited_jobs
from rashomon.harness.systems.compose.roles import Role, database_of, is_sql_database, role_of, words_of
from rashomon.init.compose.ports import database_port

Group = list[ComposeService]
"""Services that run the same server."""

_CLUSTER = 3
"""The size from which the replicas of a database are more likely to be under test than a smaller application."""
_MAIL_PORTS = (25, 110, 143, 465, 587, 993, 995, 1025, 2525)
_DEVELOPMENT_PORTS = (2345, 5005, 5678, 5858, 9229, 9230, 24678, 35729, 40000)
"""The usual ports of debuggers and live reloading."""
_OTHER_PORTS = (21, 22, 53, 443, 1883, 2222, 8443, 50051, *_DEVELOPMENT_PORTS)
"""These include the usual ports of SSH, TLS, gRPC and other protocols than HTTP."""
_PORT_VARIABLE = re.compile(r"((APP|API|HTTP|SERVER|WEB|LISTEN|FLASK_RUN|UVICORN)_)?PORT")
_IN_COMMAND = re.compile(
    r"(?:--(?:http[-.]|server\.)?port[= ]|\s-p |(?:0\.0\.0\.0|\[::\]|[\s=]0|[\s=+*/]):)(\d{2,5})\b"
)
_DEFAULT_PORTS = {"flask": 5000, "rails": 3000, "uvicorn": 8000, "gunicorn": 8000, "runserver": 8000}
_STANDBY_SETTING = re.compile(
    r"(?im)(--|^\s*)((replicaof|slaveof) |(super.)?read.only(\s*=\s*(1|on|true))?(?!\s*=)(\s|$))"
    r"|\b(MARIADB|MYSQL)_MASTER_HOST=|_MODE=(slave|replica|secondary)\b"
)
_ROLE_IN_NAME = re.compile(r"(?i)(primary|master|replica(?!t|s)|standby|slave|secondary)")
_COORDINATOR = re.compile(r"\bclickhouse.keeper\b")
_COORDINATING_DATABASES = ("ZooKeeper", "etcd", "Consul")
_WEB_SERVERS = re.compile(r"\b(nginx|httpd|apache|caddy|traefik|wordpress|nextcloud)\b")


IDENTITY_SETTING = re.compile(r"(?i)(^|[_.-])(id|index|node|peers?|replica)([_-]name)?$|^-+name$")
SCRIPT_SUFFIX = r"\.(py|[cm]?js|ts|rb|sh|php|jar|dll)\b"
SERVER_ROLES = (Role.APPLICATION, Role.UNKNOWN, Role.DATABASE)
_FILES = "<files>"
"""The name of the setting that holds the text of a service's files."""


class Guess:
    """The roles of the services of a compose file, and the groups among them that could be the replicas."""

    def __init__(self, services: Collection[ComposeService]) -> None:
        self.services = services
        self.roles = {service.name: role_of(service, services) for service in services}
        self._peers = {name: peers for peers in find_peers(services, self.roles) for name in peers}
        for peers in self._peers.values():
            role, *other_roles = {self.roles[name] for name in peers}
            if other_roles or role not in SERVER_ROLES:  # the names have suggested these roles
                self.roles |= dict.fromkeys(peers, Role.APPLICATION)
        self.roles |= {service.name: Role.APPLICATION for service in services if self._is_further_instance(service)}
        self.databases = [service for service in services if self.roles[service.name] is Role.DATABASE]
        if Role.APPLICATION not in self.roles.values():
            self.roles |= {service.name: Role.APPLICATION for service in services if self._has_misleading_name(service)}
        groups = self._groups()
        applications = [group for group in groups if self.roles[group[0].name] is Role.APPLICATION]
        self._largest_application = max(map(size_of, applications), default=0)
        self.candidates = sorted((sorted(group, key=is_standby) for group in groups), key=self._rank, reverse=True)
        """All groups, with the most likely one first."""

    @property
    def replicas(self) -> Group:
        """The most likely replicas. PHP-FPM does not speak HTTP, so its web server stands in for it."""
        best = self.candidates[0]
        if "fpm" in best[0].base_image and not re.search("nginx|apache", best[0].base_image):
            return next((group for group in self.candidates if self.roles[group[0].name] is Role.PROXY), best)
        return best

    @property
    def sql_replicas(self) -> Group:
        """The most likely replicas for an SQL client. A cluster of an unknown image may be a database too."""
        if self.roles[self.replicas[0].name] is Role.UNKNOWN:
            return self.replicas
        servers = (group for group in self.candidates if group[0] in self.databases)
        return next(
            (group for group in servers if is_sql_database(group[0]) or _title(group[0]) == "CockroachDB"),
            self.replicas,
        )

    @property
    def is_certain(self) -> bool:
        """Whether one group is an application or a database, and more likely than the others."""
        ranks = [self._rank(group) for group in self.candidates[:2]]
        clusters = [
            database_of(group[0]) for group in self.candidates if size_of(group) > 1 and group[0] in self.databases
        ]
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
        """Return the databases that an application uses, or else all that it can reach. Brokers and caches come last."""
        reachable = [database for database in self.databases if database.networks & application.networks]
        used = [database for database in reachable if application.uses(database)] or reachable
        return sorted(used, key=lambda used: (_is_cache(used), _is_broker(used), is_standby(used)))

    def workers_and_brokers(self, replicas: Group) -> list[ComposeService]:
        """Return one service of each group of workers or message brokers. Redis is a broker if a worker uses it."""
        others = [group[0] for group in self.candidates if group[0] not in replicas]
        workers = [service for service in others if self.roles[service.name] is Role.WORKER]
        queues = [store for worker in workers for store in self.databases_of(worker) if _title(store) == "Redis"]
        return workers + [
            store for store in others if store in queues or (store in self.databases and _is_broker(store))
        ]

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
            return database_port(service, database)
        entries = map(as_mapping, as_list(service.keys.get("ports")))
        protocols = {str(entry.get("target")): str(entry.get("app_protocol") or "").lower() for entry in entries}
        hints = [port for port in map(int, self._hints(service)) if 0 < port < 2**16]

        def unlikelihood(port: int) -> tuple[bool, ...]:
            protocol = protocols.get(str(port), "")
            is_declared = port in service.ports
            is_other = port in _MAIL_PORTS or (port in _OTHER_PORTS and port not in hints)
            return protocol != "http", protocol != "", not is_declared, is_other, port not in hints

        return min([*hints, *service.ports], key=unlikelihood, default=None)

    def _is_further_instance(self, service: ComposeService) -> bool:
        """Return whether a service such as `backup1` runs the same server as an application."""
        return self.roles[service.name] in (Role.TOOL, Role.WORKER) and any(
            self.roles[other.name] is Role.APPLICATION
            and (service.image, _build(service), _program(service)) == (other.image, _build(other), _program(other))
            and (_stem(service) == _stem(other) or service.ports == other.ports != [])
            for other in self.services
        )

    def _has_misleading_name(self, service: ComposeService) -> bool:
        """Return whether a service such as `login-proxy` looks like an application, except for a word in its name."""
        ports = {self.port_of(database) for database in self.databases if service.uses(database)}
        is_candidate = service.is_active and service not in self.databases and len(words_of(service.name)) > 1
        has_own_port = bool(ports and service.ports) and ports.isdisjoint(service.ports)
        return is_candidate and has_own_port and role_of(replace(service, name=""), self.services) is Role.APPLICATION

    def _hints(self, service: ComposeService) -> Sequence[str | int]:
        command = " ".join(service.command)
        built_command = " ".join(re.findall(r"^(?:CMD|ENTRYPOINT) (.*)", service.dockerfile, re.MULTILINE)[-2:])
        built_command = re.sub(r'[",\s]+', " ", built_command)
        others = " ".join(
            other.settings if self.roles[other.name] is Role.EXPORTER else f"{other.settings} {other.configuration}"
            for other in self.services
            if other is not service
        )
        variables = [value for name, value in service.environment.items() if _PORT_VARIABLE.fullmatch(name)]
        return [
            *re.findall(r"(?:localhost|127\.0\.0\.1|0\.0\.0\.0)[:/](\d{2,5})\b", str(service.keys.get("healthcheck"))),
            *(value for value in variables if re.fullmatch("[0-9]{1,5}", value)),
            *_IN_COMMAND.findall(command),
            *re.findall(r"server\.port': '?(\d{1,5})\b", str(as_mapping(service.keys.get("labels")))),
            *re.findall(rf"\b(?:{'|'.join(map(re.escape, service.hosts))}):(\d{{2,5}})\b", others),
            *re.findall(r"^EXPOSE +(\d{1,5})\b", service.dockerfile, re.MULTILINE),
            *_IN_COMMAND.findall(built_command),
            *(port for word, port in _DEFAULT_PORTS.items() if word in (command or built_command).split()),
            *([80] if _WEB_SERVERS.search(service.base_image) and "fpm" not in service.base_image else []),
        ]

    def _groups(self) -> list[Group]:
        """Divide the services into groups, in the order of the file."""
        groups: list[Group] = []
        group_by_peer: dict[str, Group] = {}
        for service in self.services:
            group = group_by_peer.get(service.name) or next(
                (group for group in groups if self._belongs(service, group)), []
            )
            if not group:
                groups.append(group)
            group.append(service)
            group_by_peer |= dict.fromkeys(self._peers.get(service.name, ()), group)
        return groups

    def _is_client_of(self, service: ComposeService, server: ComposeService) -> bool:
        """Return whether a service names `server` or its peers, without being their peer."""
        peers = self._peers.get(server.name, set())
        return service.name not in peers and any(
            _refers_to(service, peer) for peer in self.services if peer.name in peers
        )

    def _belongs(self, service: ComposeService, group: Group) -> bool:
        first = group[0]
        roles = {self.roles[service.name], self.roles[first.name]}
        if len(roles) > 1 and roles != {Role.APPLICATION, Role.UNKNOWN}:
            return False
        has_same_name = _stem(service) == _stem(first)
        if database := database_of(service):
            is_linked = any(_refers_to(service, member) or _refers_to(member, service) for member in group)
            is_same = database == database_of(first) and replica_set(service) == replica_set(first)
            return is_same and (has_same_name or is_linked or bool(replica_set(service)))
        if (service.image, _build(service)) != (first.image, _build(first)):
            # One service often builds the image that the others run.
            is_same_source = _build(service, with_arguments=False) == _build(first, with_arguments=False) != {}
            return has_same_name and (service.image == first.image != "" or is_same_source)
        if self._is_client_of(service, first) or self._is_client_of(first, service):
            return has_same_name
        is_alike = (_program(service), service.ports) == (_program(first), first.ports)
        return has_same_name or (is_alike and service.uses(first) == first.uses(service))

    def _only_coordinates(self, group: Group) -> bool:
        """Return whether a group is the coordination service of another database, as ZooKeeper is for ClickHouse."""
        first = group[0]
        if _COORDINATOR.search(first.base_image) and not database_of(first):
            return any(other not in group for other in self.databases)
        users = [other for other in self.databases if _title(other) != _title(first)]
        if _title(first) in _COORDINATING_DATABASES:
            return size_of([user for user in users if any(_refers_to(user, member) for member in group)]) > 1
        is_unknown_cluster = first not in self.databases and size_of(group) > 1 and "build" not in first.keys
        return is_unknown_cluster and any(member.name in user.dependencies() for user in users for member in group)

    def _rank(self, group: Group) -> tuple[int, ...]:
        first = group[0]
        size = size_of(group)
        role = self.roles[first.name]
        if role is Role.DATABASE:
            has_sentinels = _title(first) == "Redis" and size > 1 and Role.SENTINEL in self.roles.values()
            is_cluster = size >= _CLUSTER or has_sentinels
            likelihood = 4 if is_cluster and size > self._largest_application else 2 if size > 1 else 1
        elif role is Role.APPLICATION:
            likelihood = (
                3 if "build" in first.keys or self.port_of(first) or first.command or first.name in self._peers else 2
            )
        else:
            likelihood = (3 if size > 1 else 0) if role is Role.UNKNOWN else -list(Role).index(role)
        if self._only_coordinates(group):
            likelihood = 0
        uses_database = any(service.uses(other) for service in group for other in self.databases if other not in group)
        names = [word in words_of(first.name) for word in images.APPLICATION_WORDS]
        has_port = bool(self.port_of(first)) or first.name in self._peers
        is_built = "build" in first.keys
        return likelihood, has_port, size > 1, uses_database, is_built, size, not _is_cache(first), *names


def size_of(group: Group) -> int:
    return sum(service.instances for service in group)


def _stem(service: ComposeService) -> list[str]:
    if match := re.fullmatch(r"(.*\d)[-_]?[a-z]", service.name):  # in `shard2-a`, the number names the group
        return [match[1]]
    return [word for word in _name_words(service) if word not in images.REPLICA_WORDS]


def _name_words(service: ComposeService) -> list[str]:
    """Return the words in a service's name. The role of a database needs no separator, as in `pgstandby`."""
    return words_of(_ROLE_IN_NAME.sub(r"-\1-", service.name) if database_of(service) else service.name)


def _program(service: ComposeService) -> list[str]:
    """Return what a service runs, without the flags and numbers by which replicas differ."""
    command = " ".join(takewhile(lambda word: word == "-m" or not word.startswith("-"), service.command))
    # The name of the service may identify a replica, unless it names the program, a script or a module.
    program = re.match(rf"(.* (-m|run) \S+|.*{SCRIPT_SUFFIX}|\S*)", command)
    end = len(command) if set(words_of(service.name)) & {*images.APPLICATION_WORDS} or not program else program.end()
    words = [command[:end], command[end:].replace(service.name, ""), str(service.keys.get("working_dir"))]
    return [re.sub(r"\d+", "", word) for word in words]


def _build(service: ComposeService, with_arguments: bool = True) -> dict[str, str]:
    """Return how a service is built, without the numbers and identifiers in the arguments, by which replicas differ."""
    build = as_mapping(service.keys.get("build"))
    arguments = as_mapping(build.get("args")) if with_arguments else {}
    return {key: str(value) for key, value in build.items() if key != "args"} | {
        f"args.{name}": re.sub(r"\d+", "", str(value))
        for name, value in arguments.items()
        if not IDENTITY_SETTING.search(name)
    }


def _refers_to(service: ComposeService, other: ComposeService) -> bool:
    return service.uses(other) or other.is_named_in(configured_text(service))


def replica_set(service: ComposeService) -> str:
    """Return the name of a MongoDB server's replica set, or an empty string."""
    pattern = r"""(?m)(?:--replSet[= ]|^\s*replSet(?:Name)?\s*[:=]\s*)["']?([\w.-]+)"""
    match = re.search(pattern, f"{service.settings}\n{service.configuration}")
    return match[1] if match else ""


def is_standby(service: ComposeService) -> bool:
    names = {"replica", "standby", "slave", "follower", "secondary", "backup"}
    settings = f"{service.settings}\n{service.configuration}"
    return bool(names.intersection(_name_words(service)) or _STANDBY_SETTING.search(settings))


def _title(service: ComposeService) -> str:
    return database.title if (database := database_of(service)) else ""


def _is_broker(service: ComposeService) -> bool:
    return not images.BROKERS.isdisjoint(words_of(_title(service) or service.name))


def _is_cache(service: ComposeService) -> bool:
    return "cache" in service.name or _title(service) in ("Redis", "Memcached")


# Finds the services of a compose file that run the same program and name each other, whatever they are called.
#
# alpha: kv --peers beta,gamma      each service names the others in the same way
# beta:  kv --id 2 --join alpha     a service names another, and has its own identity or a twin
# edge:  kv --upstream alpha,beta   no peer: nothing names it, and it is not configured like the others


def find_peers(services: Collection[ComposeService], roles: Mapping[str, Role]) -> list[set[str]]:
    """Return the names in each group of peers. Known databases are left out, because their settings say more."""
    hosts = {host for service in services for host in service.hosts}
    jobs = awaited_jobs(services)
    servers = (
        service
        for service in services
        if service.name not in jobs
        and not database_of(service)
        and role_of(_unnamed(service), services) in SERVER_ROLES
    )
    siblings_by_program = grouped(
        servers,
        lambda service: (
            _source(service, services),
            str(service.keys.get("working_dir")),
            *_program_words(service, hosts),
        ),
    )
    return [group for siblings in siblings_by_program.values() for group in _Siblings(siblings, roles).groups()]


class _Siblings:
    """Services that run the same program."""

    def __init__(self, services: list[ComposeService], roles: Mapping[str, Role]) -> None:
        self._services = {service.name: service for service in services}
        self._roles = roles
        self._settings = {service.name: _settings(service) for service in services}
        self._named = {name: self._named_by_setting(name) for name in self._services}

    def groups(self) -> list[set[str]]:
        groups: list[set[str]] = []
        for name, other in permutations(self._services, 2):
            if self._is_mutual(name, other) or self._joins(name, other):
                linked = [group for group in groups if group & {name, other}]
                groups = [group for group in groups if group not in linked]
                groups.append({name, other}.union(*linked))
        return groups

    def _named_by_setting(self, name: str) -> dict[str, set[str]]:
        """Return the siblings that each setting of a service names, for the settings that name any."""
        others = [service for service in self._services.values() if service.name != name]
        return {
            setting: named
            for setting, value in self._settings[name].items()
            if (named := {other.name for other in others if other.is_named_in(value)})
        }

    def _is_mutual(self, name: str, other: str) -> bool:
        """Return whether a service names another in a setting in which both name peers, and are named by peers."""
        return any(
            other in named
            and setting in self._named[other]
            and any(name in by_setting.get(setting, ()) for by_setting in self._named.values())
            for setting, named in self._named[name].items()
        )

    def _joins(self, name: str, other: str) -> bool:
        """Return whether a service names another, and is configured like a further instance of that service."""
        named = set().union(*self._named[name].values())
        if other not in named or self._roles[name] not in SERVER_ROLES:
            return False
        if not self._modes(name) <= self._modes(other):
            return False
        has_twin = list(self._named.values()).count(self._named[name]) > 1
        is_star = has_twin and named == {other} and not self._named[other]
        return is_star or self._has_identity(name, other)

    def _modes(self, name: str) -> set[tuple[str, str]]:
        """Return the settings that may select what the program does, such as `MODE=gateway`, with their values."""
        modes = set()
        for setting, value in self._settings[name].items():
            is_word = re.fullmatch(r"[a-z_-]+", value) and value not in (*images.REPLICA_WORDS, "true", "false")
            if is_word and setting not in self._named[name] and not IDENTITY_SETTING.search(setting):
                modes.add((setting, value))
        return modes

    def _has_identity(self, name: str, other: str) -> bool:
        """Return whether both services have a setting with their own identifier or address."""
        for setting, value in self._settings[name].items():
            other_value = self._settings[other].get(setting, value)
            is_address = self._services[name].is_named_in(value) and self._services[other].is_named_in(other_value)
            is_identifier = IDENTITY_SETTING.search(setting) and setting not in self._named[name]
            if value != other_value and (is_address or is_identifier):
                return True
        return False


def _unnamed(service: ComposeService) -> ComposeService:
    """Return a service without the names that its author chose: its own name, and that of an image that it builds."""
    return replace(service, name="", keys={**service.keys, "image": ""} if "build" in service.keys else service.keys)


def _source(service: ComposeService, services: Collection[ComposeService]) -> str:
    """Return a text that identifies a service's image. One service often builds the image that the others run."""
    same_image = [other for other in services if other.image == service.image != ""]
    for builder in (service, *same_image):
        if build := as_mapping(builder.keys.get("build")):
            dockerfile = str(build.get("dockerfile_inline") or build.get("dockerfile", "Dockerfile"))
            return f"{build.get('context')} {dockerfile.removeprefix('./')} {build.get('target')}"
    return service.image


def _program_words(service: ComposeService, hosts: Collection[str]) -> list[str]:
    """Return the executable, the scripts and the subcommands that a service runs."""
    executable, *arguments = service.command or [""]
    if not executable or executable.startswith("-"):  # the image's own entrypoint
        return []
    leading = takewhile(lambda word: word == "-m" or not word.startswith("-"), arguments)
    subcommands = [word for word in leading if re.fullmatch(r"[A-Za-z_-]+", word)]
    subcommands = [word for word in subcommands if word not in hosts and word not in images.REPLICA_WORDS]
    pairs = pairwise(service.command)
    scripts = [word for previous, word in pairs if previous == "-m" or re.search(SCRIPT_SUFFIX, word)]
    return [executable, *subcommands, *scripts]


def _settings(service: ComposeService) -> dict[str, str]:
    """Return a service's flags, variables, build arguments and files. The name of its positional arguments is empty."""
    words_by_flag: dict[str, list[str]] = {}
    flag = ""
    for position, word in enumerate(service.command):
        if word.startswith("-"):
            flag, _, value = word.partition("=")
            words_by_flag.setdefault(flag, []).append(value)
        elif position and not re.search(SCRIPT_SUFFIX, word):
            words_by_flag.setdefault(flag, []).append(word)
    arguments = as_mapping(as_mapping(service.keys.get("build")).get("args"))
    return {
        **{name: str(value) for name, value in arguments.items()},
        **{flag: " ".join(words).strip() for flag, words in words_by_flag.items()},
        **service.environment,
        _FILES: configured_text(service),
    }


def configured_text(service: ComposeService) -> str:
    """Return the text of a service's files except for source code, where a word such as `worker` need not be a host."""
    files = {path: text for path, text in service.input_files.items() if not re.search(SCRIPT_SUFFIX, path)}
    return replace(service, input_files=files).file_text
