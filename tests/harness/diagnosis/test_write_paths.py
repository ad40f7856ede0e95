"""Who had a missed write when, and whose state the read shows. `MissedRun` describes the history."""

import pytest

from tests.support.packet_runs import KEY, NEW, OLD, OTHER, ms
from tests.support.write_paths import MissedRun

BOTH = ("n2", "n3")


def test_the_path_of_a_forwarded_write_begins_at_the_leader():
    path = MissedRun(copies=["n1"], writer="n2").path()
    assert (path.origin, path.origin_ns, path.update("n3").forwarder) == ("n1", ms(1002), "n2")
    assert path.holders(ms(9000)) == {"n1": ms(1002)}


def test_a_replica_has_the_write_from_its_first_copy_on_and_the_origin_always():
    run = MissedRun(copies=["n2"])
    run.copy(1500, "n1", "n2")
    path = run.path()
    assert [list(path.holders(ms(at))) for at in (0, 1001, 1002)] == [["n1"], ["n1"], ["n1", "n2"]]


@pytest.mark.parametrize(("at", "expected"), [(996, True), (997, False)])
def test_a_replica_lacks_the_write_only_beyond_the_uncertainty_of_the_clock(at, expected):
    assert MissedRun(copies=["n2"]).path(uncertainty_ns=ms(5)).lacks("n2", ms(at)) == expected


def test_a_replica_that_may_have_got_the_write_unseen_does_not_lack_it():
    run = MissedRun()
    run.send(2000, "n1", "n2", bytes(500))
    path = run.path(is_plain=False)
    assert [path.lacks(node, ms(3000)) for node in BOTH] == [False, True]


def test_a_service_with_the_write_is_no_copy():
    path = MissedRun(copies=BOTH).path(parts={"n1": "server", "n2": "server", "n3": "cache"})
    assert path.copies(ms(2000)) == ["n1", "n2"]


@pytest.mark.parametrize(("replicas", "expected"), [(3, True), (4, False)])
def test_a_majority_is_more_than_half(replicas, expected):
    parts = {f"n{number}": "server" for number in range(1, replicas + 1)}
    path = MissedRun().path(parts=parts)
    assert (path.is_majority(["n1"]), path.is_majority(["n1", "n2"])) == (False, expected)


# ---- An origin that may only have passed the write on


@pytest.mark.parametrize(
    ("has_roles", "copies", "expected"), [(False, ["n2"], True), (True, ["n2"], False), (False, BOTH, False)]
)
def test_without_roles_an_origin_that_sent_the_write_to_one_replica_may_have_relayed_it(has_roles, copies, expected):
    assert MissedRun(copies=copies, has_roles=has_roles).path().may_have_relayed == expected


def test_the_only_peer_is_a_replica_and_no_leader_behind_a_relay():
    run = MissedRun("n2", ["n2"], has_roles=False)
    assert not run.path(parts={"n1": "server", "n2": "server"}).may_have_relayed


@pytest.mark.parametrize(("back_at", "expected"), [(5000, False), (5001, True)])
def test_an_origin_that_got_the_write_back_before_the_read_has_it(back_at, expected):
    run = MissedRun(copies=["n2"], has_roles=False)
    run.copy(back_at, "n2", "n1")
    assert run.path().may_have_relayed == expected


@pytest.mark.parametrize(("copies", "expected"), [(BOTH, True), ((), False)])
def test_in_a_ring_an_origin_may_have_relayed_the_write_to_several_owners(copies, expected):
    run = MissedRun(copies=copies, has_roles=False)
    run.operation(200, 210, "n1", "write", "k1.0", OTHER)
    run.copy(202, "n1", "n2", OTHER)
    assert run.path().may_have_relayed == expected


@pytest.mark.parametrize(("until", "keepers"), [(1001, ["n1"]), (1002, ["n2"])])
def test_a_relay_keeps_the_write_only_until_it_has_passed_it_on(until, keepers):
    assert MissedRun(copies=["n2"], has_roles=False).path().keepers(ms(until)) == keepers


def test_an_origin_that_usually_replicates_its_writes_keeps_them():
    run = MissedRun(copies=["n2"], has_roles=False)
    run.operation(200, 210, "n1", "write", KEY, OTHER)
    for replica in BOTH:
        run.copy(202, "n1", replica, OTHER)
    assert run.path().keepers(ms(2000)) == ["n1", "n2"]


