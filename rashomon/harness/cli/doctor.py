"""`rashomon doctor`: checks this machine's prerequisites, and explains how to fix those that are missing."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import click
from rich.markup import escape

from rashomon.faults.cluster import ClusterError
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.cli.options import results_option, usable_cores
from rashomon.harness.cli.terminal import console, plain_table
from rashomon.harness.errors import EXIT_AS_EXPECTED, EXIT_RUN_FAILED
from rashomon.harness.text import counted

_GIB = 1024**3
_MIN_DISK_BYTES = 1 * _GIB
_MIN_MEMORY_BYTES = 1 * _GIB
_MIN_OPEN_FILES = 1024
_PORTS = 36  # the number of ports that a cluster of five replicas needs


class Prerequisite(NamedTuple):
    """The result of checking one prerequisite of this machine, such as free memory or Docker."""

    name: str
    works: bool
    detail: str
    """A description of what was found. If the prerequisite is missing, it says what is wrong and how to fix it."""
    needed: bool = True
    """Whether the chosen kind of cluster requires this prerequisite."""


@click.command("doctor")
@click.option("--cluster", type=click.Choice(["local", "docker", "simulated"]), default="local", show_default=True,
              help="The kind of cluster that you want to use. The exit code says whether it can run here.")  # fmt: skip
@results_option
def doctor_command(cluster: str, results: Path) -> None:
    """Check whether this machine can run clusters, and explain how to fix what is missing.

    The command does not start a cluster.

    Examples:

    \b
    rashomon doctor
    rashomon doctor --cluster docker && rashomon run quickstart --cluster docker

    Exit codes: 0 the chosen kind of cluster can run, 4 a prerequisite is missing.
    """
    prerequisites = list(examine(cluster, results))
    table = plain_table(show_header=False)
    for prerequisite in prerequisites:
        problem = "[bold red]missing[/]" if prerequisite.needed else "[yellow]unavailable[/]"
        table.add_row("[green]ok[/]" if prerequisite.works else problem, prerequisite.name, escape(prerequisite.detail))
    out = console()
    out.print(table)
    missing = [prerequisite.name for prerequisite in prerequisites if prerequisite.needed and not prerequisite.works]
    if missing:
        out.print(f"\n{cluster} clusters can't run here yet: see {', '.join(missing)}")
    else:
        out.print(f"\n{cluster} clusters can run here")
    sys.exit(EXIT_RUN_FAILED if missing else EXIT_AS_EXPECTED)


def examine(cluster: str, results: Path) -> Iterator[Prerequisite]:
    """Check the prerequisites of all kinds of cluster. `results` is the results directory, which need not exist yet."""
    kind = CLUSTER_KINDS[cluster]
    yield _processors_and_memory()
    yield _disk(results)
    yield _files(needed=not kind.has_virtual_time)
    yield _attempt("ports", _ports, needed=kind.runs_on_this_machine)
    yield _attempt("docker", _docker, needed=kind.needs_docker)
    yield _networks()
    yield _tracing()
    yield _virtual_time()
    yield _drivers()


def _processors_and_memory() -> Prerequisite:
    cores = usable_cores()
    free = _free_memory()
    detail = counted(cores, "processor core")
    if free is None:
        return Prerequisite("memory", True, f"{detail}; the free memory is unknown")
    detail += f", {free / _GIB:.1f} GiB of memory free"
    if free >= _MIN_MEMORY_BYTES:
        return Prerequisite("memory", True, detail)
    return Prerequisite("memory", False, f"{detail}: close other programs, or give the machine or container 1 GiB more")


def _free_memory() -> int | None:
    """Return the available memory in bytes, taking a container's memory limit into account. Return None if it is unknown."""
    estimates = []
    with suppress(OSError, ValueError, StopIteration):
        lines = Path("/proc/meminfo").read_text().splitlines()
        estimates.append(int(next(line for line in lines if line.startswith("MemAvailable")).split()[1]) * 1024)
    with suppress(OSError, ValueError):  # the file contains `max` if there is no limit
        group = Path("/sys/fs/cgroup")
        estimates.append(int((group / "memory.max").read_text()) - int((group / "memory.current").read_text()))
    return min(estimates, default=None)


