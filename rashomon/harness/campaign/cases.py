"""Defines the keys of a campaign entry, and expands an entry into a case for each combination of its axes.

This module also parses the items of a campaign's `faults` axis. `load.py` shows examples.

A fault's mapping holds both its options and its schedule. The schedule is `every_seconds` and `first_seconds`, or `at_seconds`
(a list of fixed times), or a `trigger` such as `{log: snapshot written}`. `for_seconds` is the time until the fault is healed.
Inside a `mix`, a fault can have a `weight`. A `for_seconds` next to `mix` applies to each fault that does not set its own.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, PlainValidator, ValidationError, ValidationInfo

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import Checker
from rashomon.checking.history.values import show
from rashomon.checking.require import RequireSpec
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.text import counted
from rashomon.common.yaml_document import KeyPath, explain, to_list, validation_error
from rashomon.faults.targets import part_problem
from rashomon.harness.campaign.consistency import check_overrides
from rashomon.harness.campaign.defaults import (
    complete_case,
    complete_scenario,
    default_workload,
    with_clients_for_all_replicas,
)
from rashomon.harness.campaign.expectation import Expectation, check_anomaly_names, parse_expectation
from rashomon.harness.campaign.extension_rules import workload_rules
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
    check_fault_options,
    check_fit,
    check_point,
    check_scenario,
    check_system,
    check_workload,
    find_class,
)
from rashomon.harness.mappings import without_keys
from rashomon.harness.sources import short_name, source_of
from rashomon.harness.spec.accept import AcceptEntry, FilePattern
from rashomon.harness.spec.nemesis import FIRST_FAULT_SECONDS
from rashomon.harness.spec.run import (
    MAX_PROGRAM_REPLICAS,
    MAX_REPLICAS,
    ChecksSpec,
    ClientsSpec,
    ConsistencyModel,
    ExploreSpec,
    FaultChoice,
    FaultStream,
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
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.machine import Machine
from rashomon.node.machines import MACHINES
from rashomon.node.protocol import SERVER, SPARE

MAX_CASES = 10_000

_SCHEDULE = ("every_seconds", "first_seconds", "at_seconds", "trigger")
_TIMING = (*_SCHEDULE, "for_seconds", "weight")


_EXAMPLES = {
    "systems": "multi-paxos",
    "workloads": "register",
    "faults": "partition",
    "seeds": "1",
    "system": "primary-backup: {replication: async}",
    "workload": "register: {processes_per_key: 3}",
    "fault": "kill: {target: leader}",
}


# Parses the items of a campaign's axes: systems, workloads and seeds. `cases.py` parses the faults.


def parse_axis(value: Any, info: ValidationInfo) -> Any:
    """Return the value of `systems`, `workloads`, `faults` or `seeds` as a list. A single value becomes a list of one
    item.
    """
    if value is None or value == []:
        name = str(info.field_name)
        raise validation_error(f"no {name}: name at least one, for example `{name}: [{_EXAMPLES[name]}]`")
    return to_list(value)


def parse_name_and_options(item: Any, kind: str) -> tuple[str, dict[str, Any]]:
    """Split an item into its name and options: `kill` gives `("kill", {})`, and `{kill: {target: n1}}` includes the
    target.
    """
    if isinstance(item, str):
        return item, {}
    if isinstance(item, dict) and len(item) == 1:
        name, options = next(iter(item.items()))
        if isinstance(options, dict | None):
            return str(name), options or {}
    raise validation_error(f"a {kind} is a name, or a name with options such as `{_EXAMPLES[kind]}`")


ParsedSystem = tuple[SystemSpec, System]
"""A system as the campaign specifies it, and an instance with default options that is used to query its capabilities."""


def parse_system(item: Any) -> ParsedSystem:
    name, given = parse_name_and_options(item, "system")
    options = dict(given)
    bugs = options.pop("bugs", [])
    bugs = [bugs] if isinstance(bugs, str) else bugs
    system = check_system(name, options, bugs)
    return SystemSpec(name=name, options=options, bugs=bugs), system


def parse_workload(item: Any) -> Named:
    name, options = parse_name_and_options(item, "workload")
    check_workload(name, options)
    return Named(name=name, options=options)


def parse_seed(item: Any) -> int:
    if isinstance(item, bool) or not isinstance(item, int) or item < 0:
        raise validation_error(f"seed {item!r}: a seed is a whole number, 0 or more")
    return item


def _parse_maintenance(value: Any) -> bool | list[str]:
    if isinstance(value, bool):
        return value
    names = to_list(value)
    if not all(isinstance(name, str) for name in names):
        raise validation_error(
            "`maintenance` must be true, false or a list of names: define the tasks in the system description"
        )
    return names


def parse_nemesis(item: Any) -> NemesisSpec:
    """Parse an item of the `faults` axis: `none`, a single fault, or a named group of faults."""
    if item == "none" or item is None:
        return NemesisSpec()
    if isinstance(item, str):
        return NemesisSpec(name=item, streams=[_parse_stream(item)])
    if not isinstance(item, dict) or len(item) != 1:
        raise validation_error(
            "a nemesis is `none`, a fault, or a name with a list of faults: `everything: [partition, kill]`"
        )
    name, content = next(iter(item.items()))
    if isinstance(content, list):
        if not content:
            raise validation_error(f"{name!r} lists no fault: name at least one", name)
        streams = []
        for number, part in enumerate(content):
            try:
                streams.append(_parse_stream(part, number / len(content)))
            except ValidationError as error:
                sentence, key_path = explain(error, FaultStream)
                raise validation_error(sentence, name, number, *key_path) from error
        return NemesisSpec(name=name, streams=streams)
    if isinstance(content, dict) and "mix" in content:
        return NemesisSpec(name=name, streams=[_parse_mix(content)])
    if content is not None and not isinstance(content, dict):
        raise validation_error(f"{name!r} needs a list of faults, or the options of a fault, as a mapping", name)
    stream = _parse_stream(item)
    return NemesisSpec(name=_name_of(stream.choices[0]), streams=[stream])


def name_without(nemesis: NemesisSpec, options: Collection[str]) -> str:
    """Return the name of a parsed nemesis without these options. A name that the campaign has chosen stays as it is."""
    first = nemesis.streams[0].choices[0] if nemesis.streams else None
    return _name_of(first, options) if first and nemesis.name == _name_of(first) else nemesis.name


def _name_of(choice: FaultChoice, left_out: Collection[str] = ()) -> str:
    unnamed = {*left_out, *recorded_fault_traits(choice.fault).script_options}
    options = {key: _as_written(value) for key, value in choice.options.items() if key not in unnamed}
    return str(Named(name=choice.fault, options=options))


def _as_written(value: Any) -> str:
    return f"[{', '.join(map(_as_written, value))}]" if isinstance(value, list) else str(value)


def _parse_stream(item: Any, delay: float = 0.0) -> FaultStream:
    """Parse a fault with its schedule, or a `mix`.

    The first injection is postponed by `delay`, a fraction of the interval, so that the faults of one nemesis do not
    all start at the same time.
    """
    if isinstance(item, dict) and "mix" in item:
        return _parse_mix(item)
    choice, schedule = _parse_choice(item)
    trigger = schedule.get("trigger", {"log": ""})
    if not isinstance(trigger, dict) or not {"log", "file", "call", "step", "event", "kind"} & trigger.keys():
        raise validation_error(
            'a trigger is `{log: "a part of a line"}`, `{file: "*.dump", is: replaced}` or `{call: any}`, or on a '
            "simulated cluster `{event: send, kind: vote}`",
            "trigger",
        )
    if "trigger" in schedule and not {"log", "file", "call", "step"} & trigger.keys():
        return _make_triggered_stream(choice, schedule)
    every = schedule.get("every_seconds", 6.0)
    if {"first_seconds", "trigger"} & schedule.keys() or not isinstance(every, int | float):
        return _make_stream([choice], schedule)
    stream = _make_stream([choice], {**schedule, "first_seconds": round(FIRST_FAULT_SECONDS + every * delay, 3)})
    stream.model_fields_set.remove("first_seconds")  # only a stated time can be reported as ignored
    return stream


def _make_triggered_stream(choice: FaultChoice, schedule: Mapping[str, Any]) -> FaultStream:
    """Return the stream of a fault that only the messages or records of simulated replicas trigger."""
    if times := sorted(schedule.keys() - {"trigger"}):
        raise validation_error(f"`trigger` and `{times[0]}` exclude each other: keep one")
    return _make_stream([choice], schedule).model_copy(update={"every_seconds": None})


def _parse_mix(content: Mapping[str, Any]) -> FaultStream:
    """Parse a `mix`: several faults that share a schedule, from which each injection is chosen at random by weight."""
    parts = content["mix"]
    if not isinstance(parts, list) or not parts:
        raise validation_error("`mix` is a list of faults", "mix")
    choices = []
    for number, part in enumerate(parts):
        choice, schedule = _parse_choice(part)
        if schedule:
            raise validation_error(f"{min(schedule)} belongs next to `mix`, not inside it", "mix", number)
        choices.append(choice)
    if "weight" in content:
        raise validation_error(
            "`weight` belongs to a fault inside `mix`, as in `mix: [kill: {weight: 3}, pause]`", "weight"
        )
    if "for_seconds" in content:  # the default for faults that do not set their own duration
        shared = FaultChoice.model_validate({"fault": "", "for_seconds": content["for_seconds"]}).for_seconds
        choices = [
            choice if "for_seconds" in choice.model_fields_set else choice.model_copy(update={"for_seconds": shared})
            for choice in choices
        ]
    return _make_stream(choices, without_keys(content, ("mix", "for_seconds")))


def _make_stream(choices: Sequence[FaultChoice], schedule: Mapping[str, Any]) -> FaultStream:
    if "at_seconds" in schedule:
        if "every_seconds" in schedule:
            raise validation_error("`every_seconds` and `at_seconds` exclude each other: keep one")
        schedule = {**schedule, "every_seconds": None}
    try:
        stream = FaultStream.model_validate({"choices": choices, **schedule})
    except ValidationError as error:
        sentence, key_path = explain(error, FaultStream)
        raise validation_error(sentence, *key_path) from error
    if stream.trigger is not None and stream.trigger.watches_real_replicas:
        if times := sorted({"at_seconds", "every_seconds"} & schedule.keys()):
            raise validation_error(f"`trigger` and `{times[0]}` exclude each other: keep one")
        first = stream.first_seconds if "first_seconds" in schedule else 0.0
        return stream.model_copy(update={"every_seconds": None, "first_seconds": first})
    if not stream.at_seconds and stream.every_seconds is None:
        raise validation_error("a fault needs a schedule: set `every_seconds` or `at_seconds`")
    return stream


def _parse_choice(item: Any) -> tuple[FaultChoice, dict[str, Any]]:
    """Parse a fault with its options. Return the fault and the keys that belong to its schedule."""
    name, given = parse_name_and_options(item, "fault")
    options = without_keys(given, _TIMING)
    check_fault_options(name, options)
    fields = {key: given[key] for key in ("for_seconds", "weight") if key in given}
    choice = FaultChoice.model_validate({"fault": name, "options": options, **fields})
    return choice, {key: given[key] for key in _SCHEDULE if key in given}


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
    options = without_keys(named.options, left_out)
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
    if system.case_defaults.default_parts and not is_stated:
        return sum(system.case_defaults.default_parts.values())
    if system.case_defaults.listed_replicas and not is_stated and system.replicas is None:
        return system.case_defaults.listed_replicas
    number = system.replicas
    if number is None or entry.replicas == 1:
        return entry.replicas
    if is_stated and entry.replicas != number:
        raise validation_error(
            f"{short_name(named.name)} has {counted(number, 'replica')}, not {entry.replicas}", *key_path
        )
    return number
