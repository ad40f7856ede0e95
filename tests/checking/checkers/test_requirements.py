"""The checker `requirements` and the failover time, on histories whose times are known exactly."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.run.availability import Availability
from rashomon.checking.checkers.run.machine_delays import delays_event
from rashomon.checking.checkers.run.requirements.checker import Requirements, RequirementsOptions
from rashomon.checking.history.events import WORK_OVER
from rashomon.checking.require import RequireSpec
from tests.support.snapshots import wording

TIMEOUT = "no answer within 2 s"
CLIENT_BUG = "KeyError (mistake in client.py:14): 'value'"


def ns(seconds):
    return round(seconds * 1e9)


def call(begin, end, outcome="ok", f="write", replica="n2", **completion):
    value = {"write": 1, "cas": [1, 2], "read": None}[f]
    event = {
        "process": ns(begin) + len(f) + ord(replica[1]) * 10,
        "f": f,
        "key": "x",
        "value": value,
        "replica": replica,
    }
    error = {} if outcome == "ok" else {"error": "not the leader"}
    return [
        {**event, "type": "invoke", "time": ns(begin)},
        {**event, "type": outcome, "time": ns(end), **error, **completion},
    ]


def steady(begin, end, outcome="ok", every=0.1, **details):
    """Operations that take 10 ms each, at regular intervals."""
    starts = [begin + step * every for step in range(round((end - begin) / every))]
    return [event for start in starts for event in call(start, start + 0.01, outcome, **details)]


def fault(at, until, name="kill", role="leader", number=1, begun=None, effective=True, links=()):
    event = {"process": "nemesis", "fault": name, "number": number}
    effect = {"targets": ["n1"], "roles": {"n1": role}, "evidence": {"effective": effective}, "applied": ns(at)}
    effect["links"] = list(links)
    return [
        {**event, "type": "invoke", "f": "inject", "time": ns(at if begun is None else begun)},
        {**event, "type": "ok", "f": "inject", "time": ns(at + 0.2), **effect},
        {**event, "type": "invoke", "f": "heal", "time": ns(until)},
        {**event, "type": "ok", "f": "heal", "time": ns(until)},
    ]


def delays(*spans):
    return [{**delays_event([(ns(begin), ns(end)) for begin, end in spans]), "time": ns(100)}]


def history_of(parts):
    events = sorted((event for part in parts for event in part), key=lambda event: event["time"])
    return [{**event, "index": index} for index, event in enumerate(events)]


def check(require, *parts, leader_role="leader", **options):
    checker = Requirements()
    checker.options = RequirementsOptions(leader_role=leader_role)
    settings = CheckOptions(model=MODELS["register"](), require=RequireSpec.model_validate(require), **options)
    return checker.check(history_of(parts), settings)


def measured(result):
    return result.statistics["limits"][0]["measured"]


def availability(*parts):
    return Availability().check(history_of(parts), CheckOptions(model=MODELS["register"]())).statistics


FAILOVER = steady(0, 2), fault(1.95, 8), steady(2, 6, "fail"), steady(6, 10)
"""Writes fail from the kill at 1.95 s until a write returns at 6.01 s."""
RESTART = fault(1.95, 3.9), steady(2, 4, "fail")
"""Writes fail at n2 until the old leader n1 is restarted."""


def test_the_failover_of_a_rolling_restart_is_its_longest_wait():
    roll = fault(1, 6, "restart")
    roll[1] |= {"completed": ns(5), "time": ns(5)}
    parts = roll, steady(0, 4), steady(4, 6, "fail"), steady(6, 8), steady(8, 12, "fail"), steady(12, 13)
    assert availability(*parts)["failover"] == snapshot("2.100 s, the longest outage during restart #1 of n1 (leader)")
    assert [check({"failover_seconds": limit}, *parts).verdict for limit in (1, 3)] == ["violation", "valid"]


def test_a_slow_failover_is_a_finding_with_its_fault_and_operations():
    result = check({"failover_seconds": 3}, *FAILOVER)
    (finding,) = result.findings
    assert (result.verdict, finding.anomaly, measured(result)) == ("violation", "slow failover", 4.06)
    assert finding.sentence == snapshot("""\
