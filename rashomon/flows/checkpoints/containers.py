"""Finds the volumes and Redis servers of a running project, and starts the helpers that keep their checkpoints.

The helper for Redis runs in the holder of the server's network, which survives a kill of the server. The helper for files has
its own container without a network. Only the run's own volumes and copies are writable there, so no original can be changed.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import ExitStack, suppress
from itertools import pairwise
from pathlib import PurePosixPath
from urllib.parse import unquote

from docker.types import Mount

from rashomon.common.files import PACKAGE_DIRECTORY
from rashomon.faults.cluster import ClusterError
from rashomon.flows.checkpoints import helper
from rashomon.flows.checkpoints.files import SQLITE, SQLITE_HEADER
from rashomon.flows.checkpoints.helper import HelperError, HelperStore
from rashomon.flows.checkpoints.store import INITIAL
from rashomon.harness.clusters.hosts.compose_services import Services
from rashomon.harness.clusters.hosts.docker.compose_project import outside_data_path
from rashomon.harness.clusters.hosts.docker.engine import Engine
from rashomon.harness.clusters.hosts.docker.generated_file import COPIED_FILES
from rashomon.harness.clusters.hosts.docker.holder import PYTHON, machine_directories
from rashomon.harness.in_runner import engine_path, is_in_runner, runner_facts
from rashomon.harness.systems.compose.format import ComposeService
from rashomon.harness.systems.compose.images import BROKERS
from rashomon.harness.systems.compose.roles import Role, database_of, role_of, words_of

_PROGRAM = (
    f"import sys; sys.path.insert(0, {str(PACKAGE_DIRECTORY.parent)!r}); from {helper.__name__} import main; main()"
)
_HELPER = [*PYTHON[:-1], _PROGRAM]
_WITHOUT_DATA = ("/dev", "/proc", "/sys", "/run", "/var/run", "/etc", "/usr", "/lib", "/lib64", "/nix", "/var/log")
_SQLITE_PATH = re.compile(r"\.(sqlite|db)3?$")
_MAX_CONFIG_BYTES = 1_000_000


class ContainerStores:
    """The stores of a project other than its SQL databases. The methods raise `ClusterError` and `RestoreError`."""

    def __init__(self, host: Services) -> None:
        self._host = host
        self._cleanup = ExitStack()
        self._engine = self._cleanup.enter_context(Engine("start it"))
        self._applications: list[str] = []
        self.stores: list[HelperStore] = []
        self.unrestored: dict[str, str] = {}
        self.left_out: dict[str, str] = {}

    def start(self, databases: Collection[str], sql_databases: Collection[str]) -> None:
        """Start the helpers, and save the initial checkpoint. `databases` are all services that store data."""
        services = {name: ComposeService(name, keys) for name, keys in self._host.compose_file.services.items()}
        tools = {
            name
            for name, service in services.items()
            if role_of(service, services.values()) in (Role.TOOL, Role.EXPORTER, Role.SENTINEL)
        }
        instances = [instance for instance in self._host.instances.values() if not instance.is_job]
        tools -= {self._host.instances["n1"].service}
        applications = [instance.name for instance in instances if instance.service not in {*databases, *tools}]
        self._start_files(applications, [instance.name for instance in instances if instance.service in databases])
        self._applications = applications
        self.find_sqlite()
        for instance in instances:
            if instance.service in databases and instance.service not in sql_databases:
                database = database_of(services[instance.service])
                title = database.title if database else "an unknown kind of store"
                if title == "Redis" or (
                    not database and re.search("redis|valkey", " ".join(self._host.container(instance.name).command))
                ):
                    if problem := self._start_redis(instance.name, applications):
                        self.unrestored[instance.service] = f"Redis ({problem})"
                elif BROKERS.isdisjoint(words_of(title if database else instance.service)):
                    self.unrestored[instance.service] = title

    def close(self) -> None:
        with suppress(ClusterError):  # the helper's container is also removed with the project
            self._cleanup.close()

    def _start_files(self, applications: Iterable[str], databases: Iterable[str]) -> None:
        project = self._host.facts()["compose_project"]
        private = self._engine.private_volumes(project)
        of_databases = {volume for name in databases for volume in self._host.container(name).volumes}
        copies = engine_path(
            str(self._host.directory / COPIED_FILES), self._engine.own_mounts if is_in_runner() else {}
        )
        names_by_source: dict[str, str] = {}
        for name in applications:
            for mount in self._engine.inspect(self._host.container(name))["Mounts"]:
                if not mount["RW"] or mount["Type"] not in ("bind", "volume"):
                    continue
                source = mount.get("Name") or mount["Source"]
                title = f"{self._host.instances[name].service}:{mount['Destination']}"
                if source in of_databases:
                    self.left_out[title] = "shared with a database"
                elif source in private or PurePosixPath(source).is_relative_to(copies):
                    names_by_source.setdefault(source, title)
                elif not source.endswith(".sock") and not any(map(PurePosixPath(source).is_relative_to, _WITHOUT_DATA)):
                    self.unrestored[title] = "a mount of which this run has no copy"
        if names_by_source:
            self._start_file_helper(project, names_by_source)

    def _start_file_helper(self, project: str, names_by_source: Mapping[str, str]) -> None:
        sources_by_root = {f"/rashomon-volumes/{number}": source for number, source in enumerate(names_by_source)}
        mounts = [
            Mount(root, source, "bind" if "/" in source else "volume") for root, source in sources_by_root.items()
        ]
        if not is_in_runner():
            mounts += [Mount(path, path, "bind", read_only=True) for path in machine_directories()]
        container = self._engine.create_helper(
            project,
            "rashomon-checkpoints",
            image=runner_facts()["image"] if is_in_runner() else self._engine.empty_image(),
            entrypoint=_HELPER,
            user="0",
            mounts=mounts,
            stdin_open=True,
            network_mode="none",
            security_opt=["label=disable"],
        )
        self._cleanup.callback(self._engine.call, "remove_container", container, force=True)
        names_by_root = {root: names_by_source[source] for root, source in sources_by_root.items()}
        command = ["docker", "start", "--attach", "--interactive", container.id]
        self._add(HelperStore("the files in the volumes", command, ["files", names_by_root, "/rashomon-contents"]))

    def find_sqlite(self) -> None:
        """List the SQLite databases that the application has opened outside its volumes.

        Listing the files of a large container can time out. Such a container may have a database, until a later call succeeds.
        """
        for name in self._applications:
            container = self._host.container(name)
            instance = self._host.instances[name]
            possible_database = f"a possible SQLite database in {instance.key}"
            self.unrestored.pop(possible_database, None)
            try:
                for path in filter(_SQLITE_PATH.search, self._engine.written_paths(container)):
                    if self._engine.read_file(container, path, len(SQLITE_HEADER)) == SQLITE_HEADER:
                        self.unrestored[f"{instance.service}:{path}"] = SQLITE
            except ClusterError as error:
                self.unrestored[possible_database] = str(error)

    def _start_redis(self, name: str, applications: Iterable[str]) -> str | None:
        """Start the helper of a Redis server. Returns why that is impossible, if it is."""
        instance = self._host.instances[name]
        if not instance.has_own_network:  # the port could belong to a server outside the project
            return "it has a `network_mode`"
        if path := outside_data_path(self._host.compose_file, instance.service):
            return f"it mounts {path}, which this run did not create"
        container = self._host.container(name)
        settings = [
            " ".join(
                f'"{word}"' if previous == "--requirepass" else word
                for previous, word in pairwise(["", *container.command])
            ),
            *self._environment(name),
        ]
        secrets = []
        for path in re.findall(r"/[\w./-]+\.conf\b|/run/secrets/[\w.-]+|(?<=PASSWORD_FILE=)/.+", "\n".join(settings)):
            text = self._engine.read_file(container, path, _MAX_CONFIG_BYTES).decode(errors="replace")
            if path.endswith(".conf"):
                settings += [line for line in text.splitlines() if not line.startswith("#")]
            else:
                secrets.append([text.strip()])
        port = re.search(r"(?m)(?:--port |^port |^(?:REDIS|VALKEY)_PORT_NUMBER=)\s*(\d+)", "\n".join(settings))
        of_clients = [
            entry
            for client in applications
            for entry in self._environment(client)
            if re.search("(?i)redis|valkey", entry)
        ]
        creation = [
            "keys",
            instance.service,
            int(port[1]) if port else 6379,
            secrets + _logins_in("\n".join(settings + of_clients)),
        ]
        try:
            self._add(
                HelperStore(
                    f"the keys in {name}",
                    ["docker", "exec", "--interactive", self._host.holder(name).id, *_HELPER],
                    creation,
                )
            )
        except HelperError as error:
            return error.reason
        return None

    def _environment(self, name: str) -> list[str]:
        return list(self._engine.inspect(self._host.container(name))["Config"]["Env"] or ())

    def _add(self, store: HelperStore) -> None:
        self._cleanup.callback(store.close)
        store.save(INITIAL)
        self.stores.append(store)


def _logins_in(settings: str) -> list[list[str]]:
    """Return the arguments of `AUTH` that options, variables and URLs of the project state."""
    options = re.findall(r"""requirepass\s+(?:"(.*?)"(?!\S)|'([^']*)'|(\S+))""", settings)
    logins = [["".join(forms)] for forms in options]
    logins += [[password] for password in re.findall(r"(?m)^\w*(?:PASS|AUTH)\w*=(.+)", settings)]
    for user, password in re.findall(r"(?:redis|valkey)://([^:@/\s]*):(\S+)@", settings):
        logins.append([unquote(part) for part in (user, password) if part])
    return logins
