"""Long faults, kinds of value and the load of a search on real replicas. No replicas are started."""

from __future__ import annotations

from dataclasses import replace

import pytest
from inline_snapshot import snapshot
from pydantic import TypeAdapter

from rashomon.checking.history.operations import HistoryOperation
from rashomon.harness.workloads.value_kinds import value_of_kind
from rashomon.search.analysis.coverage import describe_changed_values, describe_left_out
from rashomon.search.real.candidates import smaller_versions
from rashomon.search.real.outcomes import is_overwhelmed
from rashomon.search.real.resume import fit_choice
from rashomon.search.real.values import SHARES_FOR_LEARNING, Acceptance, learn_acceptance
from tests.search.test_real_search import (  # noqa: F401
    LOST,
    VALID,
    after_first_pass,
    can_lose_power,
    describe,
    faults_of,
    play,
    search_of,
    single_episodes,
)

pytestmark = pytest.mark.slow

SECOND = 1_000_000_000
ACCEPTANCE = {"unicode": "accepted", "large-integers": "changed", "1-kib": "accepted", "64-kib": "accepted"}


def operation(f="write", value=None, result=None, type="ok", call=0.0, seconds=0.01, replica="n1", error=None):
    end = None if type == "info" else round((call + seconds) * SECOND)
    return HistoryOperation(0, f, "k", value, result, type, round(call * SECOND), end, replica, 0, 0, None, error)


def first_pass(search, outcome=VALID):
    cases = []
    while search.patterns.first_pass():
        cases += [case for trial, case in play(search, lambda case: outcome, 1, ACCEPTANCE) if trial.is_first_pass]
    return cases


def named(cases, name):
    return [case for case in cases if case.nemesis.name == name]


@pytest.mark.long
def test_the_first_pass_has_a_long_outage_under_load(tmp_path):
    search = search_of(describe(tmp_path, "read write add remove role"))
    (case,) = named(first_pass(search), "the leader is isolated for long, then a restart")
    (_, outage), (_, restart) = faults_of(case)
    assert outage.for_seconds >= 20 and case.clients.concurrency == 100 and not case.skip_idle_time
    assert (restart.fault, restart.options["target"]) == ("kill", "all")


@pytest.mark.long
@pytest.mark.parametrize(("methods", "workload"), [("read write add remove", "set"), ("read write", "register")])
def test_a_damaged_file_is_tried_with_a_set_if_there_is_one(tmp_path, methods, workload):
    search = search_of(describe(tmp_path, methods, "survives: [corrupt]\n"))
    assert named(first_pass(search), "a file has flipped bits")[-1].workload.name == workload


@pytest.mark.long
def test_the_first_pass_uses_every_ordinary_fault_between_replicas_and_on_followers(tmp_path):
    choices = [choice for case in first_pass(search_of(describe(tmp_path))) for _, choice in faults_of(case)]
    between = {choice.fault for choice in choices if choice.options.get("links") == "replicas"}
    assert between >= {"latency", "lose-response", "reset"}
    assert {choice.fault for choice in choices if choice.options.get("target") == "follower"} == {
        "partition",
        "pause",
        "kill",
    }


@pytest.mark.long
@pytest.mark.parametrize(("failover_seconds", "longest_ms"), [(0.01, 400), (3, 2400), (60, 3200)])
def test_latency_follows_the_failover_time(tmp_path, failover_seconds, longest_ms):
    search = search_of(describe(tmp_path))
    search.plans[0].learned.failover_seconds = failover_seconds
    cases = first_pass(search)
    (case,) = named(cases, "rising latency between replicas")
    assert max(choice.options["latency_ms"] for _, choice in faults_of(case)) == longest_ms


@pytest.mark.long
def test_only_accepted_values_are_written_and_they_come_last(tmp_path):
    search = search_of(describe(tmp_path, "read write add remove role"), workloads=["register", "set"])
    cases = first_pass(search)
    assert cases[-2].nemesis.name == "several restarts"
    assert {*cases[-2].workload.options["value_kinds"]} == {"unicode", "1-kib", "64-kib"}
    assert cases[-1].nemesis.name == "a follower is down for long, then a restart"
    assert {*cases[-1].workload.options["value_kinds"]} == {"unicode", "1-kib"}


