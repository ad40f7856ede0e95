"""The survey notices a late message, whichever step causes it and wherever it falls."""

from __future__ import annotations

from itertools import combinations, product
from types import SimpleNamespace

from rashomon.checking.history.flow_trials import FlowPlan
from rashomon.faults.cluster import Link
from rashomon.flows import survey as flow_survey
from rashomon.harness.clusters.executables.statements import Statement
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange

MESSAGE = SeenExchange(Link("api", "db"), 1, Statement("UPDATE coupons"), 0.0, True, False, None)
STEPS = ("setup", "redeem", "withdraw")


def survey(monkeypatch, steps_with_job=(), delay=0, background=(), quiet_seconds=0):
    """Survey an application in which each step sends one message. A job sends the same one, `delay` steps later."""
    sent, jobs = [], []

    def execute(step):
        jobs[:] = [left - 1 for left in jobs if left] + [delay] * (step in steps_with_job)
        sent.extend([MESSAGE] * (1 + jobs.count(0)))

    steps = SimpleNamespace(set_up=lambda: execute("setup"), act=lambda request: execute(request.action))
    monkeypatch.setattr(flow_survey, "WrittenSteps", lambda *_: steps)
    traffic = SimpleNamespace(
        is_silent_when_idle=not background,
        now=lambda: 0,
        restart=sent.clear,
        seen=sent.copy,
        watch=SimpleNamespace(exchanges=sent.copy),
        wait_for_silence=lambda _: sent + [MESSAGE for left in jobs if left],
    )
    http = SimpleNamespace(login=[], flows={"coupons": SimpleNamespace(setup=["step"], quiet_seconds=quiet_seconds)})
    sender = SimpleNamespace(http=http, first_replica="n1")
    return flow_survey.rules_out_late_work(sender, traffic, [FlowPlan("coupons", "u1", (STEPS[1:],), {})])


def test_only_an_application_without_any_sign_of_workers_passes(monkeypatch):
    assert survey(monkeypatch)
    assert not survey(monkeypatch, background={"poll"})
    assert not survey(monkeypatch, quiet_seconds=1)


def test_no_job_hides_in_a_later_step(monkeypatch):
    for size, delay in product((1, 2, 3), range(1, 12)):
        for steps in combinations(STEPS, size):
            assert not survey(monkeypatch, steps, delay), (steps, delay)
