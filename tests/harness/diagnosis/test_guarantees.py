"""What a history earns for the consistency report, and what a run says about data for which it did not wait."""

from __future__ import annotations

import pytest

from rashomon.checking.checkers.result import Finding
from rashomon.checking.checkers.run.final_reads import LAST_ROUND, REPEATING, STOPPED_WAITING
from rashomon.checking.checkers.run.liveness import SILENT, observation
from rashomon.harness.campaign.expectation import anomalies_of
from rashomon.harness.outcome import check_set_aside
from tests.support.staged_runs import DELETES, READS, RECOVERY, WRITES, Run, with_data


def written_before(fault, *checkers, **injection):
    run = with_data(*checkers)
    run.inject(fault, **injection)
    run.heal()
    return run


@pytest.mark.slow
def test_a_valid_run_earns_held_for_what_it_could_have_seen():
    run = written_before("kill", power="reached")
    run.read("a", 1)
    run.finish({"a": 1})
    assert run.row(WRITES) == run.row(READS) == {"no fault": "held", "power loss": "held"}
    assert run.row(RECOVERY) == {"no fault": "unknown", "power loss": "held"}
    assert run.lacks(RECOVERY, "power loss", "missed writes")
    assert set(run.row(DELETES).values()) == {"not tested"}
    assert set(run.row(WRITES, is_sound=False).values()) == {"unknown"}


def test_a_write_that_is_overwritten_after_the_fault_tests_nothing():
    run = written_before("kill")
    run.send("write", "a", 2)
    run.finish({"a": 2})
    assert run.row(WRITES)["crash"] == "not tested"


def test_a_fault_without_effect_tests_nothing():
    run = written_before("pause", effective=False)
    run.inject("kill")
    run.heal()
    run.finish({"a": 1})
    assert run.row(WRITES) == {"no fault": "held", "pause": "not tested", "crash": "held"}


def test_reads_that_never_reached_a_cut_off_replica_test_nothing():
    run = with_data()
    run.inject("partition")
    run.send("write", "a", 2)
    run.heal()
    run.read("a", 2)
    run.finish({"a": 2})
    assert run.row(READS) == {"no fault": "held", "network": "held"}
    assert run.row(READS, missed_stale_reads=True) == {"no fault": "held", "network": "not tested"}


@pytest.mark.parametrize(("final_value", "cell"), [(None, "held"), (2, "resurrected key")])
def test_a_delete_is_tested_by_the_faults_that_follow_it(final_value, cell):
    run = written_before("pause")
    run.send("write", "b", 2)
    run.read("b", 2)
    run.send("delete", "b")
    run.inject("kill")
    run.heal()
    run.finish({"a": 1, "b": final_value})
    assert run.row(DELETES) == {"no fault": "not tested", "pause": "not tested", "crash": cell}
    assert set(run.row(WRITES).values()) == {"held"}


def stale_during_partition(*checkers):
    run = written_before("kill", *checkers)
    run.send("write", "b", 2)
    run.inject("partition")
    run.send("write", "b", 3)
    run.read("b", 2, "n2")
    run.heal()
    run.inject("pause", ["n2"])
    run.send("write", "c", 4)
    run.heal()
    run.read("b", 3)
    return run


@pytest.mark.slow
def test_a_stale_read_stands_only_under_its_fault_and_leaves_the_writes_held():
    run = stale_during_partition()
    run.finish({"a": 1, "b": 3, "c": 4})
    assert run.row(READS) == {"no fault": "unknown", "network": "stale read", "pause": "unknown", "crash": "unknown"}
    assert set(run.row(WRITES).values()) == {"held"}
    assert run.row(RECOVERY)["network"] == run.row(RECOVERY)["pause"] == "held"


def test_stale_reads_that_are_allowed_are_measured_for_each_fault():
    run = stale_during_partition("staleness")
    run.finish({"a": 1, "b": 3, "c": 4})
    counts = {"no fault": "1 read", "pause": "1 read", "crash": "2 reads"}
    assert run.row(READS) == {"network": "at least 1,500.0 ms stale", **counts}


