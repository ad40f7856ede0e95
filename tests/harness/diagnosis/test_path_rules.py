"""Each rule names its cause only if that made the difference. `MissedRun` describes the history."""

import pytest

from rashomon.checking.history.operations import FINAL
from rashomon.harness.diagnosis.explanation import path_rules as rules
from rashomon.harness.diagnosis.explanation.path_cause import FoundCause
from tests.support.packet_runs import KEY, NEW, OLD, OTHER, ms
from tests.support.write_paths import MissedRun

BOTH = ("n2", "n3")
ALL = ("n1", "n2", "n3")
FOUR = dict.fromkeys([*ALL, "n4"], "server")
FIVE = dict.fromkeys([*ALL, "n4", "n5"], "server")


def found(rule, run, **options):
    """Return the phrase and the kind of the cause that a rule finds."""
    cause = rule(run.path(**options))
    return cause and (cause.phrase, cause.kind)


def taken_over(run, leader="n3", at=3000):
    run.leaders.append((at, leader))
    return run


def discard_at_the_last_kill(run, *replicas):
    run.record_files({replica: {"journal": ([NEW], [NEW])} for replica in replicas})


# ---- Too few copies

ALONE = ("n1 acknowledged the write before any other replica had it", "too few copies")


def test_a_write_that_only_its_origin_had():
    assert found(rules.too_few_copies, MissedRun()) == ALONE


def test_a_write_that_only_a_minority_had():
    cause = found(rules.too_few_copies, MissedRun(copies=["n2"]), parts=FIVE)
    assert cause == ("n1 acknowledged the write when only n1 and n2 had it", "too few copies")


def test_a_write_that_a_read_has_shown_was_exposed():
    run = MissedRun()
    run.shows(1001, "n1")
    assert (
        found(rules.too_few_copies, run, witness_at=1001)[0] == "n1 exposed the write before any other replica had it"
    )


@pytest.mark.parametrize("options", [{"may_lag": True}, {"parts": {"n1": "server", "n3": "cache"}}])
def test_a_system_that_may_lag_or_has_no_other_replica_needs_no_copies(options):
    assert found(rules.too_few_copies, MissedRun(), **options) is None


@pytest.mark.parametrize(("uncertainty", "expected"), [(0, ALONE), (5, None)])
def test_a_copy_within_the_uncertainty_of_the_clock_may_have_been_in_time(uncertainty, expected):
    run = MissedRun()
    run.fault("partition", 900, 1012, "n1")
    run.copy(1015, "n1", "n2")
    assert found(rules.too_few_copies, run, is_lost=True, uncertainty_ns=ms(uncertainty)) == expected


def test_a_copy_that_may_be_hidden_may_have_been_in_time():
    run = MissedRun()
    run.send(1005, "n1", "n2", bytes(500))
    assert found(rules.too_few_copies, run, is_plain=False) is None


@pytest.mark.parametrize(("copy_at", "expected"), [(2400, None), (2401, ALONE)])
def test_a_majority_must_have_the_write_before_a_new_leader_can_have_been_elected(copy_at, expected):
    run = taken_over(MissedRun())
    run.copy(copy_at, "n1", "n2")
    assert found(rules.too_few_copies, run) == expected


@pytest.mark.parametrize(
    ("is_isolated", "is_lost", "restarts", "expected"),
    [(True, True, False, ALONE), (False, True, False, None), (True, False, False, None), (True, True, True, None)],
)
def test_late_copies_do_not_save_a_write_that_was_acknowledged_in_isolation(is_isolated, is_lost, restarts, expected):
    run = MissedRun()
    if is_isolated:
        run.fault("partition", 900, 1500, "n1")
    run.copy(1600, "n1", "n2")
    if restarts:
        run.restart("n2")
    assert found(rules.too_few_copies, run, is_lost=is_lost) == expected


def test_for_a_loss_a_copy_after_the_read_counts_too():
    run = MissedRun()
    run.restart("n1")
    run.copy(6000, "n1", "n2")
    assert (found(rules.too_few_copies, run), found(rules.too_few_copies, run, is_lost=True)) == (ALONE, None)


def deposed(run):
    """Let n2 take over with a copy that came after the acknowledgment."""
    run.copy(1500, "n1", "n2")
    return taken_over(run, "n2")


