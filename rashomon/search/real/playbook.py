"""Reads `playbook.yaml`, which lists the fault patterns and the runs at crash points that a search tries."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from rashomon.checking.history.request_steps import name_of
from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.partial_writes import FileState
from rashomon.faults.traits import OptionsByName

_PLAYBOOK = yaml.safe_load(Path(__file__).with_name("playbook.yaml").read_text("utf-8"))

Faults = Mapping[str, Mapping[str, Any]]
"""Maps the names of faults to their options."""


class FaultPattern(NamedTuple):
    """Faults that are injected together in a run."""

    faults: Faults
    once_for_seconds: float | None = None
    """If set, the faults are injected only once, for this long, and under the same load in every run."""
    afterwards: Sequence[Faults] = ()
    """Stages that follow each other on the same cluster, as far as they are possible. Needs `once_for_seconds`."""
    is_heavy: bool = False
    """Whether the run has the heavy load, and its faults last their whole time. Needs `once_for_seconds`."""
    varies_values: bool = False
    """Whether the clients write every kind of value that the system accepts."""
    best_workload: str | None = None
    """The workload of the pattern's first run, if the system has it."""
    overlap_at: float = 0.5
    """The fraction of the other faults' duration after which a fault with `for_seconds` is injected."""
    begins_empty: bool = False
    """Whether the first fault precedes the clients. Needs `once_for_seconds`."""
    pause_seconds: float = 0.0
    """The time before the stages of `afterwards`, if it must not be shortened."""
    hits_each_replica: bool = False
    """Whether the faults hit each replica in turn if the leader is unknown. Needs `once_for_seconds`."""

    @property
    def all_faults(self) -> list[tuple[str, Mapping[str, Any]]]:
        return [fault for stage in (self.faults, *self.afterwards) for fault in stage.items()]

    @property
    def has_crashes(self) -> bool:
        return any(fault_traits(fault).category == "crash" for fault, _ in self.all_faults)

    @property
    def needs_followers(self) -> bool:
        return any("follower" in options.values() for options in self.faults.values())


class PointRun(NamedTuple):
    """A run whose fault is triggered at crash points."""

    fault: str
    options: OptionsByName
    turns: Sequence[int]
    """The positions of such runs in each round."""
    is_alone: bool = False
    avoids_transfers: bool = False
    """Whether a system with maintenance keeps its usual thresholds. The transfer of a snapshot would replace damaged files."""
    outage: Mapping[str, Any] | None = None
    """The options with which the fault also keeps the leader down, so that it has to catch up as a follower."""
    clean_stops: Mapping[str, Any] | None = None
    """The options of a `restart` that follows a timer, which adds the points of a shutdown."""
    has_ballast: bool = False
    state: FileState | None = None
    """The only state in which the run leaves partly written files. Nearly all its values are then long."""

    @property
    def is_specialized(self) -> bool:
        """Whether the run is meant for points or states that the plain runs do not reach."""
        return bool(self.has_ballast or self.clean_stops or self.state)


def _read_patterns(section: str) -> dict[str, FaultPattern]:
    """Read the patterns in a section of the playbook. A pattern without other fields may list only its faults."""
    return {
        name: FaultPattern(**fields) if "faults" in fields else FaultPattern(fields)
        for name, fields in _PLAYBOOK[section].items()
    }


POINT_RUNS = {name: PointRun(**fields) for name, fields in _PLAYBOOK["point_runs"].items()}
PATTERNS = _read_patterns("patterns")
OPTIONAL_PATTERNS = _read_patterns("optional_patterns")
MILD_LATENCY = _read_patterns("mild_latency")
LATE_TAKEOVER = _read_patterns("late_takeover")
PROMOTIONS = _read_patterns("promotions")
FENCED_PROMOTIONS = _read_patterns("fenced_promotions")
(BALLAST_RUN,) = _PLAYBOOK["ballast_run"]
BALLAST_PATTERNS = [FaultPattern(**fields) for fields in _PLAYBOOK["ballast_run"][BALLAST_RUN]]
FIRST_OF_THEIR_KIND: Sequence[str] = _PLAYBOOK["first_of_their_kind"]
FAILOVER_RACE: str = _PLAYBOOK["failover_race"]
SLOW_LINKS: Faults = _PLAYBOOK["slow_links"]
CLUSTER_PATTERNS = frozenset(_PLAYBOOK["cluster_patterns"])
FAULTS_BETWEEN_REPLICAS = frozenset(_PLAYBOOK["between_replicas"])
FAULT_BY_STEP: Mapping[str, str] = _PLAYBOOK["steps"]
"""The fault that loses a `request`, and the fault that loses a `response`."""
DEFAULT_FAULTS = {fault for pattern in PATTERNS.values() for fault, _ in pattern.all_faults} | {*FAULT_BY_STEP.values()}
"""The faults that a search tries even if neither the campaign nor the description names them."""
RANDOM_RUN = "random fault sequences"
ONE_KEY = {"processes_per_key": 12}
"""The workload options with which all clients of a random run share their busy key."""


def service_patterns(services: Sequence[str], section: str = "service_patterns") -> dict[str, FaultPattern]:
    """Return the patterns of a section of the playbook that hit each of these services or routers."""
    return {
        name.format(name_of(service)): FaultPattern(
            {fault: {**options, "target": service} for fault, options in faults.items()}
        )
        for name, faults in _PLAYBOOK[section].items()
        for service in services
    }


def longest_seconds(faults: Faults) -> float:
    return float(max(options.get("for_seconds", 0) for options in faults.values()))


def scaled(stage: Faults, scale: float) -> Faults:
    return {
        fault: {**options, "for_seconds": round(options["for_seconds"] * scale, 2)} for fault, options in stage.items()
    }
