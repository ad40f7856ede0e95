"""The order in which a run tries its crash points."""

from __future__ import annotations

from collections import Counter

import pytest

from rashomon.common.crash_points import PassedPoint
from rashomon.harness.engine.point_triggers import PointOrder

LOG = ["write log", "sync log"]
SNAPSHOT = ["create new", "write new", "rename new", "delete old"]
RECOVERY = ["truncate log", "write pid"]


def crashes(count, postponed=(), minor=(), loses_power=False):
    """Return the points at which a store is crashed that takes a snapshot after each second of work."""
    order = PointOrder(postponed, expects_new=True, loses_power=loses_power)
    for point in LOG:
        order.add_passes(PassedPoint(point, 100), 0, is_working=True)
    for point in minor:
        order.add_passes(PassedPoint(point, 1, True), 0, is_working=True)
    life = [*RECOVERY, *(LOG * 50 + SNAPSHOT) * 10]
    now = 0
    used = []
    while len(used) < count:
        for step, point in enumerate(life):
            now += 0.01
            if point not in order.skipped(now, step * 0.01):
                order.add_try(point, now)
                used.append(point)
                break
            order.add_passes(PassedPoint(point, 1, point in minor), now, is_working=point not in RECOVERY)
    return used


def test_each_point_is_tried_before_any_is_repeated():
    assert sorted(crashes(8)) == sorted(LOG + SNAPSHOT + RECOVERY)


@pytest.mark.slow
def test_a_frequent_sync_gets_three_power_losses_in_each_round():
    assert sorted(crashes(10, loses_power=True)) == sorted(LOG + SNAPSHOT + RECOVERY + ["sync log"] * 2)


@pytest.mark.slow
def test_minor_points_come_after_the_others():
    minor = ["truncate log", "rename new"]
    assert set(list(dict.fromkeys(crashes(12, minor=minor)))[6:]) == set(minor)


@pytest.mark.slow
def test_rare_points_get_about_as_many_tries_as_frequent_points():
    tries = Counter(crashes(160))
    assert min(tries[point] for point in LOG + SNAPSHOT + RECOVERY) >= 18


def test_the_points_of_earlier_runs_wait_for_new_points():
    assert crashes(4, postponed=LOG + RECOVERY) == SNAPSHOT


def test_a_burst_at_the_beginning_of_the_work_does_not_wait_forever():
    order = PointOrder([], expects_new=True)
    order.add_passes(PassedPoint("write cache", 50), 0.1, is_working=True)
    order.add_passes(PassedPoint("write log", 50), 2, is_working=True)
    order.forget_bursts(2, worked_seconds=2)
    assert order.skipped(3, worked_seconds=0) == {"write log"}


def test_only_a_long_run_has_overdue_points():
    order = PointOrder([], expects_new=True)
    order.add_passes(PassedPoint("sync log", 1, True), 0, is_working=False)
    for second in range(60):
        assert not order.overdue
        order.add_try("write log", second)
    assert order.overdue == {"sync log"}


def test_a_point_of_a_recovery_is_tried_once_more_if_normal_work_reaches_it():
    order = PointOrder([], expects_new=True)
    for is_due in (True, False):
        order.add_try("rename new", 1, is_recovering=True)
        order.add_passes(PassedPoint("rename new", 1), 2, is_working=True)
        assert ("rename new" not in order.skipped(2, 1)) == is_due


def test_a_preferred_point_is_overdue_until_it_is_tried():
    order = PointOrder((), expects_new=True, preferred=["write pid"])
    assert order.overdue == {"write pid"}
    order.add_try("write pid", 1)
    assert not order.overdue