@pytest.mark.parametrize("reader", ["n1", "n3"])
def test_a_loss_at_a_deposed_origin_needed_more_copies(reader):
    assert found(rules.too_few_copies, deposed(MissedRun(reader)), is_lost=True, parts=FIVE) == ALONE


@pytest.mark.parametrize("reader", ["n1", "n3"])
def test_an_origin_that_has_led_throughout_has_lost_the_write_by_itself(reader):
    assert found(rules.too_few_copies, MissedRun(reader), is_lost=True) is None


@pytest.mark.parametrize(("restarted", "expected"), [(ALL, None), (BOTH, ALONE)])
def test_a_restart_of_all_replicas_deposes_nobody(restarted, expected):
    run = MissedRun("n1")
    run.restart(*restarted)
    run.send(2900, "n1", "n2", bytes(500))
    assert found(rules.too_few_copies, taken_over(run, "n2"), is_lost=True, is_plain=False) == expected


@pytest.mark.parametrize(("stopped", "at", "expected"), [("n1", 6000, ALONE), ("n1", 500, None), ("n2", 2000, None)])
def test_a_loss_needed_more_copies_if_the_origin_stopped_after_the_write(stopped, at, expected):
    run = MissedRun()
    run.restart(stopped, at=at)
    assert found(rules.too_few_copies, run, is_lost=True) == expected


def test_a_loss_needed_more_copies_whoever_has_served_the_read():
    run = MissedRun()
    run.restart("n1")
    run.consult("n2", None)
    assert found(rules.too_few_copies, run, is_lost=True) == ALONE


@pytest.mark.parametrize(("isolated", "expected"), [(["n3"], None), (["n1", "n3"], ALONE), (["n2"], ALONE)])
def test_a_majority_would_not_have_included_a_reader_that_was_cut_off(isolated, expected):
    run = MissedRun()
    for replica in isolated:
        run.fault("partition", 900, 6000, replica)
    assert found(rules.too_few_copies, run) == expected


@pytest.mark.parametrize(("leaders", "successor"), [([(500, "n2")], "n2"), ([(1500, "n2")], None)])
def test_a_successor_is_named_if_it_was_noticed_by_the_acknowledgment(leaders, successor):
    run = MissedRun()
    run.leaders += leaders
    run.deposed_until["n1"] = 2000
    clause = f", and after {successor} had replaced it as the leader" if successor else ""
    assert found(rules.too_few_copies, run)[0] == ALONE[0] + clause


def test_the_last_of_several_successors_is_named():
    run = MissedRun()
    run.leaders += [(500, "n2"), (1000, "n3")]
    run.deposed_until["n1"] = 2000
    assert found(rules.too_few_copies, run)[0].endswith("after n3 had replaced it as the leader")


# ---- A write that is never repaired


def finally_missed(**options):
    run = MissedRun(**options)
    run.events[-2][FINAL] = True
    return run


def test_a_write_that_never_reached_a_replica_after_a_fault():
    run = finally_missed()
    assert found(rules.never_repaired, run, may_lag=True) == ("the write never reached n3", "")
    run.fault("partition", 900, 2000, "n3")
    assert found(rules.never_repaired, run, may_lag=True)[0].endswith("n3, even after partition #1 had ended")


def test_only_a_system_that_may_lag_has_to_repair_and_only_by_its_final_reads():
    assert found(rules.never_repaired, finally_missed()) is None
    assert found(rules.never_repaired, MissedRun(), may_lag=True) is None


@pytest.mark.parametrize(("restarted", "is_named"), [(["n1"], True), (["n1", "n2"], False)])
def test_a_repair_needs_a_replica_with_the_write_that_never_restarted(restarted, is_named):
    run = finally_missed(copies=["n2"])
    run.restart(*restarted)
    assert bool(found(rules.never_repaired, run, may_lag=True)) == is_named


def test_a_reader_that_has_the_write_or_consults_others_needs_no_repair():
    consulting = finally_missed()
    consulting.consult("n2", None)
    for run in (consulting, finally_missed(copies=["n3"])):
        assert found(rules.never_repaired, run, may_lag=True) is None


# ---- Elections

ELECTED = "n3 took over without the write"


