"""`rashomon.cluster` and the fixture `rashomon_cluster`, on real replicas."""

from __future__ import annotations

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from xml.etree import ElementTree

import pytest

import rashomon
from rashomon.checking.history.events import read_history
from rashomon.faults.fault import Evidence
from rashomon.faults.processes import Pause
from rashomon.harness.clusters.records import records
from rashomon.harness.runs.replay import check_replayable
from rashomon.harness.workloads.client_process import Result
from rashomon.harness.workloads.manual_client import HomeSelector, ProcessNumbers
from tests.api.test_pytest_plugin import run_pytest, start_pytest
from tests.support.trial import Trial, ended
from tests.support.waiting import wait_for


def reply(outcome):
    return rashomon.Reply({"f": "read", "key": "x", "value": None}, Result(outcome, "n2", 1))


def test_a_reply_compares_as_its_value():
    missing = reply(rashomon.Outcome.ok(None))
    assert missing.ok and missing.value is None and missing != 1
    assert reply(rashomon.Outcome.ok(1)) == 1
    with pytest.raises(TypeError, match="no truth value"):
        bool(missing)


@pytest.mark.parametrize("kind, words", [("fail", "failed"), ("info", "has an unknown outcome")])
def test_an_unsuccessful_reply_has_no_value(kind, words):
    failed = reply(getattr(rashomon.Outcome, kind)("no quorum"))
    assert (failed.type, failed.ok, failed.error) == (kind, False, "no quorum")
    for use in (lambda: failed.value, lambda: failed == 1, lambda: failed != 1, failed.assert_ok):
        with pytest.raises(rashomon.OperationFailed, match=rf"^read\('x'\) on n2 {words}: no quorum$"):
            use()


def test_a_client_leaves_its_replica_only_for_a_redirect():
    selector, visited = HomeSelector(("n1", "n2", "n3"), "n2", 0), []
    for outcome in (rashomon.Outcome.fail("no"), rashomon.Outcome.fail("no", "n1"), rashomon.Outcome.info("timeout")):
        selector.record(outcome)
        visited.append(selector.replica)
    assert visited == ["n2", "n1", "n2"]


def test_manual_clients_and_workloads_never_share_a_process():
    numbers = ProcessNumbers(3)
    assert [numbers.take(), *numbers.take_generation(), numbers.take(5), numbers.take(3, 3)] == [0, 3, 4, 5, 6, 9]
    assert numbers.take_generation() == range(12, 15)


@pytest.mark.parametrize(
    "arguments, message",
    [
        ({"system": "rafd"}, "did you mean 'raft'"),
        ({"system": 7}, "must be the path of a description or a name"),
        ({"cluster": "simulated"}, "give 'local' or 'docker'"),
        ({"replicas": 0}, "replicas=0"),
        ({"options": {"windo": 1}}, "did you mean 'window'"),
        ({"options": "async"}, "give a dict"),
        ({"workload": "queu"}, "did you mean 'queue'"),
    ],
)
def test_bad_arguments_are_rejected_before_anything_starts(arguments, message):
    with pytest.raises(rashomon.BadInput, match=message):
        rashomon.cluster(**{"system": "raft", **arguments})


def test_a_cluster_needs_a_with_block():
    with pytest.raises(rashomon.BadInput, match="has not been started: write `with"):
        rashomon.cluster("raft").client("n1").read("x")


@pytest.mark.long
def test_threads_workloads_and_unknown_outcomes_share_one_valid_history(tmp_path, capfd):
    clients = {"timeout_seconds": 1, "concurrency": 3}
    with rashomon.cluster("raft", replicas=3, clients=clients, results=tmp_path) as cluster:
        old = cluster.wait_for_leader()
        follower = cluster.client(next(name for name in cluster.replicas if name != old), retry_seconds=60)
        assert follower.read("x").value is None
        with cluster.workload(rate_per_second=30) as load, ThreadPoolExecutor(4) as pool:
            assert all(sent.ok for sent in pool.map(lambda number: follower.write("x", number % 2), range(12)))
            with cluster.fault("pause", target=old) as pause:
                unreachable = cluster.client(old, retry_seconds=0)
                assert [unreachable.write("y", value).type for value in (1, 1)] == ["info", "info"]
                assert cluster.wait_for_leader(other_than=old) != old
                load.wait(3, timeout_seconds=60)
        assert pause.evidence.effective and pause.healing.effective and pause.targets == (old,)
        assert follower.cas("x", 5, 6).value is False
        for bad, message in [
            (lambda: cluster.client("n4"), "no replica 'n4'"),
            (lambda: follower.call("enqueue", "x", 1), "pass another `workload`"),
            (lambda: follower.write("x", float("nan")), "cannot take nan"),
            (lambda: follower.write("", 1), "needs a key"),
            (lambda: cluster.fault("partiton"), "did you mean 'partition'"),
            (lambda: load.wait(1), "has stopped"),
        ]:
            with pytest.raises(rashomon.BadInput, match=message):
                bad()
        with cluster.fault("latency"):  # `check` heals the fault, and stops the second workload
            cluster.workload().wait(3, timeout_seconds=60)
            result = cluster.check()
        with pytest.raises(rashomon.BadInput, match="the cluster has stopped"):
            follower.read("x")
    result.assert_valid()
    assert cluster.check() is result and result.faults.verified == 2 and result.report.is_file()
    events = read_history(cluster.directory / "history.jsonl")
    invoked = [(event["f"], event["key"]) for event in events if event["type"] == "invoke" and "key" in event]
    assert (invoked.count(("write", "x")), invoked.count(("write", "y")), invoked.count(("cas", "x"))) == (12, 2, 1)
    assert ("read", "y") in invoked, "the final reads cover the program's keys"
    with pytest.raises(rashomon.BadInput, match="run that program again"):
        check_replayable(cluster.directory, trust=False)
    assert capfd.readouterr() == ("", "")


