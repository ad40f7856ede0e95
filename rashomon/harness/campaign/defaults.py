"""Fills in every setting that a campaign file omits, using defaults that suit the system under test.

Because all defaults are stored with a run, a later change to a default does not affect saved runs.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field
from functools import lru_cache, partial
from typing import Any, TypeVar

from pydantic import BaseModel, ValidationError

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.anomalies import RESURRECTED_KEY
from rashomon.checking.history.flow_trials import FLOWS
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operations import TRANSACTION
from rashomon.common.fault_catalog import FAULTS, with_implied_options
from rashomon.common.yaml_document import explain, validation_error
from rashomon.harness.campaign.checks import can_check_deletes, checker_names, default_checkers
from rashomon.harness.campaign.consistency import with_promised_checkers, workload_for_promise
from rashomon.harness.campaign.extension_rules import cluster_rules
from rashomon.harness.mappings import only_keys, without_keys
from rashomon.harness.sources import short_name
from rashomon.harness.spec.run import ChecksSpec, ClientsSpec, FaultChoice, FaultStream, Named, RunSpec
from rashomon.harness.systems.by_name import system_of
from rashomon.harness.systems.routers import has_routers
from rashomon.harness.systems.system import CAUSAL_MODELS, WEAK_MODELS, System
from rashomon.harness.workloads import WORKLOADS, default_candidates
from rashomon.harness.workloads.stale_reads import looks_for_stale_reads
from rashomon.harness.workloads.workload import Workload, WorkloadTraits
from rashomon.node.machine import Operation
from rashomon.node.machines import MACHINES
from rashomon.node.registry import UnknownName, declared_traits
from rashomon.secrets.redact import holds_secret

SIMULATED_SERVER_RATE = 30.0
"""The default number of operations per second for servers in virtual time, where each operation costs CPU time."""
SINGLE_WRITE = "single_write"
OWN_KEY_OPTIONS = (DELETE, SINGLE_WRITE)
OWN_KEY_WEIGHT = 0.2
"""The weight of these options in a campaign. It is low, because each such operation adds a key to the final reads."""
_FULL_WEIGHT_SECONDS = 60
"""A longer run gets a lower weight, so that it adds no more keys."""

_Chosen = TypeVar("_Chosen", Named, FaultChoice)


def complete_case(case: RunSpec, system: System) -> RunSpec:
    """Return the case with all defaults filled in for its system, workload, faults, clients and checkers."""
    case = system.with_defaults(case).model_copy(update={"system": _complete_system(case.system, system)})
    case = cluster_rules(case.cluster_kind).resolve_options(case)
    case = with_promised_checkers(case, system)
    streams = [_complete_stream(stream) for stream in case.nemesis.streams]
    options = workload_options(system, with_system_promises(case, system))
    return case.model_copy(
        update={
            "workload": case.workload.model_copy(update={"options": options, "stated": sorted(case.workload.options)}),
            "nemesis": case.nemesis.model_copy(update={"streams": streams}),
            "clients": _complete_clients(case, system),
            "checks": _complete_checks(case, system),
            "patient_final_reads": case.scenario is None,  # a scenario lists all of its reads itself
            "routes_clients": _may_route_clients(case, system),
        }
    )


def _may_route_clients(case: RunSpec, system: System) -> bool:
    """Return whether clients may leave their replica. Weaker models than linearizability may depend on sessions."""
    has_free_clients = "mode" not in case.clients.model_fields_set and not case.require and case.scenario is None
    is_real = system.client_interface is not None and not case.cluster_kind.is_simulated
    has_sessions = system.consistency in CAUSAL_MODELS or "linearizable" not in WORKLOADS[case.workload.name].checkers
    return has_free_clients and is_real and not has_sessions


def _complete_stream(stream: FaultStream) -> FaultStream:
    """Fill in the options of a stream's faults. An option that a stated option implies counts as stated too.

    If every fault states its `target`, a simulated trigger hits that target by default, as a real trigger does.
    """
    choices = []
    for choice in stream.choices:
        implied = choice.model_copy(update={"options": with_implied_options(choice.fault, choice.options)})
        choices.append(_complete(implied, FAULTS[choice.fault].Options))
    changes: dict[str, Any] = {"choices": choices}
    trigger = stream.trigger
    has_default_hits = trigger and not trigger.watches_real_replicas and "hits" not in trigger.model_fields_set
    if trigger and has_default_hits and all("target" in choice.stated for choice in choices):
        changes["trigger"] = trigger.model_copy(update={"hits": "target"})
    return stream.model_copy(update=changes)


def complete_scenario(case: RunSpec, stated: Mapping[str, Any]) -> RunSpec:
    """Fill in the defaults for a case that has a scenario.

    A scenario has only a few operations, so `minimum_operations` and `simulation.liveness_seconds` are set to 0 unless
    they occur in `stated`, the campaign entry that contains the scenario. If any operation has an expected outcome and
    the campaign lists no checkers, the `scenario` checker is added to the default checkers.
    """
    assert case.scenario is not None
    faults = []
    for fault in case.scenario.faults:
        options = _with_defaults(FAULTS[fault.fault].Options, with_implied_options(fault.fault, fault.options))
        faults.append(fault.model_copy(update={"options": options}))
    changes: dict[str, Any] = {"scenario": case.scenario.model_copy(update={"faults": faults})}
    if "minimum_operations" not in stated:
        changes["minimum_operations"] = 0
    if "liveness_seconds" not in (stated.get("simulation") or {}):
        changes["simulation"] = case.simulation.model_copy(update={"liveness_seconds": 0.0})
    if not case.checks.checkers and any(operation.outcome for operation in case.scenario.operations):
        changes["checks"] = case.checks.model_copy(update={"checkers": [*default_checkers(case), "scenario"]})
    return case.model_copy(update=changes)


def default_workload(system: System, machine: str | None) -> Named:
    """Return the workload for a case that names none: the first workload of `machine` if given, or else `register`.

    If an external system's client lacks the methods for that workload, return the workload that best fits the client.
    """
    if system.http is not None and system.http.flow_names and system.http.operations.keys() <= {"role"}:
        return Named(name=FLOWS)
    names = [name for name in default_candidates() if WORKLOADS[name].machine == machine] if machine else []
    default = names[0] if names else system.case_defaults.default_workload
    methods = getattr(system, "methods", None)
    if methods is not None and not can_serve(system, default, methods):
        fitting = _workloads_by_fit(system, methods)
        default = next(iter([*filter(partial(workload_for_promise, system), fitting), *fitting]), default)
    return Named(name=workload_for_promise(system, default) or default)


def distinct_workloads(system: System) -> list[str]:
    """Return the workloads that an external system's client supports, starting with the default workload.

    A client method can have only one meaning. So if two workloads call the same method, as `counter` and `set` both
    call `add`, only the workload that fits the client better is returned. The methods `read` and `transaction` may be
    shared.
    """
    chosen = [default_workload(system, None).name]
    fitting = _workloads_by_fit(system, getattr(system, "methods", None) or set())
    for name in filter(None, map(partial(workload_for_promise, system), fitting)):
        taken = {function for other in chosen for function in functions_of(other)} - {"read", TRANSACTION}
        if name not in chosen and taken.isdisjoint(functions_of(name)):
            chosen.append(name)
    return chosen


def _workloads_by_fit(system: System, methods: Set[str]) -> list[str]:
    """Return the workloads that a client with these methods supports, with the best fit first."""

    def fit(name: str) -> tuple[int, int, bool]:
        functions = set(functions_of(name)) - {DELETE}  # no workload sends it by default
        # Ties go to `list-append`, because it detects more anomalies than `bank`.
        return len(functions & methods), -len(functions - methods), name == "list-append"

    return sorted((name for name in default_candidates() if can_serve(system, name, methods)), key=fit, reverse=True)


def functions_of(workload: str) -> Sequence[str]:
    """Return the names of all functions that a system needs in order to support every operation of the workload."""
    machine = WORKLOADS[workload].machine
    return [*MACHINES[machine].functions] if machine else WORKLOADS[workload].client_functions or [TRANSACTION]


def can_serve(system: System, workload: str, methods: Set[str]) -> bool:
    """Return whether a client with these methods can run the workload, including at least one operation that observes
    state.
    """
    try:
        called = {
            function for function, _ in called_functions(workload, workload_options(system, Named(name=workload)))
        }
    except (ValidationError, UnknownName):
        return False
    return called <= methods and not called <= {"write", "enqueue", "send"}


def called_functions(
    workload: str, options: Mapping[str, Any], concurrency: int = 3, seed: int = 0
) -> frozenset[tuple[str, int]]:
    """Sample a workload's operations, and return the functions that they call as pairs of name and argument count.

    The count is that of the client's method. For example, `write` has two arguments: the key and the value.
    Samples are cached, because they take most of the time of validating a case, and many cases share a workload.
    """
    return _sample_functions(WORKLOADS[workload], _HashableOptions(repr(options), options), concurrency, seed)


@dataclass(frozen=True)
class _HashableOptions:
    """Options as part of a cache key. They can contain lists and dicts, so only their text is compared."""

    text: str
    values: Mapping[str, Any] = field(compare=False)


@lru_cache(maxsize=256)
def _sample_functions(
    workload_class: type[Workload], options: _HashableOptions, concurrency: int, seed: int
) -> frozenset[tuple[str, int]]:
    def argument_count(operation: Operation) -> int:
        if operation["f"] == "cas":
            return 3
        return 1 if operation["value"] is None or workload_class.has_transactions() else 2

    workload = workload_class(workload_class.Options.model_validate(options.values), concurrency, seed)
    planned = [workload.plan(process, number) for process in range(3) for number in range(100)]
    operations = (operation for plan in planned for operation in (plan, workload.bind(plan, {})))
    return frozenset((operation["f"], argument_count(operation)) for operation in operations)


def workload_options(system: System, workload: Named) -> dict[str, Any]:
    """Return the workload's options with defaults that suit the system.

    Edge-case values (`odd_values`) are disabled if the system may not accept them. For an external system, functions
    that its client lacks are disabled. If an external system's client can read, `shared_keys` is enabled, because that
    option is best at finding stale reads from a replica's local copy.

    Raises `ValidationError` if the resulting options are invalid, for example because every kind of write is disabled.
    """
    workload_class: type[Workload] = WORKLOADS[workload.name]
    model = workload_class.Options
    client = system.client_interface
    defaults = dict(workload_class.defaults_for_client(client.methods) if client and client.methods else {})
    of_system = {
        **system.case_defaults.workload_defaults,
        **(client.workload_defaults(system.options.model_dump()) if client else {}),
    }
    defaults |= only_keys(of_system, model.model_fields)
    if system.consistency in WEAK_MODELS:
        defaults |= workload_class.eventual_options
    if "odd_values" in model.model_fields and not system.case_defaults.takes_odd_values:
        defaults["odd_values"] = 0.0
    if client is not None and workload_class.machine:
        machine = MACHINES[workload_class.machine]
        lacking = {name for name in machine.functions if system.unsupported_reason(machine, [name])}
        defaults |= dict.fromkeys(lacking & set(model.model_fields), 0.0)
        if "shared_keys" in model.model_fields and "read" not in lacking:
            defaults["shared_keys"] = True
        final_operations = workload_class(
            model.model_validate({**defaults, **workload.options}), 1, 0
        ).final_operations(["k"], ["n1"])
        if (
            "final_reads_per_key" in model.model_fields
            and {final.operation["f"] for final in final_operations} & lacking
        ):
            defaults["final_reads_per_key"] = 0
    return _with_defaults(model, {**defaults, **workload.options})


def with_own_keys(case: RunSpec) -> RunSpec:
    """Return a user's case with a few deletes and single writes.

    A scenario lists its operations itself, limits apply to the workload as it is written, and a case that expects particular
    anomalies could get further ones.
    """
    if case.scenario is not None or case.require or case.expected_anomalies or DELETE in case.workload.options:
        return case
    weight = OWN_KEY_WEIGHT * min(1, _FULL_WEIGHT_SECONDS / case.duration_seconds)
    added = {name: weight for name in own_key_options(case) if name in OWN_KEY_OPTIONS}
    workload = case.workload.model_copy(update={"options": added | case.workload.options})
    return case.model_copy(update={"workload": workload})


def own_key_options(case: RunSpec) -> dict[str, Any]:
    """Return the options with which a case's workload also deletes keys, or at least leaves some writes alone."""
    has_option = SINGLE_WRITE in WORKLOADS[case.workload.name].Options.model_fields
    writes_once = {SINGLE_WRITE: 1} if has_option and case.workload.options.get("write") else {}
    return options_for_search(case) or writes_once


