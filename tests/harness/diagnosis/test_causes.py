"""A headline is the reason for its anomaly or absent, also without roles, in rings, and with followers that fetch."""

from dataclasses import replace

import pytest

from rashomon.checking.checkers.check import check
from rashomon.checking.history.operations import pair_events
from rashomon.harness.diagnosis.explanation.written_values import WrittenValues
from tests.support.recorded_traffic import MILLISECOND, ScriptedCluster, http_request

OLD = 1_000_020
NEW = 1_000_025
EARLY = "n1 acknowledged the write before any other replica had it"
RECEIVED = "n3 had already received the write, but answered from an older state"


@pytest.fixture
def run():
    run = ScriptedCluster()
    run.replicated_write(700, OLD)
    return run


def write_without_n3(run):
    run.fault("partition", 2000, 4000, "n3")
    run.write(3000, "n1", NEW)
    run.append(3002, "n1", "n2", NEW)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arrival", "isolated", "cause"),
    [
        (3020, "n3", "n3 answered from its own copy while it was cut off"),
        (3400, "n3", "n3 answered from its own copy while it was cut off"),
        (3020, None, "n3 answered from its own copy before the write had reached it"),
        (3400, None, EARLY),
        (4100, "n1", EARLY),
    ],
)
def test_an_early_acknowledgment_is_named_only_if_it_mattered(run, arrival, isolated, cause):
    if isolated:
        run.fault("partition", 2000, 4000, isolated)
    run.write(3000, "n1", NEW)
    run.append(arrival, "n1", "n2", NEW)
    run.read(3300, "n3", OLD)
    assert run.lines()[0] == cause


@pytest.mark.slow
@pytest.mark.parametrize(("has_client", "cause"), [(False, RECEIVED), (True, "")])
def test_a_fetched_value_was_received_unless_a_client_may_have_asked_for_it(run, has_client, cause):
    run.write(3000, "n1", NEW)
    if has_client:
        run.read(3001, "n3", NEW)
    run.message(3003, "n3", "n1", {}, "/fetch/k0.0", response={"value": NEW})
    run.read(3300, "n3", OLD)
    assert run.lines()[0] == cause


@pytest.mark.parametrize(("is_by_key", "cause"), [(True, EARLY), (False, "")])
def test_samples_may_skip_a_replica_that_does_not_own_their_key(is_by_key, cause):
    run = ScriptedCluster(samples=0)
    run.leaders = []
    for number in range(12):
        owner = f"n{2 + number % 2}"
        key = f"of-{owner}" if is_by_key else "shared"
        run.write(100 + 50 * number, "n1", 9_000_001 + number, key)
        run.append(102 + 50 * number, "n1", owner, 9_000_001 + number, key)
    run.write(3000, "n1", NEW)
    run.message(3004, "n1", "n2", {}, "/ping")
    run.read(3300, "n2", None)
    assert run.lines()[0] == cause


@pytest.mark.slow
@pytest.mark.parametrize(("next_write", "is_certain"), [(1020, True), (1500, False)])
def test_gossip_may_skip_a_value_that_was_overwritten_soon(run, next_write, is_certain):
    run.write(1000, "n1", 8_000_001, "k8.0")
    run.write(next_write, "n1", 8_000_002, "k8.0")
    for peer in ("n2", "n3"):
        run.append(next_write + 100, "n1", peer, 8_000_002, "k8.0")
    write_without_n3(run)
    run.message(4500, "n1", "n3", {}, "/ping")
    run.read(5000, "n3", OLD)
    assert ("n3 never received" in run.lines()[2]) == is_certain


@pytest.mark.slow
def test_a_loss_without_roles_is_not_blamed_on_the_read(run):
    run.leaders = []
    write_without_n3(run)
    run.final_reads(8000, "n3", OLD)
    cause, *facts = run.lines()
    assert cause == "a majority had received the write, but the cluster continued from n3's state without it"
    assert "`leader_role`" in facts[2]


@pytest.mark.slow
@pytest.mark.parametrize("usual_targets", [["n2"], ["n1", "n2"]], ids=["shards", "copies"])
def test_a_router_is_no_part_of_a_majority(usual_targets):
    run = ScriptedCluster(samples=0)
    run.leaders = []
    for number in range(10):
        run.write(100 + 50 * number, "n3", 9_000_001 + number, "k9.0")
        for target in usual_targets:
            run.append(102 + 50 * number, "n3", target, 9_000_001 + number, "k9.0")
    run.fault("partition", 2000, 4000, "n1")
    run.write(3000, "n3", NEW)
    run.append(3002, "n3", "n2", NEW)
    run.final_reads(8000, "n3", None)
    for number in range(6):
        run.message(8002 + 300 * number, "n3", "n1", {}, "/get/k0.0", response={"value": None})
    cause, write, *_ = run.lines(routers=["n3"])
    assert (cause, write.partition(",")[0]) == ("", f"n3 forwarded the write of {NEW} to n2")


