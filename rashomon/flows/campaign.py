"""Completes and validates the cases of the workload `flows`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, cast

from rashomon.checking.history.flow_trials import STEP_FAULTS, TRIAL
from rashomon.common.fault_catalog import fault_traits
from rashomon.common.text import join_names
from rashomon.common.yaml_document import validation_error
from rashomon.faults.cluster import CLIENT
from rashomon.faults.fault import RunContext
from rashomon.faults.targets import targets_in
from rashomon.flows.har.reader import recording_of
from rashomon.flows.workload import FlowsOptions
from rashomon.harness.campaign.extension_rules import WorkloadRules
from rashomon.harness.campaign.ignored_settings import OPTIONS_FOR_ONE_MESSAGE
from rashomon.harness.sources import short_name
from rashomon.harness.spec.run import FaultChoice, FaultStream, RunSpec
from rashomon.harness.systems.assertion import problem_of_place
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.harness.systems.http.flows import Flow
from rashomon.harness.systems.system import System
from rashomon.node.registry import unknown_name

_DURATION_SECONDS = 600.0
_TIMEOUT_SECONDS = 10.0
"""A request must outlast its hold, and a database's detection of a deadlock."""
_IN_FLOWS = "in the workload `flows`, which injects each fault at the messages of a request"


class FlowRules(WorkloadRules):
    """The rules for a case whose trials take the place of clients and final reads."""

    own_functions = frozenset({TRIAL})
    problem_of_interactive_use = (
        "flows cannot be driven step by step: use `rashomon.run`, or add `operations` to the description"
    )

    def complete(self, case: RunSpec, is_duration_stated: bool) -> RunSpec:
        timeout = {} if "timeout_seconds" in case.clients.model_fields_set else {"timeout_seconds": _TIMEOUT_SECONDS}
        return case.model_copy(
            update={
                "clients": case.clients.model_copy(update={"idle": True, **timeout}),
                "duration_seconds": case.duration_seconds if is_duration_stated else _DURATION_SECONDS,
                "minimum_operations": 0,
                "patient_final_reads": False,
            }
        )

    def check(self, case: RunSpec, system: System, *key_path: str | int) -> None:
        if case.clients.after_first_fault:
            raise validation_error("`after_first_fault` cannot be combined with flows: remove it", "clients")
        if problem := _problem_of_flows(case, system):
            raise validation_error(problem, *key_path)

    def check_requirements(self, case: RunSpec) -> None:
        system = make_system(case.system.name)
        if system.http and system.http.recording:
            recording_of(cast(ExternalSystem, system))

    def adapt_fault_context(self, context: RunContext) -> RunContext:
        return replace(context, chooses_links=True)

    def ignored_settings(
        self,
        choice: FaultChoice,
        stream: FaultStream,
        run: RunContext,
        in_options: dict[str, str],
        in_schedule: dict[str, str],
    ) -> dict[str, str]:
        times = sorted(stream.model_fields_set & {"every_seconds", "first_seconds"})
        in_times = dict.fromkeys(times, f"{_IN_FLOWS}: remove it")
        return dict(_ignored_options(choice.fault, choice.named.stated_values, run)) | in_schedule | in_times

    def problem_of_client_check(self, system: str) -> str:
        return f"{system} has only flows, whose runs check their own requests: use `rashomon explore {system}`"


def _ignored_options(fault: str, stated: Mapping[str, Any], run: RunContext) -> Iterator[tuple[str, str]]:
    """Yield the options that do not restrict the steps. See `RequestInterrupter.choice_for`."""
    for option, value in stated.items():
        if option == "target" and "from" in stated:
            yield option, "next to `from`: remove one of the two"
        elif targets_in({option: value}):
            if value not in (CLIENT, *run.replicas) and not run.services.resolve(value):
                yield option, f"{_IN_FLOWS}: name a service or a replica, or remove it"
        elif fault_traits(fault).loses_step and option not in OPTIONS_FOR_ONE_MESSAGE:
            yield option, f"{_IN_FLOWS}: select the messages with `from` and `to`, or remove it"


def _problem_of_flows(case: RunSpec, system: System) -> str | None:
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
            return "the workload `flows` injects its faults at each message of a request: remove `trigger` and `at_seconds`"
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
            if not system.traits.runs_scripts:
                return f"the flow {flow_name} has a command, which needs `run` or `compose`: use requests instead"
            if problem := problem_of_place(command, case.replica_names, system.services(case.replicas)):
                return f"a command of the flow {flow_name} cannot run: {problem}"
    return None