def options_for_search(case: RunSpec) -> dict[str, Any]:
    """Return the workload options that a search should add to a loaded case, such as `{"delete": 1}`.

    There are none if the campaign states them, if the system or the checkers may not support deletes, or if the case expects
    particular anomalies, because a resurrected key would then be a mismatch.
    """
    workload_class = WORKLOADS[case.workload.name]
    options = declared_traits(workload_class, WorkloadTraits).delete_options
    is_stated = not options.keys().isdisjoint(case.workload.stated)
    if not options or is_stated or case.machine != workload_class.machine:
        return {}
    if case.expected_anomalies and RESURRECTED_KEY not in (*case.expected_anomalies, *case.tolerated_anomalies):
        return {}
    can_delete = system_of(case).case_defaults.can_delete
    return dict(options) if can_delete and can_check_deletes(case) else {}


def _complete_clients(case: RunSpec, system: System) -> ClientsSpec:
    """Return the client settings, with `mode` defaulting to `pinned` if the system does not redirect clients to its
    leader.

    Clients that switched replicas after each failure would soon all use the same replica, and could not notice that
    replicas disagree. The exception is a workload with transactions on a system whose leader can be identified, where
    the default remains `leader`.
    """
    clients = case.clients
    if case.cluster_kind.runs_servers and "rate_per_second" not in clients.model_fields_set:
        clients = clients.model_copy(update={"rate_per_second": SIMULATED_SERVER_RATE})
        clients.model_fields_set.remove("rate_per_second")  # the client check keeps only a stated rate
    if client := system.client_interface:
        stated = clients.model_fields_set
        fitted = client.fitted_load(clients.model_dump(), case.replicas)
        clients = clients.model_copy(update=without_keys(fitted, stated))
    if not system.traits.redirects_to_leader and "mode" not in clients.model_fields_set:
        has_leader = system.leader_role is not None and WORKLOADS[case.workload.name].has_transactions()
        return clients.model_copy(update={"mode": "leader" if has_leader and not has_routers(system) else "pinned"})
    return clients