The wait for a write took 4.06 s, but the limit is 3 s.
At 1.950 s, kill #1 of n1 (leader) took effect.
40 writes did not succeed. The error was "not the leader".
The next success was p6000000505's write of 1 (n2), called at 6.000 s and returned at 6.010 s.\
""")
    assert [(operation["type"], operation["call"]) for operation in finding.operations] == [
        ("fail", ns(2)),
        ("fail", ns(5.9)),
        ("ok", ns(6)),
    ]
    assert check({"failover_seconds": 4.06}, *FAILOVER).verdict == "valid"


@pytest.mark.parametrize(
    "parts",
    [
        FAILOVER,
        (steady(0, 2), call(2, 2.5, "fail"), steady(7, 8)),
        (steady(0, 2), call(2.5, 2.6), steady(3, 3.5, "fail")),
    ],
    ids=["failover", "idle after a failure", "failures while the clients stop"],
)
def test_the_longest_outage_is_the_figure_that_the_limit_is_compared_with(parts):
    assert availability(*parts)["longest_unavailable_seconds"] == measured(check({"outage_seconds": 60}, *parts))


def test_a_scenario_has_no_failover_time():
    options = CheckOptions(model=MODELS["register"](), scenario=[])
    result = Availability().check(history_of(FAILOVER), options)
    assert not {"failover", "failover_seconds", "failovers"} & set(result.statistics)


def test_the_failover_time_names_a_fault_that_began_during_the_failover():
    statistics = availability(*FAILOVER, fault(3, 8, "pause", number=2), fault(7, 8, "pause", number=3))
    assert statistics["failover"] == "4.060 s after kill #1 of n1 (leader), followed by pause #2 of n1 (leader)"


def test_the_failover_time_is_measured_without_a_limit():
    statistics = availability(*FAILOVER)
    assert (statistics["failover_seconds"], statistics["failover"]) == (4.06, "4.060 s after kill #1 of n1 (leader)")
    assert "failover" not in availability(steady(0, 2))
    assert availability(steady(0, 2), fault(1.95, 8), steady(2, 6, "fail"))["failover"].startswith("at least 3.960 s")
    assert availability(fault(1, 8), call(5, 5.01))["failover"].startswith("at most 4.010 s")


@pytest.mark.parametrize(
    "distraction",
    [
        pytest.param(call(1.94, 1.955), id="a write that was called while the kill was being injected"),
        pytest.param(steady(2.02, 6, f="read"), id="reads"),
        pytest.param(steady(2.02, 5, f="cas", result=False), id="a read-only replica that rejects a cas"),
    ],
)
def test_only_an_effective_write_after_the_fault_ends_a_failover(distraction):
    parts = steady(0, 1.9), fault(1.95, 8, begun=1.9), steady(2, 6, "fail"), steady(6, 10), distraction
    result = check({"failover_seconds": 3}, *parts)
    assert (result.verdict, measured(result), availability(*parts)["failover_seconds"]) == ("violation", 4.06, 4.06)


def test_overlapping_faults_are_measured_separately_and_named():
    parts = *FAILOVER, fault(4, 7, "pause", number=2)
    assert [failover["seconds"] for failover in availability(*parts)["failovers"]] == [4.06, 2.01]
    assert "Other faults in that time: pause #2" in check({"failover_seconds": 3}, *parts).findings[0].sentence


@pytest.mark.parametrize("key", ["failover_seconds", "outage_seconds"])
def test_a_wait_that_lasts_to_the_end_breaks_a_limit_or_cannot_pass(key):
    parts = steady(0, 2), fault(1.95, 3), steady(2, 6, "fail")
    assert "at least" in check({key: 3}, *parts).findings[0].sentence
    result = check({key: 5}, *parts)
    assert result.verdict == "unknown"
    assert "until the clients stopped" in result.sentence


def test_a_request_that_hangs_to_the_end_is_an_outage():
    work_over = [{"process": "harness", "type": "info", "f": "note", "value": WORK_OVER, "time": ns(9)}]
    parts = (
        steady(0, 2),
        fault(1.95, 8, "pause"),
        call(2, 8.9, "info", error=TIMEOUT),
        work_over,
        call(9.1, 9.2, f="read"),
    )
    assert check({"outage_seconds": 5}, *parts).verdict == "violation"


