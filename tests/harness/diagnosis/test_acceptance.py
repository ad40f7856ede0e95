"""Which missed changes an entry of `accept` covers, and that a covered one hides no other violation."""

from __future__ import annotations

import random
from functools import cache
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from rashomon.checking.checkers.diagnosis import Behavior
from rashomon.checking.checkers.run.final_reads import LAST_ROUND
from rashomon.checking.history.events import FINAL_READS
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.values import canonical
from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.checks import (
    check_options,
    checker_names,
    checkers_of_values,
    make_checkers,
    run_checkers,
)
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.diagnosis.acceptance.entries import are_accepted, narrowest_entries, summarize_accepted
from rashomon.harness.diagnosis.acceptance.run import RunAcceptance
from rashomon.harness.diagnosis.facts import with_facts
from rashomon.harness.diagnosis.record import RunEvidence, diagnose
from rashomon.harness.spec.accept import AcceptEntry
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.simulator.run import simulate

TAKEOVER = {"lost_before": "takeover", "within_seconds": 1.5, "reason": "Asynchronous."}
POWER_LOSS = {**TAKEOVER, "lost_before": "power loss"}
OLD_PRIMARY = {"lost_after": "takeover", "within_seconds": 3, "reason": "No fencing."}
STALE = {"stale_seconds": 0.5, "reason": "Standbys lag."}
TAKEOVER_AT, END = 10, 20


def case_of(workload="register", accept=(), **keys):
    campaign = {"cluster": "simulated", "systems": "primary-backup", "replicas": 3, "workloads": workload}
    return parse_campaign({**campaign, "accept": list(accept), **keys}, Path("accept.yaml"))[0]


def nanoseconds(seconds):
    return round(seconds * 1e9)


def operation(at, f, value=None, result=None, *, key="x", on=None, outcome="ok", takes=0.001):
    """Return two events. By default, n1 serves before the takeover, and n2 afterwards."""
    replica = on or ("n1" if at < TAKEOVER_AT else "n2")
    fields = {"process": nanoseconds(at), "f": f, "key": key, "value": value, "replica": replica}
    completion = {**fields, "type": outcome, "time": nanoseconds(at + takes)}
    return [
        {**fields, "type": "invoke", "time": nanoseconds(at)},
        completion | ({"result": result} if outcome == "ok" else {}),
    ]


def write(at, value, **fields):
    return operation(at, "write", value, **fields)


def read(at, result, **fields):
    return operation(at, "read", None, result, **fields)


def transaction(at, *steps, **fields):
    asked = [[f, key, None if f == "r" else value] for f, key, value in steps]
    return operation(at, "transaction", asked, [list(step) for step in steps], key="", **fields)


def kill(at, targets=("n1",), *, power=False, until=12):
    fault = {"process": "nemesis", "fault": "kill", "number": 1}
    done = {"type": "ok", "targets": list(targets), "evidence": {"effective": True}}
    return [
        {**fault, "f": "inject", "type": "invoke", "time": nanoseconds(at)},
        {**fault, "f": "inject", **done, "time": nanoseconds(at), "description": "power fails" if power else "killed"},
        {**fault, "f": "heal", "type": "invoke", "time": nanoseconds(until)},
        {**fault, "f": "heal", **done, "time": nanoseconds(until)},
    ]


@cache
def statuses(takeover_at):
    times = [tenth / 10 for tenth in range(0, 10 * END, 2)]
    samples = ((at, replica, "n1" if at < takeover_at else "n2") for at in times for replica in ("n1", "n2", "n3"))
    return [
        {"time": nanoseconds(at), "replica": replica, "state": "up", "leader": leader}
        | {"role": "primary" if leader == replica else "backup"}
        for at, replica, leader in samples
    ]


