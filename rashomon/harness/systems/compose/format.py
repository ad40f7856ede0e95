"""The Compose file format: what the keys of a service mean, which services start, and how to read a file without Compose.

`rashomon init` and the validation of campaigns read a file with `Project`, which skips what it does not understand. A run
asks Compose for the final configuration (see `file.py`), and interprets it with the same rules.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any

import yaml

from rashomon.checking.history.values import as_list
from rashomon.common.errors import BadInput
from rashomon.common.yaml_document import Document, KeyPath, read_document
from rashomon.harness.systems.compose.configuration import configuration_paths, copied_paths, input_paths, read_text
from rashomon.harness.systems.compose.variables import Origin, Variables, with_arguments

STARTED, HEALTHY, COMPLETED = "service_started", "service_healthy", "service_completed_successfully"
"""The conditions in `depends_on`."""
ENGINE_SOCKET = re.compile(r"\b(docker|podman|containerd)(\.raw)?\.sock$|^(/var)?/run(/podman|/user/\d+)?/?$")
_MAX_INCLUDES = 500
_VARIABLES_KEY = "x-rashomon-variables"
"""The key that holds the variables of the file that defines a service, until all files have been read."""

_NEVER_MERGED = (("command",), ("entrypoint",), ("healthcheck", "test"))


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
    configuration_files: Mapping[str, str] = field(default_factory=dict)
    """The text of each configuration file that the service mounts or is built with, by its path in the container."""
    input_files: Mapping[str, str] = field(default_factory=dict)
    """The text of its `configs`, and of each file in any format that it mounts or that its settings name."""

    @property
    def file_text(self) -> str:
        """The text of all configuration files and input files, without comments."""
        return re.sub(r"(?m)#.*", "", "\n".join({**self.configuration_files, **self.input_files}.values()))

    @property
    def configuration(self) -> str:
        return "\n".join(self.configuration_files.values())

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
            if str(as_mapping(options).get("required")).lower() != "false" or not only_required:
                conditions[name] = str(as_mapping(options).get("condition", STARTED))
        return conditions

    @property
    def image(self) -> str:
        """The image's name without its tag, such as `bitnami/redis`."""
        return without_tag(str(self.keys.get("image") or ""))

    @property
    def stages(self) -> list[tuple[str, str]]:
        """The base and the name of each stage of the Dockerfile."""
        return re.findall(r"^FROM +(?:--\S+ +)*(\S+)(?: +AS +(\S+))?", self.dockerfile, re.IGNORECASE | re.MULTILINE)

    @cached_property
    def base_image(self) -> str:
        """The image, with its tag, that the service runs or that its Dockerfile extends."""
        if not (stages := self.stages):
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
    def socket_warning(self) -> str | None:
        """The warning for a service that can control the container engine. A read-only mount allows that too."""
        mounts = map(_mount, as_list(self.keys.get("volumes")))
        has_socket = any(ENGINE_SOCKET.search(mount["source"]) for mount in mounts)
        if not has_socket and str(self.keys.get("use_api_socket")).lower() != "true":
            return None
        return (
            f"{self.name} mounts the container engine's socket, so it can start, stop and change containers outside the "
            "test, and undo faults. A test therefore rejects it: give it a profile, or list the mount in `outside_hosts`."
        )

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
        text = " ".join([*self.command[1:], *(value for name, value in self.environment.items() if _has_host(name))])
        return other is not self and (other.name in self.dependencies() or other.is_named_in(text))

    @cached_property
    def hosts(self) -> set[str]:
        """The host names and static addresses of the service."""
        hosts = [self.name, self.keys.get("container_name"), self.keys.get("hostname")]
        for network in map(as_mapping, as_mapping(self.keys.get("networks")).values()):
            hosts += [*as_list(network.get("aliases")), network.get("ipv4_address"), network.get("ipv6_address")]
        return {str(host) for host in hosts if host}

    def is_named_in(self, text: str) -> bool:
        """Return whether a text has one of the service's `hosts`."""
        return any(
            host in text and re.search(rf"(?<![\w.-]){re.escape(host)}(?![\w.-]|://)", text) for host in self.hosts
        )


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