@pytest.mark.parametrize(
    ("copy_at", "options", "expected"),
    [
        (1010, {}, (f"{ELECTED}, although a majority had received it", "election")),
        (1011, {}, (f"{ELECTED}, although a majority had received it", "")),
        (3001, {}, (ELECTED, "")),
        (1010, {"parts": FOUR}, (ELECTED, "")),
        (1010, {"parts": {"n1": "server", "n2": "cache", "n3": "server"}}, (ELECTED, "")),
    ],
)
def test_an_election_is_the_whole_cause_if_a_majority_had_the_write_when_it_was_acknowledged(
    copy_at, options, expected
):
    run = taken_over(MissedRun())
    run.copy(copy_at, "n1", "n2")
    assert found(rules.elected_without_write, run, **options) == expected


@pytest.mark.parametrize(("parts", "kind"), [(None, "restart"), (FOUR, "")])
def test_a_restart_before_the_election_may_have_lost_the_write(parts, kind):
    run = taken_over(MissedRun(copies=["n2"]))
    run.restart("n2")
    cause = found(rules.elected_without_write, run, parts=parts)
    assert cause == (f"{ELECTED}, after n2 had received it and restarted", kind)


# ---- Restarts of all replicas with the write


def after_restart_of_holders(restarted=("n1", "n2"), heard="n1"):
    run = MissedRun(copies=["n2"])
    run.restart(*restarted)
    run.heartbeat(heard)
    return run


def test_all_replicas_with_the_write_restarted_and_none_passed_it_on():
    cause = found(rules.lost_by_all_holders, after_restart_of_holders(), is_lost=True)
    assert cause == ("n1 and n2 had received the write and restarted, and it never reached n3", "restart")


@pytest.mark.parametrize("options", [{"restarted": ["n1"]}, {"heard": "n4"}])
def test_restarts_explain_nothing_if_a_holder_kept_running_or_none_could_reach_the_reader(options):
    assert found(rules.lost_by_all_holders, after_restart_of_holders(**options), is_lost=True) is None


def test_restarts_explain_nothing_if_the_write_reached_the_reader_later():
    run = after_restart_of_holders()
    run.copy(6000, "n4", "n2")
    run.copy(500, "n1", "n3", OLD)
    run.copy(1003, "n1", "n3", arrival=6000)
    assert found(rules.lost_by_all_holders, run, is_lost=True) is None


def test_restarts_explain_nothing_if_the_source_is_unknown_or_may_have_the_write():
    consulting, with_snapshot = after_restart_of_holders(), after_restart_of_holders()
    consulting.consult("n2", None)
    with_snapshot.send(1500, "n1", "n3", bytes(500))
    assert found(rules.lost_by_all_holders, consulting, is_lost=True) is None
    assert found(rules.lost_by_all_holders, with_snapshot, is_lost=True, is_plain=False) is None


MISSING = "had received the write, and it was missing after"


@pytest.fixture
def replicated():
    return MissedRun(copies=BOTH)


def test_a_proxy_neither_holds_a_write_nor_answers_a_read():
    run = MissedRun()
    run.copy(1002, "n1", "n4")
    for replica in ("n2", "n3"):
        run.copy(1004, "n4", replica)
    run.restart(*ALL)
    run.consult("n4")
    proxies = frozenset({"n4"})
    assert run.path(proxies=proxies).source == run.reader
    cause = found(rules.missing_after_restarts, run, is_lost=True, proxies=proxies)
    assert cause == (f"n1, n2 and n3 {MISSING} a restart", "restart")


def test_a_write_that_is_gone_after_all_its_holders_have_restarted(replicated):
    replicated.restart(*ALL)
    assert found(rules.missing_after_restarts, replicated, is_lost=True) == (
        f"n1, n2 and n3 {MISSING} a restart",
        "restart",
    )
    assert found(rules.missing_after_restarts, replicated) is None


@pytest.mark.parametrize(
    ("discarded", "event"), [(BOTH, "a power loss had discarded unsynced writes"), (["n2"], "a restart")]
)
def test_a_power_loss_is_named_if_it_discarded_the_write_at_all_blamed_replicas(replicated, discarded, event):
    replicated.restart(*ALL)
    discard_at_the_last_kill(replicated, *discarded)
    replicated.consult("n2")
    assert found(rules.missing_after_restarts, replicated) == (f"n2 and n3 {MISSING} {event}", "restart")


