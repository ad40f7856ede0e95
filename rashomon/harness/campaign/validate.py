"""Validates the cases of a campaign before anything starts. Names must exist, options must be valid, and each system
must support its workload and faults.

Each `check_` function raises pydantic's `ValidationError` with a one-sentence message and the location of the error in
the campaign.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence, Set
from dataclasses import replace
from itertools import combinations
from typing import Any

from pydantic import BaseModel, ValidationError

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import Checker
from rashomon.checking.checkers.options import CheckerOptions
from rashomon.checking.history.functions import OPTIONAL
from rashomon.checking.history.operations import TRANSACTION
from rashomon.checking.history.scenes import SCENE_SECONDS, SCENES
from rashomon.checking.history.values import show
from rashomon.common.fault_catalog import FAULTS, fault_traits, trigger_problem, with_implied_options
from rashomon.common.text import join_names
from rashomon.common.yaml_document import explain, validation_error
from rashomon.faults.cluster import CLIENT
from rashomon.faults.fault import Fault, RunContext
from rashomon.faults.targets import TARGETS, did_you_mean
from rashomon.harness.campaign.check_traits import explored_targets_problem, traits_problem
from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.campaign.defaults import called_functions, can_serve, functions_of, workload_options
from rashomon.harness.campaign.extension_rules import workload_rules
from rashomon.harness.clusters.capabilities import run_context, uses_network_namespaces
from rashomon.harness.scenes.levels import required_levels
from rashomon.harness.sources import short_name, source_of
from rashomon.harness.spec.point import PointCondition, RequiredEvent
from rashomon.harness.spec.run import (
    ChecksSpec,
    FaultChoice,
    Named,
    RunSpec,
    ScenarioFault,
    ScenarioOperation,
    ScenarioSpec,
    Trigger,
)
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.client_interface import NON_OPERATION_METHODS
from rashomon.harness.systems.maintenance import problem_of_maintenance
from rashomon.harness.systems.system import System
from rashomon.harness.workloads import MAELSTROM_WORKLOADS, WORKLOADS, default_candidates, has_lock_holders
from rashomon.harness.workloads.workload import Workload
from rashomon.node.bugs import with_bugs
from rashomon.node.machine import Machine
from rashomon.node.machines import MACHINES
from rashomon.node.protocol import SERVER, SPARE
from rashomon.node.protocol_checks import class_problem
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import UnknownName, unknown_name

_HINT_BY_MISSING_FAULT = {
    "downgrade": "use `upgrade`, with the older version in `to`",
    "rolling-restart": "use `restart: {rolling: true}`",
    "rolling-upgrade": "use `upgrade`, which is rolling by default",
}
_STEPS = ("r", "w", "append")


def check_case(case: RunSpec) -> None:
    """Validate a case that was loaded from a stored run. Reject names and options that a campaign could not contain."""
    system = check_system(case.system.name, case.system.options, case.system.bugs)
    check_workload(case.workload.name, case.workload.options)
    if case.machine:
        find_class(MACHINES, Machine, case.machine)
    for checker in case.checks.checkers:
        find_class(CHECKERS, Checker, checker)
    check_checker_options(case.checks)
    _check_replicas(case, system)
    _check_clients(case)
    _check_machine(case, system)
    for stream in case.nemesis.streams:
        _check_trigger(case, system, stream.trigger)
    for choice in case.planned_faults:
        check_fault_options(choice.fault, choice.options)
        _check_fault(case, system, choice)
    for operation in case.scenario.operations if case.scenario is not None else ():
        _check_operation(case, system, operation)


def check_fit(case: RunSpec, system: System, system_number: int, nemesis_number: int) -> None:
    """Reject a case if its system does not support its workload, its faults or its `explore` settings.

    `system_number` and `nemesis_number` are indexes into the campaign's `systems` and `faults`, used to locate the
    error.
    """
    _check_replicas(case, system, "systems", system_number)
    _check_clients(case, "clients", "mode")
    _check_parts(case, system)
    _check_places(case)
    # Nothing says which shard has a key, so the outage of one shard would excuse the losses of all.
    if len({frozenset(entry.named_holders) for entry in case.accept if entry.in_memory}) > 1:
        _reject("`in_memory` is given for different replicas: keep one entry that lists all with data", "accept")
    if SPARE in case.parts and not system.changes_members:
        sentence = (
            f"{short_name(case.system.name)} has no membership changes, so a spare replica would never join: remove"
        )
        raise validation_error(f"{sentence} {SPARE!r}", "replicas")
    _check_machine(case, system, "systems", system_number)
    for stream in case.nemesis.streams:
        _check_trigger(case, system, stream.trigger, "faults", nemesis_number)
        for choice in stream.choices:
            _check_fault(case, system, choice, "faults", nemesis_number)
    for option, values in (case.explore.options if case.explore is not None else {}).items():
        for value in values:
            changed = {**case.system.options, option: value}
            check_options(system.Options, "system", case.system.name, changed, "explore", "options")
    for name, events in ((case.explore and case.explore.triggers) or {}).items():
        _find_fault(name, "explore", "triggers")  # imports a user's fault, which `ExploreSpec` could not check
        _reject(trigger_problem(name, events), "explore", "triggers")


def _reject(problem: str | None, *key_path: str | int) -> None:
    """Raise a validation error if there is a problem."""
    if problem:
        raise validation_error(problem, *key_path)


def _check_replicas(case: RunSpec, system: System, *key_path: str | int) -> None:
    """Reject a number of replicas, or names for them, that the system does not support, and a program that cannot start."""
    if case.replicas > system.traits.max_replicas:
        raise validation_error(
            f"{case.replicas} replicas are too many: the limit is {system.traits.max_replicas}", "replicas"
        )
    if case.names and not system.traits.accepts_replica_names:
        sentence = f"the replicas of {short_name(case.system.name)} are always named n1, n2 and so on: remove `names`"
        raise validation_error(sentence, "names")
    for name in case.names:
        if case.names.count(name) > 1:
            raise validation_error(f"two replicas are named {name!r}: give each replica its own name", "names")
        if name in (CLIENT, SERVER, *TARGETS):
            raise validation_error(
                f"{name!r} can't name a replica, because it is reserved: use names such as n1", "names"
            )
    _reject(system.problem_of_case(case), *key_path)
    _reject(problem_of_maintenance(case, system), "maintenance")
    _check_opening(case, system)


def _check_opening(case: RunSpec, system: System) -> None:
    """Reject the settings that delay the workload, where they cannot work."""
    if case.ballast_mib and (system.traits.is_attached or case.cluster_kind.is_simulated):
        sentence = (
            "`ballast_mib` needs real replicas that Rashomon starts: remove it for a simulated or running cluster"
        )
        raise validation_error(sentence, "workloads")
    if case.workload.options.get(SCENE_SECONDS) and not (required_levels(case) and SCENES in checker_names(case)):
        sentence = "`scene_seconds` needs the checker `scenes`, and an `sql` section with a level of snapshot isolation or more"
        raise validation_error(f"{sentence}: remove it", "workloads")
    triggers = [stream.trigger for stream in case.nemesis.streams]
    conflicts = {
        "`require`": case.require,
        "`scenario`": case.scenario,
        "`clients.idle`": case.clients.idle,
        "the messages of a request": case.has_request_steps,
        "triggered faults alone": case.clients.after_first_fault and triggers and all(triggers),
        "`after_first_fault`": case.ballast_mib and case.clients.after_first_fault,
    }
    conflict = next((name for name, is_used in conflicts.items() if is_used), None)
    if conflict and (case.ballast_mib or case.clients.after_first_fault):
        key, setting = ("workloads", "ballast_mib") if case.ballast_mib else ("clients", "after_first_fault")
        raise validation_error(f"`{setting}` cannot be combined with {conflict}: use separate cases", key)


def _check_parts(case: RunSpec, system: System) -> None:
    if system.traits.known_parts is None:
        return
    usable = [part for part in system.traits.known_parts if part != SPARE or system.changes_members]
    for part in case.parts:
        if part not in (*usable, SPARE):
            sentence = f"{short_name(case.system.name)} has no part {part!r}, only {' and '.join(usable)}"
            raise validation_error(sentence, "replicas")


def _check_places(case: RunSpec) -> None:
    """Reject `simulation.places` settings that leave the delay of a link undefined or ambiguous.

    `places` may name more replicas than the case has, because `--replicas` can reduce the size of the cluster.
    """
    places = case.simulation.places
    between = case.simulation.between_places_ms
    if not places and "between_places_ms" in case.simulation.model_fields_set:
        raise validation_error(
            "`between_places_ms` needs `places`: define them, such as {paris: [n1], boston: [n2]}", "simulation"
        )
    placed = [replica for replicas in places.values() for replica in replicas]
    for replica in case.replica_names if places else ():
        if (count := placed.count(replica)) != 1:
            sentence = f"{replica} is named {count} times in `places`: put each replica into one place"
            raise validation_error(sentence, "simulation", "places")
    if not isinstance(between, dict):
        return
    pairs = {f"{here}-{there}": f"{there}-{here}" for here, there in combinations(places, 2)}
    for name in between:
        if name not in (*pairs, *pairs.values()):
            raise validation_error(unknown_name("pair of places", name, pairs), "simulation", "between_places_ms", name)
    for name, reverse in pairs.items():
        if (name in between) == (reverse in between):
            sentence = f"give the delay of {name} exactly once: it applies to both directions"
            raise validation_error(sentence, "simulation", "between_places_ms")


def check_scenario(case: RunSpec, system: System) -> None:
    """Reject a scenario if any of its faults or operations is invalid for the case."""
    assert case.scenario is not None
    for number, fault in enumerate(case.scenario.faults):
        key_path = "scenario", "faults", number
        model = _find_fault(fault.fault, *key_path, "fault").Options
        options = with_implied_options(fault.fault, fault.options)
        check_options(model, "fault", fault.fault, options, *key_path, "options")
        if not fault.at_seconds < fault.until_seconds <= case.duration_seconds:
            sentence = (
                f"fault {fault.fault!r} from {fault.at_seconds:g} to {fault.until_seconds:g} s: it must end after it starts, "
                f"and no later than the end of the run at {case.duration_seconds:g} s"
            )
            raise validation_error(sentence, *key_path)
        _check_fault(case, system, fault.model_copy(update={"options": options}), *key_path)
    for number, operation in enumerate(case.scenario.operations):
        _check_operation(case, system, operation, "scenario", "operations", number)


def check_system(name: str, options: Mapping[str, Any], bugs: Any) -> System:
    """Reject unknown options and bugs of a system. Return an instance with default options, for querying its capabilities."""
    try:
        system = make_system(name)
    except UnknownName as error:
        raise validation_error(error) from error
    if source_of(name).is_python_class:
        _reject(class_problem(PROTOCOLS[name]) or traits_problem(PROTOCOLS[name]))
    check_options(system.Options, "system", name, options, more=["bugs"])
    if not isinstance(bugs, list) or not all(isinstance(bug, str) for bug in bugs):
        raise validation_error("`bugs` is a list of names such as [sync-skipped]: see `rashomon list bugs`", "bugs")
    if bugs and not system.traits.accepts_seeded_bugs:
        raise validation_error(f"{name} has no seeded bugs: only built-in protocols have them", "bugs")
    try:
        if bugs:
            with_bugs(name, bugs)
    except UnknownName as error:
        raise validation_error(error, "bugs") from error
    return system


def check_workload(name: str, options: Mapping[str, Any]) -> None:
    check_options(find_class(WORKLOADS, Workload, name).Options, "workload", name, options)


def check_fault_options(name: str, options: Mapping[str, Any]) -> None:
    check_options(_find_fault(name).Options, "fault", name, with_implied_options(name, options))


def _find_fault(name: str, *key_path: str | int) -> Any:
    """Return the class of a fault. For names such as `downgrade`, raise an error that suggests an alternative."""
    if name in _HINT_BY_MISSING_FAULT:
        raise validation_error(f"there is no fault {name!r}: {_HINT_BY_MISSING_FAULT[name]}", *key_path)
    return find_class(FAULTS, Fault, name, *key_path)


def check_checker_options(checks: ChecksSpec, *key_path: str | int) -> None:
    for name, options in checks.options.items():
        checker_class = find_class(CHECKERS, Checker, name, *key_path)
        check_options(checker_class.Options or CheckerOptions, "checker", name, options, *key_path, name)


def find_class(registry: Mapping[str, Any], base: type, name: str, *key_path: str | int) -> Any:
    """Look up a class by name. Raise a validation error if it does not exist, does not implement `base`, or has invalid
    traits.
    """
    try:
        part_class = registry[name]
    except UnknownName as error:
        raise validation_error(error, *key_path) from error
    if not (isinstance(part_class, type) and issubclass(part_class, base)):
        raise validation_error(
            f"{name!r} can't be used here: derive the class from rashomon.{base.__name__}", *key_path
        )
    if missing := getattr(part_class, "__abstractmethods__", None):
        raise validation_error(f"{name!r} can't be used: it does not implement {', '.join(sorted(missing))}", *key_path)
    _reject(traits_problem(part_class), *key_path)
    return part_class


def check_options(
    model: type[BaseModel],
    kind: str,
    name: str,
    options: Mapping[str, Any],
    *key_path: str | int,
    more: Sequence[str] = (),
) -> None:
    """Raise a validation error if `model` rejects the options.

    `more` lists other keys that the file allows next to the options, so that the error can suggest them for a
    misspelled key.
    """
    try:
        model.model_validate(options)
    except ValidationError as error:
        first = error.errors()[0]
        option = str(first["loc"][0]) if first["loc"] else name
        sentence, _ = explain(error, model)
        if first["type"] == "extra_forbidden" and not model.model_fields:
            sentence = f"{kind} {name!r} takes no options: remove {option!r}"
        elif first["type"] == "extra_forbidden":
            sentence = str(unknown_name(f"option of {kind} {name!r}:", option, [*model.model_fields, *more]))
        else:
            sentence = f"{kind} {name!r}, {sentence}"
        raise validation_error(sentence, *key_path, *first["loc"]) from error


def check_client(system: System, workload: Named, is_stated: bool, *key_path: str | int) -> None:
    """Reject an external system if the source of its client shows that it cannot perform the workload's operations."""
    _reject(system.problem_of_workload(workload.name), *key_path)
    if (client := system.client_interface) is None:
        return
    own_functions = workload_rules(workload.name).own_functions
    if client.methods is not None and not can_serve(system, workload.name, client.methods | own_functions):
        names = [workload.name] if is_stated else _nearest_workloads(client.methods)
        needs = [f"{name} needs {join_names(_required_functions(name))}" for name in names]
        operations = sorted(name for name in client.methods - NON_OPERATION_METHODS if not name.startswith("_"))
        sentence = (
            f"{client.client_name} has {join_names(operations) or 'no operation'}; the workload {', '.join(needs)}"
        )
        raise validation_error(sentence, *key_path)
    try:
        options = workload_options(system, workload)
    except ValidationError as error:
        sentence = error.errors()[0]["msg"].removeprefix("Value error, ")
        raise validation_error(
            f"{client.client_name} lacks some methods, so their operations are disabled: {sentence}", *key_path
        ) from error
    for function, count in sorted(called_functions(workload.name, options)):
        _reject(client.problem_of_call(function, count), *key_path)
    _reject(client.problem_of_environment, *key_path)


