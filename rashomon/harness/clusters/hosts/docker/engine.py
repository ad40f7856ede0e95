"""The calls to the Docker engine that clusters need, through the docker SDK."""

from __future__ import annotations

import os
import re
import tarfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property, partial
from http import HTTPStatus
from itertools import accumulate
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Any, Self

import docker
import requests
from docker.errors import APIError, DockerException, NotFound
from docker.types import LogConfig, Mount

from rashomon.common.errors import root_cause_message
from rashomon.faults.cluster import ClusterError, ReplicaState
from rashomon.faults.parallel import in_parallel
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.hosts.docker.context import engine_address
from rashomon.harness.in_runner import engine_path, is_in_runner, runner_facts
from rashomon.harness.systems.death import last_lines
from rashomon.secrets.redact import redact, redact_lines

LABEL = "rashomon.part"
"""The label on every container of Rashomon's compose file. Its value is `n1`, `n2`, ... or `toxiproxy`."""
DEFAULT_PROJECT = "rashomon"
PROJECT, SERVICE = "com.docker.compose.project", "com.docker.compose.service"
WORKING_DIRECTORY = "com.docker.compose.project.working_dir"
"""The label in which compose records the directory of a container's compose file."""
_MAX_TOKEN_BYTES = 1024
_TOKEN_SECONDS = 20.0
_EMPTY_IMAGE = "rashomon-empty"
_DEFAULT_CHECK_INTERVAL_NS = 30 * 10**9
_COPIED = "/copied"
"""The mount point in the containers that read a directory and fill its volume."""
_EMPTY_ARCHIVE_BYTES = 1536  # the entry of the directory itself, and the end marker


@dataclass(frozen=True)
class Container:
    """A snapshot of the state of one container."""

    id: str
    part: str
    project: str
    running: bool
    paused: bool
    health: str
    """`healthy`, `starting`, `unhealthy`, or `none` if the container has no health check."""
    exit_code: int
    ports: Mapping[int, int]
    """The port on 127.0.0.1 for each published port of the container."""
    addresses: Mapping[str, str]
    """The container's IP address in each Docker network. The addresses are empty while the container is down."""
    token: str
    """The token of a replica; empty for the proxy server. Only `Engine.containers` reads it from `token_file`."""
    token_file: str = field(default="", kw_only=True)
    health_failure: str | None = None
    """Why the latest health check failed. None unless the container is unhealthy, and None if the check timed out."""
    started: str = ""
    """The time at which the container was last started."""
    finished: str = ""
    """The time at which the container last exited."""
    health_check: Sequence[str] = ()
    """The command of the container's health check, if it has one."""
    first_check_seconds: float = 0.0
    """The time after its start by which Docker has made a health check that counts: the start period and one interval."""
    image: str = ""
    image_id: str = ""
    command: Sequence[str] = ()
    """The container's entrypoint and its arguments."""
    volumes: Sequence[str] = ()
    """The names of the volumes to which the container can write."""
    stop_signal: str = ""
    """The signal that `docker stop` sends, in any of Docker's notations. Empty for the default."""
    stop_seconds: float | None = None
    """How long `docker stop` waits before it kills the container. None for the default."""

    @property
    def uptime_seconds(self) -> float:
        """How long a stopped container was running."""
        return (datetime.fromisoformat(self.finished) - datetime.fromisoformat(self.started)).total_seconds()

    @property
    def state(self) -> ReplicaState:
        return "paused" if self.paused else "up" if self.running else "down"


