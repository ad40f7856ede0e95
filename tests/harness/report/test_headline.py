"""The headline of a report says what happened, and also why if the run shows the cause."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.operation_errors import connect_failure
from rashomon.faults.processes import STILL_STARTING
from rashomon.harness.diagnosis.explanation.failed_starts import explain_failed_starts
from rashomon.harness.diagnosis.facts import with_facts
from rashomon.harness.diagnosis.fault_timeline import RoleInterval, has_no_majority
from rashomon.harness.diagnosis.record import RunEvidence, diagnose
from rashomon.harness.diagnosis.timeline import Timeline
from rashomon.harness.report.headline import ShownFindings, headline, read_shown_findings
from rashomon.harness.report.page import report_page
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.report.pictures.finding import read_findings
from rashomon.harness.report.run_directory import RunDirectory


def finding(anomaly="lost write", key="x", reader="n2"):
    ok = {"f": "read", "key": key, "value": None, "type": "ok"}
    write = {**ok, "index": 0, "process": 0, "f": "write", "value": 1, "replica": "n1", "call": 1, "return": 2}
    read = {**ok, "index": 2, "process": 1, "result": None, "replica": reader, "call": 8, "return": 9}
    return {"anomaly": anomaly, "key": key, "sentence": "...", "operations": [write, read], "prefix_end": 9}


def read(*findings, checker="linearizable"):
    return parse_results(Path(), {"checks": [{"checker": checker, "findings": list(findings)}]}).checks


def show(checks, roles=(), faults=()):
    timeline = Timeline(roles, faults)
    checks = diagnose(checks, RunEvidence((), faults, timeline, ("n1", "n2", "n3"), has_transactions=True))
    return ShownFindings(read_findings(checks, (), (), 10), timeline, faults)


def title(verdict, checks, lost_summary="", kept=None, roles=(), faults=()):
    results = {"verdict": verdict, "gone": lost_summary, "kept": kept}
    return headline(parse_results(Path("run"), results), show(checks, roles, faults)).text


def leads(replica, began, ended, term=""):
    return RoleInterval(replica, began, ended, "up", "leader", True, replica, term, None)


def follows(replica, began, ended):
    return RoleInterval(replica, began, ended, "up", "follower", False, "", "", None)


def cut_off(replica, began, healed):
    links = [f"{replica}->{peer}" for peer in ("n1", "n2", "n3") if peer != replica]
    return RecordedInjection(1, "partition", began, began, healed_at=healed, targets=[replica], links=links)


@pytest.mark.parametrize(
    ("lost_file", "error", "others", "cause"),
    [
        (
            "data/id",
            "n1 crashed: exit code 1; last output: cannot parse data/id",
            [RecordedInjection(0, "kill", 0, targets=["n1"], healing="verified")],
            snapshot("n1 could not start after a power loss had discarded its unsynced writes"),
        ),
        pytest.param(
            "data/id",
            "n1 crashed: exit code 1; last output: data/id is too large",
            [
                RecordedInjection(
                    0,
                    "kill",
                    0,
                    targets=["n1"],
                    healing="verified",
                    measurements=[{"replica": "n1", "file": "data/id", "lost_bytes": 5}],
                )
            ],
            "n1 could not start again after kill #1",
            id="it has survived such a loss",
        ),
        (
            "id.lock",
            "n1 crashed: exit code 1; last output: id.lock exists",
            [],
            "n1 could not start again after kill #1",
        ),
        ("data/id", "n1 crashed: exit code 1; last output: invalid id", [], "n1 could not start again after kill #1"),
        ("out.txt", "n1 crashed: exit code 1; last output: bad data/db", [], "n1 could not start again after kill #1"),
        ("", "n1 crashed: ended by SIGSEGV", [], None),
        ("", "n1 crashed: exit code 1", [RecordedInjection(2, "disk-full", 1)], None),
    ],
)
def test_a_crash_during_a_restart_names_the_fault(lost_file, error, others, cause):
    crash = Finding(
        "liveness", "replica crashed", f"n1 crashed.\nAt 3 s, {error.replace('ended by SIGSEGV', 'exit code 1')}."
    )
    kill = RecordedInjection(1, "kill", 1, targets=["n1", "n2"], healing="failed", healing_detail=error)
    kill.measurements = [{"replica": "n1", "file": lost_file, "lost_bytes": 9}] if lost_file else []
    (check,) = explain_failed_starts(with_facts([CheckResult("liveness", "violation", "", [crash])]), [*others, kill])
    explanation = check.findings[0].explanation
    assert (explanation and explanation.cause) == cause


@pytest.mark.parametrize(("error", "is_failed_start"), [(connect_failure("refused"), True), ("not primary", False)])
def test_a_crash_is_a_failed_start_if_the_restarted_replica_has_never_listened(error, is_failed_start):
    crash = Finding("liveness", "replica crashed", "n1 crashed.\nAt 3 s, n1 crashed: exit code 1.", prefix_end=30)
    kill = RecordedInjection(1, "kill", 1, healed_at=10, targets=["n1"], healing_detail=STILL_STARTING)
    history = [{"type": "fail", "process": 0, "replica": "n1", "time": 20, "error": error}]
    (check,) = explain_failed_starts(with_facts([CheckResult("liveness", "violation", "", [crash])]), [kill], history)
    assert (check.findings[0].explanation is not None) == is_failed_start


@pytest.mark.parametrize(
    ("state", "has_served", "cause"),
    [("down", False, "n1 could not start again after kill #1"), ("down", True, None), ("up", False, None)],
)
def test_a_crash_is_a_failed_start_if_the_replica_was_down_after_its_restart(state, has_served, cause):
    crash = Finding("liveness", "replica crashed", "n1 crashed.\nAt 3 s, n1 crashed: exit code 1.", prefix_end=30)
    kill = RecordedInjection(1, "kill", 1, healed_at=10, targets=["n1"], healing="ineffective")
    kill.healing_measurements = [{"replica": "n1", "state": state, "answers": False}]
    history = [{"type": "ok", "process": 0, "replica": "n1", "time": 20}] * has_served
    (check,) = explain_failed_starts(with_facts([CheckResult("liveness", "violation", "", [crash])]), [kill], history)
    explanation = check.findings[0].explanation
    assert (explanation and explanation.cause) == cause


def test_who_took_over_without_the_write_is_named():
    roles = [leads("n1", 0, 4), leads("n2", 5, 10)]
    assert title("violation", read(finding()), roles=roles) == snapshot("A write was lost: n2 took over without it")


def test_of_several_leaders_only_terms_say_who_took_over():
    """Without terms, each leader may lead only some keys, so the replica that took over may not be this key's leader."""
    for others in ([leads("n3", 0, 4)], [leads("n3", 0, 10)], [leads("n1", 4, 10)]):
        roles = [leads("n1", 0, 4), leads("n2", 5, 10), *others]
        assert title("violation", read(finding()), roles=roles) == snapshot("A write was lost")
    roles = [leads("n3", 0, 4, "1"), leads("n1", 0, 4, "2"), leads("n2", 5, 10, "3")]
    assert title("violation", read(finding()), roles=roles) == snapshot("A write was lost: n2 took over without it")


