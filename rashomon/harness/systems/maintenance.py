"""Selects the maintenance tasks of a run, and performs a single task on a replica."""

from __future__ import annotations

import threading
import uuid
from contextlib import closing

from rashomon.faults.cluster import ClusterError
from rashomon.faults.scripts import ScriptRunner
from rashomon.harness.mappings import only_keys
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.assertion import problem_of_place
from rashomon.harness.systems.client import RequestId
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_client import ExternalClient
from rashomon.harness.systems.http.steps import SavedValues
from rashomon.harness.systems.maintenance_task import MaintenanceTask
from rashomon.harness.systems.system import System
from rashomon.node.registry import unknown_name

_TIMEOUT_SECONDS = 10.0


def maintenance_tasks(system: System, selection: bool | list[str]) -> dict[str, MaintenanceTask]:
    """Return the system's tasks that a value of the campaign key `maintenance` selects."""
    tasks = dict(system.maintenance)
    if isinstance(selection, bool):
        return tasks if selection else {}
    return only_keys(tasks, selection)


def problem_of_maintenance(case: RunSpec, system: System) -> str | None:
    """Return why a case cannot perform the maintenance that it selects, or None."""
    if not case.maintenance:
        return None
    tasks = system.maintenance
    if not tasks:
        return f"{system.title_for_people} has no `maintenance`: list tasks in a system description, or remove this key"
    if case.cluster_kind.is_simulated:
        return "`maintenance` does not run in virtual time: use `cluster: local`, or remove this key"
    for name in case.maintenance if isinstance(case.maintenance, list) else ():
        if name not in tasks:
            return str(unknown_name("maintenance task", name, tasks))
    for name, task in maintenance_tasks(system, case.maintenance).items():
        if task.service and (problem := problem_of_place(task, case.replica_names, system.services(case.replicas))):
            return f'{system.title_for_people}: the maintenance task "{name}" cannot run: {problem}'
    return None


def perform_task(
    task: MaintenanceTask, place: str, system: ExternalSystem, scripts: ScriptRunner, cancel: threading.Event
) -> str:
    """Perform a task on a replica or in a container. Returns the error, or an empty string after a success."""
    try:
        return _execute(task.run, place, scripts, cancel) if task.run else _send(task, place, system)
    except (OSError, ValueError, ClusterError) as error:
        return str(error) or type(error).__name__


def _execute(run: str | list[str], place: str, scripts: ScriptRunner, cancel: threading.Event) -> str:
    script, command = (run, []) if isinstance(run, str) else ('"$@"', run)
    result = scripts.run_on(place, script, _TIMEOUT_SECONDS, is_interruptible=True, command=command, cancel=cancel)
    return "" if result.exit_code == 0 else f"the command {result}"


def _send(task: MaintenanceTask, replica: str, system: ExternalSystem) -> str:
    """Send a task through the harness's own client process, which also reaches a replica that is cut off."""
    assert system.status_socket_path is not None
    client = ExternalClient(system.status_socket_path, options=system.client_options, run=uuid.uuid4().hex)
    with closing(client):
        client.open(replica, _TIMEOUT_SECONDS)
        if task.call:
            client.call_with_replica(task.call, replica)
            return ""
        assert system.http is not None
        saved = SavedValues(system.http, {})
        outcome = client.invoke(saved.operation(task.http_request), RequestId("maintenance", 0))
    response = saved.record(task.http_request, outcome)
    if response.error or (response.status or 0) < 300:
        return response.error
    return f"{response.request} got the status {response.status}"
