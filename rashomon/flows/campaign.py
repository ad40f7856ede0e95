"""Completes and validates the cases of the workload `flows`."""

from __future__ import annotations

from collections.abc import Mapping

from rashomon.flows.workload import FlowsOptions
from rashomon.harness.history.flow_trials import STEP_FAULTS
from rashomon.harness.sources import short_name
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.assertion import problem_of_place
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.harness.systems.http.flows import Flow
from rashomon.harness.systems.system import System
from rashomon.harness.text import join_names
from rashomon.node.registry import unknown_name

_DURATION_SECONDS = 600.0
_TIMEOUT_SECONDS = 10.0
"""A request must outlast its hold, and a database's detection of a deadlock."""


def complete_flows(case: RunSpec, is_duration_stated: bool) -> RunSpec:
    """Fill in the defaults of a case whose trials take the place of clients and final reads."""
    timeout = {} if "timeout_seconds" in case.clients.model_fields_set else {"timeout_seconds": _TIMEOUT_SECONDS}
    return case.model_copy(
        update={
            "clients": case.clients.model_copy(update={"idle": True, **timeout}),
            "duration_seconds": case.duration_seconds if is_duration_stated else _DURATION_SECONDS,
            "minimum_operations": 0,
            "patient_final_reads": False,
            "verifies_recovery": False,
        }
    )


def problem_of_flows(case: RunSpec, system: System) -> str | None:
    """Return why a case cannot run the system's flows, or None if it can."""
    flows = system.http.flows if system.http else {}
    options = FlowsOptions.model_validate(case.workload.options)
    if not (system.http and system.http.flow_names):
        name = short_name(case.system.name)
        return f"{name} has no flows: this workload needs a system description with `flows` or `recording` under `http`"
    return (
        _problem_of_keys(case)
        or _problem_of_options(options, system.http)
        or _problem_of_recording(system, system.http)
        or _problem_of_commands(case, system, flows)
        or _problem_of_databases(case, system, flows)
    )


def _problem_of_keys(case: RunSpec) -> str | None:
    if case.cluster_kind.is_simulated:
        return "flows need real time: use `cluster: local`"
    for key, value in (("scenario", case.scenario), ("require", case.require)):
        if value:
            return f"the workload `flows` chooses its own schedules: move `{key}` to a case with another workload"
    for stream in case.nemesis.streams:
        if other := next((choice.fault for choice in stream.choices if choice.fault not in STEP_FAULTS), None):
            return f"the workload `flows` injects only {join_names(STEP_FAULTS)}: move {other} to a case with another workload"
        if stream.trigger or stream.at_seconds:
            return (
                "the workload `flows` injects its faults at each step of a request: remove `trigger` and `at_seconds`"
            )
    if case.checks.checkers and "flows" not in case.checks.checkers:
        return "only the checker `flows` can check this workload: add it to `checks.checkers`"
    return None


def _problem_of_recording(system: System, http: HttpDescription) -> str | None:
    if http.recording is None:
        return None
    advice = "write `flows` instead, which work with any store"
    if not isinstance(system, ComposeSystem):
        return f"`recording` needs `compose`, because only the data of a Compose project can be restored: {advice}"
    if not system.stores():  # only a running service reveals what a custom image contains
        return (
            f"`recording` needs PostgreSQL, MySQL or MariaDB, and no image in {system.compose_path.name} looks like one. "
            f"Data in SQLite or other files cannot be observed: {advice}"
        )
    return None


def _problem_of_options(options: FlowsOptions, http: HttpDescription) -> str | None:
    flows = http.flows
    if options.flow and options.flow not in http.flow_names:
        return str(unknown_name("flow", options.flow, http.flow_names))
    if (options.pair and not options.flow) or (options.hold and not options.pair):
        return "the option `pair` needs `flow`, and `hold` needs `pair`: add the missing option"
    if options.checkpoint and (options.flow in flows or not options.pair):
        return "the option `checkpoint` needs a recording as `flow`, and `pair`: add them, or remove `checkpoint`"
    for action in options.pair if options.flow in flows else ():
        if action not in flows[options.flow].actions:
            return str(unknown_name(f"action of {options.flow}:", action, flows[options.flow].actions))
    return None


def _problem_of_databases(case: RunSpec, system: System, flows: Mapping[str, Flow]) -> str | None:
    advice = "list the requests or commands that show the state in `observe`"
    for name, flow in flows.items():
        if flow.observe and not flow.databases:
            continue
        if not isinstance(system, ComposeSystem):
            subject = "has a `database`" if flow.observe else "has no `observe`"
            return f"the flow {name} {subject}, but only the databases of a Compose project can be observed: {advice}"
        if not flow.observe and not any(system.stores().values()):
            return (
                f"the flow {name} has no `observe`, and no image in {system.compose_path.name} looks like PostgreSQL, MySQL "
                f"or MariaDB: name the service, as in `observe: {{database: db}}`, or {advice}"
            )
        services = system.services(case.replicas)
        for service in (step.database for step in flow.databases.values() if step.database not in services.instances):
            problem = services.unavailable.get(service) or unknown_name("service", service, services.instances)
            return f"the flow {name} cannot observe its database: {problem}"
    return None


def _problem_of_commands(case: RunSpec, system: System, flows: Mapping[str, Flow]) -> str | None:
    for flow_name, flow in flows.items():
        for command in flow.commands:
            if not system.runs_scripts:
                return f"the flow {flow_name} has a command, which needs `run` or `compose`: use requests instead"
            if problem := problem_of_place(command, case.replica_names, system.services(case.replicas)):
                return f"a command of the flow {flow_name} cannot run: {problem}"
    return None