def test_one_holder_that_kept_running_rules_out_the_restarts(replicated):
    replicated.restart(*BOTH)
    assert found(rules.missing_after_restarts, replicated, is_lost=True) is None


@pytest.mark.parametrize(("sent_at", "is_named"), [(5010, False), (5011, True)])
def test_the_restarts_must_follow_the_last_message_with_the_write_before_the_read(replicated, sent_at, is_named):
    replicated.restart(*ALL)
    replicated.consult("n2")
    replicated.copy(sent_at, "n1", "n2")
    assert bool(found(rules.missing_after_restarts, replicated)) == is_named


def test_the_restarts_must_follow_the_last_read_that_showed_the_write(replicated):
    replicated.restart(*ALL)
    replicated.consult("n2")
    replicated.shows(3000, "n1")
    assert found(rules.missing_after_restarts, replicated) is None


# ---- A restart after a partition

RESTART = FoundCause("restarted", kind="restart")
CUT_OFF = "n1 acknowledged the write while it was cut off from the majority"


def acknowledged_in_isolation(restart_at=4500, healed=2000, **options):
    run = MissedRun("n1", **options)
    run.fault("partition", 400, healed, "n1")
    run.restart("n1", at=restart_at)
    return run


def confirmed(run):
    return rules.confirm_restart(run.path(is_lost=True), RESTART)


@pytest.mark.parametrize(
    ("leaders", "expected"),
    [
        ([(500, "n2")], FoundCause(CUT_OFF, kind="too few copies")),
        ([(4500, "n2")], FoundCause(CUT_OFF, kind="too few copies")),
        ([(5000, "n2")], RESTART),
        ([], RESTART),
    ],
)
def test_a_leader_that_was_deposed_before_its_restart_may_have_given_up_the_write(leaders, expected):
    run = acknowledged_in_isolation()
    run.leaders += leaders
    assert confirmed(run) == expected


@pytest.mark.parametrize(
    ("restart_at", "copy_at", "expected"),
    [
        (2000, None, FoundCause(CUT_OFF)),
        (1999, None, FoundCause("restarted")),
        (4500, 4500, RESTART),
        (4500, 4501, FoundCause(CUT_OFF)),
    ],
)
def test_without_roles_a_restart_is_the_cause_if_a_majority_had_got_the_write(restart_at, copy_at, expected):
    run = acknowledged_in_isolation(restart_at, has_roles=False)
    for replica in BOTH if copy_at else ():
        run.copy(copy_at, "n1", replica)
    assert confirmed(run) == expected


@pytest.mark.parametrize(("shown_at", "expected"), [(4000, FoundCause(CUT_OFF)), (4001, RESTART)])
def test_a_write_that_was_read_well_after_the_partition_existed_until_the_restart(shown_at, expected):
    run = acknowledged_in_isolation(has_roles=False)
    run.shows(shown_at, "n1")
    assert confirmed(run) == expected


def test_a_write_that_a_power_loss_discarded_existed_until_the_restart():
    run = acknowledged_in_isolation(has_roles=False)
    discard_at_the_last_kill(run, "n1")
    assert confirmed(run) == RESTART


@pytest.mark.parametrize(("healed", "kind"), [(5010, ""), (5011, "restart")])
def test_a_partition_that_outlasts_the_read_has_rolled_nothing_back(healed, kind):
    assert confirmed(acknowledged_in_isolation(healed=healed, has_roles=False)).kind == kind


def test_a_partition_leaves_a_cause_alone_if_no_holder_restarted():
    run = MissedRun("n1", has_roles=False)
    run.fault("partition", 400, 2000, "n1")
    assert confirmed(run) == RESTART


@pytest.mark.parametrize(("killed_at", "kind"), [(1009, "restart"), (1010, ""), (1011, "restart")])
def test_an_acknowledgment_at_the_moment_of_a_kill_leaves_the_kind_of_cause_open(replicated, killed_at, kind):
    replicated.restart(*BOTH, at=killed_at)
    assert confirmed(replicated) == FoundCause("restarted", kind=kind)


# ---- A state without the write has prevailed

