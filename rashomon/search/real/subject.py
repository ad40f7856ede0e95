"""The subject of a search on real replicas: an external system, with the workloads and faults that its campaign allows."""

from __future__ import annotations

import json
import logging
import math
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from copy import copy
from dataclasses import replace
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any

from rashomon.checking.history.flow_trials import FLOWS
from rashomon.checking.history.operations import TRANSACTION
from rashomon.common.errors import BadInput, MissingAbility
from rashomon.common.fault_catalog import FAULTS, fault_traits, ignored_options
from rashomon.common.text import no_effect
from rashomon.common.yaml_document import DocumentError
from rashomon.faults.fault import RunContext
from rashomon.faults.traits import OptionsByName
from rashomon.harness.campaign.consistency import workload_for_promise
from rashomon.harness.campaign.defaults import distinct_workloads, functions_of, own_key_options
from rashomon.harness.campaign.ignored_settings import ignored_in_faults
from rashomon.harness.campaign.load import parse_generated_json
from rashomon.harness.campaign.requirements import check_upgrades
from rashomon.harness.campaign.validate import fault_context
from rashomon.harness.clusters.capabilities import why_not_on_this_processor
from rashomon.harness.diagnosis.fault_kinds import PROMOTION, RESTART
from rashomon.harness.mappings import only_keys, without_empty, without_keys
from rashomon.harness.sources import short_name, source_of
from rashomon.harness.spec.run import ExploreSpec, FaultChoice, FaultStream, NemesisSpec, RunSpec
from rashomon.harness.systems.by_name import make_system, with_consistency
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.maintenance import problem_of_maintenance
from rashomon.harness.systems.promotion_commands import can_promote
from rashomon.harness.systems.routers import has_routers
from rashomon.harness.workloads import WORKLOADS, stated_options
from rashomon.node.registry import UnknownName
from rashomon.search.real.choice import Allowances, FaultItem, Load, RunChoice, split_named
from rashomon.search.real.failed_restart import why_no_restart
from rashomon.search.real.playbook import DEFAULT_FAULTS, FAULTS_BETWEEN_REPLICAS, MILD_LATENCY, Faults

_log = logging.getLogger(__name__)

Entry = dict[str, Any]
"""A campaign as a plain mapping, with the same structure as its YAML file."""

_NOT_KEPT = (
    "systems",
    "workloads",
    "faults",
    "seeds",
    "expect",
    "until_violation",
    "absent_without_faults",
    "explore",
    "scenario",
    "replicas",
    "require",
)
WITHOUT_MODEL = {"checkers": ["availability"]}
"""The `checks` of a test of values."""
_DEFAULT_REPLICAS = 3
_NETWORKS = tuple({"delay_ms": 0, "jitter_ms": mean_ms, "overtaking": 1} for mean_ms in (0.3, 5, 50))