def _required_functions(workload: str) -> list[str]:
    """Return the functions that a client must implement for a workload."""
    return [function for function in functions_of(workload) if function not in OPTIONAL]


def _nearest_workloads(methods: Set[str]) -> list[str]:
    """Return the workloads for which a client lacks the fewest methods.

    A workload is considered only if the client has at least one of its methods. If there is no such workload, the
    result is `register`. If several workloads need the same methods, only the first is listed.
    """
    nearest: dict[frozenset[str], str] = {}
    for name in ["register", *default_candidates()]:
        nearest.setdefault(frozenset(_required_functions(name)), name)
    known = {needed: name for needed, name in nearest.items() if needed & methods} or {frozenset(): "register"}
    min_missing = min(len(needed - methods) for needed in known)
    return [name for needed, name in known.items() if len(needed - methods) == min_missing]


def leaderless_systems(cases: Sequence[RunSpec], systems_by_name: Mapping[str, System]) -> list[str]:
    """Return the systems that are tested with `mode: leader` although clients have no way to identify the leader."""
    names = {case.system.name for case in cases if case.clients.mode == "leader"}
    return [
        short_name(name)
        for name in sorted(names)
        if not systems_by_name[name].traits.redirects_to_leader and systems_by_name[name].leader_role is None
    ]


