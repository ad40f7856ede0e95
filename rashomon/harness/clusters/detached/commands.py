"""Detached clusters, which keep running for manual experiments: `rashomon up`, `status`, `exec`, `logs` and `down`.
`detached/faults.py` injects faults into them.

A cluster belongs to the directory in which `rashomon up` was run. The other commands use the cluster of the current
directory. If that directory has no cluster, they use the only running cluster and say where it was started, or report
an error if several clusters are running.

The containers of docker-compose.yml belong to the directory of that file, or to the directory in which `rashomon up`
started them. `down` removes the containers of another directory only with `--cluster docker`, because someone else may
be using them.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from rashomon.common.errors import BadInput
from rashomon.faults.cluster import ClusterError
from rashomon.faults.services import SERVICE_PREFIX
from rashomon.harness.clusters import failed_starts
from rashomon.harness.clusters.detached import status as detached_status
from rashomon.harness.clusters.detached.kinds import (
    DETACHED_KINDS,
    DetachedKind,
    DetachedProcesses,
    describe_foreign_containers,
    describe_origin,
    how_to_start,
    kind_without_record,
)
from rashomon.harness.clusters.failed_starts import FailedStart
from rashomon.harness.clusters.process_ids import is_alive
from rashomon.harness.clusters.records import ClusterRecord, current_directory, records
from rashomon.harness.systems.place import Place, Programs
from rashomon.secrets.redact import redact_for_processes

Say = Callable[[str], object]
"""A callback that prints a notice for the user, such as which cluster a command refers to. Notices are kept separate
from the command's regular output.
"""


def _say_nothing(sentence: str) -> None:
    pass


def up(kind: str, replicas: int, name: str, say: Say = _say_nothing) -> list[str]:
    """Start a detached cluster of the system `name` with its default options. Returns the lines to print.

    Raises `ClusterError` if this directory already has a cluster of that kind, or if the start fails. A failed start
    leaves nothing running.
    """
    from rashomon.harness.sources import source_of  # slow to import
    from rashomon.harness.systems.by_name import make_system

    system = make_system(name)
    if kind not in system.clusters:
        raise ClusterError(f"{name} cannot run on a {kind} cluster: add --cluster {system.clusters[0]}")
    if source_of(name).cluster_kind(kind, {}).runs_on_this_machine:  # each directory can have its own Compose project
        kind = DetachedProcesses.name
    require_none_up(kind)
    DETACHED_KINDS[kind].start(replicas, name)
    return describe(kind, say)


def require_none_up(kind: str) -> None:
    """Raise `ClusterError` if a running cluster prevents this directory from starting a cluster of this kind."""
    other = next(iter(_left_running(kind)), None)
    if other is not None and other.is_from_here:
        raise ClusterError(
            f"a {other.cluster_name} cluster is already up ({describe_origin(other)}): stop it with "
            f"`rashomon down --cluster {other.cluster_name}`"
        )
    DETACHED_KINDS[kind].check_available(other if other and other.kind == kind else None)


@contextmanager
def noting_failure(system: str) -> Iterator[None]:
    """Record a failure of `rashomon up` inside the block, so that a later `rashomon down` does not stop the cluster of
    another directory. Nothing is recorded if the current directory already has a running cluster.
    """
    try:
        yield
    except BaseException:
        if not any(record.is_from_here for record in _left_running(None)):
            failed_starts.keep(system)
        raise


def down(kind: str | None = None, say: Say = _say_nothing) -> list[str]:
    """Stop the cluster and remove its data. Returns lines to print."""
    failed = _describe_failed_start()
    had_failed = failed_starts.forget_notes()
    if had_failed and (others := _left_running(kind)) and not others[0].is_from_here:
        # A script that always calls `down` at its end must not stop someone else's cluster after its own `up` failed.
        return [
            f"nothing was stopped, because `rashomon up` failed in this directory; still up: {_list(others)} (if that is the "
            "only cluster, running `rashomon down` again stops it)"
        ]
    record = _choose(kind)
    if kind is None and record is not None and DETACHED_KINDS[record.kind].is_shared and not record.is_from_here:
        return [
            f"no cluster is up in this directory, but there are containers of {describe_origin(record)}: remove them with "
            "`rashomon down --cluster docker`"
        ]
    detached_kind = _kind_of(kind, record)
    if detached_kind is None or (record is None and not detached_kind.is_shared):
        return _nothing_is_up(kind, failed)
    _announce_cluster(detached_kind, record, say)
    failed_starts.forget(own=True)
    return [detached_kind.stop(record)]


def _nothing_is_up(kind: str | None, failed: Sequence[str]) -> list[str]:
    """Return lines saying that no cluster is up, followed by `failed`, the lines about a failed start. If no `kind` is
    given, the containers of other directories are mentioned too.
    """
    option = f" --cluster {kind}" if kind else ""
    lines = [f"no {f'{kind} ' if kind else ''}cluster is up: {how_to_start(option)}", *failed]
    return lines if kind else [*lines, *describe_foreign_containers()]


def _describe_failed_start() -> list[str]:
    """Return a line about the latest failed start in this directory, or an empty list if there was no failed start."""
    starts = [start for start in failed_starts.failed_starts() if start.folder == current_directory()]
    if not starts:
        return []
    where = ": `rashomon logs` shows its logs" if any(any(start.path.glob("*.log")) for start in starts) else ""
    return [f"the last start in this directory failed ({starts[0].title}){where}"]


# Selecting the cluster


def select_cluster(kind: str | None, say: Say, changes_it: bool = False) -> tuple[DetachedKind, ClusterRecord | None]:
    """Return the cluster that a command refers to. `say` names the cluster if it belongs to another directory.

    Raises `BadInput` if no cluster is up, or if the command `changes_it` and did not ask for another directory's containers.
    """
    record = _choose(kind)
    detached_kind = _kind_of(kind, record)
    if detached_kind is None or (record is None and not detached_kind.replicas(record)):
        raise BadInput("; ".join(_nothing_is_up(kind, _describe_failed_start())))
    if record is not None:
        if changes_it and kind is None and detached_kind.is_shared and not record.is_from_here:
            raise BadInput(
                f"no cluster is up in this directory, but there are containers of {describe_origin(record)}: select "
                "them with --cluster docker"
            )
        _announce_cluster(detached_kind, record, say, only_if_elsewhere=True)
    return detached_kind, record


def _choose(kind: str | None) -> ClusterRecord | None:
    """Return the record of the cluster that a command refers to, or None if no detached cluster is running.

    Raises `ClusterError` if this directory has no cluster and there are several clusters in other directories.
    """
    clusters = _left_running(kind)
    if clusters and not clusters[0].is_from_here and len(clusters) > 1:
        raise _ambiguous_cluster_error(clusters)
    return clusters[0] if clusters else None


def _kind_of(kind: str | None, record: ClusterRecord | None) -> DetachedKind | None:
    """Return the kind of cluster that a command refers to, or None if it names no kind and no cluster is found."""
    name = record.kind if record else kind
    return DETACHED_KINDS[name] if name else kind_without_record()


def _left_running(kind: str | None) -> list[ClusterRecord]:
    """Return the records of the clusters that `rashomon up` left running, optionally only of one kind. Clusters of the
    current directory come first. Within each group, local clusters precede Docker clusters.
    """
    clusters = [
        record
        for record in records()
        if record.owner is None and record.kind in DETACHED_KINDS
        if kind in (None, record.kind) or (kind == record.cluster_name and record.is_from_here)
        if DETACHED_KINDS[record.kind].is_up(record)
    ]
    return sorted(clusters, key=lambda record: (not record.is_from_here, DETACHED_KINDS[record.kind].is_shared))


def _list(clusters: Iterable[ClusterRecord | FailedStart]) -> str:
    return "; ".join(sorted(set(map(describe_origin, clusters))))


def _announce_cluster(
    kind: DetachedKind | None, record: ClusterRecord | None, say: Say, only_if_elsewhere: bool = False
) -> None:
    if record is None:
        if kind is not None and (unrecorded := kind.describe_unrecorded()):
            say(unrecorded)
    elif not record.is_from_here:
        say(f"no cluster is up in this directory; using {describe_origin(record)}")
    elif not only_if_elsewhere:
        say(f"the {record.cluster_name} cluster of {describe_origin(record)}")


def _ambiguous_cluster_error(clusters: Sequence[ClusterRecord | FailedStart]) -> ClusterError:
    is_deleted = any(not Path(cluster.folder).is_dir() for cluster in clusters)
    return ClusterError(
        f"no cluster was started in this directory, and there are several elsewhere: {_list(clusters)}. Run the command in "
        f"the directory of the cluster that you mean{' (recreate the directory if it was deleted)' if is_deleted else ''}"
    )


# Inside a cluster


def run_inside(replica: str, command: Sequence[str], say: Say = _say_nothing, only_of_others: bool = True) -> int:
    """Run a command in the environment of a replica of an external system, attached to this terminal. Returns the
    command's exit code.

    `say` receives a notice that names the cluster. With `only_of_others`, the notice is omitted for a cluster of the
    current directory, so that programs can parse the command's output. Raises `ClusterError` if no cluster of an
    external system is up.
    """
    from rashomon.harness.clusters.networks.namespaces import NETWORK
    from rashomon.harness.clusters.networks.wire_process import inside_command
    from rashomon.harness.clusters.private_views import PrivateViews

    record = _choose(None)
    if record is None or "namespaces" not in record.facts:
        here = f", only {describe_origin(record)}" if record else ""
        raise ClusterError(f"no external system is up{here}: start one with `rashomon up my.yaml`")
    replica = _names_of(record, replica)[0]
    _announce_cluster(DETACHED_KINDS[record.kind], record, say, only_of_others)
    if "compose_project" in record.facts:
        from rashomon.harness.clusters.hosts.docker.detached_project import run_in_container

        return run_in_container(record, replica, command)
    network = record.children[NETWORK].pid
    namespace = record.facts["namespaces"][replica]
    directory = record.data / replica
    temporary: Path | None = Place(replica, replica, 0, 0, directory).temporary
    view = None
    if "data_paths" in record.facts:
        directory = Path(record.facts["project"])
        temporary = None
        view = PrivateViews(record.data, directory, record.facts["data_paths"]).new_view(replica)
    variables = record.facts["environments"][replica]
    programs = Programs(
        {"command": list(command)}, variables, directory, record.facts["users"][replica], temporary=temporary
    )
    inside = inside_command(
        network,
        namespace,
        programs,
        hosts=record.data / "hosts",
        interactive=True,
        view=view,
        shared_view=record.facts.get("shared_view"),
    )
    return subprocess.run(inside, env={**os.environ, **variables}, check=False).returncode


def _names_of(record: ClusterRecord, replica: str) -> list[str]:
    """Return the replicas or containers that a name refers to. A Compose service can have several instances."""
    if services := record.facts.get("service_names"):
        service = replica.removeprefix(SERVICE_PREFIX)
        if names := [replica] if replica in services else [name for name in services if services[name] == service]:
            return names
        known = ", ".join(dict.fromkeys([*services.values(), *services]))
        raise ClusterError(f"there is no service or replica {replica}: use one of {known}")
    if replica not in record.facts["replicas"]:
        raise ClusterError(f"there is no replica {replica}: the replicas are {', '.join(record.facts['replicas'])}")
    if "addresses" in record.facts:
        raise ClusterError(
            f"{replica} was not started by Rashomon, which knows only its address: log in to its machine"
        )
    return [replica]


# Logs


def read_logs(replica: str | None = None, last: bool = False, say: Say = _say_nothing) -> Mapping[str, str]:
    """Return a mapping of log names to their text, for `replica` or, if it is None, for all replicas and helper
    programs. Secrets are replaced with `***`.

    The logs come from a detached cluster, or else from a start that is in progress or has failed. Logs from the
    current directory are preferred. With `last`, detached clusters are ignored. Raises `ClusterError` if there are no
    logs.
    """
    source = _choose_logs(last)
    if isinstance(source, DetachedKind):
        from rashomon.harness.clusters.hosts.docker.layout import read_running_logs  # needs the Docker SDK

        _announce_cluster(source, None, say)
        logs = read_running_logs()
    elif isinstance(source, FailedStart):
        say(f"{describe_origin(source)}: this start failed")
        logs = source.logs()
    else:
        if source.owner is None:
            _announce_cluster(DETACHED_KINDS[source.kind], source, say)
        else:
            say(f"{describe_origin(source)}: it is still starting, or a run is still using it")
        logs = _logs_of_cluster(source)
        if replica is not None and {"replicas", "service_names"} & source.facts.keys() and replica not in logs:
            found = {name: logs[name] for name in _names_of(source, replica) if name in logs}
            if found:
                return found
    if replica is None:
        return logs
    if replica not in logs:
        others = f"; available logs: {', '.join(logs)}" if logs else ", and there are no other logs"
        raise ClusterError(f"there is no log of {replica}{others}")
    return {replica: logs[replica]}


def _choose_logs(last: bool) -> ClusterRecord | FailedStart | DetachedKind:
    """Return the source of the logs. The containers of docker-compose.yml are represented by their kind."""
    up = [] if last else _left_running("local")
    if not last and all(not record.is_from_here for record in up):
        has_own_containers = any(record.is_from_here for record in _left_running("docker"))
        if containers := DETACHED_KINDS["docker"] if has_own_containers else kind_without_record():
            return containers
    starts: list[ClusterRecord | FailedStart] = [
        record for record in records() if record.traits.runs_on_this_machine and record.owner is not None
    ]
    starts += [start for start in failed_starts.failed_starts() if any(start.path.glob("*.log"))]
    sources = [*up, *starts]
    if own := [source for source in sources if source.folder == current_directory()]:
        return own[0]
    others = up or starts
    if len({source.folder for source in others}) > 1:
        raise _ambiguous_cluster_error(others)
    if not others:
        if not last and describe_foreign_containers():
            return DETACHED_KINDS["docker"]
        raise ClusterError(f"no cluster is up, and no start has failed: {how_to_start(' my.yaml')}")
    return others[0]


def _logs_of_cluster(record: ClusterRecord) -> dict[str, str]:
    """Return the current logs of a running cluster, by name, with secrets redacted."""
    logs = failed_starts.read_logs(record.data)
    if "system" in record.facts:
        from rashomon.harness.systems.external_loader import load_external_system  # slow to import

        with suppress(BadInput):
            load_external_system(record.facts["system"])  # learns the secrets of the description
    if "compose_project" in record.facts:
        from rashomon.harness.clusters.hosts.docker.detached_project import logs_of_containers

        logs = {**logs_of_containers(record), **logs}
    processes = [process.pid for process in (record.owner, *record.children.values()) if process and is_alive(process)]
    return {name: redact_for_processes(processes, log) for name, log in logs.items()}


# Status


def describe(kind: str | None = None, say: Say = _say_nothing) -> list[str]:
    """Return the address, role and state of each replica, and the active faults, as lines to print."""
    record = _choose(kind)
    detached_kind = _kind_of(kind, record)
    _announce_cluster(detached_kind, record, say)
    if record is not None and "namespaces" in record.facts:
        return detached_status.describe_external(record)
    if detached_kind is None or not (replicas := detached_kind.replicas(record)):
        return _nothing_is_up(kind, _describe_failed_start())
    return detached_status.describe_builtin(detached_kind, record, replicas)


def find_address(kind: str | None, target: str, say: Say = _say_nothing) -> str:
    """Return the URL at which clients reach `target`: a replica's name, `leader` or `isolated`."""
    detached_kind, record = select_cluster(kind, say)
    if record is not None and "namespaces" in record.facts:
        raise BadInput(
            f"the replicas of {record.title} have no address on this machine's network: use `rashomon exec n1 COMMAND`"
        )
    return detached_status.find_address(detached_kind, record, target)
