"""Turns the violations of real runs into distinct findings.

Damage belongs to a known finding under these rules:

- If the path of the value shows a cause for both, the causes must be of one kind. Lost and wrong data may then be mixed.
- Otherwise they must violate the same guarantee, under faults that act alike. A partition, a pause and a crash all cause a
  failover, but only a stop of all replicas tests what they have stored.
- A finding with steps has its own cause, so it needs the same anomaly, and a run with all of its faults.
- At crash points, chance decides which changes are lost, so all lost or wrong data of such runs is one finding.

Other damage joins a finding of the same run if both are lost or wrong data, or both are failures to recover, and if it has the
same faults and no separate cause. The rest becomes new findings.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from rashomon.harness.checkers.guarantees import (
    ASSERTIONS_HOLD,
    DATA_GUARANTEES,
    DELETES_KEPT,
    LOSSES,
    READS_CURRENT,
    REPLICAS_RECOVER,
    WRITES_KEPT,
    guarantee_of,
    severity_rank,
)
from rashomon.harness.checkers.run.conditions import REPLICA_BEHIND
from rashomon.harness.engine.phase_inputs import KnownDamage
from rashomon.harness.explore.real.entries import has_steps, points_in
from rashomon.harness.explore.real.state import RealFinding, SearchState, StepIsolation, Version
from rashomon.harness.explore.real.subject import Entry, load_entry, split_named
from rashomon.harness.explore.real.trials import RunOutcome, Trial
from rashomon.harness.fault_catalog import fault_traits
from rashomon.harness.report.fault_kinds import CRASH, MEMBERSHIP, NETWORK, PAUSE, RESTART, planned_kinds
from rashomon.harness.run_result import Damage
from rashomon.harness.workloads import WORKLOADS

_FAILOVER_KINDS = frozenset({NETWORK, PAUSE, CRASH, RESTART, MEMBERSHIP})


def damage_of(trial: Trial, outcome: RunOutcome) -> list[Damage]:
    """Return the damage of a run, the worst first. Within a guarantee, the best explained damage comes first."""
    measured = outcome.guarantees.damage if outcome.guarantees else []
    damage = [item for item in measured if item.anomaly in outcome.anomalies or not item.is_confirmed]
    damage = damage or planned_damage(trial.entry, outcome.anomalies)
    return sorted(damage, key=lambda item: (_rank(item), not item.cause, len(item.faults)))


def planned_damage(entry: Entry, anomalies: Sequence[str]) -> list[Damage]:
    """Return the damage that these anomalies stand for if they depend on all the faults of a run."""
    (case,) = load_entry(entry)
    choices = [choice for stream in case.nemesis.streams for choice in stream.choices]
    stops = [choice for choice in choices if fault_traits(choice.fault).target_state == "down"]
    were_all_down = any(choice.options.get("target") == "all" or case.replicas == 1 for choice in stops)
    has_transactions = WORKLOADS[case.workload.name].has_transactions()
    return [
        Damage(
            guarantee=guarantee_of(anomaly, has_transactions),
            anomaly=anomaly,
            faults=planned_kinds(case),
            were_all_down=were_all_down,
        )
        for anomaly in anomalies
    ]


def known_damage(state: SearchState, trial: Trial) -> KnownDamage:
    """Return what a run need not spend its time on. It waits in full under faults that no confirmed loss explains."""
    findings = [finding for finding in state.findings if finding.subject == trial.subject]
    (planned,) = planned_damage(trial.entry, [""])
    needs_verdict = trial.purpose in ("confirmation", "control", "isolation")  # these establish a finding or its cause
    awaited = {
        sighting.anomaly
        for finding in findings
        if finding.was_awaited and not needs_verdict
        for sighting in finding.sightings
        if _is_examined(state, trial, finding) or _acts_alike(finding, trial, planned)
    }
    has_loss = any(anomaly in LOSSES or guarantee_of(anomaly) == DELETES_KEPT for anomaly in awaited)
    return KnownDamage(bool(findings), has_loss, REPLICA_BEHIND in awaited)


def add_findings(state: SearchState, trial: Trial, outcome: RunOutcome) -> list[Damage]:
    """Add the damage of the latest run to the findings. Return the unconfirmed damage that no finding explains."""
    shown = state.runs[-1].findings
    first_new = len(state.findings)
    unexplained = []
    for damage in damage_of(trial, outcome):
        number = _find_known(state, trial, damage)
        if number is None:
            number = _find_companion(state, trial, damage, first_new)
        if number is None and not damage.is_confirmed:
            unexplained.append(damage)
            continue
        if number is None:
            number = len(state.findings)
            state.findings.append(_new_finding(state, trial, outcome, damage))
        elif number not in shown and not trial.examines_finding and trial.purpose != "regression":
            state.findings[number].runs += 1
        if damage.is_confirmed:
            _add_sighting(state.findings[number], trial, outcome, damage)
            _note_recurrence(state, trial, damage, number)
        if (finding := state.findings[number]).guarantee == damage.guarantee:
            finding.cause = finding.cause or damage.cause
        if number not in shown:
            shown.append(number)
    for finding in state.findings[first_new:]:
        _note_accompanying(finding, outcome)
    return unexplained


def _find_known(state: SearchState, trial: Trial, damage: Damage) -> int | None:
    findings = state.findings
    if trial.examines_finding and _may_be_same(findings[trial.number], damage):
        return trial.number
    numbers = [number for number, finding in enumerate(findings) if _is_same(finding, trial, damage)]
    return min(numbers, key=lambda number: findings[number].cause != damage.cause, default=None)


def _is_examined(state: SearchState, trial: Trial, finding: RealFinding) -> bool:
    return trial.examines_finding and state.findings[trial.number] is finding


def _may_be_same(finding: RealFinding, damage: Damage) -> bool:
    """Return whether the damage is of the finding's kind, and has no other cause."""
    if finding.isolation is not None:
        return damage.anomaly in finding.anomalies
    has_kind = any(_kind(sighting) == _kind(damage) for sighting in finding.sightings)
    return has_kind and not _has_other_cause(finding, damage)


