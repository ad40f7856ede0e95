"""Generates runs on real replicas, each as a single-case campaign.

A run has either a fault pattern from `playbook.yaml`, called a shape, or a fault that waits for a trigger event. Each
shape is run under two loads, which find different bugs. A power loss is the exception: it is injected once, under the
light load only.

    light    10 clients     ..====....====....       two short faults
    heavy    100 clients    ..============....       one long fault, during which the other replicas compact their logs
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from rashomon.faults.randomness import rng_for
from rashomon.harness.explore.real.subject import Entry, FaultItem, Subject, named, why_impossible
from rashomon.harness.fault_catalog import fault_traits
from rashomon.harness.workloads import WORKLOADS

_LIGHT_CLIENTS = {"concurrency": 10, "rate_per_second": 200}
_HEAVY_CLIENTS = {"concurrency": 100, "rate_per_second": 1000, "timeout_seconds": 5}
# Programs are mostly prototypes, which are not written for throughput.
_LIGHT_PROGRAM_CLIENTS = {"concurrency": 10, "rate_per_second": 30}
_HEAVY_PROGRAM_CLIENTS = {"concurrency": 20, "rate_per_second": 100}
_LIMITS_EVERY = 3
_SHORT_SECONDS = (3, 8)
_LONG_SECONDS = (20, 26)
_QUIET_SECONDS = 4  # before, between and after faults
# Every fourth run uses the first fault pattern, because isolating and then reconnecting the leader has exposed more
# bugs than any other pattern.
_FIRST_SHAPE_EVERY = 4

SEPARATE_KEYS = {"shared_keys": False, "processes_per_key": 1}
"""The workload options that give each client its own key."""

_PLAYBOOK = yaml.safe_load(Path(__file__).with_name("playbook.yaml").read_text("utf-8"))

Faults = Mapping[str, Mapping[str, Any]]
"""Maps the names of faults to their options."""

SHAPES: dict[str, Faults] = _PLAYBOOK["shapes"]


class GeneratedRun(NamedTuple):
    """A generated run as a campaign entry, with the name of its fault pattern."""

    shape: str
    entry: Entry


class Reaction(NamedTuple):
    """A fault to inject in response to a trigger event, as listed in `playbook.yaml`."""

    words: str
    fault: str
    options: Mapping[str, Any]
    keeps_faults: bool
    """Whether to keep the faults of the run in which the trigger event was seen. Many events occur only after such faults."""
    is_alone: bool = False
    """Whether the run has a single replica, so that no peer can mask lost data."""


REACTIONS = {kind: [Reaction(**fields) for fields in listed] for kind, listed in _PLAYBOOK["reactions"].items()}
"""The faults to try for each kind of trigger event (`file` or `log`), in order."""


class Plan:
    """Generates the runs for one system. Each run depends only on the seed, the workload and the run's sequence number."""

    def __init__(self, subject: Subject, seed: int) -> None:
        self.subject = subject
        self._seed = seed
        self.shapes: list[str] = []
        self.reason_by_skipped_shape: dict[str, str] = {}
        """The fault patterns that the campaign allows but that cannot be run, each with the reason."""
        workload = next(iter(subject.workloads))
        for shape in SHAPES:
            if (entry := self._with_shape(workload, shape, False, rng_for(seed, "possible"))) is None:
                continue
            if reason := why_impossible(entry):
                self.reason_by_skipped_shape[shape] = reason
            else:
                self.shapes.append(shape)
        self.shapes += [name for name in subject.campaign_faults if name not in self.shapes]
        self.shapes = self.shapes or ["none"]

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
        cases = [case for case in self.subject.cases if case.workload.name == workload] or self.subject.cases
        case, rng = cases[turn % len(cases)], rng_for(self._seed, self.subject.name, workload, "limits", turn)
        return GeneratedRun(f"{case.case} with limits", self.subject.as_written(case, rng.randrange(1, 1_000_000)))

    def _randomized(self, workload: str, number: int) -> GeneratedRun:
        """Return the randomized run with this sequence number.

        Every fourth run uses the first fault pattern. The other runs go through all combinations of pattern and load in
        random order before repeating any.
        """
        rng = rng_for(self._seed, self.subject.name, workload, number)
        shape, is_heavy = self.shapes[0], True
        if number % _FIRST_SHAPE_EVERY:
            combinations = [(shape, is_heavy) for shape in self.shapes for is_heavy in (False, True)]
            round, index = divmod(number - number // _FIRST_SHAPE_EVERY - 1, len(combinations))
            rng_for(self._seed, self.subject.name, workload, "round", round).shuffle(combinations)
            shape, is_heavy = combinations[index]
        entry = self._with_shape(workload, shape, is_heavy, rng)
        if entry is None or shape in self.subject.campaign_faults:
            faults = self.subject.campaign_faults.get(shape, [])
            is_heavy = is_heavy and not any(case.loses_power for case in self.subject.cases)
            entry = self._entry(workload, is_heavy, rng, self.subject.cases[0].duration_seconds, shape, faults)
        return GeneratedRun(shape, entry)

    def without_faults(self, workload: str) -> Entry:
        """Return a short run without faults, which tests whether the system's client works correctly with this workload."""
        return self._entry(workload, False, rng_for(self._seed, self.subject.name, workload), _QUIET_SECONDS, "", [])

    def with_triggered_fault(
        self, trigger: Mapping[str, Any], reaction: Reaction, seen_in: Entry, keep: bool
    ) -> Entry | None:
        """Return the run `seen_in` with a fault added that waits for `trigger`, or None if such a run is impossible.

        The run's original faults are kept only if `reaction.keeps_faults` and `keep` are true and the campaign allows
        the faults to overlap.
        """
        item = self.subject.allowed(reaction.fault, reaction.options)
        if item is None or (reaction.is_alone and not self.subject.can_be_alone):
            return None
        item[reaction.fault]["trigger"] = {**trigger, "cooldown_seconds": _QUIET_SECONDS}
        faults = [*faults_of(seen_in), item]
        if not (reaction.keeps_faults and keep and self.subject.can_overlap([next(iter(fault)) for fault in faults])):
            faults = [item]
        entry = with_faults(seen_in, f"{reaction.words} when {describe_trigger(trigger)}", faults)
        entry.pop("require", None)  # the limits describe only the campaign's own faults
        if reaction.is_alone:
            entry["replicas"] = 1
        return None if why_impossible(entry) else entry

    def _with_shape(self, workload: str, shape: str, is_heavy: bool, rng: random.Random) -> Entry | None:
        """Return a run with the given fault pattern, or None if the campaign does not allow that pattern."""
        if shape not in SHAPES or not self.subject.can_overlap(list(SHAPES[shape])):
            return None
        tried = self._items(SHAPES[shape], [], 1, random.Random(0))
        loses_power = any(options.get("power") for item in tried for options in item.values())
        is_heavy = is_heavy and not loses_power  # a power loss needs strace, which is too slow for heavy load
        seconds = float(rng.randint(*_LONG_SECONDS if is_heavy else _SHORT_SECONDS))
        # A power loss is injected only once, because discarding the unsynced writes takes an unpredictable time.
        times = 1 if is_heavy or loses_power else 2
        duration = _QUIET_SECONDS + times * (seconds + _QUIET_SECONDS)
        scale = min(1.0, self.subject.fixed_keys.get("duration_seconds", duration) / duration)
        starts = [_QUIET_SECONDS + number * (seconds + _QUIET_SECONDS) for number in range(times)]
        items = list(self._items(SHAPES[shape], [start * scale for start in starts], seconds * scale, rng))
        if len(items) < len(SHAPES[shape]):
            return None
        name = shape if self.subject.system.leader_role else shape.replace("the leader", "a replica")
        return self._entry(workload, is_heavy, rng, duration * scale, name, items)

    def _items(
        self, faults: Faults, starts: Sequence[float], seconds: float, rng: random.Random
    ) -> Iterator[FaultItem]:
        for fault, given in faults.items():
            options = {**given, "for_seconds": given.get("for_seconds", round(seconds, 2))}
            if options.get("target") == "leader" and self.subject.system.leader_role is None:
                options["target"] = "one"
            if (item := self.subject.allowed(fault, options)) is None:
                continue
            delay = seconds / 2 if "for_seconds" in given else 0
            item[fault]["at_seconds"] = [round(start + delay, 2) for start in starts]
            if (isolation := fault_traits(fault).isolation) is not None:
                for option, value in isolation.for_real_network(seconds > _SHORT_SECONDS[1], rng).items():
                    item[fault].setdefault(option, value)
            yield item

    def _entry(
        self, workload: str, is_heavy: bool, rng: random.Random, seconds: float, name: str, faults: list[FaultItem]
    ) -> Entry:
        subject = self.subject
        randomized = {option: rng.choice(values) for option, values in subject.explore.options.items()}
        entry = {
            "systems": named(subject.cases[0].system.name, {**randomized, **subject.system_options}),
            "workloads": named(
                workload, {**_workload_options(workload, rng), **rng.choice(subject.workloads[workload])}
            ),
            "replicas": rng.choice(subject.replicas),
            **subject.fixed_keys,
            "duration_seconds": round(min(seconds, subject.fixed_keys.get("duration_seconds", seconds)), 2),
            "clients": {**self._load(is_heavy), **subject.fixed_keys.get("clients", {})},
            "seeds": rng.randrange(1, 1_000_000),
        }
        if subject.networks:
            entry["simulation"] = dict(rng.choice(subject.networks))
        return with_faults(entry, name, faults)

    def _load(self, is_heavy: bool) -> Mapping[str, Any]:
        if self.subject.cases[0].cluster_kind.runs_programs:
            return _HEAVY_PROGRAM_CLIENTS if is_heavy else _LIGHT_PROGRAM_CLIENTS
        return _HEAVY_CLIENTS if is_heavy else _LIGHT_CLIENTS


def _workload_options(workload: str, rng: random.Random) -> dict[str, Any]:
    """Choose between shared keys, which reveal stale reads, and one client per key, where no later write hides a lost
    write.
    """
    if "shared_keys" in WORKLOADS[workload].Options.model_fields and rng.random() < 0.5:
        return dict(SEPARATE_KEYS)
    return {}


def faults_of(entry: Entry) -> list[FaultItem]:
    """Return the list of faults in a generated campaign entry."""
    return [] if entry["faults"] == "none" else list(*entry["faults"].values())


def with_faults(entry: Entry, name: str, faults: list[FaultItem]) -> Entry:
    return {**entry, "faults": {name: faults} if faults else "none"}


def describe_trigger(trigger: Mapping[str, Any]) -> str:
    """Describe a trigger in words, such as `data/*.dump is replaced` or `a replica logs "snapshot written"`."""
    return f"{trigger['file']} is {trigger['is']}" if "file" in trigger else f'a replica logs "{trigger["log"]}"'
