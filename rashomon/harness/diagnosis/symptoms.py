"""The facts that tell one bug from another. A search groups its findings by them, and `accept` recognizes a finding by them."""

from __future__ import annotations

from rashomon.checking.checkers.diagnosis import Diagnosis
from rashomon.checking.checkers.guarantees import REPLICAS_RECOVER
from rashomon.checking.history.scenes import SCENE_CAUSE
from rashomon.harness.diagnosis.explanation.path_cause import PLACE_MARK
from rashomon.harness.diagnosis.fault_kinds import CRASH, MEMBERSHIP, NETWORK, PAUSE, RESTART
from rashomon.harness.run_result import Damage
from rashomon.harness.spec.accept import Symptom

_FAILOVER_KINDS = frozenset({NETWORK, PAUSE, CRASH, RESTART, MEMBERSHIP})


def effects_of(damage: Damage | Symptom) -> frozenset[str]:
    """Return how the faults behind the damage act.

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


def symptom_of(damage: Damage | Diagnosis, cause: str, workload: str) -> Symptom:
    return Symptom(
        guarantee=damage.guarantee,
        anomaly=damage.anomaly,
        workload=workload,
        faults=damage.faults,
        were_all_down=damage.were_all_down,
        cause=cause,
        error=damage.error,
    )


def covers(known: Symptom, seen: Symptom) -> bool:
    """Return whether `seen` may be the `known` bug again.

    A search also groups damage that needs fewer faults, or that adds a cause. Such damage may be a second bug, so it is not
    covered. Many runs show no cause, but a scene always does.
    """
    needed = effects_of(known)
    has_same_trigger = needed <= effects_of(seen) if needed else known.workload == seen.workload
    lacks_cause = not (seen.cause or known.cause.startswith(SCENE_CAUSE))
    has_same_cause = known.error == seen.error and (lacks_cause or is_same_cause(known.cause, seen.cause))
    return kind_of(known) == kind_of(seen) and has_same_trigger and has_same_cause