@pytest.mark.long
def test_nothing_passes_without_a_successful_operation_or_an_effective_fault(tmp_path, monkeypatch):
    with rashomon.cluster("raft", replicas=1, results=tmp_path) as cluster:
        with cluster.fault("kill", target="n1"):
            assert not cluster.client("n1", retry_seconds=0).write("x", 1).ok
        with pytest.raises(rashomon.NoLeader):
            cluster.wait_for_leader(other_than="n1", timeout_seconds=0.1)
        monkeypatch.setattr(Pause, "verify", lambda *arguments: Evidence(False, "n1 still responds"))
        with pytest.raises(rashomon.FaultFailed, match="had no effect: n1 still responds"):
            cluster.fault("pause", target="n1")
    assert not cluster.check()
    with pytest.raises(rashomon.UnexpectedVerdict, match="only 0 operations succeeded"):
        cluster.check().assert_valid()


@pytest.mark.long
def test_a_replica_that_crashes_by_itself_fails_the_assertion(tmp_path):
    with rashomon.cluster("raft", replicas=1, results=tmp_path) as cluster:
        cluster.client(retry_seconds=60).write("x", 1).assert_ok()
        (record,) = [record for record in records() if record.owner and record.owner.pid == os.getpid()]
        os.kill(record.children["n1"].pid, signal.SIGSEGV)  # a signal such as SIGKILL would count as an outside cause
        wait_for(lambda: '"died"' in (cluster.directory / "history.jsonl").read_text())
    with pytest.raises(rashomon.UnexpectedVerdict, match=r"(?s)replica crashed: n1 crashed.*report: \S+report.html$"):
        cluster.check().assert_valid()


UNCHECKED = """
import os, signal
from rashomon.harness.clusters.records import records

def crash(cluster):
    cluster.client(retry_seconds=60).write("x", 1).assert_ok()
    (record,) = [record for record in records() if record.owner and record.owner.pid == os.getpid()]
    os.kill(record.children["n1"].pid, signal.SIGSEGV)
    while '"died"' not in (cluster.directory / "history.jsonl").read_text():
        cluster.client("n1").read("x")

def test_ignored(rashomon_cluster):
    crash(rashomon_cluster("raft", replicas=1))

def test_examined(rashomon_cluster):
    crash(cluster := rashomon_cluster("raft", replicas=1))
    assert cluster.check().verdict == "violation"
"""


@pytest.mark.long
def test_the_fixture_fails_a_test_that_ignores_a_violation(tmp_path):
    (tmp_path / "test_it.py").write_text(UNCHECKED)
    output, _ = run_pytest(Trial(tmp_path))
    assert "1 failed, 1 passed" in output and "test_ignored" in output and "replica crashed" in output


INTERRUPTED = """
import time

def test_docker(rashomon_cluster):
    rashomon_cluster("raft", cluster="docker")

def test_hangs(rashomon_cluster):
    cluster = rashomon_cluster("raft", replicas=1, clients={"concurrency": 1, "timeout_seconds": 0.5})
    cluster.workload().wait(1)
    cluster.fault("pause", target="n1")
    cluster.client("n1", retry_seconds=250).write("hangs", 1)
"""


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGALRM, signal.SIGKILL], ids=lambda number: number.name)
def test_the_fixture_skips_and_leaves_nothing_behind(tmp_path, number):
    """SIGALRM is the signal of pytest-timeout. Its other method ends the process as abruptly as SIGKILL."""
    trial = Trial(tmp_path)
    (tmp_path / "test_it.py").write_text(INTERRUPTED)
    with ended(start_pytest(trial, "-p", "timeout", "--timeout=250", "-W", "error")) as process:
        wait_for(lambda: trial.has_happened('"key":"hangs"'), 120)
        started = trial.children()
        process.send_signal(number)
        process.wait(120)
    if number == signal.SIGKILL:
        wait_for(lambda: not trial.running(), 60)
    else:
        skipped, failed = (case[0] for case in ElementTree.parse(tmp_path / "out.xml").iter("testcase"))
        assert (skipped.tag, failed.tag) == ("skipped", "failure") and "Docker engine" in skipped.text
        assert trial.running() == [] and trial.outcome()["interrupted"] and trial.has_happened('"heal"', '"ok"')
    assert started
    trial.assert_nothing_left(started)
