"""A result of the wrong type hides no violation, proves none, and keeps a run from being valid."""

from __future__ import annotations

import pytest

from rashomon.checking.checkers.result import Finding
from rashomon.checking.checkers.run.conditions import Circumstances, Conditions, decide
from tests.support.staged_runs import with_data


def run_with_odd_cas(result):
    run = with_data()
    run.send("cas", "a", [1, 2], result)
    return run


def verdict_of(run):
    return decide(run.checks, Circumstances()).verdict


@pytest.mark.parametrize("result", ["busy", None, 1, [True]], ids=repr)
@pytest.mark.parametrize("key", ["a", "b"])
def test_a_stale_read_is_found_on_any_key(result, key):
    run = run_with_odd_cas(result)
    run.send("write", key, 3)
    run.send("write", key, 4)
    run.read(key, 3)
    run.finish({key: 4})
    assert [finding.anomaly for check in run.checks for finding in check.findings] == ["stale read"]
    assert [check.rejected.f for check in run.checks if check.rejected] == ["cas"]


@pytest.mark.parametrize("final_value", [1, 2])
def test_the_operation_may_or_may_not_have_taken_effect(final_value):
    run = run_with_odd_cas("busy")
    run.finish({"a": final_value})
    verdict, reason, _ = decide(run.checks, Circumstances())
    assert verdict == "unknown"
    assert 'a cas returns true or false, not "busy"' in reason


@pytest.mark.parametrize(("key", "verdict"), [("a", "unknown"), ("b", "violation")])
def test_a_loss_in_the_final_reads_counts_unless_it_depends_on_the_result(key, verdict):
    run = with_data("staleness")
    run.send("cas", "a", [1, 2], "busy")
    run.finish({"a": 1}, caught_up=Finding(Conditions.name, "lost write", "A write was lost.", key))
    assert verdict_of(run) == verdict