class Project:
    """The services of a compose file, with `include`, `extends` and variables resolved. Raises `BadInput` if the file
    has no services. With `only_keys`, the services lack their variables and files, which take most of the time to read.
    """

    def __init__(
        self,
        path: Path,
        replicas: Collection[str] = (),
        overrides: Mapping[str, str] | None = None,
        *,
        only_keys: bool = False,
    ) -> None:
        self.path = path
        self.variables = Variables(path.parent, overrides or {})
        self.problems: list[str] = []
        """A sentence for each part that could not be read."""
        self.documents: dict[Path, Document] = {}
        self._files: dict[tuple[Path, Variables], dict[str, Any]] = {}
        self.secrets: dict[str, tuple[Path, Variables, dict[str, Any]]] = {}
        """The definition of each secret, with the directory and the variables of its file."""
        self._config_texts: dict[str, str] = {}
        self._content_variables: dict[tuple[str, str], tuple[Variables, str]] = {}
        name = as_mapping(self._document(path).data).get("name") or path.resolve().parent.name.lower()
        self.name: str = self.variables.substitute(str(name))
        variables = self.variables.with_defaults({"COMPOSE_PROJECT_NAME": (self.name, None)})
        try:
            definitions = self._definitions([path], path.parent, variables, [path.resolve()])
        except RecursionError:
            raise BadInput(f"{path}: `extends` or `include` is nested too deeply: shorten the chain") from None
        self.services = {name: self._service(name, keys, only_keys) for name, keys in definitions.items()}
        if not self.services:
            raise self._document(path).error("this compose file has no `services`: list the services under that key")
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
        for name in self.secrets:
            self.secret(name)
        text = "".join(document.text for document in self.documents.values())
        return [
            (origin.variable or "secret", value)
            for value, origin in self.variables.origins.items()
            if origin.file and value not in text
        ]

    def variable_contents(self) -> dict[tuple[str, str], str]:
        """Return the content of each config and secret whose `environment` names a variable that is set. A key is a
        pair such as `("secrets", "token")`.
        """
        return {
            key: variables.substitute(f"${{{name}}}")
            for key, (variables, name) in self._content_variables.items()
            if variables.substitute(f"${{{name}+set}}") == "set"
        }

    def secret(self, path: str) -> str | None:
        """Return the content of the Compose secret that a container finds at `path`, or None if it is unknown."""
        directory, variables, secret = self.secrets.get(
            path.removeprefix("/run/secrets/"), (Path(), self.variables, {})
        )
        if "environment" in secret:
            return variables.substitute(f"${{{secret['environment']}}}") or None
        if value := read_text(file := directory / str(secret.get("file", ""))).strip():
            self.variables.origins[value] = Origin("", file)
        return value or None

    def _document(self, path: Path) -> Document:
        if path not in self.documents:
            self.documents[path] = read_document(path, kind=_parse_once)
        return self.documents[path]

    def _file(self, path: Path, variables: Variables) -> dict[str, Any]:
        if (path, variables) not in self._files:
            if len(self._files) > _MAX_INCLUDES:
                raise BadInput(f"{self.path}: includes files more than {_MAX_INCLUDES} times: include each file once")
            data = self._document(path).data
            self._files[path, variables] = variables.substitute(data) if isinstance(data, dict) else {}
        return self._files[path, variables]

    def _definitions(
        self, paths: Sequence[Path], directory: Path, variables: Variables, parents: Sequence[Path]
    ) -> dict[str, Any]:
        """Return the keys of the services in files that override each other, and whose paths start at `directory`."""
        services: dict[str, Any] = {}
        for path in paths:
            file = self._file(path, variables)
            replacements = self._document(path).replacements
            for entry in as_list(file.get("include")):
                services |= self._included(
                    entry if isinstance(entry, dict) else {"path": entry}, directory, variables, parents
                )
            for name, secret in as_mapping(file.get("secrets")).items():
                self.secrets[name] = directory, variables, as_mapping(secret)
            for name, config in as_mapping(file.get("configs")).items():
                source = directory / str(as_mapping(config).get("file", ""))
                self._config_texts[name] = str(as_mapping(config).get("content") or read_text(source))
            for kind in ("configs", "secrets"):
                for name, definition in as_mapping(file.get(kind)).items():
                    if variable := as_mapping(definition).get("environment"):
                        self._content_variables[kind, name] = variables, str(variable)
            defined = file["services"] if isinstance(file.get("services"), dict) else {}
            own = {name: self._extended(path, name, directory, variables, ()) for name in defined}
            services = merge(services, own, ("services",), replacements)
        for keys in services.values():
            if isinstance(keys.get("build"), dict):
                keys["build"].setdefault("context", os.path.normpath(directory))
            keys.setdefault(_VARIABLES_KEY, variables)
        return services

    def _included(
        self, entry: Mapping[str, Any], directory: Path, variables: Variables, parents: Sequence[Path]
    ) -> dict[str, Any]:
        """Return the keys of the services that one entry of `include` adds."""
        names = list(map(str, as_list(entry.get("path"))))
        self.problems += [
            f"The included file {name} was not read." for name in names if not (directory / name).is_file()
        ]
        paths = [directory / name for name in names if (directory / name).is_file()]
        if not paths or paths[0].resolve() in parents:
            return {}
        own_directory = (
            directory / str(entry["project_directory"]) if entry.get("project_directory") else paths[0].parent
        )
        files = [directory / str(name) for name in as_list(entry.get("env_file"))] or [own_directory / ".env"]
        return self._definitions(
            paths, own_directory, variables.with_defaults(variables.read(files)), [*parents, paths[0].resolve()]
        )

    def _extended(
        self, path: Path, name: str, directory: Path, variables: Variables, chain: Sequence[tuple[Path, str]]
    ) -> Any:
        """Return the keys of a service, merged with those of the service that it extends."""
        keys = as_mapping(self._file(path, variables).get("services")).get(name)
        if not isinstance(keys, dict) or (path.resolve(), name) in chain:
            problem = "extends itself" if isinstance(keys, dict) else "is not defined: give it an `image` or a `build`"
            raise self._document(path).error(f"the service {name!r} {problem}", ("services", name))
        keys = _in_long_syntax(keys, directory)
        if not (parent := keys.pop("extends", None)):
            return keys
        parent = parent if isinstance(parent, dict) else {"service": parent}
        file = directory / str(parent["file"]) if parent.get("file") else path
        directory = file.parent if parent.get("file") else directory
        chain = [*chain, (path.resolve(), name)]
        base = self._extended(file, str(parent.get("service")), directory, variables, chain)
        return merge(base, keys, ("services", name), self._document(path).replacements)

    def _service(self, name: str, keys: dict[str, Any], only_keys: bool) -> ComposeService:
        variables = keys.pop(_VARIABLES_KEY)
        keys["volumes"] = list({mount["target"]: mount for mount in as_list(keys.get("volumes"))}.values())
        if only_keys:
            return ComposeService(name, keys)
        environment = variables.complete(as_mapping(keys.get("environment")))
        scope = variables.with_defaults({variable: (value, None) for variable, value in environment.items() if value})
        for variable, (value, origin) in scope.read(dict.fromkeys(as_list(keys.get("env_file")))).items():
            environment.setdefault(variable, value)
            variables.origins |= {value: origin} if origin else {}
        service = ComposeService(name, keys, environment=environment)
        paths = [(Path(mount["source"]), mount["target"]) for mount in keys["volumes"] if mount["source"]]
        mounted = {target for _, target in paths}
        if build := keys.get("build"):
            text = build.get("dockerfile_inline") or read_text(
                Path(build["context"], str(build.get("dockerfile", "Dockerfile")))
            )
            service.dockerfile = with_arguments(str(text), variables.complete(as_mapping(build.get("args"))))
            paths += copied_paths(service.dockerfile, Path(build["context"]))
        files = configuration_paths(paths, f"{service.settings} {service.dockerfile}")
        service.configuration_files = {target: read_text(source) for target, source in files.items()}
        inputs = {target: read_text(source) for source, target in input_paths(paths, mounted, service.settings)}
        for entry in as_list(keys.get("configs")):
            config = entry if isinstance(entry, dict) else {"source": entry}
            inputs[str(config.get("target") or config.get("source"))] = self._config_texts.get(
                str(config.get("source")), ""
            )
        service.input_files = {target: text for target, text in inputs.items() if text and "\0" not in text}
        return service