class Checked:
    """The findings of a history, and what was accepted. Operations from `END` on are final reads."""

    def __init__(self, *parts, accept=(TAKEOVER,), workload="register", takeover_at=TAKEOVER_AT, roles=None, **keys):
        notes = [{"f": "note", "value": FINAL_READS}, {"f": LAST_ROUND, "value": "still missing"}]
        events = [{**note, "type": "info", "process": "harness", "time": nanoseconds(END) - 1} for note in notes]
        events = sorted([*events, *(event for part in parts for event in part)], key=lambda event: event["time"])
        history = [{**event, "index": index} for index, event in enumerate(events)]
        spec = case_of(workload, accept, **keys).model_copy(
            update={"patient_final_reads": False, "minimum_operations": 0}
        )
        others = set(checker_names(spec)) - set(checkers_of_values(checker_names(spec)))
        roles = statuses(takeover_at) if roles is None else roles
        acceptance = RunAcceptance(spec, history, lambda: roles)
        checks = with_facts(run_checkers(make_checkers(spec, others), history, check_options(spec), acceptance))
        checks = acceptance.with_behaviors(
            diagnose(checks, RunEvidence.of(spec, history, find_injections(history), roles))
        )
        self.verdict = checks[0].verdict
        self.findings = [finding for check in checks if check.verdict == "violation" for finding in check.findings]
        self.accepted = summarize_accepted(acceptance.accepted())
        self.missed = {canonical(finding.omission.value) for finding in self.findings if finding.omission}
        self.entries = narrowest_entries(need for finding in self.findings for need in finding.diagnosis.behaviors)


def final(result, **fields):
    return [*read(END + 1, result, **fields), *read(END + 2, result, **fields)]


LOST = [write(1, 1), write(8.96, 2), read(9.2, 2), write(9.5, 3), read(11, 1)]


@pytest.mark.slow
def test_writes_that_were_seen_and_then_lost_in_a_takeover_are_accepted():
    checked = Checked(*LOST, final(1))
    assert checked.verdict == "valid"
    assert checked.accepted == ["accepted: 2 writes, the oldest 1.04 s before a takeover. Reason: Asynchronous."]


@pytest.mark.slow
def test_a_finding_prints_the_entry_that_accepts_it():
    line = Checked(*LOST, final(1), accept=()).entries
    assert line == "accept: [{lost_before: takeover, within_seconds: 1.5, reason: known bug}]"
    assert Checked(*LOST, final(1), **yaml.safe_load(line)).verdict == "valid"


@pytest.mark.slow
def test_a_run_without_final_reads_prints_no_entry_for_a_loss():
    checked = Checked(write(1, 1), write(9.5, 2), read(11, 1), accept=())
    assert checked.entries == "accept: [{stale_seconds: 1.5, reason: known bug}]"


@pytest.mark.slow
def test_a_stale_read_on_a_backup_prints_no_entry_for_a_loss():
    checked = Checked(write(1, 1), write(9.5, 2), read(11, 1, on="n3"), write(12, 3), final(3), accept=())
    assert checked.entries == "accept: [{stale_seconds: 1.5, reason: known bug}]"


def test_a_stale_read_after_a_crash_prints_no_entry_for_a_loss():
    parts = [write(1, 1), kill(2, until=2.2), read(2.5, None), write(3, 2), final(2, on="n1")]
    assert Checked(*parts, accept=(), takeover_at=99).entries == "accept: [{stale_seconds: 1.5, reason: known bug}]"


@pytest.mark.slow
def test_a_stale_read_prints_no_entry_if_its_key_has_a_loss_that_none_accepts():
    parts = [write(1, 1), write(2, 2), read(2.2, 1), write(3, 3, outcome="info"), read(3.1, 3), final(2, on="n1")]
    checked = Checked(*parts, accept=(), takeover_at=99)
    assert checked.verdict == "violation"
    assert all(not finding.diagnosis.behaviors for finding in checked.findings if "kept" in finding.diagnosis.guarantee)


ONLY_READ = [write(1, 1), write(5.5, 2, outcome="info"), read(5.6, 2), kill(6, power=True, until=7), read(8, 1)]


@pytest.mark.slow
@pytest.mark.parametrize("end", [[final(1, on="n1")], [write(9, 3), final(3, on="n1")]], ids=["gone", "overwritten"])
def test_a_lost_write_that_was_only_read_has_its_own_anomaly_and_entry(end):
    checked = Checked(*ONLY_READ, *end, accept=(), takeover_at=99)
    assert {finding.anomaly for finding in checked.findings} == {"unacknowledged write lost"}
    entry = "{lost_before: power loss, within_seconds: 0.5, acknowledged: false, reason: known bug}"
    assert checked.entries == f"accept: [{entry}]"
    accepted = Checked(*ONLY_READ, *end, **yaml.safe_load(checked.entries), takeover_at=99)
    assert accepted.verdict == "valid"
    assert accepted.accepted[0].startswith("accepted: 1 write, unacknowledged, the oldest 0.40 s before a power loss")


