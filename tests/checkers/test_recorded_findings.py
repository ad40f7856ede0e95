"""The findings of a recording's pairs are merged by cause, and ordered."""

from __future__ import annotations

from msgspec.structs import replace

from rashomon.harness.checkers.flows.merging import merge_causes
from rashomon.harness.checkers.flows.serial import SerialModel
from rashomon.harness.history.flow_trials import find_flows
from tests.support.flow_histories import Payments


def doubling(name, table, recording="shop.har"):
    """Return the model of a pair whose hold inserts a second row into a table."""

    def rows(count):
        return {table: {"inserted": [{"amount": 5}] * count}} if count else {}

    payments = Payments(lambda run, count: rows(min(count, 1)), recording=recording, databases=("shop",))
    payments.search(lambda run: rows(2))
    (flow,) = find_flows(payments.events)
    return SerialModel(replace(flow.plan, flow=name, pairs=((name, name),)), flow.trials)


def findings(*models):
    return [[cause.model.plan.flow for cause in (merged, *merged.similar)] for merged in merge_causes(models)]


def test_pairs_with_the_same_hold_and_damaged_table_share_a_finding():
    assert findings(doubling("a", "orders"), doubling("b", "refunds"), doubling("c", "orders")) == [["a", "c"], ["b"]]


def test_written_flows_keep_their_own_findings():
    assert findings(doubling("a", "orders", ""), doubling("b", "orders", "")) == [["a"], ["b"]]


def test_a_repeated_log_entry_comes_last():
    payments = Payments(
        lambda run, count: {"accounts": {"updated": [{"paid": count}]}}, recording="shop.har", databases=("shop",)
    )
    payments.search(lambda run: payments.show(run, 1))
    (lost_update,) = find_flows(payments.events)
    models = doubling("log", "audit_log"), SerialModel(lost_update.plan, lost_update.trials)
    assert findings(*models) == [["payments"], ["log"]]