def _complete_checks(case: RunSpec, system: System) -> ChecksSpec:
    """Return the checker settings, with the options `level` and `leader_role` defaulting to those of the system."""
    options = dict(case.checks.options)
    own_level = case.levels.get(str(case.system.options.get("isolation")))
    level = own_level or system.isolation_level(case.system.options)
    workload_class: type[Workload] = WORKLOADS[case.workload.name]
    stated = workload_class.Options.model_validate(case.workload.options)
    for name, defaults in workload_class.checker_options(stated, level).items():
        given = options.get(name, {})
        # A reason belongs to its level.
        options[name] = {
            key: value for key, value in defaults.items() if key != "reason" or "level" not in given
        } | given
    client = system.client_interface
    of_client = client.checker_options(case.system.options, workload_options(system, case.workload)) if client else {}
    for name in checker_names(case):
        fields = getattr(CHECKERS[name].Options, "model_fields", {})
        given = options.get(name, {})
        if name in of_client:
            options[name] = {**of_client[name], **given}
            if sql := options[name].get("sql"):
                options[name]["sql"] = {**sql, "levels": {**sql.get("levels", {}), **case.levels}}
        elif level and "level" in fields and "level" not in given:
            has_reason = "reason" in fields and not own_level
            reason = {"reason": system.isolation_level_reason(case.system.options)} if has_reason else {}
            options[name] = {"level": level, **reason, **given}
        if system.leader_role and "leader_role" in fields:
            options[name] = {"leader_role": system.leader_role, **options.get(name, {})}
    return case.checks.model_copy(update={"options": options})