def _is_same(finding: RealFinding, trial: Trial, damage: Damage) -> bool:
    if finding.subject != trial.subject or finding.is_final:
        return False
    if _is_same_loss(finding, trial, damage):
        return True
    if finding.isolation is not None or has_steps(trial.entry):
        return damage.anomaly in finding.anomalies and _fault_names(finding.best.entry) <= _fault_names(trial.entry)
    if finding.cause and finding.cause == damage.cause:
        return _class_of(finding.guarantee) == _class_of(damage.guarantee)
    if not _may_be_same(finding, damage):
        return False
    return damage.guarantee == READS_CURRENT or _acts_alike(finding, trial, damage)


def _is_same_loss(finding: RealFinding, trial: Trial, damage: Damage) -> bool:
    """Return whether the finding and the damage are both data that was lost at crash points."""
    are_both_at_points = points_in(trial.entry) and points_in(finding.best.entry)
    if finding.points is None or not (are_both_at_points or trial.purpose == "point isolation"):
        return False
    if load_entry(finding.best.entry)[0].loses_power and not load_entry(trial.entry)[0].loses_power:
        return False
    is_alone = trial.entry["replicas"] == finding.best.entry["replicas"] == 1  # a single replica cannot lag
    guarantees = {*DATA_GUARANTEES, READS_CURRENT} if is_alone else {*DATA_GUARANTEES}
    return {finding.guarantee, damage.guarantee} <= guarantees - {ASSERTIONS_HOLD}


def _acts_alike(finding: RealFinding, trial: Trial, damage: Damage) -> bool:
    """Return whether the faults behind the damage include those that the finding needs, or are some of them."""
    seen = [_effects(sighting) for sighting in finding.sightings]
    effects = _effects(damage)
    if frozenset() in seen:  # the finding needs no fault, so it can occur in every run of its workload
        is_same_workload = split_named(finding.best.entry["workloads"])[0] == split_named(trial.entry["workloads"])[0]
        return is_same_workload and not (effects and damage.cause)
    smallest = [needed for needed in seen if not any(other < needed for other in seen)]
    return bool(effects) and any(needed <= effects or effects <= needed for needed in smallest)


def _effects(damage: Damage) -> frozenset[str]:
    kinds = set(damage.faults)
    effects = kinds - _FAILOVER_KINDS
    if damage.were_all_down:
        effects.add("all down")
        kinds -= {CRASH, RESTART}
    if kinds & _FAILOVER_KINDS:
        effects.add("failover")
    return frozenset(effects)


def _find_companion(state: SearchState, trial: Trial, damage: Damage, first_new: int) -> int | None:
    """Return another finding of the same run that the damage is a part of.

    A failover that loses writes also loses deletes, and can acknowledge a `cas` that never matched.
    """
    for number in () if has_steps(trial.entry) else state.runs[-1].findings:
        finding = state.findings[number]
        if _class_of(finding.guarantee) != _class_of(damage.guarantee) or damage.cause not in ("", finding.cause):
            continue
        is_repeat = number >= first_new and _may_be_same(finding, damage)
        seen = [_effects(sighting) for sighting in finding.sightings]
        if is_repeat or any(effects == _effects(damage) or effects & _effects(damage) for effects in seen):
            return number
    return None


def _has_other_cause(finding: RealFinding, damage: Damage) -> bool:
    return bool(finding.cause and damage.cause) and finding.cause != damage.cause


def _kind(damage: Damage) -> str:
    return damage.anomaly if damage.guarantee == REPLICAS_RECOVER else damage.guarantee


