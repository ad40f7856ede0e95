"""Loads a YAML campaign file and expands it into cases, each of which is a `RunSpec`.

This module reads the file, and `cases.py` expands its entries. `defaults.py` fills in the defaults, and `validate.py` rejects
combinations that cannot work.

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

`cases.py` describes the schedule of a fault.
"""

from __future__ import annotations

import json
import logging
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from typing import Any, Literal

import yaml
from pydantic import BaseModel, ConfigDict, Field, TypeAdapter, ValidationError

from rashomon.checking.checkers.run.availability import Availability
from rashomon.checking.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.common.errors import BadInput
from rashomon.common.yaml_document import (
    Document,
    DocumentError,
    KeyPath,
    explain,
    read_document,
    to_list,
    validation_error,
)
from rashomon.harness.campaign.case_names import with_unique_names
from rashomon.harness.campaign.cases import MAX_CASES, CampaignEntry, make_cases, split_parts
from rashomon.harness.campaign.defaults import default_workload, with_own_keys
from rashomon.harness.campaign.ignored_settings import SettingEffects
from rashomon.harness.campaign.locate import (
    BUILTIN_CAMPAIGNS,
    DESCRIPTION_KEYS,
    locate_systems,
)
from rashomon.harness.campaign.moved_findings import SavedFinding
from rashomon.harness.campaign.recurrence import Recurrence, is_saved_finding
from rashomon.harness.campaign.unsent_operations import check_operation_names
from rashomon.harness.campaign.validate import leaderless_systems
from rashomon.harness.mappings import without_keys
from rashomon.harness.sources import is_description_path, source_of
from rashomon.harness.spec.accept import AcceptEntry
from rashomon.harness.spec.run import (
    RunSpec,
)
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.external_loader import reject_ignored_keys
from rashomon.harness.systems.http.document import DescriptionDocument
from rashomon.node.registry import unknown_name
from rashomon.secrets.set_up import STORED_SECRET, key_with_secret

_log = logging.getLogger(__name__)

