"""Keeps the numbered findings of a search in step with the groups of its sightings (see `grouping.py`).

A finding's number is its position in `SearchState.findings`, and never changes. The finding stands for the group that contains
its `anchor`. If groups merge, one of their findings continues, and the others keep their numbers and their progress, but get
no further runs. If a group splits, the part without an anchor becomes a new finding.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from rashomon.checking.checkers.guarantees import DELETES_KEPT, LOSSES, READS_CURRENT, REPLICAS_RECOVER, guarantee_of
from rashomon.checking.checkers.run.conditions import REPLICA_BEHIND
from rashomon.checking.history.counts import Counts
from rashomon.common.fault_catalog import fault_traits
from rashomon.harness.diagnosis.acceptance.entries import needed_by_all
from rashomon.harness.diagnosis.symptoms import all_cause_rules, effects_of, is_same_cause, kind_of
from rashomon.harness.engine.phase_inputs import KnownDamage
from rashomon.harness.run_result import Damage
from rashomon.harness.workloads import WORKLOADS
from rashomon.search.real.choice import RunChoice
from rashomon.search.real.grouping import Sightings, acts_alike, find_group, group, is_same_loss
from rashomon.search.real.playbook import RANDOM_RUN
from rashomon.search.real.sightings import (
    DamageSighting,
    SightingKey,
    key_of,
    may_be_load,
    rank_of,
)
from rashomon.search.real.state import RealFinding, SearchState, SuspectedStep, Version
from rashomon.search.real.time_limit import is_repeat
from rashomon.search.real.trials import RunOutcome, Trial


def damage_of(trial: Trial, outcome: RunOutcome) -> list[Damage]:
    """Return the damage of a run, the worst first. Within a guarantee, the best explained damage comes first."""
    measured = outcome.guarantees.damage if outcome.guarantees else []
    damage = [item for item in measured if item.anomaly in outcome.anomalies or not item.is_confirmed]
    damage = damage or planned_damage(trial.choice, outcome.anomalies)
    return sorted(damage, key=lambda item: (rank_of(item), not item.cause, len(item.faults)))


def planned_damage(choice: RunChoice, anomalies: Sequence[str]) -> list[Damage]:
    """Return the damage that these anomalies stand for if they depend on all the faults of a run."""
    stops = [options for fault, options in choice.named_faults if fault_traits(fault).target_state == "down"]
    were_all_down = any(choice.replicas == 1 or options.get("target") == "all" for options in stops)
    has_transactions = WORKLOADS[choice.workload].has_transactions()
    return [
        Damage(
            guarantee=guarantee_of(anomaly, has_transactions),
            anomaly=anomaly,
            faults=choice.fault_kinds,
            were_all_down=were_all_down,
        )
        for anomaly in anomalies
    ]


def known_damage(state: SearchState, trial: Trial) -> KnownDamage:
    """Return what a run need not spend its time on. It waits in full under faults that no confirmed loss explains."""
    findings = [finding for finding in state.real_findings.values() if finding.subject == trial.subject]
    (planned,) = planned_damage(trial.choice, [""])
    settles_doubt = trial.confirms is not None and bool(state.runs[trial.confirms].doubted)
    needs_verdict = settles_doubt or trial.purpose in ("confirmation", "control", "isolation")
    awaited = {
        sighting.anomaly
        for finding in findings
        if finding.was_awaited and not needs_verdict
        for sighting in finding.sightings
        if _is_examined(state, trial, finding) or _acts_alike(finding, trial, planned)
    }
    has_loss = any(anomaly in LOSSES or guarantee_of(anomaly) == DELETES_KEPT for anomaly in awaited)
    has_finding = any(finding.subject == trial.subject for finding in state.findings)
    return KnownDamage(has_finding, has_loss, REPLICA_BEHIND in awaited)


def _is_examined(state: SearchState, trial: Trial, finding: RealFinding) -> bool:
    return trial.examines_finding and state.findings[trial.number] is finding


def _acts_alike(finding: RealFinding, trial: Trial, planned: Damage) -> bool:
    def key_with_effects(choice: RunChoice, damage: Damage) -> SightingKey:  # also for a run with steps
        return replace(key_of(trial.subject, choice, damage), effects=tuple(effects_of(damage)))

    known = {key_with_effects(finding.best.choice, damage) for damage in finding.sightings}
    return acts_alike(known, key_with_effects(trial.choice, planned))


def add_findings(state: SearchState, trial: Trial, outcome: RunOutcome) -> list[Damage]:
    """Add the damage of the latest run to the findings. Return the unconfirmed damage that no finding explains."""
    if not (damage := damage_of(trial, outcome)):
        return []
    is_listed = state.findings_of(trial.subject) or any(item.is_confirmed for item in damage)
    if outcome.verdict == "violation" and outcome.proved and not is_listed:
        damage.append(outcome.proved)  # the run fails the search, even if its missing data turns up in a repeat
    latest = [_new_sighting(state, trial, outcome, item, len(state.runs) - 1) for item in damage]
    state.sightings += latest
    members_by_number = _update_findings(state, trial, outcome)
    unexplained = []
    for sighting in latest:
        number = next((number for number, members in members_by_number.items() if sighting in members), None)
        if number is None:
            unexplained.append(sighting.damage)
            continue
        if number not in state.runs[-1].findings:
            state.runs[-1].findings.append(number)
        if sighting.damage.is_confirmed:
            _note_recurrence(state, trial, sighting, number)
    return unexplained


def add_known_damage(state: SearchState, trial: Trial, run: int, sentence: str) -> None:
    """Count the doubted damage of an earlier run, which the findings have come to explain."""
    outcome = RunOutcome("violation", sentence, state.runs[run].folder)
    added = [_new_sighting(state, trial, outcome, damage, run) for damage in state.runs[run].doubted]
    state.sightings += added
    for number, members in _update_findings(state, trial, outcome).items():
        if number not in state.runs[run].findings and any(sighting in members for sighting in added):
            state.runs[run].findings.append(number)


def new_damage(state: SearchState, trial: Trial, shown: Sequence[Damage]) -> list[Damage]:
    """Return the damage of a run that no finding explains. That damage is not among the sightings yet."""
    run = len(state.runs)
    latest = [_new_sighting(state, trial, RunOutcome("violation", "", ""), damage, run) for damage in shown]
    groups = group([*state.sightings, *latest])

    def is_known(sighting: DamageSighting) -> bool:
        members = next((members for members in groups if sighting in members), [])
        earlier = [member.damage for member in members if member.run != run and member.damage.is_confirmed]
        damage = sighting.damage
        if damage.guarantee == REPLICAS_RECOVER:  # load can cause similar damage
            same = (known for known in earlier if (known.anomaly, known.cause) == (damage.anomaly, damage.cause))
            return any(known.faults == damage.faults or not may_be_load(damage) for known in same)
        return bool(earlier)

    return [sighting.damage for sighting in latest if not is_known(sighting)]


def settled_sightings(finding: RealFinding, number: int) -> list[DamageSighting]:
    """Return sightings that stand for all runs of a finding, the worst first."""
    choice = finding.best.choice
    damage = finding.sightings or planned_damage(choice, finding.anomalies)
    return [
        DamageSighting(
            key=key_of(finding.subject, choice, item),
            damage=item,
            run=-1 - number,
            choice=choice,
            search_runs=finding.runs,
            was_awaited=finding.was_awaited,
        )
        for item in sorted(damage, key=lambda item: (rank_of(item), not item.cause))
    ]


def _new_sighting(state: SearchState, trial: Trial, outcome: RunOutcome, damage: Damage, run: int) -> DamageSighting:
    key = key_of(trial.subject, trial.choice, damage)
    return DamageSighting(
        key=_key_in_repetition(state, trial, damage, key) if trial.examines_finding else key,
        damage=damage,
        run=run,
        choice=trial.choice,
        folder=outcome.folder,
        sentence=outcome.sentences.get(damage.finding, outcome.reason),
        operations=outcome.operations,
        search_runs=0 if is_repeat(trial) else 1,
        was_awaited=not outcome.was_interrupted,
    )


def _key_in_repetition(state: SearchState, trial: Trial, damage: Damage, own: SightingKey) -> SightingKey:
    """Return the key of the examined finding if the damage may be the same. The run can add a cause, or rule out faults."""
    finding = state.real_findings[trial.number]
    known = _anchor_of(state, finding).key
    if _is_same_loss(finding, trial, damage):
        return known
    if not _may_be_same(finding, damage) or (known.has_steps and not own.effects):
        return own
    if own.kind != known.kind or own.has_steps != known.has_steps:
        return known
    effects = own.effects if {*own.effects} < {*known.effects} else known.effects
    return replace(known, cause=known.cause or own.cause, effects=effects)


def _anchor_of(state: SearchState, finding: RealFinding) -> DamageSighting:
    assert finding.anchor is not None
    return state.sightings[finding.anchor]


def _update_findings(state: SearchState, trial: Trial, outcome: RunOutcome) -> dict[int, Sightings]:
    """Group all sightings, and give each group a finding. Return the groups by the indexes of their findings."""
    position = {id(sighting): index for index, sighting in enumerate(state.sightings)}
    groups = [sorted(position[id(member)] for member in members) for members in group(state.sightings)]
    members_by_number: dict[int, Sightings] = {}
    for indexes in sorted(groups):
        members = [state.sightings[index] for index in indexes]
        numbers = [number for number, finding in state.real_findings.items() if finding.anchor in indexes]
        confirmed = [index for index in indexes if state.sightings[index].damage.is_confirmed]
        number = _merge(state, numbers) if numbers else _add_finding(state, confirmed[0], trial)
        finding = state.real_findings[number]
        _summarize(finding, members)
        if not numbers:
            _show_example(state, finding, outcome)
        for index in confirmed:
            _improve_anchor(state, finding, index, outcome)
        members_by_number[number] = members
    return members_by_number


def _merge(state: SearchState, numbers: Sequence[int]) -> int:
    """Return the finding that continues for a group: the one with the worst example, and then with the most progress."""

    def order(number: int) -> tuple[tuple[int, bool], bool, int, int]:
        finding = state.real_findings[number]
        rank = rank_of(_anchor_of(state, finding).damage)
        return rank, finding.merged_into is not None, -len(finding.changes), -len(finding.best.showed)

    kept = min(numbers, key=order)
    for number in numbers:
        state.real_findings[number].merged_into = None if number == kept else kept
    return kept


def _add_finding(state: SearchState, anchor: int, trial: Trial) -> int:
    sighting = state.sightings[anchor]
    damage = sighting.damage
    is_from_pattern = (
        trial.purpose == "shape"
        and trial.words != RANDOM_RUN
        and not trial.later
        and sighting.run == len(state.runs) - 1
    )
    # After milder damage, or damage that needs no fault, the pattern may still reveal another bug.
    if is_from_pattern and damage.faults and damage.guarantee != READS_CURRENT:
        state.shapes_with_findings.append(trial.pattern_key)
    finding = RealFinding(
        subject=sighting.key.subject,
        anomalies=[damage.anomaly],
        sentence=sighting.sentence,
        folder=sighting.folder,
        best=Version(choice=sighting.choice),
        isolation=SuspectedStep() if sighting.choice.has_steps else None,
        anchor=anchor,
    )
    state.findings.append(finding)
    return len(state.findings) - 1


def _summarize(finding: RealFinding, members: Sightings) -> None:
    """Set the fields of a finding that follow from its group."""
    confirmed = [member for member in members if member.damage.is_confirmed]
    tolerated = {*finding.accompanying, *finding.anomalies}
    finding.sightings = []
    for member in confirmed:
        if (damage := replace(member.damage, finding=0)) not in finding.sightings:
            same = [other.damage for other in confirmed if replace(other.damage, finding=0) == damage]
            finding.sightings.append(replace(damage, cause_rules=all_cause_rules(same)))
    finding.anomalies = list(dict.fromkeys(damage.anomaly for damage in sorted(finding.sightings, key=rank_of)))
    finding.accompanying = sorted(tolerated - {*finding.anomalies})
    causes = (damage.cause for damage in finding.sightings if damage.guarantee == finding.guarantee)
    finding.cause = min(filter(None, causes), default="")
    recorded = [member.damage.met for member in confirmed if member.damage.guarantee == finding.guarantee]
    finding.met = Counts.common(list(filter(None, recorded))) if recorded and all(recorded) else None
    finding.runs = max(1, sum({member.run: member.search_runs for member in members}.values()))
    finding.behaviors = needed_by_all([member.damage.behaviors for member in confirmed])
    finding.was_awaited = any(member.was_awaited for member in confirmed)


def _improve_anchor(state: SearchState, finding: RealFinding, index: int, outcome: RunOutcome) -> None:
    """Make a sighting the anchor if it is worse or has a more complete key. Only worse damage discards progress."""
    anchor, sighting = _anchor_of(state, finding), state.sightings[index]
    if rank_of(sighting.damage) > rank_of(anchor.damage):
        return
    is_worse = rank_of(sighting.damage) < rank_of(anchor.damage)
    adds_cause = bool(sighting.key.cause) and not anchor.key.cause
    needs_less = sighting.key.cause == anchor.key.cause and {*sighting.key.effects} < {*anchor.key.effects}
    if is_worse or adds_cause or needs_less:
        finding.anchor = index
    is_repetition = not sighting.search_runs
    is_untried = not (finding.best.tried or finding.isolation or is_repetition)
    if is_worse or (adds_cause and is_untried):
        if not (finding.points and is_repetition):
            finding.start_over(sighting.choice)
        _show_example(state, finding, outcome)


def _show_example(state: SearchState, finding: RealFinding, latest: RunOutcome) -> None:
    """Report a finding from the run of its anchor."""
    anchor = _anchor_of(state, finding)
    anomalies = [other.damage.anomaly for other in state.sightings if other.run == anchor.run]
    stored = RunOutcome("violation", anchor.sentence, anchor.folder, anomalies, operations=anchor.operations)
    use_as_example(finding, latest if anchor.run == len(state.runs) - 1 else stored, anchor.damage)


def _note_recurrence(state: SearchState, trial: Trial, sighting: DamageSighting, number: int) -> None:
    """Mark the one earlier finding that a sighting would join. Without a cause, the sighting has that of its finding."""
    recurred = [earlier for earlier in state.earlier_findings if earlier.recurred_as == number]
    causes = [
        sighting.damage.cause,
        state.real_findings[number].cause,
        *(earlier.finding.cause for earlier in recurred),
    ]
    damage = replace(sighting.damage, cause=next(filter(None, causes), ""))
    explained = sighting.model_copy(update={"key": key_of(trial.subject, trial.choice, damage), "damage": damage})
    group_by_index = {
        index: settled_sightings(earlier.finding, index)
        for index, earlier in enumerate(state.earlier_findings)
        if earlier.finding.guarantee == damage.guarantee
    }
    joined = find_group([*filter(None, group_by_index.values())], [explained])
    is_recheck = trial.purpose == "recheck" and trial.number in group_by_index
    if is_recheck and _may_be_same(state.earlier_findings[trial.number].finding, damage):
        joined = group_by_index[trial.number]  # as in a repetition, the faults do not matter
    for index, members in group_by_index.items():
        earlier = state.earlier_findings[index]
        if members is joined:
            earlier.recurred_as = number
        elif earlier.recurred_as == number and _has_other_cause(earlier.finding, damage):
            earlier.recurred_as = None


def _has_other_cause(finding: RealFinding, damage: Damage) -> bool:
    return bool(finding.cause and damage.cause) and not is_same_cause(damage.cause, finding.cause)


def _may_be_same(finding: RealFinding, damage: Damage) -> bool:
    """Return whether the damage is of the finding's kind, and has no other cause."""
    if finding.isolation is not None:
        return damage.anomaly in finding.anomalies
    has_kind = any(kind_of(sighting) == kind_of(damage) for sighting in finding.sightings)
    return has_kind and not _has_other_cause(finding, damage)