@pytest.mark.long
@pytest.mark.parametrize("acceptance", [{}, {"unicode": "undecided"}])
def test_a_test_of_values_that_decides_nothing_is_repeated_once_for_longer(tmp_path, acceptance):
    search, seconds = search_of(describe(tmp_path)), []
    while trial := next(search.patterns.value_tests(), None):
        seconds.append(trial.choice.seconds)
        search.record(trial, replace(VALID, acceptance=acceptance))
    assert seconds == [3, 12]


@pytest.mark.long
def test_a_value_that_crashes_a_healthy_replica_becomes_a_finding(tmp_path):
    search, crash = after_first_pass(describe(tmp_path), untried=""), replace(LOST, anomalies=["replica crashed"])
    search.plans[0].learned.values.clear()
    acceptance = learn_acceptance([], has_failed=True)
    play(search, lambda case: crash if "value_kinds" in case.workload.options else VALID, 1, acceptance)
    assert [finding.anomalies for finding in search.state.findings] == [["replica crashed"]]


@pytest.mark.long
def test_a_stated_fault_keeps_its_own_options(tmp_path):
    search = search_of(describe(tmp_path), faults=["partition", {"latency": {"latency_ms": 200}}])
    assert "rising latency between replicas" not in search.plans[0].pattern_names
    search = search_of(describe(tmp_path, leader="survives: [lose-response]"))
    assert "lose-response" in search.plans[0].pattern_names


@pytest.mark.long
def test_a_pattern_without_a_verdict_is_tried_once_more_with_the_first_workload(tmp_path):
    search = search_of(describe(tmp_path, "read write add remove role"), workloads=["register", "set"])
    planned = search.patterns.first_pass()
    patterns = [trial.words for trial in planned]
    pattern = next(
        trial.words for trial in planned if trial.choice.workload == "set" and patterns.count(trial.words) == 1
    )
    unknown = replace(VALID, verdict="unknown")
    done = play(search, lambda case: unknown if case.nemesis.name.startswith(pattern) else VALID, 2 * len(planned))
    (_, first), (trial, second) = [
        (trial, case) for trial, case in done if trial.words == pattern and trial.is_first_pass
    ]
    assert (first.workload.name, second.workload.name, second.workload.options["cas"]) == ("set", "register", 0)
    assert fit_choice(trial.choice, search.plans[0].subject) == trial.choice


@pytest.mark.long
def test_a_campaign_that_chooses_its_values_keeps_them(tmp_path):
    search = search_of(describe(tmp_path), workloads={"register": {"odd_values": 0}})
    assert not list(search.patterns.value_tests())
    assert not any("value_kinds" in case.workload.options for case in first_pass(search))


@pytest.mark.long
def test_a_run_with_stages_and_values_is_resumed_and_reduced(tmp_path):
    search = search_of(describe(tmp_path), faults="kill")
    search.plans[0].learned.values["register"] = ACCEPTANCE
    (choice,) = [trial.choice for trial in search.patterns.first_pass() if trial.words == "several restarts"]
    assert fit_choice(choice, search.plans[0].subject, has_campaign_changed=True) == choice
    versions = dict(smaller_versions(choice))
    assert [*versions][:4] == snapshot(
        ["without kill at 4 s", "without kill at 14 s", "without kill at 22 s", "only small integers"]
    )
    assert "value_kinds" not in search.subjects[0].case(versions["only small integers"]).workload.options


@pytest.mark.parametrize(("length", "expected"), [(None, "harmful"), (255, "accepted")], ids=["unchanged", "truncated"])
def test_a_violation_in_a_test_of_values_is_repeated_unless_a_value_was_changed(length, expected):
    values = [value_of_kind(kind, 1000001) for kind in SHARES_FOR_LEARNING]
    reads = [operation("read", result=value[:length] if isinstance(value, str) else value) for value in values]
    operations = [*(operation(value=value) for value in values * 8), *reads]
    assert learn_acceptance(operations, has_violation=True)["unicode"] == expected