def _in_long_syntax(service: Mapping[str, Any], directory: Path) -> dict[str, Any]:
    """Return the keys of a service in a form that can be merged. Relative paths in them start at `directory`."""
    keys = dict(service)
    for key, value in service.items():
        if value is None:
            continue
        if key in ("environment", "labels", "networks"):
            keys[key] = as_mapping(value)
        elif key == "depends_on" and not isinstance(value, dict):
            keys[key] = {name: {"condition": STARTED, "required": True} for name in as_mapping(value)}
        elif key == "env_file":
            keys[key] = [
                directory / str(file.get("path") if isinstance(file, dict) else file) for file in as_list(value)
            ]
        elif key == "volumes":
            keys[key] = [_mount(volume, directory) for volume in as_list(value) if volume]
        elif key == "build":
            build = keys[key] = dict(value) if isinstance(value, dict) else {"context": value}
            build |= {"args": as_mapping(build["args"])} if build.get("args") else {}
            if context := build.pop("context", None):
                build["context"] = os.path.normpath(directory / str(context))
    return keys


def as_mapping(value: Any) -> dict[str, Any]:
    """Return a mapping, which a compose file can also write as a list of `NAME=value` or `NAME`."""
    if isinstance(value, dict):
        return value
    parts = (str(entry).partition("=") for entry in as_list(value))
    return {name: text if equals else None for name, equals, text in parts}


