"""Orders the findings of a run for display. `results.json` lists them in the order of the checkers."""

from __future__ import annotations

from rashomon.checking.checkers.guarantees import LOSSES, guarantee_of, severity_rank
from rashomon.checking.checkers.result import distinct_findings
from rashomon.checking.checkers.text.finding_lines import is_invariant
from rashomon.harness.run_result import RunResult


def worst_first(result: RunResult) -> list[int]:
    """Return the indexes of a run's distinct findings, beginning with the worst.

    One finding for each kind of damage precedes the others, so that a shortened list still shows every kind. Violated
    invariants keep their places, because they explain the other findings instead of competing with them.
    """
    findings = result.findings
    damage_by_index = {damage.finding: damage for damage in result.guarantees.damage} if result.guarantees else {}

    def rank(index: int) -> tuple[bool, int, bool]:
        damage = damage_by_index.get(index)
        anomaly = damage.anomaly if damage else findings[index].anomaly
        guarantee = damage.guarantee if damage else guarantee_of(anomaly)
        return damage is None, severity_rank(guarantee), anomaly not in LOSSES

    places = distinct_findings(result.checks)
    movable = [index for index in places if not is_invariant(findings[index].checker)]
    index_by_place = dict(zip(movable, sorted(movable, key=rank), strict=True))
    return [index_by_place.get(place, place) for place in places]
