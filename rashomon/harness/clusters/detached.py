"""Clusters that outlive their command, to try things by hand: `rashomon up`, `status`, `exec`, `logs` and `down`.

A cluster belongs to the folder in which `rashomon up` was called. There the other commands mean that one. In a folder without
a cluster they take the only one that is up, and say whose it is; if there are several, they refuse.

Containers of docker-compose.yml belong to the folder of that file, or to that in which `rashomon up` has started them. `down`
removes those of other folders only with `--cluster docker`: somebody else may be using them.
"""

from __future__ import annotations

import importlib.util
import json
import os
import subprocess
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.faults.cluster import ClusterError, ReplicaState
from rashomon.harness.clusters import failed_starts
from rashomon.harness.clusters.cleanup import remove_cluster
from rashomon.harness.clusters.failed_starts import FailedStart
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.clusters.process_ids import is_alive, is_stopped
from rashomon.harness.clusters.records import ClusterRecord, present_folder, records
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.described import DescribedSystem
from rashomon.harness.systems.redact import redact_as
from rashomon.harness.systems.shipped_replicas import ShippedReplicas
from rashomon.harness.systems.system import Place

RUN = "by-hand"
"""The name of the cluster's run, which every request has to contain."""

_SYSTEM = ShippedReplicas("multi-paxos")
"""Asks replicas for their status, whatever protocol they run."""

Say = Callable[[str], object]
"""Takes sentences that people should read, but programs that read the output should not."""


def _say_nothing(sentence: str) -> None:
    pass


class DetachedReplica(NamedTuple):
    """One replica of a running cluster."""

    place: Place
    address: str
    """For clients, through the proxy."""
    state: ReplicaState

    def status(self) -> dict[str, Any] | None:
        """Return the status that the replica reports; None if it doesn't answer."""
        return _SYSTEM.status(self.place) if self.state == "up" else None


def up(kind: str, replicas: int, name: str, say: Say = _say_nothing) -> list[str]:
    """Start a cluster that outlives this process, of the system with this name and its defaults. Returns lines to print.

    Raises `ClusterError` if this folder has a cluster of that kind already, or if it can't be started. Then nothing is left
    running.
    """
    system, other = make_system(name), next(iter(_left_running(kind)), None)
    if other is not None and other.folder == present_folder():
        raise ClusterError(
            f"a {kind} cluster is up already ({_whose(other)}): `rashomon down --cluster {kind}` takes it down"
        )
    if kind == "docker" and _find_containers():
        folders = _folders_of_containers()
        whose = _whose(other) if other else f"containers of {_list_files(folders)}" if folders else ""
        there = other.folder if other else "" if _is_here(folders) else next(iter(folders), "")
        raise ClusterError(
            f"a docker cluster is up already{f' ({whose})' if whose else ''}, and as its ports are fixed, a machine can have "
            f"only one: call `rashomon down --cluster docker`{f' in {there}' if there else ''}, or add --cluster local"
        )
    if kind not in system.clusters:
        raise ClusterError(f"{name} has no {kind} cluster: add --cluster {system.clusters[0]}")
    with make_cluster(kind, replicas, system, detached=True) as cluster:
        cluster.begin_run(RUN, seed=0)
        cluster.leave_running()
    if kind == "docker":
        _forget_containers()
        facts = {
            "folder": present_folder(),
            "title": system.title_for_people,
            "token": _find_containers()[0].place.token,
        }
        ClusterRecord(f"docker-{os.getpid()}", kind, None, facts=facts).save()
    return describe(kind, say)


@contextmanager
def noting_failure(system: str) -> Iterator[None]:
    """If `rashomon up` fails in the block, note it for `down`, unless this folder has a cluster that `down` can stop."""
    try:
        yield
    except BaseException:
        if not any(record.folder == present_folder() for record in _left_running(None)):
            failed_starts.keep(system)
        raise


