"""Which writes are lasting, for the workloads whose changes do not replace a register's value."""

from __future__ import annotations

import pytest

from rashomon.harness.checkers.run.liveness import observation
from rashomon.harness.diagnosis.activity import ActivityReader
from rashomon.harness.history.events import FINAL_READS
from rashomon.harness.history.operations import TRANSACTION
from rashomon.harness.workloads import WORKLOADS
from tests.support.staged_runs import Run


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
