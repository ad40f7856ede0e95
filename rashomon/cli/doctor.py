"""`rashomon doctor`: shows which kinds of test work on this machine, and how to make the others work."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import click
from rich.markup import escape

from rashomon.cli.options import results_option
from rashomon.cli.output.terminal import console, plain_table
from rashomon.common.errors import EXIT_AS_EXPECTED, EXIT_RUN_FAILED
from rashomon.faults.cluster import ClusterError
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.clusters.machine_usage import free_memory

_GIB = 1024**3
_MIN_DISK_BYTES = 1 * _GIB
_MIN_MEMORY_BYTES = 1 * _GIB
_MIN_OPEN_FILES = 1024
_PORTS = 36  # the number of ports that a cluster of five replicas needs


class Prerequisite(NamedTuple):
    """A row of the table: a kind of test such as Compose projects, or a resource such as free memory."""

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
    """Show which kinds of test work on this machine, and how to make the others work.

    Examples:

    \b
    rashomon doctor
    rashomon doctor --cluster docker && rashomon run quickstart --cluster docker

    Exit codes: 0 the chosen kind of cluster can run, 4 a prerequisite is missing.
    """
    prerequisites = list(examine(cluster, results))
    table = plain_table(show_header=False)
    for index, (name, works, detail, needed) in enumerate(prerequisites):
        is_repeated = index > 0 and not works and detail == prerequisites[index - 1].detail
        state = "[green]yes[/]" if works else "[bold red]no[/]" if needed else "[yellow]no[/]"
        table.add_row(name, state, "as above" if is_repeated else escape(detail))
    out = console()
    out.print(table)
    missing = [prerequisite.name for prerequisite in prerequisites if prerequisite.needed and not prerequisite.works]
    verdict = f"can't run here yet: see {', '.join(missing)}" if missing else "can run here"
    out.print(f"\n{cluster} clusters {verdict}")
    sys.exit(EXIT_RUN_FAILED if missing else EXIT_AS_EXPECTED)


def examine(cluster: str, results: Path) -> Iterator[Prerequisite]:
    """Yield a row for each kind of test, and for each resource that is too scarce. The rows ask the same functions as
    the runs do. `results` is the results directory, which need not exist yet.
    """
    kind = CLUSTER_KINDS[cluster]
    yield _kind("simulations and `check`", None)
    yield _attempt("local clusters", _ports, needed=kind.runs_on_this_machine)
    yield from _local_processes()
    yield from _virtual_time()
    yield from _compose_projects()
    yield _attempt("docker clusters", _docker, needed=kind.needs_docker)
    yield _kind("running clusters, SQLite", None)
    yield _drivers()
    resources = _memory(), _disk(results), _files(needed=not kind.has_virtual_time)
    yield from (resource for resource in resources if not resource.works)


def _memory() -> Prerequisite:
    free = free_memory()
    if free is None or free >= _MIN_MEMORY_BYTES:
        return Prerequisite("enough memory", True, "")
    fix = "close other programs, or give the machine or container 1 GiB more"
    return Prerequisite("enough memory", False, f"{free / _GIB:.1f} GiB free: {fix}")


def _disk(results: Path) -> Prerequisite:
    directory = next(parent for parent in (results.absolute(), *results.absolute().parents) if parent.is_dir())
    free = shutil.disk_usage(directory).free
    fix = "delete old runs there, or choose another directory with --results"
    return Prerequisite(
        "enough disk space", free >= _MIN_DISK_BYTES, f"{free / _GIB:.1f} GiB free for {results}: {fix}"
    )


def _files(needed: bool) -> Prerequisite:
    import resource  # not on Windows

    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    can_raise = hard == resource.RLIM_INFINITY or hard >= _MIN_OPEN_FILES  # as every run does
    fix = "raise `nofile` in /etc/security/limits.conf"
    return Prerequisite("enough open files", can_raise, f"only {hard:,} per process: {fix}", needed)


def _attempt(name: str, probe: Callable[[], str], needed: bool) -> Prerequisite:
    """Check a prerequisite by calling `probe`, which returns a description or raises a `ClusterError` that explains the
    fix.
    """
    try:
        return Prerequisite(name, True, probe(), needed)
    except ClusterError as error:
        return Prerequisite(name, False, str(error), needed)


def _ports() -> str:
    from rashomon.harness.clusters.ports import PortLease

    PortLease(_PORTS).release()
    return ""


def _docker() -> str:
    from rashomon.harness.clusters.hosts.docker import compose
    from rashomon.harness.clusters.hosts.docker.engine import Engine

    with Engine() as engine:
        missing = [image for image in compose.images() if not engine.has_image(image)]
    return f"the first run pulls or builds {', '.join(missing)}" if missing else ""


def _kind(name: str, problem: str | None, remark: str = "") -> Prerequisite:
    """Return the row of a kind of test that does not affect the exit code."""
    return Prerequisite(name, not problem, problem or remark, needed=False)


def _local_processes() -> Iterator[Prerequisite]:
    from rashomon.harness.clusters.capabilities import how_to_allow_namespaces
    from rashomon.harness.clusters.disks.support import why_no_disk_errors
    from rashomon.harness.clusters.networks.wire_process import why_no_namespaces
    from rashomon.harness.clusters.shifted_clocks import why_no_clock_shifts

    reason = why_no_namespaces()
    problem = reason and f"{reason}: {how_to_allow_namespaces()}"
    yield _kind("packet faults", problem)
    yield _kind("services with `run`", problem)
    yield _kind("  clock faults", problem or why_no_clock_shifts())
    yield _kind("  disk faults", problem or why_no_disk_errors())
    yield _kind("  power loss", problem or why_no_disk_errors())


def _virtual_time() -> Iterator[Prerequisite]:
    from rashomon.simulation.simulator.programs.clock_choice import why_no_virtual_time

    reason = why_no_virtual_time()
    yield _kind("services in virtual time", reason and f"{reason}: run them in real time, or on another machine")
    yield _kind("Maelstrom programs", None, "in real time, without exact replay or shrinking" if reason else "")


def _compose_projects() -> Iterator[Prerequisite]:
    from rashomon.harness.clusters.call_connection import why_no_call_server, why_no_call_server_on
    from rashomon.harness.clusters.placement import compose_placement, open_engine

    where, reason = compose_placement()
    problem = reason if where == "nowhere" else None
    yield _kind("Compose projects", problem, reason and f"in a runner container, because {reason}")
    if where == "runner":
        with open_engine() as engine:
            problem = why_no_call_server_on("Linux", engine.facts["Architecture"], engine.facts["KernelVersion"])
    elif where == "direct":
        problem = why_no_call_server()
    yield _kind("  clock and disk faults", problem)
    yield _kind("  power loss", problem)


def _drivers() -> Prerequisite:
    from rashomon.harness.systems.database import url_drivers
    from rashomon.harness.systems.software import describe_missing

    return _kind("PostgreSQL and MySQL by URL", describe_missing(url_drivers()))