def down(kind: str | None = None, say: Say = _say_nothing) -> list[str]:
    """Stop the cluster and remove its data. Returns lines to print."""
    failed = _describe_failed_start()
    had_failed = failed_starts.forget_notes()
    if had_failed and (others := _left_running(kind)) and others[0].folder != present_folder():
        # A script that calls `down` at its end, whatever happened, must not stop the cluster of somebody else.
        return [
            f"nothing was stopped, since `rashomon up` had failed in this folder; still up: {_list(others)} (`rashomon down` "
            "takes the only one if you call it again)"
        ]
    record = _choose(kind)
    if kind is None and record is not None and record.kind == "docker" and record.folder != present_folder():
        return [
            f"no cluster of this folder is up, only containers of {_whose(record)}: `rashomon down --cluster docker` removes "
            "them"
        ]
    meant = _kind_of(kind, record)
    if meant is None or (meant == "local" and record is None):
        return _nothing_is_up(kind, failed)
    _say_whose(meant, record, say)
    failed_starts.forget(own=True)
    if record is None or meant == "docker":
        from rashomon.harness.clusters.hosts.containers import remove_containers

        done = remove_containers()
        _forget_containers()
        return [done]
    stopped = record.stop_children()
    remove_cluster(record)
    if "addresses" in record.facts:
        return ["Rashomon's own processes are stopped; the replicas run on, since it had not started them"]
    return [f"stopped {stopped} processes of the local cluster and removed their data"]


def _nothing_is_up(kind: str | None, failed: Sequence[str]) -> list[str]:
    """Say so, and what there is instead: a start that failed in this folder, and containers of others."""
    option = f" --cluster {kind}" if kind else ""
    lines = [f"no {f'{kind} ' if kind else ''}cluster is up: `rashomon up{option}` starts one", *failed]
    if kind is None and (folders := _folders_of_containers()):
        lines.append(f"not of this folder: the containers of {_list_files(folders)} (--cluster docker means them)")
    return lines


def _describe_failed_start() -> list[str]:
    """Return a sentence about the last start that failed in this folder, if there is one."""
    found = [start for start in failed_starts.failed_starts() if start.folder == present_folder()]
    if not found:
        return []
    where = ": `rashomon logs` shows it" if any(any(start.path.glob("*.log")) for start in found) else ""
    return [f"the last start in this folder has failed ({found[0].title}){where}"]


# Which cluster is meant


def _choose(kind: str | None) -> ClusterRecord | None:
    """Return the record of the cluster that a command means; None if `rashomon up` has left none running.

    Raises `ClusterError` if there are several of other folders.
    """
    found = _left_running(kind)
    if found and found[0].folder != present_folder() and len(found) > 1:
        raise _several(found)
    return found[0] if found else None


def _kind_of(kind: str | None, record: ClusterRecord | None) -> str | None:
    """Return the kind of cluster that a command means; None if it names none, and nothing of this folder is up."""
    if kind is None and record is None:
        return "docker" if _is_here(_folders_of_containers()) else None
    return kind or (record.kind if record else None)


def _left_running(kind: str | None) -> list[ClusterRecord]:
    """Return the clusters that `rashomon up` left running: first those of the present folder, and of these a local one."""
    found = [record for record in records() if record.owner is None and kind in (None, record.kind)]
    found = [record for record in found if (record.is_alive if record.kind == "local" else _has_containers(record))]
    return sorted(found, key=lambda record: (record.folder != present_folder(), record.kind != "local"))


def _whose(record: ClusterRecord | FailedStart) -> str:
    return f"{record.title}, started in {record.folder or 'an unknown folder'}"


def _list(found: Iterable[ClusterRecord | FailedStart]) -> str:
    return "; ".join(sorted(set(map(_whose, found))))


def _say_whose(kind: str | None, record: ClusterRecord | None, say: Say, only_of_others: bool = False) -> None:
    if record is None:
        if kind == "docker" and _find_containers():
            say(f"the containers of {_list_files(_folders_of_containers())}, which `rashomon up` has not started")
    elif record.folder != present_folder():
        say(f"no cluster of this folder is up, so this is that of {_whose(record)}")
    elif not only_of_others:
        say(f"the {kind} cluster of {_whose(record)}")


def _several(found: Sequence[ClusterRecord | FailedStart]) -> ClusterError:
    is_gone = any(not Path(one.folder).is_dir() for one in found)
    return ClusterError(
        f"nothing was started in this folder, and in several others: {_list(found)}: call the command in the folder that you "
        f"mean{' (make it again if it is gone)' if is_gone else ''}"
    )


# Containers of docker-compose.yml


def _find_containers() -> list[DetachedReplica]:
    from rashomon.harness.clusters.hosts.containers import running_replicas

    return [
        DetachedReplica(place, f"http://127.0.0.1:{port}", container.state)
        for place, container, port in running_replicas()
    ]


