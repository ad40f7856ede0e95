"""The Compose file format: what the keys of a service mean, which services start, and how to read a file without Compose.

`rashomon init` and the validation of campaigns read a file with `Project`, which skips what it does not understand. A run
asks Compose for the final configuration (see `compose_file.py`), and interprets it with the same rules.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.harness.yaml_document import MAX_FILE_BYTES, read_document

STARTED, HEALTHY, COMPLETED = "service_started", "service_healthy", "service_completed_successfully"
"""The conditions in `depends_on`."""
_VARIABLE = re.compile(r"\$(?:\$|(\w+)|\{(\w+)(?:(:?[-+?])((?:[^{}]|\{[^{}]*\})*))?\})")
_ASSIGNMENT = re.compile(
    r"""^[ \t]*(?:export +)?([\w.]+) *= *(?:"(.*)"|'(.*)'|(.*?))(?:[ \t]+#.*|[ \t]*)$""", re.MULTILINE
)
_CONFIGURATION = re.compile(r"(conf|cfg|cnf|Caddyfile)$")
_MERGED_BY_KEY = ("environment", "labels", "depends_on")


class Origin(NamedTuple):
    """The place outside the compose file that a value came from."""

    variable: str
    """The name of the variable, or an empty string if the value is the whole file."""
    file: Path | None
    """None for a variable in the environment of this process."""


@dataclass
class ComposeService:
    """One service of a compose file."""

    name: str
    keys: Mapping[str, Any]
    is_active: bool = True
    """Whether a test starts the service. See `started_services`."""
    environment: Mapping[str, str] = field(default_factory=dict)
    dockerfile: str = ""
    """The text of the Dockerfile, if the service is built from a readable one."""
    configuration: str = ""
    """The text of the configuration files that the service mounts or is built with, such as `nginx.conf`."""

    @property
    def instances(self) -> int:
        number = str(as_mapping(self.keys.get("deploy")).get("replicas", self.keys.get("scale", 1)))
        return int(number) if re.fullmatch("[0-9]{1,6}", number) else 1

    @property
    def profiles(self) -> list[str]:
        return list(map(str, as_list(self.keys.get("profiles"))))

    @property
    def restart_policy(self) -> str:
        """The policy in Docker's notation, such as `always` or `on-failure:3`."""
        if not (policy := as_mapping(as_mapping(self.keys.get("deploy")).get("restart_policy"))):
            return str(self.keys.get("restart") or "no")
        policies = {"any": "always", "on-failure": f"on-failure:{policy.get('max_attempts', 0)}"}
        return policies.get(str(policy.get("condition", "any")), "no")

    def dependencies(self, only_required: bool = False) -> dict[str, str]:
        """Return the services that Compose starts before this service, each with its condition."""
        modes = [str(self.keys.get(key)) for key in ("network_mode", "pid", "ipc")]
        shared = [*as_list(self.keys.get("links")), *as_list(self.keys.get("volumes_from"))]
        shared += [mode for mode in modes if mode.startswith("service:")]
        conditions = {str(entry).removeprefix("service:").partition(":")[0]: STARTED for entry in shared}
        for name, options in as_mapping(self.keys.get("depends_on")).items():
            if as_mapping(options).get("required", True) or not only_required:
                conditions[name] = str(as_mapping(options).get("condition", STARTED))
        return conditions

    @property
    def image(self) -> str:
        """The image's name without its tag, such as `bitnami/redis`."""
        return without_tag(str(self.keys.get("image") or ""))

    @cached_property
    def base_image(self) -> str:
        """The image, with its tag, that the service runs or that its Dockerfile extends."""
        stages = re.findall(r"^FROM +(?:--\S+ +)*(\S+)(?: +AS +(\S+))?", self.dockerfile, re.IGNORECASE | re.MULTILINE)
        if not stages:
            return str(self.keys.get("image") or "")
        image = as_mapping(self.keys.get("build")).get("target") or stages[-1][1] or stages[-1][0]
        for base, stage in reversed(stages):
            image = base if stage == image else image
        return str(image)

    @cached_property
    def command(self) -> list[str]:
        """The words of the entrypoint and the command, including those of a script after `sh -c`."""
        words = [word for key in ("entrypoint", "command") for word in _words(self.keys.get(key))]
        is_shell = len(words) > 2 and words[0].endswith("sh") and re.fullmatch(r"-\w*c\w*", words[1])
        return [part for word in words[2:] for part in _words(word)] if is_shell else words

    @property
    def ports(self) -> list[int]:
        """The TCP ports inside the container that the file publishes or exposes."""
        ports = []
        for entry in [*as_list(self.keys.get("ports")), *as_list(self.keys.get("expose"))]:
            text = f"{entry.get('target')}/{entry.get('protocol', 'tcp')}" if isinstance(entry, dict) else str(entry)
            if match := re.search(r"(?:^|:)([0-9]{1,5})(?:-\d+)?(?:/tcp)?$", text):
                ports.append(int(match[1]))
        return [port for port in dict.fromkeys(ports) if 0 < port < 2**16]

    @property
    def network_mode(self) -> str:
        return str(self.keys.get("network_mode") or "")

    @property
    def networks(self) -> set[str]:
        return set() if self.network_mode else set(as_mapping(self.keys.get("networks") or "default"))

    @property
    def settings(self) -> str:
        """The command and the variables as one text."""
        return " ".join([*self.command, *(f"{name}={value}" for name, value in self.environment.items())])

    def uses(self, other: ComposeService) -> bool:
        """Return whether this service depends on `other`, or has its host name in its settings."""
        hosts = [other.name, other.keys.get("container_name") or "", other.keys.get("hostname") or ""]
        text = " ".join([*self.command[1:], *(value for name, value in self.environment.items() if _has_host(name))])
        is_named = any(
            host in set(re.findall(r"[\w.-]+", text.replace("://", "_ "))) for host in map(str, hosts) if host
        )
        return other is not self and (other.name in self.dependencies() or is_named)