class Engine:
    """The calls to the Docker engine that a cluster needs. Every error is raised as `ClusterError`."""

    def __init__(self, advice: str = "start it, or use --cluster local") -> None:
        address = engine_address()
        with _as_cluster_error(f"{address.name} does not respond; {advice}"):
            # This call queries the engine's version, so it fails if the engine is not running.
            self._client = docker.from_env(timeout=30, environment={**os.environ, **address.variables})

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        self._client.close()

    @cached_property
    def facts(self) -> Mapping[str, Any]:
        """The output of `docker info`."""
        with _as_cluster_error("the engine's settings could not be looked up"):
            return dict(self._client.info())

    @property
    def platform(self) -> str:
        """The platform of the engine's own images, such as `linux/arm64`."""
        with _as_cluster_error("the engine's version could not be looked up"):
            return f"linux/{self._client.version()['Arch']}"

    @cached_property
    def own_mounts(self) -> dict[str, str]:
        """If this process runs in a container of the engine, the engine's path for each mount point of that container."""
        if is_in_runner():
            return dict(runner_facts()["sources"])
        with suppress(OSError, DockerException):  # other systems have no /proc
            if own := re.search(rb"containers/([0-9a-f]{64})/\S*hostname ", Path("/proc/self/mountinfo").read_bytes()):
                mounts = self._client.api.inspect_container(own[1].decode())["Mounts"]
                return {mount["Destination"]: mount["Source"] for mount in mounts if mount.get("Source")}
        return {}

    def sees(self, path: str) -> bool:
        """Return whether a container can mount a path."""
        try:
            self.probe([path])
        except ClusterError:
            return False
        return True

    def probe(self, paths: Sequence[str], command: Sequence[str] = ()) -> str:
        """Create a container that has only these paths. Runs the command in it, if there is one, and returns its output."""
        mounts = [Mount(path, path, type="bind", read_only=True) for path in paths]
        with _as_cluster_error("a container could not be run"), ExitStack() as stack:
            container = self._client.containers.create(
                self.empty_image(), [*command] or ["nothing"], mounts=mounts, network_mode="none",
                security_opt=["label=disable"], log_config=LogConfig(type="json-file"),
            )  # fmt: skip
            stack.callback(container.remove, force=True)
            if not command:
                return ""
            container.start()
            container.wait()
            return bytes(container.logs()).decode("utf-8", "replace")

    def create_volume(self, name: str) -> str:
        """Create a volume unless it exists, and return the engine's path of its directory."""
        with _as_cluster_error(f"the volume {name} could not be created"):
            return str(self._client.api.create_volume(name)["Mountpoint"])

    def is_running(self, name: str) -> bool:
        with _as_cluster_error(f"the container {name} could not be inspected"), suppress(NotFound):
            return bool(self._client.api.inspect_container(name)["State"]["Running"])
        return False

    def start_named(self, name: str, **settings: Any) -> bool:
        """Create and start a container that is removed when it exits. `settings` are those of the SDK's `containers.create`.

        Another process may do the same at the same time. Returns False if a predecessor is still being removed.
        """
        with _as_cluster_error(f"the container {name} could not be started"):
            try:
                with suppress(NotFound):
                    self._client.api.start(name)
                    return True
                self._client.containers.create(name=name, auto_remove=True, **settings).start()
            except APIError as error:
                if error.status_code == HTTPStatus.CONFLICT:
                    return False
                raise
        return True

    def image_config(self, name: str) -> Mapping[str, Any] | None:
        """Return the settings of an image, such as `Entrypoint` and `Volumes`, or None if it is not on this machine."""
        with _as_cluster_error(f"the image {name} could not be looked up"), suppress(NotFound):
            return dict(self._client.images.get(name).attrs.get("Config") or {})
        return None

    def image_id(self, name: str) -> str | None:
        """Return the ID of an image, or None if it is not on this machine."""
        with _as_cluster_error(f"the image {name} could not be looked up"), suppress(NotFound):
            return str(self._client.images.get(name).id)
        return None

    def has_image(self, name: str) -> bool:
        return self.image_id(name) is not None

    def empty_image(self) -> str:
        """Return the name of an image without files, and create that image if necessary."""
        if self.image_config(_EMPTY_IMAGE) is None:
            with _as_cluster_error(f"the image {_EMPTY_IMAGE} could not be created"):
                self._client.api.import_image_from_data(bytes(tarfile.RECORDSIZE), repository=_EMPTY_IMAGE)
        return _EMPTY_IMAGE

    def containers(self) -> dict[str, Container]:
        """Return the containers of Rashomon's docker-compose.yml by service name, whether running or not.

        Raises `ClusterError` if two compose projects have such containers.
        """
        containers = [self._with_token(self.container(entry["Id"])) for entry in self._list(LABEL)]
        projects = sorted({container.project for container in containers})
        if len(projects) > 1:
            raise ClusterError(
                f"several Compose projects were started from this compose file, {' and '.join(projects)}: "
                f"take one down with `docker compose -p {projects[-1]} down -v`"
            )
        return {container.part: container for container in containers}

    def _with_token(self, container: Container) -> Container:
        """Add the token that the replicas of `docker compose up` have generated. They may only just have started."""
        if container.token or not container.token_file:
            return container

        def read() -> str:
            return self.read_file(container, container.token_file, _MAX_TOKEN_BYTES).decode().strip()

        wait_until(lambda: read() or self.container(container.id).state != "up", _TOKEN_SECONDS)
        return replace(container, token=read())

    def project_directories(self, label: str = LABEL) -> list[str]:
        """Return the directories of the Compose files that have containers with this label, whether running or not."""
        return sorted({entry["Labels"].get(WORKING_DIRECTORY, "") for entry in self._list(label)})

    def foreign_services(self, project: str) -> list[str]:
        """Return the services of a project that have containers, and are no part of Rashomon's docker-compose.yml."""
        labels_of_containers = (entry["Labels"] for entry in self._list(f"{PROJECT}={project}"))
        return sorted({labels.get(SERVICE, "unnamed") for labels in labels_of_containers if LABEL not in labels})

    def _list(self, label: str) -> list[Any]:
        """Describe the containers with a label, including the stopped ones."""
        with _as_cluster_error("the containers could not be listed"):
            return list(self._client.api.containers(all=True, filters={"label": label}))

    def container(self, identifier: str) -> Container:
        with _as_cluster_error("a container could not be inspected"):
            return _parse_container(self._client.api.inspect_container(identifier))

    def call(self, operation: str, container: Container, **options: Any) -> None:
        """`kill`, `start`, `pause`, `unpause` or `remove_container`, with the options of that method of the SDK."""
        with _as_cluster_error(f"docker {operation} {container.part} failed"):
            getattr(self._client.api, operation)(container.id, **options)

    def execute(self, container: Container, *command: str, **options: Any) -> bytes:
        """Run a command in a container that is up, and return its output. Raises `ClusterError` if it fails.

        `options` are those of the SDK's `exec_create`, such as `environment`.
        """
        failure = f"{command[0]} failed in {container.part}"
        with _as_cluster_error(failure):
            process = self._client.api.exec_create(container.id, command, **options)["Id"]
            output = bytes(self._client.api.exec_start(process))
            if self._client.api.exec_inspect(process)["ExitCode"]:
                raise ClusterError(f"{failure}: {redact(output.decode('utf-8', 'replace')).strip()}")
        return output

    def succeeds(self, container: Container, command: Sequence[str], seconds: float) -> bool:
        """Return whether a command in a container exits with 0 in time. A command that takes longer keeps running."""
        api = self._client.api
        deadline = time.monotonic() + seconds
        with suppress(DockerException, requests.RequestException):  # the container may have stopped
            process = api.exec_create(container.id, list(command))["Id"]
            api.exec_start(process, detach=True)
            # Until the command ends, Docker reports no exit code, and Podman reports 0.
            while (state := api.exec_inspect(process))["Running"] or state["ExitCode"] is None:
                if time.monotonic() > deadline:
                    return False
                time.sleep(0.05)
            return bool(state["ExitCode"] == 0)
        return False

    def log(self, container: Container, since: float = 1, dated: bool = False) -> bytes:
        """Return the container's output since `since`, a Unix time in seconds.

        With `dated`, each line starts with a timestamp and a space, which `save_log` parses.
        """
        with _as_cluster_error(f"the log of {container.part} could not be read"):
            return bytes(self._client.api.logs(container.id, since=int(since), timestamps=dated))

    def end_of_log(self, container: Container) -> str:
        with _as_cluster_error(f"the log of {container.part} could not be read"):
            return redact(bytes(self._client.api.logs(container.id, tail=400)).decode("utf-8", "replace")).strip()

    # Projects of any compose file

    def services(self, project: str) -> dict[str, Container]:
        """Return the containers of a project by service, running or not."""
        return {entry["Labels"][SERVICE]: self.container(entry["Id"]) for entry in self._list(f"{PROJECT}={project}")}

    def running(self, project: str) -> set[str]:
        """Return the IDs of a project's containers that are running or paused."""
        with _as_cluster_error("the containers could not be listed"):
            return {entry["Id"] for entry in self._client.api.containers(filters={"label": f"{PROJECT}={project}"})}

    def inspect(self, container: Container) -> Mapping[str, Any]:
        """Return the output of `docker inspect`."""
        with _as_cluster_error(f"{container.part} could not be inspected"):
            return dict(self._client.api.inspect_container(container.id))

    def private_volumes(self, project: str) -> set[str]:
        """Return the volumes that were created for a project, except those that stand for other storage."""
        with _as_cluster_error("the volumes could not be listed"):
            volumes = self._client.api.volumes(filters={"label": f"{PROJECT}={project}"})["Volumes"] or ()
        return {volume["Name"] for volume in volumes if not volume.get("Options")}

    def written_paths(self, container: Container) -> list[str]:
        """Return the paths outside its mounts that a container has changed, or opened for writing."""
        with _as_cluster_error(f"the files of {container.part} could not be listed"):
            return [change["Path"] for change in self._client.api.diff(container.id) or ()]

    def read_file(self, container: Container, path: str, limit: int) -> bytes:
        """Return the first `limit` bytes of a file in a container, or nothing if there is no such regular file."""
        files = self.read_files(container, path, limit)
        return next((content for name, content in files if "/" not in name), b"")

    def read_files(self, container: Container, path: str, limit: int = -1) -> list[tuple[str, bytes]]:
        """Return the regular files at or below a path in a container, each with its name relative to the path's parent."""
        with (
            _as_cluster_error(f"{path} in {container.part} could not be read"),
            suppress(NotFound),
            TemporaryFile() as copy,
        ):
            copy.writelines(self._client.api.get_archive(container.id, path)[0])
            copy.seek(0)
            with tarfile.open(fileobj=copy) as archive:
                files = ((entry.name, archive.extractfile(entry)) for entry in archive if entry.isfile())
                return [(name, file.read(limit)) for name, file in files if file]
        return []

    def create_helper(self, project: str, service: str, **settings: Any) -> Container:
        """Create a container that is removed with a project. `settings` are those of the SDK's `containers.create`."""
        with _as_cluster_error(f"the container {service} could not be created"):
            created = self._client.containers.create(labels={PROJECT: project, SERVICE: service}, **settings)
        return _parse_container(created.attrs)

    def fill(self, container: Container, target: str, archive: IO[bytes]) -> None:
        """Unpack a tar archive at `target` in a container."""
        with _as_cluster_error(f"files could not be copied to {target} in {container.part}"):
            self._client.api.put_archive(container.id, target, archive)

    def fill_volume(
        self, container: Container, target: str, archives: Sequence[IO[bytes]], from_root: bool = False
    ) -> None:
        """Unpack tar archives in the volume that a container mounts at `target`.

        This uses a container with only that volume. `fill` would also write to the mounts below `target`.
        `from_root` is for an archive that `read_directory` has written with that option.
        """
        api = self._client.api
        with _as_cluster_error(f"files could not be copied to {target} in {container.part}"):
            mounts = api.inspect_container(container.id)["Mounts"]
            volume = next(mount["Name"] for mount in mounts if Path(mount["Destination"]) == Path(target))
            with self._mounting(Mount(_COPIED, volume, no_copy=True), container.project) as writer:
                for archive in archives:
                    api.put_archive(writer, "/" if from_root else _COPIED, archive)

    def read_directory(self, directory: Path, project: str, archive: IO[bytes], from_root: bool = False) -> None:
        """Write a tar archive of a directory of this machine, through a container of the project that never runs.

        With `from_root`, the names in the archive are relative to that container's root instead of the directory.
        """
        mount = Mount(_COPIED, engine_path(str(directory), self.own_mounts), "bind", read_only=True)
        with (
            _as_cluster_error(f"{directory} could not be copied for the test"),
            self._mounting(mount, project) as reader,
        ):
            archive.writelines(self._client.api.get_archive(reader, _COPIED if from_root else f"{_COPIED}/.")[0])

    @contextmanager
    def _mounting(self, mount: Mount, project: str) -> Iterator[str]:
        """Yield the ID of a temporary container that has only this mount, and is never started."""
        api = self._client.api
        labels = {PROJECT: project, SERVICE: "copy"}
        settings = api.create_host_config(mounts=[mount])
        identifier = api.create_container(self.empty_image(), ["none"], labels=labels, host_config=settings)["Id"]
        try:
            yield identifier
        finally:
            api.remove_container(identifier)

    def remove_with_data(self, container: Container) -> int:
        """Remove a stopped container, and the volumes that no other container uses. Returns the size of the removed
        data in bytes.
        """
        api = self._client.api
        with _as_cluster_error(f"the data of {container.part} could not be removed"):
            (entry,) = api.containers(all=True, size=True, filters={"id": container.id})
            size = int(entry.get("SizeRw", 0))
            volumes = []
            for mount in entry["Mounts"]:
                if mount["Type"] == "volume" and len(api.containers(all=True, filters={"volume": mount["Name"]})) == 1:
                    volumes.append(mount["Name"])
                    stored = sum(map(len, api.get_archive(container.id, mount["Destination"])[0]))
                    size += max(0, stored - _EMPTY_ARCHIVE_BYTES)
            api.remove_container(container.id, v=True)
            for volume in volumes:
                with suppress(NotFound):  # an anonymous volume was already removed with the container
                    api.remove_volume(volume)
        return size

    def remove_project(self, project: str) -> int:
        """Kill and remove all containers, networks and volumes of a project. Returns the number of containers."""
        api = self._client.api
        ours = {"label": f"{PROJECT}={project}"}
        with _as_cluster_error(f"the containers of {project} could not be removed"):
            containers = [entry["Id"] for entry in api.containers(all=True, filters=ours)]
            remaining = containers
            while remaining:  # Podman does not remove a container while another shares its network
                try:
                    in_parallel(partial(api.remove_container, v=True, force=True), remaining)
                    break
                except APIError:
                    tried = remaining
                    remaining = [entry["Id"] for entry in api.containers(all=True, filters=ours)]
                    if len(remaining) == len(tried):
                        raise
            for network in api.networks(filters=ours):
                api.remove_network(network["Id"])
            for volume in api.volumes(filters=ours)["Volumes"] or ():
                api.remove_volume(volume["Name"])
        return len(containers)