def _folders_of_containers() -> list[str]:
    """Return the folders of the docker-compose.yml files that have containers; none without a Docker engine."""
    if importlib.util.find_spec("docker") is None:
        return []
    from rashomon.harness.clusters.hosts.docker.engine import Engine

    try:
        with Engine() as engine:
            return engine.folders()
    except ClusterError:  # nobody has asked for Docker
        return []


def _is_here(folders: Iterable[str]) -> bool:
    """Return whether this is one of the folders, or lies in one, where `docker compose` finds its file as well."""
    here = Path(os.path.realpath(present_folder()))
    return any(here.is_relative_to(os.path.realpath(folder)) for folder in folders if folder)


def _list_files(folders: Iterable[str]) -> str:
    return " and ".join(str(Path(folder) / "docker-compose.yml") for folder in folders) or "docker-compose.yml"


def _has_containers(record: ClusterRecord) -> bool:
    """Return whether the containers are still those that `rashomon up` has started, and not removed or made anew since."""
    try:
        return record.facts.get("token") in {replica.place.token for replica in _find_containers()}
    except ClusterError:  # the engine isn't running, so they aren't either
        return False


def _forget_containers() -> None:
    for record in records():
        if record.kind == "docker" and record.owner is None:
            record.remove()


# Inside a cluster


def run_inside(replica: str, command: Sequence[str], say: Say = _say_nothing, only_of_others: bool = True) -> int:
    """Run a command where a replica of a described system is, with this process's terminal. Returns its exit code.

    With `only_of_others`, nothing is said if the cluster is that of this folder: programs may read all that the command says.
    Raises `ClusterError` if no such cluster is up.
    """
    from rashomon.harness.clusters.networks.namespaces import NETWORK
    from rashomon.harness.clusters.networks.wire_process import inside_command

    record = _choose(None)
    if record is None or "namespaces" not in record.facts:
        here = f", only {_whose(record)}" if record else ""
        raise ClusterError(f"no system that is described in a file is up{here}: `rashomon up my.yaml` starts one")
    _check_replica(record, replica)
    _say_whose(record.kind, record, say, only_of_others)
    if "compose_project" in record.facts:
        from rashomon.harness.clusters.hosts.compose_services import run_in_container

        return run_in_container(record, replica, command)
    run = {"command": list(command)}
    network, namespace = record.children[NETWORK].pid, record.facts["namespaces"][replica]
    hosts, folder, user = record.data / "hosts", record.data / replica, record.facts["user"]
    temporary = Place(replica, replica, 0, 0, folder).temporary
    inside = inside_command(
        network, namespace, run, hosts=hosts, folder=folder, user=user, temporary=temporary, interactive=True
    )
    environment = {**os.environ, **record.facts["environments"][replica]}
    return subprocess.run(inside, env=environment, check=False).returncode


def _check_replica(record: ClusterRecord, replica: str) -> None:
    if replica not in record.facts["replicas"]:
        raise ClusterError(f"there is no replica {replica}: the replicas are {', '.join(record.facts['replicas'])}")
    if "addresses" in record.facts:
        raise ClusterError(f"{replica} was not started by Rashomon, which knows only its address: log in where it runs")


# Logs


def read_logs(replica: str | None = None, last: bool = False, say: Say = _say_nothing) -> Mapping[str, str]:
    """Return what a replica has written, or without `replica` all that is worth reading, by name. Passwords are `***`.

    These are the logs of the cluster that is up; else those of a start that goes on or has failed, as always with `last`.
    Raises `ClusterError` if there are none.
    """
    source = _choose_logs(last)
    if isinstance(source, FailedStart):
        say(f"{_whose(source)}: this start did not succeed")
        found = source.logs()
    else:
        if source.owner is None:
            _say_whose(source.kind, source, say)
        else:
            say(f"{_whose(source)}: this start or run is still going on")
        found = _logs_of_cluster(source)
        if replica is not None and "replicas" in source.facts and replica not in found:
            _check_replica(source, replica)
    if replica is None:
        return found
    if replica not in found:
        others = f"; there are those of {', '.join(found)}" if found else ", nor of any other member"
        raise ClusterError(f"there is no log of {replica}{others}")
    return {replica: found[replica]}


