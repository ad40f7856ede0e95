"""Finds the settings of a case that have no effect. A setting that has no effect in any of its cases is an error.

A fault knows which of its options exclude each other (`Fault.ignored_options`). This module adds what the fault cannot know:
how its schedule and its trigger use those options. `WorkloadRules` adds how the workload uses them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckerTraits
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.models.rule_model import RuleModel
from rashomon.checking.checkers.rule_checker import RuleChecker
from rashomon.checking.checkers.staleness import Staleness
from rashomon.common.fault_catalog import fault_traits, ignored_options, make_fault, with_implied_options
from rashomon.common.text import join_names, no_effect
from rashomon.common.yaml_document import KeyPath, validation_error
from rashomon.faults.fault import RunContext
from rashomon.harness.campaign.checks import checker_names, checkers_of_values
from rashomon.harness.campaign.defaults import called_functions, functions_of
from rashomon.harness.campaign.extension_rules import workload_rules
from rashomon.harness.campaign.validate import fault_context
from rashomon.harness.spec.run import FaultChoice, FaultStream, RunSpec, Trigger
from rashomon.harness.systems.system import System
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.stale_reads import looks_for_stale_reads
from rashomon.node.registry import UnknownName, declared_traits

OPTIONS_FOR_ONE_MESSAGE = ("from", "to", "connection")
"""The options that matter to a fault that loses only one message, at a step of a request."""


SettingName = tuple[KeyPath, str, str]
"""The place of a setting in the file, its owner and its key."""


class IgnoredSetting(NamedTuple):
    """A key of a campaign that has no effect in a case."""

    owner: str
    """The name of the fault, system, workload or section that has the key."""
    key: str
    reason: str
    """The rest of the sentence "`key` has no effect", including what to do."""
    place: KeyPath
    """The path of the owner in the campaign's entry."""
    is_tolerated: bool = False
    """Whether the setting is never an error, because it is for real replicas, or all options of its fault are defaults."""

    def __str__(self) -> str:
        return f"{self.owner}: {no_effect(self.key, self.reason)}"


class SettingEffects:
    """Counts the cases of a campaign in which each setting has no effect."""

    def __init__(self) -> None:
        self.ignored: dict[SettingName, IgnoredSetting] = {}
        """The settings that have no effect in at least one case. Their places are paths in the file."""
        self._cases_by_place: Counter[KeyPath] = Counter()
        self._ignoring_cases: Counter[SettingName] = Counter()

    def add_case(
        self, in_file: Callable[[KeyPath], KeyPath], places: Iterable[KeyPath], ignored: Iterable[IgnoredSetting]
    ) -> None:
        """Count a case. `places` are the keys of its entry and its items of the axes, and `in_file` locates them."""
        self._cases_by_place.update(map(in_file, places))
        settings = {(in_file(setting.place), setting.owner, setting.key): setting for setting in ignored}
        self._ignoring_cases.update(name for name, setting in settings.items() if not setting.is_tolerated)
        for name, setting in settings.items():
            self.ignored.setdefault(name, setting._replace(place=name[0]))

    def useless(self) -> set[SettingName]:
        """Return the keys of `ignored` for the settings that have no effect in any case."""

        def cases_with(place: KeyPath) -> int:
            return self._cases_by_place[place] or cases_with(place[:-1])

        return {name for name, count in self._ignoring_cases.items() if count == cases_with(name[0])}