class Subject:
    """One system of a campaign to explore on real replicas. Settings that the campaign makes explicitly are never
    randomized.
    """

    def __init__(self, entry: Entry, cases: Sequence[RunSpec]) -> None:
        """Create the subject. `entry` is an item of `campaign_entries`, and `cases` are the entry's cases that are to
        be explored.
        """
        self.entry = entry
        self.cases = cases
        first = cases[0]
        self.name = str(first.system.model_copy(update={"options": first.system.stated_values}))
        self.system = with_consistency(make_system(first.system.name), first.consistency)
        self.allowances = Allowances()
        self.short_name = short_name(first.system.name)
        self.description_file = source_of(first.system.name).copied_file
        self.is_builtin = Path(first.system.name).parent == BUILTIN_SYSTEMS_DIRECTORY
        self.explore = first.explore or ExploreSpec()
        self.fixed_keys = without_keys(entry, _NOT_KEPT)
        """The campaign keys that are copied into every generated run."""
        self.stated_clients: Mapping[str, Any] = entry.get("clients", {})
        self.max_seconds: float = entry.get("duration_seconds", math.inf)
        self.require = entry.get("require")
        """The campaign's limits. They apply only to the runs of `as_written`."""
        self.system_options = first.system.stated_values
        client = self.system.client_interface
        self.mild_patterns = MILD_LATENCY if client and client.needs_mild_latency else {}
        self.workloads: dict[str, list[dict[str, Any]]] = {}
        """The workloads to run, each with the sets of options that the campaign gives for it."""
        if "workloads" not in entry:
            preferred = client.search_workloads if client else {}
            self.workloads = {name: list(map(dict, choices)) for name, choices in preferred.items()}
            self.workloads = self.workloads or {name: [{}] for name in distinct_workloads(self.system)}
        for case in cases if "workloads" in entry else ():
            self.workloads.setdefault(case.workload.name, []).append(stated_options(case.workload))
        stated_flows = self.workloads.pop(FLOWS, [] if "workloads" in entry else [{}])
        flows = self.system.http.flow_names if self.system.http else []
        self.flow_options: list[dict[str, Any]] = [
            {**options, "flow": name}
            for options in stated_flows
            for name in flows
            if options.get("flow") in (None, "", name)
        ]
        """The options of the workload `flows` for each run that searches a flow. That workload is not in `workloads`."""
        self.campaign_faults: dict[str, list[FaultItem]] = {}
        """The lists of faults that the campaign defines, keyed by nemesis name."""
        for case in cases if "faults" in entry else ():
            items, name = [_as_item(stream) for stream in case.nemesis.streams], case.nemesis.name
            if items not in self.campaign_faults.values():
                self.campaign_faults[
                    f"{name} ({len(self.campaign_faults) + 1})" if name in self.campaign_faults else name
                ] = items
        self.replicas: list[Any] = self.explore.replicas or [entry.get("replicas") or self._default_replicas()]
        """The cluster sizes to choose from, as values of the campaign key `replicas`."""
        self.services = self.system.services(first.replicas)
        is_real_cluster = self.system.client_interface is not None and not first.cluster_kind.is_simulated
        can_aim = not (self.system.traits.is_attached or self.services.reserved or has_routers(self.system))
        self.may_show_leader = is_real_cluster and can_aim and self.replicas != [1]
        """Whether a run may find a leader by its writes."""
        varies_network = first.cluster_kind.is_simulated and self.explore.network and "simulation" not in entry
        self.networks = _NETWORKS if varies_network else ()
        """The values of the campaign key `simulation` to choose from."""

    def allowing(self, allowances: Allowances) -> Subject:
        """Return the subject whose new runs have these allowances, and the workloads that suit its weaker promise."""
        if allowances == self.allowances:
            return self
        subject = copy(self)
        subject.allowances = allowances
        subject.entry = {**self.entry, **self._keys_of(allowances)}
        subject.system = with_consistency(self.system, allowances.consistency)
        names = filter(None, (workload_for_promise(subject.system, name) for name in self.workloads))
        subject.workloads = {name: self.workloads.get(name, [{}]) for name in names}
        return subject

    def _keys_of(self, allowances: Allowances) -> Entry:
        return without_empty({**vars(allowances), "levels": {**self.fixed_keys.get("levels", {}), **allowances.levels}})

    def kind_of_flow(self, name: str) -> str:
        """Return whether a name of the workload `flows` selects a `flow` or a `recording`."""
        return "flow" if self.system.http is None or name in self.system.http.flows else "recording"

    def missing_roles(self, has_shown_leader: bool) -> list[str]:
        """Return the targets of the playbook for which a fault hits a random replica instead."""
        if self.system.leader_role is None and not has_shown_leader:
            return ["leader", "follower"]
        return ["follower"] if self.replicas == [1] else []

    def _default_replicas(self) -> int:
        """Return the default cluster size. It is 3, unless the system fixes the size or the campaign names a replica
        such as n5. A campaign with limits has the same size as in `rashomon run`.
        """
        is_fixed = self.require or "names" in self.entry
        sized = None if is_fixed else self._case_with(replicas=_DEFAULT_REPLICAS)
        return (sized or self.cases[0]).replicas

    def _case_with(self, **keys: Any) -> RunSpec | None:
        """Return the first case of the campaign with these keys replaced, or None if it is then invalid."""
        try:
            return load_entry({**self.entry, **keys})[0]
        except BadInput:
            return None

    def new_choice(self, workload: str, options: OptionsByName, seed: int) -> RunChoice:
        """Return a run without faults that leaves as much as possible to the campaign."""
        return RunChoice(
            system=self.short_name,
            system_options={**self.search_options, **self.system_options},
            workload=workload,
            workload_options=dict(options),
            replicas=self.replicas[0],
            seed=seed,
            skips_idle_time=bool(self.entry.get("skip_idle_time")),
            has_maintenance=bool(self.entry.get("maintenance")),
            allowances=self.allowances,
        )

    def campaign(self, choice: RunChoice) -> Entry:
        """Return the campaign whose only case is this run."""
        campaign = {
            "systems": named(self.cases[0].system.name, choice.system_options),
            "workloads": named(choice.workload, choice.workload_options),
            "replicas": choice.replicas,
            **self.fixed_keys,
        }
        chosen = {
            "duration_seconds": choice.seconds,
            "clients": {**self.stated_clients, **without_empty(vars(choice.load))},
            "simulation": choice.network,
            "recovery_seconds": choice.recovery_seconds,
            "checks": choice.is_value_test and WITHOUT_MODEL,
            "require": choice.has_limits and self.require,
        }
        campaign |= without_empty(chosen) | self._keys_of(choice.allowances)
        if self.cases[0].accepted_files:  # a search avoids a failed start only once it has seen it
            campaign.setdefault("synced_files", [])
        campaign["seeds"] = choice.seed
        campaign["faults"] = {choice.faults_name: choice.faults} if choice.faults else "none"
        for key, is_on in (("skip_idle_time", choice.skips_idle_time), ("maintenance", choice.has_maintenance)):
            if is_on:
                campaign.setdefault(key, True)
            elif campaign.get(key):
                del campaign[key]
        return campaign

    def case(self, choice: RunChoice) -> RunSpec:
        """Return the specification of a run. Raises `BadInput` if the run is invalid."""
        (case,) = load_entry(self.campaign(choice))
        return case

    def campaign_for_users(self, choice: RunChoice) -> Entry:
        """Return the campaign of a run without the options of faults that have no effect, which `rashomon run` rejects."""
        if self.why_impossible(choice):
            return self.campaign(choice)
        case, faults = self.case(choice), []
        for item, stream in zip(choice.faults, case.nemesis.streams, strict=True):
            alone = case.model_copy(update={"nemesis": NemesisSpec(streams=[stream])})
            ignored = {setting.key for setting in ignored_in_faults(alone, self.system) if not setting.is_tolerated}
            name, options = split_named(item) if "mix" not in item else ("", {})
            kept = without_keys(options, ignored)
            faults.append({name: kept} if name else item)
        return self.campaign(replace(choice, faults=faults))

    def why_impossible(self, choice: RunChoice) -> str | None:
        failures = (why_no_restart(self.system, fault, options) for fault, options in choice.named_faults)
        return next(filter(None, failures), None) or why_impossible(self.campaign(choice))

    def common_obstacle(self, faults: Faults) -> str | None:
        """Return a reason against one of the faults that has the same words for all faults which it rules out."""
        needs_peers = self.replicas == [1] and not FAULTS_BETWEEN_REPLICAS.isdisjoint(faults)
        too_small = "faults between replicas need 2 replicas or more" if needs_peers else None
        return why_not_on_this_processor(self.system, faults) or too_small

    def with_load(self, choice: RunChoice, **clients: Any) -> RunChoice:
        """Return the run with these keys of `clients`, except those that the campaign states."""
        return replace(choice, load=choice.load.updated({**clients, **self.stated_clients}))

    def without_cas(self, choice: RunChoice) -> RunChoice:
        """Return the run without compare-and-set operations, if the workload and the campaign allow that."""
        simpler = replace(choice, workload_options={"cas": 0, **choice.workload_options})
        return choice if self.why_impossible(simpler) else simpler

    @property
    def first_workload(self) -> str:
        """The name of the workload that runs use by default, or "" if there is none."""
        return next(iter(self.workloads), "")

    @property
    def may_skip_idle_time(self) -> bool:
        return bool(self.entry.get("skip_idle_time", True))

    @cached_property
    def allows_maintenance(self) -> bool:
        """Whether a run may have maintenance. Raises `BadInput` if the system's maintenance cannot work."""
        if "maintenance" in self.entry or self.cases[0].cluster_kind.is_simulated or not self.system.maintenance:
            return bool(self.entry.get("maintenance"))
        case = self.case_for_client_check.model_copy(update={"maintenance": True})
        if problem := problem_of_maintenance(case, self.system):
            raise BadInput(problem)
        return True

    @property
    def search_options(self) -> OptionsByName:
        """The defaults of the system's options in a search, such as a low threshold for snapshots."""
        return {} if self.cases[0].cluster_kind.is_simulated else self.system.search_options

    @property
    def case_for_client_check(self) -> RunSpec:
        """The first case, with a cluster size that the search uses. A system may not work with the default of campaigns."""
        sized = self._case_with(replicas=self.replicas[0]) or self.cases[0]  # the campaign's faults may need more
        options = {**sized.system.options, **self.search_options, **self.system_options}
        system = sized.system.model_copy(update={"options": options})
        return self.cases[0].model_copy(update={"system": system, "replicas": sized.replicas, "parts": sized.parts})

    def added_options(self, workload: str, stated: OptionsByName) -> dict[str, Any]:
        """Return the options with which a workload also deletes keys, or at least leaves some writes alone."""
        if (case := self._case_with(workloads=named(workload, stated))) is None:
            return {}  # the runs are rejected for the same reason
        return own_key_options(case)

    def as_written(self, case: RunSpec, seed: int) -> RunChoice:
        """Return a case as `rashomon run` would run it, with the campaign's limits and with nothing randomized."""
        faults = [_as_item(stream) for stream in case.nemesis.streams]
        choice = replace(
            self.new_choice(case.workload.name, stated_options(case.workload), seed),
            system_options=case.system.stated_values,
            replicas=self.entry.get("replicas") or case.replicas,
            seconds=case.duration_seconds,
            load=Load(case.clients.concurrency).updated(self.stated_clients),
            has_limits=True,
        )
        return choice.with_faults(f"{case.nemesis.name} with limits", faults)

    @cached_property
    def has_request_ids(self) -> bool:
        """Whether every change carries a request ID. Otherwise a resent request may rightly take effect twice."""
        client = self.system.client_interface
        return (
            client is not None
            and client.uses_request_ids
            and all(
                function != TRANSACTION and WORKLOADS[workload].is_read({"f": function, "key": "", "value": None})
                for workload in self.workloads
                for function in client.functions_without_request_id.intersection(functions_of(workload))
            )
        )

    @property
    def starts_local_clusters(self) -> bool:
        """Whether each run starts its replicas as processes in new namespaces."""
        is_local = self.cases[0].cluster_kind.runs_on_this_machine
        return is_local and not (self.system.traits.is_attached or self.system.traits.needs_docker)

    @property
    def has_movable_clusters(self) -> bool:
        """Whether a description has all that another process or machine needs to start a cluster."""
        return self.starts_local_clusters and self.description_file is not None

    @property
    def can_be_alone(self) -> bool:
        """Whether the search may run this system with a single replica.

        If the campaign sets the cluster sizes, they must include 1. Otherwise the system must support a single replica,
        and the campaign must allow killing all replicas.
        """
        if self.explore.replicas or "replicas" in self.entry:
            return 1 in self.replicas
        return self.system.supports_single_replica and self.allowed("kill", {"target": "all"}) is not None

    def allowed(self, fault: str, options: OptionsByName) -> FaultItem | None:
        """Return the fault with `options` and the campaign's options for it merged. Return None if the campaign does
        not list this fault, or lists it only with conflicting options.

        A campaign without `faults` allows the system's `survived_faults`, and the default faults that are not among
        them. If `options` has a `for_seconds` that is longer than the campaign's, it is shortened.
        """
        if why_no_restart(self.system, fault, options):
            return None
        declared = self.declared_options(fault)
        if "faults" not in self.entry and not declared:
            targets = {name: value for name, value in options.items() if name == "target"}
            if (
                fault in DEFAULT_FAULTS
                and fault_traits(fault).category == RESTART
                and self.allowed("kill", targets) is None
            ):
                return None  # the signal may simply kill a replica
            return {fault: dict(options)} if self._is_explored_by_default(fault) else None
        for stated in declared:
            max_seconds = stated.pop("for_seconds", math.inf)
            if "faults" not in self.entry and options.get("power") is False:
                stated.pop("power", None)  # a system that survives a power loss survives a crash
            fixed = {"power": False, **stated}
            has_conflict = any(fixed.get(name, value) != value for name, value in options.items())
            if not has_conflict and not self._overrides(fault, stated, options):
                if options.get("for_seconds", 0) > max_seconds:
                    stated["for_seconds"] = max_seconds
                return {fault: {**options, **stated}}
        return None

    def _overrides(self, fault: str, stated: OptionsByName, options: OptionsByName) -> bool:
        """Return whether the user's `stated` options would take the effect from one of the search's own `options`, as `from`
        does from `target`. The name of the run would then be wrong.
        """
        added = options.keys() - stated.keys()
        return bool(added & self._ignored(fault, {**options, **stated}).keys() - self._ignored(fault, options).keys())

    def _ignored(self, fault: str, options: OptionsByName) -> dict[str, str]:
        """Return the options that have no effect. Invalid options are reported when a run is loaded."""
        known = only_keys(options, FAULTS[fault].Options.model_fields)
        try:
            return ignored_options(fault, known, self._context)
        except UnknownName:
            return {}

    @cached_property
    def _context(self) -> RunContext:
        return fault_context(self.cases[0], self.system)

    def check_survived_faults(self) -> None:
        """Reject an option in the description's `survives` that has no effect, unless the campaign may be the reason."""
        for fault, options in self.system.case_defaults.survived_faults if "faults" not in self.entry else ():
            for option, reason in self._ignored(fault, options).items():
                sentence = f"{self.name}: `survives`: {fault}: {no_effect(option, reason)}"
                if self.entry.keys().isdisjoint({"cluster", "replicas"}):
                    raise BadInput(sentence)
                _log.warning("warning: %s", sentence)

    def declared_options(self, fault: str) -> list[dict[str, Any]]:
        """Return each set of options with which the campaign lists a fault. Without `faults`, the system's list counts."""
        if "faults" not in self.entry:
            return [dict(options) for name, options in self.system.case_defaults.survived_faults if name == fault]
        choices = [choice for case in self.cases for choice in case.nemesis.choices]
        return [
            {**choice.named.stated_values, **choice.model_dump(include={"for_seconds"} & choice.model_fields_set)}
            for choice in choices
            if choice.fault == fault
        ]

    def _is_explored_by_default(self, fault: str) -> bool:
        if self.system.case_defaults.explored_faults is not None:
            return fault in self.system.case_defaults.explored_faults
        if fault_traits(fault).category == PROMOTION:
            return can_promote(self.system)
        if fault not in DEFAULT_FAULTS:
            return any(
                fault in stage for mild in self.mild_patterns.values() for stage in (mild.faults, *mild.afterwards)
            )
        return fault_traits(fault).category != "message" or self.cases[0].cluster_kind.controls_messages

    def can_overlap(self, faults: Sequence[str]) -> bool:
        """Return whether these faults may be active at the same time. If the campaign lists faults, one case must have
        them all.
        """
        kinds = [Counter(choice.fault for choice in case.nemesis.choices) for case in self.cases]
        return "faults" not in self.entry or any(Counter(faults) <= stated for stated in kinds)


