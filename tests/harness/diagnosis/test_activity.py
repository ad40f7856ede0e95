"""Which writes are lasting, for the workloads whose changes do not replace a register's value."""

from __future__ import annotations

import pytest

from rashomon.checking.checkers.run.liveness import observation
from rashomon.checking.history.events import FINAL_READS, SERVER_ROLE
from rashomon.checking.history.operations import TRANSACTION
from rashomon.harness.diagnosis.activity import ActivityReader, Change
from rashomon.harness.workloads import WORKLOADS
from tests.support.staged_runs import STEP_NS, Run


def activity_of(workload, changes, final_read):
    run = Run()
    for change in changes:
        run.send(*change)
    run.add(observation("note", FINAL_READS))
    run.send(*final_read)
    return ActivityReader(WORKLOADS[workload], may_be_stale=True).read(run.events)


def test_an_append_hides_no_earlier_append():
    activity = activity_of("log", [("append", "a", 1), ("append", "a", 2)], ("read", "a"))
    assert (len(activity.lasting_writes), activity.has_overwrites) == (2, False)


@pytest.mark.parametrize(("workload", "f", "lasting"), [("rw-register", "w", 1), ("list-append", "append", 2)])
def test_a_transaction_hides_only_the_writes_that_it_overwrites(workload, f, lasting):
    changes = [(TRANSACTION, "", [[f, "a", 1]]), (TRANSACTION, "", [[f, "a", 2]])]
    changes.append((TRANSACTION, "", [["r", "a", None], [f, "b", 3]]))
    activity = activity_of(workload, changes, (TRANSACTION, "", [["r", "a", None]]))
    assert len(activity.lasting_writes) == lasting


def read_back(run, may_be_stale=True, outcome="ok"):
    """Return the activity of a run of registers whose final read is that of the key `a`."""
    run.add(observation("note", FINAL_READS))
    run.send("read", "a", outcome=outcome)
    return ActivityReader(WORKLOADS["register"], may_be_stale).read(run.events)


def run_of(*operations):
    run = Run()
    for operation in operations:
        run.send(*operation)
    return run


def test_a_change_lasts_from_the_invocation_by_its_own_process():
    run = Run()
    complete = run.invoke("write", "a", 100, replica=None)
    run.send("write", "b", 20)
    complete()
    activity = read_back(run)
    assert activity.writes == [Change(STEP_NS, 2 * STEP_NS, "n1"), Change(0, 3 * STEP_NS, "")]
    assert activity.written_bytes == [0, 2, 5]


def test_successes_are_kept_by_the_role_that_a_server_has_reported():
    run = run_of(("write", "a", 1))
    run.events[-1][SERVER_ROLE] = "primary"
    sources = [
        (source.server_role, source.kind.name, source.kind.is_write) for source in read_back(run).times_by_source
    ]
    assert sources == [("primary", "write", True), ("", "read", False)]


@pytest.mark.parametrize(("f", "name"), [("cas", "cas without effect"), ("delete", "delete")])
def test_a_rejected_cas_is_counted_apart(f, name):
    assert {kind.name for kind in read_back(run_of((f, "a", None, False))).kinds} == {name, "read"}


@pytest.mark.parametrize(("outcome", "lasting"), [("fail", 1), ("info", 0)])
def test_a_write_is_not_lasting_if_a_later_one_may_have_replaced_it(outcome, lasting):
    assert len(read_back(run_of(("write", "a", 1), ("write", "a", 2, None, "n1", outcome))).lasting_writes) == lasting


def test_a_write_is_not_lasting_if_its_final_read_has_failed():
    assert read_back(run_of(("write", "a", 1)), outcome="fail").lasting_writes == []


WRITE_1, WRITE_2, DELETE_A = ("write", "a", 1), ("write", "a", 2), ("delete", "a")
READ_1, READ_2 = ("read", "a", None, 1), ("read", "a", None, 2)


@pytest.mark.parametrize(
    ("operations", "may_be_stale", "lasting"),
    [
        ([WRITE_1, DELETE_A], False, 1),
        ([DELETE_A], False, 0),
        ([WRITE_1, DELETE_A, WRITE_2], False, 0),
        ([WRITE_1, READ_1, DELETE_A], True, 1),
        ([WRITE_1, ("read", "a"), DELETE_A], True, 0),
        ([WRITE_1, (*READ_1, "n2"), DELETE_A], True, 0),
    ],
)
def test_a_delete_is_lasting_if_it_removed_a_value_that_its_replica_certainly_had(operations, may_be_stale, lasting):
    assert len(read_back(run_of(*operations), may_be_stale).lasting_deletes) == lasting


@pytest.mark.parametrize(
    ("operations", "lasting"),
    [
        ([WRITE_1, WRITE_2, READ_2], 1),
        ([(*WRITE_1, None, "n2"), READ_1, WRITE_2, READ_2], 1),
        ([(*WRITE_1, None, "n2"), WRITE_2, READ_2], 0),
        ([WRITE_1, WRITE_2, READ_1], 0),
        ([WRITE_1, WRITE_2, READ_2, DELETE_A], 0),
        ([WRITE_1, WRITE_2, DELETE_A, READ_2], 0),
    ],
)
def test_an_overwrite_is_lasting_if_its_replica_had_an_earlier_value_and_it_was_served(operations, lasting):
    assert len(read_back(run_of(*operations)).lasting_overwrites) == lasting


@pytest.mark.parametrize("may_be_stale", [True, False])
def test_overwrites_matter_only_with_stale_reads(may_be_stale):
    assert read_back(run_of(WRITE_1), may_be_stale).has_overwrites == may_be_stale
