"""Why a read at 5000 ms returned a value whose delete was acknowledged at 1010 ms. All replicas had the value."""

import pytest
from inline_snapshot import snapshot

from rashomon.harness.diagnosis.explanation.recorded_findings import MissedDelete, explain_missed_delete
from tests.support.packet_runs import KEY, OLD, PacketRun, ms, operation_at

VALUE = b"append k0.0 1000020"


def deleted(reader="n3", deleter="n1", has_roles=True, copy=VALUE):
    run = PacketRun()
    run.leaders = run.leaders if has_roles else []
    run.operation(100, 110, "n1", "write", KEY, OLD)
    for follower in ("n2", "n3"):
        run.send(102, "n1", follower, copy)
    run.operation(1000, 1010, deleter, "delete", KEY, None)
    run.operation(5000, 5010, reader, "read", KEY, None, result=OLD)
    return run


def explained(run):
    recorded = run.recorded(is_plain=True)
    missed = MissedDelete(operation_at(recorded, 1000), operation_at(recorded, 5000), str(OLD))
    return explain_missed_delete(recorded, missed, recorded.follow(str(OLD)))


def reads_null(run, at, replica, key=KEY):
    run.operation(at, at + 10, replica, "read", key, None)


def test_a_forwarded_delete_and_a_forwarded_read_name_their_receivers():
    run = deleted(deleter="n2")
    run.send(1001, "n2", "n1", b"delete k0.0")
    run.exchange(5001, "n3", "n2", b"get k0.0", b"1000020")
    explanation = explained(run)
    assert (explanation.summary, explanation.cause, explanation.lines, explanation.messages) == ("", "", [], [])
    assert (explanation.values, explanation.cause_replicas) == (["1000020"], ["n1", "n2"])
    assert explanation.facts == snapshot(
        [
            "n2 acknowledged the delete of k0.0 at 1.010 s, after it had sent the key to n1.",
            "n3 returned 1000020 at 5.010 s, after it had sent the key to n2.",
        ]
    )


@pytest.mark.parametrize(("deleter", "receivers"), [("n1", ["n2"]), ("n2", ["n1", "n3"])])
def test_a_leader_and_a_replica_that_tells_several_others_apply_the_delete_themselves(deleter, receivers):
    run = deleted(deleter=deleter)
    for receiver in receivers:
        run.send(1001, deleter, receiver, b"delete k0.0")
    assert explained(run).cause_replicas == [deleter, "n3"]


@pytest.mark.parametrize("options", [{"reader": None}, {"deleter": None}])
def test_operations_without_a_replica_are_not_explained(options):
    assert explained(deleted(**options)) is None


def source(run):
    return explained(run).cause_replicas[1:]


def test_the_source_is_unknown_after_several_requests_or_without_a_response():
    several, unanswered = deleted(), deleted()
    for node in ("n1", "n2"):
        several.exchange(5001, "n3", node, b"get k0.0", b"1000020")
    unanswered.send(5001, "n3", "n2", b"get k0.0")
    assert source(several) == source(unanswered) == []


@pytest.mark.parametrize(
    ("at", "target", "expected"),
    [(4999, "n3", ["n3"]), (5000, "n3", []), (5010, "n3", []), (5011, "n3", ["n3"]), (5005, "n1", ["n3"])],
)
def test_the_source_is_unknown_if_the_value_reached_the_reader_during_the_read(at, target, expected):
    run = deleted()
    run.send(5005, "n1", "n3", b"beat")
    run.send(at, "n2", target, VALUE)
    assert source(run) == expected


@pytest.mark.parametrize("copy", [b"encrypted", b"append 6b302e30 1000020"])
def test_with_unreadable_messages_the_source_is_known_only_if_no_data_arrived(copy):
    run = deleted(copy=copy)
    assert source(run) == ["n3"]
    run.send(5005, "n1", "n3", b"beat")
    assert source(run) == []


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ("partition", "n3 was cut off from n1 during the delete, and kept the value"),
        ("pause", "n3 was paused during the delete, and kept the value"),
        ("slow", ""),
    ],
)
def test_a_replica_that_missed_the_delete_in_an_outage(fault, cause):
    run = deleted()
    run.fault("partition", 900, 2000, "n3")
    for event in run.events[-4:]:
        event["fault"] = fault
    assert explained(run).cause == cause


