"""Everything that a search chooses about a run. `Subject.campaign` adds the rest from the user's campaign."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from rashomon.harness.diagnosis.fault_kinds import kinds_of_faults
from rashomon.harness.mappings import only_keys, without_keys
from rashomon.harness.workloads.value_kinds import ValueKind

PARTIAL_WRITES = "partial_writes"
BALLAST_MIB = "ballast_mib"

FaultItem = dict[str, Any]
"""One item of a campaign's list of faults, such as `{"kill": {"target": "leader", "at_seconds": [2]}}`, or a `mix`."""


@dataclass(frozen=True)
class Load:
    """The keys of `clients` that a search chooses. Zero and false leave a key to the campaign."""

    concurrency: int = 0
    rate_per_second: int | float = 0
    timeout_seconds: int | float = 0
    resend: bool = False
    dedicated_readers: bool = False
    after_first_fault: bool = False

    def updated(self, clients: Mapping[str, Any]) -> Load:
        """Return the load with the values that the campaign key `clients` has for its fields."""
        return replace(self, **only_keys(clients, vars(self)))


@dataclass(frozen=True)
class Allowances:
    """The campaign keys with which a run allows what a finding has already shown (see `allowances.py`)."""

    consistency: str = ""
    levels: dict[str, str] = field(default_factory=dict)
    synced_setup: bool = False
    synced_files: tuple[str, ...] = ()


@dataclass(frozen=True)
class Episode:
    """One of several groups of faults in a run (see `episodes.py`)."""

    name: str
    at_seconds: float
    """The time of its first fault."""


@dataclass(frozen=True, kw_only=True)
class RunChoice:
    """One run of a search. Its options and its load include the values that the campaign states."""

    system: str = ""
    """The short name, by which a saved run finds its system in a changed campaign."""
    system_options: dict[str, Any] = field(default_factory=dict)
    workload: str
    workload_options: dict[str, Any] = field(default_factory=dict)
    replicas: Any
    """The campaign key: a number, or the parts of the cluster."""
    load: Load = Load()
    seconds: int | float = 0
    """The duration, or zero to leave it to the campaign."""
    seed: int
    faults: list[FaultItem] = field(default_factory=list)
    faults_name: str = ""
    episodes: list[Episode] = field(default_factory=list)
    """Empty unless the run has several."""
    network: dict[str, Any] | None = None
    """One of `Subject.networks`."""
    recovery_seconds: int | None = None
    skips_idle_time: bool = False
    has_maintenance: bool = False
    has_limits: bool = False
    """Whether the campaign's `require` applies."""
    allowances: Allowances = field(default_factory=Allowances)
    is_value_test: bool = False
    """Whether the system may change the values, so that no model is checked."""

    def with_faults(self, name: str, faults: Sequence[FaultItem]) -> RunChoice:
        """Return the run with other faults. If its first fault is gone, the clients no longer wait for it."""
        keeps_first = not self.faults or self.faults[0] in faults[:1]
        load = self.load if keeps_first else replace(self.load, after_first_fault=False)
        return replace(self, faults=list(faults), faults_name=name if faults else "", episodes=[], load=load)

    def with_value_kinds(self, shares: Mapping[ValueKind, float]) -> RunChoice:
        """Return the run with these kinds of value. Without `shares`, it writes only small integers."""
        return self._with_option("value_kinds", dict(shares))

    def with_ballast(self, mib: int) -> RunChoice:
        return self._with_option(BALLAST_MIB, mib)

    def _with_option(self, option: str, setting: object) -> RunChoice:
        """Return the run with an option of its workload, or without that option if `setting` is empty or zero."""
        options = without_keys(self.workload_options, [option])
        return replace(self, workload_options={**options, option: setting} if setting else options)

    @property
    def ballast_mib(self) -> int:
        return int(self.workload_options.get(BALLAST_MIB, 0))

    def lasting_at_most(self, seconds: float) -> RunChoice:
        return replace(self, seconds=min(self.seconds, seconds))

    @property
    def named_faults(self) -> list[tuple[str, dict[str, Any]]]:
        """The name and the options of each fault, including those in a `mix`."""
        return [split_named(fault) for item in self.faults for fault in item.get("mix", [item])]

    @property
    def fault_kinds(self) -> list[str]:
        return kinds_of_faults(self.named_faults)

    @property
    def loses_power(self) -> bool:
        return any(options.get("power") for _, options in self.named_faults)

    @property
    def has_partial_writes(self) -> bool:
        return any(options.get(PARTIAL_WRITES, "none") != "none" for _, options in self.named_faults)

    @property
    def has_steps(self) -> bool:
        """Whether the faults are triggered by the steps of a request."""
        return any("step" in options.get("trigger", ()) for _, options in self.named_faults)

    @property
    def points(self) -> list[str]:
        """The patterns of the crash points that trigger the faults."""
        return [point for item in self.faults for point in points_of(item)]


def points_of(item: FaultItem) -> list[str]:
    """Return the patterns of the crash points that trigger a fault. A `mix` is left out."""
    return [] if "mix" in item else list(schedule_of(item).get("trigger", {}).get("call", ()))


def schedule_of(item: FaultItem) -> dict[str, Any]:
    """Return the mapping that has a fault's times or trigger."""
    return item if "mix" in item else split_named(item)[1]


def split_named(item: Any) -> tuple[str, dict[str, Any]]:
    """Return the name and the options of a campaign's `name` or `{name: options}`."""
    ((name, options),) = {item: {}}.items() if isinstance(item, str) else item.items()
    return name, dict(options)
