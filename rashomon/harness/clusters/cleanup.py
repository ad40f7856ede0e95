"""Cleans up after commands that were killed.

Every `rashomon` command first calls `clean_up`, which looks for cluster records (`records.py`) whose owning process has
died. It kills the leftover processes and removes their data. Containers are removed if the killed command had started
them, and restored to a healthy state otherwise.
"""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.process_ids import is_alive
from rashomon.harness.clusters.records import ClusterRecord, current_directory, record_files, records, waiting_lock
from rashomon.harness.clusters.rescued_logs import lacks_logs
from rashomon.secrets.redact import learn_from_journal

LOCK_WAIT_SECONDS = 60.0
"""How long `clean_up` waits for another command that is cleaning up."""
_GUARD_SECONDS = 10.0


def clean_up() -> list[str]:
    """Clean up after every command whose process has died. Returns a message for each action taken.

    If a cluster cannot be cleaned up now, for example because the Docker engine is not running, its record is kept and
    the message says so.
    """
    with waiting_lock("cleanup", "cleaning up", LOCK_WAIT_SECONDS):
        sentences = _remove_unreadable()
        for record in records():
            if record.owner is None:
                sentences += _clean_up_detached(record)
            elif not is_alive(record.owner):
                sentences.append(_clean_up_run(record, record.owner.pid))
        return sentences


def remove_cluster(record: ClusterRecord) -> None:
    """Remove a stopped cluster's containers, files and record. Raises `ClusterError` if the containers cannot be removed."""
    if project := record.facts.get("compose_project"):
        from rashomon.harness.clusters.hosts.docker.engine import Engine  # which needs the docker SDK

        with Engine() as engine:
            engine.remove_project(project)
    record.remove()


def _clean_up_run(record: ClusterRecord, pid: int) -> str:
    """Clean up after the run or the controller of the killed process `pid`."""
    owner = f"a run that was killed (process {pid})"
    if record.controller is not None:
        owner = f"a controller of `rashomon fault` that exited unexpectedly (process {pid})"
        clean, failure = _clear_faults_by_hand, "may have left faults that cannot be healed now"
    elif record.traits.needs_docker:
        clean, failure = _repair_containers, "left containers that cannot be repaired now"
    else:
        clean, failure = _stop_processes, "left containers"
    try:
        done = clean(record)
        remove_cluster(record)
    except ClusterError as error:
        return f"{owner} {failure}: {error}"
    return f"cleaned up after {owner}: {done}"


def _stop_processes(record: ClusterRecord) -> str:
    wait_until(lambda: not lacks_logs(record.facts), _GUARD_SECONDS)  # the guard process is saving them
    stopped = record.stop_children()  # usually none, because the guard process has already stopped them
    return f"stopped {stopped} processes and removed their data" if stopped else "removed its data"


def _repair_containers(record: ClusterRecord) -> str:
    from rashomon.harness.clusters.container_repair import (  # needs the docker SDK
        clean_up_containers,
        rescue_container_logs,
    )

    rescue_container_logs(record)
    return clean_up_containers(record.facts)


def _clear_faults_by_hand(record: ClusterRecord) -> str:
    from rashomon.harness.clusters.detached.controlled_containers import clear_faults  # needs the docker SDK

    return clear_faults(record.facts)


def _clean_up_detached(record: ClusterRecord) -> list[str]:
    """Remove the data of a detached local cluster if all its processes have exited, for example after a reboot. Returns
    the messages to print.

    The data is kept if the cluster was started in another directory that still exists. The user may still want the
    files, or the processes may run in a container and be invisible to this process.
    """
    belongs_elsewhere = record.folder not in ("", current_directory()) and Path(record.folder).is_dir()
    if not record.traits.runs_on_this_machine or record.is_alive or belongs_elsewhere:
        return []
    try:
        remove_cluster(record)
    except ClusterError as error:
        return [f"the local cluster that was left running has stopped, but its containers remain: {error}"]
    return ["the local cluster that was left running has stopped: removed its data"]


def _remove_unreadable() -> list[str]:
    sentences = []
    for path in record_files():
        try:
            ClusterRecord.load(path)
        except FileNotFoundError:
            continue
        except (OSError, ValueError, KeyError, TypeError) as error:
            path.unlink(missing_ok=True)
            sentences.append(f"removed the unreadable cluster record {path} ({error}): check for leftover processes")
    return sentences


def _continue_guard(record: Path, journal: int) -> None:
    """Finish the work of the guard of a Compose project, whose arguments these are."""
    from rashomon.harness.clusters.container_repair import rescue_container_logs  # needs the docker SDK

    if learn_from_journal(journal):
        with suppress(FileNotFoundError):
            rescue_container_logs(ClusterRecord.load(record))
    clean_up()


if __name__ == "__main__":
    _continue_guard(Path(sys.argv[1]), int(sys.argv[2]))