def _check_clients(case: RunSpec, *key_path: str | int) -> None:
    if (
        case.cluster_kind.runs_servers
        and case.scenario is None
        and not (case.clients.rate_per_second or case.clients.idle)
    ):
        sentence = "servers in virtual time need a limit on the rate: set `clients.rate_per_second`, for example to 30"
        raise validation_error(sentence, *key_path[:1])
    if (replica := case.clients.replica) not in (None, *case.replica_names):
        raise validation_error(unknown_name("replica", str(replica), case.replica_names), *key_path)


def _check_machine(case: RunSpec, system: System, *key_path: str | int) -> None:
    """Reject a system that does not support the workload's state machine, or a function that the clients call."""
    workload = case.workload
    workload_rules(workload.name).check(case, system, *key_path)
    if not case.machine:
        if system.client_interface is not None and workload.options.get("function") == "broadcast":
            raise validation_error("a client has no operation `broadcast`: remove the option `function`", *key_path)
        if system.traits.needs_state_machine:
            methods = [f"`{function}`" for function in WORKLOADS[workload.name].client_functions]
            programs = ", or a program that speaks Maelstrom's protocol" if workload.name in MAELSTROM_WORKLOADS else ""
            sentence = (
                f"{short_name(case.system.name)} cannot run the workload {workload.name!r}, which has no state machine: "
                f"this workload needs an external system whose client has {join_names(methods) or '`transaction(steps)`'}"
                f"{programs}"
            )
            raise validation_error(sentence, *key_path)
        return
    machine = MACHINES[case.machine]
    if reason := system.unsupported_reason(machine):
        machines = {name: WORKLOADS[name].machine for name in default_candidates()}
        others = [
            name
            for name, machine_name in machines.items()
            if machine_name and not system.unsupported_reason(MACHINES[machine_name])
        ]
        raise validation_error(f"{reason}; try the workload {others[0]!r}" if others else reason, *key_path)
    if not system.unsupported_reason(machine, machine.functions):
        return
    if case.scenario is not None:
        return  # a scenario sends only its listed operations, and `_check_operation` validates those
    calls = called_functions(workload.name, workload.options, case.clients.concurrency, case.seed)
    if reason := system.unsupported_reason(machine, sorted({function for function, _ in calls})):
        raise validation_error(
            f"{reason}; set that function's weight to 0 in the options of {workload.name!r}", *key_path
        )


