"""Who led, who took over, and who was cut off, paused or restarted. Times are in seconds."""

import math

import pytest

from rashomon.harness.diagnosis.explanation.traffic import Stop
from rashomon.harness.diagnosis.fault_timeline import RoleInterval
from rashomon.harness.diagnosis.timeline import Outage, Takeover, Timeline
from tests.support.timed_trace import fault, ns, operation

ISOLATE_N1 = ["n1->n2", "n1->n3"]


def role(replica, began, ended, name="leader", state="up", term=""):
    return RoleInterval(replica, ns(began), ns(ended), state, name, name == "leader", "", term, None)


def timeline(*parts):
    roles = [part for part in parts if isinstance(part, RoleInterval)]
    return Timeline(roles, [part for part in parts if part not in roles])


def followers():
    return [role(replica, 0, 20, "follower") for replica in ("n1", "n2", "n3")]


def test_the_last_status_holds_until_the_end_of_the_history():
    status = {"time": ns(1), "replica": "n1", "state": "up", "leader": "n1"}
    history = [{"time": 0}, {"time": ns(1.3)}, {"time": ns(1.2)}]
    assert [interval.ended for interval in Timeline.read([status], [], history).roles] == [ns(1.2)]


def test_a_replica_is_down_from_its_kill_on():
    statuses = [{"time": ns(at), "replica": "n1", "state": state} for at, state in [(1, "up"), (2, "down")]]
    assert Timeline.read(statuses, [fault("kill", 1.5, 3, "n1")], []).roles[1].began == ns(1.5)


def test_a_promotion_is_a_takeover_even_without_roles():
    promotion = fault("promote", 2, 6, "n1")
    promotion.completed_at, promotion.measurements = ns(3), [{"promoted": "n2"}]
    assert timeline(promotion).takeovers(ns(2.5), ns(9)) == [Takeover("n2", ns(3))]
    assert timeline(promotion).takeovers(ns(4), ns(9)) == []


# ---- Leaders


@pytest.mark.parametrize(("at", "leaders"), [(0.5, set()), (1, {"n1"}), (5, {"n1"}), (5.5, set())])
def test_a_leader_leads_from_its_first_status_to_its_last(at, leaders):
    assert timeline(role("n1", 1, 5), role("n2", 0, 9, "follower")).leaders(ns(at)) == leaders


@pytest.mark.parametrize(
    ("replicas", "clause"),
    [
        (["n10", "n2"], "n2 and n10 were both leaders"),
        (["n1", "n2", "n10"], "n1, n2 and n10 were all leaders"),
        (["n1", "n1"], ""),
        (["n1", "n3"], ""),
    ],
)
def test_rivals_are_several_replicas_that_all_led(replicas, clause):
    roles = role("n1", 0, 9), role("n2", 3, 9), role("n10", 3, 9)
    assert timeline(*roles, fault("pause", 1, 2), fault("pause", 4, 5)).describe_rivals(replicas, ns(6)) == clause


@pytest.mark.parametrize("faults", [[], [fault("pause", 4, 5)]])
def test_several_leaders_before_any_fault_are_no_rivals(faults):
    assert timeline(role("n1", 0, 9), role("n2", 3, 9), *faults).describe_rivals(["n1", "n2"], ns(6)) == ""


@pytest.mark.parametrize(("name", "expected"), [("leader", True), ("", True), ("follower", False)])
@pytest.mark.parametrize(("at", "is_near"), [(4.399999999, False), (4.4, True), (6, True), (6.1, False)])
def test_a_replica_may_lead_shortly_before_a_status_that_shows_it_as_the_leader_or_without_a_role(
    name, expected, at, is_near
):
    roles = role("n1", 0, 9), role("n2", 0, 5, "follower"), role("n2", 5, 6, name), role("n2", 6, 9, "follower")
    assert timeline(*roles).may_lead("n2", ns(at)) == (expected and is_near)


