"""Status samples become intervals of roles, and the links of a partition say who has no majority. Times are in seconds."""

import pytest

from rashomon.checking.checkers.run.conditions import CAUGHT_UP
from rashomon.checking.history.events import FINAL_READS, HARNESS
from rashomon.harness.diagnosis.fault_timeline import (
    Note,
    RoleInterval,
    cut_off_peers,
    cutting_off,
    final_reads_begin,
    has_no_majority,
    read_notes,
    read_roles,
    replica_order,
)
from tests.support.timed_trace import fault, ns

THREE = ["n1", "n2", "n3"]


def status(at, state="up", replica="n1", **fields):
    return {"time": ns(at), "replica": replica, "state": state, **fields}


def periods(statuses, end=20, faults=()):
    return [(role.began / 1e9, role.ended / 1e9) for role in read_roles(statuses, ns(end), faults)]


def test_equal_samples_form_one_interval_with_the_last_commit_index():
    statuses = [status(at, role="primary", leader="n1", term=0, commit_index=at) for at in (3, 1, 2)]
    assert read_roles(statuses, ns(20)) == [RoleInterval("n1", ns(1), ns(3.5), "up", "primary", True, "n1", "0", 3)]


@pytest.mark.parametrize("change", [{"state": "paused"}, {"role": "candidate"}, {"leader": "n2"}, {"term": 2}])
def test_any_other_change_begins_a_new_interval(change):
    assert periods([status(1), status(2, **change)]) == [(1, 2), (2, 2.5)]


@pytest.mark.parametrize(("at", "expected"), [(3.5, [(1, 4)]), (4, [(1, 3.5), (4, 4.5)])])
def test_a_sample_holds_for_at_most_two_and_a_half_seconds(at, expected):
    assert periods([status(1), status(at)]) == expected


@pytest.mark.parametrize(("end", "ended"), [(1.25, 1.25), (0.5, 1)])
def test_the_last_sample_holds_until_the_end_of_the_run_at_most(end, ended):
    assert periods([status(1)], end) == [(1, ended)]


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"state": None}, ("unknown", "", False, "", "")),
        ({}, ("up", "", False, "", "")),
        ({"role": "backup", "leader": "n2"}, ("up", "backup", False, "n2", "")),
        ({"state": "paused", "role": "primary", "leader": "n1"}, ("paused", "", False, "n1", "")),
        ({"member": False, "role": "primary", "leader": "n1"}, ("up", "no member", False, "n1", "")),
        ({"member": True, "leader": "n1"}, ("up", "", True, "n1", "")),
    ],
)
def test_only_a_running_member_has_a_role_and_can_lead(fields, expected):
    (role,) = read_roles([status(1, **fields)], 0)
    assert (role.state, role.role, role.is_leader, role.leader, role.term) == expected


def test_long_texts_of_a_status_are_shortened():
    long = "x" * 100
    roles = read_roles([status(1, replica=long, role=long, leader=long, term=long), status(2, long, long)], 0)
    texts = roles[0].replica, roles[0].role, roles[0].leader, roles[0].term, roles[1].state
    assert [text.count("x") for text in texts] == [40, 40, 40, 60, 40]


def test_samples_without_a_replica_or_a_time_are_ignored_and_replicas_are_in_order():
    statuses = [status(1, replica="n10"), status(1, replica="n2"), status(1, replica=None), status(None)]
    assert [role.replica for role in read_roles(statuses, 0)] == ["n2", "n10"]


def test_names_without_a_usual_number_come_first():
    names = ["n999999999", "n2", "n1000000000", "n0", "db", "X1", "n1"]
    assert sorted(names, key=replica_order) == ["X1", "db", "n0", "n1000000000", "n1", "n2", "n999999999"]


@pytest.mark.parametrize(
    ("faults", "began"),
    [
        ([fault("kill", 1.75, 9, "n1"), fault("kill", 1.5, 9, "n1")], 1.5),
        ([fault("kill", 1.5, 9, "n2")], 2),
        ([fault("pause", 1.5, 9, "n1")], 2),
        ([fault("kill", 1, 9, "n1")], 2),
        ([fault("kill", 2.25, 9, "n1")], 2),
    ],
)
def test_a_new_state_begins_with_the_fault_that_caused_it(faults, began):
    assert periods([status(1), status(2, "down")], faults=faults) == [(1, began), (began, began + 0.5)]


def test_a_fault_does_not_move_a_state_that_had_already_begun():
    assert periods([status(1, "down"), status(2, "down")], faults=[fault("kill", 1.5, 9, "n1")]) == [(1, 2.5)]


# ---- Partitions


def partition(*links, **fields):
    return fault("partition", 2, 5, links=links, **fields)


def test_a_link_is_cut_in_either_direction_and_clients_are_no_peers():
    assert cut_off_peers("n1", partition("n1->n2", "n3->n1", "n2->n4", "client->n1")) == {"n2", "n3"}


@pytest.mark.parametrize(
    ("links", "replicas", "expected"),
    [
        (["n1->n2", "n1->n3"], THREE, True),
        (["n1->n2"], THREE, False),
        (["n1->n2", "client->n1"], [], True),
        (["n1->n2", "n3->n4"], [], False),
        (["n1->n2", "n1->n3"], [*THREE, "n4"], True),
        ([], [], False),
    ],
)
def test_a_replica_has_no_majority_if_it_is_cut_off_from_half_of_all_replicas(links, replicas, expected):
    assert has_no_majority("n1", partition(*links), replicas) == expected


@pytest.mark.parametrize(
    ("injection", "first", "last", "expected"),
    [
        (partition("n1->n2", "n1->n3"), 2, 5, True),
        (partition("n1->n2", "n1->n3"), 1, 5, False),
        (partition("n1->n2", "n1->n3"), 2, 6, False),
        (partition("n1->n2", "n1->n3", healing_at=None), 2, 6, True),
        (partition("n1->n2", "n1->n3", proof="failed"), 2, 5, False),
        (partition("n1->n2"), 2, 5, False),
        (fault("slow", 2, 5, links=["n1->n2", "n1->n3"]), 2, 5, False),
    ],
)
def test_a_partition_must_cut_a_replica_off_for_the_whole_period(injection, first, last, expected):
    assert bool(cutting_off([injection], "n1", THREE, ns(first), ns(last))) == expected


# ---- Notes


def note(time, value, **fields):
    return {"process": HARNESS, "time": time, "value": value, **fields}


def test_notes_are_the_events_of_the_harness_apart_from_a_met_catch_up():
    events = [
        note(1, "started", replica="n1"),
        note(2, None),
        note(3, CAUGHT_UP),
        note(None, "x"),
        note(4, "x", process=0),
    ]
    assert read_notes(events) == [Note(1, "started", "n1"), Note(2, "", "")]


def test_a_long_note_is_shortened():
    (long,) = read_notes([note(1, "x" * 500, replica="x" * 500)])
    assert (long.text.count("x"), long.replica.count("x")) == (400, 40)


def test_the_final_reads_begin_with_their_note():
    notes = [Note(1, "started", ""), Note(2, FINAL_READS, "")]
    assert (final_reads_begin(notes), final_reads_begin(notes[:1])) == (2, None)