def _is_same_loss(finding: RealFinding, trial: Trial, damage: Damage) -> bool:
    """Return whether a version of a finding at crash points has lost data too. An isolation may use a timer instead."""

    def key_in(choice: RunChoice, item: Damage) -> SightingKey:
        key = key_of(finding.subject, choice, item)
        if trial.purpose != "point isolation":
            return key
        return replace(key, has_points=True, loses_power=choice.loses_power, is_alone=choice.replicas == 1)

    if finding.points is None:
        return False
    known = key_in(finding.best.choice, replace(damage, guarantee=finding.guarantee))
    return is_same_loss(known, key_in(trial.choice, damage))


def sighting_in(finding: RealFinding, trial: Trial, outcome: RunOutcome) -> Damage | None:
    """Return the damage with which a version of a finding has shown it. Milder damage does not stand in for a loss."""
    for damage in damage_of(trial, outcome):
        if trial.purpose == "reduction" and _is_other_behavior(finding, damage):
            continue
        if _is_same_loss(finding, trial, damage):
            return damage
        is_main = damage.anomaly in finding.main_anomalies or not damage.is_confirmed
        if is_main and damage.guarantee == finding.guarantee and _may_be_same(finding, damage):
            return damage
    return None


def _is_other_behavior(finding: RealFinding, damage: Damage) -> bool:
    """Return whether the damage needs another kind of entry than the finding first did, as for a takeover and a power loss."""
    first = next((sighting for sighting in finding.sightings if sighting.guarantee == finding.guarantee), damage)
    known, shown = ({(behavior.kind, behavior.name) for behavior in item.behaviors} for item in (first, damage))
    return bool(known and shown) and known.isdisjoint(shown)


def count_attempt(version: Version, finding: RealFinding, trial: Trial, outcome: RunOutcome) -> Damage | None:
    """Count a run of a version of a finding. Return the damage with which it showed the finding, or None."""
    version.tried += 1
    damage = sighting_in(finding, trial, outcome)
    if damage is not None:
        version.showed.append(trial.choice.seed)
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
