"""Determines whether a finding depends on the seeded bug, and which faults it needs. Can also shrink the finding's run."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from rashomon.common.errors import BadInput, RunFailed
from rashomon.harness.spec.run import RunSpec, ScenarioSpec, SimulationSpec
from rashomon.simulation.explore.simulate_and_check import FindingKind, check_run, findings_of, has_finding
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.generate.targeted_faults import fault_names, without_fault
from rashomon.simulation.selftest.cases import focus_faults
from rashomon.simulation.shrink.shrink import shrink
from rashomon.simulation.shrink.size import RunSize
from rashomon.simulation.shrink.to_scenario import as_scenario
from rashomon.simulation.simulator.run import simulate
from rashomon.simulation.updated import updated

MAX_OTHER_RUNS = 30  # how many of the following seeds are tried if the run itself cannot be shrunk

_DELIVERY_WORDS = {"lost": "lost messages", "late": "late messages", "duplicated": "duplicated messages"}
_NETWORK_WORDS = {
    **_DELIVERY_WORDS,
    "overtaking": "reordered messages",
    "clock_offset_seconds": "clock skew",
    "clock_drift": "clock drift",
}


@dataclass(frozen=True)
class Attribution:
    """The conditions that a finding depends on, and the size of its run after shrinking."""

    finding_without_bug: str | None
    """The text of a finding that the same run has with the seeded bug disabled, which is a false alarm. Usually None."""
    needed_faults: tuple[str, ...] | None = ()
    """The names of the faults, network problems and clock problems without which the finding disappears."""
    size: RunSize | None = None
    """Size of the shrunk run; None if the run was not shrunk."""
    minimal: bool = False
    """Whether the shrunk run is minimal, meaning that nothing more can be removed from it."""
    sentence: str | None = None
    """The text of the finding in the shrunk run, or None if the run was not shrunk."""


def attribute_finding(case: RunSpec, seed: int, kind: FindingKind, shrink_seconds: float) -> Attribution:
    """Determine the conditions that a run's finding depends on. Shrink the run for up to `shrink_seconds`, unless that
    is 0.
    """
    spec = generate_run(focus_faults(case, seed), seed)
    without_bug = _finding_without_bug(spec) if spec.system.bugs else None
    if shrink_seconds:
        for candidate, candidate_kind in _runs_to_shrink(case, spec, kind):
            try:
                shrunk = shrink(candidate, candidate_kind, shrink_seconds)
            except (BadInput, RunFailed):  # the scenario does not reproduce the finding, or the run is too long
                continue
            faults = _faults_of_shrunk(shrunk.spec)
            return Attribution(without_bug, faults, shrunk.after, shrunk.minimal, shrunk.finding.sentence)
    return Attribution(without_bug, find_needed_faults(spec, kind))


def _runs_to_shrink(case: RunSpec, spec: RunSpec, kind: FindingKind) -> Iterator[tuple[RunSpec, FindingKind]]:
    """Yield the run itself, and then runs with later seeds that have a finding.

    The later runs are a fallback, because some runs lose their finding when they are converted to a scenario.
    """
    yield spec, kind
    for seed in range(spec.seed + 1, spec.seed + 1 + MAX_OTHER_RUNS):
        other = generate_run(focus_faults(case, seed), seed)
        if findings := findings_of(other):
            yield other, findings[0].kind


def _finding_without_bug(spec: RunSpec) -> str | None:
    correct = updated(spec, system=updated(spec.system, bugs=[]))
    try:
        findings, _ = check_run(correct, simulate(correct, statuses=False))
    except RunFailed as error:
        return str(error)
    return findings[0].sentence if findings else None


def find_needed_faults(spec: RunSpec, kind: FindingKind) -> tuple[str, ...]:
    """Return the faults that a finding needs, by removing one kind of fault at a time and checking whether the finding
    remains.

    Lost, late and duplicated messages are tested in the same way.
    """
    scenario_run = as_scenario(spec, simulate(spec, trace=True), kind)
    if not has_finding(scenario_run, kind):
        return _find_needed_scheduled_faults(spec, kind)
    for name in dict.fromkeys(fault.fault for fault in _scenario(scenario_run).faults):
        faults = [fault for fault in _scenario(scenario_run).faults if fault.fault != name]
        scenario_run = _change_if_finding_stays(scenario_run, kind, faults=faults)
    for word in dict.fromkeys(_deliveries(_scenario(scenario_run)).values()):
        deliveries = _deliveries(_scenario(scenario_run))
        messages = {name: how for name, how in _scenario(scenario_run).messages.items() if deliveries[name] != word}
        scenario_run = _change_if_finding_stays(scenario_run, kind, messages=messages)
    return _faults_of_scenario(_scenario(scenario_run))


def _change_if_finding_stays(spec: RunSpec, kind: FindingKind, **changes: Any) -> RunSpec:
    changed = updated(spec, scenario=updated(_scenario(spec), **changes))
    return changed if has_finding(changed, kind) else spec


def _find_needed_scheduled_faults(spec: RunSpec, kind: FindingKind) -> tuple[str, ...]:
    """Return the faults that a finding needs, for a run that cannot be converted to a scenario.

    The nemesis's faults are removed one kind at a time, and network problems are not tested. The result includes `kill`
    if the finding needs the liveness check, unless the finding is itself a lack of progress.
    """
    killed: tuple[str, ...] = ("kill",)  # the liveness check kills replicas too
    without_check = updated(spec, simulation=updated(spec.simulation, liveness_seconds=0.0))
    if kind.is_stall or has_finding(without_check, kind):
        spec = spec if kind.is_stall else without_check
        killed = ()
    streams = spec.nemesis.streams
    for name in fault_names(streams):
        rest = [fewer for stream in streams if (fewer := without_fault(stream, name)) is not None]
        if has_finding(updated(spec, nemesis=updated(spec.nemesis, streams=rest)), kind):
            streams = rest
    return tuple(dict.fromkeys((*killed, *fault_names(streams))))


def _scenario(spec: RunSpec) -> ScenarioSpec:
    assert spec.scenario is not None
    return spec.scenario


def _faults_of_scenario(scenario: ScenarioSpec) -> tuple[str, ...]:
    words = sorted(set(_deliveries(scenario).values()) & _DELIVERY_WORDS.keys())
    return tuple(
        dict.fromkeys([*(fault.fault for fault in scenario.faults), *(_DELIVERY_WORDS[word] for word in words)])
    )


def _deliveries(scenario: ScenarioSpec) -> dict[str, str]:
    """Return what happens to each message that the scenario lists, without the delay: `late` for `late 731.5`."""
    return {name: how.partition(" ")[0] for name, how in scenario.messages.items()}


def _faults_of_shrunk(spec: RunSpec) -> tuple[str, ...]:
    """Return the names of a shrunk run's faults, and of the network and clock problems that are still enabled in it."""
    defaults = SimulationSpec()
    network = [
        words for name, words in _NETWORK_WORDS.items() if getattr(spec.simulation, name) != getattr(defaults, name)
    ]
    return tuple(dict.fromkeys([*_faults_of_scenario(_scenario(spec)), *network]))