def started_services(
    services: Mapping[str, ComposeService], profiles: Collection[str], replicas: Collection[str]
) -> list[str]:
    """Return the names of the services that a test starts.

    These are the services without a profile or with one of the enabled `profiles`, the `replicas`, and their
    dependencies, unless they are scaled to 0 instances.
    """
    enabled = [
        name
        for name, service in services.items()
        if name in replicas or not service.profiles or not {"*", *service.profiles}.isdisjoint(profiles)
    ]
    for name in enabled:  # the list grows
        needed = services[name].dependencies(only_required=True)
        enabled += [other for other in needed if other in services and other not in enabled]
    return [name for name, service in services.items() if name in enabled and service.instances]


def awaited_jobs(started: Iterable[ComposeService]) -> set[str]:
    """Return the names of the one-time jobs: the services that must exit before one of the `started` services starts."""
    return {name for service in started for name, condition in service.dependencies().items() if condition == COMPLETED}


class Variables:
    """The variables of a project: those of this process and `overrides`, and then those in the directory's `.env`."""

    def __init__(self, directory: Path, overrides: Mapping[str, str]) -> None:
        self.origins: dict[str, Origin] = {}
        """The origin of each value that came from outside the compose file."""
        self.unset: set[str] = set()
        """The variables that were used without a default, and that have no value."""
        self._inherited = {**os.environ, **overrides}
        self._values: dict[str, tuple[str, Path | None]] = {
            name: (value, None) for name, value in self._inherited.items()
        }
        self.read(directory / ".env", is_global=True)

    @property
    def profiles(self) -> list[str]:
        """The enabled profiles."""
        return re.findall(r"[\w.*-]+", self._values.get("COMPOSE_PROFILES", ("",))[0])

    def read(self, file: Path, is_global: bool = False) -> dict[str, str]:
        """Return the variables in an environment file."""
        values = {}
        for name, double_quoted, literal, plain in _ASSIGNMENT.findall(_read_text(file)):
            values[name] = literal or self.substitute(double_quoted or plain)
            if is_global and name not in self._inherited:  # later lines may refer to it
                self._values[name] = values[name], file
        return values

    def substitute(self, data: Any) -> Any:
        """Replace the variables in all strings of `data`."""
        if isinstance(data, dict):
            return {key: self.substitute(value) for key, value in data.items()}
        if isinstance(data, list):
            return list(map(self.substitute, data))
        return _VARIABLE.sub(self._value, data) if isinstance(data, str) else data

    def _value(self, match: re.Match[str]) -> str:
        name, operator = match[1] or match[2], match[3] or ""
        if name is None:
            return "$"
        value, file = self._values.get(name, ("", None))
        is_set = bool(value) or (name in self._values and not operator.startswith(":"))
        if operator.endswith("+" if is_set else "-"):
            return str(self.substitute(match[4]))
        if value:
            self.origins[value] = Origin(name, file)
        elif not is_set and not operator.endswith("+"):
            self.unset.add(name)
        return value