@pytest.mark.slow
def test_the_entry_for_unacknowledged_writes_accepts_no_acknowledged_one():
    parts = [*ONLY_READ, write(5.9, 7, key="y"), final(1, on="n1")]
    parts += [read(END + later, None, key="y", on="n1") for later in (3, 4)]
    checked = Checked(*parts, accept=[{**POWER_LOSS, "acknowledged": False}], takeover_at=99)
    assert checked.missed == {7}
    assert checked.entries == "accept: [{lost_before: power loss, within_seconds: 0.1, reason: known bug}]"
    assert Checked(*parts, accept=[POWER_LOSS], takeover_at=99).verdict == "valid"


@pytest.mark.slow
def test_a_clean_restart_has_its_own_entry():
    restart = [{**event, "fault": "restart"} for event in kill(6, until=7)]
    parts = [write(1, 1), write(5, 2), restart, final(1, on="n1")]
    checked = Checked(*parts, accept=[{**TAKEOVER, "lost_before": "crash"}], takeover_at=99)
    assert checked.entries == "accept: [{lost_before: restart, within_seconds: 1, reason: known bug}]"
    assert Checked(*parts, **yaml.safe_load(checked.entries), takeover_at=99).verdict == "valid"


@pytest.mark.slow
def test_one_older_write_among_a_hundred_is_the_finding():
    recent = [write(9 + number / 200, number) for number in range(100, 200)]
    checked = Checked(write(1, 1), write(8, 2), *recent, final(1))
    assert checked.missed == {2}
    assert checked.accepted[0].startswith("accepted: 100 writes")
    assert "within_seconds: 2," in checked.entries


@pytest.mark.slow
@pytest.mark.parametrize(
    ("parts", "missed"),
    [
        pytest.param([write(12, 4), read(13, 1), write(14, 5), final(5)], 4, id="a later stale read"),
        pytest.param([write(12, 4), final(1)], 4, id="a later loss"),
        pytest.param([write(12, 4), final(3)], 3, id="a lost write returns"),
        pytest.param([read(9.7, 2), final(1)], 3, id="a stale read before the takeover"),
        pytest.param([final(1), read(END + 3, 3, on="n3")], 3, id="a replica keeps the write"),
    ],
)
def test_an_accepted_loss_hides_nothing_on_its_key(parts, missed):
    checked = Checked(*LOST, *parts)
    assert checked.verdict == "violation"
    assert missed in checked.missed <= {missed, 4}


@pytest.mark.slow
def test_a_lost_write_does_not_explain_a_later_refusal():
    refusal = operation(13, "cas", [4, 5], False)
    assert Checked(*LOST, write(12, 4), refusal, write(14, 6), final(6)).missed == {4}


@pytest.mark.slow
def test_a_lost_delete_does_not_explain_a_later_loss():
    assert 4 in Checked(write(1, 1), operation(9.5, "delete"), read(11, 1), write(12, 4), final(None)).missed


@pytest.mark.slow
def test_a_value_from_nowhere_remains():
    assert [finding.anomaly for finding in Checked(*LOST, final(77)).findings] == ["value from nowhere"]


@pytest.mark.slow
def test_a_loss_without_a_takeover_is_a_finding_that_no_entry_accepts():
    checked = Checked(write(1, 1), write(9.5, 2), final(1, on="n1"), takeover_at=99)
    assert (checked.missed, checked.accepted, checked.entries) == ({2}, [], "")


@pytest.mark.slow
def test_a_write_that_the_new_primary_has_shown_was_not_lost_in_the_takeover():
    assert Checked(write(1, 1), write(9.5, 2), read(11, 2), final(1)).missed == {2}


