"""An output calls a wait a failover only if the run's table of counts has the takeover that ended it."""

from __future__ import annotations

import json
from datetime import datetime

import pytest

from rashomon.checking.checkers.run.availability import Availability
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.report.page import key_figures
from rashomon.harness.runs.results import RunRecord
from tests.support.staged_runs import with_data


def outage(target, leader, writer):
    """Return a run in which n1 leads until `target` is cut off. Then `leader` leads, and `writer` acknowledges a write."""
    run = with_data()
    run.lead("n1")
    run.inject("partition", [target])
    run.lead(leader)
    run.send("write", "a", 2, replica=writer)
    run.heal()
    run.finish({"a": 2})
    return run


def result_of(run, directory):
    (directory / "statuses.jsonl").write_text("".join(json.dumps(status) + "\n" for status in run.statuses))
    record = RunRecord(spec=run.spec, directory=directory, started=datetime.now())
    record.read(run.events)
    return record.results()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("target", "leader", "writer", "is_failover"),
    [
        pytest.param("n1", "n2", "n2", True, id="a takeover"),
        pytest.param("n1", "n1", "n1", False, id="a fixed leader"),
        pytest.param("n1", "n1", "n2", False, id="a redirect to the leader"),
        pytest.param("n2", "n1", "n1", False, id="a follower is cut off"),
        pytest.param("n1", "n2", "n1", False, id="the old leader ends the wait"),
    ],
)
def test_a_wait_is_a_failover_only_if_a_takeover_ended_it(tmp_path, target, leader, writer, is_failover):
    result = result_of(outage(target, leader, writer), tmp_path)
    assert result.failover_seconds == 3.0
    assert (result.failover is not None) == is_failover
    assert key_figures(result)[0].value == ("3.00 s" if is_failover else "–")


def test_the_checker_does_not_know_the_roles_and_claims_no_failover():
    run = outage("n1", "n1", "n1")
    sentence = Availability().check(run.events, check_options(run.spec)).sentence
    assert "the longest wait for a write after a fault was" in sentence and "failover" not in sentence


def test_a_change_among_several_leaders_is_not_counted_as_a_takeover():
    run = with_data()
    run.lead("n1")
    for status in run.statuses:
        status["role"] = "leader"
        status["leader"] = status["replica"]
    run.statuses += [{**status, "time": status["time"] + 10**9} for status in run.statuses]
    run.statuses += [{**status, "time": status["time"] + 10**9} for status in run.statuses[-3:]]
    run.inject("kill", ["n1"])
    run.lead("n2")
    run.heal()
    run.lead("n1")
    assert run.evidence().counts.faults[0].takeovers is None
