"""Loads a YAML campaign file and expands it into cases, each of which is a `RunSpec`.

This module parses the file, `defaults.py` fills in the defaults, and `validate.py` rejects combinations that cannot work.

This example shows the syntax::

    name: storms                    # default: the file's name
    description: One sentence.
    cluster: local                  # or docker, or simulated
    replicas: 5                     # or per part: {server: 3, spare: 2}; spare replicas can join later
    duration_seconds: 30            # how long clients send operations and faults are injected
    systems:                        # an axis of the matrix: each item is a name, or a name with options
      - multi-paxos
      - primary-backup: {replication: async}
      - multi-paxos: {bugs: [promise-not-persisted]}  # with a seeded bug: see `rashomon list bugs`
    workloads: [register]           # an axis
    faults:                         # an axis: each item is one nemesis
      - none
      - partition                                     # a fault with its default options, injected repeatedly
      - kill: {target: leader, every_seconds: 5, for_seconds: 2}
      - everything: [partition, kill, pause, latency] # any name, for faults that run concurrently and can overlap
      - random:                                       # any name, for faults that are chosen at random by weight
          mix: [partition, {kill: {weight: 3}}]
          every_seconds: 4
    seeds: [1, 2]                   # an axis; a single number is one seed
    expect: valid                   # or violation, or unknown; or with anomalies: {violation: lost write}
    until_violation: false          # true: stop at the first violation, and skip the remaining seeds
    clients: {concurrency: 10, rate_per_second: 100, mode: leader, timeout_seconds: 2, attempts: 3}  # mode: or pinned, or n2
    minimum_operations: 50
    checks: {time_limit_seconds: 60}
    require: {failover_seconds: 3, reads: {p95_ms: 20}}  # limits on availability and latency
    simulation: {delay_ms: 5, lost: 0.01}             # network, disks and clocks of a simulated cluster
    scenario: {name: ..., operations: [...], faults: [...]}  # explicit operations and faults instead of random ones
    explore: {replicas: [3, 5], network: false}       # what `rashomon explore` may randomize

Every combination of the axes is a case. For cases that differ in other keys, use `cases`. Each entry of `cases` is a separate
matrix. It can have any of the keys above except `name` and `description`, and inherits missing keys from the top level::

    cases:
      - {systems: {primary-backup: {replication: async}}, faults: kill, expect: violation}
      - {systems: multi-paxos, faults: kill}

A fault's mapping holds both its options and its schedule. The schedule is `every_seconds` and `first_seconds`, or `at_seconds`
(a list of fixed times), or a `trigger` such as `{log: snapshot written}`. `for_seconds` is the time until the fault is healed.
Inside a `mix`, a fault can have a `weight`. A `for_seconds` next to `mix` applies to each fault that does not set its own.
"""

from __future__ import annotations

import itertools
import logging
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any, Literal

import yaml
from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, PlainValidator, ValidationError, ValidationInfo

