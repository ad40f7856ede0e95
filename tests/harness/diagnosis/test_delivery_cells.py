"""With `delivery: at-least-once`, repeated and reordered elements are measured for each kind of fault."""

import pytest

from rashomon.checking.checkers.guarantees import DELIVERED_ONCE, ORDER_KEPT
from rashomon.harness.diagnosis.held_rules import ALL_DELIVERED
from tests.support.staged_runs import WRITES, Run


def queue_with(*elements):
    run = Run("at-least-once", workload={"name": "queue"}, machine="queue")
    for element in elements:
        run.send("enqueue", "q", element)
    return run


def dequeue(run, *results):
    for result in results:
        run.send("dequeue", "q", result=result)


def pause(run):
    run.wait(2)
    run.inject("pause")
    run.heal()


def drained(run):
    run.finish({})
    for replica in run.spec.replica_names:
        run.send("dequeue", "q", replica=replica)
    run.check()
    return run


def test_repeated_elements_are_counted_under_the_fault_between_their_deliveries():
    run = queue_with(1, 2, 3)
    dequeue(run, 1, 1, 2, 3)
    pause(run)
    dequeue(run, 2, 3)
    assert drained(run).row(DELIVERED_ONCE) == {"no fault": "1 repeated", "pause": "2 repeated"}


def test_reordered_elements_are_counted_apart():
    run = queue_with(1, 2)
    dequeue(run, 2, 1)
    drained(run)
    assert (run.row(ORDER_KEPT), run.row(DELIVERED_ONCE)) == (
        {"no fault": "1 reordered"},
        {"no fault": "none repeated"},
    )


@pytest.mark.parametrize(("outcome", "unmet"), [("ok", ""), ("info", ALL_DELIVERED.name)])
def test_an_element_that_an_interrupted_dequeue_may_have_taken_leaves_the_writes_in_doubt(outcome, unmet):
    run = queue_with(2, 1)
    pause(run)
    dequeue(run, 2)
    run.send("dequeue", "q", result=1 if outcome == "ok" else None, outcome=outcome)
    assert drained(run).unmet(WRITES, "pause") == unmet