def fault_context(case: RunSpec, system: System) -> RunContext:
    """Return the facts from which a fault decides whether it works in a case."""
    parts = case.part_by_replica if case.parts else {}
    hits_packets = uses_network_namespaces(case.cluster, system)
    context = run_context(case.cluster, case.replica_names, system, short_name(case.system.name), parts, hits_packets)
    if case.cluster_kind != context.cluster_kind:
        context = replace(context, capabilities=case.cluster_kind)
    if case.cluster_kind.simulates_executables:
        context = replace(context, can_be_simulated=False)
    if case.cluster_kind.runs_servers:  # the tracer needs nothing else from this machine
        context = replace(context, why_no_clock_shifts=lambda: None, why_no_disk_errors=lambda: None)
    context = replace(context, has_lock_holders=has_lock_holders(case))
    return workload_rules(case.workload.name).adapt_fault_context(context)


def _check_fault(case: RunSpec, system: System, choice: FaultChoice | ScenarioFault, *key_path: str | int) -> None:
    """Reject a fault that this cluster does not support, or whose target does not exist in it."""
    traits = fault_traits(choice.fault)
    _reject(system.problem_of_fault(case, choice.fault, traits, choice.options), *key_path)
    fault_class = FAULTS[choice.fault]
    context = fault_context(case, system)
    _reject(fault_class(fault_class.Options.model_validate(choice.options)).unsupported_reason(context), *key_path)
    _reject(explored_targets_problem(fault_class, context), *key_path)