def _choose_logs(last: bool) -> ClusterRecord | FailedStart:
    up = [] if last else _left_running("local")
    starts: list[ClusterRecord | FailedStart] = [
        record for record in records() if record.kind == "local" and record.owner is not None
    ]
    starts += [start for start in failed_starts.failed_starts() if any(start.path.glob("*.log"))]
    found = [*up, *starts]
    if own := [one for one in found if one.folder == present_folder()]:
        return own[0]
    others = up or starts
    if len({one.folder for one in others}) > 1:
        raise _several(others)
    if not others:
        raise ClusterError("no cluster is up, and no start has failed: `rashomon up my.yaml` starts one")
    return others[0]


def _logs_of_cluster(record: ClusterRecord) -> dict[str, str]:
    """Return the logs as they are now."""
    found = failed_starts.read_logs(record.data)
    if "compose_project" in record.facts:
        from rashomon.harness.clusters.hosts.compose_services import logs_of_containers

        found = {**logs_of_containers(record), **found}
    processes = [process.pid for process in (record.owner, *record.children.values()) if process and is_alive(process)]
    return {name: redact_as(processes, log) for name, log in found.items()}


# Status


def _describe_system(record: ClusterRecord) -> list[str]:
    """Return the state and role of each replica of a described system, and what to do next."""
    system = make_system(record.facts["system"])
    assert isinstance(system, DescribedSystem)
    system.status_socket_path = record.data / "harness.sock"

    def answer(replica: str) -> str:
        status = system.status(Place(replica, replica, 0, 0))
        return "does not answer" if status is None else status["role"] or "answers"

    if addresses := record.facts.get("addresses"):
        return [f"{replica:<4}{address}  {answer(replica)}" for replica, address in addresses.items()]
    lines = []
    for replica in record.facts["replicas"]:
        state = _state(record, replica)
        lines.append(f"{replica:<4}{state:<7}{answer(replica) if state == 'up' else ''}".rstrip())
    return [
        *lines,
        "",
        "rashomon exec n1 COMMAND   runs a command beside a replica",
        "rashomon logs n1           prints its output",
    ]


def _state(record: ClusterRecord, replica: str) -> ReplicaState:
    if "compose_project" in record.facts:
        from rashomon.harness.clusters.hosts.compose_services import state_of_container

        return state_of_container(record, replica)
    process = record.children[replica]
    return "down" if not is_alive(process) else "paused" if is_stopped(process.pid) else "up"


def describe(kind: str | None = None, say: Say = _say_nothing) -> list[str]:
    """Return the address, role and state of each replica, as lines to print."""
    record = _choose(kind)
    meant = _kind_of(kind, record)
    _say_whose(meant, record, say)
    if record is not None and "namespaces" in record.facts:
        return _describe_system(record)
    found = _find_containers() if meant == "docker" else _find_local(record) if record else []
    if not found:
        return _nothing_is_up(kind, _describe_failed_start())
    return [*(_line(replica) for replica in found), "", *_example(found)]


def _find_local(record: ClusterRecord) -> list[DetachedReplica]:
    ports, token = record.facts["ports"], record.facts["token"]
    found = []
    for replica in record.facts["replicas"]:
        state = _state(record, replica)
        place = Place(replica, "127.0.0.1", ports[replica], ports[f"{replica} control"], token=token)
        found.append(DetachedReplica(place, f"http://127.0.0.1:{ports[f'client->{replica}']}", state))
    return found


def _line(replica: DetachedReplica) -> str:
    start = f"{replica.place.replica:<4}{replica.address}  {replica.state:<7}"
    status = replica.status()
    if status is None:
        return start + ("does not answer" if replica.state == "up" else "")
    if not status.get("protocol"):
        return start + "answers, without a protocol so far"
    is_member = replica.place.replica in status.get("members", [replica.place.replica])
    words = [f"{status['protocol']}, {status['role'] if is_member else 'no member'}"]
    if status.get("term") is not None:
        words.append(f"term {status['term']}")
    words += [f"log {status['log_index']}, applied {status['commit_index']}", f"state {status['digest']}"]
    return start + ", ".join(words)


def _example(found: Iterable[DetachedReplica]) -> list[str]:
    """Return lines with a `curl` command that works. Its body contains the name of the run, as a replica reports it."""
    for replica in found:
        status = replica.status()
        if status and status.get("run"):
            operation = {"f": "write", "key": "x", "value": 1}
            body = {"run": status["run"], "client": "me", "sequence": 1, "operation": operation, "timeout_seconds": 2}
            return [
                "Clients talk to these addresses through their proxies. Count `sequence` up from one request to the next:",
                f"  curl {replica.address}/op -H 'Content-Type: application/json' -d '{json.dumps(body)}'",
            ]
    return []
