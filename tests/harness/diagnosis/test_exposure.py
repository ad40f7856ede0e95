"""What a single fault has met in a cluster of three processes. Times are in seconds, and faults last from 10 to 20."""

import pytest

from rashomon.checking.checkers.run.client_observations import POSSIBLE_LEADERS
from rashomon.checking.checkers.run.liveness import observation
from rashomon.checking.history import counts
from rashomon.checking.history.counts import CountedKind
from rashomon.checking.history.faults import PowerReach
from rashomon.harness.diagnosis import held_rules as rules
from rashomon.harness.diagnosis.activity import Activity, Change, Source
from rashomon.harness.diagnosis.count_table import count_run
from rashomon.harness.diagnosis.exposure import Exposure
from rashomon.harness.systems.by_name import make_system
from tests.support.specs import spec_of
from tests.support.timed_trace import fault, ns

ALL = ("n1", "n2", "n3")
SPEC_BY_SIZE = {size: spec_of(replicas=size) for size in (1, 2, 3)}
ISOLATE_N1 = ["n1->n2", "n3->n1"]
READ, WRITE = CountedKind("read", False), CountedKind("write", True)


def hit(name, *targets, began=10, ended=20, **fields):
    return fault(name, began, ended, *targets, **fields)


def power_loss(outcome, *targets, **fields):
    return hit("kill", *targets or ALL, description="power fails", power_reach=PowerReach(outcome, ("a",)), **fields)


def writes(*periods, replica="n2"):
    return [Change(ns(began), ns(ended), replica) for began, ended in periods]


def exposure_of(*faults, replicas=3, leaders=(), **done):
    """`done` has the fields of an `Activity`. Each write has one byte, and is lasting unless stated otherwise."""
    for number, injection in enumerate(faults):
        injection.number = number
    changes = done.get("writes", [])
    events = [observation(POSSIBLE_LEADERS, "", list(leaders))] if leaders else []
    activity = Activity(
        **{"lasting_writes": changes, **done}, written_bytes=[*range(len(changes) + 1)], harness_events=events
    )
    spec = SPEC_BY_SIZE[replicas]
    table = count_run(activity, faults, [], spec.initial_members)
    return Exposure(spec, make_system(spec.system.name), activity, faults, table, False)


def met_by(first, *others, **options):
    return exposure_of(first, *others, **options).circumstances([first])


def count(name, *faults, **options):
    """Return a count of the first fault, or None if it does not apply."""
    return met_by(*faults, **options).by_name.get(name)


def unmet(first, *others, **options):
    return exposure_of(first, *others, **options).unmet_rules(first)


def test_a_fault_counts_once_with_its_name():
    met = met_by(hit("pause", "n1"))
    assert (met[counts.FAULTS], met.fault_names) == (1, ["pause"])


def test_the_faults_of_one_run_do_not_add_up_their_earlier_writes():
    faults = hit("pause", "n1"), hit("pause", "n2")
    assert exposure_of(*faults, writes=writes((1, 2))).circumstances(faults)[counts.WRITES] == 1


def test_the_time_without_faults_ends_with_the_first_fault():
    done = {"writes": writes((1, 2), (3, 4), (11, 12)), "dequeues": writes((5, 6), (13, 14)), "reads": [0, ns(15)]}
    met = exposure_of(hit("pause", "n1"), **done).circumstances([None])
    assert [met[name] for name in (counts.WRITES, counts.LASTING_WRITES, counts.LATER_READS)] == [2, 1, 1]
    assert exposure_of(**done).circumstances([None])[counts.WRITES] == 3


def test_a_fault_exposes_the_elements_that_were_not_dequeued_before_it():
    done = {"writes": writes((1, 2), (3, 4), (5, 6)), "dequeues": writes((7, 8), (13, 14))}
    assert count(counts.LASTING_WRITES, hit("pause", "n1"), **done) == 2


def test_operations_count_before_a_fault_and_commits_at_a_level_since_its_beginning():
    commit = CountedKind.of_transaction(True, "serializable")
    times = {Source("n1", "", kind): [0, ns(15), ns(25), ns(26)] for kind in (WRITE, commit)}
    met = met_by(hit("pause", "n1"), kinds={WRITE, commit}, times_by_source=times)
    assert (met[WRITE.name], met[commit.name]) == (1, 3)


def test_writes_are_recent_from_half_a_second_before_a_fault():
    assert count(counts.RECENT_WRITES, hit("pause", "n1"), writes=writes((1, 9.499999999), (2, 9.5), (3, 19))) == 2


# ---- Replication