def test_a_stale_read_does_not_hide_damage_that_only_the_recovery_shows():
    run = stale_during_partition()
    run.finish({"a": 1, "b": 3, "c": 4}, caught_up=Finding("conditions", "replica behind", "n2 never caught up."))
    assert anomalies_of(run.checks) == ["stale read", "replica behind"]


def test_a_replica_that_never_serves_again_is_named():
    run = written_before("kill")
    run.finish({"a": 1}, observation(SILENT, "", ["n2"]))
    assert run.row(RECOVERY)["crash"] == "n2 never served again"


WAIT = [observation(REPEATING, ""), observation(LAST_ROUND, "")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("events", "anomaly", "cell"),
    [(WAIT, "lost write", "lost write"), ([*WAIT, observation(STOPPED_WAITING, "")], "missing write", "missing")],
)
def test_data_is_lost_only_after_the_full_wait(events, anomaly, cell):
    run = with_data()
    run.inject("kill", ["n2"])
    run.send("write", "b", 2)
    run.heal()
    run.finish({"a": None, "b": 2}, *events)
    assert anomalies_of(run.checks) == [anomaly]
    assert ("lost" in run.checks[0].findings[0].sentence + run.checks[0].gone) == (anomaly == "lost write")
    assert run.row(WRITES)["crash"] == cell
    assert run.row(RECOVERY)["crash"] == ("held" if anomaly == "lost write" else "unknown")


def test_missing_data_is_no_violation_where_reads_may_be_stale():
    run = written_before("kill", "staleness")
    lost = Finding("conditions", "lost write", "An acknowledged write was lost.")
    run.finish({"a": None}, *WAIT, observation(STOPPED_WAITING, ""), caught_up=lost)
    assert [check_set_aside(check) for check in run.checks if check.verdict != "valid"] == ["missing"]
    assert run.row(WRITES)["crash"] == "missing"


def test_a_wrong_value_does_not_hide_a_loss_that_only_the_recovery_shows():
    run = written_before("kill", "staleness")
    run.read("a", 7)
    run.finish({"a": None}, *WAIT, caught_up=Finding("conditions", "lost write", "An acknowledged write was lost."))
    assert anomalies_of(run.checks) == ["value from nowhere", "lost write"]


@pytest.mark.parametrize(("reader", "faults"), [("n2", "crash"), ("n1", "no fault")])
def test_a_loss_is_not_dated_by_a_read_that_may_only_have_been_stale(reader, faults):
    run = Run()
    run.send("write", "a", 1)
    run.read("a", None, reader)
    run.inject("kill")
    run.heal()
    run.finish({"a": None}, *WAIT)
    assert [kind for kind, text in run.row(WRITES).items() if text == "lost write"] == [faults]


@pytest.mark.parametrize(("seen", "cell"), [(2, "held"), (None, "not tested")])
def test_with_stale_reads_a_delete_counts_only_if_its_replica_had_served_the_value(seen, cell):
    run = written_before("pause", "staleness")
    run.send("write", "b", 2)
    run.read("b", seen)
    run.send("delete", "b")
    run.inject("kill")
    run.heal()
    run.finish({"a": 1, "b": None})
    assert run.row(DELETES)["crash"] == cell


def test_replicas_that_need_not_converge_are_not_tested_for_losses():
    run = written_before("kill", "staleness")
    quorum = {"name": "quorum", "options": {"read_quorum": 1, "write_quorum": 1}}
    run.spec = run.spec.model_copy(update={"system": type(run.spec.system).model_validate(quorum)})
    run.finish({"a": None})
    assert set(run.row(WRITES).values()) == {"not tested"}


def test_a_store_that_forgets_everything_has_not_kept_its_deletes():
    run = written_before("pause")
    run.send("write", "b", 2)
    run.send("delete", "b")
    run.inject("kill")
    run.heal()
    run.finish({"a": None, "b": None}, *WAIT)
    assert run.row(DELETES)["crash"] == "unknown"