def _class_of(guarantee: str) -> str:
    return WRITES_KEPT if guarantee in DATA_GUARANTEES else guarantee


def _rank(damage: Damage) -> tuple[int, bool]:
    return severity_rank(damage.guarantee), damage.anomaly not in LOSSES


def _new_finding(state: SearchState, trial: Trial, outcome: RunOutcome, damage: Damage) -> RealFinding:
    # After milder damage, or damage that needs no fault, the pattern may still reveal another bug.
    if trial.purpose == "shape" and damage.faults and damage.guarantee != READS_CURRENT:
        state.shapes_with_findings.append(trial.shape_key)
    finding = RealFinding(
        subject=trial.subject,
        anomalies=[damage.anomaly],
        sentence=outcome.reason,
        folder=outcome.folder,
        best=Version(entry=trial.entry),
        isolation=StepIsolation() if has_steps(trial.entry) else None,
    )
    use_as_example(finding, outcome, damage)
    return finding


def _add_sighting(finding: RealFinding, trial: Trial, outcome: RunOutcome, damage: Damage) -> None:
    """Add damage to a finding. If it is worse than the finding's example, its run replaces that example."""
    is_worse = bool(finding.sightings) and _rank(damage) < min(map(_rank, finding.sightings))
    is_better_explained = bool(damage.cause) and not finding.cause and not finding.best.tried
    if (sighting := replace(damage, finding=0)) not in finding.sightings:
        finding.sightings.append(sighting)
    if damage.anomaly not in finding.anomalies:
        finding.anomalies.insert(0 if is_worse else len(finding.anomalies), damage.anomaly)
    finding.was_awaited = finding.was_awaited or not outcome.was_interrupted
    if is_worse or (is_better_explained and damage.guarantee == finding.guarantee and not trial.examines_finding):
        keeps_points = finding.points is not None and trial.examines_finding
        if (finding.folder != outcome.folder or is_worse) and not keeps_points:
            finding.start_over(trial.entry)
        use_as_example(finding, outcome, damage)


def _note_recurrence(state: SearchState, trial: Trial, damage: Damage, number: int) -> None:
    for index, earlier in enumerate(state.earlier_findings):
        is_repeated = (trial.purpose, trial.number) == ("recheck", index) and _may_be_same(earlier.finding, damage)
        is_main = damage.guarantee == earlier.finding.guarantee
        if is_main and (is_repeated or _is_same(earlier.finding, trial, damage)):
            earlier.recurred_as = number


def sighting_in(finding: RealFinding, trial: Trial, outcome: RunOutcome) -> Damage | None:
    """Return the damage with which a version of a finding has shown it. Milder damage does not stand in for a loss."""
    for damage in damage_of(trial, outcome):
        if _is_same_loss(finding, trial, damage):
            return damage
        is_main = damage.anomaly in finding.main_anomalies or not damage.is_confirmed
        if is_main and damage.guarantee == finding.guarantee and _may_be_same(finding, damage):
            return damage
    return None


def count_attempt(version: Version, finding: RealFinding, trial: Trial, outcome: RunOutcome) -> Damage | None:
    """Count a run of a version of a finding. Return the damage with which it showed the finding, or None."""
    version.tried += 1
    damage = sighting_in(finding, trial, outcome)
    if damage is not None:
        version.showed.append(trial.entry["seeds"])
        _note_accompanying(finding, outcome)
    return damage


def use_as_example(finding: RealFinding, outcome: RunOutcome, damage: Damage) -> None:
    """Make a run that has shown a finding the run from which the finding is reported, unless it did not wait in full."""
    if not damage.is_confirmed or (finding.points and damage.guarantee != finding.guarantee):
        return
    found = next((found for anomaly, found in outcome.step_findings.items() if anomaly in finding.anomalies), None)
    finding.folder = outcome.folder
    finding.proof = damage.finding
    finding.sentence = found.finding.sentence if found else outcome.sentences.get(damage.finding, outcome.reason)
    _note_accompanying(finding, outcome)
    if finding.isolation:
        finding.isolation.operations = outcome.operations
        finding.isolation.suspect = found.step.stream if found and found.step else None
        finding.isolation.is_confirmed = found is not None and found.is_confirmed


def _note_accompanying(finding: RealFinding, outcome: RunOutcome) -> None:
    finding.accompanying = sorted({*finding.accompanying, *outcome.confirmed_anomalies} - {*finding.anomalies})


def _fault_names(entry: Entry) -> set[str]:
    """Return the names of the faults in a run, plus `power` and `trigger` if it uses these features."""
    (case,) = load_entry(entry)
    names = {"power"} if case.loses_power else set()
    for stream in case.nemesis.streams:
        names |= {choice.fault for choice in stream.choices} | ({"trigger"} if stream.trigger else set())
    return names