def test_a_write_during_a_fault_begins_and_ends_within_it():
    done = writes((9, 11), (10, 11), (19, 19.5), (19, 20), (20, 21))
    assert count(counts.WRITES_DURING, hit("pause", "n1"), writes=done) == 2
    assert count(counts.WRITES_DURING, hit("pause", "n1", ended=None), writes=done) == 4


@pytest.mark.parametrize(("replicas", "expected"), [(1, None), (2, 0)])
def test_a_single_server_has_nothing_to_replicate(replicas, expected):
    assert count(counts.WRITES_DURING, hit("pause", "n1"), replicas=replicas) == expected


@pytest.mark.parametrize(
    ("injection", "missed"),
    [
        (hit("pause", "n1"), 1),
        (hit("partition", "n1", links=["client->n1", "n1->n2"]), 1),
        (hit("partition", "n1", links=["client->n1"]), 0),
        (hit("slow", "n1", links=ISOLATE_N1), 0),
    ],
)
def test_only_a_fault_that_separates_servers_makes_them_miss_writes(injection, missed):
    assert count(counts.MISSED_WRITES, injection, writes=writes((11, 12))) == missed


@pytest.mark.parametrize(
    ("injection", "expected"),
    [
        (hit("pause", "n1"), 2),
        (hit("pause", *ALL), None),
        (hit("partition", links=ISOLATE_N1), None),
        (hit("slow", "n1"), None),
    ],
)
def test_without_a_known_leader_the_writes_at_the_spared_replicas_are_counted(injection, expected):
    done = [*writes((11, 12), (13, 14)), *writes((15, 16), replica="n1")]
    assert count(counts.WRITES_ELSEWHERE, injection, writes=done) == expected


@pytest.mark.parametrize(
    ("writer", "reader", "kind", "expected"),
    [
        ("n2", "n1", READ, 1),
        ("n2", "n1", CountedKind(counts.DEQUEUE, True), 1),
        ("n2", "n1", WRITE, 0),
        ("n2", "n3", READ, 0),
        ("n1", "n3", READ, 1),
    ],
)
def test_later_reads_count_at_the_replicas_that_have_missed_writes(writer, reader, kind, expected):
    done = {"writes": writes((11, 12), replica=writer), "times_by_source": {Source(reader, "", kind): [ns(15), ns(25)]}}
    assert count(counts.CAUGHT_UP_READS, hit("partition", "n1", links=ISOLATE_N1), **done) == expected


@pytest.mark.parametrize(("possible", "leaders"), [([], []), (["n2"], ["leader"])])
def test_a_single_possible_leader_is_named_by_its_role(possible, leaders):
    assert exposure_of(leaders=possible).leaders == leaders


@pytest.mark.parametrize(("links", "replicas", "hits"), [(ISOLATE_N1, 3, 1), (["n1->n2"], 3, 0), (["n1->n2"], 2, 1)])
def test_a_partition_hits_the_leader_if_it_leaves_it_without_a_majority(links, replicas, hits):
    partition = hit("partition", "n1", links=links, roles={"n1": "leader"})
    assert count(counts.LEADER_HITS, partition, leaders=["n1"], replicas=replicas) == hits


# ---- Stops


@pytest.mark.parametrize(
    ("rows", "clean"),
    [
        ([{"was_killed": False, "exit_code": code, "signal": "SIGTERM"} for code in (None, 0, 143, 1)], 3),
        ([{"was_killed": True}, {}], None),
    ],
)
def test_the_exits_without_an_error_after_a_signal_are_counted(rows, clean):
    assert count(counts.CLEAN_EXITS, hit("restart", "n1", measurements=rows)) == clean


@pytest.mark.parametrize(
    ("restart", "expected"),
    [
        (hit("kill", "n1", began=5, ended=11), 1),
        (hit("kill", "n1", began=5, ended=10), 0),
        (hit("kill", "n2", began=30, ended=31), 0),
        (hit("kill", "n1", began=30, ended=31, proof="ineffective"), 0),
        (hit("restart", "n1", began=30, ended=31), 1),
        (hit("replace", "n1", began=30, ended=31), 1),
        (hit("pause", "n1", began=30, ended=31), 0),
        (hit("sync-fails", "n1", began=30, ended=31, exited=["n1"]), 1),
    ],
)
def test_a_disk_fault_needs_a_later_restart_of_its_replicas(restart, expected):
    assert count(counts.RESTARTS_FROM_DISK, hit("disk-full", "n1"), restart) == expected