@pytest.mark.slow
def test_a_loss_between_two_leaders(run):
    run.leaders.append((2500, "n3"))
    run.deposed_until["n1"] = 4500
    write_without_n3(run)
    run.final_reads(8000, "n3", OLD)
    assert run.lines()[0] == "n1 and n3 were both leaders, and the write never reached n3"


@pytest.mark.slow
def test_a_stale_read_does_not_explain_a_later_loss(run):
    write_without_n3(run)
    run.read(3300, "n3", OLD)
    run.fault("kill", 5000, 5500, "n1", "n2", "n3")
    run.final_reads(8000, "n1", OLD)
    assert run.lines()[0] == "n1 had received the write, restarted, and then lacked it"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "end", "is_named"), [("disk-full", 4000, True), ("disk-full", 2500, False), ("disk-slow", 4000, False)]
)
def test_a_disk_that_failed_when_the_write_arrived(run, fault, end, is_named):
    run.fault(fault, 2000, end, "n1", "n2")
    run.replicated_write(3000, NEW)
    run.fault("kill", 5000, 5500, "n1", "n2", "n3")
    run.read(8000, "n1", OLD)
    assert (f"n1 and n2 could not write to disk when the write arrived ({fault} #1)." in run.lines()[3]) == is_named


@pytest.mark.slow
def test_more_copies_would_not_have_survived_a_restart_of_all_replicas(run):
    run.leaders = []
    run.write(3000, "n1", NEW)
    run.fault("kill", 3020, 5500, "n1", "n2", "n3")
    run.final_reads(8000, "n1", OLD)
    assert run.lines()[0] == "n1 had received the write, restarted, and then lacked it"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("has_leader", "targets", "kind"),
    [(False, ["n1", "n2", "n3"], ""), (True, ["n1", "n2", "n3"], "too few copies"), (False, ["n1"], "too few copies")],
)
@pytest.mark.parametrize("anomaly", ["lost write", "missing write", "cas on a stale value"])
def test_too_few_copies_explain_a_loss_after_a_restart_of_all_only_with_a_leader(
    run, has_leader, targets, kind, anomaly
):
    run.leaders = run.leaders if has_leader else []
    run.write(3000, "n1", NEW)
    run.fault("kill", 3020, 5500, *targets)
    run.final_reads(8000, "n3", OLD)
    explanation = run.explanation(anomaly=anomaly)
    assert (explanation.cause, explanation.cause_kind) == (EARLY, kind)


@pytest.mark.slow
def test_too_few_copies_explain_a_stale_read_after_a_restart_of_all(run):
    run.leaders = []
    run.write(3000, "n1", NEW)
    run.fault("kill", 3020, 5500, "n1", "n2", "n3")
    run.read(8000, "n3", OLD)
    assert run.explanation().cause_kind == "too few copies"


@pytest.mark.slow
def test_a_quorum_read_after_all_replicas_have_restarted(run):
    run.replicated_write(3000, NEW)
    run.fault("kill", 5000, 5500, "n1", "n2", "n3")
    run.read(8000, "n3", OLD)
    for peer in ("n1", "n2"):
        run.message(8002, "n3", peer, {}, "/copy/k0.0", response={"value": OLD})
    assert run.lines()[0] == "n1, n2 and n3 had received the write, and it was missing after a restart"


def read_with_timeout(run, at, result, key="k0.0"):
    """n3 forwards a read to n1, and gives up waiting. Meanwhile it gets a response about another key."""
    run.read(at, "n3", result, key)
    request, _ = run.wire.connect("n3", "n1")
    request.send((at + 2) * MILLISECOND, http_request(f"/get/{key}", {}))
    run.message(at + 4, "n3", "n1", {}, "/get/k5.0", response={"value": None})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("key", "result", "cause"),
    [("k0.0", OLD, ""), ("k1.0", None, "n3 answered from its own copy without hearing from another replica")],
)
@pytest.mark.parametrize("restarts", [True, False])
def test_a_replica_that_responded_only_to_other_requests_is_not_blamed(run, key, result, cause, restarts):
    run.write(3000, "n1", NEW, key)
    run.append(3002, "n1", "n2", NEW, key)
    if restarts:
        run.fault("kill", 5000, 5500, "n1", "n2", "n3")
    read_with_timeout(run, 8000, result, key)
    run.write(8500, "n1", NEW + 1, key)
    run.read(8600, "n1", NEW + 1, key)
    assert run.lines()[0] == cause


