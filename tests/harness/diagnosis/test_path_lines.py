"""The lines that describe the path of a missed write. `MissedRun` describes the history."""

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.crash_files import CrashFiles, FileValues, ReplicaValues
from rashomon.harness.diagnosis.explanation.recorded_findings import explain_missed_write
from rashomon.harness.diagnosis.explanation.stored_value import describe_stored_value
from tests.support.packet_runs import KEY, NEW, OLD, OTHER, ms
from tests.support.write_paths import MissedRun

BOTH = ("n2", "n3")


def explained(run, **options):
    return explain_missed_write(run.path(**options))


def message_times(explanation):
    return [message.time / ms(1) for message in explanation.messages]


def test_an_explanation_has_the_cause_its_replicas_and_the_messages_in_time_order():
    run = MissedRun(copies=["n2"])
    run.copy(1001, "n1", "n3", is_lost=True)
    explanation = explained(run)
    assert (explanation.summary, explanation.lines, message_times(explanation)) == ("", [], [1001, 1002])
    assert (explanation.cause_kind, explanation.cause_replicas) == ("not received", ["n1", "n3"])
    assert explanation.facts == snapshot(
        [
            "n1 acknowledged the write of 1000025 at 1.010 s.",
            "1000025 reached n2 at 1.002 s. n3 never received 1000025: n1 sent it once, at 1.001 s, and it did not arrive.",
            "n3 returned 1000020 at 5.010 s, and heard from no other replica during that read.",
        ]
    )


def test_a_write_without_an_acknowledgment_is_proved_by_a_read():
    run = MissedRun()
    run.shows(2000, "n1")
    assert explained(run, witness_at=2000).facts[0] == snapshot(
        "n1 got the write of 1000025 at 1.000 s, and a read showed it at 2.010 s."
    )


def test_a_forwarded_write_that_never_came_back():
    explanation = explained(MissedRun(copies=["n1"], writer="n3"))
    assert (explanation.facts[:2], message_times(explanation)) == snapshot(
        (
            [
                "n3 forwarded the write of 1000025 to n1, and acknowledged it at 1.010 s.",
                "1000025 never came back to n3.",
            ],
            [1002.0],
        )
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("count", "ending"), [(3, "n3 at 1.002 s and n4 at 1.002 s."), (4, "n4 at 1.002 s and 1 more.")]
)
def test_three_replicas_with_the_write_are_listed(count, ending):
    run = MissedRun("n1", ["n2", "n3", "n4", "n5"][:count])
    assert f"{ending} n1 received" in explained(run).facts[1]


def test_the_route_ends_at_the_leader_that_took_over_without_the_write():
    run = MissedRun()
    run.leaders.append((3000, "n2"))
    run.restart("n1")
    run.copy(4000, "n1", "n3")
    run.restart("n3", at=4500)
    explanation = explained(run)
    assert explanation.cause_replicas == ["n1", "n2"]
    assert explanation.facts[1:3] == snapshot(
        ["n2 never received 1000025.", "n1 was killed at 2.000 s. n2 had become the leader by 3.000 s."]
    )


def test_a_leader_that_may_have_got_the_write_later_lacked_it_when_it_took_over():
    run = MissedRun()
    run.leaders.append((3000, "n2"))
    run.send(4000, "n1", "n2", bytes(500))
    run.copy(6000, "n1", "n2")
    assert explained(run, is_plain=False).facts[1] == snapshot("n2 had not received 1000025 by 3.000 s.")


@pytest.mark.parametrize(("at", "target", "is_named"), [(5010, "n3", True), (5011, "n3", False), (5010, "n1", False)])
def test_a_mention_is_named_if_it_reached_the_source_by_the_end_of_the_read(at, target, is_named):
    run = MissedRun()
    run.operation(4500, 6000, "n2", "cas", KEY, [NEW, OTHER], type="info")
    run.copy(at, "n2", target)
    assert ("n3 saw 1000025 only in a forwarded request" in explained(run).facts[1]) == is_named


def test_the_stops_of_replicas_are_grouped_by_what_happened():
    run = MissedRun("n1", ["n2", "n3", "n4", "n5"])
    run.fault("corrupt", 2000, 2100, "n2", "n3")
    run.restart("n4", at=2500)
    run.restart("n5", at=3000)
    path = run.path()
    assert path.describe_stops(path.holders(ms(5000))) == snapshot(
        "n2 and n3 had their files damaged by 2.000 s and n4 and n5 were killed by 3.000 s."
    )


def test_each_fault_of_a_disk_is_named_for_the_replicas_that_restarted():
    run = MissedRun(copies=[*BOTH, "n4"])
    run.fault("disk-full", 900, 1500, "n2", "n4")
    run.fault("sync-fails", 900, 1500, "n3")
    run.restart(*BOTH)
    assert explained(run).facts[2] == snapshot(
        "n2 and n3 could not write to disk when the write arrived (disk-full #1, sync-fails #2). n2 was killed at 2.000 s."
    )


@pytest.mark.parametrize(
    ("read", "description"),
    [
        ({"f": "cas", "value": [OLD, OTHER], "result": True}, "accepted a cas from 1000020"),
        ({"f": "cas", "value": [NEW, OTHER], "result": False}, "rejected a cas from 1000025"),
        ({"f": "contains", "value": 5, "result": False}, "answered `contains 5` with false"),
        ({"result": [OLD]}, "returned a result without it"),
        ({"result": None}, "returned null"),
    ],
)
def test_the_last_line_says_what_the_read_returned(read, description):
    assert explained(MissedRun(**read)).facts[-1].startswith(f"n3 {description} at 5.010 s, and heard from")