@pytest.mark.parametrize(("ended", "expected"), [(10, 1), (11, 0)])
def test_a_replica_had_restarted_before_if_it_was_back_when_the_fault_began(ended, expected):
    assert count(counts.EARLIER_RESTARTS, hit("kill", "n1", "n2"), hit("kill", "n1", began=5, ended=ended)) == expected


def test_the_files_of_a_power_loss_are_named_if_it_reached_the_data():
    torn = [{"replica": "n1", "file": "a", "left": "hole", "start": 0, "end": 9}]
    reached, missed = met_by(power_loss("reached", measurements=torn)), met_by(power_loss("no data"))
    assert (reached.data_files, missed.data_files) == (["a"], [])
    assert (reached[counts.PARTIAL_FILES], reached["hole in a file"]) == (1, 1)


@pytest.mark.parametrize(
    ("faults", "replicas", "expected"),
    [
        ([hit("restart", *ALL)], 3, 1),
        ([hit("restart", "n1")], 2, 0),
        ([hit("restart", "n1", description="n1, rolling")], 1, 1),
        ([hit("pause", "n1")], 1, 0),
        ([hit("kill", "n1"), hit("kill", "n2", began=19, ended=30)], 2, 1),
        ([hit("kill", "n1"), hit("kill", "n2", began=20, ended=30)], 2, 0),
        ([hit("kill", "n1"), hit("kill", "n2", began=5, ended=10)], 2, 0),
        ([hit("kill", "n1"), hit("pause", "n2")], 2, 0),
        ([hit("kill", "n1"), power_loss("reached", "n2")], 2, 1),
        ([power_loss("reached", "n1"), hit("kill", "n2")], 2, 0),
        ([hit("kill", "n1"), hit("kill", "n2", ended=15), hit("kill", "n3", began=15)], 3, 0),
    ],
)
def test_all_replicas_must_be_down_together_from_faults_of_the_same_kind(faults, replicas, expected):
    assert count(counts.TOTAL_OUTAGES, *faults, replicas=replicas) == expected


def test_only_the_writes_before_the_last_total_outage_are_exposed():
    faults = hit("kill", "n1"), hit("kill", "n2", began=11, ended=12), hit("kill", "n2", began=14, ended=15)
    assert count(counts.LASTING_WRITES, *faults, replicas=2, writes=writes((1, 2), (12, 13), (16, 17))) == 2


# ---- Rules


def test_a_rule_that_is_not_met_has_no_details():
    expected = {rules.EARLIER_WRITE: "", rules.EFFECTIVE_FAULT: ""}
    assert expected.items() <= unmet(hit("pause", "n1", proof="unverified")).items()


@pytest.mark.parametrize(("healing", "is_met"), [("verified", True), ("failed", False), ("ineffective", False)])
def test_a_fault_must_have_been_healed(healing, is_met):
    assert (rules.HEALED not in unmet(hit("pause", "n1", healing=healing))) == is_met


@pytest.mark.parametrize(("name", "detail"), [("kill", ""), ("pause", None)])
def test_any_restart_may_have_repaired_a_problem_from_before_the_faults(name, detail):
    assert exposure_of(hit(name, "n1")).unmet_rules(None).get(rules.NO_LATER_RESTART) == detail


@pytest.mark.parametrize(
    ("name", "ended", "may_repair"),
    [("pause", 19, False), ("pause", 20, True), ("pause", None, True), ("kill", 20, False), ("kill", 21, True)],
)
def test_a_restart_that_ends_after_a_fault_may_have_caused_the_recovery(name, ended, may_repair):
    assert (rules.NO_LATER_RESTART in unmet(hit(name, "n1"), hit("kill", "n2", began=5, ended=ended))) == may_repair


@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        ([power_loss("reached")], []),
        ([power_loss("no data")], [(rules.REACHED_DATA, "")]),
        ([power_loss("no data"), power_loss("reached", began=30, ended=31)], []),
        ([power_loss("no data"), power_loss("untracked", began=30, ended=31)], [(rules.TRACKED_FILES, "a")]),
        ([power_loss("reached"), power_loss("untracked", began=20, ended=31)], []),
        ([power_loss("reached"), power_loss("untracked", began=5, ended=10)], []),
        ([power_loss("reached"), power_loss("untracked", began=19, ended=31)], [(rules.TRACKED_FILES, "a")]),
        ([hit("kill", "n1")], []),
    ],
)
def test_some_power_loss_must_reach_the_data_and_none_that_concerns_it_may_find_untracked_files(faults, expected):
    assert [item for item in unmet(*faults).items() if item[0] in (rules.REACHED_DATA, rules.TRACKED_FILES)] == expected