@pytest.mark.slow
def test_the_time_ends_when_the_old_primary_stops_serving():
    early = [write(1, 1), write(5, 2), final(1)]
    assert Checked(*early).missed == {2}
    assert Checked(*early, kill(6)).verdict == "valid"
    assert Checked(*early, write(6, 3, outcome="fail")).verdict == "valid"
    assert Checked(*early, write(6, 3, outcome="fail"), write(9.9, 4, key="y")).missed == {2}


@pytest.mark.slow
def test_a_takeover_is_seen_in_the_writes_of_a_system_without_roles():
    leader = [{"type": "info", "process": "harness", "f": "possible leaders", "replicas": ["n1"], "time": 0}]
    parts = [*LOST, write(10.2, 9, key="y"), final(1)]
    assert Checked(leader, *parts, roles=[]).verdict == "valid"
    assert Checked(*parts, roles=[]).verdict == "violation"


@pytest.mark.slow
@pytest.mark.parametrize(
    "parts",
    [
        pytest.param(
            [operation(9.5, "cas", [1, 2], True), operation(11, "cas", [1, 3], True), final(3)], id="both succeed"
        ),
        pytest.param([write(9.5, 2), operation(11, "cas", [2, 3], False), write(12, 4), final(4)], id="refused later"),
        pytest.param([write(9.5, 2), operation(9.6, "cas", [1, 3], False), final(1)], id="refused earlier"),
        pytest.param([operation(9.4, "cas", [1, 3], outcome="info"), write(9.5, 2), final(3)], id="derived value"),
        pytest.param([operation(9, "cas", [1, 3], True, takes=0.2), write(9.1, 2), final(1)], id="slow update"),
        pytest.param([write(9.5, 2, outcome="info"), read(9.6, 2), final(1)], id="only seen"),
        pytest.param([write(9.5, 2, takes=0.2), write(9.6, 3, takes=0.2), read(9.9, 3), final(2)], id="concurrent"),
    ],
)
def test_the_effects_of_an_accepted_loss_are_accepted(parts):
    assert Checked(write(1, 1), *parts, accept=()).verdict == "violation"
    assert Checked(write(1, 1), *parts).verdict == "valid"


@pytest.mark.slow
def test_deletes_are_matched_one_by_one():
    recent = [write(1, 1), operation(9.5, "delete"), read(9.6, None), final(1)]
    assert Checked(*recent).accepted[0].startswith("accepted: 1 delete, the oldest 0.50 s")
    assert Checked(*recent).verdict == "valid"
    old = [write(2, 5, key="y"), operation(3, "delete", key="y"), read(END + 3, 5, key="y"), read(END + 4, 5, key="y")]
    assert [finding.key for finding in Checked(*recent, *old).findings] == ["y"]


def add(at, element):
    return operation(at, "add", element)


@pytest.mark.slow
def test_elements_of_a_set_are_matched_one_by_one():
    parts = [add(1, 1), add(2, 2), add(9, 3), operation(9.1, "remove", 1, True), read(9.2, [2, 3]), add(12, 4)]
    assert Checked(*parts, final([1, 2, 4]), workload="set").verdict == "valid"
    assert Checked(*parts, final([1, 4]), workload="set").missed == {2}
    assert Checked(*parts, final([1, 2]), workload="set").missed == {4}


def appends(*final_lists):
    return [
        transaction(1, ("append", "x", 1)),
        transaction(9, ("append", "x", 2), ("append", "y", 3)),
        transaction(9.2, ("r", "x", [1, 2])),
        transaction(12, ("append", "x", 4)),
        transaction(END + 1, *(("r", key, elements) for key, elements in zip("xy", final_lists, strict=True))),
    ]


@pytest.mark.slow
def test_appends_are_matched_one_by_one():
    assert Checked(*appends([1, 4], []), workload="list-append").verdict == "valid"
    assert Checked(*appends([1], []), workload="list-append").missed == {4}
    assert Checked(*appends([4], []), workload="list-append").missed == {1}


@pytest.mark.slow
def test_the_entry_for_lost_appends_also_covers_their_differing_lists():
    checked = Checked(
        *appends([1, 4], []),
        workload="list-append",
        accept=(),
        checks={"options": {"isolation": {"level": "serializable"}}},
    )
    assert {finding.anomaly for finding in checked.findings if finding.diagnosis.behaviors} == {
        "lost write",
        "lists differ",
    }