CONTINUED = "a majority had received the write, but the cluster continued from n3's state without it"


def replicating(copies=("n2",)):
    """Return a run without roles, in which n1 is known to keep its writes."""
    run = MissedRun(copies=copies, has_roles=False)
    run.operation(200, 210, "n1", "write", KEY, OTHER)
    for replica in BOTH:
        run.copy(202, "n1", replica, OTHER)
    return run


def prevailed(run, **options):
    cause = rules.state_without_write_prevailed(run.path(**{"is_lost": True, **options}))
    return cause and cause.phrase


def test_without_roles_the_user_is_told_how_to_see_who_took_over():
    assert rules.state_without_write_prevailed(replicating().path(is_lost=True)) == FoundCause(
        CONTINUED,
        "If the system has a leader, add `leader_role` and a `role` operation to its description to see who took over.",
    )


@pytest.mark.parametrize(("restart_at", "expected"), [(2000, f"{CONTINUED}, after n2 had restarted"), (6000, None)])
def test_a_restart_before_the_read_is_named_and_one_after_it_may_be_the_real_loss(restart_at, expected):
    run = replicating()
    run.restart("n2", at=restart_at)
    assert prevailed(run) == expected


@pytest.mark.parametrize(
    "options", [{"is_lost": False}, {"parts": FOUR}, {"parts": {"n1": "server", "n2": "server", "n3": "cache"}}]
)
def test_a_state_prevails_only_if_it_is_that_of_a_peer_and_a_majority_had_the_lost_write(options):
    assert prevailed(replicating(), **options) is None


@pytest.mark.parametrize("has_roles", [True, False])
def test_no_state_prevails_if_roles_show_no_takeover_or_the_origin_was_only_a_relay(has_roles):
    assert prevailed(MissedRun(copies=["n2"], has_roles=has_roles)) is None


def test_no_state_prevails_that_has_the_write_or_is_unknown():
    consulting = replicating()
    consulting.consult("n2", None)
    assert prevailed(consulting) is prevailed(replicating(BOTH)) is None


# ---- A write that had not reached the source

OWN_COPY = "n3 answered from its own copy"


def test_a_reader_that_the_write_had_not_reached():
    run = MissedRun()
    assert found(rules.not_received, run) == (f"{OWN_COPY} before the write had reached it", "not received")
    assert found(rules.not_received, run, is_lost=True) is None


@pytest.mark.parametrize(
    ("name", "ended", "outage"),
    [
        ("partition", 5010, "while it was cut off"),
        ("partition", 5009, "after it was cut off"),
        ("pause", 2000, "after it was paused"),
    ],
)
@pytest.mark.parametrize("has_heard", [False, True])
def test_the_fault_that_kept_the_write_from_the_reader_is_named(name, ended, outage, has_heard):
    run = MissedRun()
    run.fault(name, 900, ended, "n3")
    if has_heard:
        run.heartbeat("n2")
    action = "n3 answered without the write" if has_heard else OWN_COPY
    assert found(rules.not_received, run) == (f"{action} {outage}", "not received")


@pytest.mark.parametrize("name", ["partition", "slow"])
def test_a_reader_in_the_majority_or_behind_a_slow_link_was_not_cut_off(name):
    run = MissedRun()
    run.fault("partition", 900, 6000, "n1" if name == "partition" else "n3")
    for event in run.events[-4:]:
        event["fault"] = name
    assert found(rules.not_received, run)[0] == f"{OWN_COPY} before the write had reached it"


def test_two_leaders_are_named():
    run = taken_over(MissedRun(), at=1000)
    run.deposed_until["n1"] = 2000
    run.fault("pause", 200, 300, "n2")
    assert found(rules.not_received, run)[0].startswith(f"n1 and n3 were both leaders, and {OWN_COPY} before")


@pytest.mark.parametrize(("f", "name"), [("read", "read"), ("list", "read"), ("poll", "poll")])
def test_a_write_that_arrived_during_the_read(f, name):
    run = MissedRun(f=f)
    run.copy(5005, "n1", "n3")
    assert found(rules.not_received, run) == (f"the write reached n3 only during the {name}", "")