@pytest.mark.parametrize(
    "roles",
    [[], [leads("n2", 0, 10)], [leads("n1", 0, 10)], [leads("n2", 0, 3), leads("n2", 5, 10)], [leads("n2", 5, 10)]],
)
def test_without_a_takeover_after_the_write_the_headline_says_only_what_was_seen(roles):
    lost_summary = "at least 13 acknowledged writes are gone (keys x; acknowledged at 2.0 s)"
    assert title("violation", read(finding()), lost_summary, roles=roles) == snapshot("A write was lost")
    assert title("violation", read(finding()), roles=roles) == snapshot("A write was lost")


def test_a_stale_read_of_a_replica_that_was_cut_off():
    cut = cut_off("n2", 1, 9)
    stale = read(finding("stale read"))
    assert title("violation", stale, faults=[cut]) == snapshot("Stale read: n2 was cut off")
    assert title("violation", stale) == "Stale read"
    slow = RecordedInjection(2, "clock", begun_at=2, applied_at=2, healed_at=9, targets=["n2"])
    assert title("violation", stale, faults=[slow]) == "Stale read"
    assert title("violation", stale, faults=[slow, cut]) == "Stale read: n2 was cut off", "the clock was merely active"
    assert title("violation", stale, faults=[cut_off("n2", 3, 9)]) == "Stale read", "n2 may have had the write"
    assert title("violation", read(finding()), faults=[cut]) == snapshot("A write was lost"), "by everybody"


