"""Prepares this machine for a cluster that a Python program starts.

require_abilities(cases)          # raises `MissingAbility`, which makes pytest skip the test
with using_machine(case.cluster_kind):
    ...                           # start the cluster
"""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager

from pydantic import ValidationError

from rashomon.api.cleanup_guard import cleanup_guard
from rashomon.common.errors import MissingAbility
from rashomon.common.yaml_document import explain
from rashomon.faults.cluster import ClusterError
from rashomon.faults.cluster_kinds import ClusterKind
from rashomon.harness.campaign.requirements import check_requirements
from rashomon.harness.campaign.validate import check_fit, check_scenario
from rashomon.harness.clusters.cleanup import clean_up
from rashomon.harness.clusters.records import waiting_lock
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.system import System

_log = logging.getLogger(__name__)

_threads_with_containers: set[int] = set()


def require_abilities(cases: Sequence[RunSpec]) -> None:
    """Raise `MissingAbility` if this machine lacks something that one of the cases needs. Raise `BadInput` or
    `RunFailed` if a database that is named by URL rejects the login or is unreachable.
    """
    check_requirements(cases)
    real = [case for case in cases if not case.cluster_kind.has_virtual_time]
    systems = [make_system(case.system.name) for case in real]
    _require_docker(real, systems)
    for case, system in zip(real, systems, strict=True):
        if case.cluster_kind.runs_on_this_machine:
            _require_namespaces(case, system)


def _require_docker(cases: Sequence[RunSpec], systems: Sequence[System]) -> None:
    has_own_containers = any(case.cluster_kind.needs_docker for case in cases)
    projects = {system.compose_path.parent for system in systems if isinstance(system, ComposeSystem)}
    if not has_own_containers and not projects:
        return
    from rashomon.harness.clusters import placement  # the Docker SDK is slow to import
    from rashomon.harness.clusters.hosts.docker import compose

    try:
        if has_own_containers:
            placement.open_engine().close()
            compose.compose_command()
            compose.compose_file()
        for directory in projects:
            placement.require_direct_placement(directory)
    except ClusterError as error:
        raise MissingAbility(str(error)) from None


def _require_namespaces(case: RunSpec, system: System) -> None:
    from rashomon.harness.clusters.networks import wire_process  # unavailable on Windows, which can only simulate

    if (
        system.traits.network_namespaces == "unused"
        or system.traits.needs_docker
        or wire_process.why_no_namespaces() is None
    ):
        return
    try:  # the case was validated under the assumption that the machine allows namespaces
        check_fit(case, system, 0, 0)
        if case.scenario is not None:
            check_scenario(case, system)
    except ValidationError as error:
        raise MissingAbility(str(explain(error, RunSpec)[0])) from None


@contextmanager
def using_machine(kind: ClusterKind) -> Iterator[None]:
    """Prepare for a cluster of the given kind, which the block starts and stops.

    This cleans up after killed processes, as every command does, and starts a guard that cleans up if this process is
    killed. A machine has only one `docker` cluster, so this also waits until no other Python program uses it, such as
    another worker of pytest-xdist.
    """
    thread = threading.get_ident()
    with ExitStack() as stack:
        # A nested block must not wait for itself. Its cluster fails to start, with the usual message.
        if kind.needs_docker and thread not in _threads_with_containers:
            stack.enter_context(waiting_lock("docker-queue", "using the docker cluster", math.inf))
            _threads_with_containers.add(thread)
            stack.callback(_threads_with_containers.discard, thread)
        if not kind.has_virtual_time:
            for sentence in clean_up():
                _log.info("%s", sentence)
            stack.enter_context(cleanup_guard())
        yield