def test_failures_while_the_clients_stop_are_not_an_outage():
    assert check({"outage_seconds": 1}, steady(0, 2), call(1.95, 3.95, "info", error=TIMEOUT)).verdict == "valid"


def test_an_outage_counts_only_until_the_simulators_liveness_test():
    limit, options = {"outage_seconds": 0.5}, {"liveness_test_at_seconds": 6}
    result = check(limit, steady(0, 5.9), call(5.95, 8), **options)
    assert (result.verdict, measured(result)) == ("valid", 0.05)
    assert check(limit, steady(0, 5), call(5.2, 8), **options).verdict == "violation"


@pytest.mark.parametrize("every", [0.5, 4])
def test_time_without_requests_is_not_an_outage(every):
    result = check({"outage_seconds": 0.1}, steady(0, 20, every=every))
    assert (result.verdict, measured(result)) == ("valid", 0.01)


@pytest.mark.parametrize(
    ("parts", "options", "reason"),
    [
        ((steady(0, 9),), {}, "the case has no fault"),
        ((steady(0, 9),), {"faults_expected": True}, "no fault was injected"),
        ((steady(0, 9), fault(2, 5, effective=False)), {}, "no fault had a measurable effect"),
        ((steady(0, 9), fault(2, 5, role="follower")), {}, "no fault stopped or cut off the leader"),
        ((steady(0, 9), fault(2, 5, "partition", "follower", links=["n1->n2"])), {}, "no fault stopped or cut off"),
        ((*RESTART, steady(4, 9, replica="n1")), {}, "was healed before another replica took over"),
        ((steady(0, 9), fault(2, 5, "latency")), {}, "no fault stopped or cut off the leader"),
        ((steady(0, 9, f="read"), fault(2, 5)), {}, "no write was sent"),
        ((fault(1, 8), call(5, 5.01)), {}, "clients were waiting for only 0.010 s"),
        ((fault(1, 8), call(1.1, 1.2, "fail"), call(5, 5.01)), {}, "clients were waiting for only 0.110 s"),
        ((fault(1, 8), call(1.1, 6, "info", replica="n1"), call(5, 5.01)), {"clients_are_pinned": True}, "for only"),
        ((fault(1, 8), steady(1.1, 6, "fail", replica="n1")), {"clients_reach_all_replicas": False}, "clients.mode"),
        ((fault(1, 8), steady(1.1, 6, "info", error=CLIENT_BUG), steady(6, 7)), {}, "the client's own code"),
        ((steady(0, 1), fault(5, 8, begun=1), steady(1, 5.5, "fail"), steady(5.5, 9)), {}, "injecting kill #1"),
        ((*FAILOVER, delays((2.5, 3.2))), {}, "this machine was too slow"),
        ((*FAILOVER, delays(*[(2 + step / 2, 2.3 + step / 2) for step in range(8)])), {}, "this machine was too slow"),
    ],
)
def test_a_failover_limit_that_was_not_really_tested_is_unknown(parts, options, reason):
    result = check({"failover_seconds": 3}, *parts, **options)
    assert (result.verdict, result.findings) == ("unknown", [])
    assert reason in result.sentence


def test_any_replica_can_test_a_system_without_a_leader():
    assert (
        check({"failover_seconds": 3}, steady(0, 9), fault(2, 5, role="replica"), leader_role=None).verdict == "valid"
    )


def test_an_isolated_leader_tests_the_failover_limit():
    partition = fault(2, 5, "partition", links=["n1->n2"])
    assert check({"failover_seconds": 3}, steady(0, 9), partition).sentence.endswith("took 0.110 s")


@pytest.mark.parametrize(
    ("parts", "leader_role"),
    [
        pytest.param((*RESTART, steady(4, 9)), "leader", id="another replica took over"),
        pytest.param((*RESTART, steady(4, 9, replica="n1")), None, id="the leader is not known"),
        pytest.param(
            (RESTART[0], steady(2, 4, "fail", replica="n1"), steady(4, 9, replica="n1")),
            "leader",
            id="a single replica",
        ),
    ],
)
def test_a_failover_that_outlasts_its_fault_passes_and_says_so(parts, leader_role):
    result = check({"failover_seconds": 3}, *parts, leader_role=leader_role)
    assert result.verdict == "valid"
    assert result.sentence.endswith("took 2.060 s and ended only after the fault was healed")


