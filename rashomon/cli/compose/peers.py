"""Finds the services of a compose file that run the same program and name each other, whatever they are called.

alpha: kv --peers beta,gamma      each service names the others in the same way
beta:  kv --id 2 --join alpha     a service names another, and has its own identity or a twin
edge:  kv --upstream alpha,beta   no peer: nothing names it, and it is not configured like the others
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import replace
from itertools import pairwise, permutations, takewhile

from rashomon.harness.history.operations import grouped
from rashomon.harness.systems.compose import images
from rashomon.harness.systems.compose.format import ComposeService, as_mapping, awaited_jobs
from rashomon.harness.systems.compose.roles import Role, database_of, role_of

IDENTITY_SETTING = re.compile(r"(?i)(^|[_.-])(id|index|node|peers?|replica)([_-]name)?$|^-+name$")
SCRIPT_SUFFIX = r"\.(py|[cm]?js|ts|rb|sh|php|jar|dll)\b"
SERVER_ROLES = (Role.APPLICATION, Role.UNKNOWN, Role.DATABASE)
_FILES = "<files>"
"""The name of the setting that holds the text of a service's files."""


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