@pytest.mark.slow
def test_a_response_with_a_value_is_not_the_source_of_an_empty_result(run):
    run.replicated_write(3000, NEW, "k1.0")
    run.write(7990, "n1", NEW + 1, "k1.0", end=9000)
    read_with_timeout(run, 8000, None, "k1.0")
    run.message(8005, "n3", "n1", {}, "/get/k1.0", response={"value": NEW + 1})
    assert not run.lines()[0].startswith("n1")


@pytest.mark.slow
def test_an_empty_response_is_the_source_of_an_empty_result(run):
    run.replicated_write(3000, NEW, "k1.0")
    run.read(8000, "n3", None, "k1.0")
    run.message(8002, "n3", "n1", {}, "/get/k1.0", response={"value": None})
    assert run.lines()[0] == "n1 had already received the write, but answered from an older state"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("anomaly", "cause"),
    [
        ("missing write", "n1 and n2 had received the write and restarted, and it never reached n3"),
        ("stale read", "n3 answered before the write had reached it"),
    ],
)
def test_restarts_of_other_replicas_explain_only_a_write_that_is_gone(run, anomaly, cause):
    run.write(3000, "n1", NEW)
    run.append(3002, "n1", "n2", NEW)
    run.fault("kill", 5000, 5500, "n1", "n2")
    run.message(8002, "n1", "n3", {}, "/ping")
    run.read(8000, "n3", OLD)
    assert run.lines(anomaly=anomaly)[0] == cause


@pytest.mark.slow
@pytest.mark.parametrize(
    ("is_lost", "cause"), [(True, "n3 answered from its own copy while it was cut off"), (False, "")]
)
def test_a_quorum_read_without_responses(run, is_lost, cause):
    write_without_n3(run)
    run.read(3300, "n3", OLD)
    for peer in ("n1", "n2"):
        run.message(3302, "n3", peer, {}, "/copy/k0.0", is_lost=is_lost, response={"value": NEW})
    assert run.lines()[0] == cause


@pytest.mark.slow
def test_a_late_response_to_a_quorum_read_is_no_copy(run):
    write_without_n3(run)
    run.read(4500, "n3", NEW)
    run.message(4900, "n3", "n1", {}, "/copy/k0.0", response={"value": NEW})
    run.read(6000, "n3", OLD)
    assert "n3 saw 1000025 only in a forwarded request or a response" in run.lines()[2]


@pytest.mark.slow
def test_a_replica_that_responded_with_the_write_is_not_blamed(run):
    run.replicated_write(3000, NEW, key="k1.0")
    run.read(3300, "n3", None, key="k1.0")
    run.message(3302, "n3", "n1", {}, "/copy/k1.0", response={"value": NEW})
    assert run.lines()[0] == ""


@pytest.mark.slow
@pytest.mark.parametrize(("request_body", "cause"), [(b"k1.0\x38\x01", RECEIVED), (b"encoded", "")])
def test_the_request_of_another_client_does_not_change_who_served_a_read(run, request_body, cause):
    run.replicated_write(3000, NEW, key="k1.0")
    run.operation(3300, 3310, "n3", "read", "k1.0", None, result=None)
    run.message(3301, "client", "n3", request_body, "/range")
    run.write(3302, "n1", 2_000_001, key="k1.0")
    assert run.lines()[0] == cause


def test_a_key_is_not_found_within_a_longer_key(run):
    run.read(3000, "n1", None, key="k0.01")
    values = WrittenValues(pair_events(run.history()).operations, [])
    assert [values.has_key(data, "k0.0") for data in (b"k0.08", b"k0.01", b"k0.018")] == [True, False, False]


@pytest.mark.slow
def test_the_best_explained_proof_comes_first(run):
    run.write(1500, "n1", 5, key="k1.0")
    run.read(1600, "n2", None, key="k1.0")
    run.replicated_write(3000, NEW, key="k2.0")
    run.read(3300, "n3", None, key="k2.0")
    assert [finding.key for finding in check(run.history(), "register").findings] == ["k1.0", "k2.0"]
    assert [finding.key for finding in run.checks()[0].findings] == ["k2.0", "k1.0"]


