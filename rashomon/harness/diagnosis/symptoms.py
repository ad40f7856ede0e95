"""The facts that tell one bug from another. A search groups its findings by them, and `accept` recognizes a finding by them."""

from __future__ import annotations

from collections.abc import Iterable

from rashomon.checking.checkers.diagnosis import Diagnosis
from rashomon.checking.checkers.guarantees import REPLICAS_RECOVER
from rashomon.harness.diagnosis.explanation.path_cause import PLACE_MARK
from rashomon.harness.diagnosis.fault_kinds import CRASH, MEMBERSHIP, NETWORK, PAUSE, RESTART
from rashomon.harness.run_result import Damage
from rashomon.harness.spec.accept import Symptom

_FAILOVER_KINDS = frozenset({NETWORK, PAUSE, CRASH, RESTART, MEMBERSHIP})
_NO_CAUSE = "none"


def effects_of(damage: Damage) -> frozenset[str]:
    """Return how the faults behind the damage act, for the groups of a search.

    A partition, a pause and a crash all cause a failover, but only a stop of all replicas tests what they have stored.
    """
    kinds = set(damage.faults)
    effects = kinds - _FAILOVER_KINDS
    if damage.were_all_down:
        effects.add("all down")
        kinds -= {CRASH, RESTART}
    if kinds & _FAILOVER_KINDS:
        effects.add("failover")
    return frozenset(effects)


def kind_of(damage: Damage | Symptom) -> str:
    """Return the violated guarantee, or the anomaly for a failure to recover."""
    return damage.anomaly if damage.guarantee == REPLICAS_RECOVER else damage.guarantee


def is_same_cause(first: str, second: str) -> bool:
    """Return whether two causes are equal, apart from places that only one of them has."""
    return first == second or first == second.partition(PLACE_MARK)[0] or second == first.partition(PLACE_MARK)[0]


def cause_rule_of(diagnosis: Diagnosis) -> str:
    """Return the `Symptom.cause_rule` of a finding. Several rules can find one kind of cause, so the kind decides alone."""
    cause = diagnosis.cause
    if cause and cause.kind:
        return ""
    return (cause and cause.rule) or _NO_CAUSE


def all_cause_rules(damage: Iterable[Damage]) -> list[str]:
    return sorted({rule for item in damage for rule in item.cause_rules})


def symptom_of(damage: Damage | Diagnosis, cause: str, cause_rule: str, workload: str) -> Symptom:
    return Symptom(
        guarantee=damage.guarantee,
        anomaly=damage.anomaly,
        workload=workload,
        faults=damage.faults,
        were_all_down=damage.were_all_down,
        cause=cause,
        cause_rule=cause_rule,
        error=damage.error,
    )


def covers(known: Symptom, seen: Symptom) -> bool:
    """Return whether `seen` cannot be told from the `known` bug.

    A search also groups damage under similar faults, or without a cause. Such damage may be a second bug, so it is not covered.
    """
    has_same_faults = ({*known.faults}, known.were_all_down) == ({*seen.faults}, seen.were_all_down)
    has_same_trigger = has_same_faults and (bool(known.faults) or known.workload == seen.workload)
    has_same_rule = known.cause_rule in ("", seen.cause_rule)  # earlier versions stored no rule
    has_same_cause = is_same_cause(known.cause, seen.cause) and has_same_rule and known.error == seen.error
    return kind_of(known) == kind_of(seen) and has_same_trigger and has_same_cause