LATEST = "latest"
"""The name of the symbolic link in the results directory that points to the newest run."""
REGRESSIONS = "regressions"
"""The name under which several campaigns run as one."""
SEARCH_STATE = "explore-real.json"
"""The file of a search on real replicas, next to which it saves a campaign for each finding."""
_REPLICAS_OF_DESCRIPTION = 3
_ACCEPT = TypeAdapter(dict[str, list[AcceptEntry]])
_EXAMPLES_BY_PATTERN = {
    "failover": "failover_seconds: 3",
    "(msgs|messages).per.op": "msgs_per_op: 30",
    "stable.latenc": "stable_latency_median_ms: 400, stable_latency_max_ms: 600",
    "outage|unavailab|downtime": "outage_seconds: 5",
    r"p\d\d|(^|_)latency_|max_latency": "p95_ms: 200",
    "success": "success_rate: 0.9",
    "replicas_recover": "all_replicas_recover: true",
    "^(limits?|slos?|slas?|availability|requires|required|requirements?)$": "failover_seconds: 3, outage_seconds: 5",
}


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
    description: str = Field(default="", description="A sentence on what the campaign tests.")
    symptoms: list[dict[str, Any]] = Field(
        default=[],
        description="In the file of a finding, the facts by which an entry of `accept` recognizes that finding.",
    )
    recurrence: Recurrence = Field(
        default=Recurrence(),
        description="How often a search has reproduced the finding that it saved in this file, as in `{shown: 3, runs: 4}`. "
        "`rashomon run --expect valid` derives the number of repeats from it.",
    )
    cases: list[dict[str, Any]] = Field(
        default=[],
        description="A list of entries, each of which is a separate matrix of cases. An entry inherits missing keys from "
        "the top level. Its own keys, such as `clients`, replace those of the top level, and are not merged with them.",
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
        for number, system in enumerate(to_list(systems)):
            unused = ("replicas", "faults") if entry.get("require") else ()
            defaults = without_keys(self.defaults(_system_name(system)), unused)
            yield number, {**defaults, **entry, "systems": [system]}

    def apply(self, entry: dict[str, Any]) -> dict[str, Any]:
        changes = self.model_dump(exclude_none=True, exclude={"defaults"})
        if entry.get("scenario"):  # a scenario has fixed times and replica names
            changes = without_keys(changes, ("duration_seconds", "replicas"))
            if self.systems is not None and isinstance(entry["scenario"], dict):  # the point is about another system
                changes["scenario"] = {**entry["scenario"], "point": None}
        if "seed" in changes:
            changes["seeds"] = changes.pop("seed")
        return {**entry, **changes}


def reject_ignored_overrides(overrides: Overrides, cases: Sequence[RunSpec]) -> None:
    """Raise `BadInput` if the duration or the number of replicas is replaced, but only scenarios with other values are run."""
    for key, noun in (("duration_seconds", "duration"), ("replicas", "number of replicas")):
        value = getattr(overrides, key)
        if value is not None and all(case.scenario and getattr(case, key) != value for case in cases):
            raise BadInput(f"the given {noun} has no effect on a scenario: change `{key}` in the campaign instead")


def describe_campaign(path: Path) -> str:
    """Return the `description` of the campaign in the file."""
    return str(read_document(path).data["description"])


def load_campaign(path: Path, overrides: Overrides | None = None) -> list[RunSpec]:
    """Return the cases of a campaign file, in the order in which the file lists them.

    Raises `BadInput` with the file name and line number if the file contains an error.
    """
    try:
        document = read_document(path, max_items=MAX_CASES)
    except BadInput:
        # A description may have keys that no campaign can have, such as statuses. `_load` says what the file is.
        document = _read_campaign_or_system_document(path)
        if not isinstance(document.data, dict) or not _is_description(document.data):
            raise
    return _load(document, overrides)


def load_description(path: Path, overrides: Overrides) -> list[RunSpec]:
    """Return the cases of a campaign that names only the system description in `path`, and so has no faults."""
    (entry,) = campaign_entries(path)
    system = make_system(entry["systems"])
    if not (system.replicas or system.case_defaults.listed_replicas or system.case_defaults.default_parts):
        entry["replicas"] = _REPLICAS_OF_DESCRIPTION
    try:
        return list(map(with_own_keys, parse_campaign(entry, path, overrides, is_generated=True)))
    except DocumentError as error:  # its line number is that of the generated campaign
        raise BadInput(f"{path}: {error.problem}") from error


def describes_system(path: Path) -> bool:
    """Return whether the file is a system description. Raises `BadInput` if it is not valid YAML."""
    return path.is_file() and _is_description(_read_campaign_or_system(path))  # a pipe can be read only once


def is_regression_test(path: Path) -> bool:
    """Return whether the file is a saved finding that depends on timing, and has been changed to expect `valid`.

    The finding of a flow has no `symptoms`. It forces the order of its requests, and repeats them within one run.
    """
    with suppress(BadInput):  # loading reports it
        data = _read_campaign_or_system(path) if path.is_file() else {}
        return is_saved_finding(data) and "symptoms" in data and data.get("expect", "valid") == "valid"
    return False


def parse_campaign(
    data: Mapping[str, Any], path: Path, overrides: Overrides | None = None, is_generated: bool = False
) -> list[RunSpec]:
    """Return the cases of a campaign given as a mapping, as if it had been read from `path`. Raises `BadInput` if it is
    invalid. If the campaign `is_generated`, it may have settings without effect, because no user can change them.
    """
    return _load(Document(path, yaml.safe_dump(dict(data), sort_keys=False)), overrides, is_generated)


def parse_generated_json(text: str) -> list[RunSpec]:
    """Like `parse_campaign`, but much faster, because errors have no line numbers. A search loads hundreds of campaigns."""
    document = Document(Path("entry"), "")
    document.data = json.loads(text)
    return _load(document, None, is_generated=True)


def names_external_system(path: Path) -> bool:
    """Return whether the file is a system description, or a campaign that tests an external system.

    Raises `BadInput` if the file is not valid YAML.
    """
    return describes_system(path) or not all(source_of(name).is_python_class for name in system_names(path))


def cluster_names(path: Path) -> list[str]:
    """Return the values of `cluster` in a campaign file, without validating it."""
    return [str(entry.get("cluster")) for entry in _raw_entries(_read_campaign_or_system(path))]


def _raw_entries(data: dict[str, Any]) -> list[dict[str, Any]]:
    cases = data.get("cases")
    return [entry for entry in [data, *(cases if isinstance(cases, list) else ())] if isinstance(entry, dict)]


def system_names(path: Path) -> list[str]:
    """Return the systems of a campaign file, without validating it. A system description names itself."""
    if _is_description(data := _read_campaign_or_system(path)):
        return [str(path.resolve())]
    named = [_locate(entry, data, path).get("systems") for entry in _raw_entries(data)]
    return [_system_name(item) for systems in named for item in to_list(systems)]


def _locate(entry: dict[str, Any], campaign: Mapping[str, Any], path: Path) -> dict[str, Any]:
    """Return an entry of the campaign in `path`, with absolute paths for its systems."""
    if is_saved_finding(campaign) and "systems" in entry:
        is_in_search = path.with_name(SEARCH_STATE).exists()
        entry = {**entry, "systems": SavedFinding(path, is_in_search).in_own_checkout(entry["systems"])}
    return locate_systems(entry, path.parent)


def _system_name(item: Any) -> str:
    return str(next(iter(item), "") if isinstance(item, dict) else item)


def _is_description(data: Mapping[str, Any]) -> bool:
    return any(key in data for key in DESCRIPTION_KEYS) and not {"systems", "cases"} & data.keys()


def _to_campaign_name(text: str) -> str:
    """Convert a string into a valid campaign name."""
    name = re.sub(r"[^A-Za-z0-9._-]+", "-", text)[:80]
    return "explored" if name == LATEST else name


def _read_campaign_or_system_document(path: Path) -> Document:
    return read_document(path, number_keys=("results",), max_items=MAX_CASES, kind=DescriptionDocument)


def _read_campaign_or_system(path: Path) -> dict[str, Any]:
    data = _read_campaign_or_system_document(path).data
    return data if isinstance(data, dict) else {}


@cache
def _warn_once(warning: str) -> None:
    _log.warning("warning: %s", warning)


def campaign_entries(path: Path, is_simulated: bool = False) -> list[dict[str, Any]]:
    """Split a campaign file into single-system campaigns, one for each system of each entry of `cases`.

    Each result holds only the keys that the file sets, and names external systems by absolute path. If the file is a
    system description, the result is one campaign that names only that system. Raises `BadInput` if the file is
    invalid. `is_simulated` says that the caller will replace the kind of cluster.
    """
    if describes_system(path):
        if not is_description_path(path.name):
            raise BadInput(f"{path}: the name of a system description must end with .yaml: rename the file")
        system = make_system(str(path.resolve()))  # raises an error with a line number if the description is invalid
        reject_ignored_keys(str(path))
        for warning in check_operation_names(str(path), system, [default_workload(system, None)]):
            _warn_once(warning)
        return [{"name": _to_campaign_name(path.stem), "systems": str(path.resolve())}]
    left_to_search = ("clients", "checks.options", *(("simulation",) if is_simulated else ()))
    document = read_document(path, max_items=MAX_CASES)
    cases = _load(document, None, left_to_search=left_to_search)
    top = without_keys(document.data, _File.model_fields)
    entries = [_locate({**top, **entry}, document.data, path) for entry in document.data.get("cases") or [{}]]
    return [
        {"name": _to_campaign_name(cases[0].campaign), **_with_symptoms(entry, path.parent), "systems": system}
        for entry in entries
        for system in to_list(entry["systems"])
    ]


def _load(
    document: Document, overrides: Overrides | None, is_generated: bool = False, left_to_search: Collection[str] = ()
) -> list[RunSpec]:
    """Return the cases of a campaign. The effect of the sections `left_to_search` depends on the choices of a search, so it
    is not checked.
    """
    path = document.path
    cases, effects = _cases_of(document, overrides or Overrides())
    is_builtin = path.resolve().parent == BUILTIN_CAMPAIGNS.resolve()  # it is written for all kinds of cluster
    is_in_search = path.match("finding-*.yaml") and path.with_name(SEARCH_STATE).exists()
    is_finding = is_in_search or is_saved_finding(document.data)
    if not (is_generated or is_builtin or is_in_search):
        _reject_secrets(document)
    if not (is_generated or is_builtin or is_finding):
        _check_effects(document, effects, left_to_search)
        _check_systems(path, cases)
    return cases if is_generated or is_finding else list(map(with_own_keys, cases))


def _reject_secrets(document: Document) -> None:
    """Reject a password in the options or the scripts of a campaign. A replay needs them, so they cannot be redacted."""

    def stored(entry: Mapping[str, Any]) -> dict[str, Any]:
        return {key: entry.get(key) for key in ("systems", "faults", "checks")}

    cases = list(map(stored, document.data.get("cases") or ()))
    if place := key_with_secret({**stored(document.data), "cases": cases}):
        raise document.error(STORED_SECRET, place)


def _check_effects(document: Document, effects: SettingEffects, unchecked_owners: Collection[str]) -> None:
    """Reject a setting that has no effect in any case, neither with the overrides nor as the file is written.

    A file that is right can thus be run with other flags. The other ignored settings get a warning.
    """
    if useless := effects.useless():
        with suppress(DocumentError):
            useless &= _cases_of(document, Overrides())[1].useless()
    ignored = {name: setting for name, setting in effects.ignored.items() if setting.owner not in unchecked_owners}
    for setting in (setting for name, setting in ignored.items() if name in useless):
        raise document.error(str(setting), setting.place)
    for setting in ignored.values():
        _log.warning("warning: %s", document.error(str(setting), setting.place))


def _check_systems(path: Path, cases: Sequence[RunSpec]) -> None:
    systems_by_name = {name: make_system(name) for name in dict.fromkeys(case.system.name for case in cases)}
    for name, system in systems_by_name.items():
        reject_ignored_keys(name)
        workloads = [case.workload for case in cases if case.system.name == name]
        for warning in check_operation_names(name, system, workloads):
            _log.warning("warning: %s", warning)
    for name in leaderless_systems(cases, systems_by_name):
        _log.warning(
            "%s: `mode: leader` cannot find the leader, because %s has no `leader_role`. Clients will switch replicas after a "
            "failure instead. To send all requests to one replica, use `mode: n1`",
            path,
            name,
        )


def _cases_of(document: Document, overrides: Overrides) -> tuple[list[RunSpec], SettingEffects]:
    path = document.path
    if not isinstance(document.data, dict):
        raise document.error("a campaign must be a mapping, such as `systems: [multi-paxos]`")

    top = without_keys(document.data, _File.model_fields)
    for key in DESCRIPTION_KEYS:
        if key in top:
            sentence = f"this file describes a system: list it in a campaign file, as `systems: {path.name}`"
            raise document.error(sentence, (key,))
    for key in top:
        if key not in CampaignEntry.model_fields:
            known = [*_File.model_fields, *CampaignEntry.model_fields]
            raise document.error(limit_advice(key) or unknown_name("key", key, known), (key,))
    try:
        file = _File.model_validate(document.data)  # it ignores the other keys
    except ValidationError as error:
        raise document.error(*explain(error, _File)) from error
    name = file.name or path.stem
    if name == LATEST:
        raise document.error(f"results/{LATEST} points to the newest run: give the campaign another `name`", ("name",))
    specs: list[RunSpec] = []
    effects = SettingEffects()
    for number, entry in enumerate(file.cases or [top]):
        located = _locate(overrides.apply({**top, **entry}), document.data, path)
        for system_number, merged in overrides.by_system(located):
            place_in_file = partial(_place_in_file, entry if file.cases else {}, number, system_number)
            try:
                reject_misplaced_limits(merged)
                merged, parts = split_parts(_with_symptoms(merged, path.parent))
                checked = CampaignEntry.model_validate(merged)
                on_case = partial(effects.add_case, place_in_file)
                specs += make_cases(name, checked, entry, parts, MAX_CASES - len(specs), on_case)
            except ValidationError as error:
                problem, key_path = explain(error, CampaignEntry)
                raise document.error(problem, place_in_file(key_path)) from error
    return with_unique_names(specs), effects


def _with_symptoms(entry: dict[str, Any], directory: Path) -> dict[str, Any]:
    """Return the campaign entry with the symptoms of the findings that it accepts, so that it no longer needs their files."""
    accept = _ACCEPT.validate_python({"accept": entry.get("accept", [])})["accept"]
    if any(item.finding for item in accept):
        return {**entry, "accept": [item.with_symptoms(directory).model_dump() for item in accept]}
    return entry


def _place_in_file(own_keys: Mapping[str, Any], number: int, system_number: int, key_path: KeyPath) -> KeyPath:
    """Translate a path in an entry to a path in the file. `own_keys` holds the keys of the item `number` of `cases`."""
    if key_path[:2] == ("systems", 0):
        key_path = ("systems", system_number, *key_path[2:])
    return ("cases", number, *key_path) if key_path and key_path[0] in own_keys else key_path


def limit_advice(key: object) -> str | None:
    """Return a message that points to `require` if an unknown key looks like a limit, or else None."""
    for pattern, example in _EXAMPLES_BY_PATTERN.items():
        if re.search(pattern, str(key).lower()):
            return f"unknown key {key!r}: limits belong under the case's key `require`, as in `require: {{{example}}}`"
    return None


def reject_misplaced_limits(entry: Mapping[str, Any]) -> None:
    """Raise a validation error if a campaign entry has a limit anywhere but under `require`."""
    for *parents, key in _keys_outside_require(entry):
        if advice := limit_advice(key):
            raise validation_error(advice, *parents, key)
    checks = entry.get("checks")
    if isinstance(checks, dict) and "require" in checks:
        raise validation_error("`require` belongs next to `checks`, not inside it", "checks", "require")


def _keys_outside_require(entry: Mapping[str, Any]) -> Iterator[KeyPath]:
    """Yield the paths of the keys in the places where users look for limits. Their own checkers' options are skipped."""
    places: list[KeyPath] = [(), ("checks",), ("clients",), ("expect",)]
    places += [("checks", "options", checker) for checker in (Availability.name, REQUIREMENTS)]
    for place in places:
        value: Any = entry
        for step in place:
            value = value.get(step) if isinstance(value, dict) else None
        yield from ((*place, key) for key in (value if isinstance(value, dict) else ()))