def test_a_write_that_may_have_arrived_unseen_during_the_read_is_no_cause():
    run = MissedRun()
    run.send(5005, "n1", "n3", bytes(500))
    assert found(rules.not_received, run, is_plain=False) is None


ONLY_N2 = "n3 answered after hearing only from n2, which the write had not reached"


@pytest.mark.parametrize(
    ("status_by_node", "phrase"),
    [
        ({"n1": None, "n2": 200}, ONLY_N2),
        ({"n1": 503, "n2": 200}, f"{ONLY_N2}, apart from an error from n1"),
        ({"n1": 503, "n2": None}, f"{OWN_COPY} after an error from n1"),
        ({"n1": None, "n2": None}, f"{OWN_COPY} without hearing from another replica"),
    ],
)
def test_a_quorum_read_that_heard_from_no_replica_with_the_write(status_by_node, phrase):
    run = MissedRun()
    for node, status in status_by_node.items():
        run.consult(node, status and b"null", status=status)
    assert found(rules.not_received, run) == (phrase, "not received")


def test_a_cas_or_a_reader_with_an_unknown_source_is_no_quorum_read():
    cas, unknown = MissedRun(f="cas", value=[OLD, OTHER], result=True), MissedRun()
    cas.send(5001, "n3", "n1", b"cas 1000020 2000001")
    unknown.copy(5005, "n2", "n3", OLD)
    assert found(rules.not_received, cas) is found(rules.not_received, unknown) is None


# ---- A source that had received the write

OLDER_STATE = FoundCause("n3 had already received the write, but answered from an older state")


def after_receipt(run, **options):
    return rules.missing_after_receipt(run.path(**options))


@pytest.mark.parametrize(("arrival", "expected"), [(4995, OLDER_STATE), (4996, None)])
def test_the_write_must_have_arrived_before_the_read_beyond_the_uncertainty_of_the_clock(arrival, expected):
    run = MissedRun()
    run.copy(arrival, "n1", "n3")
    assert after_receipt(run, uncertainty_ns=ms(5)) == expected


def test_a_restart_of_the_source_is_named_with_the_stops_of_the_other_holders(replicated):
    replicated.restart(*BOTH)
    assert after_receipt(replicated) == FoundCause(
        "n3 had received the write, restarted, and then lacked it", "n2 was killed at 2.000 s.", kind="restart"
    )


def test_a_restart_before_the_last_copy_is_no_cause(replicated):
    replicated.restart("n3")
    replicated.copy(3000, "n1", "n3")
    assert after_receipt(replicated) == OLDER_STATE


def test_only_the_reader_itself_is_known_to_have_answered_temporarily(replicated):
    replicated.restart("n2")
    replicated.consult("n2")
    replicated.shows(6000, "n3")
    assert after_receipt(replicated).phrase == "n2 had received the write, restarted, and then lacked it"


PAUSED = FoundCause(
    f"{OWN_COPY} after it was paused", "n3 was paused when the write arrived (pause #1), and may not have read it."
)


@pytest.mark.parametrize(
    ("began", "ended", "expected"), [(900, 4900, PAUSED), (900, 4899, OLDER_STATE), (1003, 4900, OLDER_STATE)]
)
def test_a_replica_that_has_just_resumed_may_not_have_read_the_write(replicated, began, ended, expected):
    replicated.fault("pause", began, ended, "n3")
    assert after_receipt(replicated) == expected


def test_a_pause_explains_no_loss_and_no_read_at_the_origin(replicated):
    at_origin = MissedRun("n1")
    for run in (replicated, at_origin):
        run.fault("pause", 900, 4900, run.reader)
    assert after_receipt(replicated, is_lost=True) == FoundCause(
        "n3 had already received the write, but did not keep it"
    )
    assert after_receipt(at_origin).phrase == "n1 had already received the write, but answered from an older state"


@pytest.mark.parametrize(("restarted", "at", "is_named"), [("n1", 6000, False), ("n1", 500, True)])
def test_the_source_is_not_blamed_for_a_loss_if_another_holder_restarted_later(replicated, restarted, at, is_named):
    replicated.restart(restarted, at=at)
    assert bool(after_receipt(replicated, is_lost=True)) == is_named