def ignored_in_sections(case: RunSpec, stated: RunSpec, *workload_place: str | int) -> Iterator[IgnoredSetting]:
    """Yield the keys of `clients`, `checks`, `simulation` and the workload that have no effect. `stated` is the case before it
    got its defaults.
    """
    clients = stated.clients
    checks = stated.checks
    checkers = checker_names(case)
    reasons: dict[str, str] = {}
    if not case.clients.rate_per_second:
        reasons |= dict.fromkeys(("bursts_at", "spread"), "without `rate_per_second`: add that")
    if clients.attempts == 1:
        reasons["resend"] = "with `attempts: 1`: allow more attempts"
    if not (case.nemesis.streams or case.scenario):
        reasons["after_first_fault"] = "without `faults`: add a fault"
    if clients.dedicated_readers and not looks_for_stale_reads(case):
        reasons["dedicated_readers"] = "unless the checkers reject the workload's stale reads: change either"
    for key in (key for key in clients.model_dump(exclude_defaults=True) if key in reasons):
        yield IgnoredSetting("clients", key, f"{reasons[key]}, or remove it", ("clients", key))
    if checks.staleness_limit_ms is not None and Staleness.name not in checkers and set(checkers) <= {*CHECKERS.paths}:
        reason = "without the checker `staleness`: add that to `checkers`, or remove it"
        yield IgnoredSetting("checks", "staleness_limit_ms", reason, ("checks", "staleness_limit_ms"))
    for checker in (checker for checker in checks.options if checker not in checkers):
        reason = "because that checker does not run: add it to `checkers`, or remove its options"
        yield IgnoredSetting("checks.options", checker, reason, ("checks", "options", checker))
    is_for_simulator = case.cluster_kind.is_simulated or case.explore  # `explore` simulates a protocol of any campaign
    conditions = {} if is_for_simulator else stated.simulation.model_dump(exclude_unset=True)
    for key in filter(conditions.get, conditions):  # what is turned off is also absent from a real cluster
        reason = f"on a {case.cluster} cluster: write `cluster: simulated`, or remove it"
        yield IgnoredSetting("simulation", key, reason, ("simulation", key))
    for option in WORKLOADS[case.workload.name].leader_mode_options if case.clients.mode != "leader" else ():
        if stated.workload.options.get(option):
            reason = f"with the client mode `{case.clients.mode}`: set `clients: {{mode: leader}}`, or remove it"
            yield IgnoredSetting(case.workload.name, option, reason, workload_place)


def ignored_in_system(case: RunSpec, system: System, *place: str | int) -> list[IgnoredSetting]:
    """Return the stated options of the system that have no effect."""
    reasons = system.ignored_options(case)
    return [IgnoredSetting(case.system.name, key, reasons[key], place) for key in case.system.stated if key in reasons]


def ignored_in_faults(case: RunSpec, system: System, *place: str | int) -> list[IgnoredSetting]:
    """Return the stated options and schedule keys of the case's faults that have no effect. `place` locates its nemesis.

    The faults of a scenario must not have their defaults yet. Raises a validation error if an ignored target names nothing.
    """
    run = fault_context(case, system)
    rules = workload_rules(case.workload.name)
    ignored = []
    for stream in case.nemesis.streams:
        for choice in stream.choices:
            in_options = _ignored_in_stream(choice, stream, run, place)
            in_schedule = dict(_ignored_in_schedule(choice, stream, run))
            if len(case.nemesis.streams) > 1 and min(stream.at_seconds or [0]) > case.duration_seconds:
                in_schedule["at_seconds"] = "after `duration_seconds`: choose an earlier time, or a longer run"
            reasons = rules.ignored_settings(choice, stream, run, in_options, in_schedule)
            tolerated = _tolerated(choice.fault, choice.options, run)
            ignored += [IgnoredSetting(choice.fault, key, why, place, key in tolerated) for key, why in reasons.items()]
    for number, fault in enumerate(case.scenario.faults if case.scenario else ()):
        own_place = "scenario", "faults", number
        reasons = _ignored_by_fault(fault.fault, fault.options, run, own_place)
        tolerated = _tolerated(fault.fault, with_implied_options(fault.fault, fault.options), run)
        ignored += [IgnoredSetting(fault.fault, key, why, own_place, key in tolerated) for key, why in reasons.items()]
    return ignored


def _tolerated(name: str, options: Mapping[str, Any], run: RunContext) -> set[str]:
    """Return the ignored options of a fault that `--cluster local` would use, or all of them if they only repeat defaults."""
    fault = make_fault(name, options)
    is_plain = not fault.options.model_dump(exclude_defaults=True)
    on_real_replicas = {} if is_plain else fault.ignored_options(replace(run, cluster="local"))
    return options.keys() & fault.ignored_options(run).keys() - on_real_replicas.keys()


def _ignored_by_fault(name: str, stated: Mapping[str, Any], run: RunContext, place: KeyPath) -> dict[str, str]:
    try:
        return ignored_options(name, stated, run)
    except UnknownName as error:
        raise validation_error(error, *place) from error


def _ignored_in_stream(choice: FaultChoice, stream: FaultStream, run: RunContext, place: KeyPath) -> dict[str, str]:
    stated = choice.named.stated_values
    reasons = _ignored_by_fault(choice.fault, stated, run, place)  # also rejects an unknown target at a step
    trigger = stream.trigger
    if trigger is not None and trigger.step and fault_traits(choice.fault).loses_step:
        reasons = dict(_ignored_at_step(stated, trigger))
    elif trigger is not None:
        reasons |= _ignored_with_trigger(choice, trigger, run)
    return reasons