def test_a_kind_is_accepted_if_any_replica_returns_it_unchanged():
    large, text, short, long = (
        value_of_kind(kind, 1000001) for kind in ("large-integers", "unicode", "1-kib", "64-kib")
    )
    acceptance = learn_acceptance(
        [
            *(operation(value=value) for value in (*[large] * 8, text, short, value_of_kind("8-kib", 1000001))),
            *[operation(value=long, type="info")] * 8,
            *(operation("read", result=result) for result in (float(large), int(float(large)), [5, text], short)),
            operation("read", result=short[:255], replica="n2"),
        ]
    )
    assert [kind for kind in acceptance if acceptance[kind] == "accepted"] == ["unicode", "1-kib"]
    assert describe_left_out(acceptance) == snapshot(
        [
            "strings of 64 KiB (no such write succeeded)",
            "large integers (no replica returned them unchanged)",
            "strings of 8 KiB (too few were written and read)",
        ]
    )


@pytest.mark.parametrize(
    ("failing", "error", "reason"),
    [
        ("read", "ValueError (mistake in db.py:7): bad literal", snapshot("the client raised ValueError in db.py:7")),
        (
            "read",
            "UnusableResponse (mistake in the description): no JSON",
            snapshot(
                "the responses did not fit the description: see the history in the search's directory `values`. "
                "If they are plain text, add `result_text: '{value}'` to `read`"
            ),
        ),
        ("write", "TypeError (mistake in db.py:9): no int", snapshot("the client raised TypeError in db.py:9")),
        ("read", "RuntimeError: status 500: oops", snapshot("reading them ended with status 500")),
    ],
)
def test_a_kind_of_value_that_causes_errors_is_not_said_to_be_changed(failing, error, reason):
    write = {"f": "write", "value": value_of_kind("unicode", 1000001)}
    failure = {"type": "info", "error": error}
    pair = [operation(**keys, **(failure if keys["f"] == failing else {})) for keys in (write, {"f": "read"})]
    acceptance = learn_acceptance(pair * 8)
    assert f"Unicode ({reason})" in describe_left_out(acceptance)
    stored = TypeAdapter(dict[str, Acceptance])
    assert stored.validate_json(stored.dump_json(acceptance)) == acceptance


TIMED_OUT = operation(type="info", error="TimeoutError: timed out")


@pytest.mark.parametrize(
    ("writes", "expected"),
    [
        ([operation()] * 9 + [TIMED_OUT], False),
        ([operation(), operation(seconds=1.5), TIMED_OUT], True),
        ([TIMED_OUT, *[operation(type="fail", replica="n2")] * 9], True),
        ([TIMED_OUT, operation(replica="n2")], False),
        ([operation(), *[operation(call=1.5, seconds=2)] * 9], False),
        ([operation(type="info", error="HTTP 500")], False),
        ([], False),
    ],
)
def test_a_cluster_is_overwhelmed_only_if_writes_are_slow_everywhere_before_any_fault(writes, expected):
    assert is_overwhelmed(writes, 2 * SECOND, timeout_seconds=2) == expected


@pytest.mark.long
def test_later_runs_have_fewer_clients_once_the_cluster_was_overwhelmed(tmp_path):
    search = search_of(describe(tmp_path))
    search.record(search.next_trial(), replace(VALID, is_overloaded=True))
    assert {case.clients.concurrency for case in first_pass(search)} == {10}


@pytest.mark.long
def test_the_summary_names_only_the_values_that_were_acknowledged_and_changed(tmp_path):
    plan = search_of(describe(tmp_path)).plans[0]
    plan.learned.values["register"] = {"unicode": "accepted", "64-kib": "refused"}
    assert not list(describe_changed_values(plan))
    plan.learned.values["register"]["large-integers"] = "changed"
    (sentence,) = describe_changed_values(plan)
    assert sentence.startswith("mine acknowledged large integers, but never returned them unchanged")


@pytest.mark.long
def test_a_resumed_test_of_values_still_checks_no_model(tmp_path):
    (plan,) = search_of(describe(tmp_path, "read write role")).plans
    choice = plan.with_all_values("register")
    assert fit_choice(choice, plan.subject) == choice