def test_a_partition_that_began_long_after_the_write_is_not_blamed():
    stale = finding("stale read")
    stale["operations"][1].update({"call": 3 * 10**9, "return": 4 * 10**9})
    assert title("violation", read(stale), faults=[cut_off("n2", 2 * 10**9, 5 * 10**9)]) == "Stale read"


def test_a_partition_that_began_after_the_proof_is_not_blamed():
    """Two reads contradict each other while the write is in progress. Its replica is cut off before it responds."""
    stale = finding("stale read")
    write, old = stale["operations"]
    write["return"] = 20
    stale["operations"].insert(1, {**old, "index": 1, "process": 2, "result": 1, "call": 3, "return": 4})
    assert title("violation", read(stale), faults=[cut_off("n1", 15, 30)]) == "Stale read"


def test_a_write_that_began_before_the_partition_may_have_been_replicated():
    stale = read(finding("stale read"))
    cut = [cut_off("n1", 2, 9)]
    assert title("violation", stale, faults=cut) == "Stale read"
    assert title("violation", stale, faults=cut, roles=[leads("n1", 0, 4), leads("n2", 5, 10)]) == snapshot(
        "Stale read: the new leader n2 answered without the write"
    )


def test_an_eventually_consistent_store_may_acknowledge_a_write_while_it_is_cut_off():
    lost = read(finding(), checker="staleness")
    assert title("violation", lost, faults=[cut_off("n1", 1, 9)]) == "A write was lost"


def test_a_read_only_transaction_is_not_called_a_write():
    stale = finding("stale read")
    for operation, step in zip(stale["operations"], (["append", "x", 1], ["r", "x", None]), strict=True):
        operation.update(f="transaction", key="", value=[step])
    assert title("violation", read(stale), faults=[cut_off("n2", 1, 10)]) == snapshot("Stale read: n2 was cut off")
    assert title("violation", read(stale), faults=[cut_off("n1", 1, 10)]).startswith("Stale read: n1 acknowledged")


def test_a_write_that_a_primary_acknowledged_while_it_was_cut_off():
    cut = cut_off("n1", 1, 9)
    for anomaly, symptom in ("stale read", "Stale read"), ("lost write", "A write was lost"):
        text = title("violation", read(finding(anomaly)), roles=[leads("n2", 1, 10)], faults=[cut])
        assert text == f"{symptom}: n1 acknowledged the write while it was cut off"

    own = read(finding("stale read", reader="n1"))
    assert title("violation", own, faults=[cut]) == "Stale read", "n1 had the write, so the partition explains nothing"


def test_of_two_primaries_the_one_that_was_cut_off_may_stay():
    lost, cut = read(finding()), [cut_off("n2", 1, 5)]
    roles = [leads("n2", 0, 3, "1"), leads("n2", 3, 10, "3"), leads("n1", 2, 6, "2")]
    assert title("violation", lost, roles=roles, faults=cut) == snapshot(
        "A write was lost: n1 and n2 were both leaders"
    )
    assert title("violation", lost, roles=roles) == snapshot("A write was lost"), "n2 wasn't cut off"
    still_cut = [cut_off("n2", 1, 10)]
    assert title("violation", lost, roles=roles, faults=still_cut) == "A write was lost: n1 and n2 were both leaders"
    assert title("violation", lost, roles=roles[:1], faults=cut) == snapshot("A write was lost")