@pytest.mark.slow
def test_an_unexplained_loss_stays_before_a_stale_read(run):
    run.write(1500, "n1", 5)
    run.final_reads(8000, "n2", OLD)
    run.replicated_write(3000, NEW, key="k2.0")
    run.read(3300, "n3", None, key="k2.0")
    run.read(3400, "n3", NEW, key="k2.0")
    assert [finding.anomaly for finding in run.checks()[0].findings] == ["lost write", "stale read"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("result", "text"), [(9_000_001, "p0 wrote 9000001 to k9.0, not to k0.0."), (7, "never written")]
)
def test_the_value_of_another_key_is_not_called_unwritten(run, result, text):
    run.read(3000, "n1", result)
    (finding,) = run.checks()[0].findings
    assert text in finding.sentence
    assert ("another key" in finding.sentence) != ("never written" in finding.sentence)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("response", "shown"),
    [
        ({"copies": ["node2"], "note": "queued for later"}, '{"copies": ["node2"], "note": "queued for later"}'),
        ({"tokens": ["violet", "walrus"]}, '{"tokens": ["***", "***"]}'),
        ({"session": "9f8e7d6c5b4a39281706"}, '{"session": "***"}'),
        ({"leader": "http://ann:violet@n1"}, '{"leader": "***"}'),
    ],
)
def test_a_response_to_a_client_is_shown_without_secrets(run, response, shown):
    run.message(3001, "client", "n1", {"value": NEW}, "/kv/k0.0", response=response)
    run.operation(3000, 3010, "n1", "write", "k0.0", NEW)
    run.read(3300, "n3", OLD)
    assert run.lines()[1].endswith(shown)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("word", "is_shown"),
    [
        *((name, True) for name in ("kv-east", "http://kv-east:8000", "10.0.0.2:8000", "store-b")),
        *((time, True) for time in (1798757322123456789, 1798757322.25, "2026-03-01T10:00:00.5Z")),
        *((secret, False) for secret in ("kv-west", "http://ann:violet@kv-east", 7351926412)),
    ],
)
def test_names_and_times_are_shown_between_replicas(run, word, is_shown):
    record = run.wire.recording
    run.wire.recording = lambda max_bytes: replace(record(max_bytes), aliases=["kv-east"])
    run.wire.connect("n1", "n2")[0].send(10**6, b"GET / HTTP/1.1\r\nHost: store-b:8000\r\n\r\n")
    run.write(3000, "n1", NEW)
    run.message(3002, "n1", "n3", {"from": word, "value": NEW})
    run.read(3300, "n3", OLD)
    assert (str(word) in run.explanation().messages[0].body["text"]) == is_shown


DISCARDED = "n1 had received the write, and lacked it after a power loss had discarded its unsynced writes"
RESTARTED = "n1 had received the write, restarted, and then lacked it"
SURVIVORS = (OLD, 9_000_010)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("files", "cause", "sentence"),
    [
        ({"journal": ([*SURVIVORS, NEW], [NEW])}, DISCARDED, "The power loss discarded 1000025 from journal on n1."),
        ({"journal": ([*SURVIVORS, NEW], [])}, RESTARTED, "1000025 was still in journal on n1 after the kill."),
        ({"journal": (SURVIVORS, [])}, RESTARTED, "No file of n1 had 1000025 at the kill."),
        (
            {"journal": (SURVIVORS, []), "server.log": ([NEW], [NEW])},
            RESTARTED,
            "No file of n1 had 1000025 at the kill, except for server.log on n1.",
        ),
        (
            {"db": ([*SURVIVORS, NEW], []), "wal": ([NEW], [NEW])},
            RESTARTED,
            "The power loss discarded 1000025 from wal on n1. 1000025 was still in db on n1 after the kill.",
        ),
        ({"encrypted": ([], [])}, RESTARTED, ""),
        ({"journal": ([OLD, NEW], [])}, RESTARTED, ""),
        (None, RESTARTED, ""),
    ],
)
def test_a_power_loss_is_blamed_only_if_it_discarded_the_value(run, files, cause, sentence):
    run.replicated_write(3000, NEW)
    run.fault("kill", 3500, 4000, "n1")
    run.events[-3]["evidence"]["detail"] = "n1 lost 9 bytes that were not synced"
    if files is not None:
        run.record_files({"n1": files})
    run.read(4400, "n1", 9_000_010, "k9.0")
    run.final_reads(4500, "n1", OLD)
    lines = run.lines()
    assert (lines[0], " ".join(lines[3:-1])) == (cause, sentence)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("row", "effect"),
    [
        ({"file": "data/k0", "entry": "rename of new to data/k0"}, "undone an unsynced rename"),
        ({"file": "data", "entry": "rename of new to data"}, "undone an unsynced rename"),
        ({"file": "data/k", "entry": "delete of data/k"}, "discarded its unsynced writes"),
        ({"file": "data/k0", "entry": "creation of data/k0", "lost_bytes": 9}, "discarded its unsynced writes"),
    ],
)
def test_an_undone_entry_is_blamed_if_it_alone_has_removed_the_value(run, row, effect):
    run.replicated_write(3000, NEW)
    run.fault("kill", 3500, 4000, "n1")
    run.events[-3]["evidence"]["measurements"] = [{"replica": "n1", **row}]
    run.record_files({"n1": {"data/k0": ([NEW], [NEW])}})
    run.final_reads(4500, "n1", OLD)
    assert run.lines()[0] == f"n1 had received the write, and lacked it after a power loss had {effect}"


