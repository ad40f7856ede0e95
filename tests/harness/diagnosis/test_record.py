"""The diagnosis of a finding in a run without recorded traffic. Times are in milliseconds, and n1 leads at first."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rashomon.checking.checkers.check import check
from rashomon.checking.checkers.diagnosis import Diagnosis, FindingCause
from rashomon.checking.checkers.result import CheckResult, Finding, MessageExplanation, ReplicaExit
from rashomon.checking.history.faults import find_injections
from rashomon.harness.diagnosis.facts import with_facts
from rashomon.harness.diagnosis.record import RunEvidence, diagnose
from tests.support.recorded_traffic import MILLISECOND, ScriptedCluster
from tests.support.specs import spec_of

OLD, NEW = 1000001, 1000002
SPEC = spec_of()


@pytest.fixture
def run():
    run = ScriptedCluster(samples=0)
    run.write(700, "n1", OLD)
    return run


def evidence_of(run):
    history = run.history()
    return RunEvidence.of(SPEC, history, find_injections(history), run.statuses())


def diagnosis_of(run, trusts_timeline=True, **changes):
    """Return the diagnosis of the first finding, after `changes` to that finding."""
    (result,) = with_facts([check(run.history(), "register")])
    result = replace(result, findings=[replace(result.findings[0], **changes)])
    return diagnose([result], replace(evidence_of(run), trusts_timeline=trusts_timeline))[0].findings[0].diagnosis


def cause_of(run, **changes):
    cause = diagnosis_of(run, **changes).cause
    return cause and (cause.phrase, *cause.replicas)


def lose_in_a_failover(run):
    run.write(2000, "n1", NEW)
    run.fault("kill", 2100, 5000, "n1")
    run.leaders.append((3000, "n2"))
    run.final_reads(6000, "n2", OLD)


@pytest.mark.slow
def test_the_record_of_a_loss_in_a_failover(run):
    lose_in_a_failover(run)
    assert diagnosis_of(run) == Diagnosis(
        anomaly="lost write",
        guarantee="writes are kept",
        write=2,
        read=8,
        faults=["crash"],
        fault_numbers=[1],
        cause=FindingCause(phrase="n2 took over without it", replicas=["n1", "n2"], evidence="timeline"),
    )


def test_a_stored_diagnosis_is_kept_next_to_a_missing_one(run):
    stored = Diagnosis(anomaly="lost write", guarantee="as stored")
    findings = [Finding("", "lost write", "", diagnosis=stored), Finding("", "stale read", "")]
    (result,) = diagnose([CheckResult("linearizable", "violation", "", findings)], evidence_of(run))
    assert [finding.diagnosis.guarantee for finding in result.findings] == ["as stored", "reads are current"]


@pytest.mark.slow
def test_the_timeline_explains_no_finding_about_a_program_or_a_step(run):
    lose_in_a_failover(run)
    assert diagnosis_of(run, trusts_timeline=False).cause is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("explanation", "cause"),
    [
        (MessageExplanation("The value cannot be followed.", [], []), ("n2 took over without it", "n1", "n2")),
        (MessageExplanation("", [], [], facts=["It reached n2."]), None),
        (MessageExplanation("", [], [], "n2 dropped it", cause_replicas=["n2"]), ("n2 dropped it", "n2")),
        (MessageExplanation("", [], [], "n2 answered from its own copy", cause_kind="not received"), None),
    ],
    ids=["no path", "a path without a cause", "a path with a cause", "a cause of the first read only"],
)
def test_the_path_of_a_value_overrules_the_timeline(run, explanation, cause):
    lose_in_a_failover(run)
    assert cause_of(run, explanation=explanation) == cause


@pytest.mark.slow
def test_an_update_of_a_stale_value_keeps_its_cause_without_a_kind(run):
    lose_in_a_failover(run)
    explanation = MessageExplanation("", [], [], "n2 lacked it", cause_kind="not received")
    cause = diagnosis_of(run, anomaly="cas on a stale value", explanation=explanation).cause
    assert cause == FindingCause(phrase="n2 lacked it", evidence="path")


@pytest.mark.slow
def test_the_evidence_of_a_crash_is_its_failed_start(run):
    lose_in_a_failover(run)
    crash = {
        "replica_exit": ReplicaExit("n1", "exit code 1"),
        "explanation": MessageExplanation("", [], [], "no start"),
    }
    assert diagnosis_of(run, anomaly="replica crashed", **crash).cause.evidence == "failed start"


# ---- takeovers


def test_a_new_leader_that_returns_a_deleted_value_took_over_without_the_delete(run):
    run.operation(2000, 2010, "n1", "delete", "k0.0", None)
    run.leaders.append((3000, "n2"))
    run.final_reads(6000, "n3", OLD)
    assert cause_of(run, anomaly="resurrected key") == ("n2 took over without the delete", "n1", "n2")


@pytest.mark.slow
@pytest.mark.parametrize(
    "leaders",
    [[], [(0, "n1")], [(0, "n1"), (1500, "n2")], [(0, "n1"), (6500, "n2")], [(0, "n2"), (2500, "n3"), (3000, "n2")]],
    ids=["no roles", "no takeover", "before the write", "after the read", "by the leader of the write"],
)
def test_only_a_takeover_between_the_write_and_the_read_is_a_cause(run, leaders):
    run.leaders = leaders
    run.write(2000, "n1", NEW)
    run.final_reads(6000, "n2", OLD)
    assert cause_of(run) is None


@pytest.mark.slow
def test_the_writer_that_takes_over_itself_is_no_successor(run):
    run.leaders = [(0, "n2"), (3000, "n1")]
    run.write(2000, "n1", NEW)
    run.final_reads(6000, "n1", OLD)
    assert diagnosis_of(run).cause is None


@pytest.mark.slow
def test_of_several_takeovers_the_last_leader_is_named(run):
    lose_in_a_failover(run)
    run.leaders.append((4000, "n3"))
    assert diagnosis_of(run).cause.phrase == "n3 took over without it"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("time", "reader", "is_named"), [(4000, "n2", False), (3000, "n2", False), (2500, "n2", True), (4000, "n1", True)]
)
def test_a_leader_that_has_shown_the_write_did_not_take_over_without_it(run, time, reader, is_named):
    lose_in_a_failover(run)
    run.read(time, reader, NEW)
    assert (cause_of(run, anomaly="lost write") is not None) == is_named


@pytest.mark.slow
@pytest.mark.parametrize(("reader", "is_named"), [("n2", True), ("n3", False)])
def test_a_takeover_explains_a_stale_read_only_at_the_new_leader(run, reader, is_named):
    run.write(2000, "n1", NEW)
    run.leaders.append((3000, "n2"))
    run.read(4000, reader, OLD)
    cause = ("the new leader n2 answered without the write", "n1", "n2")
    assert cause_of(run, anomaly="stale read") == (cause if is_named else None)


@pytest.mark.slow
def test_a_takeover_does_not_explain_a_wrong_order(run):
    lose_in_a_failover(run)
    assert cause_of(run, anomaly="order reversed") is None


# ---- cut links and pauses


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "last", "reader", "takeover", "is_named"),
    [
        pytest.param(1000, 5000, "n2", None, True, id="the read is during the partition"),
        pytest.param(2000, 4000, "n2", None, True, id="the partition just covers both"),
        pytest.param(1000, 3000, "n2", None, False, id="the writer may have dropped the write"),
        pytest.param(1000, 3000, "n1", 1500, True, id="the writer was replaced"),
        pytest.param(1000, 5000, "n1", None, False, id="the writer had the write"),
        pytest.param(2005, 5000, "n2", None, False, id="the write may have been replicated"),
    ],
)
def test_a_write_at_a_replica_that_is_cut_off(run, first, last, reader, takeover, is_named):
    run.fault("partition", first, last, "n1")
    run.leaders += [(takeover, "n3")] if takeover else []
    run.write(2000, "n1", NEW)
    run.read(4000, reader, OLD)
    cause = ("n1 acknowledged the write while it was cut off", "n1", reader)
    assert cause_of(run, anomaly="stale read") == (cause if is_named else None)


def test_a_store_that_may_lag_may_acknowledge_a_write_while_it_is_cut_off(run):
    run.fault("partition", 1000, 5000, "n1")
    run.write(2000, "n1", NEW)
    run.read(4000, "n2", OLD)
    assert cause_of(run, anomaly="stale read", checker="staleness") is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "first", "last", "target", "phrase"),
    [
        ("partition", 1000, 5000, "n2", "n2 was cut off"),
        ("pause", 1000, 4005, "n2", "n2 was paused"),
        ("partition", 2050, 5000, "n2", None),
        ("partition", 1000, 3000, "n2", None),
        ("partition", 1000, 5000, "n3", None),
        ("pause", 1000, 5000, "n3", None),
        ("kill", 1000, 4005, "n2", None),
        ("latency", 1000, 5000, "n2", None),
    ],
)
def test_a_fault_explains_a_stale_read_only_if_it_kept_the_write_from_the_reader(
    run, fault, first, last, target, phrase
):
    run.fault(fault, first, last, target)
    run.write(2000, "n1", NEW)
    run.read(4000, "n2", OLD)
    assert cause_of(run, anomaly="stale read") == (phrase and (phrase, "n1", "n2"))


def test_a_reader_that_is_cut_off_explains_no_loss(run):
    run.fault("partition", 1000, 5000, "n2")
    run.write(2000, "n1", NEW)
    run.read(4000, "n2", OLD)
    assert cause_of(run, anomaly="lost write") is None


def test_a_cause_concerns_the_write_that_the_read_has_missed(run):
    """The read returns the write that n1 acknowledged while it was cut off, and misses the later write of n2."""
    run.fault("partition", 1000, 3000, "n1")
    run.write(2000, "n1", NEW)
    run.write(3500, "n2", NEW + 1)
    run.read(4000, "n1", NEW)
    assert cause_of(run) is None


# ---- several leaders


def lead_together(run):
    run.fault("partition", 1000, 1800, "n1")
    run.leaders.append((1500, "n2"))
    run.deposed_until["n1"] = 5000


def test_a_former_leader_and_its_successor_are_rivals(run):
    lead_together(run)
    run.write(2000, "n2", NEW)
    run.read(4000, "n1", OLD)
    assert cause_of(run, anomaly="stale read") == ("n1 and n2 were both leaders", "n2", "n1")


def test_two_leaders_do_not_explain_a_read_after_one_has_stepped_down(run):
    lead_together(run)
    run.write(2000, "n2", NEW)
    run.read(6000, "n1", OLD)
    assert cause_of(run, anomaly="stale read") is None


def cause_of_transactions(run, *transactions):
    operations = [
        {"value": [[step, "x", 1]], "type": outcome, "replica": replica, "call": 0, "return": time * MILLISECOND}
        for replica, time, step, outcome in transactions
    ]
    result = CheckResult("isolation", "violation", "", [Finding("isolation", "read skew", "", operations=operations)])
    return diagnose([result], replace(evidence_of(run), has_transactions=True))[0].findings[0].cause


@pytest.mark.parametrize(
    ("second", "is_named"),
    [
        pytest.param(("n2", 3000, "append", "ok"), True, id="both commit as leaders"),
        pytest.param(("n2", 1500, "append", "ok"), True, id="at the takeover"),
        pytest.param(("n2", 1200, "append", "ok"), False, id="before the takeover"),
        pytest.param(("n2", 6000, "append", "ok"), False, id="after the first has stepped down"),
        pytest.param(("n2", 3000, "r", "ok"), False, id="the second only reads"),
        pytest.param(("n2", 3000, "append", "info"), False, id="the second may not have committed"),
        pytest.param(("n1", 3000, "append", "ok"), False, id="on one server"),
    ],
)
def test_transactions_that_rival_leaders_commit(run, second, is_named):
    lead_together(run)
    cause = cause_of_transactions(run, ("n1", 2000, "append", "ok"), second)
    assert cause == ("n1 and n2 were both leaders" if is_named else "")


def test_servers_that_all_take_writes_are_no_rivals(run):
    run.fault("partition", 1000, 1800, "n1")
    run.deposed_until = {"n2": 10_000, "n3": 10_000}
    assert cause_of_transactions(run, ("n1", 2000, "append", "ok"), ("n3", 3000, "append", "ok")) == ""


# ---- a leader that drops a write, with recorded traffic


@pytest.mark.slow
@pytest.mark.parametrize("has_roles", [True, False])
@pytest.mark.parametrize("reader", ["n1", "n2"])
def test_replication_is_not_blamed_for_a_write_that_the_only_leader_has_dropped(has_roles, reader):
    run = ScriptedCluster()
    run.leaders = run.leaders if has_roles else []
    run.replicated_write(700, OLD)
    run.fault("partition", 1500, 3000, "n1")
    run.write(2000, "n1", NEW)
    run.final_reads(8000, reader, OLD)
    assert "any other replica" not in run.explanation().cause


@pytest.mark.slow
@pytest.mark.parametrize(
    ("writer", "time", "is_blamed"), [("n2", 2500, True), ("n1", 2500, False), ("n2", 1200, False), ("n2", 3500, False)]
)
@pytest.mark.parametrize("fault", ["partition", "kill"])
def test_without_roles_a_takeover_is_a_write_elsewhere_while_the_leader_is_away(fault, writer, time, is_blamed):
    run = ScriptedCluster()
    run.leaders = []
    run.replicated_write(700, OLD)
    run.fault(fault, 1500 if fault == "partition" else 2100, 3000, "n1")
    run.write(2000, "n1", NEW)
    run.write(time, writer, NEW + 1, key="k1.0")
    run.final_reads(8000, "n1", OLD)
    assert ("before any other replica had it" in run.explanation().cause) == is_blamed