@pytest.mark.parametrize(("old", "new"), [("n1", "n2"), ("n2", "n1")])
def test_two_primaries_remain_for_a_moment_after_the_partition_has_healed(old, new):
    def title_of(anomaly, roles, faults):
        late = finding(anomaly)
        late["operations"][0] |= {"call": 5, "return": 6}
        return title("violation", read(late), roles=roles, faults=faults)

    cut = [cut_off(old, 1, 3)]
    roles = [leads(old, 0, 4, "1"), leads(old, 4, 7, "3"), leads(new, 2, 7, "2"), leads("n2", 7, 10, "4")]
    assert title_of("lost write", roles, cut) == snapshot("A write was lost: n1 and n2 were both leaders")
    assert title_of("stale read", roles, cut) == snapshot("Stale read: n1 and n2 were both leaders")

    shards = [leads(old, 0, 10), leads(new, 0, 10)]
    stepped_down = [leads(old, 0, 4, "1"), leads(new, 2, 10, "2")]
    for unrelated in (shards, stepped_down):
        assert title_of("stale read", unrelated, cut) == "Stale read"
    leads_again = [*stepped_down, leads(old, 5, 10, "3")]
    assert title_of("stale read", leads_again, cut) == "Stale read: n1 and n2 were both leaders"
    assert title_of("stale read", roles, []) == "Stale read"


def test_sql_servers_that_commit_as_primaries_at_the_same_time_are_the_cause():
    append = {"f": "transaction", "value": [["append", "x", 1]], "type": "ok", "statements": ["COMMIT;"]}
    first = {**append, "process": 0, "replica": "n1", "call": 1, "return": 2}
    second = {**append, "process": 1, "replica": "n2", "call": 5, "return": 6}
    proof = read({"anomaly": "lists differ", "sentence": "...", "operations": [first, second]})
    split_brain = [leads("n1", 0, 10), leads("n2", 4, 10)]
    cut = [cut_off("n1", 1, 9)]
    assert title("violation", proof, roles=split_brain, faults=cut) == "Lists differ: n1 and n2 were both leaders"
    failover = [leads("n1", 0, 3), leads("n2", 4, 10)]
    all_take_writes = [leads("n1", 0, 10), leads("n2", 0, 10)]
    for roles in ([], failover, [*failover, follows("n1", 3, 5), leads("n1", 5, 10)], all_take_writes):
        assert title("violation", proof, roles=roles, faults=cut) == "Lists differ"


def test_a_replica_that_still_reaches_a_majority_was_not_cut_off():
    pair = RecordedInjection(1, "partition", 1, 1, healed_at=9, targets=["n1", "n2", "n3"], links=["n1->n2", "n2->n1"])
    roles = [leads("n3", 0, 10)]
    assert title("violation", read(finding("stale read")), roles=roles, faults=[pair]) == "Stale read"


@pytest.mark.parametrize(("size", "lost", "is_cut_off"), [(2, 1, True), (4, 1, False), (4, 2, True), (5, 2, False)])
def test_half_of_the_replicas_are_not_a_majority(size, lost, is_cut_off):
    replicas = [f"n{number + 1}" for number in range(size)]
    partition = RecordedInjection(1, "partition", 1, links=[f"n1->{peer}" for peer in replicas[-lost:]])
    assert has_no_majority("n1", partition, replicas) == is_cut_off


def test_followers_that_acknowledged_a_lost_write_may_have_rejected_it():
    def followers(*roles, findings=None):
        found = findings or [finding(), finding(key="y")]
        return show(read(*found), roles).followers_that_acknowledged()

    assert followers(leads("n3", 0, 10)) == ["n1"]
    assert followers(leads("n1", 0, 10)) == []
    assert followers(leads("n1", 0, 1), leads("n3", 1, 10)) == [], (
        "n1 may have been the leader when the request arrived"
    )
    assert followers() == [], "there is no leader"
    assert followers(leads("n3", 0, 10), findings=[finding("stale read")]) == [], "no write is lost"


def test_findings_with_one_cause_form_one_group_across_keys():
    roles = [leads("n1", 0, 4), leads("n2", 5, 10)]
    groups = show(read(finding(), finding("stale read"), finding(key="y")), roles).group_by_cause()
    assert [[member.key for member in group.findings] for group in groups] == [["x", "y"], ["x"]]


