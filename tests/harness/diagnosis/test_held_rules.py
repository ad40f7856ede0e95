"""Each rule for `held`, and each zero about the schedule of the faults, with a run that meets it and one that does not."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.client_observations import (
    POSSIBLE_LEADERS,
    contacted_replicas,
    found_apart,
    repeated_reads,
    requests_sent,
    shared_state,
)
from rashomon.checking.checkers.run.final_reads import STOPPED_WAITING
from rashomon.checking.checkers.run.liveness import SILENT, observation
from rashomon.checking.history.counts import (
    LASTING_OVERWRITES,
    LEADER_HITS,
    MISSED_WRITES,
    RESTARTS_FROM_DISK,
    TOTAL_OUTAGES,
    WRITES_DURING,
)
from rashomon.checking.history.faults import EXITED
from rashomon.harness.diagnosis import guarantees as guarantees_module
from rashomon.harness.diagnosis.held_rules import RULES, explain_shortfall
from tests.support.consistency_tables import cell_of, table_of
from tests.support.staged_runs import ALL, DELETES, READS, RECOVERY, WRITES, Run, with_data

FOLLOWER = {"targets": ["n2"], "roles": {"n2": "follower"}}
LEADER = {"targets": ["n1"], "roles": {"n1": "leader"}}


def outage(run, fault="kill", writes=True, steps=0, **injection):
    run.inject(fault, **injection)
    if writes:
        run.send("write", f"k{len(run.events)}", len(run.events))
    run.wait(steps)
    run.heal()
    return run


def finished(run, *events):
    """End a run in which nothing was lost."""
    changes = [event for event in run.events if event["type"] == "ok" and event["f"] in ("write", "delete")]
    values = {event["key"]: event["value"] for event in changes}
    run.read("a", values.get("a"))
    run.finish(values, *events)
    return run


def described(directory, **keys):
    operations = {
        "read": {"request": "GET /{key}", "result": ""},
        "write": {"request": "PUT /{key}", "body": "{value}"},
    }
    description = {"run": "exec ./store", "http": {"port": 80, "operations": operations}, **keys}
    (directory / "store.yaml").write_text(json.dumps({key: value for key, value in description.items() if value}))
    return {"system": {"name": str(directory / "store.yaml")}, "workload": {"name": "register", "options": {"cas": 0}}}


def test_the_rules_have_distinct_names():
    assert len({rule.name for rule in RULES}) == len(RULES)


# ---- who has to be hit


@pytest.mark.slow
@pytest.mark.parametrize(("power", "kind"), [(None, "crash"), ("reached", "power loss")])
def test_a_restart_of_all_tests_the_data_and_that_of_one_replica_tests_the_recovery(power, kind):
    everyone = with_data()
    everyone.send("write", "b", 2)
    everyone.send("delete", "b")
    finished(outage(everyone, writes=False, power=power))
    assert [everyone.lacks(name, kind, MISSED_WRITES) for name in (WRITES, DELETES, RECOVERY)] == [
        "",
        "",
        "missed writes",
    ]

    one = with_data()
    one.send("write", "b", 2)
    one.send("delete", "b")
    finished(outage(one, power=power, **FOLLOWER))
    assert [one.lacks(name, kind, TOTAL_OUTAGES) for name in (WRITES, DELETES)] == ["all replicas down"] * 2
    assert one.lacks(RECOVERY, kind, MISSED_WRITES) == ""


def cut_off(replica, role, leaders, peers=ALL, **spec):
    """Return a run of an external system in which a replica was cut off from its `peers`."""
    links = [f"{replica}->{peer}" for peer in peers if peer != replica]
    run = outage(with_data(**spec), "partition", targets=[replica], roles={replica: role} if role else {}, links=links)
    return finished(run, observation(POSSIBLE_LEADERS, "", leaders))


def may_have_spared_leader(*runs):
    return any(sentence.endswith("The leader may have been spared.") for sentence in table_of(*runs).advice)


@pytest.mark.slow
def test_the_report_says_so_until_a_conclusive_run_has_cut_off_the_leader():
    follower = cut_off("n2", "follower", ["n1"]).guarantees()
    leader = cut_off("n1", "leader", ["n1"])
    partly = cut_off("n1", "leader", ["n1"], peers=["n2"]).guarantees()
    assert may_have_spared_leader(follower, partly, leader.guarantees(is_sound=False))
    assert not may_have_spared_leader(follower, leader.guarantees())


@pytest.mark.slow
def test_an_unknown_leader_takes_a_fault_of_each_replica_that_takes_writes(tmp_path):
    first, second = (
        cut_off(replica, None, ["n1", "n3"], **described(tmp_path)).guarantees() for replica in ("n1", "n3")
    )
    assert cell_of(table_of(first, second), "network").met.is_zero(LEADER_HITS)  # two elections
    assert not may_have_spared_leader(first, second)  # the store may have no leader at all
    run = outage(outage(with_data(**described(tmp_path)), "pause", targets=["n1"]), "pause", targets=["n3"])
    assert finished(run, observation(POSSIBLE_LEADERS, "", ["n1", "n3"])).lacks(WRITES, "pause", LEADER_HITS) == ""


def test_overlapping_kills_can_stop_all_replicas():
    run = with_data()
    run.inject("kill", ["n1"])
    run.inject("kill", ["n2", "n3"], power="reached")
    run.heal()
    run.heal()
    finished(run)
    assert run.unmet(WRITES, "crash") == ""
    assert run.unmet(WRITES, "power loss") == "all replicas down"  # n1 has kept its unsynced data


@pytest.mark.parametrize("second", [{"fault": "pause"}, {"fault": "kill", "effective": False}])
def test_only_verified_kills_count_as_down(second):
    run = with_data()
    run.inject("kill", ["n1", "n2"])
    run.inject(targets=["n3"], **second)
    run.heal()
    run.heal()
    assert finished(run).lacks(WRITES, "crash", TOTAL_OUTAGES) == "all replicas down"


def test_writes_after_the_total_outage_are_not_tested_by_it():
    run = Run()
    run.inject("kill", ["n1", "n2"])
    run.inject("kill", ["n3"])
    run.heal()
    run.send("write", "a", 1)
    run.heal()
    assert finished(run).unmet(WRITES, "crash") == "lasting write"


def test_replicas_that_were_down_one_after_the_other_could_restore_each_other():
    run = with_data()
    run.inject("kill", ["n1"])
    run.inject("kill", ["n2"])
    run.heal()
    run.inject("kill", ["n3"])
    run.heal()
    run.heal()
    assert finished(run).lacks(WRITES, "crash", TOTAL_OUTAGES) == "all replicas down"


@pytest.mark.slow
@pytest.mark.parametrize(("fault", "kind"), [("partition", "network"), ("pause", "pause"), ("kill", "crash")])
@pytest.mark.parametrize(
    ("injection", "steps"),
    [
        (FOLLOWER, 2),
        (FOLLOWER, 1),
        (LEADER, 2),
        ({"targets": ["n2"]}, 2),
        ({"targets": ["n2", "n3"], "roles": {"n2": "follower", "n3": "follower"}}, 2),
    ],
)
def test_without_writes_during_an_outage_the_recovery_and_the_reads_are_thin(fault, kind, injection, steps):
    run = finished(outage(with_data(), fault, writes=False, steps=steps, **injection))
    assert run.lacks(RECOVERY, kind, MISSED_WRITES) == "missed writes"
    assert run.lacks(READS, kind, WRITES_DURING) == ("" if fault == "kill" else "write during fault")


@pytest.mark.slow
@pytest.mark.parametrize("targets", [ALL, ALL[1:]])
def test_a_system_that_each_outage_stops_has_never_had_to_catch_up(targets):
    run = with_data()
    for target in targets:
        outage(run, "pause", writes=False, steps=2, targets=[target])
    outage(run, "partition", writes=False, **FOLLOWER)
    assert finished(run).lacks(RECOVERY, "pause", MISSED_WRITES) == "missed writes"
    assert run.lacks(RECOVERY, "network", MISSED_WRITES) == "missed writes"


def test_another_fault_may_be_what_stops_the_writes():
    run = with_data()
    run.inject("pause", **FOLLOWER)
    run.inject("partition", **LEADER)
    run.wait(2)
    run.heal()
    run.heal()
    assert finished(run).lacks(RECOVERY, "pause", MISSED_WRITES) == "missed writes"


@pytest.mark.parametrize("writes", [True, False])
@pytest.mark.parametrize(
    ("fault", "links", "unmet"),
    [
        ("partition", ["n1->n2", "client->n2"], ""),
        ("partition", ["client->n2", "n2->client"], "missed writes"),
        ("latency", ["n1->n2"], "missed writes"),
    ],
)
def test_only_a_cut_between_servers_leaves_writes_to_catch_up_on(fault, links, unmet, writes):
    run = outage(with_data(), fault, writes, steps=2, links=links, **FOLLOWER)
    assert finished(run).lacks(RECOVERY, "network", MISSED_WRITES) == (unmet if writes else "missed writes")


def test_a_single_replica_has_nothing_to_catch_up_on():
    run = finished(outage(with_data(replicas=1), writes=False, targets=["n1"]))
    assert run.lacks(RECOVERY, "crash", MISSED_WRITES) == run.unmet(WRITES, "crash") == ""


def test_a_missed_write_that_is_overwritten_tests_no_recovery():
    run = with_data()
    run.inject("kill", **FOLLOWER)
    run.send("write", "a", 2)
    run.wait(2)
    run.heal()
    run.send("write", "a", 3)
    assert finished(run).lacks(RECOVERY, "crash", MISSED_WRITES) == "missed writes"


def test_a_write_that_overlaps_the_start_or_the_end_of_an_outage_was_not_missed():
    run = with_data()
    early = run.invoke("write", "b", 2)
    run.inject("kill", **LEADER)
    early()
    late = run.invoke("write", "c", 3)
    run.heal()
    late()
    assert finished(run).lacks(RECOVERY, "crash", MISSED_WRITES) == "missed writes"


# ---- what may have repaired the damage


@pytest.mark.slow
@pytest.mark.parametrize("restart", ["kill", "restart", "replace", "wipe"])
def test_a_later_restart_takes_the_credit_for_a_recovery(restart):
    run = outage(with_data(), "partition", **FOLLOWER)
    finished(outage(run, restart, **FOLLOWER))
    assert run.unmet(RECOVERY, "network") == run.unmet(RECOVERY, "no fault") == "no later restart"
    assert run.row(RECOVERY)["network"] == "unknown"
    assert run.unmet(WRITES, "network") == ""


@pytest.mark.parametrize("other", [{"fault": "pause"}, {"fault": "kill", "effective": False}])
def test_other_later_faults_take_no_credit(other):
    run = outage(with_data(), "partition", **FOLLOWER)
    finished(outage(run, **other, **FOLLOWER))
    assert run.unmet(RECOVERY, "network") == run.unmet(RECOVERY, "no fault") == ""


def test_only_the_last_of_two_kills_can_earn_the_recovery():
    run = outage(with_data(), **FOLLOWER)
    assert finished(outage(run, writes=False)).lacks(RECOVERY, "crash", MISSED_WRITES) == "missed writes"
    run = outage(with_data(), writes=False)
    assert finished(outage(run, **FOLLOWER)).unmet(RECOVERY, "crash") == ""


@pytest.mark.parametrize(
    ("fault", "kind", "together", "unmet"),
    [
        ("kill", "crash", True, ""),
        ("kill", "crash", False, "missed writes"),
        ("pause", "pause", True, "no later restart"),
    ],
)
def test_kills_that_are_healed_together_are_one_outage(fault, kind, together, unmet):
    run = with_data()
    run.inject(fault, **FOLLOWER)
    run.send("write", "b", 2)
    run.inject("kill", **LEADER)
    if together:
        run.heal(count=2)
    else:
        run.heal()
        run.heal()
    assert finished(run).lacks(RECOVERY, kind, MISSED_WRITES) == unmet


def test_a_fault_that_was_not_healed_tests_no_recovery():
    run = with_data()
    run.inject("pause", **FOLLOWER)
    run.send("write", "b", 2)
    run.heal(effective=False)
    assert finished(run).unmet(RECOVERY, "pause") == "healed"


@pytest.mark.parametrize(
    ("faults", "unmet"),
    [
        ([("disk-full", "n2")], "restart from disk"),
        ([("kill", "n2"), ("disk-full", "n2")], "restart from disk"),
        ([("disk-full", "n2"), ("kill", "n3")], "restart from disk"),
        ([("disk-full", "n2"), ("kill", "n2")], ""),
        ([("wipe", "n2")], ""),
    ],
)
def test_data_on_a_failing_disk_is_tested_by_a_restart(faults, unmet):
    run = with_data()
    for fault, target in faults:
        outage(run, fault, targets=[target])
    assert finished(run).lacks(WRITES, "disk", RESTARTS_FROM_DISK) == unmet


def test_a_replica_that_exits_at_a_disk_error_has_restarted():
    run = outage(with_data(), "partition", **FOLLOWER)
    run.inject("disk-full", **FOLLOWER)
    run.add({**observation("note", "n2 exited"), EXITED: "n2"})
    run.heal()
    assert finished(run).lacks(WRITES, "disk", RESTARTS_FROM_DISK) == ""
    assert run.unmet(RECOVERY, "network") == "no later restart"


# ---- what a power loss has reached


@pytest.mark.parametrize(
    ("outcomes", "unmet"),
    [
        (["reached"], ""),
        (["untracked"], "tracked files"),
        (["no data"], "reached data"),
        (["reached", "no data"], ""),
        (["untracked", "reached"], ""),
        (["reached", "untracked"], ""),
        (["no data", "untracked"], "tracked files"),
    ],
)
def test_a_power_loss_must_reach_the_data(outcomes, unmet):
    run = with_data()
    for outcome in outcomes:
        outage(run, writes=False, power=outcome)
    outage(run, "pause")
    finished(run)
    assert run.unmet(WRITES, "power loss") == run.unmet(READS, "power loss") == unmet
    assert run.unmet(WRITES, "pause") == ""


def test_untracked_files_void_a_power_loss_at_the_same_time():
    run = with_data()
    run.inject("kill", ["n1"], power="untracked")
    run.inject("kill", ["n2", "n3"], power="reached")
    run.heal(count=2)
    assert finished(run).unmet(WRITES, "power loss") == "tracked files"


@pytest.mark.parametrize(("cluster", "unmet"), [("local", "reached data"), ("simulated", "")])
def test_a_power_loss_without_a_record_counts_only_on_simulated_disks(cluster, unmet):
    run = outage(with_data(cluster=cluster), writes=False, description="power fails")
    assert run.spec.cluster == cluster
    run.finish({"a": 1})
    run.checks = [check for check in run.checks if check.verdict == "valid"]
    assert run.unmet(WRITES, "power loss") == unmet


def test_untracked_files_are_named():
    run = outage(with_data(), writes=False, power="no data", targets=["n1"])
    finished(outage(run, writes=False, power="untracked", targets=["n2", "n3"]))
    assert explain_shortfall(run.guarantees(), READS, "power loss") == snapshot(
        "The power loss could not roll back the files with the data (n2/data, n3/data). The run's notes say why. Keep the data in the replica's directory or volume."
    )
    assert run.unmet(WRITES, "power loss") == "all replicas down"  # which a repeat need not meet
    assert "n2/data" in explain_shortfall(run.guarantees(), WRITES, "power loss")
    assert explain_shortfall(run.guarantees(), WRITES, "no fault") == ""


# ---- what the clients had done


def test_a_fault_before_the_first_write_tests_nothing():
    run = outage(Run(), "pause", writes=False)
    run.send("write", "a", 1)
    finished(run)
    assert {run.unmet(name, kind) for name in (WRITES, RECOVERY, READS) for kind in ("pause", "no fault")} == {
        "earlier write"
    }


def test_reads_count_only_after_a_write_and_after_the_fault_began():
    run = Run()
    run.read("a", None)
    run.send("write", "a", 1)
    run.inject("pause")
    run.heal()
    run.read("a", 1)
    run.inject("kill")
    run.send("read", "a", outcome="info")
    run.heal()
    run.finish({"a": 1})
    assert run.unmet(READS, "no fault") == run.unmet(READS, "crash") == "later read"
    assert run.lacks(READS, "pause", WRITES_DURING) == "write during fault"


@pytest.mark.parametrize(
    ("f", "value", "outcome", "result", "unmet"),
    [
        ("write", 2, "info", None, "lasting write"),
        ("delete", None, "info", None, "lasting write"),
        ("write", 2, "fail", None, ""),
        ("cas", [5, 2], "ok", False, ""),
    ],
)
def test_a_change_that_may_have_taken_effect_can_hide_a_loss(f, value, outcome, result, unmet):
    run = outage(with_data(), writes=False)
    run.send(f, "a", value, result, outcome=outcome)
    run.finish({"a": 1})
    assert run.unmet(WRITES, "crash") == unmet


def test_a_key_that_the_final_reads_leave_out_tests_nothing():
    run = outage(with_data(), writes=False)
    run.send("write", "b", 2)
    run.finish({"b": 2})
    run.send("read", "a", outcome="info")
    assert run.unmet(WRITES, "crash") == "lasting write"


@pytest.mark.parametrize("changes", [["delete"], ["write", "delete", "write"]])
def test_a_delete_counts_only_if_it_removed_a_value_for_good(changes):
    run = with_data()
    for number, f in enumerate(changes):
        run.send(f, "b", number if f == "write" else None)
    assert finished(outage(run, writes=False)).unmet(DELETES, "crash") == "lasting delete"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("steps", "unmet"),
    [
        ([], "lasting overwrite"),
        ([("write", 2, "n1")], "lasting overwrite"),
        ([("write", 2, "n1"), ("read", 1, "n2")], "lasting overwrite"),
        ([("write", 2, "n2"), ("read", 2, "n2")], "lasting overwrite"),
        ([("write", 2, "n1"), ("read", 2, "n2"), ("write", 3, "n3"), ("read", 2, "n2")], "lasting overwrite"),
        ([("write", 2, "n1"), ("read", 2, "n2")], ""),
        ([("read", 1, "n2"), ("write", 2, "n2"), ("read", 2, "n2")], ""),
    ],
)
def test_with_eventual_consistency_the_loss_of_an_overwrite_must_be_provable(tmp_path, steps, unmet):
    run = Run("staleness", **described(tmp_path, consistency="eventual"))
    run.send("write", "b", 1)
    for f, value, replica in steps:
        if f == "read":
            run.read("b", value, replica)
        else:
            run.send(f, "b", value, replica=replica)
    finished(outage(run, writes=False))
    assert run.lacks(WRITES, "crash", LASTING_OVERWRITES) == unmet


def test_a_return_to_an_older_value_that_is_no_finding_still_earns_nothing(tmp_path):
    run = with_data("staleness", **described(tmp_path, consistency="eventual"))
    run.send("write", "a", 2)
    run.read("a", 2)
    outage(run, writes=False).finish({"a": 1})
    assert run.unmet(WRITES, "crash") == "no doubtful return"


def test_other_systems_with_stale_reads_need_no_overwrite():
    assert finished(outage(with_data("staleness"), writes=False)).lacks(WRITES, "crash", LASTING_OVERWRITES) == ""


# ---- doubts about the client and the run


@pytest.mark.slow
@pytest.mark.parametrize(
    ("event", "unmet"),
    [
        (contacted_replicas("read", "n1", ["n1", "n2"]), ["", "own replica", ""]),
        (requests_sent({"n1": 1}), ["", "own replica", ""]),
        (repeated_reads("read", 3, 1), ["decided", "plain reads", "plain reads"]),
        (found_apart("n1", "n2", 2), ["", "plain reads", "plain reads"]),
        (shared_state(["CACHE"]), ["no client state"] * 3),
        (requests_sent({"n1": 100}), ["", "", ""]),
    ],
)
def test_a_habit_of_the_client_limits_what_its_runs_show(tmp_path, event, unmet):
    run = finished(outage(with_data(**described(tmp_path)), "pause", **FOLLOWER), event)
    assert [run.unmet(name, "pause") for name in (WRITES, RECOVERY, READS)] == unmet
    assert run.guarantees().doubts == [name for name in unmet[1:2] if name]


@pytest.mark.parametrize("chooses", [True, False])
def test_a_command_that_chooses_its_server_tests_no_recovery(tmp_path, chooses):
    success = [{"status": "exit 0", "like": {"stdout": "OK", "stderr": ""}}]
    operations = {
        "read": {"request": "./ctl {host} get {key}", "result": "stdout", "acknowledged": success},
        "write": {"request": "./ctl {host} put {key} {value}", "acknowledged": success},
    }
    command = {"operations": operations, "chooses_server": chooses, "port": 80}
    run = finished(outage(with_data(**described(tmp_path, http=None, command=command)), **FOLLOWER))
    assert run.unmet(RECOVERY, "crash") == ("own replica" if chooses else "")


def test_a_model_without_declarations_earns_nothing(monkeypatch):
    monkeypatch.setattr(guarantees_module, "has_declarations", lambda model: False)
    assert finished(with_data()).unmet(WRITES, "no fault") == "declared model"


@pytest.mark.parametrize(
    ("check", "detail"),
    [
        (CheckResult("causal", "unknown", "time ran out\nafter 60 s"), "time ran out"),
        (
            CheckResult("causal", "unknown", f"time ran out. {'Then more. ' * 25}{'word ' * 50}"),
            f"time ran out{'. Then more' * 25}",
        ),
        (CheckResult("causal", "valid", "", statistics={"undecided_keys": 2}), "some keys were not checked"),
    ],
)
def test_an_undecided_checker_makes_every_cell_unknown(check, detail):
    run = finished(with_data())
    run.checks.append(check)
    assert {(test.outcome, test.reason, test.detail) for test in run.guarantees().tests} == {
        ("unknown", "decided", detail)
    }


def test_an_incomplete_run_says_why_it_earns_nothing():
    assert {test.detail for test in finished(with_data()).guarantees(is_sound=False).tests} == snapshot(
        {"the run was interrupted, or the client failed its check"}
    )
    stopped = finished(with_data(), observation(STOPPED_WAITING, ""))
    assert {test.detail for test in stopped.guarantees().tests} == snapshot({"the run did not wait for missing data"})


def test_a_silent_replica_casts_doubt_on_the_other_faults():
    run = outage(with_data(), "pause", **FOLLOWER)
    run.read("a", 1, "n2")
    outage(run, "partition", **FOLLOWER)
    run.finish({}, observation(SILENT, "", ["n2"]))
    assert run.row(RECOVERY) == {"no fault": "unknown", "network": "n2 never served again", "pause": "unknown"}
    assert explain_shortfall(run.guarantees(), RECOVERY, "no fault") == snapshot(
        "A replica served nothing after healing, so its recovery from the other faults is unknown (n2). Read its log, and test these faults in separate runs."
    )


# ---- what a run stores


def test_a_repeat_need_not_meet_the_rules_about_the_schedule():
    run = outage(with_data(), "partition", **FOLLOWER)
    outage(run, power="untracked")
    outage(run, "pause", effective=False)
    guarantees = finished(outage(run, writes=False, **LEADER)).guarantees()
    assert guarantees.passed_kinds(WRITES) == guarantees.passed_kinds(RECOVERY) == {"no fault", "network", "crash"}
    assert run.guarantees(is_sound=False).passed_kinds(WRITES) == set()
    assert replace(guarantees, passed={}).passed_kinds(RECOVERY) == {"crash"}


def test_a_stale_read_is_fixed_if_the_writes_now_wait_but_not_if_no_read_looks_for_it():
    run = finished(outage(with_data(), "partition", writes=False, **LEADER))
    assert "network" in run.guarantees().passed_kinds(READS)
    assert "network" not in run.guarantees(missed_stale_reads=True).passed_kinds(READS)


def test_held_says_what_has_passed():
    run = with_data()
    run.send("write", "b", 2)
    run.send("delete", "b")
    outage(run, writes=False, power="reached")
    outage(run, "partition", targets=[])
    outage(run, "pause", writes=False, steps=2, **FOLLOWER)
    held = [test for test in finished(run).guarantees().tests if test.outcome == "held"]
    assert {f"{test.guarantee}, {test.faults}": test.detail for test in held} == snapshot(
        {
            "writes are kept, no fault": "1 write",
            "writes are kept, network": "2 writes",
            "writes are kept, pause": "2 writes",
            "writes are kept, power loss": "1 write",
            "deletes are kept, no fault": "1 delete",
            "deletes are kept, network": "1 delete",
            "deletes are kept, pause": "1 delete",
            "deletes are kept, power loss": "1 delete",
            "results are correct, no fault": "2 writes",
            "results are correct, network": "3 writes",
            "results are correct, pause": "3 writes",
            "results are correct, power loss": "2 writes",
            "replicas recover, network": "1 fault",
            "replicas recover, pause": "1 fault",
            "replicas recover, power loss": "1 fault",
            "reads are current, no fault": "1 read",
            "reads are current, network": "1 read",
            "reads are current, pause": "1 read",
            "reads are current, power loss": "1 read",
        }
    )
