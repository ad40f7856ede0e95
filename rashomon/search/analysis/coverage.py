"""Says what a search in real systems has tried and left out, and how the repeats of earlier findings have ended."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from rashomon.common.text import counted, join_names
from rashomon.harness.workloads.value_kinds import LENGTH_BY_KIND, ValueKind
from rashomon.search.real.ballast_runs import is_ballast_ahead
from rashomon.search.real.choice import BALLAST_MIB
from rashomon.search.real.plan import Plan
from rashomon.search.real.point_search import PointSearch
from rashomon.search.real.state import EarlierFinding, SearchState
from rashomon.search.real.values import Acceptance, Unusable

_REASONS: dict[Acceptance, str] = {
    "refused": "no such write succeeded",
    "changed": "no replica returned them unchanged",
    "undecided": "too few were written and read",
    "harmful": "the cluster failed while they were written",
}
_MAX_LISTED_REASONS = 3


def describe_kinds(kinds: Iterable[ValueKind]) -> list[str]:
    """Return phrases such as `Unicode` and `strings of 1 and 8 KiB`."""
    kinds = set(kinds)
    names = {"large-integers": "large integers", "unicode": "Unicode"}
    phrases = [name for kind, name in names.items() if kind in kinds]
    if sizes := [str(length // 1024) for kind, length in LENGTH_BY_KIND.items() if kind in kinds]:
        phrases.append(f"strings of {join_names(sizes)} KiB")
    return phrases


def describe_left_out(acceptance: dict[ValueKind, Acceptance]) -> list[str]:
    """Return a phrase for each reason why kinds of value are left out."""
    reasons = _REASONS | {result: result.reason for result in acceptance.values() if isinstance(result, Unusable)}
    return [
        f"{', '.join(describe_kinds(kinds))} ({reason})"
        for result, reason in reasons.items()
        if (kinds := [kind for kind in acceptance if acceptance[kind] == result])
    ]


def describe_changed_values(plan: Plan) -> Iterator[str]:
    """Yield a warning if the system has acknowledged kinds of value that it never returned unchanged."""
    results = [result for acceptance in plan.learned.values.values() for result in acceptance.items()]
    if kinds := describe_kinds(kind for kind, result in results if result == "changed"):
        yield (
            f"{plan.subject.name} acknowledged {join_names(kinds)}, but never returned them unchanged, so the search "
            "left them out. Check whether the system or its client changes these values."
        )


def describe_ballast(plan: Plan, state: SearchState, subject: int) -> Iterator[str]:
    """Yield a sentence if the store has not been tested with all the ballast."""
    record = plan.learned.ballast
    if record is None and is_ballast_ahead(plan, state, subject):
        yield f"Not tried yet on {plan.subject.name}: {plan.subject.explore.ballast_mib} MiB of filler data."
    elif record is None and (plan.subject.entry.get("explore") or {}).get(BALLAST_MIB):
        yield (
            f"{plan.subject.name} has had no run with filler data. That needs `register` as the first workload, "
            "a test that has accepted strings of 64 KiB, and `kill` or `restart`."
        )
    elif record and record.end != "stopped" and record.mib < plan.subject.explore.ballast_mib:
        yield f"In {plan.subject.name}, {record}."


def describe_points(points: PointSearch, plans: Sequence[Plan], subject: int) -> str:
    """Return a sentence about crash points, or an empty string if there has been no run at crash points."""
    system = f" in {plans[subject].subject.name}" if len(plans) > 1 else ""
    if (coverage := points.coverage(subject)).seen:
        return f"Replicas{system} were killed at {coverage}."
    reason = points.why_none_seen(subject)
    return f"No crash point was tried{system}: {reason}" if reason else ""


def describe_recheck(earlier: EarlierFinding) -> str:
    """Say how the repeats of an earlier finding have ended, and why some were not conclusive."""
    name = f"Earlier finding {earlier.number + 1} ({', '.join(earlier.finding.anomalies)})"
    if earlier.recurred_as is not None:
        return f"{name} occurred again, and is now finding {earlier.recurred_as + 1}."
    absence = f"it was absent from {counted(earlier.valid, 'conclusive repeat')}"
    if not earlier.is_pending:
        best = earlier.finding.best
        rate = f" Before the change, it occurred in {len(best.showed)} of {counted(best.tried, 'repeat')}."
        return f"{name} no longer counts: {absence}.{rate if best.tried else ''}"
    sentences = [f"{name} still counts: {absence}, and needs {earlier.needed - earlier.valid} more."]
    reasons = Counter(earlier.inconclusive_by_reason).most_common(_MAX_LISTED_REASONS)
    sentences += [f"In {counted(repeats, 'repeat')}, {reason}." for reason, repeats in reasons]
    sentences.append("Run the same command again to continue.")
    if reasons:
        sentences.append("If its condition can no longer occur, dismiss the earlier findings with --seed N.")
    return " ".join(sentences)