def _check_trigger(case: RunSpec, system: System, trigger: Trigger | None, *key_path: str | int) -> None:
    """Reject a trigger whose log or file can't be watched."""
    if trigger is None or not trigger.watches_real_replicas:
        return
    name = short_name(case.system.name)
    if trigger.step:
        problem = _step_problem(case, system, trigger)
    elif trigger.call and (reason := _point_problem(case, system, fault_context(case, system))):
        problem = reason
    elif not system.traits.can_be_watched:
        problem = (
            f"logs and files of {name} can't be watched: add a `run` script to its description, or use `at_seconds`"
        )
    elif not case.cluster_kind.has_local_processes:
        problem = f"logs and files can't be watched in a {case.cluster} cluster: use `cluster: local`, or `at_seconds`"
    elif trigger.file and system.traits.needs_docker:
        problem = "files in containers can't be watched: use the key `log` to wait for a log line instead"
    elif trigger.file and not sys.platform.startswith("linux"):
        problem = "files can be watched only on Linux: use the key `log` to wait for a log line instead"
    elif trigger.of == "leader" and system.leader_role is None:
        problem = f"{name} has no leader: remove `of: leader` from the trigger"
    else:
        return
    _reject(problem, *key_path)


def _check_operation(case: RunSpec, system: System, operation: ScenarioOperation, *key_path: str | int) -> None:
    functions = MACHINES[case.machine].functions if case.machine else functions_of(case.workload.name)
    if operation.replica not in case.replica_names:
        raise validation_error(unknown_name("replica", operation.replica, case.replica_names), *key_path, "replica")
    optional = () if case.machine else WORKLOADS[case.workload.name].operation_needs
    if operation.f not in (*functions, *optional, case.workload.options.get("function")):
        kind = f"function of machine {case.machine!r}:" if case.machine else f"function of {case.workload.name}:"
        raise validation_error(unknown_name(kind, operation.f, functions), *key_path, "f")
    if case.machine:
        _reject(system.unsupported_reason(MACHINES[case.machine], [operation.f]), *key_path, "f")
    if operation.f == TRANSACTION:
        _reject(_transaction_steps_problem(operation.value), *key_path, "value")
    if operation.at_seconds >= case.duration_seconds:
        sentence = f"an operation starts at {operation.at_seconds:g} s, but the run ends at {case.duration_seconds:g} s"
        raise validation_error(sentence, *key_path, "at_seconds")
    if operation.results is not None and operation.outcome != "ok":
        raise validation_error("only an operation with `outcome: ok` has `results`", *key_path, "results")