def make_subjects(entries: Sequence[Entry], is_chosen: Callable[[RunSpec], bool] = lambda case: True) -> list[Subject]:
    """Return a `Subject` for each of the `campaign_entries`, without scenarios and the cases that `is_chosen` rejects."""
    entries = [entry for entry in entries if not entry.get("scenario")]
    subjects = [Subject(entry, cases) for entry in entries if (cases := [*filter(is_chosen, load_entry(entry))])]
    for subject in subjects:
        subject.check_survived_faults()
    return subjects


def load_entry(entry: Entry) -> list[RunSpec]:
    """Return the cases of a campaign entry. Raises `BadInput` if the entry is invalid.

    The error names no file, since the entry exists only in memory.
    """
    return _load(json.dumps(entry))


@lru_cache(maxsize=1024)  # each entry is loaded several times
def _load(entry: str) -> list[RunSpec]:
    try:
        return parse_generated_json(entry)
    except DocumentError as error:
        raise BadInput(str(error.problem)) from error


def why_impossible(entry: Entry) -> str | None:
    """Return why the run can't be done with this system or on this machine; None if it can."""
    try:
        (case,) = load_entry(entry)
        check_upgrades(case)
    except (BadInput, MissingAbility) as error:
        return str(error)
    return None


def named(name: str, options: OptionsByName) -> Any:
    """Return a system or workload with its options, in the form that a campaign uses."""
    return {name: dict(options)} if options else name


def _as_item(stream: FaultStream) -> FaultItem:
    schedule: dict[str, Any] = {"every_seconds": stream.every_seconds, "first_seconds": stream.first_seconds}
    if stream.trigger is not None and not stream.trigger.watches_real_replicas:
        schedule = {"trigger": stream.trigger.model_dump()}
    elif stream.trigger is not None:
        schedule = {"trigger": stream.trigger.model_dump(exclude_defaults=True), "first_seconds": stream.first_seconds}
    elif stream.at_seconds is not None:
        schedule = {"at_seconds": stream.at_seconds}

    def item(choice: FaultChoice, more: Mapping[str, Any]) -> FaultItem:
        return {choice.fault: {**choice.named.stated_values, "for_seconds": choice.for_seconds, **more}}

    if len(stream.choices) == 1:
        return item(stream.choices[0], schedule)
    return {"mix": [item(choice, {"weight": choice.weight}) for choice in stream.choices], **schedule}
