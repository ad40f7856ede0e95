"""Generates runs on real replicas.

A run has either a fault pattern from `playbook.yaml`, or a fault that waits for a trigger event. The
first pass tries each pattern once. After that, each pattern is run under two loads, which find different bugs. A power loss
is injected once, under the light load only. The patterns with `once_for_seconds` have a fixed schedule and load.
`variants.py` describes the loads.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Any, NamedTuple

from rashomon.faults.cluster import CLIENT
from rashomon.faults.randomness import rng_for
from rashomon.faults.traits import OptionsByName
from rashomon.harness.diagnosis.acceptance.entries import TAKEOVER
from rashomon.harness.diagnosis.fault_kinds import PROMOTION, USUAL_KINDS, kinds_of_faults
from rashomon.harness.engine.idle_time import SETTLING_SECONDS
from rashomon.harness.explore.real.choice import FaultItem, Load, RunChoice, split_named
from rashomon.harness.explore.real.playbook import (
    CLUSTER_PATTERNS,
    FAULTS_BETWEEN_REPLICAS,
    FIRST_OF_THEIR_KIND,
    LATE_TAKEOVER,
    OPTIONAL_PATTERNS,
    PATTERNS,
    PROMOTIONS,
    SINGLE_OUTAGES,
    FaultPattern,
    Faults,
    Reaction,
    longest_seconds,
    scaled,
    service_patterns,
)
from rashomon.harness.explore.real.state import USUAL_RECOVERY_SECONDS, Learned
from rashomon.harness.explore.real.subject import Subject
from rashomon.harness.explore.real.values import SHARES_FOR_LEARNING, shares_of
from rashomon.harness.explore.real.variants import (
    INJECTIONS_BY_VARIANT,
    SHORT_SECONDS,
    Variant,
    clients_of,
    fault_seconds,
    lasting_for_failover,
    with_readers,
)
from rashomon.harness.fault_catalog import fault_traits
from rashomon.harness.history.request_steps import Exchange
from rashomon.harness.systems.measured import stored_times
from rashomon.harness.workloads import WORKLOADS

_LIMITS_EVERY = 3
_MAINTENANCE_SHARE = 0.5
_QUIET_SECONDS = 4  # before, between and after faults
# Every fourth run uses the first fault pattern, because isolating and then reconnecting the leader has exposed more
# bugs than any other pattern.
_FIRST_PATTERN_EVERY = 4
_TRIGGER_ONLY_SECONDS = 10
# A campaign that sets one of these options has decided which clients read which keys.
KEY_OPTIONS = frozenset({"shared_keys", "processes_per_key", "readers", "read"})
VALUE_OPTIONS = frozenset({"odd_values", "near_values", "value_kinds"})
_FAILOVER_SECONDS = (0.5, 4.0)  # the range of failover times to which latency is scaled
_QUICK_FAILOVER_SECONDS = 3.0  # repeating a slower failover would make the opening too long
_SECONDS_TO_LEARN_VALUES = (3, 12)
_PHRASE_BY_ROLE = {"leader": "the leader", "follower": "a follower"}


class GeneratedRun(NamedTuple):
    """A generated run, with the name of its fault pattern."""

    pattern: str
    choice: RunChoice
    is_opening: bool = False
    """Whether the run is so likely to find a bug that it precedes the tests of values."""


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
        self._rng_for = partial(rng_for, seed, subject.name)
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
        for_any_replica = {*OPTIONAL_PATTERNS, *SINGLE_OUTAGES}
        promotions = PROMOTIONS if subject.allowed("promote", {}) else {}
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
            if self._has_followers or pattern.is_heavy or name in for_any_replica or not pattern.needs_followers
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

    def describe(self, name: str) -> str:
        """Return the name of a fault pattern for the user. It mentions only the roles that the system has."""
        for role in self.missing_roles if name in self._patterns else ():
            name = name.replace(_PHRASE_BY_ROLE[role], "a replica")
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
        for number, (fault, options) in enumerate(self.subject.system.survived_faults, 1):
            is_covered = any(fault in item and options.items() <= item[fault].items() for item in items)
            if not is_covered and "faults" not in self.subject.entry:
                name = f"{fault} ({number})" if fault in self._patterns else fault
                self._patterns[name] = FaultPattern({fault: options}, SHORT_SECONDS[1])

    def first_pass(self, workloads: Sequence[str]) -> list[GeneratedRun]:
        """Return runs that try every fault pattern as soon as possible.

        The opening fills the consistency report, together with `CatchUpRun`. Then the workloads take turns, but a pattern
        that varies the values is run with each workload that can write them. If the campaign has limits, every third run has
        them, as in `generate`. After the opening, crashes overlap with maintenance. The other patterns first run without it,
        because a transfer of leadership would move their target.
        """
        runs: list[GeneratedRun] = []
        postponed: list[GeneratedRun] = []
        opening = self._opening()
        rest: list[tuple[str, Variant]] = [(name, "short") for name in self.pattern_names if name not in dict(opening)]
        for name, variant in (*opening, *rest):
            number = self.pattern_names.index(name)
            rng = self._rng_for("repeated" if variant == "repeated" else "first pass", number)
            pattern = self._patterns.get(name, FaultPattern({}))
            is_opening = (name, variant) in opening and self._can_open(pattern, variant, workloads)
            turn = 0 if is_opening else number % len(workloads)
            if pattern.best_workload in workloads:
                turn = workloads.index(pattern.best_workload)
            own = []
            if self.subject.require and len(runs) % _LIMITS_EVERY == 0:
                own.append(self._with_limits(workloads[turn], len(runs) // _LIMITS_EVERY, rng))
            possible = self._possible_runs([*workloads[turn:], *workloads[:turn]], name, variant, rng)
            has_maintenance = pattern.has_crashes and not is_opening
            own += (self._with_maintenance(run) if has_maintenance else run for run in islice(possible, 1))
            is_slow_repetition = variant == "repeated" and not is_opening
            (postponed if is_slow_repetition else runs).extend(run._replace(is_opening=is_opening) for run in own)
            if pattern.varies_values:
                varied = (run for run in possible if run.choice.workload in self.workloads_with_varied_values())
                (postponed if pattern.is_heavy else runs).extend(varied)
        return runs + postponed

    def _can_open(self, pattern: FaultPattern, variant: Variant, workloads: Sequence[str]) -> bool:
        """Return whether a run is quick, and can precede the tests of values and of the other workloads."""
        if pattern.best_workload in workloads[1:]:
            return False
        if variant == "repeated":
            return (self.learned.failover_seconds or 0) <= _QUICK_FAILOVER_SECONDS
        return pattern.is_heavy or not pattern.varies_values

    def _opening(self) -> list[tuple[str, Variant]]:
        """Return the first patterns in order. The kinds of fault precede their variations."""
        first = self.pattern_names[:1]
        kinds = self._patterns_for_other_kinds()
        usual_kinds = [name for name in kinds if self.kinds_of(name) <= {*USUAL_KINDS}]
        long_outage = [name for name in self.pattern_names if name in PATTERNS and PATTERNS[name].is_heavy][:1]
        can_fail_over = self.subject.cases[0].replicas > 1 or bool(self.used_services)
        mild = [name for name in self.pattern_names if name in self.subject.mild_patterns]
        promotion = [name for name in self.pattern_names[1:] if name in PROMOTIONS][:1]
        late = [name for name in self._late_takeovers if name in self.pattern_names and name not in promotion]
        opening: list[tuple[str, Variant]] = [(name, "short") for name in (*promotion, *mild)]
        opening += [(name, "opening" if can_fail_over else "short") for name in first if name not in mild]
        opening += [(name, "short") for name in (*usual_kinds, *late, *long_outage, *kinds) if name not in first]
        if self.learned.failover_seconds != 0:
            opening += [(name, "repeated") for name in first if self._has_time_for_failovers(name)]
        if self.subject.cases[0].replicas > 1:
            opening += [
                (name, "short") for name in (*SINGLE_OUTAGES, *self._router_patterns) if name in self.pattern_names[1:]
            ]
        return list(dict.fromkeys(opening))

    def with_pattern(self, name: str, pattern: FaultPattern) -> RunChoice | None:
        """Return a short run of the first workload with an additional pattern, or None if it is impossible."""
        rng = self._rng_for(name)
        choice = self._with_pattern(self.subject.first_workload, name, pattern, "short", rng)
        return None if choice is None or self.subject.why_impossible(choice) else choice

    def kinds_of(self, name: str) -> set[str]:
        """Return the kinds of the faults with which a pattern begins."""
        items = self._allowed_items(self._patterns[name].faults) if name in self._patterns else []
        return set(kinds_of_faults(map(split_named, items)))

    def _patterns_for_other_kinds(self) -> list[str]:
        """Return a short pattern for each kind of fault that neither the first pattern nor those of the services have."""
        first = [*self.pattern_names[:1], *service_patterns(self.used_services)]
        covered = {kind for name in first if name in self.pattern_names for kind in self.kinds_of(name)}
        chosen = []
        for name in (*(name for name in FIRST_OF_THEIR_KIND if name in self.pattern_names), *self.pattern_names):
            kinds = self.kinds_of(name)
            if len(kinds) == 1 and not kinds <= covered:
                pattern = self._patterns[name]
                if not (pattern.is_heavy or pattern.varies_values):
                    chosen.append(name)
                    covered |= kinds
        return chosen

    def second_try(self, name: str, first: RunChoice) -> RunChoice:
        """Return a run to follow one without a verdict. It has the first workload if possible, without `cas`.

        Any result of a plain read or write can be checked, and such a history is the cheapest to check.
        """
        rng = self._rng_for("second try", name)
        runs = self._possible_runs(list(self.subject.workloads)[:1], name, "short", rng)
        choice = next((run.choice for run in runs), replace(first, seed=first.seed + 1))
        return self.subject.without_cas(choice)

    def _possible_runs(
        self, workloads: Sequence[str], name: str, variant: Variant, rng: random.Random
    ) -> Iterator[GeneratedRun]:
        runs = (self._run_of_pattern(workload, name, variant, rng) for workload in workloads)
        return (run for run in runs if not self.subject.why_impossible(run.choice))

    def _has_time_for_failovers(self, name: str) -> bool:
        may_repeat = name in PATTERNS and PATTERNS[name].once_for_seconds is None
        return self._has_followers and may_repeat and "duration_seconds" not in self.subject.fixed_keys

    def generate(self, workload: str, number: int) -> GeneratedRun:
        """Return the run with this sequence number.

        If the campaign has limits, the first run and then every third run is one of its cases, exactly as written. Only
        these runs have the limits, because any system could break them under other faults or a heavier load.
        """
        if not self.subject.require:
            return self._randomized(workload, number)
        turn, position = divmod(number, _LIMITS_EVERY)
        if position:
            return self._randomized(workload, number - turn - 1)
        return self._with_limits(workload, turn, self._rng_for(workload, "limits", turn))

    def _with_limits(self, workload: str, turn: int, rng: random.Random) -> GeneratedRun:
        cases = [case for case in self.subject.cases if case.workload.name == workload] or self.subject.cases
        case = cases[turn % len(cases)]
        return GeneratedRun(f"{case.case} with limits", self.subject.as_written(case, rng.randrange(1, 1_000_000)))

    def _randomized(self, workload: str, number: int) -> GeneratedRun:
        """Return the randomized run with this sequence number.

        Every fourth run uses the first fault pattern. The other runs go through all combinations of pattern and load in
        random order before repeating any. Half of the runs have maintenance.
        """
        rng = self._rng_for(workload, number)
        name, is_heavy = self.pattern_names[0], True
        if number % _FIRST_PATTERN_EVERY:
            combinations = [(name, is_heavy) for name in self.pattern_names for is_heavy in (False, True)]
            round, index = divmod(number - number // _FIRST_PATTERN_EVERY - 1, len(combinations))
            self._rng_for(workload, "round", round).shuffle(combinations)
            name, is_heavy = combinations[index]
        run = self._run_of_pattern(workload, name, "heavy" if is_heavy else "light", rng)
        return self._with_maintenance(run) if rng.random() < _MAINTENANCE_SHARE else run

    def _with_maintenance(self, run: GeneratedRun) -> GeneratedRun:
        return run._replace(choice=replace(run.choice, has_maintenance=self.subject.allows_maintenance))

    def _run_of_pattern(self, workload: str, name: str, variant: Variant, rng: random.Random) -> GeneratedRun:
        choice = (
            self._with_pattern(workload, name, self._patterns[name], variant, rng) if name in self._patterns else None
        )
        if choice is None or name in self.subject.campaign_faults:
            faults = self.subject.campaign_faults.get(name, [])
            load = "light" if any(case.needs_sync_tracing for case in self.subject.cases) else variant
            choice = self._choice(workload, load, rng, self.subject.cases[0].duration_seconds, name, faults)
        return GeneratedRun(name, choice)

    def without_faults(self, workload: str) -> RunChoice:
        """Return a short run without faults, which tests whether the system's client works correctly with this workload."""
        return self._choice(workload, "light", self._rng_for(workload), _QUIET_SECONDS, "", [])

    def with_all_values(self, workload: str, is_long: bool = False) -> RunChoice:
        """Return a run without faults that writes every kind of value. It checks no model, since values may be changed."""
        rng = self._rng_for(workload, "values")
        choice = self._choice(workload, "light", rng, _SECONDS_TO_LEARN_VALUES[is_long], "", [])
        return replace(choice.with_value_kinds(SHARES_FOR_LEARNING), is_value_test=True)

    def with_steps(self, workload: str, name: str, faults: list[FaultItem]) -> RunChoice:
        """Return a run whose faults are triggered by the steps of a request. Its duration is only an estimate."""
        seconds = estimate_seconds(faults)
        choice = self._choice(workload, "light", self._rng_for(name), seconds, name, faults)
        load = Load(self.subject.cases[0].replicas, resend=self.subject.has_request_ids)
        return replace(choice, load=load.updated(self.subject.stated_clients))

    def with_triggered_fault(
        self, trigger: Mapping[str, Any], reaction: Reaction, seen_in: RunChoice, keep: bool
    ) -> RunChoice | None:
        """Return the run `seen_in` with a fault added that waits for `trigger`, or None if such a run is impossible.

        The run's original faults are kept only if `reaction.keeps_faults` and `keep` are true and the campaign allows
        the faults to overlap.
        """
        item = self.subject.allowed(reaction.fault, reaction.options)
        if item is None or (reaction.is_alone and not self.subject.can_be_alone):
            return None
        if PROMOTION in seen_in.fault_kinds:  # a restarted replica may return in its original role
            return None
        if self.has_independent_replicas and reaction.fault in FAULTS_BETWEEN_REPLICAS:
            return None
        item[reaction.fault]["trigger"] = {**trigger, "cooldown_seconds": _QUIET_SECONDS}
        faults = [*seen_in.faults, item]
        if not (reaction.keeps_faults and keep and self.subject.can_overlap([next(iter(fault)) for fault in faults])):
            faults = [item]
        event = f"{trigger['file']} is {trigger['is']}" if "file" in trigger else f'a replica logs "{trigger["log"]}"'
        choice = seen_in.with_faults(f"{reaction.words} when {event}", faults)
        choice = replace(
            choice,
            replicas=1 if reaction.is_alone else seen_in.replicas,
            load=self._capped(choice.load),
            allowances=self.subject.allowances,
            has_limits=False,  # the limits describe only the campaign's own faults
        )
        if len(faults) == 1 and choice.skips_idle_time:
            choice = replace(choice, skips_idle_time=False).lasting_at_most(_TRIGGER_ONLY_SECONDS)
        return None if self.subject.why_impossible(choice) else choice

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
            variant = "opening" if pattern.afterwards and (name in PATTERNS or is_mild) else "short"
        stages = self._possible_stages(workload, pattern)
        items, duration = self._schedule(pattern, variant, stages, rng)
        title = self.describe(name) + (", then a restart" if pattern.is_heavy and stages else "")
        choice = self._choice(workload, variant, rng, duration, title, items)
        if variant != "heavy" and not (
            is_mild or pattern.pause_seconds or self.subject.cases[0].cluster_kind.is_simulated
        ):
            choice = replace(choice, skips_idle_time=self.subject.may_skip_idle_time)
        if pattern.begins_empty:
            choice = self.subject.with_load(choice, after_first_fault=True)
        if pattern.varies_values and workload in self.workloads_with_varied_values():
            accepted = [kind for kind, result in self.learned.values.get(workload, {}).items() if result == "accepted"]
            choice = choice.with_value_kinds(shares_of(accepted, pattern.is_heavy))
        return choice

    def _possible_stages(self, workload: str, pattern: FaultPattern) -> list[Faults]:
        """Return the later stages of a pattern that the campaign allows, and that work with this system."""
        stages: list[Faults] = []
        kinds = list(pattern.faults)
        for stage in pattern.afterwards:
            items = list(self._items(stage, [1], 0, random.Random(0)))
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
        planned = float(pattern.once_for_seconds or fault_seconds(pattern, variant, rng))
        lasting = [(fault, options) for fault, options in pattern.faults.items() if "for_seconds" not in options]
        seconds = max((self._lasting(fault, options, planned) for fault, options in lasting), default=planned)
        pattern = pattern._replace(faults=self._lengthened(pattern.faults))
        stages = [self._lengthened(stage) for stage in stages]
        length = max(seconds, seconds / 2 + longest_seconds(pattern.faults))
        times = INJECTIONS_BY_VARIANT.get(variant, 1)
        first_start = self._first_start(pattern)
        starts = [first_start + number * (length + quiet) for number in range(times)]
        duration = starts[-1] + length + (pattern.pause_seconds or quiet)
        later_starts = []
        for stage in stages:
            later_starts.append(duration)
            duration += int(longest_seconds(stage)) + quiet  # a brief restart fits into the quiet time
        scale = min(1.0, self.subject.max_seconds / duration)
        items = list(
            self._items(pattern.faults, [start * scale for start in starts], seconds * scale, rng, pattern.overlap_at)
        )
        for stage, start in zip(stages, later_starts, strict=True):
            items += self._items(scaled(stage, scale), [start * scale], 0, rng)
        return items, duration * scale

    def _first_start(self, pattern: FaultPattern) -> int:
        """Return the time of a pattern's first fault."""
        if pattern.begins_empty:
            return 0
        aims_at_leader = any("leader" in options.values() for options in pattern.faults.values())
        if self.learned.needs_settling and aims_at_leader:
            return SETTLING_SECONDS
        return self.quiet_seconds

    def _lasting(self, fault: str, options: OptionsByName, seconds: float) -> float:
        return lasting_for_failover(fault, options, seconds, self.learned.failover_seconds)

    def _lengthened(self, faults: Faults) -> Faults:
        """Return the faults with each `for_seconds` adapted to the measured failover time."""
        lengthened = dict(faults)
        for fault, options in faults.items():
            if "for_seconds" in options:
                lengthened[fault] = {**options, "for_seconds": self._lasting(fault, options, options["for_seconds"])}
        return lengthened

    def _allowed_items(self, faults: Faults) -> list[FaultItem]:
        return list(self._items(faults, [], 1, random.Random(0)))

    def _items(
        self, faults: Faults, starts: Sequence[float], seconds: float, rng: random.Random, overlap_at: float = 0.5
    ) -> Iterator[FaultItem]:
        for fault, given in faults.items():
            options = {**given, "for_seconds": given.get("for_seconds", round(seconds, 2))}
            may_find_role = self.subject.may_show_leader and self.learned.has_leader is None and not self.used_services
            if options.get("target") in self.missing_roles and not may_find_role:
                options["target"] = "one"
            if "of_failover" in options:
                if any("latency_ms" in stated for stated in self.subject.declared_options(fault)):
                    continue
                shortest, longest = _FAILOVER_SECONDS
                failover_seconds = min(max(self.learned.failover_seconds or longest / 2, shortest), longest)
                options["latency_ms"] = round(options.pop("of_failover") * failover_seconds * 1000)
            if (item := self.subject.allowed(fault, options)) is None:
                continue
            delay = seconds * overlap_at if "for_seconds" in given else 0
            item[fault]["at_seconds"] = [round(start + delay, 2) for start in starts]
            if (isolation := fault_traits(fault).isolation) is not None:
                for option, value in isolation.for_real_network(seconds > SHORT_SECONDS[1], rng).items():
                    item[fault].setdefault(option, value)
            yield item

    def _choice(
        self, workload: str, variant: Variant, rng: random.Random, seconds: float, name: str, faults: list[FaultItem]
    ) -> RunChoice:
        subject = self.subject
        randomized = {option: rng.choice(values) for option, values in subject.explore.options.items()}
        stated = rng.choice(subject.workloads[workload])
        chooses_keys = KEY_OPTIONS.isdisjoint(stated)
        mixes_keys = chooses_keys and "mixed_keys" in WORKLOADS[workload].Options.model_fields
        if variant != "repeated":  # races during a failover need as many operations on busy keys as possible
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


def estimate_seconds(steps: Sequence[FaultItem]) -> int:
    """Estimate the duration of a run whose faults are triggered by the steps of a request."""
    return _QUIET_SECONDS + sum(
        _QUIET_SECONDS if "for_seconds" in options else 1 for item in steps for options in item.values()
    )
