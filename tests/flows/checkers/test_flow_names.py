"""The verdict of a flow does not depend on the names of its tables, columns and fields."""

from __future__ import annotations

import itertools
import random
import string

import pytest

from tests.support.flow_histories import Payments, response

SUGGESTIVE = (
    "id", "pk", "invoice_seq", "last_invoice_id", "orderId", "attempts", "last_error", "batch_id", "locked_by",
    "is_deleted", "archived_at", "audit_log", "history", "last_seen", "updated_on", "sessions", "api_usage",
)  # fmt: skip


def counter(step, has_rows=False):
    """Return a search of a shared number, to which two concurrent payments add `step`."""

    def search(field, table, column):
        steps = [100]

        def show(run, count, added=None):
            steps.append(added or count)
            rows = [{column: sum(steps) - number} for number in range(count)]
            return {field: sum(steps), table: rows if has_rows else []}

        return Payments(show).search(lambda run: show(run, 2, step))

    return search


def double_success(field, table, column):
    return Payments(lambda run, count: {field: count > 0}, [response(), response(404)]).search(
        responses=[response()] * 2
    )


def database(rows_after_race, statuses=(200, 200)):
    """Return a search in which each payment inserts a row. `rows_after_race` gets the function that makes such rows."""

    def search(field, table, column):
        numbers = itertools.count(317_000_000)

        def rows(count):
            return [{field: 5, column: next(numbers)} for _ in range(count)]

        payments = Payments(
            lambda run, count: {table: {"inserted": rows(count)}}, databases=("shop",), recording="a.har"
        )
        return payments.search(lambda run: {table: {"inserted": rows_after_race(rows)}}, list(map(response, statuses)))

    return search


CASES = {
    "correct counter": (counter(2), "valid"),
    "lost update": (counter(1), "violation"),
    "counted too often": (counter(3), "violation"),
    "gap in identifiers": (counter(3, has_rows=True), "valid"),
    "lost update of identifiers": (counter(1, has_rows=True), "violation"),
    "two successes": (double_success, "violation"),
    "correct rows": (database(lambda rows: rows(2)), "valid"),
    "repeated row": (database(lambda rows: rows(3)), "violation"),
    "equal numbers": (database(lambda rows: rows(1) * 2), "violation"),
    "clean refusal": (database(lambda rows: rows(1), (200, 409)), "valid"),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_renaming_changes_no_verdict(case):
    print("seed", seed := 1)
    rng = random.Random(seed)
    search, verdict = CASES[case]
    names = [*SUGGESTIVE, *("".join(rng.choices(string.ascii_lowercase, k=7)) for _ in range(4))]
    rng.shuffle(names)
    for position in range(len(names)):  # each name takes each role once
        chosen = [names[position - offset] for offset in range(3)]
        assert search(*chosen).verdict == verdict, chosen
