"""The waits and the latency in the analysis of a search."""

from dataclasses import replace
from pathlib import Path

from rashomon.checking.checkers.run.client_observations import POSSIBLE_LEADERS
from rashomon.harness.run_result import RunResult
from rashomon.search.analysis.availability import READS, WRITES, ServiceTimes
from tests.support.sql_histories import APPEND, READ, one_by_one
from tests.support.staged_runs import Run


def measured(events, workload="register"):
    result = RunResult(Path("run"))
    times = ServiceTimes()
    times.add(events, replace(result, workload=result.workload.model_copy(update={"name": workload})))
    return times


def test_a_transaction_that_only_reads_is_a_read():
    history = one_by_one(("n1", [[APPEND, "x", 1]]), ("n1", [[READ, "x", [1]]]), ("n1", [[READ, "x", [1]]]))
    durations = measured(history, "list-append").durations
    assert (len(durations[WRITES]), len(durations[READS])) == (1, 2)


def wait_after_isolation(*writers):
    run = Run()
    run.events.append({"type": "info", "process": "harness", "time": 0, "f": POSSIBLE_LEADERS, "replicas": ["n1"]})
    run.inject("partition", ["n1"], links=["n1->n2", "n1->n3"])
    for value, writer in enumerate(writers):
        run.send("write", "a", value, replica=writer)
    run.heal()
    (wait,) = measured(run.events).waits["network", WRITES]
    return wait


def test_a_write_to_an_isolated_leader_is_marked_if_nobody_took_over():
    assert wait_after_isolation("n1").ended_at_target


def test_a_takeover_counts_in_place_of_the_isolated_leader():
    wait = wait_after_isolation("n1", "n2")
    assert not wait.ended_at_target and wait.seconds > wait_after_isolation("n1").seconds
