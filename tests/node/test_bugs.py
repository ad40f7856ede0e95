"""Each seeded bug is detected within a few simulated runs with faults, and correct protocols cause no false alarm."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign
from rashomon.node.bugs import BUGS, HOST_BUGS, Bug, all_bugs, bugs_of, with_bugs
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.multi_paxos import MultiPaxos
from rashomon.node.registry import UnknownName
from rashomon.node.replica import BadProvision, Provision, ResolvedProvision
from tests.support.fake_network import FakeNetwork
from tests.support.faulty_runs import faulty_run_spec, find_problem
from tests.support.snapshots import message_contains, wording

NO_ORDER = "no order explains the operations"
REPORTS_DURABLE_STATE = "what an acceptor tells is what it has on disk"
EXECUTED = "what is acknowledged was executed"
SAFE_DECREE = "a decree is proposed only if no other can be chosen"
ONE_DECREE = "a slot holds one decree"
KNOWS_EVERYTHING = "knows everything that was acknowledged before"

# For each bug: the number of runs within which it is detected, and the symptoms that may reveal it.
DETECTED: dict[tuple[str, str], tuple[int, tuple[str, ...]]] = {
    ("multi-paxos", "promise-not-persisted"): (5, ("a promise never goes back", REPORTS_DURABLE_STATE)),
    ("multi-paxos", "accepted-not-persisted"): (
        8,
        (KNOWS_EVERYTHING, ONE_DECREE, "a promise never goes back", REPORTS_DURABLE_STATE),
    ),
    ("multi-paxos", "majority-off-by-one"): (2, (ONE_DECREE, EXECUTED)),
    ("multi-paxos", "new-leader-ignores-accepted"): (15, (KNOWS_EVERYTHING, ONE_DECREE, SAFE_DECREE)),
    ("multi-paxos", "lowest-ballot-wins"): (50, (ONE_DECREE, SAFE_DECREE)),
    ("multi-paxos", "same-ballot-twice"): (15, ("a ballot belongs to one",)),
    ("multi-paxos", "replies-before-commit"): (2, (EXECUTED,)),
    ("multi-paxos", "local-reads"): (15, (NO_ORDER, EXECUTED)),
    ("multi-paxos", "retries-applied-twice"): (15, ("a request is executed once", EXECUTED)),
    ("multi-paxos", "gap-skipped"): (
        5,
        ("a request is executed once", "replicas that have applied as much", ONE_DECREE, EXECUTED),
    ),
    ("multi-paxos", "snapshot-without-clients"): (
        8,
        (KNOWS_EVERYTHING, "remember the same of their clients", "a snapshot has the state"),
    ),
    ("multi-paxos", "replies-before-sync"): (
        10,
        ("a promise never goes back", KNOWS_EVERYTHING, ONE_DECREE, REPORTS_DURABLE_STATE),
    ),
    ("multi-paxos", "sync-skipped"): (
        5,
        ("a promise never goes back", KNOWS_EVERYTHING, "a ballot belongs to one", REPORTS_DURABLE_STATE),
    ),
    ("multi-paxos", "retried-under-new-name"): (30, (NO_ORDER,)),
    ("primary-backup", "acknowledges-before-backups"): (2, ("is on the disk of every member",)),
    ("primary-backup", "stale-backup-promoted"): (40, (KNOWS_EVERYTHING,)),
    ("primary-backup", "returns-without-state"): (8, ("installed as much are equal", KNOWS_EVERYTHING)),
    ("primary-backup", "no-idempotence"): (30, (NO_ORDER, "a request is executed once")),
    ("primary-backup", "applies-out-of-order"): (5, ("installed as much are equal", "number names one")),
    ("primary-backup", "replies-before-sync"): (20, (KNOWS_EVERYTHING, "an earlier view", "on the disk of every")),
    ("primary-backup", "sync-skipped"): (5, ("an earlier view", KNOWS_EVERYTHING)),
    ("primary-backup", "retried-under-new-name"): (30, (NO_ORDER, "a request is executed once")),
}
PARTITIONS_ONLY = {"lowest-ballot-wins"}
"""Bugs that are tested with partitions only, because crashes would hide them."""
TESTED_SEPARATELY = {"leader-reads-locally"}
"""Bugs that need a dedicated scenario. They are tested below."""


IN_FAST_TIER = [
    ("multi-paxos", "majority-off-by-one"),
    ("multi-paxos", "replies-before-commit"),
    ("multi-paxos", "sync-skipped"),
    ("primary-backup", "acknowledges-before-backups"),
    ("primary-backup", "applies-out-of-order"),
]
"""The bugs that are detected most quickly. The fast tier tests these too."""


@pytest.mark.parametrize(
    ("protocol", "bug"),
    [pytest.param(*pair, marks=() if pair in IN_FAST_TIER else pytest.mark.slow) for pair in DETECTED],
)
def test_a_bug_is_found(protocol: str, bug: str) -> None:
    limit, ways = DETECTED[protocol, bug]
    for seed in range(limit):
        found = find_problem(faulty_run_spec(protocol, seed, [bug], bug in PARTITIONS_ONLY), stop_at_violation=True)
        if found is not None:
            print(f"seed {seed}: {found}")
            assert any(way in found for way in ways)
            return
    pytest.fail(f"{bug} went unnoticed in {limit} runs of {protocol}")


def test_every_bug_of_these_protocols_is_covered_by_a_test() -> None:
    for protocol in ("multi-paxos", "primary-backup"):
        harmful = {name for name, place in bugs_of(protocol).items() if not place.harmless}
        assert harmful - {bug for name, bug in DETECTED if name == protocol} <= TESTED_SEPARATELY


@pytest.mark.long
@pytest.mark.parametrize("bugs", [[], ["handled-twice"]], ids=["correct", "handled twice"])
@pytest.mark.parametrize("protocol", ["multi-paxos", "primary-backup"])
def test_correct_protocols_cause_no_false_alarm(protocol: str, bugs: list[str]) -> None:
    assert find_problem(faulty_run_spec(protocol, 1, bugs)) is None, "seed 1"


@pytest.mark.long
@pytest.mark.parametrize("only_splits", [False, True], ids=["all faults", "only splits"])
@pytest.mark.parametrize("protocol", ["multi-paxos", "primary-backup"])
def test_correct_protocols_cause_no_false_alarm_at_length(protocol: str, only_splits: bool) -> None:
    for seed in range(1_000, 1_040):
        assert find_problem(faulty_run_spec(protocol, seed, only_partitions=only_splits)) is None, f"seed {seed}"


def stale_read(protocol: type[MultiPaxos]) -> bool:
    """Return whether an old leader serves a stale read after it was paused while another leader took over."""
    net = FakeNetwork(protocol, 3, seed=1)
    assert net.run_until(lambda: net.leaders() == ["n1"], 5.0)
    assert net.call("n1", "c", 1, "write", "x", "old").type == "ok"
    net.pause("n1")
    net.partition(["n1"], ["n2", "n3"])
    assert net.run_until(lambda: "n2" in net.leaders(), 3.0)
    assert net.call("n2", "d", 1, "write", "x", "new").type == "ok"
    net.resume("n1")
    read = net.ask("n1", "c", 2, "read", "x")
    net.run(0.3)
    return read.outcome is not None and read.outcome.result == "old"


@pytest.mark.slow
def test_a_leader_that_reads_locally_serves_a_stale_read() -> None:
    paxos = with_bugs("multi-paxos", ["leader-reads-locally"])
    assert issubclass(paxos, MultiPaxos) and stale_read(paxos)
    assert not stale_read(MultiPaxos)


# ---- enabling bugs


def test_without_bugs_the_protocol_class_is_unchanged() -> None:
    assert with_bugs("multi-paxos", []) is MultiPaxos


def test_several_bugs_can_be_combined_and_the_protocol_keeps_its_name() -> None:
    bugs = ["promise-not-persisted", "replies-before-sync", "promise-not-persisted"]
    both = with_bugs("multi-paxos", bugs)
    assert both.name == "multi-paxos" and issubclass(both, MultiPaxos)
    assert [base for base in both.__bases__ if issubclass(base, Bug)] == [
        bugs_of("multi-paxos")[name] for name in bugs[:2]
    ]


@pytest.mark.parametrize(
    ("protocol", "bug", "sentence"),
    [
        ("multi-paxos", "promise-not-persistent", snapshot("did you mean 'promise-not-persisted'?")),
        ("multi-paxos", "no-idempotence", snapshot("unknown bug of multi-paxos 'no-idempotence'")),
        (
            "multi-paxos",
            "rashomon.node.bugs.primary_backup:NoIdempotence",
            snapshot("is a bug of PrimaryBackup and not of multi-paxos"),
        ),
        ("multi-paxos", "rashomon.node.protocols.multi_paxos:MultiPaxos", snapshot("is not a bug")),
        ("multi-paxos", "rashomon.node.bugs.nowhere:Nothing", snapshot("cannot import bug")),
    ],
)
def test_an_unknown_bug_is_rejected_in_one_sentence(protocol: str, bug: str, sentence: str) -> None:
    with pytest.raises(UnknownName) as raised:
        with_bugs(protocol, [bug])
    assert sentence in wording(str(raised.value)) and "\n" not in str(raised.value)


def test_host_bugs_apply_to_every_protocol() -> None:
    for protocol in PROTOCOLS:
        for name in HOST_BUGS:
            assert not getattr(with_bugs(protocol, [name]), "__abstractmethods__", None)


def test_a_replica_is_provisioned_with_bugs() -> None:
    plain = {"run": "r", "protocol": "multi-paxos", "machine": "kv", "seed": 1, "replicas": ["n1"]}
    hosted = ResolvedProvision("n1", Provision.model_validate({**plain, "bugs": ["sync-skipped"]}))
    assert hosted.protocol is not MultiPaxos and issubclass(hosted.protocol, MultiPaxos)
    with pytest.raises(BadProvision, check=message_contains(snapshot("did you mean 'sync-skipped'"))):
        ResolvedProvision("n1", Provision.model_validate({**plain, "bugs": ["sync-skiped"]}))


def test_the_bugs_of_a_campaign_appear_in_its_cases(tmp_path: Path) -> None:
    file = tmp_path / "bugs.yaml"
    file.write_text("systems:\n  - multi-paxos\n  - multi-paxos: {window: 2, bugs: [sync-skipped, local-reads]}\n")
    right, wrong = load_campaign(file)
    assert right.system.bugs == [] and wrong.system.bugs == ["sync-skipped", "local-reads"]
    assert wrong.system.options["window"] == 2 and "sync-skipped, local-reads" in wrong.case


@pytest.mark.parametrize(
    ("bugs", "sentence"),
    [
        ("[sync-skiped]", snapshot("did you mean 'sync-skipped'?")),
        ("{sync-skipped: true}", snapshot("`bugs` is a list of names")),
        ("[3]", snapshot("`bugs` is a list of names")),
    ],
)
def test_a_campaign_with_invalid_bugs_is_rejected(tmp_path: Path, bugs: str, sentence: str) -> None:
    file = tmp_path / "bugs.yaml"
    file.write_text(f"systems:\n  - multi-paxos: {{bugs: {bugs}}}\n")
    with pytest.raises(BadInput, match=r"bugs\.yaml") as raised:
        load_campaign(file)
    assert sentence in wording(str(raised.value))


# ---- descriptions of bugs


def test_every_bug_says_what_it_does_and_which_rule_it_breaks() -> None:
    for _, name, bug in all_bugs():
        for sentence in (bug.mistake, bug.rule):
            assert sentence == sentence.strip() and sentence.endswith("."), name
    assert set(BUGS) <= set(PROTOCOLS)