@pytest.mark.slow
@pytest.mark.parametrize(("is_complete", "is_stated"), [(True, True), (False, False)])
def test_no_file_had_the_value_if_no_file_had_changed(run, is_complete, is_stated):
    run.replicated_write(3000, NEW)
    run.fault("kill", 3500, 4000, "n1", "n2", "n3")
    run.record_files({"n1": {}, "n2": {}, "n3": {}}, is_complete)
    run.final_reads(4500, "n1", None)
    assert ("No file of any replica had" in run.lines()[3]) == is_stated


def test_a_replica_that_only_forwarded_the_write_is_not_named():
    run = ScriptedCluster(samples=0)
    run.leaders = []
    for number, value in enumerate([*range(9_000_001, 9_000_006), NEW]):
        run.write(100 + 300 * number, "n2", value)
        run.append(102 + 300 * number, "n2", "n1", value)
    run.fault("kill", 3500, 4000, "n1", "n2", "n3")
    run.final_reads(4500, "n2", None)
    assert run.lines()[0] == "n1 had received the write, and it was missing after a restart"


@pytest.mark.slow
def test_an_acknowledgment_by_a_former_leader_names_its_successor(run):
    run.fault("partition", 2000, 6000, "n1")
    run.write(2100, "n1", NEW, end=4000)
    run.leaders.append((3000, "n2"))
    run.read(4500, "n2", OLD)
    assert run.lines()[0] == f"{EARLY}, and after n2 had replaced it as the leader"


@pytest.mark.slow
@pytest.mark.parametrize(("written_ms", "is_temporary"), [(4000, True), (8200, False)])
def test_a_stale_read_is_temporary_if_its_replica_shows_an_earlier_write_again(run, written_ms, is_temporary):
    run.replicated_write(3000, NEW)
    run.replicated_write(written_ms, NEW + 5)
    run.fault("kill", 5000, 5500, "n1", "n2", "n3")
    run.read(8000, "n1", OLD)
    run.read(8500, "n1", NEW + 5)
    lines = run.lines()
    assert (lines[0] == "n1 restarted, and temporarily answered from an older state") == is_temporary
    assert lines[-1].endswith("That was temporary: n1 returned the write or a newer value at 8.510 s.") == is_temporary


def test_no_value_is_called_older_if_either_read_may_be_wrong(run):
    run.write(2000, "n1", 1_000_021, end=2900, type="info")
    run.write(3000, "n1", NEW)
    run.read(3100, "n3", 1_000_021)
    run.read(3300, "n1", NEW)
    (finding,) = run.checks()[0].findings
    assert (finding.anomaly, finding.omission, finding.explanation.cause) == ("order reversed", None, "")


@pytest.mark.slow
def test_a_replica_that_fetches_the_value_for_a_later_read_had_only_not_received_it_yet(run):
    run.write(3000, "n1", NEW)
    run.read(3300, "n3", OLD)
    run.read(5000, "n3", NEW)
    run.message(5003, "n3", "n1", {}, "/fetch/k0.0", response={"value": NEW})
    assert run.lines()[2].startswith(f"n3 had not received {NEW} by 3.310 s")


def test_an_early_acknowledgment_is_no_cause_if_the_reader_may_have_had_the_write(run):
    run.write(3000, "n1", NEW)
    run.message(3100, "n1", "n3", {"snapshot": "Zm9v" * 2000}, "/snapshot")
    run.read(3300, "n3", OLD)
    cause, _, route, *_ = run.lines()
    assert "may have hidden it" in route
    assert cause == ""