def _complete_system(chosen: Named, system: System) -> Named:
    """Fill in the default options, apart from the secrets, which stay in the system description."""
    complete = _complete(chosen, system.Options)
    options = {name: value for name, value in complete.options.items() if not holds_secret(name, value)}
    stated = {name: complete.options[name] for name in chosen.options}
    return complete.model_copy(update={"options": options | stated})


def _complete(chosen: _Chosen, model: type[BaseModel]) -> _Chosen:
    """Return a system or fault with its default options filled in, and with `stated` listing the options set explicitly."""
    update = {"options": _with_defaults(model, chosen.options), "stated": sorted(chosen.options)}
    return chosen.model_copy(update=update)


def _with_defaults(model: type[BaseModel], options: Mapping[str, Any]) -> dict[str, Any]:
    return model.model_validate(options).model_dump(mode="json")


def with_system_promises(case: RunSpec, system: System) -> Named:
    """Return the case's workload with its `options_from_system` filled in. The system's options must be complete.

    The campaign may not set an option in both places, because the checker would then expect more than the client asks for.
    """
    workload = case.workload
    workload_class = WORKLOADS[case.workload.name]
    name = short_name(case.system.name)
    options = dict(workload.options)
    if system.case_defaults.workload_defaults.get("single_queue") and not options.get("single_queue", True):
        raise validation_error(f"the requests of {name} have no {{key}}: remove `single_queue`", "workloads")
    client = system.client_interface
    if options.get("sql_levels") and not (client and "sql_levels" in client.workload_defaults(case.system.options)):
        raise validation_error(f"{name} has no `sql` section: remove `sql_levels`", "workloads")
    for option in workload_class.options_from_system:
        if system.traits.needs_state_machine:
            if options.get(option):
                sentence = (
                    f"`{option}` describes an external system, but {name} runs a built-in state machine: remove it"
                )
                raise validation_error(sentence, "workloads")
        elif option in case.system.options:
            if option in options:
                sentence = f"`{option}` is an option of {name}, which the workload follows: set it under `systems`"
                raise validation_error(sentence, "workloads")
            options[option] = case.system.options[option]
    try:
        workload_class.Options.model_validate(options)
    except ValidationError as error:
        raise validation_error(f"system {name!r}, {explain(error, workload_class.Options)[0]}", "systems") from error
    return workload.model_copy(update={"options": options})


