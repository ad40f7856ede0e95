"""Verifies a schedule, which says when each cluster of a register begins. `failed_cas` and `late_schedule` build schedules."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from rashomon.harness.checkers.models.register.clusters import FailedCas, RegisterHistory, ValueCluster
from rashomon.harness.history.operations import NEVER

Schedule = list[tuple[Any, ValueCluster]]
"""A register's clusters in linearization order, each with the gap in which it begins. Gap g lies just before the event
at position g. The cluster of the initial value is first.
"""


def verify(history: RegisterHistory, schedule: Schedule) -> str | None:
    """Return None if every operation can take effect in its cluster as scheduled, and otherwise the reason why not."""
    begins: dict[ValueCluster, int] = {}
    ends: dict[ValueCluster, float] = {}
    previous: ValueCluster | None = None
    for gap, cluster in schedule:
        if cluster in begins:
            return "a cluster was scheduled twice"
        if previous is not None:
            if gap < begins[previous] or cluster.began >= gap:
                return "a value was scheduled to appear before its write was called"
            ends[previous] = gap
        if cluster.is_cas and (
            previous is None or history.cluster_by_value.get(cluster.replaced_value) is not previous
        ):
            return "a cas was not scheduled directly after the value that it replaced"
        begins[cluster], previous = gap, cluster
    if previous is not None:
        ends[previous] = NEVER
    for cluster in history.cluster_by_value.values():
        if cluster not in begins:
            if cluster.happened:
                return "a cluster was not scheduled"
        elif max(begins[cluster], cluster.last_call + 1) > ends[cluster] or cluster.first_return < begins[cluster]:
            return "an operation cannot take effect while the register holds its value"
    return _problem_of_failed_cas(history.failed_cas, begins, ends)


def _problem_of_failed_cas(
    failed_cas: Iterable[FailedCas], begins: dict[ValueCluster, int], ends: dict[ValueCluster, float]
) -> str | None:
    for failed in failed_cas:
        cluster = failed.cluster
        if cluster in begins and begins[cluster] <= failed.call and ends[cluster] > failed.returned:
            return "a failed cas saw its expected value throughout its interval"
    return None
