"""Completes the cases of a campaign: whatever the file leaves open gets the default that fits the system.

So a saved run stays the same when a default changes.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from typing import Any, TypeVar

from pydantic import BaseModel, ValidationError

from rashomon.harness.campaign.checks import checker_names, usual_checkers
from rashomon.harness.checkers import CHECKERS
from rashomon.harness.fault_catalogue import FAULTS
from rashomon.harness.history.operations import TRANSACTION
from rashomon.harness.spec import ChecksSpec, ClientsSpec, FaultChoice, Named, RunSpec
from rashomon.harness.systems.system import System
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import Workload
from rashomon.node.machines import MACHINES
from rashomon.node.registry import UnknownName

_Chosen = TypeVar("_Chosen", Named, FaultChoice)


def complete_case(case: RunSpec, system: System) -> RunSpec:
    """Return the case with every option of its system, workload, faults and clients."""
    case = case.model_copy(update={"system": _complete(case.system, system.Options)})
    streams = [
        stream.model_copy(
            update={"choices": [_complete(choice, FAULTS[choice.fault].Options) for choice in stream.choices]}
        )
        for stream in case.nemesis.streams
    ]
    return case.model_copy(
        update={
            "workload": case.workload.model_copy(
                update={"options": workload_options(system, case.workload), "stated": sorted(case.workload.options)}
            ),
            "nemesis": case.nemesis.model_copy(update={"streams": streams}),
            "clients": _complete_clients(case, system),
            "checks": _complete_checks(case, system),
            "patient_final_reads": case.scenario is None,  # a scenario lists all of its reads itself
        }
    )


def complete_scenario(case: RunSpec, stated: Mapping[str, Any]) -> RunSpec:
    """Return a case that has a scenario with all options of its faults, and with limits that fit a few operations.

    `stated` has the keys of the campaign that are meant for this scenario: those limits stay. If operations say what their
    outcome has to be, the checker `scenario` is added to the usual ones.
    """
    assert case.scenario is not None
    faults = [
        fault.model_copy(update={"options": _with_defaults(FAULTS[fault.fault].Options, fault.options)})
        for fault in case.scenario.faults
    ]
    changes: dict[str, Any] = {"scenario": case.scenario.model_copy(update={"faults": faults})}
    if "minimum_operations" not in stated:
        changes["minimum_operations"] = 0
    if "liveness_seconds" not in (stated.get("simulation") or {}):
        changes["simulation"] = case.simulation.model_copy(update={"liveness_seconds": 0.0})
    if not case.checks.checkers and any(operation.outcome for operation in case.scenario.operations):
        changes["checks"] = case.checks.model_copy(update={"checkers": [*usual_checkers(case), "scenario"]})
    return case.model_copy(update=changes)


def usual_workload(system: System, machine: str | None) -> Named:
    """Return the workload of a case that names none: `register`, or the first one of the state machine.

    If the client of a described system can't serve it, the one that fits this client best.
    """
    names = [name for name in WORKLOADS.paths if WORKLOADS[name].machine == machine] if machine else []
    usual = names[0] if names else "register"
    methods = getattr(system, "methods", None)
    if methods is None or can_serve(system, usual, methods):
        return Named(name=usual)
    return Named(name=next(iter(_by_fit(system, methods)), usual))


def distinct_workloads(system: System) -> list[str]:
    """Return the workloads that the client of a described system can serve, the usual one first.

    A method has one meaning: of `counter` and `set`, which both call `add`, only the one that fits best is named.
    """
    chosen = [usual_workload(system, None).name]
    for name in _by_fit(system, getattr(system, "methods", None) or set()):
        taken = {function for other in chosen for function in functions_of(other)} - {"read", TRANSACTION}
        if name not in chosen and taken.isdisjoint(functions_of(name)):
            chosen.append(name)
    return chosen


def _by_fit(system: System, methods: Set[str]) -> list[str]:
    """Return the workloads that can be served with these methods, first the one that fits them best."""

    def fit(name: str) -> tuple[int, int, bool]:
        functions = set(functions_of(name))
        return len(functions & methods), -len(functions - methods), name == "list-append"  # finds more than `bank`

    return sorted((name for name in WORKLOADS.paths if can_serve(system, name, methods)), key=fit, reverse=True)


def functions_of(workload: str) -> Sequence[str]:
    """Return the functions that a system has to have for all operations of the workload."""
    machine = WORKLOADS[workload].machine
    return [*MACHINES[machine].functions] if machine else [TRANSACTION]


def can_serve(system: System, workload: str, methods: Set[str]) -> bool:
    """Return whether the clients of a workload can change and see something, where only these methods can be called."""
    try:
        called = {
            function for function, _ in called_functions(workload, workload_options(system, Named(name=workload)))
        }
    except (ValidationError, UnknownName):
        return False
    return called <= methods and not called <= {"write", "enqueue", "send"}


def called_functions(
    workload: str, options: Mapping[str, Any], concurrency: int = 3, seed: int = 0
) -> set[tuple[str, int]]:
    """Return the functions that the clients of a workload call, each with the number of its arguments."""
    kind: type[Workload] = WORKLOADS[workload]
    clients = kind(kind.Options.model_validate(options), concurrency, seed)
    planned = [clients.plan(process, number) for process in range(3) for number in range(100)]
    return {
        (
            operation["f"],
            3 if operation["f"] == "cas" else 1 if operation["value"] is None or kind.has_transactions() else 2,
        )
        for plan in planned
        for operation in (plan, clients.bind(plan, {}))
    }


def workload_options(system: System, workload: Named) -> dict[str, Any]:
    """Return the options of a workload with every default. Raises `ValidationError` if the system leaves it nothing to do.

    Odd values are left out if the system might not take them, and so are functions that the client of a described system lacks.
    Its replicas may answer reads from their own copies, which clients notice best on `shared_keys`.
    """
    kind: type[Workload] = WORKLOADS[workload.name]
    model = kind.Options
    defaults: dict[str, Any] = {}
    if "odd_values" in model.model_fields and not system.takes_odd_values:
        defaults["odd_values"] = 0.0
    if system.client_interface is not None and kind.machine:
        machine = MACHINES[kind.machine]
        lacking = {name for name in machine.functions if system.unsupported_reason(machine, [name])}
        defaults |= dict.fromkeys(lacking & set(model.model_fields), 0.0)
        if "shared_keys" in model.model_fields and "read" not in lacking:
            defaults["shared_keys"] = True
        last = kind(model.model_validate({**defaults, **workload.options}), 1, 0).final_operations(["k"], ["n1"])
        if "final_reads_per_key" in model.model_fields and {final.operation["f"] for final in last} & lacking:
            defaults["final_reads_per_key"] = 0
    return _with_defaults(model, {**defaults, **workload.options})


def _complete_clients(case: RunSpec, system: System) -> ClientsSpec:
    """Return the clients, which stay with their replicas by default if the system never names its leader.

    Clients that move on after each failure would soon all ask the same replica, and couldn't see that the replicas
    disagree. Only transactions that write go to the leader, if it is known who that is.
    """
    if not system.redirects_to_leader and "mode" not in case.clients.model_fields_set:
        has_leader = system.leader_role is not None and WORKLOADS[case.workload.name].has_transactions()
        return case.clients.model_copy(update={"mode": "leader" if has_leader else "pinned"})
    return case.clients


def _complete_checks(case: RunSpec, system: System) -> ChecksSpec:
    """Return the checks. Unless the campaign names a `level`, checkers that have one demand that at which the system runs."""
    options = dict(case.checks.options)
    level = system.isolation_level(case.system.options)
    for name in checker_names(case):
        fields = getattr(CHECKERS[name].Options, "model_fields", {})
        if level and "level" in fields and "level" not in options.get(name, {}):
            reason = {"reason": system.isolation_level_reason(case.system.options)} if "reason" in fields else {}
            options[name] = {"level": level, **reason, **options.get(name, {})}
    return case.checks.model_copy(update={"options": options})


def _complete(chosen: _Chosen, model: type[BaseModel]) -> _Chosen:
    """Return what the campaign has chosen with all of its options, and the names of those that it states."""
    update = {"options": _with_defaults(model, chosen.options), "stated": sorted(chosen.options)}
    return chosen.model_copy(update=update)


def _with_defaults(model: type[BaseModel], options: Mapping[str, Any]) -> dict[str, Any]:
    return model.model_validate(options).model_dump(mode="json")