def test_any_replica_may_lead_without_a_status_or_in_a_system_without_leaders():
    assert timeline(role("n1", 0, 9)).may_lead("n2", ns(5))
    assert timeline(*followers()).may_lead("n2", ns(5))


@pytest.mark.parametrize(("at", "since"), [(1, 0), (3, None), (4, 4), (4.8, 4), (5.2, 5.2), (8, 5.2)])
def test_a_leader_leads_since_its_last_takeover(at, since):
    roles = [role("n1", 0, 2), role("n1", 2, 4, "follower"), role("n1", 4, 5), role("n1", 5, 5.2, "follower")]
    assert timeline(*roles, role("n1", 5.2, 9), role("n2", 7, 9)).leading_since("n1", ns(at)) == ns(since)


@pytest.mark.parametrize(("first", "last", "is_found"), [(4, 4.4, True), (4, 4.3, False), (5, 9, False)])
def test_a_takeover_may_be_noticed_shortly_after_the_period(first, last, is_found):
    takeovers = timeline(role("n2", 5, 9), role("n1", 0, 4)).takeovers(ns(first), ns(last))
    assert takeovers == ([Takeover("n2", ns(5))] if is_found else [])


@pytest.mark.parametrize(
    ("name", "state", "is_takeover"), [("follower", "up", True), ("", "down", True), ("", "paused", False)]
)
def test_a_former_leader_takes_over_again_unless_it_was_only_paused(name, state, is_takeover):
    roles = role("n1", 5, 9), role("n1", 0, 3), role("n1", 3, 5, name, state)
    assert bool(timeline(*roles).takeovers(ns(1), ns(9))) == is_takeover


@pytest.mark.parametrize(
    ("roles", "expected"),
    [
        ([role("n1", 0, 3), role("n2", 5, 9)], True),
        ([role("n1", 2, 3), role("n2", 5, 9)], True),
        ([role("n1", 2.5, 3), role("n2", 5, 9)], False),
        ([role("n1", 0, 3), role("n2", 5, 6)], False),
        ([role("n2", 0, 9)], False),
        ([role("n1", 0, 9, term="1"), role("n2", 5, 9, term="2")], True),
        ([role("n1", 0, 8), role("n2", 5, 9)], False),
        ([role("n1", 0, 3), role("n3", 2, 3), role("n2", 5, 9)], False),
    ],
)
def test_a_replica_has_replaced_a_leader_unless_they_may_lead_different_shards(roles, expected):
    assert timeline(*roles).has_replaced_leader("n2", ns(2), ns(8)) == expected


@pytest.mark.parametrize(("successor", "expected"), [("n2", True), ("n1", False)])
def test_with_roles_a_leader_was_replaced_if_another_replica_took_over(successor, expected):
    roles = role("n1", 0, 2), role("n1", 2, 5, "follower"), role(successor, 5, 9)
    assert timeline(*roles).was_replaced("n1", ns(1), ns(8), []) == expected


@pytest.mark.parametrize("injection", [fault("kill", 3, 6, "n1"), fault("partition", 3, 6, links=ISOLATE_N1)])
@pytest.mark.parametrize(
    ("write", "period", "expected"),
    [
        (operation(3, 6, "n2", "write", 1), (3, 3), True),
        (operation(3, 6, "n2", "write", 1), (4, 9), False),
        (operation(3, 6, "n2", "write", 1), (1, 2), False),
        (operation(2, 4, "n2", "write", 1), (1, 9), False),
        (operation(5, 7, "n2", "write", 1), (1, 9), False),
        (operation(4, 5, "n1", "write", 1), (1, 9), False),
        (operation(4, 5, "n2", "read"), (1, 9), False),
        (operation(4, None, "n2", "write", 1), (1, 9), False),
    ],
)
def test_without_roles_another_replica_must_have_acknowledged_a_write_while_it_was_away(
    injection, write, period, expected
):
    assert timeline(*followers(), injection).was_replaced("n1", *map(ns, period), [write]) == expected


# ---- Faults


