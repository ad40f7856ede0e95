"""Defines the keys of a campaign entry, and expands an entry into a case for each combination of its axes."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, PlainValidator

from rashomon.faults.targets import part_problem
from rashomon.harness.campaign.axes import (
    ParsedSystem,
    parse_axis,
    parse_seed,
    parse_system,
    parse_workload,
)
from rashomon.harness.campaign.consistency import check_overrides
from rashomon.harness.campaign.defaults import (
    complete_case,
    complete_scenario,
    default_workload,
    with_clients_for_all_replicas,
)
from rashomon.harness.campaign.expectation import Expectation, check_anomaly_names, parse_expectation
from rashomon.harness.campaign.extension_rules import workload_rules
from rashomon.harness.campaign.fault_syntax import name_without, parse_nemesis
from rashomon.harness.campaign.ignored_settings import (
    IgnoredSetting,
    check_checker_fit,
    ignored_in_faults,
    ignored_in_sections,
    ignored_in_system,
)
from rashomon.harness.campaign.validate import (
    check_checker_options,
    check_client,
    check_fit,
    check_point,
    check_scenario,
    find_class,
)
from rashomon.harness.checkers import CHECKERS
from rashomon.harness.checkers.checker import Checker
from rashomon.harness.history.values import show
from rashomon.harness.sources import short_name, source_of
from rashomon.harness.spec.accept import AcceptEntry, FilePattern
from rashomon.harness.spec.require import RequireSpec
from rashomon.harness.spec.run import (
    MAX_PROGRAM_REPLICAS,
    MAX_REPLICAS,
    ChecksSpec,
    ClientsSpec,
    ConsistencyModel,
    ExploreSpec,
    Named,
    NemesisSpec,
    ReplicaName,
    RunSpec,
    ScenarioSpec,
    SimulationSpec,
    SystemSpec,
)
from rashomon.harness.systems.by_name import with_consistency
from rashomon.harness.systems.system import System
from rashomon.harness.text import counted
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.yaml_document import KeyPath, to_list, validation_error
from rashomon.node.machine import Machine
from rashomon.node.machines import MACHINES
from rashomon.node.protocol import SERVER, SPARE

MAX_CASES = 10_000


def _parse_maintenance(value: Any) -> bool | list[str]:
    if isinstance(value, bool):
        return value
    names = to_list(value)
    if not all(isinstance(name, str) for name in names):
        raise validation_error(
            "`maintenance` must be true, false or a list of names: define the tasks in the system description"
        )
    return names


class CampaignEntry(BaseModel):
    """The keys that are allowed both at the top level of a campaign file and in each entry of `cases`.

    Fields without a description are described by the `RunSpec` field of the same name.
    """

    model_config = ConfigDict(extra="forbid", strict=True)

    systems: Annotated[list[Annotated[ParsedSystem, PlainValidator(parse_system)]], BeforeValidator(parse_axis)] = (
        Field(
            default_factory=list,
            validate_default=True,
            description="The systems to test (required). Each item is the name of a built-in protocol or system, the path "
            "of a system description, `package.module:Class`, `maelstrom` for a program, a database URL, or `$NAME` for a "
            "URL in an environment variable. An item can have options and seeded bugs, as in `primary-backup: "
            "{replication: async, bugs: [NAME]}`.",
        )
    )
    workloads: Annotated[list[Annotated[Named, PlainValidator(parse_workload)]], BeforeValidator(parse_axis)] = Field(
        default=[],
        description="The workloads to run, with their options, as in `register: {processes_per_key: 3}`. The default is "
        "`register`, or the first workload of `machine` if that is set. If a client does not support that workload, the "
        "default follows from the client's methods.",
    )
    faults: Annotated[list[Annotated[NemesisSpec, PlainValidator(parse_nemesis)]], BeforeValidator(parse_axis)] = Field(
        default=[NemesisSpec()],
        description="The faults to inject. Each item is `none` (the default), a fault such as `partition`, a fault with "
        "options such as `kill: {target: leader, every_seconds: 5}`, a named list of overlapping faults such as "
        "`everything: [partition, kill]`, or a named random mix such as `random: {mix: [partition, kill]}`.",
    )
    seeds: Annotated[list[Annotated[int, PlainValidator(parse_seed)]], BeforeValidator(parse_axis)] = Field(
        default=[1],
        description="The random seeds. A seed determines the operations and the faults with their times and targets.",
    )
    expect: Annotated[Expectation, PlainValidator(parse_expectation)] = Expectation()
    accept: list[AcceptEntry] = []
    until_violation: bool = False
    absent_without_faults: list[str] = []
    cluster: Literal["local", "docker", "simulated"] = "local"
    replicas: int = Field(default=5, ge=1, le=MAX_PROGRAM_REPLICAS)
    names: list[ReplicaName] = Field(default=[], max_length=MAX_PROGRAM_REPLICAS)
    machine: str | None = None
    duration_seconds: float = Field(default=20.0, gt=0, le=86_400)
    skip_idle_time: bool = False
    maintenance: Annotated[bool | list[str], PlainValidator(_parse_maintenance)] = False
    consistency: ConsistencyModel | None = None
    levels: dict[str, str] = {}
    synced_setup: bool = False
    synced_files: list[FilePattern] | None = None
    recovery_seconds: float = Field(default=60.0, gt=0, le=3_600)
    minimum_operations: int = Field(default=50, ge=0)
    clients: ClientsSpec = ClientsSpec()
    checks: ChecksSpec = ChecksSpec()
    require: RequireSpec = RequireSpec()
    simulation: SimulationSpec = SimulationSpec()
    explore: ExploreSpec | None = None
    scenario: ScenarioSpec | None = None


def split_parts(entry: dict[str, Any]) -> tuple[dict[str, Any], dict[str, int]]:
    """Handle a `replicas` value that gives a count for each kind of replica ("part"), such as `{server: 3, spare: 2}`.

    Return the entry with `replicas` set to the total, and the count for each kind. The counts are empty if all replicas
    are servers.
    """
    parts = entry.get("replicas")
    if isinstance(parts, list):
        raise validation_error(
            "`replicas` must be a number, or a number per part, such as `{server: 3, spare: 2}`",
            "replicas",
        )
    if not isinstance(parts, dict):
        return entry, {}
    for part, count in parts.items():
        if problem := part_problem(part):
            raise validation_error(problem, "replicas", part)
        if type(count) is not int or count < 1:
            sentence = f"part {part!r} has {show(count)} replicas: give an integer of 1 or more, or remove the part"
            raise validation_error(sentence, "replicas", part)
    total = sum(parts.values())
    if total > MAX_REPLICAS:
        raise validation_error(f"{total} replicas are too many: the limit is {MAX_REPLICAS} in total", "replicas")
    if set(parts) <= {SPARE}:
        sentence = "the cluster has no initial members: add replicas that are not spares, as in `{server: 3, spare: 2}`"
        raise validation_error(sentence, "replicas")
    return {**entry, "replicas": total}, {} if set(parts) == {SERVER} else parts


def make_cases(
    campaign: str,
    entry: CampaignEntry,
    own_keys: Mapping[str, Any],
    parts: Mapping[str, int],
    max_cases: int,
    on_case: Callable[[list[KeyPath], list[IgnoredSetting]], None],
) -> Iterator[RunSpec]:
    """Yield a case for each combination of the entry's systems, workloads, faults and seeds.

    `own_keys` holds the entry's keys without the keys inherited from the top level. `parts` is the number of replicas
    of each kind, such as `server` or `spare`. Raises a validation error if there are more than `max_cases` cases.
    `on_case` gets the places of each case's settings, and the settings without effect, which its name leaves out.
    """
    _check_entry(entry, own_keys)
    nemeses = entry.faults if entry.scenario is None else [NemesisSpec(name=entry.scenario.name)]
    workloads: Sequence[Named | None] = entry.workloads or [None]
    if (count := len(entry.systems) * len(workloads) * len(nemeses) * len(entry.seeds)) > max_cases:
        sentence = f"a campaign can't have more than {MAX_CASES:,} cases, but it has {count + MAX_CASES - max_cases:,}"
        raise validation_error(sentence, "seeds")
    shared = {key: value for key, value in entry if key in RunSpec.model_fields}  # such as `cluster` and `clients`
    shared |= {"parts": parts, **entry.expect.as_spec_fields()}
    axes = enumerate(entry.systems), enumerate(workloads), enumerate(nemeses)
    for items in itertools.product(*axes):
        (system_number, (named, system)), (workload_number, stated_workload), (nemesis_number, nemesis) = items
        system = with_consistency(system, entry.consistency)
        workload = stated_workload or default_workload(system, entry.machine)
        replicas = _count_replicas(entry, named, system, "systems", system_number)
        machine = WORKLOADS[workload.name].machine and (entry.machine or WORKLOADS[workload.name].machine)
        if machine:
            find_class(MACHINES, Machine, machine, "machine")
        check_client(system, workload, stated_workload is not None, "systems", system_number)
        given = dict(shared, campaign=campaign, case="", seed=entry.seeds[0], replicas=replicas, machine=machine)
        given["cluster"] = _cluster_of(entry, named)
        stated = RunSpec.model_validate(dict(given, system=named, workload=workload, nemesis=nemesis))
        case = complete_case(stated, system)
        check_overrides(case, system)
        case = workload_rules(workload.name).complete(case, "duration_seconds" in entry.model_fields_set)
        check_fit(case, system, system_number, nemesis_number)
        check_anomaly_names(case)
        case = with_clients_for_all_replicas(case, system)
        if case.scenario is not None:
            check_scenario(case, system)
            check_point(case, case.scenario)
        in_system = ignored_in_system(case, system, "systems", system_number)
        in_faults = ignored_in_faults(case, system, "faults", nemesis_number)
        in_sections = ignored_in_sections(case, stated, "workloads", workload_number)
        places: list[KeyPath] = [
            ("systems", system_number),
            ("workloads", workload_number),
            ("scenario",) if case.scenario else ("faults", nemesis_number),
            ("clients",),
            ("checks",),
            ("simulation",),
        ]
        on_case(places, [*in_system, *in_faults, *in_sections, *check_checker_fit(case)])
        if case.scenario is not None:
            case = complete_scenario(case, own_keys)
        faults = case.nemesis.model_copy(update={"name": name_without(nemesis, [setting.key for setting in in_faults])})
        name = ", ".join([_system_name(named, in_system), workload.name, faults.name])
        for seed in entry.seeds:
            yield case.model_copy(update={"seed": seed, "case": f"{name}, seed {seed}", "nemesis": faults})


def _system_name(named: SystemSpec, ignored: Sequence[IgnoredSetting]) -> str:
    left_out = {setting.key for setting in ignored}
    options = {key: value for key, value in named.options.items() if key not in left_out}
    return str(named.model_copy(update={"options": options}))


def _check_entry(entry: CampaignEntry, own_keys: Mapping[str, Any]) -> None:
    """Reject an entry that has conflicting keys, too many replicas, a kind of cluster that a system does not support,
    or an invalid checker.
    """
    if entry.until_violation and entry.expect.verdict != "violation":
        raise validation_error("`until_violation` needs `expect: violation`", "until_violation")
    for number, (named, system) in enumerate(entry.systems):
        if (cluster := _cluster_of(entry, named)) not in system.clusters:
            sentence = f"{named.name} cannot run on a {cluster} cluster: use `cluster: {system.clusters[0]}`"
            raise validation_error(sentence, "systems", number)
        if (limit := named.cluster_kind(cluster).max_replicas) is not None and entry.replicas > limit:
            sentence = (
                f"the {cluster} cluster has at most {limit} replicas, not {entry.replicas}: use fewer, or `local`"
            )
            raise validation_error(sentence, "replicas")
    if entry.scenario is not None and {"faults", "scenario"} <= set(own_keys):
        raise validation_error("a scenario has its own faults: remove `faults`", "faults")
    for checker in entry.checks.checkers:
        find_class(CHECKERS, Checker, checker, "checks", "checkers")
    check_checker_options(entry.checks, "checks", "options")


def _cluster_of(entry: CampaignEntry, named: SystemSpec) -> str:
    source = source_of(named.name)
    if source.only_cluster is None or "cluster" in entry.model_fields_set:
        return source.cluster_name(entry.cluster)
    return source.only_cluster


def _count_replicas(entry: CampaignEntry, named: SystemSpec, system: System, *key_path: str | int) -> int:
    """Return the number of replicas of a case. If the system fixes that number, the campaign must not contradict it.

    A single replica is always allowed, because `rashomon check-client` uses just one.
    """
    is_stated = "replicas" in entry.model_fields_set
    if entry.names and not is_stated:
        return len(entry.names)
    if 0 < len(entry.names) < entry.replicas:
        raise validation_error(f"`names` lists {len(entry.names)} of {entry.replicas} replicas: name them all", "names")
    if system.default_parts and not is_stated:
        return sum(system.default_parts.values())
    if system.listed_replicas and not is_stated and system.replicas is None:
        return system.listed_replicas
    number = system.replicas
    if number is None or entry.replicas == 1:
        return entry.replicas
    if is_stated and entry.replicas != number:
        raise validation_error(
            f"{short_name(named.name)} has {counted(number, 'replica')}, not {entry.replicas}", *key_path
        )
    return number