def _transaction_steps_problem(steps: Any) -> str | None:
    for step in steps if isinstance(steps, list) and steps else [steps]:
        if not (isinstance(step, list) and len(step) == 3 and step[0] in _STEPS and isinstance(step[1], str)):
            return f"{show(step)} is not a step of a transaction: write [r, x, null], [w, x, 1] or [append, x, 1]"
    return None


def _point_problem(case: RunSpec, system: System, context: RunContext) -> str | None:
    """Return why the case's trigger with `call` cannot work and what to do, or None if it can."""
    stream, *others = case.nemesis.point_streams
    if case.cluster_kind.is_simulated or not case.cluster_kind.has_local_processes:
        return f"a {case.cluster} cluster has no crash points: use `cluster: local`"
    if not system.traits.can_be_watched:
        return "crash points need replicas that Rashomon starts: use a description with `run` or `compose`"
    if problem := context.why_no_disk_errors():
        return f"crash points are unavailable, because {problem}"
    if others:
        return "only one fault can have a trigger with `call`: list several points under `call`, or use a `mix`"
    services = context.services
    for choice in stream.choices:
        traits = fault_traits(choice.fault)
        if not (traits.kills_target or traits.target_state == "paused"):
            return f"a crash point cannot trigger {choice.fault}: use `kill` or `pause`"
        target = choice.options["target"] if "target" in choice.stated else "all"
        if target not in ("all", *case.replica_names, *services.others) and not services.resolve(target):
            return (
                f"a fault at a crash point hits the replica that has reached it, so `target` cannot be {target}: name a "
                "replica, a service or `all`, or write `of: leader` in the trigger"
            )
    if len({choice.options.get("target") for choice in stream.choices if "target" in choice.stated} - {"all"}) > 1:
        return "the faults at crash points name different targets: use a separate case for each"
    for fault in sorted(case.allowed_faults):
        traits = fault_traits(fault)
        if traits.loses_data or traits.category == "membership":
            return f"with {fault}, a crash point could interrupt a replica's first start: use a separate case for each"
    return None