def test_a_partition_and_a_pause_are_outages():
    faults = (
        fault("slow", 0, 20, links=ISOLATE_N1),
        fault("partition", 1, 2, links=ISOLATE_N1),
        fault("pause", 3, None, "n1"),
    )
    outages = timeline(*followers(), *faults)
    assert outages.outage("n1", ns(1), ns(2)) == Outage("was cut off", ns(1), ns(2), {"n2", "n3"})
    assert outages.outage("n1", ns(3), ns(9)) == Outage("was paused", ns(3), math.inf, {"n2", "n3"})


@pytest.mark.parametrize(
    "injection",
    [
        fault("pause", 1, 9, "n2"),
        fault("pause", 4.5, 9, "n1"),
        fault("pause", 1, 4.5, "n1"),
        fault("pause", 1, 9, "n1", proof="ineffective"),
        fault("pause", 1, 9, "n1", applied_at=None),
        fault("kill", 1, 9, "n1"),
        fault("partition", 1, 9, "n1", links=["n1->n2"]),
    ],
)
def test_an_outage_keeps_a_running_replica_from_the_majority_for_the_whole_period(injection):
    assert timeline(*followers(), injection).outage("n1", ns(4), ns(5)) is None


@pytest.mark.parametrize(("first", "last", "expected"), [(3, 4, True), (3.5, 9, False), (0, 3.5, False)])
def test_a_restart_stops_a_replica_and_brings_it_back_within_the_period(first, last, expected):
    assert bool(timeline(fault("kill", 3, 4, "n1")).restart("n1", ns(first), ns(last))) == expected


def test_a_stop_belongs_to_the_fault_of_its_replica_and_its_time():
    faults = [fault("kill", 1, 2, "n1"), fault("kill", 3, 4, "n2", number=2), fault("kill", 3, 4, "n1", number=3)]
    assert timeline(*faults).fault_of(Stop("n1", ns(3))).number == 3
    assert timeline(*faults).fault_of(Stop("n1", ns(5))) is None


@pytest.mark.parametrize(("first", "last", "expected"), [(1, 3, True), (4, 9, True), (1, 2, False), (5, 9, False)])
def test_a_pause_may_only_touch_the_period(first, last, expected):
    faults = fault("kill", 0, 9, "n1"), fault("pause", 0, 9, "n2"), fault("pause", 3, 4, "n1")
    assert bool(timeline(*faults).pause("n1", ns(first), ns(last))) == expected


@pytest.mark.parametrize(("at", "expected"), [(2, False), (3, True), (4, True), (5, False)])
def test_a_disk_fails_while_its_fault_lasts(at, expected):
    faults = fault("kill", 0, 9, "n1"), fault("disk-full", 0, 9, "n2"), fault("disk-full", 3, 4, "n1")
    assert bool(timeline(*faults).disk_failure("n1", ns(at))) == expected


def test_stops_say_what_happened_in_time_order():
    faults = [
        fault("kill", 7, None, "n1"),
        fault("kill", 1, 2, "n1", lost_unsynced_data=True),
        fault("wipe", 3, 4, "n2"),
        fault("corrupt", 5, 6, "n3"),
        fault("pause", 5, 6, "n1"),
    ]
    assert timeline(*faults).stops == [
        Stop("n1", ns(1), "lost power", ns(2)),
        Stop("n2", ns(3), "lost its data", ns(4)),
        Stop("n3", ns(5), "had its files damaged", ns(6)),
        Stop("n1", ns(7), "was killed", math.inf),
    ]


@pytest.mark.parametrize(
    ("replica", "began", "ended", "is_separate"),
    [("n1", 1, 4.4, False), ("n1", 1, 4.3, True), ("n1", 6.6, 9, False), ("n1", 6.7, 9, True), ("n2", 5, 6, True)],
)
def test_a_replica_that_was_down_apart_from_any_kill_has_stopped_by_itself(replica, began, ended, is_separate):
    stops = timeline(fault("kill", 5, 6, "n1"), role(replica, began, ended, "", "down")).stops
    assert (Stop(replica, ns(began), "was down", ns(began)) in stops) == is_separate