def _disk(results: Path) -> Prerequisite:
    directory = next(parent for parent in (results.absolute(), *results.absolute().parents) if parent.is_dir())
    free = shutil.disk_usage(directory).free
    detail = f"{free / _GIB:.1f} GiB free for {results}"
    if free >= _MIN_DISK_BYTES:
        return Prerequisite("disk", True, detail)
    return Prerequisite("disk", False, f"{detail}: delete old runs there, or choose another directory with --results")


def _files(needed: bool) -> Prerequisite:
    import resource  # not on Windows

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return Prerequisite("open files", True, "no limit per process")
    detail = f"{soft:,} per process"
    if soft >= _MIN_OPEN_FILES:
        return Prerequisite("open files", True, detail)
    fix = f"ulimit -n {_MIN_OPEN_FILES}" if hard >= _MIN_OPEN_FILES else "raise `nofile` in /etc/security/limits.conf"
    return Prerequisite("open files", False, f"only {detail}, too few for many clients: {fix}", needed)


def _attempt(name: str, probe: Callable[[], str], needed: bool) -> Prerequisite:
    """Check a prerequisite by calling `probe`, which returns a description or raises a `ClusterError` that explains the
    fix.
    """
    try:
        return Prerequisite(name, True, probe(), needed)
    except ClusterError as error:
        return Prerequisite(name, False, str(error), needed)


def _ports() -> str:
    from rashomon.harness.clusters.ports import FIRST, LAST, PortLease

    PortLease(_PORTS).release()
    return f"enough ports between {FIRST} and {LAST} are free for a cluster of five replicas"


def _docker() -> str:
    from rashomon.harness.clusters.hosts.docker import compose
    from rashomon.harness.clusters.hosts.docker.engine import Engine

    with Engine() as engine:
        missing = [image for image in compose.images() if not engine.has_image(image)]
    return "the Docker engine responds" + (f"; the first run pulls or builds {', '.join(missing)}" if missing else "")


def _networks() -> Prerequisite:
    from rashomon.harness.clusters.networks.wire_process import why_no_namespaces

    problem = why_no_namespaces()
    if problem is None:
        return Prerequisite("networks", True, "each local replica can have its own network namespace", needed=False)
    effect = "without network namespaces, proxies connect the replicas, and external systems cannot run"
    return Prerequisite("networks", False, f"{problem}: {_network_advice(problem)}; {effect}", needed=False)


def _tracing() -> Prerequisite:
    from rashomon.harness.clusters.power import why_no_tracing

    problem = why_no_tracing()
    feature = "simulate power loss for external systems"
    detail = f"{problem}; strace is needed to {feature}" if problem else f"available to {feature}"
    return Prerequisite("strace", problem is None, detail, needed=False)


def _virtual_time() -> Prerequisite:
    from rashomon.harness.simulator.programs.clock_choice import why_no_virtual_time

    problem = why_no_virtual_time()
    detail = "can be simulated, replayed exactly and shrunk"
    if problem:
        detail = f"run in real time, without exact replay or shrinking, because {problem}"
    return Prerequisite("virtual time", problem is None, f"servers and Maelstrom programs {detail}", needed=False)


def _drivers() -> Prerequisite:
    from rashomon.harness.systems.database import url_drivers
    from rashomon.harness.systems.software import describe_missing

    problem = describe_missing(url_drivers())
    return Prerequisite("drivers", not problem, problem or "installed for all kinds of database URL", needed=False)


def _network_advice(problem: str) -> str:
    if sys.platform != "linux":
        return "use a Linux virtual machine"
    if "/dev/net/tun" in problem:
        return "sudo chmod 666 /dev/net/tun"
    for setting, forbidden in (
        ("kernel/apparmor_restrict_unprivileged_userns", "1"),
        ("kernel/unprivileged_userns_clone", "0"),
        ("user/max_user_namespaces", "0"),
    ):
        with suppress(OSError):
            if Path("/proc/sys", setting).read_text().strip() == forbidden:
                allowed = {"1": "0", "0": "1" if "clone" in setting else "10000"}[forbidden]
                return f"sudo sysctl -w {setting.replace('/', '.')}={allowed}"
    return "containers often forbid network namespaces"