class Project:
    """The services of a compose file, with `include`, `extends` and variables resolved. Raises `BadInput` if the file
    has no services.
    """

    def __init__(self, path: Path, replicas: Collection[str] = (), overrides: Mapping[str, str] | None = None) -> None:
        self.path = path
        self.variables = Variables(path.parent, overrides or {})
        self.problems: list[str] = []
        """A sentence for each part that could not be read."""
        self._files: dict[Path, dict[str, Any]] = {}
        self.services = self._read_services(path, ())
        if not self.services:
            raise read_document(path).error("this compose file has no `services`")
        started = self.started(replicas)
        for name, service in self.services.items():
            service.is_active = name in started

    def started(self, replicas: Collection[str]) -> list[str]:
        """Return the names of the services that a test with these replicas starts."""
        return started_services(self.services, self.variables.profiles, replicas)

    def private_variables(self) -> list[tuple[str, str]]:
        """Return the names and values that services get from `.env`, an `env_file` or a secret.

        A value that is written in the compose file too, such as `postgres`, is not private.
        """
        for name in as_mapping(self._file(self.path).get("secrets")):
            self.secret(name)
        text = _read_text(self.path)
        return [
            (origin.variable or "secret", value)
            for value, origin in self.variables.origins.items()
            if origin.file and value not in text
        ]

    def secret(self, path: str) -> str | None:
        """Return the content of the Compose secret that a container finds at `path`, or None if it is unknown."""
        secret = as_mapping(as_mapping(self._file(self.path).get("secrets")).get(path.removeprefix("/run/secrets/")))
        if "environment" in secret:
            return self.variables.substitute(f"${{{secret['environment']}}}") or None
        if value := _read_text(file := self.path.parent / str(secret.get("file", ""))).strip():
            self.variables.origins[value] = Origin("", file)
        return value or None

    def _file(self, path: Path) -> dict[str, Any]:
        if path not in self._files:
            data = read_document(path).data
            self._files[path] = self.variables.substitute(data) if isinstance(data, dict) else {}
        return self._files[path]

    def _read_services(self, path: Path, parents: Sequence[Path]) -> dict[str, ComposeService]:
        services: dict[str, ComposeService] = {}
        for entry in as_list(self._file(path).get("include")):
            for file in as_list(entry.get("path") if isinstance(entry, dict) else entry)[:1]:
                if not (included := path.parent / str(file)).is_file():
                    self.problems.append(f"The included file {file} was not read.")
                elif included.resolve() not in parents:
                    services |= self._read_services(included, [*parents, included.resolve()])
        for name in defined if isinstance(defined := self._file(path).get("services"), dict) else ():
            keys = self._extended(path, name, ())
            services[name] = service = ComposeService(name, keys, environment=self._environment(keys))
            files = [path.parent / _source_of(volume) for volume in as_list(keys.get("volumes"))]
            if build := keys.get("build"):
                files += [Path(build["context"], name) for name in ("conf", "nginx.conf", "default.conf")]
                file = Path(build["context"], str(build.get("dockerfile", "Dockerfile")))
                service.dockerfile = _with_arguments(_read_text(file), as_mapping(build.get("args")))
            service.configuration = "\n".join(_read_text(file) for file in files if _CONFIGURATION.search(file.name))
        return services

    def _extended(self, path: Path, name: str, chain: Sequence[tuple[Path, str]]) -> dict[str, Any]:
        """Return the keys of a service, merged with those of the service that it extends."""
        keys = as_mapping(self._file(path).get("services")).get(name)
        if not isinstance(keys, dict) or (path.resolve(), name) in chain:
            problem = "extends itself" if isinstance(keys, dict) else "is not defined: give it an `image` or a `build`"
            raise read_document(path).error(f"the service {name!r} {problem}", ("services", name))
        keys = {**keys, **{key: as_mapping(keys.get(key)) for key in _MERGED_BY_KEY}}
        if build := keys.pop("build", None):
            build = build if isinstance(build, dict) else {"context": build}
            keys["build"] = {**build, "context": os.path.normpath(path.parent / str(build.get("context", ".")))}
        files = [entry.get("path") if isinstance(entry, dict) else entry for entry in as_list(keys.get("env_file"))]
        keys["env_file"] = [path.parent / str(file) for file in files]
        if not (parent := keys.pop("extends", None)):
            return keys
        parent = parent if isinstance(parent, dict) else {"service": parent}
        file = path.parent / str(parent["file"]) if parent.get("file") else path
        base = self._extended(file, str(parent.get("service")), [*chain, (path.resolve(), name)])
        for key in keys.keys() & base.keys() - {"command", "entrypoint"}:
            if isinstance(keys[key], dict) and isinstance(base[key], dict):
                keys[key] = base[key] | keys[key]
            elif isinstance(keys[key], list):
                keys[key] = [*as_list(base[key]), *keys[key]]
        return base | keys

    def _environment(self, keys: Mapping[str, Any]) -> dict[str, str]:
        environment = {}
        for file in keys["env_file"]:
            for name, value in self.variables.read(file).items():
                environment[name], self.variables.origins[value] = value, Origin(name, file)
        for name, value in keys["environment"].items():
            environment[name] = self.variables.substitute(f"${{{name}:-}}") if value is None else str(value)
        return environment