def without_tag(image: str) -> str:
    return re.sub(r"(:[^/]*|@.*)$", "", image)


def _mount(volume: Any, directory: Path = Path()) -> dict[str, str]:
    """Return the `source` and the `target` of an entry in `volumes`. The source of an anonymous volume is empty."""
    parts = [volume.get("source") or "", volume.get("target")] if isinstance(volume, dict) else str(volume).split(":")
    source, target = map(str, parts[:2] if len(parts) > 1 else ["", *parts])
    target = target.rstrip("/")
    return {"source": os.path.normpath(directory / source) if source.startswith(".") else source, "target": target}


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


class ComposeDocument(Document):
    """A compose file. As in YAML 1.2, `no` and `22:22` are text. Keys with the tag `!reset` are left out."""

    def _read(self, node: yaml.Node, key_path: KeyPath, loader: yaml.SafeLoader) -> Any:
        if isinstance(node, yaml.MappingNode):
            tagged = (key.value for key, value in node.value if value.tag in ("!override", "!reset"))
            self.replacements |= {(*key_path, str(key)) for key in tagged}
            kept = [(key, value) for key, value in node.value if value.tag != "!reset"]
            node = yaml.MappingNode(node.tag, kept, node.start_mark, node.end_mark)
        return super()._read(node, key_path, loader)

    def _read_scalar(self, node: yaml.Node, loader: yaml.SafeLoader) -> Any:
        is_text = not node.tag.endswith((":null", ":int", ":float")) or ":" in node.value
        return node.value if is_text else super()._read_scalar(node, loader)


_parse_once = lru_cache(maxsize=_MAX_INCLUDES)(ComposeDocument)
"""Parses each text of a file once, because planning a search reads a project hundreds of times. Projects share the
result, and must not change it."""


def merge(base: Any, new: Any, place: KeyPath, replacements: Collection[KeyPath]) -> Any:
    """Return the value that results if `new`, which is at `place` in its file, extends or overrides `base`."""
    if base is None or place[2:] in _NEVER_MERGED:
        return new
    if isinstance(base, dict) and isinstance(new, dict):
        kept = {key: value for key, value in base.items() if (*place, key) not in replacements}
        return kept | {key: merge(kept.get(key), value, (*place, key), replacements) for key, value in new.items()}
    if isinstance(base, list) and isinstance(new, list):
        return base + new
    return base if new is None and place[-2] != "environment" else new
