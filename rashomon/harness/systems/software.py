"""Finds the programs and drivers that a system needs but this machine lacks, and says how to install them."""

from __future__ import annotations

import ast
import glob
import shlex
import shutil
import sys
from collections.abc import Iterable, Mapping
from importlib.util import find_spec
from pathlib import Path
from string import Template
from typing import Literal, NamedTuple

from rashomon.common.errors import MissingAbility
from rashomon.harness.in_runner import install_advice, is_in_runner


class Software(NamedTuple):
    """A program or a Python package that a system needs."""

    name: str
    installer: Literal["apt", "pip", "shell"]
    argument: str
    """The package to install, or a complete command if the installer is `shell`."""
    locations: tuple[str, ...]
    """Where the software can be found: a module for `pip`, and otherwise programs on PATH or patterns of absolute paths."""

    @property
    def is_installed(self) -> bool:
        if self.installer == "pip":
            return any(map(find_spec, self.locations))
        return any(glob.glob(place) if "/" in place else shutil.which(place) for place in self.locations)  # noqa: PTH207

    def with_options(self, options: Mapping[str, str]) -> Software:
        """Replace `$name` with the value of the system's option, such as a version."""
        quoted = {name: shlex.quote(value) for name, value in options.items()}
        return Software(
            Template(self.name).safe_substitute(options),
            self.installer,
            Template(self.argument).safe_substitute(quoted),
            tuple(Template(place).safe_substitute(options) for place in self.locations),
        )


def debian_program(program: str, package: str, *other_locations: str) -> Software:
    return Software(f"the program {program}", "apt", package, (program, *other_locations))


def _conda_program(program: str, package: str) -> Software:
    command = f"micromamba create --yes --prefix /opt/rashomon/{package} --channel conda-forge {package}"
    return Software(f"the program {program}", "shell", command, (program, f"/opt/rashomon/{package}/bin/{program}"))


def _environment(package: str, version: str, others: str, program: str) -> Software:
    """Describe a virtual environment with one version of a package. Its interpreter must be readable by every user."""
    directory = f"/opt/rashomon/{package}-{version}"
    command = (
        f"sudo /usr/bin/python3 -m venv {directory} && sudo {directory}/bin/pip install {package}=={version} {others}"
    )
    return Software(f"the virtual environment {directory}", "shell", command, (f"{directory}/bin/{program}",))


DRIVERS = {
    module: Software(f"the Python package {requirement.partition('[')[0]}", "pip", requirement, (module,))
    for module, requirement in {
        "kazoo": "kazoo",
        "nats": "nats-py",
        "psycopg": "psycopg[binary]",
        "pymongo": "pymongo",
        "pymysql": "PyMySQL[rsa]",
        "redis": "redis",
        "tarantool": "tarantool",
    }.items()
}
"""The database drivers that built-in clients use, by module."""

DOCKER_COMPOSE = Software("Docker Compose", "apt", "docker-compose", ("docker", "docker-compose"))
_ETCD = debian_program("etcd", "etcd-server")
_MARIADB = debian_program("mariadbd", "mariadb-server", "/usr/sbin/mariadbd")
_POSTGRESQL = Software("the program postgres", "apt", "postgresql", ("/usr/lib/postgresql/*/bin/postgres",))
PROGRAMS_BY_SYSTEM = {
    "consul": [_conda_program("consul", "consul")],
    "etcd": [_ETCD],
    "galera": [_MARIADB],
    "mariadb": [_MARIADB],
    "mongodb": [_conda_program("mongod", "mongodb")],
    "nats": [debian_program("nats-server", "nats-server", "/usr/sbin/nats-server")],
    "postgresql": [_POSTGRESQL, _ETCD, _environment("patroni", "$patroni", "python-etcd 'psycopg[binary]'", "patroni")],
    "postgresql-plain": [_POSTGRESQL],
    "pysyncobj": [_environment("pysyncobj", "$version", "flask waitress", "python")],
    "redis": [debian_program("redis-server", "redis-server"), debian_program("redis-sentinel", "redis-sentinel")],
    "redlock": [debian_program("redis-server", "redis-server")],
    "tarantool": [debian_program("tarantool", "tarantool")],
    "vault": [_conda_program("vault", "vault")],
    "zookeeper": [Software("ZooKeeper", "apt", "zookeeper", ("/usr/share/java/zookeeper.jar",))],
}
"""The programs that each built-in system description runs."""


def drivers_of(client: Path) -> list[Software]:
    """Return the known drivers that a client's file imports unconditionally, without running the file."""
    source = client.read_bytes()
    if b"sys.path" in source:  # the client may find its driver elsewhere
        return []
    modules: list[str] = []
    for node in ast.parse(source).body:
        if isinstance(node, ast.Import):
            modules += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and not node.level:
            modules.append(node.module or "")
    packages = dict.fromkeys(module.partition(".")[0] for module in modules)
    local = {name for name in packages if (client.parent / name).is_dir() or (client.parent / f"{name}.py").exists()}
    return [DRIVERS[name] for name in packages if name in DRIVERS and name not in local]


def describe_missing(needs: Iterable[tuple[str, Software]]) -> str:
    """Return a message that lists the missing software and the command that installs it. Empty if nothing is missing.

    `needs` pairs each piece of software with the name of the system or feature that needs it.
    """
    users_by_software: dict[Software, list[str]] = {}
    for user, software in dict.fromkeys(needs):
        if not software.is_installed:
            users_by_software.setdefault(software, []).append(user)
    if not users_by_software:
        return ""
    listed = ", ".join(f"{software.name} (for {' and '.join(users)})" for software, users in users_by_software.items())
    if is_in_runner():  # which has every program that Rashomon needs
        packages = [software.argument for software in users_by_software]
        return f"not installed: {listed}; {install_advice(shlex.join(['pip', 'install', *packages]))}"
    platform = " on Debian or Ubuntu" if any(software.installer == "apt" for software in users_by_software) else ""
    return f"not installed: {listed}. To install{platform}: {_install_command([*users_by_software])}"


def require_software(needs: Iterable[tuple[str, Software]]) -> None:
    """Raise `MissingAbility` with the message of `describe_missing` if any software is missing."""
    if message := describe_missing(needs):
        raise MissingAbility(message)


def _install_command(missing: list[Software]) -> str:
    def arguments(installer: str) -> list[str]:
        return [software.argument for software in missing if software.installer == installer]

    commands = []
    if packages := arguments("apt"):
        commands.append(shlex.join(["sudo", "apt-get", "install", *packages]))
    if packages := arguments("pip"):
        commands.append(shlex.join([*_pip_install(), *packages]))
    return " && ".join([*commands, *arguments("shell")])


def _pip_install() -> list[str]:
    """Return the command that installs packages for this interpreter. Environments of uv and pipx may have no pip."""
    if find_spec("pip"):
        return [sys.executable, "-m", "pip", "install"]
    if shutil.which("uv"):
        return ["uv", "pip", "install", "--python", sys.executable]
    return ["python3", "-m", "pip", "--python", sys.executable, "install"]