def test_an_older_runs_stale_read_on_a_lost_key_keeps_the_name_of_its_proof(tmp_path):
    """The second of two writes is lost. The read that missed the first write was only stale."""

    def event(time, kind, process, f, **more):
        return {"index": time, "time": time, "type": kind, "process": process, "f": f, "key": "x", **more}

    events, findings = [], []
    for time, value in (0, 1), (10, 2):
        events += [event(time, "invoke", 0, "write", value=value), event(time + 1, "ok", 0, "write", value=value)]
        events += [event(time + 2, "invoke", 1, "read"), event(time + 3, "ok", 1, "read", result=None)]
        write = {**events[-4], "type": "ok", "result": None, "call": time, "return": time + 1}
        missed = {**events[-2], "type": "ok", "value": None, "result": None, "call": time + 2, "return": time + 3}
        findings.append({"anomaly": "stale read", "key": "x", "sentence": "...", "operations": [write, missed]})
    check = {
        "checker": "linearizable",
        "findings": findings,
        "gone": "1 write",
        "statistics": {"gone": {"by_key": {"x": 1}}},
    }
    run = RunDirectory(tmp_path, events=events, results=parse_results(tmp_path, {"checks": [check]}))
    shown = [(view.anomaly, view.sentence) for view in read_shown_findings(run).findings]
    assert shown == 2 * [("stale read", "...")]
    assert {found.diagnosis.guarantee for found in run.results.findings} == {"writes are kept"}


def test_other_verdicts():
    assert title("valid", [], kept={"replicas": ["n2", "n3"]}) == snapshot("The write survived: n2 and n3 had it")
    assert title("valid", []) == snapshot("No violation found")
    assert title("unknown", []) == "No verdict"


def test_the_cause_is_kept_apart_from_the_symptom():
    result = parse_results(Path("run"), {"verdict": "violation"})
    roles = [leads("n1", 0, 3), leads("n2", 5, 10)]
    assert headline(result, show(read(finding()), roles)).detail == "n2 took over without it"
    assert headline(result, show(read(finding()))).detail == ""


@pytest.mark.slow
def test_the_worst_finding_comes_first_even_behind_many_milder_ones(tmp_path):
    stale_reads = {"checker": "linearizable", "findings": [finding("stale read", f"k{key}") for key in range(62)]}
    loss = {"checker": "convergence", "findings": [finding("lost write")]}
    result = parse_results(tmp_path, {"verdict": "violation", "checks": [stale_reads, loss]})
    run = RunDirectory(tmp_path, results=result)
    causes = read_shown_findings(run)
    assert [finding.number for finding in causes.findings[:3]] == [62, 0, 1]
    assert headline(result, causes).text == "A write was lost"
    assert 'id="proof-62"' in report_page(run)[0]


def test_a_failed_start_names_the_replicas_with_the_same_error_and_counts_files():
    error = "exit code 1; last output: the node ID is invalid"
    crash = Finding("liveness", "replica crashed", f"n1 crashed.\nAt 3 s, n1 crashed: {error}.")
    kill = RecordedInjection(1, "kill", 1, targets=["n1", "n2", "n3", "n4"], healing="failed", healing_detail=error)
    kill.measurements = [{"replica": "n1", "file": f"data/{number}.db", "lost_bytes": 9} for number in range(4)]
    errors = {"n1": error, "n2": error, "n3": error, "n4": "exit code 1; last output: the port is in use"}
    history = [
        {"f": "died", "time": 5, "value": f"{name} exited unexpectedly: {text}", "replicas": [name]}
        for name, text in errors.items()
    ]
    (check,) = explain_failed_starts(with_facts([CheckResult("liveness", "violation", "", [crash])]), [kill], history)
    explanation = check.findings[0].explanation
    assert explanation.cause == "n1 could not start again after kill #1, and n2 and n3 failed with the same error"
    assert explanation.facts[0].endswith("that were not synced, and unsynced bytes of 1 more file.")

    served = {"type": "ok", "process": 0, "replica": "n3", "time": 4}
    (check,) = explain_failed_starts(
        with_facts([CheckResult("liveness", "violation", "", [crash])]), [kill], [served, *history]
    )
    assert check.findings[0].explanation.cause.endswith("and n2 failed with the same error")