@pytest.mark.parametrize(
    ("peers", "has_heard", "ending"),
    [
        (["n1"], False, "."),
        (["n1"], True, ", and heard from n2 during that read."),
        (["n1", "n2"], False, ", and heard from no other replica during that read."),
    ],
)
def test_a_single_server_is_not_said_to_have_heard_from_nobody(peers, has_heard, ending):
    run = MissedRun("n1")
    if has_heard:
        run.heartbeat("n2")
    facts = explained(run, parts=dict.fromkeys(peers, "server")).facts
    assert facts[-1] == f"n1 returned 1000020 at 5.010 s{ending}"


# ---- The files at a kill


def killed(files_by_replica, run=None):
    """Return a run in which some replicas with the write are killed at 2000. `OLD` survives that."""
    run = run or MissedRun(copies=BOTH)
    run.restart(*files_by_replica)
    run.record_files(files_by_replica)
    return run


def files_line(run):
    return describe_stored_value(run.path(is_lost=True))


@pytest.mark.parametrize(
    ("killed_replica", "is_lost", "is_shown"), [("n2", True, True), ("n3", False, True), ("n2", False, False)]
)
def test_files_are_described_for_a_loss_and_if_a_restart_is_the_cause(killed_replica, is_lost, is_shown):
    run = killed({killed_replica: {"db": ([OLD, NEW], [])}})
    assert ("was still in db" in " ".join(explained(run, is_lost=is_lost).facts)) == is_shown


def test_the_line_about_stops_continues_with_the_files():
    run = killed({"n2": {"db": ([OLD, NEW], [NEW])}})
    assert explained(run, is_lost=True).facts[2] == snapshot(
        "n2 was killed at 2.000 s. The power loss discarded 1000025 from db on n2."
    )


def test_two_files_are_listed():
    files = dict.fromkeys(["", "a", "b", "c"], ([OLD, NEW], []))
    assert files_line(killed({"n2": files, "n3": {"": ([NEW], [])}})) == snapshot(
        "1000025 was still in another file on n2 and n3, a on n2 and 2 more files after the kill."
    )


def test_the_files_of_a_relay_are_left_out():
    run = MissedRun(copies=["n2"], has_roles=False)
    files = {"db": ([OLD, NEW], [])}
    assert files_line(killed({"n1": files, "n2": files}, run)) == "1000025 was still in db on n2 after the kill."


def test_a_search_that_misses_a_surviving_value_shows_only_what_was_discarded():
    run = killed({"n2": {"wal": ([NEW], [NEW]), "db": ([NEW], [])}})
    assert files_line(run) == "The power loss discarded 1000025 from wal on n2."


def test_the_files_are_those_at_the_first_kill_since_the_write_was_last_seen():
    run = MissedRun(copies=BOTH)
    for at, replica in [(2000, "n1"), (3000, "n3"), (4000, "n2")]:
        run.restart(replica, at=at)
        run.record_files({replica: {"db": ([OLD, NEW], [])}})
    run.shows(2500, "n1")
    assert files_line(run) == "1000025 was still in db on n3 after the kill."


def test_without_a_restart_no_files_are_described():
    assert files_line(MissedRun()) == ""


@pytest.mark.parametrize(
    ("write", "read", "is_proved"),
    [
        ({"end": 1999}, {"at": 2001}, True),
        ({"end": 2000}, {"at": 2001}, False),
        ({"end": 1999}, {"at": 2000}, False),
        ({"end": 1999, "type": "info"}, {"at": 2001}, False),
        ({"end": 1999}, {"at": 2001, "type": "info"}, False),
    ],
)
def test_an_absence_needs_two_values_that_were_acknowledged_before_the_kill_and_read_after_it(write, read, is_proved):
    run = MissedRun(copies=BOTH)
    run.operation(at=1900, replica="n1", f="write", key="k1.0", value=OTHER, **write)
    run.operation(end=2200, replica="n1", f="read", key="k1.0", value=None, result=[OTHER, 7_777_777], **read)
    killed({"n2": {"db": ([OLD, OTHER], [])}}, run)
    assert files_line(run) == ("No file of n2 had 1000025 at the kill." if is_proved else "")


@pytest.mark.slow
def test_an_absence_is_limited_to_the_directory_if_other_places_were_not_searched():
    run = killed({"n2": {}}, MissedRun(copies=BOTH, result=None))
    run.events[-3]["crash_files"] = CrashFiles(
        frozenset(range(20)),
        {"n2": ReplicaValues([FileValues("out.log", True, frozenset(), frozenset())], True, False)},
    ).to_json()
    assert files_line(run) == "No file in the directory of n2 had 1000025 at the kill."


# ---- A route with a hidden hop


@pytest.mark.slow
@pytest.mark.parametrize("arrival", [3000, 5010])
def test_a_write_that_was_seen_to_arrive_is_not_called_missing_if_an_earlier_hop_was_hidden(arrival):
    run = MissedRun()
    run.send(2000, "n1", "n2", b"snapshot" + bytes(500))
    run.copy(arrival, "n2", "n3")
    path = run.path(is_plain=False)
    assert not path.lacks("n3", ms(5010))
    assert "n3 never received" not in " ".join(explain_missed_write(path).facts)