def _ignored_at_step(stated: Mapping[str, Any], trigger: Trigger) -> Iterator[tuple[str, str]]:
    ends_of_trigger = {"from": trigger.from_, "to": trigger.to}
    for option, value in stated.items():
        if option not in OPTIONS_FOR_ONE_MESSAGE:
            yield option, "at a `step`, where only one message is lost: select that message with `from` and `to`"
        elif ends_of_trigger.get(option) not in (None, "", value):
            yield option, f"next to the trigger's own `{option}`: remove one of the two"


def _ignored_with_trigger(choice: FaultChoice, trigger: Trigger, run: RunContext) -> dict[str, str]:
    """Return `target` or the trigger's `hits`, if the other one decides which replica the fault affects."""
    if trigger.hits == "target":
        return {}
    if "target" in choice.stated and not trigger.watches_real_replicas:
        return {"target": f"with `hits: {trigger.hits}`: write `hits: target` in the trigger, or remove it"}
    if "hits" not in trigger.model_fields_set:
        return {}
    if "target" in choice.stated:
        return {"hits": "next to `target`: remove one of the two"}
    can_be_aimed = fault_traits(choice.fault).hits_triggering_replica or not trigger.watches_real_replicas
    has_target = "target" in choice.options.keys() - make_fault(choice.fault, choice.options).ignored_options(run)
    if can_be_aimed and has_target:
        return {}
    return {"hits": "because the fault uses no `target` with these options: change the options, or remove it"}


def _ignored_in_schedule(choice: FaultChoice, stream: FaultStream, run: RunContext) -> Iterator[tuple[str, str]]:
    if "weight" in choice.model_fields_set and len(stream.choices) == 1:
        yield "weight", "outside a `mix` of several faults: remove it"
    has_own_duration = "for_seconds" in choice.model_fields_set and len(stream.choices) == 1
    if has_own_duration and (reason := _why_no_duration(choice, stream, run)):
        yield "for_seconds", reason
    if "first_seconds" in stream.model_fields_set and stream.at_seconds is not None:
        yield "first_seconds", "next to `at_seconds`: remove it"


def _why_no_duration(choice: FaultChoice, stream: FaultStream, run: RunContext) -> str | None:
    is_at_step = stream.trigger is not None and bool(stream.trigger.step)
    if is_at_step and fault_traits(choice.fault).loses_step and choice.options.get("connection") != "hang":
        return "at a `step`, where one connection is reset at once: remove it"
    return make_fault(choice.fault, choice.options).ignored_options(run).get("for_seconds")


def check_checker_fit(case: RunSpec) -> list[IgnoredSetting]:
    """Reject a case if none of the checkers that it lists for the values can read its workload.

    If another checker can still find a violation, the result has a warning for each unsuitable checker instead. Scenarios and
    users' workloads are not examined, because their operations can be anything.
    """
    name = case.workload.name
    if case.scenario is not None or name not in WORKLOADS.paths or case.expect == "unknown":
        return []
    checkers = checkers_of_values(case.checks.checkers)
    unsuitable = [checker for checker in checkers if not _can_read(checker, case)]
    if unsuitable and unsuitable == checkers:
        sentence = f"the checker {unsuitable[0]!r} cannot read the workload {name!r}: {_describe_alternatives(case)}"
        raise validation_error(sentence, "checks", "checkers")
    reason = f"because it cannot read the workload {name!r}, so no run can be valid: remove it"
    return [IgnoredSetting("checks", checker, reason, ("checks", "checkers")) for checker in unsuitable]


def _can_read(checker_name: str, case: RunSpec) -> bool:
    name, options = case.workload.name, case.workload.options
    workload = WORKLOADS[name]
    checker = CHECKERS[checker_name]
    traits = declared_traits(checker, CheckerTraits)
    if checker_name not in CHECKERS.paths or checker_name in workload.checkers_for(options):
        return True
    if not (model := workload.model_for(options)) or name in traits.unreadable_workloads:
        return False
    if issubclass(checker, RuleChecker):
        return all(function in checker.model.functions for function, _ in called_functions(name, options))
    if traits.needs_sequential_model:
        return not issubclass(MODELS[model], RuleModel)
    return not traits.needs_one_of or any(function in traits.needs_one_of for function in functions_of(name))


def _describe_alternatives(case: RunSpec) -> str:
    workload = WORKLOADS[case.workload.name]
    defaults = checkers_of_values(workload.checkers_for(case.workload.options))
    advice = f"use {join_names([repr(name) for name in defaults])}"
    if workload.eventual_checker:
        return f"{advice}, or {workload.eventual_checker!r} for eventual consistency"
    if workload.eventual_workload:
        return f"{advice}, or the workload {workload.eventual_workload!r} for eventual consistency"
    return advice
