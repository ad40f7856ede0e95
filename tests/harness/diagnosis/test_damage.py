"""Which guarantee a finding violates, and which faults it can depend on."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rashomon.checking.checkers.guarantees import INVARIANTS_HOLD, RESULTS_CORRECT, TRANSACTIONS_ISOLATED
from rashomon.checking.checkers.result import CheckResult, Finding, MessageExplanation
from rashomon.checking.checkers.run.conditions import WAITED_FOR_DATA
from rashomon.checking.history.faults import RecordedInjection
from rashomon.harness.diagnosis.explanation.failed_starts import explain_failed_starts
from rashomon.harness.diagnosis.explanation.path_cause import ELECTION, NOT_RECEIVED, TOO_FEW_COPIES
from rashomon.harness.diagnosis.facts import with_facts
from rashomon.harness.diagnosis.guarantees import find_damage, violated_guarantees
from rashomon.harness.run_result import Damage
from rashomon.harness.systems.death import describe_death
from tests.support.specs import spec_of
from tests.support.staged_runs import ALL, DELETES, READS, WRITES

SECOND = 10**9
SPEC = spec_of()
GONE = {"gone": "1 write is gone", "statistics": {"gone": {"by_key": {"x": 1}}}}


def fault(name, second, targets=("n1",)):
    """Return a fault that lasts for five seconds."""
    return RecordedInjection(1, name, second * SECOND, healed_at=(second + 5) * SECOND, targets=list(targets))


FAULTS = [fault("partition", 10), fault("pause", 20, ALL), fault("kill", 30, ALL)]


def finding(anomaly, *seconds, reader="n1", cause=None, key="x", **fields):
    """Return a finding whose operations begin at these times, and take a second. `reader` serves the last."""
    operations = [{"call": second * SECOND, "return": (second + 1) * SECOND, "replica": "n1"} for second in seconds]
    for operation in operations[-1:]:
        operation["replica"] = reader
    explanation = None if cause is None else MessageExplanation("", [], [], "a cause", cause_kind=cause)
    return Finding("", anomaly, "", key, operations, explanation=explanation, **fields)


def violation(*findings, checker="linearizable", **fields):
    return CheckResult(checker, "violation", "", list(findings), **fields)


def damage_in(*checks, faults=FAULTS, spec=SPEC, has_stopped_waiting=False):
    return find_damage(spec, checks, faults, has_stopped_waiting, [])


@pytest.mark.parametrize(
    ("check", "guarantees"),
    [
        (CheckResult("isolation", "valid", "", [finding("write skew")]), set()),
        (CheckResult("conditions", "unknown", "", [finding("missing write")]), set()),
        (CheckResult("conditions", "unknown", "", [finding("missing write")], unmet=WAITED_FOR_DATA), {WRITES}),
        (violation(), {RESULTS_CORRECT}),
        (violation(finding("stale read"), finding("resurrected key", caused_by="lost write")), {READS, DELETES}),
        (violation(finding("stale read", key="y"), **GONE), {READS, WRITES}),
        (violation(finding("counter too low")), {READS}),
        (violation(finding("counter too low"), checker="conditions"), {WRITES}),
        (violation(finding("one leader"), checker="invariants"), {INVARIANTS_HOLD}),
    ],
)
def test_the_guarantees_that_a_result_contradicts(check, guarantees):
    assert violated_guarantees(SPEC, [check]) == guarantees


def test_an_anomaly_of_transactions_violates_their_isolation():
    spec = spec_of(workload={"name": "list-append"})
    assert violated_guarantees(spec, [violation(finding("write skew"))]) == {TRANSACTIONS_ISOLATED}


def test_findings_with_the_same_faults_are_grouped_and_the_worst_come_first():
    allowed = CheckResult("isolation", "valid", "", [finding("write skew")])
    findings = [finding("stale read", second) for second in (21, 11, 12)] + [finding("lost write", 31)]
    assert damage_in(allowed, violation(*findings)) == [
        Damage(guarantee=WRITES, anomaly="lost write", faults=["crash"], were_all_down=True, finding=4),
        Damage(guarantee=READS, anomaly="stale read", faults=["pause"], finding=1),
        Damage(guarantee=READS, anomaly="stale read", faults=["network"], finding=2),
    ]


@pytest.mark.parametrize(
    ("item", "kinds"),
    [
        (finding("stale read", 1, 2), []),
        (finding("stale read", 1, 9.5), ["network"]),
        (finding("stale read", 11, 21), ["network", "pause"]),
        (finding("no progress", prefix_end=22 * SECOND), ["network", "pause"]),
        (finding("no progress"), ["network", "pause", "crash"]),
        (finding("replica crashed", prefix_end=22 * SECOND), ["pause"]),
    ],
)
def test_a_finding_depends_on_the_faults_during_its_proof(item, kinds):
    assert [damage.faults for damage in damage_in(violation(item))] == [kinds]


def test_an_operation_that_never_returned_ends_the_proof_at_its_call():
    item = replace(finding("stale read"), operations=[{"call": 11 * SECOND, "return": None}, {}])
    assert [damage.faults for damage in damage_in(violation(item))] == [["network"]]


def test_an_unreliable_simulated_network_is_always_a_fault():
    (damage,) = damage_in(violation(finding("stale read", 1)), spec=spec_of(simulation={"lost": 0.1}))
    assert damage.faults == ["network"]


def test_a_kill_of_some_replicas_leaves_others_up():
    (damage,) = damage_in(violation(finding("lost write", 31)), faults=[fault("kill", 30, ALL[1:])])
    assert not damage.were_all_down


@pytest.mark.parametrize(
    ("loss", "others", "kinds", "cause"),
    [
        (finding("lost write", 20, 21, reader="n2", cause=ELECTION), [], ["pause"], ELECTION),
        (finding("lost write", 20, 21, cause=ELECTION), [finding("stale read")], ["pause"], ELECTION),
        (finding("lost write", 20, 21, reader="n2", cause=ELECTION), [finding("stale read")], ["pause", "crash"], ""),
        (finding("lost write", 1, 2), [finding("stale read", 3, 4, reader="n2")], [], ""),
        (finding("lost write", 1, 2), [finding("stale read", 3, 4)], ["network", "pause", "crash"], ""),
        (finding("lost write", 20, 21, reader="n2"), [finding("stale read", caused_by="lost write")], ["pause"], ""),
        (finding("lost write", 30, 31, reader="n2", cause=ELECTION), [finding("stale read")], ["crash"], ELECTION),
        (finding("resurrected key", 1, 2, reader="n2"), [], ["network", "pause", "crash"], ""),
        (finding("missing write", 1, 2, reader="n2"), [], ["network", "pause", "crash"], ""),
        (finding("value from nowhere", 1, 2, reader="n2"), [], [], ""),
    ],
)
def test_a_later_fault_may_have_caused_a_loss_whose_read_may_only_have_been_stale(loss, others, kinds, cause):
    damage = damage_in(violation(loss, *others))[0]
    assert (damage.faults, damage.cause) == (kinds, cause)


def test_the_effects_of_a_loss_are_part_of_it():
    effects = [finding("stale read", 31), finding("resurrected key", 31, key="y", caused_by="lost write")]
    check = violation(*effects, finding("lost write", 31, key="z"), **GONE)
    assert [damage.finding for damage in damage_in(check)] == [2]


def test_a_stale_read_stands_for_the_loss_of_its_key_if_nothing_else_proves_a_loss():
    findings = [finding("stale read", 31, cause=ELECTION), finding("stale read", 21, key="y")]
    assert damage_in(violation(*findings, **GONE)) == [
        Damage(guarantee=WRITES, anomaly="stale read", faults=["crash"], were_all_down=True),
        Damage(guarantee=READS, anomaly="stale read", faults=["pause"], finding=1),
    ]


@pytest.mark.parametrize(
    ("anomaly", "kind", "cause"),
    [
        ("stale read", TOO_FEW_COPIES, NOT_RECEIVED),
        ("stale read", ELECTION, NOT_RECEIVED),
        ("stale read", "restart", "restart"),
        ("lost write", TOO_FEW_COPIES, TOO_FEW_COPIES),
        ("lost write", NOT_RECEIVED, ""),
    ],
)
def test_why_a_write_had_not_arrived_matters_only_for_a_loss(anomaly, kind, cause):
    assert [damage.cause for damage in damage_in(violation(finding(anomaly, 10, 11, cause=kind)))] == [cause]


@pytest.mark.parametrize(
    ("anomaly", "checker", "needs_wait"),
    [
        ("missing write", "linearizable", True),
        ("missing delete", "linearizable", True),
        ("replica behind", "conditions", True),
        ("replica crashed", "liveness", False),
        ("stale read", "linearizable", False),
    ],
)
def test_missing_data_is_confirmed_only_after_the_full_wait(anomaly, checker, needs_wait):
    check = violation(finding(anomaly), checker=checker)
    assert damage_in(check)[0].is_confirmed
    assert damage_in(check, has_stopped_waiting=True)[0].is_confirmed == (not needs_wait)


def cause_of_failed_start(log, replica):
    death = describe_death(replica, 1, log, {}, 3)
    crash = Finding("liveness", "replica crashed", f"{replica} crashed.\nAt 36.000 s, {death.sentence}.")
    kill = replace(fault("kill", 30, ALL), healing="failed", healing_detail=death.reason)
    (item,) = damage_in(*explain_failed_starts(with_facts([violation(crash, checker="liveness")]), [kill]))
    return item.cause


@pytest.mark.parametrize(
    ("first", "second", "is_same"),
    [
        ("bad record 17 in /tmp/abc/n1/wal", "bad record 0x3fa in /tmp/xyz/n2/wal", True),
        ("Mon Jan  4 23:59:59 2027 n1: bad record", "Tue Feb  2 00:00:01 2027 n2: bad record", True),
        ("loading the snapshot\nKeyError: 'x'", "replaying\nKeyError: 'y'", True),
        ("cannot open the files of an earlier start", "cannot open the files of a newer version", False),
        ("starting\n../src/log.c:9: error: bad checksum", "starting\n../src/log.c:9: error: no manifest", False),
        ("ERROR: bad checksum\nexiting", "ERROR: no manifest\nexiting", False),
        ('{"level":"fatal","msg":"bad checksum"}', '{"level":"fatal","msg":"no manifest"}', False),
        ('level=fatal msg="bad checksum"', 'level=fatal msg="no manifest"', False),
    ],
)
def test_the_cause_of_a_failed_start_is_its_error_without_the_variable_parts(first, second, is_same):
    causes = {cause_of_failed_start(first, "n1"), cause_of_failed_start(second, "n2")}
    assert all(causes)
    assert (len(causes) == 1) == is_same


def java_trace(error, *methods):
    return "".join([f"{error}\n", *(f"\tat org.store.{method}(Store.java:7)\n" for method in methods)])


def go_panic(function):
    return f"panic: runtime error: index out of range [3]\n\ngoroutine 1 [running]:\nmain.{function}(0xc01, {{0x2}})\n\t/a.go:5\n"


def python_trace(code, error):
    return f'Traceback (most recent call last):\n  File "/n1/store.py", line 5, in load\n    {code}\n{error}\n'


EXITING = "[main] ERROR org.store.Main - Unexpected exception, exiting abnormally\n"
EMPTY_LOG = java_trace("java.io.EOFException", "Input.readInt", "Log.open", "Main.alone")
WRAPPED = java_trace("java.lang.RuntimeException: Unable to run", "Main.main") + "Caused by: "
OTHER_THREAD = java_trace("java.net.ConnectException: Connection refused", "Peer.connect", "Peer.run")
RUST = "thread 'main' panicked at src/log.rs:9:5:\n{}\nnote: run with `RUST_BACKTRACE=1` to display a backtrace\n"
CPP = "terminate called after throwing an instance of 'std::runtime_error'\n  what():  {}\n"
BAD_KEY = python_trace("apply(record['key'])", "KeyError: 'key'")
LATER_ERRORS = 3 * "ERROR: n2 is unreachable\n"


@pytest.mark.parametrize(
    ("words", "same", "different"),
    [
        (
            "EOFException",
            [
                f"{EXITING}{EMPTY_LOG}[main] ERROR org.store.Main - Exiting JVM with code 1",
                EXITING + WRAPPED + EMPTY_LOG.replace("alone", "quorum") + "\t... 4 more",
                f"{EXITING}{EMPTY_LOG}[Peer-2] ERROR org.store.Peer - Cannot connect\n{OTHER_THREAD}",
                f'Exception in thread "main" {EMPTY_LOG}Exception in thread "Peer-2" {OTHER_THREAD}',
                f"[main] ERROR Cannot load\n{EMPTY_LOG}[Peer-2] WARN Cannot connect\n{OTHER_THREAD}",
            ],
            EXITING + EMPTY_LOG.replace("Log.open", "Snapshot.open"),
        ),
        ("out of range", [go_panic("load"), go_panic("load") + LATER_ERRORS], go_panic("apply")),
        (
            "KeyError",
            [BAD_KEY, f"{BAD_KEY}Exception in thread Thread-2:\n{python_trace('send()', 'OSError: closed')}"],
            python_trace("term = state['term']", "KeyError: 'term'"),
        ),
        ("bad header", [RUST.format("bad header"), RUST.format("bad header") + LATER_ERRORS], RUST.format("no index")),
        ("bad header", [CPP.format("bad header"), CPP.format("bad header") + "error: lost n2"], CPP.format("no index")),
    ],
    ids=["java", "go", "python", "rust", "c++"],
)
def test_the_cause_of_a_failed_start_is_the_root_of_the_error_that_ended_the_process(words, same, different):
    (cause,) = {cause_of_failed_start(log, "n1") for log in same}
    assert words in cause
    assert cause_of_failed_start(different, "n1") != cause


def test_a_shutdown_that_the_process_has_survived_hides_no_later_error():
    log = f"ERROR Exception causing shutdown of a connection\n{OTHER_THREAD}" + 50 * "INFO serving\n"
    assert "bad epoch" in cause_of_failed_start(f"{log}ERROR: bad epoch", "n1")


def test_the_error_of_a_background_thread_is_quoted_if_there_is_no_other():
    assert "ConnectException" in cause_of_failed_start(f'started\nException in thread "Peer-2" {OTHER_THREAD}', "n1")


def test_a_failed_start_without_output_has_no_cause():
    assert cause_of_failed_start("", "n1") == ""
