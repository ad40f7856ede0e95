"""The findings of a recording's pairs are merged by cause, and ordered."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from rashomon.checking.history.flow_trials import HoldPoint, find_flows
from rashomon.flows.checkers.harm import Harm
from rashomon.flows.checkers.merging import merge_causes
from rashomon.flows.checkers.serial import SerialModel
from tests.support.flow_histories import Payments, fields_of, response


def doubling(name, *tables, recording="shop.har"):
    """Return the model of a pair whose hold inserts a second row into each table."""

    def rows(count):
        return {table: {"inserted": [{"amount": 5}] * count} for table in tables} if count else {}

    payments = Payments(lambda run, count: rows(min(count, 1)), recording=recording, databases=("shop",))
    payments.search(lambda run: rows(2))
    (flow,) = find_flows(payments.events)
    return SerialModel(replace(flow.plan, flow=name, pairs=((name, name),)), flow.trials)


def findings(*models):
    return [[cause.model.plan.flow for cause in (merged, *merged.similar)] for merged in merge_causes(models)]


def test_pairs_with_the_same_hold_and_damaged_table_share_a_finding():
    assert findings(doubling("a", "orders"), doubling("b", "refunds"), doubling("c", "orders")) == [["a", "c"], ["b"]]


@pytest.mark.slow
def test_pairs_that_share_only_a_log_keep_their_own_findings():
    assert findings(doubling("a", "orders", "audit_log"), doubling("b", "audit_log")) == [["a"], ["b"]]


@pytest.mark.slow
def test_written_flows_keep_their_own_findings():
    assert findings(doubling("a", "orders", recording=""), doubling("b", "orders", recording="")) == [["a"], ["b"]]


@pytest.mark.slow
def test_a_repeated_log_entry_comes_last():
    payments = Payments(
        lambda run, count: {"accounts": {"updated": [{"paid": count}]}}, recording="shop.har", databases=("shop",)
    )
    payments.search(lambda run: payments.show(run, 1))
    (lost_update,) = find_flows(payments.events)
    models = doubling("log", "audit_log"), SerialModel(lost_update.plan, lost_update.trials)
    assert findings(*models) == [["payments"], ["log"]]


def deletion(entries, children):
    return {"trail": {"inserted": [{"text": "deleted"}] * entries}, "parents": {"updated": [{"children": children}]}}


def deletions():
    """Return a run in which one hold has repeatedly doubled a row that nobody reads."""
    plan = {"recording": "shop.har", "databases": ("shop",), "unread_tables": ("trail",)}
    payments = Payments(lambda run, count: deletion(1, 1) if count else {}, **plan)
    payments.search(lambda run: deletion(2, 1))
    return payments


def damage_count(payments):
    return payments.hold(lambda run: deletion(2, 0), point=HoldPoint("api", "db", "COMMIT", 1))


@pytest.mark.slow
def test_a_finding_shows_its_worst_damage_first():
    result = damage_count(damage_count(deletions())).serial(2).check()
    assert fields_of(result) == ["shop.parents.updated.*.children", "shop.trail.inserted (length)"]


@pytest.mark.slow
def test_the_entry_for_accept_has_only_the_fields_that_the_finding_shows():
    (finding,) = damage_count(deletions()).check().findings
    assert "damage: [shop.trail.inserted (length)]," in finding.sentence


def test_a_finding_names_the_damaged_row_and_its_differing_column():
    def tree(*positions):
        return {"nodes": {"updated": [{"id": key, "left": left, "root": 1} for key, left in enumerate(positions, 7)]}}

    payments = Payments(lambda run, count: tree(1, 2, 3) if count else {}, databases=("shop",))
    (race,) = payments.search(lambda run: tree(1, 1, 3)).statistics["races"]
    assert race["rows"][1:] == [["shop.nodes.updated id=8", "left=1", {"one at a time": "left=2"}]]


@pytest.mark.slow
def test_the_entry_for_accept_lacks_a_column_whose_row_was_cut_off():
    def accounts(position, last_total):
        rows = [{"id": key, "position": position, "total": 5} for key in range(1, 9)]
        return {"accounts": {"updated": [*rows, {"id": 9, "position": 0, "total": last_total}]}}

    payments = Payments(lambda run, count: accounts(1, 5) if count else {}, databases=("shop",))
    (finding,) = payments.search(lambda run: accounts(2, 0)).findings
    assert "shop.accounts.updated.*.position" in finding.sentence
    assert "total" not in finding.sentence


@pytest.mark.slow
def test_of_equally_harmful_findings_the_one_with_more_damaged_fields_comes_first():
    assert findings(doubling("a", "orders"), doubling("b", "refunds", "credits")) == [["b"], ["a"]]


@pytest.mark.parametrize(("second_status", "harm"), [(200, Harm.REPEATED_DATA), (403, Harm.WRONG_DATA)])
def test_a_repeated_row_is_worse_if_a_serial_order_refuses_it(second_status, harm):
    def votes(count):
        return {"votes": {"inserted": [{"option": 5}] * count}} if count else {}

    payments = Payments(
        lambda run, count: votes(min(count, 1)), [response(), response(second_status)], databases=("shop",)
    )
    (race,) = payments.search(lambda run: votes(2), [response(), response()]).statistics["races"]
    assert (race.get("harm", 0), race["damage"]) == (harm, ["shop.votes.inserted (length)"])