def test_a_source_that_had_shown_the_write_went_back(replicated):
    for at, replica in [(2000, "n3"), (3000, "n3"), (4000, "n2")]:
        replicated.shows(at, replica)
    assert after_receipt(replicated) == FoundCause(
        "n3 had the write, and went back to an older state", "n3 had shown 1000025 in a read that began at 3.000 s."
    )


def test_a_cas_from_the_write_does_not_show_that_its_replica_had_applied_it(replicated):
    replicated.operation(3000, 3010, "n3", "cas", KEY, [NEW, OTHER], result=True)
    assert after_receipt(replicated) == OLDER_STATE


@pytest.mark.parametrize(
    ("f", "result", "expected"), [("cas", False, None), ("cas", True, OLDER_STATE), ("remove", False, OLDER_STATE)]
)
def test_a_rejected_cas_may_be_a_repetition_in_the_current_state(f, result, expected):
    assert after_receipt(MissedRun(copies=BOTH, f=f, value=[OLD, OTHER], result=result)) == expected


@pytest.mark.parametrize(
    ("writer", "reader", "phrase"),
    [
        ("n1", "n3", "n3 had taken over before the write reached it"),
        ("n3", "n1", "n1 received the write as a former leader, and still lacked it"),
    ],
)
def test_a_write_between_two_leaders(writer, reader, phrase):
    run = taken_over(MissedRun(reader, [reader], writer=writer), at=500)
    run.deposed_until["n1"] = 2000
    line = f"{writer} was a leader when it got the write, and {reader} was a leader when the write arrived."
    assert after_receipt(run) == FoundCause(phrase, line)


def test_replicas_that_have_always_led_together_are_no_rivals(replicated):
    replicated.leaders = [(0, "n3")]
    replicated.deposed_until["n1"] = 9000
    assert after_receipt(replicated) == OLDER_STATE


# ---- An older value in the wrong order


@pytest.mark.parametrize(("at", "is_named"), [(1002, False), (1003, True), (5000, True), (5001, False)])
def test_an_older_value_must_arrive_between_the_write_and_the_read(replicated, at, is_named):
    replicated.copy(at, "n2", "n3", OLD)
    assert bool(rules._older_arrived_later(replicated.path())) == is_named


def test_an_older_value_that_came_again_is_shown_with_its_message(replicated):
    replicated.copy(2000, "n2", "n3", OLD)
    cause = after_receipt(replicated)
    assert (cause.phrase, cause.kind) == ("an older value reached n3 after the newer one", "wrong order")
    assert cause.line == "The older value 1000020 reached n3 again from n2 at 2.000 s."
    assert [message.time for message in cause.messages] == [ms(2000)]


@pytest.mark.parametrize(("reader", "again"), [("n4", ""), ("n1", " again")])
def test_an_older_value_comes_again_only_to_a_replica_that_had_it(reader, again):
    run = MissedRun(reader, ["n4"])
    run.copy(2000, "n2", reader, OLD)
    assert after_receipt(run).line == f"The older value 1000020 reached {reader}{again} from n2 at 2.000 s."


def test_an_older_value_before_the_last_copy_of_the_write_is_no_cause(replicated):
    replicated.copy(2000, "n2", "n3", OLD)
    replicated.copy(3000, "n1", "n3")
    assert after_receipt(replicated) == OLDER_STATE


def test_an_older_value_in_the_reply_to_another_read_is_no_cause(replicated):
    replicated.shows(2000, "n3", OLD)
    replicated.exchange(2001, "n3", "n2", b"get k0.0", b"value 1000020")
    assert after_receipt(replicated) == OLDER_STATE


def catching_up(*messages, at=1510):
    run = MissedRun("n4")
    for data in messages:
        run.send(at, "n1", "n4", data)
    return rules.older_value_kept_in_backlog(run.path())


def test_a_backlog_brings_both_values_in_one_message_long_after_the_write():
    assert catching_up(b"1000020 1000025") == FoundCause(
        "n4 kept an older value when it caught up",
        "The same message brought the older value 1000020 to n4.",
        kind="wrong order",
    )
    assert catching_up(b"1000020 1000025", at=1509) is None


@pytest.mark.parametrize("messages", [[b"1000020", b"1000025"], [b"1000020"], [b"1000025"]])
def test_separate_messages_are_no_backlog(messages):
    assert catching_up(*messages) is None