@pytest.mark.parametrize(
    ("at", "replica", "key", "has_deleted"),
    [
        (1000.5, "n3", KEY, True),
        (4990, "n3", KEY, True),
        (999, "n3", KEY, False),
        (4991, "n3", KEY, False),
        (3000, "n2", KEY, False),
        (3000, None, KEY, False),
        (3000, "n3", "k1.0", False),
    ],
)
def test_a_replica_that_returned_null_after_the_delete_has_not_missed_it(at, replica, key, has_deleted):
    run = deleted()
    run.fault("partition", 900, 2000, "n3")
    reads_null(run, at, replica, key)
    run.events = [{**event, "time": round(event["time"])} for event in run.events]
    assert (explained(run).cause == "") == has_deleted


@pytest.mark.parametrize(
    ("responds", "cause"), [(True, "n3 was paused during the delete, and kept the value"), (False, "")]
)
def test_a_null_that_another_replica_supplied_says_nothing_about_the_reader(responds, cause):
    run = deleted()
    run.fault("pause", 900, 2000, "n3")
    reads_null(run, 3000, "n3")
    run.exchange(3001, "n3", "n1", b"get k0.0", b"nil", None if responds else 4000)
    assert explained(run).cause == cause


@pytest.mark.parametrize(("null_at", "is_named"), [(1500, True), (3000, False)])
def test_a_restart_counts_only_after_the_last_sign_of_the_delete(null_at, is_named):
    run = deleted("n1")
    run.fault("kill", 2000, 2100, "n1")
    reads_null(run, null_at, "n1")
    assert explained(run).cause == ("n1 had the deleted value again after it restarted" if is_named else "")


@pytest.mark.parametrize("was_seen_gone", [True, False])
def test_a_restart_that_spared_a_later_write_counts_only_if_the_delete_was_seen(was_seen_gone):
    run = deleted("n1")
    if was_seen_gone:
        reads_null(run, 1200, "n1")
    run.operation(1500, 1510, "n1", "write", "k1.0", 1_000_030)
    run.fault("kill", 2000, 2100, "n1")
    run.operation(3000, 3010, "n1", "read", "k1.0", None, result=1_000_030)
    assert bool(explained(run).cause) == was_seen_gone


@pytest.mark.parametrize(
    ("file", "event"), [("key-k0.0", "a power loss had undone an unsynced delete"), ("lock", "it restarted")]
)
def test_an_undone_delete_of_the_file_of_the_key_is_the_cause(file, event):
    run = deleted("n1")
    run.fault("kill", 2000, 2100, "n1")
    run.events[-3]["evidence"]["measurements"] = [{"replica": "n1", "file": file, "entry": f"delete of {file}"}]
    assert explained(run).cause == f"n1 had the deleted value again after {event}"


def test_the_last_new_leader_is_blamed_if_it_missed_the_delete():
    run = deleted("n2")
    run.fault("pause", 900, 1500, "n3")
    run.leaders += [(2000, "n2"), (2500, "n1"), (3000, "n3")]
    explanation = explained(run)
    assert (explanation.cause, explanation.facts[1]) == snapshot(
        ("n3 took over without the delete", "n3 was paused during the delete, and had become the leader by 3.000 s.")
    )


def test_the_replica_that_applied_the_delete_has_not_missed_it():
    run = deleted("n2", deleter="n3", has_roles=True)
    run.fault("pause", 900, 1005, "n3")
    run.leaders.append((3000, "n3"))
    assert explained(run).cause == ""


@pytest.mark.parametrize(
    ("at", "has_roles", "is_named"),
    [(1009, False, False), (1010, False, True), (5000, False, True), (5001, False, False), (3000, True, False)],
)
def test_without_a_leader_a_value_that_came_back_between_the_delete_and_the_read_is_the_cause(at, has_roles, is_named):
    run = deleted(has_roles=has_roles)
    run.send(at, "n2", "n1", VALUE)
    assert explained(run).cause == ("n2 sent the deleted value back to n1" if is_named else "")


def test_the_value_may_also_come_back_to_the_reader():
    run = deleted(has_roles=False)
    reads_null(run, 2000, "n3")
    run.send(3000, "n2", "n3", VALUE)
    explanation = explained(run)
    assert explanation.facts[1] == "n2 sent 1000020 to n3 at 3.000 s."
    assert [message.time for message in explanation.messages] == [ms(3000)]


def test_the_reply_to_a_read_has_not_sent_the_value_back():
    run = deleted(has_roles=False)
    run.operation(3000, 3010, "n1", "read", KEY, None, result=OLD)
    run.exchange(3001, "n1", "n2", b"get k0.0", b"1000020")
    assert explained(run).cause == ""