from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.faults.targets import part_problem
from rashomon.harness.campaign.case_names import with_unique_names
from rashomon.harness.campaign.check_point import check_point
from rashomon.harness.campaign.defaults import complete_case, complete_scenario, default_workload
from rashomon.harness.campaign.expectation import Expectation, check_anomaly_names, parse_expectation
from rashomon.harness.campaign.flows import complete_flows
from rashomon.harness.campaign.misplaced_limits import limit_advice, reject_misplaced_limits
from rashomon.harness.campaign.validate import (
    check_checker_options,
    check_client,
    check_fault_options,
    check_fit,
    check_scenario,
    check_system,
    check_workload,
    find_class,
    ignored_workload_options,
    leaderless_systems,
)
from rashomon.harness.checkers import CHECKERS
from rashomon.harness.checkers.checker import Checker
from rashomon.harness.errors import BadInput
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.files import PACKAGE_DIRECTORY
from rashomon.harness.history.values import show
from rashomon.harness.sources import is_description_path, short_name, source_of
from rashomon.harness.spec.require import RequireSpec
from rashomon.harness.spec.run import (
    MAX_PROGRAM_REPLICAS,
    MAX_REPLICAS,
    ChecksSpec,
    ClientsSpec,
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
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.system import System
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.yaml_document import Document, DocumentError, explain, read_document, validation_error
from rashomon.node.machine import Machine
from rashomon.node.machines import MACHINES
from rashomon.node.protocol import SERVER, SPARE
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import RenamedWord, renamed, unknown_name

_log = logging.getLogger(__name__)

BUILTIN_CAMPAIGNS = PACKAGE_DIRECTORY / "campaigns"
LATEST = "latest"
"""The name of the symbolic link in the results directory that points to the newest run."""
MAX_CASES = 10_000
_SYSTEM_DESCRIPTION_KEYS = ("run", "http", "client", "compose", "addresses")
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


# Items of the axes


def _parse_axis(value: Any, info: ValidationInfo) -> Any:
    """Return the value of `systems`, `workloads`, `faults` or `seeds` as a list. A single value becomes a list of one
    item.
    """
    if value is None or value == []:
        name = str(info.field_name)
        raise validation_error(f"no {name}: name at least one, for example `{name}: [{_EXAMPLES[name]}]`")
    return value if isinstance(value, list) else [value]


def _parse_name_and_options(item: Any, kind: str) -> tuple[str, dict[str, Any]]:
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


_ParsedSystem = tuple[SystemSpec, System]
"""A system as the campaign specifies it, and an instance with default options that is used to query its capabilities."""


def _parse_system(item: Any) -> _ParsedSystem:
    name, given = _parse_name_and_options(item, "system")
    options = {key: value for key, value in given.items() if key != "bugs"}
    bugs = given.get("bugs", [])
    bugs = [bugs] if isinstance(bugs, str) else bugs
    system = check_system(name, options, bugs)
    return SystemSpec(name=name, options=options, bugs=bugs), system


def _parse_workload(item: Any) -> Named:
    name, options = _parse_name_and_options(item, "workload")
    check_workload(name, options)
    return Named(name=name, options=options)


def _parse_seed(item: Any) -> int:
    if isinstance(item, bool) or not isinstance(item, int) or item < 0:
        raise validation_error(f"seed {item!r}: a seed is a whole number, 0 or more")
    return item


def _parse_nemesis(item: Any) -> NemesisSpec:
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
    stream, unnamed = _parse_stream(item), {*_TIMING, *recorded_fault_traits(name).script_options}
    options = {key: value for key, value in (content or {}).items() if key not in unnamed}
    return NemesisSpec(name=str(Named(name=name, options=options)), streams=[stream])


def _parse_stream(item: Any, delay: float = 0.0) -> FaultStream:
    """Parse a fault with its schedule, or a `mix`.

    The first injection is postponed by `delay`, a fraction of the interval, so that the faults of one nemesis do not
    all start at the same time.
    """
    if isinstance(item, dict) and "mix" in item:
        return _parse_mix(item)
    choice, schedule = _parse_choice(item)
    trigger = schedule.get("trigger", {"log": ""})
    if not isinstance(trigger, dict) or not {"log", "file", "step", "event", "kind"} & trigger.keys():
        raise validation_error(
            'a trigger is `{log: "a part of a line"}` or `{file: "*.dump", is: replaced}`, or on a simulated cluster '
            "`{event: send, kind: vote}`",
            "trigger",
        )
    if "trigger" in schedule and not {"log", "file", "step"} & trigger.keys():
        return _make_triggered_stream(choice, schedule)
    every = schedule.get("every_seconds", 6.0)
    if not {"first_seconds", "trigger"} & schedule.keys() and isinstance(every, int | float):
        schedule["first_seconds"] = round(2.0 + every * delay, 3)
    return _make_stream([choice], schedule)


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
            raise validation_error(f"{sorted(schedule)[0]} belongs next to `mix`, not inside it", "mix", number)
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
    return _make_stream(choices, {key: value for key, value in content.items() if key not in ("mix", "for_seconds")})


def _make_stream(choices: Sequence[FaultChoice], schedule: Mapping[str, Any]) -> FaultStream:
    if "at_seconds" in schedule and "every_seconds" in schedule:
        raise validation_error("`every_seconds` and `at_seconds` exclude each other: keep one")
    if "at_seconds" in schedule:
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
    name, given = _parse_name_and_options(item, "fault")
    options = {key: value for key, value in given.items() if key not in _TIMING}
    check_fault_options(name, options)
    fields = {key: given[key] for key in ("for_seconds", "weight") if key in given}
    choice = FaultChoice.model_validate({"fault": name, "options": options, **fields})
    return choice, {key: given[key] for key in _SCHEDULE if key in given}


# Files


class _CampaignEntry(BaseModel):
    """The keys that are allowed both at the top level of a campaign file and in each entry of `cases`.

    Fields without a description are described by the `RunSpec` field of the same name.
    """

    model_config = ConfigDict(extra="forbid", strict=True)

    systems: Annotated[list[Annotated[_ParsedSystem, PlainValidator(_parse_system)]], BeforeValidator(_parse_axis)] = (
        Field(
            default_factory=list,
            validate_default=True,
            description="The systems to test (required). Each item is the name of a built-in protocol or system, the path of a "
            "system description, `package.module:Class`, `maelstrom` for a program, a database URL, "
            "or `$NAME` for a URL in an environment variable. An "
            "item can have options and seeded bugs, as in `primary-backup: {replication: async, bugs: [NAME]}`. Every "
            "combination of `systems`, `workloads`, `faults` and `seeds` is a case.",
        )
    )
    workloads: Annotated[list[Annotated[Named, PlainValidator(_parse_workload)]], BeforeValidator(_parse_axis)] = Field(
        default=[],
        description="The workloads to run. Each item is a name, or a name with options, as in `register: {processes_per_key: "
        "3}`. The default is `register`, or the first workload of `machine` if that is set. If an external system's client "
        "does not support that workload, the default is the workload that best fits the client's methods.",
    )
    faults: Annotated[list[Annotated[NemesisSpec, PlainValidator(_parse_nemesis)]], BeforeValidator(_parse_axis)] = (
        Field(
            default=[NemesisSpec()],
            description="The faults to inject. Each item is a separate case: `none` (the default), a fault such as "
            "`partition`, a fault with options such as `kill: {target: leader, every_seconds: 5}`, a named list of "
            "overlapping faults such as `everything: [partition, kill]`, or a named random mix such as `random: {mix: "
            "[partition, kill]}`.",
        )
    )
    seeds: Annotated[list[Annotated[int, PlainValidator(_parse_seed)]], BeforeValidator(_parse_axis)] = Field(
        default=[1],
        description="The random seeds, as integers of 0 or more. Each seed is a separate case, and determines the operations "
        "and the faults with their times and targets.",
    )
    expect: Annotated[Expectation, PlainValidator(parse_expectation)] = Expectation()
    until_violation: bool = False
    absent_without_faults: list[str] = []
    cluster: Literal["local", "docker", "simulated"] = "local"
    replicas: int = Field(default=5, ge=1, le=MAX_PROGRAM_REPLICAS)
    names: list[ReplicaName] = Field(default=[], max_length=MAX_PROGRAM_REPLICAS)
    machine: str | None = None
    duration_seconds: float = Field(default=20.0, gt=0, le=86_400)
    recovery_seconds: float = Field(default=60.0, gt=0, le=3_600)
    minimum_operations: int = Field(default=50, ge=0)
    clients: ClientsSpec = ClientsSpec()
    checks: ChecksSpec = ChecksSpec()
    require: RequireSpec = RequireSpec()
    simulation: SimulationSpec = SimulationSpec()
    explore: ExploreSpec | None = None
    scenario: ScenarioSpec | None = None


class _File(BaseModel):
    """The keys that are allowed only at the top level of a campaign file."""

    model_config = ConfigDict(strict=True)

    name: str = Field(
        default="",
        pattern=r"^[A-Za-z0-9._-]*$",
        max_length=80,
        description="The name of the campaign in reports, and of its directory under `results/`. It can contain letters, "
        "digits, `.`, `_` and `-`, and cannot be `latest`. The default is the file's name without its extension.",
    )
    description: str = Field(default="", description="A sentence that tells readers what the campaign tests.")
    cases: list[dict[str, Any]] = Field(
        default=[],
        description="A list of entries, each of which is a separate matrix of cases. An entry can have any campaign key except "
        "`name`, `description` and `cases`, and inherits missing keys from the top level. Keys are inherited as a whole: an "
        "entry's `clients` replaces the top-level `clients` and is not merged with it.",
    )


class Overrides(BaseModel):
    """Command-line values that replace the campaign's values in every case. A field that is None replaces nothing.

    A case with a scenario keeps its own duration and number of replicas.
    """

    cluster: Literal["local", "docker", "simulated"] | None = None
    seed: int | None = None
    duration_seconds: float | None = None
    replicas: int | None = None
    systems: list[str] | None = None
    workloads: list[Any] | None = None
    defaults: Callable[[str], Mapping[str, Any]] | None = None
    """A function that maps a system's name to default values for the keys that a campaign entry omits."""

    def by_system(self, entry: dict[str, Any]) -> Iterator[tuple[int, dict[str, Any]]]:
        """Split an entry into one entry per system, apply `defaults` to each, and yield it with the system's index.

        If `defaults` is None, yield the entry unchanged with index 0. Limits describe the entry's own replicas and faults.
        """
        systems = entry.get("systems")
        if self.defaults is None or not systems:
            yield 0, entry
            return
        for number, system in enumerate(systems if isinstance(systems, list) else [systems]):
            name = next(iter(system), "") if isinstance(system, dict) else system
            unused = ("replicas", "faults") if entry.get("require") else ()
            defaults = {key: value for key, value in self.defaults(str(name)).items() if key not in unused}
            yield number, {**defaults, **entry, "systems": [system]}

    def apply(self, entry: dict[str, Any]) -> dict[str, Any]:
        changes = self.model_dump(exclude_none=True, exclude={"defaults"})
        if entry.get("scenario"):  # a scenario has fixed times and replica names
            changes = {key: value for key, value in changes.items() if key not in ("duration_seconds", "replicas")}
            if self.systems is not None and isinstance(entry["scenario"], dict):  # the point is about another system
                changes["scenario"] = {**entry["scenario"], "point": None}
        if "seed" in changes:
            changes["seeds"] = changes.pop("seed")
        return {**entry, **changes}


def builtin_campaigns() -> dict[str, Path]:
    """Return the campaigns that come with Rashomon, by name."""
    return {path.stem: path for path in sorted(BUILTIN_CAMPAIGNS.glob("*.yaml"))}


def find_campaign(path: Path) -> Path:
    """Resolve a campaign argument, which is either a path or the name of a built-in campaign such as `quickstart`.

    Raises `BadInput` if a bare name matches neither a file nor a built-in campaign.
    """
    if path.exists():
        return path
    campaigns = builtin_campaigns()
    if old_name := renamed(path.stem, campaigns):
        raise BadInput(str(old_name))
    if path.suffix or len(path.parts) != 1:
        return path
    if path.name not in campaigns:
        if path.name in PROTOCOLS or (BUILTIN_SYSTEMS_DIRECTORY / f"{path.name}.yaml").is_file():
            raise BadInput(
                f"{path.name} is a system, not a campaign: list it in a campaign file, as `systems: {path.name}`"
            )
        raise BadInput(
            f"{unknown_name('campaign', path.name, campaigns)}; to run your own file, include its extension, as in my.yaml"
        )
    return campaigns[path.name]


def describe_campaign(path: Path) -> str:
    """Return the `description` of the campaign in the file."""
    return str(read_document(path).data["description"])


def load_campaign(path: Path, overrides: Overrides | None = None) -> list[RunSpec]:
    """Return the cases of a campaign file, in the order in which the file lists them.

    A key or name that has since been renamed is accepted, with a warning that gives the new name. Raises `BadInput`
    with the file name and line number if the file contains an error.
    """
    return _load(read_document(path, max_items=MAX_CASES), overrides)[1]


def parse_campaign(data: Mapping[str, Any], path: Path, overrides: Overrides | None = None) -> list[RunSpec]:
    """Return the cases of a campaign given as a mapping, as if it had been read from `path`. Raises `BadInput` if it is
    invalid.
    """
    return _load(Document(path, yaml.safe_dump(dict(data), sort_keys=False)), overrides)[1]


def names_external_system(path: Path) -> bool:
    """Return whether the file is a system description, or a campaign that tests an external system.

    Raises `BadInput` if the file is not valid YAML.
    """
    is_description = _is_description(_read_campaign_or_system(path))
    return is_description or not all(source_of(name).is_python_class for name in system_names(path))


def system_names(path: Path) -> list[str]:
    """Return the systems of a campaign file, without validating it. A system description names itself."""
    if _is_description(data := _read_campaign_or_system(path)):
        return [str(path.resolve())]
    cases = data.get("cases")
    entries = [entry for entry in [data, *(cases if isinstance(cases, list) else ())] if isinstance(entry, dict)]
    named = [_locate_systems(entry, path.parent).get("systems") for entry in entries]
    items = [item for systems in named for item in (systems if isinstance(systems, list) else [systems])]
    return [str(next(iter(item), "") if isinstance(item, dict) else item) for item in items]


def _is_description(data: Mapping[str, Any]) -> bool:
    return any(key in data for key in _SYSTEM_DESCRIPTION_KEYS) and not {"systems", "cases"} & data.keys()


def _to_campaign_name(text: str) -> str:
    """Convert a string into a valid campaign name."""
    name = re.sub(r"[^A-Za-z0-9._-]+", "-", text)[:80]
    return "explored" if name == LATEST else name


def _read_campaign_or_system(path: Path) -> dict[str, Any]:
    data = read_document(path, number_keys=("results",), max_items=MAX_CASES).data
    return data if isinstance(data, dict) else {}


def campaign_entries(path: Path) -> list[dict[str, Any]]:
    """Split a campaign file into single-system campaigns, one for each system of each entry of `cases`.

    Each result holds only the keys that the file sets, and names external systems by absolute path. If the file is a
    system description, the result is one campaign that names only that system. Raises `BadInput` if the file is
    invalid.
    """
    if _is_description(_read_campaign_or_system(path)):
        if not is_description_path(path.name):
            raise BadInput(f"{path}: the name of a system description must end with .yaml: rename the file")
        make_system(str(path.resolve()))  # raises an error with a line number if the description is invalid
        return [{"name": _to_campaign_name(path.stem), "systems": str(path.resolve())}]
    document, cases = _load(read_document(path, max_items=MAX_CASES), None)
    top = {key: value for key, value in document.data.items() if key not in _File.model_fields}
    entries = [_locate_systems({**top, **entry}, path.parent) for entry in document.data.get("cases") or [{}]]
    return [
        {"name": _to_campaign_name(cases[0].campaign), **entry, "systems": system}
        for entry in entries
        for system in (entry["systems"] if isinstance(entry["systems"], list) else [entry["systems"]])
    ]


def _load(document: Document, overrides: Overrides | None) -> tuple[Document, list[RunSpec]]:
    """Load a campaign, replacing renamed keys and names by their current spelling. Return the updated document and its
    cases.
    """
    path = document.path
    while True:
        try:
            return document, _cases_of(document, path, overrides)
        except DocumentError as error:
            text = _replace_renamed_word(document.text, error)
            if text is None:
                raise
            _log.warning("%s", error)
            document = Document(path, text, max_items=MAX_CASES)


def _replace_renamed_word(text: str, error: DocumentError) -> str | None:
    """If the error is about a renamed key or name, return the campaign's text with the current spelling substituted.

    Return None for any other error, and if the replacement would be ambiguous: the old name occurs twice on its line,
    or the allowed values were renamed as well.
    """
    word = error.problem
    if not isinstance(word, RenamedWord) or error.line is None or word.old == "acknowledge":
        return None
    lines = text.split("\n")
    line = error.line - 1
    lines[line], count = re.subn(rf"(?<![\w-]){re.escape(word.old)}(?![\w-])", word.new, lines[line])
    return "\n".join(lines) if count == 1 else None


def _cases_of(document: Document, path: Path, overrides: Overrides | None) -> list[RunSpec]:
    if not isinstance(document.data, dict):
        raise document.error("a campaign must be a mapping, such as `systems: [multi-paxos]`")
    file_keys: dict[str, Any] = {key: value for key, value in document.data.items() if key in _File.model_fields}
    top = {key: value for key, value in document.data.items() if key not in file_keys}
    for key in _SYSTEM_DESCRIPTION_KEYS:
        if key in top:
            sentence = f"this file describes a system: list it in a campaign file, as `systems: {path.name}`"
            raise document.error(sentence, (key,))
    for key in top:
        if key not in _CampaignEntry.model_fields:
            known = [*_File.model_fields, *_CampaignEntry.model_fields]
            raise document.error(limit_advice(key) or unknown_name("key", key, known), (key,))
    try:
        file = _File.model_validate(file_keys)
    except ValidationError as error:
        raise document.error(*explain(error, _File)) from error
    name = file.name or path.stem
    if name == LATEST:
        raise document.error(f"results/{LATEST} points to the newest run: give the campaign another `name`", ("name",))
    specs: list[RunSpec] = []
    systems_by_name: dict[str, System] = {}
    for number, entry in enumerate(file.cases or [top]):
        overrides = overrides or Overrides()
        located = _locate_systems(overrides.apply({**top, **entry}), path.parent)
        for system_number, merged in overrides.by_system(located):
            try:
                reject_misplaced_limits(merged)
                merged, parts = _split_parts(merged)
                checked = _CampaignEntry.model_validate(merged)
                systems_by_name |= {named.name: system for named, system in checked.systems}
                specs += _make_cases(name, checked, entry, parts, MAX_CASES - len(specs))
            except ValidationError as error:
                problem, key_path = explain(error, _CampaignEntry)
                if key_path[:2] == ("systems", 0):
                    key_path = ("systems", system_number, *key_path[2:])
                inside = file.cases and key_path and key_path[0] in entry
                raise document.error(problem, ("cases", number, *key_path) if inside else key_path) from error
    for system in leaderless_systems(specs, systems_by_name):
        _log.warning(
            "%s: `mode: leader` cannot find the leader, because %s has no `leader_role`. Clients will switch replicas after a "
            "failure instead. To send all requests to one replica, use `mode: n1`",
            path,
            system,
        )
    for option, mode in ignored_workload_options(specs):
        _log.warning(
            "%s: `%s` has no effect with the client mode `%s`, in which each client sends all its operations to a single "
            "replica. Set `clients: {mode: leader}`, or remove the option",
            path,
            option,
            mode,
        )
    return with_unique_names(specs)


def _split_parts(entry: dict[str, Any]) -> tuple[dict[str, Any], dict[str, int]]:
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


def locate_system(name: str, directory: Path) -> str:
    """Return the absolute path of a system description, given a path relative to `directory` or a built-in system's
    name. A database URL loses its password. Any other name, such as the name of a protocol, is returned unchanged.
    """
    builtin = BUILTIN_SYSTEMS_DIRECTORY / f"{name}.yaml"
    return source_of(name).locate(directory) or (str(builtin) if builtin.is_file() else name)


def _locate_systems(entry: dict[str, Any], directory: Path) -> dict[str, Any]:
    """Return the campaign entry with each external system named by the absolute path of its description."""

    def locate_options(name: Any, options: Any) -> Any:
        return source_of(str(name)).locate_options(options, directory) if isinstance(options, dict) else options

    def locate(item: Any) -> Any:
        if isinstance(item, dict):
            return {locate(name): locate_options(name, options) for name, options in item.items()}
        return locate_system(item, directory) if isinstance(item, str) else item

    systems = entry.get("systems")
    if systems is None:
        return entry
    return {**entry, "systems": [locate(item) for item in systems] if isinstance(systems, list) else locate(systems)}


# Cases


def _make_cases(
    campaign: str, entry: _CampaignEntry, own_keys: Mapping[str, Any], parts: Mapping[str, int], max_cases: int
) -> Iterator[RunSpec]:
    """Yield a case for each combination of the entry's systems, workloads, faults and seeds.

    `own_keys` holds the entry's keys without the keys inherited from the top level. `parts` is the number of replicas
    of each kind, such as `server` or `spare`. Raises a validation error if there are more than `max_cases` cases.
    """
    _check_entry(entry, own_keys)
    nemeses = entry.faults if entry.scenario is None else [NemesisSpec(name=entry.scenario.name)]
    workloads: Sequence[Named | None] = entry.workloads or [None]
    if (count := len(entry.systems) * len(workloads) * len(nemeses) * len(entry.seeds)) > max_cases:
        sentence = f"a campaign can't have more than {MAX_CASES:,} cases, but it has {count + MAX_CASES - max_cases:,}"
        raise validation_error(sentence, "seeds")
    shared = {key: value for key, value in entry if key in RunSpec.model_fields}  # such as `cluster` and `clients`
    shared |= {"parts": parts, **entry.expect.as_spec_fields()}
    axes = enumerate(entry.systems), workloads, enumerate(nemeses)
    for (system_number, (named, system)), stated_workload, (nemesis_number, nemesis) in itertools.product(*axes):
        workload = stated_workload or default_workload(system, entry.machine)
        replicas = _count_replicas(entry, named, system, "systems", system_number)
        machine = WORKLOADS[workload.name].machine and (entry.machine or WORKLOADS[workload.name].machine)
        if machine:
            find_class(MACHINES, Machine, machine, "machine")
        check_client(system, workload, stated_workload is not None, "systems", system_number)
        name = ", ".join([str(named), workload.name, nemesis.name])
        given = dict(shared, campaign=campaign, case=name, seed=entry.seeds[0], replicas=replicas, machine=machine)
        given["cluster"] = _cluster_of(entry, named)
        stated = RunSpec.model_validate(dict(given, system=named, workload=workload, nemesis=nemesis))
        case = complete_case(stated, system)
        if WORKLOADS[workload.name].runs_flows:
            case = complete_flows(case, "duration_seconds" in entry.model_fields_set)
        check_fit(case, system, system_number, nemesis_number)
        check_anomaly_names(case)
        if case.scenario is not None:
            check_scenario(case, system)
            check_point(case, case.scenario)
            case = complete_scenario(case, own_keys)
        for seed in entry.seeds:
            yield case.model_copy(update={"seed": seed, "case": f"{name}, seed {seed}"})


def _check_entry(entry: _CampaignEntry, own_keys: Mapping[str, Any]) -> None:
    """Reject an entry that has conflicting keys, too many replicas, a kind of cluster that a system does not support,
    or an invalid checker.
    """
    if entry.until_violation and entry.expect.verdict != "violation":
        raise validation_error("`until_violation` needs `expect: violation`", "until_violation")
    if (limit := CLUSTER_KINDS[entry.cluster].max_replicas) is not None and entry.replicas > limit:
        sentence = (
            f"the {entry.cluster} cluster has at most {limit} replicas, not {entry.replicas}: use fewer, or `local`"
        )
        raise validation_error(sentence, "replicas")
    for number, (named, system) in enumerate(entry.systems):
        if (cluster := _cluster_of(entry, named)) not in system.clusters:
            sentence = f"{named.name} cannot run on a {cluster} cluster: use `cluster: {system.clusters[0]}`"
            raise validation_error(sentence, "systems", number)
    if entry.scenario is not None and {"faults", "scenario"} <= set(own_keys):
        raise validation_error("a scenario has its own faults: remove `faults`", "faults")
    for checker in entry.checks.checkers:
        find_class(CHECKERS, Checker, checker, "checks", "checkers")
    check_checker_options(entry.checks, "checks", "options")


def _cluster_of(entry: _CampaignEntry, named: SystemSpec) -> str:
    only_cluster = source_of(named.name).only_cluster
    return entry.cluster if only_cluster is None or "cluster" in entry.model_fields_set else only_cluster


def _count_replicas(entry: _CampaignEntry, named: SystemSpec, system: System, *key_path: str | int) -> int:
    """Return the number of replicas of a case. If the system fixes that number, the campaign must not contradict it.

    A single replica is always allowed, because `rashomon check-client` uses just one.
    """
    if entry.names and "replicas" not in entry.model_fields_set:
        return len(entry.names)
    if 0 < len(entry.names) < entry.replicas:
        raise validation_error(f"`names` lists {len(entry.names)} of {entry.replicas} replicas: name them all", "names")
    if system.default_parts and "replicas" not in entry.model_fields_set:
        return sum(system.default_parts.values())
    number = system.replicas
    if number is None or entry.replicas == 1:
        return entry.replicas
    if "replicas" in entry.model_fields_set and entry.replicas != number:
        raise validation_error(
            f"{short_name(named.name)} has {number} replica{'s' * (number != 1)}, not {entry.replicas}", *key_path
        )
    return number