def test_half_of_a_transaction_is_never_accepted():
    checked = Checked(*appends([1, 4], [3]), workload="list-append")
    assert (checked.verdict, checked.accepted, checked.entries) == ("violation", [], "")


@pytest.mark.slow
def test_a_power_loss_is_not_a_crash():
    def checked(power):
        parts = [write(1, 1), write(5, 2), kill(6, ("n1", "n2", "n3"), power=power), final(1, on="n1")]
        return Checked(*parts, accept=[POWER_LOSS], takeover_at=99)

    assert checked(power=True).verdict == "valid"
    assert checked(power=False).entries == "accept: [{lost_before: crash, within_seconds: 1, reason: known bug}]"


@pytest.mark.slow
def test_the_writes_of_a_replaced_primary_need_their_own_entry():
    roles = [
        {**sample, "role": "primary", "leader": "n1"} if sample["replica"] == "n1" else sample
        for sample in statuses(10)
    ]
    parts = [write(1, 1), write(12, 2, on="n1"), final(1)]
    assert "lost_after: takeover" in Checked(*parts, roles=roles).entries
    assert Checked(*parts, roles=roles, accept=[OLD_PRIMARY]).verdict == "valid"
    assert Checked(write(1, 1), write(14, 2, on="n1"), final(1), roles=roles, accept=[OLD_PRIMARY]).missed == {2}


@pytest.mark.slow
def test_a_read_may_be_stale_for_a_bounded_time():
    parts = [write(1, 1), write(2, 2), read(2.3, 1, on="n3"), final(2)]
    assert Checked(*parts, accept=[STALE]).accepted == [
        "accepted: 1 read, stale by up to 0.30 s. Reason: Standbys lag."
    ]
    assert Checked(*parts, accept=[STALE]).verdict == "valid"
    late = Checked(*parts, read(2.9, 1, on="n3"), accept=[STALE])
    assert late.entries == "accept: [{stale_seconds: 1, reason: known bug}]"
    assert Checked(*parts).missed == {2}


@pytest.mark.slow
def test_staleness_covers_neither_a_loss_nor_an_update():
    lenient = [{**STALE, "stale_seconds": 99}]
    assert Checked(write(1, 1), write(2, 2), final(1), accept=lenient).verdict == "violation"
    update = operation(2.1, "cas", [1, 3], True)
    assert Checked(write(1, 1), write(2, 2), update, final(3), accept=lenient).verdict == "violation"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("elements", "verdict"), [([1], "valid"), ([1, 77], "violation"), ([1, 5], "violation"), ([1, 3], "violation")]
)
def test_a_stale_set_has_only_elements_that_were_added_by_then(elements, verdict):
    parts = [add(1, 1), operation(1.5, "add", 5, outcome="fail"), add(2, 2), read(2.3, elements, on="n3"), add(3, 3)]
    assert Checked(*parts, final([1, 2, 3]), accept=[STALE], workload="set").verdict == verdict


@pytest.mark.slow
@pytest.mark.parametrize(
    ("x", "y", "verdict"),
    [
        pytest.param([1], [2], "valid", id="a past state"),
        pytest.param([1], [], "violation", id="half of a transaction"),
        pytest.param([3], [], "violation", id="a gap"),
        pytest.param([1, 1], [2], "violation", id="an element twice"),
        pytest.param([], [77], "violation", id="a value from nowhere"),
    ],
)
def test_stale_lists_must_be_a_past_state(x, y, verdict):
    parts = [
        transaction(2, ("append", "x", 1), ("append", "y", 2)),
        transaction(2.1, ("append", "x", 3)),
        transaction(2.2, ("r", "x", x), ("r", "y", y), on="n3"),
        transaction(END + 1, ("r", "x", [1, 3]), ("r", "y", [2])),
    ]
    checked = Checked(*parts, accept=[STALE], workload="list-append")
    assert (checked.verdict, checked.entries) == (verdict, "")