def as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]


def as_mapping(value: Any) -> dict[str, Any]:
    """Return a mapping, which a compose file can also write as a list of `NAME=value` or `NAME`."""
    if isinstance(value, dict):
        return value
    parts = (str(entry).partition("=") for entry in as_list(value))
    return {name: text if equals else None for name, equals, text in parts}


def without_tag(image: str) -> str:
    return re.sub(r"(:[^/]*|@.*)$", "", image)


def _source_of(volume: Any) -> str:
    return str(volume.get("source")) if isinstance(volume, dict) else str(volume).partition(":")[0]


def _has_host(variable: str) -> bool:
    """Return whether a variable can hold a host name. A user or a database is often named like a service."""
    return not re.search(r"USER|PASS|_DB$|DATABASE$|DB_NAME$", variable)


def _words(command: Any) -> list[str]:
    if not isinstance(command, str):
        return list(map(str, as_list(command)))
    try:
        return shlex.split(command)
    except ValueError:  # an unbalanced quote
        return command.split()


def _with_arguments(dockerfile: str, arguments: Mapping[str, Any]) -> str:
    """Replace the build arguments and variables in a Dockerfile."""
    values = dict(re.findall(r'^(?:ARG|ENV) +(\w+)[= ]"?([^\s"]+)', dockerfile, re.MULTILINE)) | dict(arguments)
    return _VARIABLE.sub(lambda match: str(values.get(match[1] or match[2]) or match[4] or match[0]), dockerfile)


def _read_text(path: Path) -> str:
    """Return the text of a regular file, or an empty string if it cannot be read."""
    try:
        return path.read_text("utf-8-sig", "replace") if path.is_file() and path.stat().st_size < MAX_FILE_BYTES else ""
    except (OSError, ValueError):
        return ""
