"""Generates runs on real replicas.

A fault pattern from `playbook.yaml` is a short run, which can also become an episode of a longer one (`episodes.py`). A power
loss is injected once, under the light load only. The patterns with `once_for_seconds` have a fixed schedule and load.
`variants.py` describes the loads.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property, partial
from itertools import islice
from typing import NamedTuple

from rashomon.checking.history.request_steps import Exchange
from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.cluster import CLIENT
from rashomon.faults.randomness import rng_for
from rashomon.faults.traits import OptionsByName
from rashomon.harness.diagnosis.acceptance.entries import TAKEOVER
from rashomon.harness.diagnosis.fault_kinds import PROMOTION, kinds_of_faults
from rashomon.harness.engine.idle_time import SETTLING_SECONDS
from rashomon.harness.mappings import without_keys
from rashomon.harness.systems.measured import stored_times
from rashomon.harness.systems.promotion_commands import fences_old_primary
from rashomon.harness.systems.routers import members_behind_routers
from rashomon.harness.workloads import WORKLOADS
from rashomon.search.real.choice import FaultItem, Load, RunChoice, split_named
from rashomon.search.real.episodes import joined
from rashomon.search.real.playbook import (
    CLUSTER_PATTERNS,
    FAILOVER_RACE,
    FAULTS_BETWEEN_REPLICAS,
    FENCED_PROMOTIONS,
    FIRST_OF_THEIR_KIND,
    LATE_TAKEOVER,
    OPTIONAL_PATTERNS,
    PATTERNS,
    PROMOTIONS,
    FaultPattern,
    Faults,
    longest_seconds,
    scaled,
    service_patterns,
)
from rashomon.search.real.state import USUAL_RECOVERY_SECONDS, Learned
from rashomon.search.real.subject import Subject
from rashomon.search.real.values import SHARES_FOR_LEARNING, shares_of
from rashomon.search.real.variants import (
    SHORT_SECONDS,
    Variant,
    clients_of,
    fault_seconds,
    lasting_for_failover,
    with_readers,
)

LIMITS_EVERY = 3
_QUIET_SECONDS = 4  # before, between and after faults
_MIN_RUN_SECONDS = 35.0
_MAX_RUN_SECONDS = 120.0
_WORK_PER_CLUSTER_SECOND = 4
# A campaign that sets one of these options has decided which clients read which keys.
KEY_OPTIONS = frozenset({"shared_keys", "processes_per_key", "readers", "read"})
VALUE_OPTIONS = frozenset({"odd_values", "near_values", "value_kinds"})
_MIN_FAILOVER_SECONDS = 0.5
_MAX_FAILOVER_SECONDS = 4.0
_SECONDS_TO_LEARN_VALUES = (3, 12)
_PHRASE_BY_ROLE = {"leader": "the leader", "follower": "a follower"}


class GeneratedRun(NamedTuple):
    """A generated run, with the name of its fault pattern."""

    pattern: str
    choice: RunChoice
    is_opening: bool = False
    """Whether the run is the first one of its kind of fault, and so precedes all other patterns."""


class Plan:
    """Generates the runs for one system. A run depends only on the seed, its workload and number, and what was learned."""

    quiet_seconds = _QUIET_SECONDS
    default_patterns: Mapping[str, FaultPattern] = PATTERNS

    def __init__(
        self, subject: Subject, seed: int, exchanges: Sequence[Exchange] = (), learned: Learned | None = None
    ) -> None:
        """Create the plan. `exchanges` are those of a watched request, which reveal an application's services."""
        self.learned = learned or Learned()
        self.subject = subject = subject.allowing(self.learned.allowances)
        if (measured := stored_times(subject.system)) and not self.learned.measured:
            self.learned.adopt(measured)
        self.missing_roles = subject.missing_roles(bool(self.learned.has_leader))
        self.rng_for = partial(rng_for, seed)
        """It does not depend on the system, so that the systems of a comparison get the same episodes."""
        self.pattern_names: list[str] = []
        self.reason_by_skipped_pattern: dict[str, str] = {}
        """The fault patterns that the campaign allows but that cannot be run, each with the reason."""
        services = subject.services
        calls = [(exchange.source, exchange.target) for exchange in exchanges if exchange.source != CLIENT]
        ends = dict.fromkeys(end for call in calls for end in call)
        self.used_services = [end for end in ends if set(services.resolve(end)) & set(services.others)]
        """The services other than the replicas that took part in the watched request."""
        may_be_application = bool(services.others) and subject.system.leader_role is None
        do_replicas_talk = any(set(call).isdisjoint(self.used_services) for call in calls)
        self.has_independent_replicas = may_be_application and bool(self.used_services) and not do_replicas_talk
        """Whether the replicas seem to talk only to other services, so that faults between them would have no effect."""
        self._has_followers = "follower" not in self.missing_roles
        self.skips_idle_time = subject.may_skip_idle_time and not subject.cases[0].cluster_kind.is_simulated
        promotions = PROMOTIONS if subject.allowed("promote", {}) else {}
        if promotions and fences_old_primary(subject.system):
            promotions = promotions | FENCED_PROMOTIONS
        accepts_takeovers = any(entry.lost_before == TAKEOVER for entry in subject.cases[0].accept)
        promotions = promotions or (LATE_TAKEOVER if accepts_takeovers else {})
        self._late_takeovers = (
            sorted(promotions, key=lambda name: -promotions[name].pause_seconds) if accepts_takeovers else []
        )
        self._router_patterns = service_patterns(getattr(subject.system, "routers", ()), "router_patterns")
        patterns = {
            **self.default_patterns,
            **self._router_patterns,
            **subject.mild_patterns,
            **promotions,
            **OPTIONAL_PATTERNS,
        }
        self._patterns = {
            name: pattern
            for name, pattern in patterns.items()
            if name not in OPTIONAL_PATTERNS or all(map(subject.declared_options, pattern.faults))
            if not self.has_independent_replicas or FAULTS_BETWEEN_REPLICAS.isdisjoint(pattern.faults)
            if self._has_followers
            or not pattern.needs_followers
            or name in OPTIONAL_PATTERNS
            or self._suits_any(pattern)
        }
        self._patterns = service_patterns(self.used_services) | self._patterns
        self._add_survived_faults()
        for name, pattern in self._patterns.items():
            reason = None
            for workload in subject.workloads:  # a fault may need a particular workload
                choice = self._with_pattern(workload, name, pattern, "light", rng_for(seed, "possible"))
                if choice is not None and not (reason := self.subject.why_impossible(choice)):
                    self.pattern_names.append(name)
                    break
            if reason and not (may_be_application and name in CLUSTER_PATTERNS):
                self.reason_by_skipped_pattern[name] = subject.common_obstacle(pattern.faults) or reason
        self.pattern_names += [name for name in subject.campaign_faults if name not in self.pattern_names]
        self.pattern_names = (self.pattern_names or ["none"]) if subject.workloads else []

    def _suits_any(self, pattern: FaultPattern) -> bool:
        """Return whether a pattern for a follower is also worth trying on a replica with an unknown role."""
        has_peers = self.subject.replicas != [1] and not self.has_independent_replicas
        return pattern.is_heavy or (pattern.hits_each_replica and has_peers)

    @cached_property
    def members(self) -> Sequence[str]:
        """The replicas that every run has, without the routers."""
        smallest = min(self.subject.replicas, key=str)
        choice = replace(self.subject.new_choice(self.subject.first_workload, {}, 1), replicas=smallest)
        case = self.subject.cases[0] if self.subject.why_impossible(choice) else self.subject.case(choice)
        return members_behind_routers(self.subject.system, case)

    @property
    def typical_failover_seconds(self) -> float:
        """The time to which latency and random faults are scaled."""
        seconds = self.learned.failover_seconds or _MAX_FAILOVER_SECONDS / 2
        return min(max(seconds, _MIN_FAILOVER_SECONDS), _MAX_FAILOVER_SECONDS)

    @property
    def run_seconds(self) -> float:
        """How long a run plays episodes. It is longer if the start and the final reads are slow."""
        return min(
            max(_WORK_PER_CLUSTER_SECOND * (self.learned.cluster_seconds or 0.0), _MIN_RUN_SECONDS), _MAX_RUN_SECONDS
        )

    def extended(self, run: RunChoice | None, episode: RunChoice) -> RunChoice | None:
        """Return a run with a further episode, or None if the campaign or the system rules that out."""
        choice = joined(run, episode) if run else episode
        faults = list(dict.fromkeys(fault for fault, _ in choice.named_faults))
        is_allowed = choice.seconds <= self.subject.max_seconds and self.subject.can_overlap(faults)
        return choice if is_allowed and not self.subject.why_impossible(choice) else None

    def repeatable_faults(self) -> list[tuple[str, OptionsByName]]:
        """Return the faults of the possible patterns, without their durations, and as often as the patterns have them."""
        faults: list[tuple[str, OptionsByName]] = []
        for fault, given in (fault for name in self.pattern_names for fault in self.pattern_of(name).all_faults):
            options = without_keys(given, ["for_seconds"])
            crash = (
                self.subject.allowed(fault, {"power": False, **options}) if fault_traits(fault).kills_target else None
            )
            if (item := crash or self.subject.allowed(fault, options)) and not leaves_trace(fault):
                faults.append(split_named(item))
        return faults

    def pattern_of(self, name: str) -> FaultPattern:
        """Return a pattern by its name. A list of faults from the campaign gives an empty one."""
        return self._patterns.get(name, FaultPattern({}))

    def describe(self, name: str) -> str:
        """Return the name of a fault pattern for the user. It mentions only the roles that the system has."""
        replica = "each replica" if self.pattern_of(name).hits_each_replica else "a replica"
        for role in self.missing_roles if name in self._patterns else ():
            name = name.replace(_PHRASE_BY_ROLE[role], replica)
        return name

    def workloads_with_varied_values(self) -> list[str]:
        """Return the workloads whose values the search chooses."""
        return [
            workload
            for workload, choices in self.subject.workloads.items()
            if "value_kinds" in WORKLOADS[workload].Options.model_fields
            if all(map(VALUE_OPTIONS.isdisjoint, choices))
        ]

    def needs_values(self) -> bool:
        return any(self._patterns[name].varies_values for name in self.pattern_names if name in self._patterns)

    def _add_survived_faults(self) -> None:
        """Add a pattern for each fault that the system should survive, unless a pattern has it with the same options."""
        staged = {name for name, pattern in PATTERNS.items() if pattern.once_for_seconds}  # their options are unusual
        patterns = [pattern for name, pattern in self._patterns.items() if name not in staged]
        items = [item for pattern in patterns for item in self._allowed_items(pattern.faults)]
        for number, (fault, options) in enumerate(self.subject.system.case_defaults.survived_faults, 1):
            is_covered = any(fault in item and options.items() <= item[fault].items() for item in items)
            if not is_covered and "faults" not in self.subject.entry:
                name = f"{fault} ({number})" if fault in self._patterns else fault
                self._patterns[name] = FaultPattern({fault: options}, SHORT_SECONDS[1])

    def first_pass(self, workloads: Sequence[str]) -> list[GeneratedRun]:
        """Return runs that try every fault pattern as soon as possible.

        The opening has one run for each kind of fault. Then the workloads take turns. If the campaign has limits, every third
        run has them. After the opening, crashes overlap with maintenance. The other patterns first run without it, because a
        transfer of leadership would move their target.
        """
        runs: list[GeneratedRun] = []
        opening = self._opening()
        can_fail_over = self.subject.cases[0].replicas > 1 or bool(self.used_services)
        again = [name for name in opening if self.pattern_of(name).best_workload in workloads[1:]]
        rest = [name for name in self.pattern_names if name not in opening or name in again]
        for name, is_opening in (*((name, True) for name in opening), *((name, False) for name in rest)):
            number = self.pattern_names.index(name)
            rng = self.rng_for("first pass", number, is_opening)
            pattern = self.pattern_of(name)
            turn = 0 if is_opening or pattern.varies_values else number % len(workloads)
            if pattern.best_workload in workloads and not is_opening:
                turn = workloads.index(pattern.best_workload)
            own = []
            if self.subject.require and len(runs) % LIMITS_EVERY == 0:
                own.append(self.with_limits(workloads[turn], len(runs) // LIMITS_EVERY, rng))
            variant: Variant = "opening" if name in self._first_patterns and can_fail_over else "short"
            possible = self._possible_runs([*workloads[turn:], *workloads[:turn]], name, variant, rng)
            has_maintenance = pattern.has_crashes and not is_opening
            own += (self._with_maintenance(run) if has_maintenance else run for run in islice(possible, 1))
            runs += (run._replace(is_opening=is_opening) for run in own)
        return runs

    @property
    def _first_patterns(self) -> list[str]:
        """The pattern with which a search begins, if there is any. It has a single fault without a fixed schedule."""
        plain = [name for name in self.pattern_names if self.pattern_of(name).once_for_seconds is None]
        return (plain or self.pattern_names)[:1]

    def _opening(self) -> list[str]:
        """Return the first patterns in order."""
        kinds = [*self._patterns_for_other_kinds(), FAILOVER_RACE]
        kinds.sort(key=lambda name: any(map(leaves_trace, self.pattern_of(name).faults)))  # it ends its run
        promotion = [name for name in self.pattern_names if name in PROMOTIONS][:1]
        names = [
            *promotion,
            *self.subject.mild_patterns,
            *self._first_patterns,
            *kinds,
            *self._late_takeovers,
            *self._router_patterns,
        ]
        return [name for name in dict.fromkeys(names) if name in self.pattern_names]

    def with_pattern(self, name: str, pattern: FaultPattern) -> RunChoice | None:
        """Return a short run of the first workload with an additional pattern, or None if it is impossible."""
        rng = self.rng_for(name)
        choice = self._with_pattern(self.subject.first_workload, name, pattern, "short", rng)
        return None if choice is None or self.subject.why_impossible(choice) else choice

    def kinds_of(self, name: str) -> set[str]:
        """Return the kinds of the faults with which a pattern begins."""
        items = self._allowed_items(self._patterns[name].faults) if name in self._patterns else []
        return set(kinds_of_faults(map(split_named, items)))

    def _patterns_for_other_kinds(self) -> list[str]:
        """Return a short pattern for each kind of fault that neither the first pattern nor those of the services have."""
        first = [*self._first_patterns, *service_patterns(self.used_services)]
        covered = {kind for name in first if name in self.pattern_names for kind in self.kinds_of(name)}
        chosen = []
        for name in (*(name for name in FIRST_OF_THEIR_KIND if name in self.pattern_names), *self.pattern_names):
            kinds = self.kinds_of(name)
            pattern = self.pattern_of(name)
            if len(kinds) == 1 and not (kinds <= covered or pattern.is_heavy or pattern.varies_values):
                chosen.append(name)
                covered |= kinds
        return chosen

    def second_try(self, name: str, first: RunChoice) -> RunChoice:
        """Return a run to follow one without a verdict. It has the first workload if possible, without `cas`.

        Any result of a plain read or write can be checked, and such a history is the cheapest to check.
        """
        rng = self.rng_for("second try", name)
        runs = self._possible_runs(list(self.subject.workloads)[:1], name, "short", rng)
        choice = next((run.choice for run in runs), replace(first, seed=first.seed + 1))
        return self.subject.without_cas(choice)

    def _possible_runs(
        self, workloads: Sequence[str], name: str, variant: Variant, rng: random.Random
    ) -> Iterator[GeneratedRun]:
        runs = (self._run_of_pattern(workload, name, variant, rng) for workload in workloads)
        return (run for run in runs if not self.subject.why_impossible(run.choice))

    def random_pattern(self, workload: str, turn: int, rng: random.Random) -> GeneratedRun:
        """Return a run of a pattern or of the campaign's own faults, under a random load. They take turns in random order."""
        names = self.rng_for("turns").sample(self.pattern_names, len(self.pattern_names))
        run = self._run_of_pattern(workload, names[turn % len(names)], rng.choice(("light", "heavy")), rng)
        return self._with_maintenance(run) if rng.random() < 0.5 else run

    def with_limits(self, workload: str, turn: int, rng: random.Random) -> GeneratedRun:
        """Return a case as it is written. Any system could break the limits under other faults or a heavier load."""
        cases = [case for case in self.subject.cases if case.workload.name == workload] or self.subject.cases
        case = cases[turn % len(cases)]
        return GeneratedRun(f"{case.case} with limits", self.subject.as_written(case, rng.randrange(1, 1_000_000)))

    def _with_maintenance(self, run: GeneratedRun) -> GeneratedRun:
        return run._replace(choice=replace(run.choice, has_maintenance=self.subject.allows_maintenance))

    def _run_of_pattern(self, workload: str, name: str, variant: Variant, rng: random.Random) -> GeneratedRun:
        choice = (
            self._with_pattern(workload, name, self._patterns[name], variant, rng) if name in self._patterns else None
        )
        if choice is None or name in self.subject.campaign_faults:
            faults = self.subject.campaign_faults.get(name, [])
            load = "light" if any(case.needs_sync_tracing for case in self.subject.cases) else variant
            choice = self.new_choice(workload, load, rng, self.subject.cases[0].duration_seconds, name, faults)
        return GeneratedRun(name, choice)

    def without_faults(self, workload: str) -> RunChoice:
        """Return a short run without faults, which tests whether the system's client works correctly with this workload."""
        return self.new_choice(workload, "light", self.rng_for(workload), _QUIET_SECONDS, "", [])

    def with_all_values(self, workload: str, is_long: bool = False) -> RunChoice:
        """Return a run without faults that writes every kind of value. It checks no model, since values may be changed."""
        rng = self.rng_for(workload, "values")
        choice = self.new_choice(workload, "light", rng, _SECONDS_TO_LEARN_VALUES[is_long], "", [])
        return replace(choice.with_value_kinds(SHARES_FOR_LEARNING), is_value_test=True)

    def with_steps(self, workload: str, name: str, faults: list[FaultItem]) -> RunChoice:
        """Return a run whose faults are triggered by the steps of a request. Its duration is only an estimate."""
        seconds = estimate_seconds(faults)
        choice = self.new_choice(workload, "light", self.rng_for(name), seconds, name, faults)
        load = Load(self.subject.cases[0].replicas, resend=self.subject.has_request_ids)
        return replace(choice, load=load.updated(self.subject.stated_clients))

    def _with_pattern(
        self, workload: str, name: str, pattern: FaultPattern, variant: Variant, rng: random.Random
    ) -> RunChoice | None:
        """Return a run with a fault pattern, or None if the campaign does not allow that pattern."""
        tried = self._allowed_items(pattern.faults)
        if len(tried) < len(pattern.faults) or not self.subject.can_overlap(list(pattern.faults)):
            return None
        # Intercepting every write is too slow for heavy load. A power loss is injected only once, because discarding the
        # unsynced writes takes an unpredictable time.
        loses_power = any(options.get("power") for item in tried for options in item.values())
        is_mild = name in self.subject.mild_patterns
        if pattern.is_heavy:
            variant = "heavy"
        elif loses_power or pattern.once_for_seconds is not None:
            variant = "short"
        if pattern.hits_each_replica and self.missing_roles:
            pattern = _in_turn(pattern, self.members)
        stages = self._possible_stages(workload, pattern)
        items, duration = self._schedule(pattern, variant, stages, rng)
        title = self.describe(name) + (", then a restart" if pattern.is_heavy and stages else "")
        may_share_run = variant == "short" and name in PATTERNS | OPTIONAL_PATTERNS and not loses_power
        choice = self.new_choice(
            workload, "opening" if may_share_run or is_mild else variant, rng, duration, title, items
        )
        if variant != "heavy" and not (is_mild or pattern.pause_seconds):
            choice = replace(choice, skips_idle_time=choice.skips_idle_time or self.skips_idle_time)
        if pattern.begins_empty:
            choice = self.subject.with_load(choice, after_first_fault=True)
        return self.with_varied_values(choice, pattern.is_heavy) if pattern.varies_values else choice

    def with_varied_values(self, choice: RunChoice, is_heavy: bool) -> RunChoice:
        """Return the run with the kinds of value that the system has accepted, unless the campaign chooses them."""
        if choice.workload not in self.workloads_with_varied_values():
            return choice
        results = self.learned.values.get(choice.workload, {})
        return choice.with_value_kinds(shares_of([kind for kind in results if results[kind] == "accepted"], is_heavy))

    def _possible_stages(self, workload: str, pattern: FaultPattern) -> list[Faults]:
        """Return the later stages of a pattern that the campaign allows, and that work with this system."""
        stages: list[Faults] = []
        kinds = list(pattern.faults)
        for stage in pattern.afterwards:
            items = list(self.items(stage, [1], 0, random.Random(0)))
            with_stage = list(dict.fromkeys([*kinds, *stage]))
            is_allowed = bool(items) and self.subject.can_overlap(with_stage)
            if is_allowed and not self.subject.why_impossible(
                self.without_faults(workload).with_faults("stage", items)
            ):
                stages.append(stage)
                kinds = with_stage
        return stages

    def _schedule(
        self, pattern: FaultPattern, variant: Variant, stages: Sequence[Faults], rng: random.Random
    ) -> tuple[list[FaultItem], float]:
        """Return the faults of a run with their times, and the duration of the run."""
        quiet = self.quiet_seconds
        failover_seconds = self.learned.failover_seconds if self.skips_idle_time else None
        planned = float(pattern.once_for_seconds or fault_seconds(pattern, variant, failover_seconds, rng))
        lasting = [(fault, options) for fault, options in pattern.faults.items() if "for_seconds" not in options]
        lengths = (lasting_for_failover(*fault, planned, self.learned.failover_seconds) for fault in lasting)
        seconds = max(lengths, default=planned)
        pattern = pattern._replace(faults=self._lengthened(pattern.faults))
        stages = [self._lengthened(stage) for stage in stages]
        length = max(seconds, seconds / 2 + longest_seconds(pattern.faults))
        times = 2 if variant == "light" else 1
        first_start = self._first_start(pattern)
        starts = [first_start + number * (length + quiet) for number in range(times)]
        duration = starts[-1] + length + (pattern.pause_seconds or quiet)
        later_starts = []
        for stage in stages:
            later_starts.append(duration)
            duration += int(longest_seconds(stage)) + quiet  # a brief restart fits into the quiet time
        scale = min(1.0, self.subject.max_seconds / duration)
        items = list(
            self.items(pattern.faults, [start * scale for start in starts], seconds * scale, rng, pattern.overlap_at)
        )
        for stage, start in zip(stages, later_starts, strict=True):
            items += self.items(scaled(stage, scale), [start * scale], 0, rng)
        return items, duration * scale

    def _first_start(self, pattern: FaultPattern) -> int:
        """Return the time of a pattern's first fault."""
        if pattern.begins_empty:
            return 0
        aims_at_leader = any("leader" in options.values() for options in pattern.faults.values())
        if self.learned.needs_settling and aims_at_leader:
            return SETTLING_SECONDS
        return self.quiet_seconds

    def _lengthened(self, faults: Faults) -> Faults:
        """Return the faults with each `for_seconds` adapted to the measured failover time."""
        lengthened = dict(faults)
        for fault, options in faults.items():
            if "for_seconds" in options:
                seconds = lasting_for_failover(fault, options, options["for_seconds"], self.learned.failover_seconds)
                lengthened[fault] = {**options, "for_seconds": seconds}
        return lengthened

    def _allowed_items(self, faults: Faults) -> list[FaultItem]:
        return list(self.items(faults, [], 1, random.Random(0)))

    def items(
        self, faults: Faults, starts: Sequence[float], seconds: float, rng: random.Random, overlap_at: float = 0.5
    ) -> Iterator[FaultItem]:
        """Yield the faults that the campaign allows, with their times. Those with `for_seconds` begin during the others."""
        for fault, given in faults.items():
            options = {**given, "for_seconds": given.get("for_seconds", round(seconds, 2))}
            may_find_role = self.subject.may_show_leader and self.learned.has_leader is None and not self.used_services
            if options.get("target") in self.missing_roles and not may_find_role:
                options["target"] = "one"
            if "of_failover" in options:
                if any("latency_ms" in stated for stated in self.subject.declared_options(fault)):
                    continue
                options["latency_ms"] = round(options.pop("of_failover") * self.typical_failover_seconds * 1000)
            if (item := self.subject.allowed(fault, options)) is None:
                continue
            delay = seconds * overlap_at if "for_seconds" in given else 0
            item[fault]["at_seconds"] = [round(start + delay, 2) for start in starts]
            if (isolation := fault_traits(fault).isolation) is not None:
                for option, value in isolation.for_real_network(seconds > SHORT_SECONDS[1], rng).items():
                    item[fault].setdefault(option, value)
            yield item

    def new_choice(
        self, workload: str, variant: Variant, rng: random.Random, seconds: float, name: str, faults: list[FaultItem]
    ) -> RunChoice:
        subject = self.subject
        randomized = {option: rng.choice(values) for option, values in subject.explore.options.items()}
        stated = rng.choice(subject.workloads[workload])
        chooses_keys = KEY_OPTIONS.isdisjoint(stated)
        mixes_keys = chooses_keys and "mixed_keys" in WORKLOADS[workload].Options.model_fields
        stated = {**subject.added_options(workload, stated), **stated}
        replicas = rng.choice(subject.replicas)
        seed = rng.randrange(1, 1_000_000)
        choice = replace(
            subject.new_choice(workload, {"mixed_keys": True, **stated} if mixes_keys else stated, seed),
            system_options={**subject.search_options, **randomized, **subject.system_options},
            replicas=replicas,
            seconds=round(min(seconds, subject.max_seconds), 2),
            load=self._capped(Load(**clients_of(subject, variant))).updated(subject.stated_clients),
            network=rng.choice(subject.networks) if subject.networks else None,
        )
        if self.learned.recovery_seconds > USUAL_RECOVERY_SECONDS and "recovery_seconds" not in subject.fixed_keys:
            choice = replace(choice, recovery_seconds=self.learned.recovery_seconds)
        if chooses_keys:
            choice = with_readers(subject, choice, stated)
        return choice.with_faults(name, faults)

    def _capped(self, load: Load) -> Load:
        return replace(load, concurrency=min(load.concurrency, self.learned.max_clients or load.concurrency))


def leaves_trace(fault: str) -> bool:
    """Return whether a fault changes the cluster for good, so that a correct system might not survive a further episode."""
    traits = fault_traits(fault)
    return traits.loses_data or traits.category == PROMOTION


def _in_turn(pattern: FaultPattern, replicas: Sequence[str]) -> FaultPattern:
    """Return a pattern that repeats its fault for each replica."""
    ((fault, options),) = pattern.faults.items()
    later = [{fault: {**options, "target": name, "for_seconds": pattern.once_for_seconds}} for name in replicas[1:]]
    return pattern._replace(faults={fault: {**options, "target": replicas[0]}}, afterwards=later)


def estimate_seconds(steps: Sequence[FaultItem]) -> int:
    """Estimate the duration of a run whose faults are triggered by the steps of a request."""
    return _QUIET_SECONDS + sum(
        _QUIET_SECONDS if "for_seconds" in options else 1 for item in steps for options in item.values()
    )
