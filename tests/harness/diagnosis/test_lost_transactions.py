"""The proof of a lost append ends as early as the history allows, so that no later fault is suspected."""

from __future__ import annotations

import pytest

from rashomon.checking.checkers.run.final_reads import LAST_ROUND
from rashomon.checking.checkers.run.liveness import observation
from rashomon.checking.history.events import FINAL_READS
from rashomon.checking.history.faults import find_injections
from rashomon.harness.diagnosis.record import RunEvidence, diagnose
from tests.support.sql_histories import APPEND, READ, checked
from tests.support.staged_runs import Run


def check_of_loss(*steps):
    """Check a run that appends 1, performs the steps, pauses its replicas, and then lacks 1."""
    run = Run()

    def send(replica, f, value):
        run.send("transaction", "", [[f, "x@s", None if f == READ else value]], [[f, "x@s", value]], replica)

    for step in (("n1", APPEND, 1), *steps):
        send(*step)
    run.inject("pause")
    run.heal()
    run.add(observation("note", FINAL_READS))
    run.add(observation(LAST_ROUND, None))
    send("n1", READ, [2])
    return diagnose([checked(run.events)], RunEvidence.of(run.spec, run.events, find_injections(run.events)))[0]


LATER_APPEND = ("n1", APPEND, 2)
FAULTS_BY_HISTORY = {
    "a read has a later append": ([LATER_APPEND, ("n1", READ, [2])], []),
    "a read may be stale": ([("n1", READ, []), LATER_APPEND], ["pause"]),
    "another replica is read": ([LATER_APPEND, ("n2", READ, [2])], ["pause"]),
    "the append is seen again": ([LATER_APPEND, ("n1", READ, [2]), ("n1", READ, [2, 1])], ["pause"]),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", FAULTS_BY_HISTORY)
def test_a_fault_is_suspected_unless_the_loss_precedes_it(name):
    steps, faults = FAULTS_BY_HISTORY[name]
    diagnosis = check_of_loss(*steps).findings[0].diagnosis
    assert (diagnosis.anomaly, diagnosis.faults) == ("lost write", faults)


def test_the_proof_names_the_missing_element_in_the_first_and_the_final_read():
    finding = check_of_loss(LATER_APPEND, ("n1", READ, [2])).findings[0]
    assert finding.sentence.count("read [2], without 1.") == 2
    assert finding.omission.read < finding.omission.final_read


@pytest.mark.slow
def test_the_summary_of_a_loss_does_not_say_that_the_transactions_are_correct():
    assert check_of_loss(LATER_APPEND).sentence.startswith(
        "the final reads show that acknowledged writes were lost; required: "
    )