@pytest.mark.slow
@pytest.mark.parametrize(
    "update",
    [
        pytest.param(operation(9.2, "cas", [77, 2], True), id="a value from nowhere"),
        pytest.param(operation(9.2, "cas", [1, 2], True), id="an old value"),
        pytest.param([*write(9.2, 2), *operation(15, "cas", [5, 6], False)], id="a refusal after the takeover"),
    ],
)
def test_an_accepted_loss_does_not_excuse_a_wrong_compare_and_set(update):
    assert Checked(write(1, 1), write(2, 5), update, read(11, 5), final(5)).verdict == "violation"


def test_a_lost_transaction_may_not_read_a_value_from_nowhere():
    wrong = transaction(9.3, ("r", "y", [3, 77]), ("append", "x", 5))
    assert Checked(*appends([1, 4], []), wrong, workload="list-append").verdict == "violation"


@pytest.mark.slow
@pytest.mark.parametrize(
    "parts",
    [
        pytest.param(
            [write(2, 2, takes=0.3), operation(2.1, "cas", [1, 3], False), read(2.2, 1), final(2)], id="a refusal"
        ),
        pytest.param(
            [
                write(2, 2, takes=0.3),
                operation(2.1, "cas", [2, 3], True, takes=0.3),
                read(2.15, 3),
                read(2.2, 2),
                final(3),
            ],
            id="another read",
        ),
    ],
)
def test_a_read_is_accepted_as_stale_although_the_newer_write_is_not_acknowledged_yet(parts):
    assert Checked(write(1, 1), *parts, accept=()).verdict == "violation"
    assert Checked(write(1, 1), *parts, accept=[STALE]).verdict == "valid"


@pytest.mark.slow
@pytest.mark.parametrize(
    "parts",
    [
        pytest.param([operation(2, "cas", [1, 3], False), read(2.1, 1), final(1)], id="a wrong refusal"),
        pytest.param(
            [write(2, 2, outcome="info"), operation(3, "cas", [1, 3], False), read(4, 1), final(1)], id="a late read"
        ),
        pytest.param(
            [write(2, 2, outcome="info"), write(2.1, 3, outcome="info"), read(2.2, 2), final(1)], id="only seen"
        ),
        pytest.param(
            [write(2, 2, takes=0.4), write(2.1, 3, outcome="info"), read(2.2, 2), write(2.3, 4), final(2)],
            id="a lost write that only a read orders",
        ),
        pytest.param(
            [write(2, 2, takes=3), write(2.1, 3, outcome="info"), read(2.2, 2), read(4, 1), final(2)],
            id="a late read during a slow write",
        ),
        pytest.param(
            [
                write(2, 2, takes=3),
                write(2.1, 3, takes=3),
                read(2.2, 2),
                operation(2.3, "cas", [2, 4], False),
                final(2),
            ],
            id="a wrong refusal during a slow write",
        ),
    ],
)
def test_reads_that_may_be_stale_hide_no_other_violation(parts):
    assert Checked(write(1, 1), *parts, accept=[STALE]).verdict == "violation"


@pytest.mark.slow
def test_a_stale_read_may_order_concurrent_writes_the_other_way():
    parts = [write(1, 1, takes=0.2), write(1.1, 2, takes=0.2), read(1.4, 1, on="n3"), read(1.5, 2), final(2)]
    assert Checked(*parts, accept=[STALE]).verdict == "valid"


def test_a_compare_and_set_orders_concurrent_writes_before_a_stale_read_does():
    writes = [write(1.2, 2, takes=0.2), write(1.3, 3, takes=0.2), operation(1.6, "cas", [3, 4], True, takes=0.2)]
    assert Checked(*writes, read(1.7, 2, takes=0.2), final(4), accept=[STALE]).verdict == "valid"
    assert Checked(*writes, read(2.7, 2, takes=0.2), final(4), accept=[STALE]).verdict == "violation"


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(15))
def test_a_random_history_is_a_violation_exactly_if_it_has_an_unlisted_miss(seed):
    print(f"seed {seed}")
    rng = random.Random(seed)
    cut_at, has_bug = rng.uniform(8.6, 9.9), seed % 3 == 0
    times = sorted(rng.sample(range(100, 1900), 200))
    parts, values = [], {"x": [(0, None)], "y": [(0, None)]}
    for at in (time / 100 for time in times if not 990 < time <= 1000):
        key = rng.choice("xy")
        own = values[key] = [item for item in values[key] if at < TAKEOVER_AT or not cut_at < item[0] < TAKEOVER_AT]
        if rng.random() < 0.5:
            own.append((at, nanoseconds(at)))
            parts.append(write(at, own[-1][1], key=key))
        else:
            parts.append(read(at, own[-1][1], key=key))
    if has_bug:
        parts.append(read(19.5, values["x"][-2][1]))
    assert Checked(*parts, final(values["x"][-1][1])).verdict == ("violation" if has_bug else "valid")