def save_log(dated: bytes, file: Path) -> list[tuple[int, int]]:
    """Write a timestamped container log to `file`, without the timestamps and with secrets redacted.

    Returns a pair for each line: its Unix time in nanoseconds, and the size of the file up to the end of that line.
    """
    times = []
    texts = []
    written = 0
    for line in dated.splitlines(keepends=True):
        date, _, text = line.partition(b" ")
        try:
            written = int(datetime.fromisoformat(date.decode()).timestamp() * 1e9)
        except ValueError:  # the rest of a line that contains a carriage return
            text = line
        times.append(written)
        texts.append(text)
    contents = [text.rstrip(b"\r\n") for text in texts]
    lines = [
        redacted + text[len(content) :]
        for text, content, redacted in zip(texts, contents, redact_lines(contents), strict=True)
    ]
    file.write_bytes(b"".join(lines))
    return list(zip(times, accumulate(map(len, lines)), strict=True))


def _parse_container(raw: Mapping[str, Any]) -> Container:
    """Parse the output of `docker inspect`."""
    config = raw["Config"]
    labels = config["Labels"]
    bindings: Mapping[str, Any] = raw["HostConfig"]["PortBindings"] or {}
    state = raw["State"]
    check = config.get("Healthcheck") or {}
    form, *command = check.get("Test") or ["NONE"]
    first_check_ns = check.get("StartPeriod", 0) + (check.get("Interval") or _DEFAULT_CHECK_INTERVAL_NS)
    variables = dict(entry.partition("=")[::2] for entry in config["Env"] or ())
    return Container(
        id=raw["Id"],
        part=labels.get(LABEL) or labels[SERVICE],
        project=labels.get(PROJECT, DEFAULT_PROJECT),
        running=state["Running"],
        paused=state["Paused"],
        health=(state.get("Health") or {}).get("Status", "none"),
        exit_code=state["ExitCode"],
        started=state["StartedAt"],
        finished=state.get("FinishedAt", ""),
        health_check=[*(config.get("Shell") or ["/bin/sh", "-c"]), *command] if form == "CMD-SHELL" else command,
        first_check_seconds=first_check_ns / 1e9 if command else 0.0,
        image=config.get("Image", ""),
        image_id=raw.get("Image", ""),
        command=[raw.get("Path", ""), *raw.get("Args", ())],
        volumes=[mount["Name"] for mount in raw.get("Mounts", ()) if mount["Type"] == "volume" and mount["RW"]],
        stop_signal=config.get("StopSignal", ""),
        stop_seconds=config.get("StopTimeout"),
        ports={int(inside.partition("/")[0]): int(outside[0]["HostPort"]) for inside, outside in bindings.items()},
        addresses={name: str(network["IPAddress"]) for name, network in raw["NetworkSettings"]["Networks"].items()},
        token=variables.get("RASHOMON_TOKEN", ""),
        token_file=variables.get("RASHOMON_TOKEN_FILE", ""),
        health_failure=_health_failure(state.get("Health") or {}),
    )


def _health_failure(health: Mapping[str, Any]) -> str | None:
    # Docker records the exit code -1 for a check that timed out.
    latest = (health.get("Log") or [{"ExitCode": 0}])[-1]
    if health.get("Status") != "unhealthy" or latest["ExitCode"] <= 0:
        return None
    # Docker merges standard output and standard error in no fixed order, so the reason need not be in the last line.
    return redact(last_lines(latest["Output"], 3)) or "its health check failed"


@contextmanager
def _as_cluster_error(failure: str) -> Iterator[None]:
    """Convert errors from the Docker SDK into a one-line `ClusterError` that starts with `failure`."""
    try:
        yield
    except NotFound as error:
        raise ClusterError(f"{failure}: the container no longer exists; it was removed outside Rashomon") from error
    except (APIError, DockerException, requests.RequestException) as error:
        raise ClusterError(f"{failure}: {_reason(error)}") from error


def _reason(error: BaseException) -> str:
    """Return the engine's explanation, or else the cause of the error, on one line."""
    return str(getattr(error, "explanation", None) or root_cause_message(error)).strip().partition("\n")[0]