@pytest.mark.slow
def test_delays_that_cannot_explain_the_result_change_nothing():
    assert check({"failover_seconds": 3}, *FAILOVER, delays((2.5, 2.6), (8, 9))).verdict == "violation"
    assert check({"failover_seconds": 5}, *FAILOVER, delays((2.5, 3.2))).verdict == "valid"


@pytest.mark.slow
def test_limits_apply_to_reads_or_writes_alone():
    parts = *FAILOVER, steady(0.02, 10, f="read")
    limits = {"outage_seconds": 1, "success_rate": 0.75}
    assert check({**limits, "reads": {**limits, "failover_seconds": 1}}, *parts).verdict == "valid"
    findings = check({"writes": limits}, *parts).findings
    assert [finding.sentence.splitlines()[0] for finding in findings] == snapshot(
        [
            "No write succeeded for 4.01 s, but the limit is 1 s.",
            "Only 60.0% of writes succeeded, but the limit is 75%.",
        ]
    )


def slow_calls(count, outcome="ok", **details):
    return [event for number in range(count) for event in call(20 + number, 20.3 + number, outcome, **details)]


def test_the_95th_percentile_includes_timeouts_but_not_rejections():
    assert check({"p95_ms": 200}, steady(0, 9.5), slow_calls(5)).verdict == "valid"
    assert check({"p95_ms": 200}, steady(0, 9.4), slow_calls(6, "fail")).verdict == "valid"
    for slow in (slow_calls(6), slow_calls(6, "info", error=TIMEOUT)):
        result = check({"p95_ms": 200}, steady(0, 9.4), slow)
        assert (result.findings[0].anomaly, measured(result)) == ("high latency", 300)
        assert result.findings[0].prefix_end is None  # only the whole run proves a statistic


def test_a_cas_that_does_not_match_is_a_success():
    assert check({"success_rate": 1}, steady(0, 3, f="cas", result=False)).verdict == "valid"


@pytest.mark.parametrize(
    ("require", "parts", "reason"),
    [
        ({"p95_ms": 1}, [steady(0, 1.9)], "needs at least 20"),
        ({"success_rate": 0.9}, [steady(0, 1.9, "fail")], "needs at least 20"),
        ({"success_rate": 0.999}, [steady(0, 9)], "needs at least 1,000"),
        ({"reads": {"outage_seconds": 1}}, [steady(0, 9)], "no read was sent"),
        ({"success_rate": 0.9}, [steady(0, 3), steady(3, 6, "info", error=CLIENT_BUG)], "the client's own code"),
        ({"success_rate": 0.9}, [steady(0, 3), steady(3, 4, "fail"), delays((2.4, 3))], "too slow"),
        ({"p95_ms": 200}, [steady(0, 2), slow_calls(2), delays((20, 20.2), (21, 21.2))], "too slow"),
        ({"all_replicas_recover": True}, FAILOVER, "no final reads"),
        ({"all_replicas_recover": True}, [steady(0, 9)], "the case has no fault"),
    ],
)
def test_other_limits_that_cannot_be_decided_are_unknown(require, parts, reason):
    result = check(require, *parts)
    assert result.verdict == "unknown"
    assert reason in result.sentence


@pytest.mark.parametrize(
    ("served_from", "disk_errors", "verdict", "sentence"),
    [
        (5, [], "valid", snapshot("all limits are met: all replicas recovered")),
        (5, ["n1"], "valid", snapshot("all limits are met: all replicas recovered")),
        (1, [], "valid", snapshot("all limits are met: n1 responds, but served no operation after the faults")),
        (1, ["n1"], "unknown", snapshot("after the disk fault, kill the leader")),
    ],
)
def test_a_standby_that_only_responds_is_not_called_recovered(served_from, disk_errors, verdict, sentence):
    awaited = {"type": "info", "process": "harness", "f": "replicas awaited", "replicas": [], "since": ns(9)}
    awaited |= {"time": ns(9), "awaited": ["n1", "n2"], "disk_errors": disk_errors}
    standby = steady(served_from, served_from + 0.5, f="read", replica="n1", result=1)
    result = check({"all_replicas_recover": True}, steady(0, 8), standby, fault(2, 3, "disk-full"), [awaited])
    assert result.verdict == verdict
    assert sentence in wording(result.sentence)