@pytest.mark.long
@pytest.mark.parametrize("workload", [{"register": {"delete": 1}}, "set", "log", "list-append"])
def test_a_simulated_store_passes_only_with_a_wide_enough_entry(workload):
    def findings(seconds):
        spec = case_of(
            workload,
            [{**TAKEOVER, "within_seconds": seconds}],
            systems={"primary-backup": {"replication": "async", "replication_interval_seconds": 0.7}},
            faults={"kill": {"target": "leader", "at_seconds": [3], "for_seconds": 2}},
            clients={"concurrency": 4, "rate_per_second": 100},
            duration_seconds=6,
        )
        return check_run(spec, simulate(spec))

    assert findings(1) == ((), ())
    assert findings(0.01)[0]


@pytest.mark.long
def test_the_final_reads_wait_for_an_accepted_lag_and_check_lists_what_is_accepted(tmp_path):
    system = {"primary-backup": {"replication": "async", "replication_interval_seconds": 0.3, "reads": "any"}}
    campaign = {"cluster": "simulated", "systems": system, "replicas": 3, "duration_seconds": 2, "accept": [STALE]}
    clients = {"rate_per_second": 100, "dedicated_readers": True}
    (tmp_path / "lag.yaml").write_text(yaml.safe_dump({**campaign, "clients": clients}))
    run = CliRunner().invoke(main, ["run", str(tmp_path / "lag.yaml"), "--results", str(tmp_path)])
    assert run.exit_code == 0, run.output
    check = CliRunner().invoke(main, ["check", str(tmp_path / "latest")])
    assert check.exit_code == 0, check.output
    assert "valid (accept): accepted: " in check.output


def test_a_failed_start_needs_its_error_and_its_file():
    behavior = Behavior(kind="failed_start", name="FATAL lock file is empty", parts=["log.17"])
    (entry,) = yaml.safe_load(narrowest_entries([behavior]))["accept"]
    assert entry == {"failed_start": "FATAL lock file is empty", "file": "log.*", "reason": "known bug"}
    assert are_accepted([AcceptEntry(**entry)], [behavior])
    for other in ({"file": "pid"}, {"failed_start": "FATAL"}):
        assert not are_accepted([AcceptEntry(**entry | other)], [behavior])


def test_an_isolation_anomaly_needs_its_level_and_all_listed_statements():
    entries = [AcceptEntry(isolation="serializable", statements=["ignored insert"], reason="Reported.")]
    assert are_accepted(entries, [Behavior(kind="isolation", name="serializable", parts=["ignored insert", "delete"])])
    assert not are_accepted(entries, [Behavior(kind="isolation", name="serializable", parts=["delete"])])
    assert not are_accepted(entries, [Behavior(kind="isolation", name="repeatable read", parts=["ignored insert"])])


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ({"lost_before": "takeover", "reason": "known"}, "`lost_before` needs `within_seconds`"),
        ({"stale_seconds": 1}, "reason"),
        ({"stale_seconds": 1, "reason": " "}, "reason"),
        ({"reason": "known"}, "exactly one of"),
        ({**TAKEOVER, **STALE}, "exactly one of"),
        ({**STALE, "file": "pid"}, "`file` has no effect next to `stale_seconds`"),
        ({**STALE, "acknowledged": False}, "`acknowledged` has no effect next to `stale_seconds`"),
        ({**TAKEOVER, "lost_before": "lost write"}, "takeover"),
        ({**TAKEOVER, "within_seconds": float("inf")}, "within_seconds"),
    ],
)
def test_an_incomplete_entry_is_rejected(entry, message):
    with pytest.raises(BadInput, match=message):
        case_of(accept=[entry])