def with_clients_for_all_replicas(case: RunSpec, system: System) -> RunSpec:
    """Raise the default number of clients if the cluster needs more, and record to how many replicas they are pinned.

    The case must have passed validation. It loses its `dedicated_readers` if it cannot show stale reads, since one campaign
    may have workloads of both kinds.
    """
    if case.clients.dedicated_readers and not looks_for_stale_reads(case):
        case = case.model_copy(update={"clients": case.clients.model_copy(update={"dedicated_readers": False})})
    clients = case.clients
    if clients.replica is not None or case.scenario is not None:
        return case
    serving = _count_serving_replicas(case, system)
    alternates_readers = clients.mode == "pinned" and case.workload.options.get("shared_keys") is True
    needed = 2 * serving if alternates_readers or clients.dedicated_readers else serving
    if "concurrency" not in clients.model_fields_set and clients.concurrency < needed:
        clients = clients.model_copy(update={"concurrency": needed})
    return case.model_copy(update={"clients": clients, "pinned_replicas": serving if alternates_readers else 0})


def _count_serving_replicas(case: RunSpec, system: System) -> int:
    with_parts = copy.copy(system)
    if case.parts:
        with_parts.parts = case.part_by_replica
    return sum(map(with_parts.serves_clients, case.replica_names))