def _step_problem(case: RunSpec, system: System, trigger: Trigger) -> str:
    """Return why the case cannot use this trigger, which has a `step`, or "" if it can."""
    if not (case.cluster_kind.runs_on_this_machine and uses_network_namespaces(case.cluster, system)):
        return (
            "the messages of a request can be watched only in a local cluster with network namespaces: use `at_seconds`"
        )
    if case.scenario is not None or case.clients.idle:
        return "a trigger with `step` needs the clients of a workload: remove the trigger"
    for stream in case.nemesis.streams:
        if stream.trigger is None or not stream.trigger.step or len(stream.choices) > 1:
            return "faults with a `step` need the requests for themselves: move other faults and `mix` to another case"
        fault = stream.choices[0].fault
        if (step := fault_traits(fault).loses_step) not in (None, stream.trigger.step):
            return f"{fault} loses a {step}: write `step: {step}`"
    services = system.services(case.replicas)
    known = [CLIENT, *case.replica_names, *services.targets, *services.others]
    for key, end in (("from", trigger.from_), ("to", trigger.to)):
        if end and end not in known and not services.resolve(end):
            hint = did_you_mean(end, known) or f"use one of {', '.join(dict.fromkeys(known))}"
            return f"the trigger's `{key}` names no service or replica ({end!r}): {hint}"
    return ""


def check_point(case: RunSpec, scenario: ScenarioSpec) -> None:
    """Check the references in a scenario's point. A misspelled name under `never` would make the condition always true."""
    if scenario.point is None:
        return
    for index, event in enumerate(scenario.point.events):
        _check_point_numbers(scenario, event, "scenario", "point", "events", index)
        _check_point_replicas(case, event, "scenario", "point", "events", index)
    for index, forbidden in enumerate(scenario.point.never):
        _check_point_replicas(case, forbidden, "scenario", "point", "never", index)


def _check_point_numbers(scenario: ScenarioSpec, event: RequiredEvent, *key_path: str | int) -> None:
    operations, faults = ("operation", len(scenario.operations)), ("fault", len(scenario.faults))
    for key, (noun, count) in {"invoke": operations, "complete": operations, "inject": faults, "heal": faults}.items():
        if (number := getattr(event, key) or 0) > count:
            sentence = (
                f"there is no {noun} {number}: the scenario has {count}, numbered from 1 in order of `at_seconds`"
            )
            raise validation_error(sentence, *key_path, key)


def _check_point_replicas(case: RunSpec, condition: PointCondition, *key_path: str | int) -> None:
    names = [*case.replica_names, *dict.fromkeys(case.part_by_replica.values())]
    for key in ("sender", "receiver", "replica"):
        if (name := getattr(condition, key)) is not None and name not in names:
            raise validation_error(unknown_name("replica or part", name, names), *key_path, key)