# ---- Whose state the read shows


@pytest.mark.parametrize(("response_at", "source"), [(5000, "n2"), (5010, "n2"), (5011, "n3")])
def test_a_read_shows_the_state_of_the_only_consulted_replica_if_that_sent_its_result(response_at, source):
    run = MissedRun()
    run.consult("n2", at=5000, response_at=response_at)
    assert run.path().source == source


@pytest.mark.parametrize(("body", "expected"), [(b"null", True), (b"%d" % OLD, False), (None, False)])
def test_an_empty_result_comes_only_from_a_response_without_a_value(body, expected):
    run = MissedRun(result=None)
    run.consult("n2", body)
    assert run.path().has_responded("n2") == expected


def test_a_list_may_come_from_a_response_with_other_values():
    run = MissedRun(result=[OLD])
    run.consult("n2")
    assert run.path().has_responded("n2")


@pytest.mark.parametrize(("at", "expected"), [(4999, True), (5000, False), (5060, False), (5061, True)])
def test_a_replica_that_sent_the_write_during_the_read_or_just_after_it_does_not_lack_it(at, expected):
    run = MissedRun(copies=["n2"])
    run.consult("n2")
    run.copy(at, "n2", "n3")
    path = run.path()
    assert (path.has_responded("n2"), path.has_responded_without_write("n2")) == (expected, expected)


@pytest.mark.parametrize(("body", "expected"), [(b"null", True), (b'{"index": 17}', False)])
def test_a_response_with_another_state_than_the_result_also_lacks_the_write(body, expected):
    run = MissedRun()
    run.consult("n2", body)
    assert run.path().has_responded_without_write("n2") == expected


def test_any_answer_to_a_forwarded_cas_shows_the_state_of_its_sender():
    run = MissedRun(f="cas", value=[OLD, OTHER], result=True)
    run.exchange(5001, "n3", "n1", b"cas 1000020 2000001", b"ok")
    path = run.path()
    assert (path.source, path.is_source_known, path.has_responded_without_write("n1")) == ("n1", True, True)


def test_the_source_is_unknown_if_a_consulted_replica_has_not_responded():
    run = MissedRun()
    run.consult("n2", None)
    assert not run.path().is_source_known


@pytest.mark.parametrize(
    ("at", "target", "is_known"),
    [(4999, "n3", True), (5000, "n3", False), (5010, "n3", False), (5011, "n3", True), (5005, "n2", True)],
)
def test_the_source_is_unknown_if_the_result_reached_the_reader_during_the_read(at, target, is_known):
    run = MissedRun()
    run.copy(at, "n1", target, OLD)
    assert run.path().is_source_known == is_known


@pytest.mark.parametrize("has_heard", [False, True])
def test_with_encoded_keys_any_data_may_have_been_the_response_to_a_forwarded_read(has_heard):
    run = MissedRun()
    run.send(1002, "n1", "n2", b"append 6b302e30 1000025")
    if has_heard:
        run.heartbeat("n2")
    assert run.path().is_source_known != has_heard


def test_the_state_of_a_relay_is_no_known_source():
    assert not MissedRun("n1", ["n2"], has_roles=False).path().is_source_known


@pytest.mark.slow
@pytest.mark.parametrize(("resumed", "heard"), [(4900, ["n2", "n1"]), (4899, ["n1"])])
def test_a_replica_that_has_just_resumed_reads_what_arrived_during_its_pause(resumed, heard):
    run = MissedRun()
    run.fault("pause", 3000, resumed, "n3")
    run.heartbeat("n4", at=2999)
    run.heartbeat("n2", at=3000)
    run.heartbeat("n1")
    assert run.path().heard == heard


def test_a_pause_during_the_read_does_not_shorten_it():
    run = MissedRun()
    run.fault("pause", 5005, 5008, "n3")
    run.heartbeat("n2", at=5001)
    assert run.path().heard == ["n2"]


# ---- Replicas that have kept the write across a restart, which lasts from 2000 to 2100


@pytest.fixture
def restarted():
    run = MissedRun(copies=["n2"])
    run.restart("n2")
    return run


@pytest.mark.slow
@pytest.mark.parametrize(("at", "source", "expected"), [(2001, "n2", True), (2000, "n2", False), (3000, "n1", False)])
def test_a_replica_that_sends_the_write_after_its_restart_has_kept_it(restarted, at, source, expected):
    restarted.copy(at, source, "n3")
    assert restarted.path().has_kept("n2") == expected


@pytest.mark.slow
@pytest.mark.parametrize(("at", "replica", "expected"), [(2001, "n2", True), (2000, "n2", False), (3000, "n1", False)])
def test_a_replica_that_returns_the_write_after_its_restart_has_kept_it(restarted, at, replica, expected):
    restarted.shows(at, replica)
    assert restarted.path().has_kept("n2") == expected


@pytest.mark.slow
@pytest.mark.parametrize(("received_at", "expected"), [(2000, True), (2500, False), (3000, False), (3001, True)])
def test_a_replica_that_got_the_write_again_need_not_have_kept_it(restarted, received_at, expected):
    restarted.copy(received_at, "n1", "n2")
    restarted.copy(3000, "n2", "n3")
    assert restarted.path().has_kept("n2") == expected


@pytest.mark.slow
def test_a_cas_from_the_value_does_not_show_that_its_replica_has_kept_it(restarted):
    restarted.operation(3000, 3010, "n2", "cas", KEY, [NEW, OTHER], result=True)
    restarted.send(3001, "n2", "n1", b"cas 1000025 2000001")
    assert not restarted.path().has_kept("n2")


@pytest.mark.slow
@pytest.mark.parametrize(("replica", "back", "expected"), [("n2", 5010, False), ("n2", 5011, True), ("n1", 5000, True)])
def test_only_the_last_restart_of_the_replica_before_the_read_counts(restarted, replica, back, expected):
    restarted.copy(3000, "n2", "n3")
    restarted.restart(replica, at=4000, back=back)
    assert restarted.path().has_kept("n2") == expected


# ---- Leaders without the write


def successor(run, **options):
    takeover = run.path(**options).takeover
    return takeover and takeover.replica


@pytest.mark.slow
@pytest.mark.parametrize(("arrival", "expected"), [(5010, None), (5011, "n2")])
def test_a_new_leader_counts_if_it_lacked_the_write_until_the_end_of_the_read(arrival, expected):
    run = MissedRun()
    run.leaders.append((3000, "n2"))
    run.copy(arrival, "n1", "n2")
    assert successor(run) == expected


@pytest.mark.parametrize(("snapshot_at", "expected"), [(3000, None), (3001, "n2")])
def test_a_new_leader_must_certainly_have_lacked_the_write_when_it_took_over(snapshot_at, expected):
    run = MissedRun()
    run.leaders.append((3000, "n2"))
    run.send(snapshot_at, "n1", "n2", bytes(500))
    assert successor(run, is_plain=False) == expected


@pytest.mark.slow
@pytest.mark.parametrize(("leader", "since", "expected"), [("n3", 5500, "n3"), ("n2", 5500, None), ("n3", 6000, None)])
def test_a_leader_that_is_noticed_just_after_the_read_counts_only_if_it_has_served_it(leader, since, expected):
    run = MissedRun()
    run.leaders.append((since, leader))
    assert successor(run) == expected


@pytest.mark.parametrize(("shown_at", "expected"), [(3000, "n2"), (3001, "n3")])
def test_a_leader_that_the_write_has_survived_does_not_count(shown_at, expected):
    run = MissedRun()
    run.leaders += [(2000, "n2"), (3000, "n3")]
    run.shows(shown_at, "n1")
    assert successor(run) == expected


@pytest.mark.slow
def test_the_leader_of_another_part_does_not_count():
    run = MissedRun()
    run.leaders.append((3000, "n2"))
    assert successor(run, parts={"n1": "server", "n2": "cache", "n3": "server"}) is None


@pytest.mark.parametrize(
    ("options", "is_temporary"),
    [
        ({}, True),
        ({"is_lost": True}, False),
        ({"anomaly": "missing write"}, False),
        ({"anomaly": "missing delete"}, False),
    ],
)
def test_a_write_that_is_gone_was_not_missed_temporarily(options, is_temporary):
    run = MissedRun()
    run.shows(6000, "n3")
    assert (run.path(**options).current_read is not None) == is_temporary
