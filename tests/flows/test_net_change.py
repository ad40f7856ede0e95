"""The entries of a journal add up to a state that does not depend on the previous trial."""

from __future__ import annotations

import random

import pytest

from rashomon.flows.database.journal import ObservedTable, RowChange
from rashomon.flows.database.net_change import net_change
from rashomon.flows.database.value_changes import TrialPeriod

NOW = 1_800_000_000  # 2027-01-15T08:00:00Z


def rows_after(*pairs, setup=0):
    """Return the changed rows after pairs of an old and a new row. The first `setup` pairs belong to the setup."""
    table = ObservedTable("items", ("id",), ("owner",))
    changes = [RowChange(str(number), table, *pair) for number, pair in enumerate(pairs)]
    return net_change(changes, set(map(str, range(setup))), TrialPeriod(NOW + 0.4, NOW + 0.6)).get("items", {})


@pytest.mark.slow
def test_random_changes_in_any_order_add_up_to_the_difference_of_the_tables():
    for seed in range(300):
        generator = random.Random(seed)
        before = {key: {"id": key, "text": "a"} for key in range(2)}
        after = dict(before)
        pairs = []
        for _ in range(8):
            old = after.pop(generator.randrange(4), None)
            new = {"id": generator.randrange(4), "text": generator.choice("ab")}
            pairs.append((old, None if new["id"] in after else after.setdefault(new["id"], new)))
        if seed % 2:
            generator.shuffle(pairs)
        expected = {
            "inserted": [row for key, row in after.items() if key not in before],
            "updated": [row for key, row in after.items() if before.get(key, row) != row],
            "deleted": [row for key, row in before.items() if key not in after],
        }
        found = rows_after(*pairs)
        for kind, rows in expected.items():
            assert sorted(found.get(kind, []), key=str) == sorted(rows, key=str), seed


def test_only_quantities_have_a_change():
    old = {"id": 1, "owner": 2, "latest": 5, "seen": NOW - 9, "paid_until": NOW + 50, "open": False, "sum": 1000.1}
    new = old | {
        "owner": 3,
        "latest": 317130002,
        "seen": NOW,
        "paid_until": NOW + 80,
        "open": True,
        "sum": 1000.1 + 0.2,
    }
    rows = rows_after((None, {"id": 317130002}), (old, new))
    assert rows["updated"] == [new | {"paid_until (change)": 30, "sum (change)": 0.2}]


@pytest.mark.parametrize(
    ("value", "is_listed"),
    [(NOW, True), ("2027-01-15T13:30:00", True), (NOW - 60, False), ("2027-01-14T08:00:00", False)],
)
def test_an_update_without_a_difference_counts_only_if_the_row_has_the_current_time(value, is_listed):
    row = {"id": 1, "seen": value}
    assert rows_after((row, row)) == ({"updated": [row]} if is_listed else {})


@pytest.mark.parametrize("previous", ["free", "sold", "broken"])
def test_a_setup_that_resets_rows_hides_what_the_previous_trial_left(previous):
    left, free, sold = ({"id": 1, "state": state} for state in (previous, "free", "sold"))
    assert rows_after((left, free), (free, sold), setup=1) == {"updated": [sold]}
    assert rows_after((left, None), (None, free), (free, sold), setup=2) == {"inserted": [sold]}


@pytest.mark.parametrize(
    ("old", "new", "change"),
    [
        ({"exports": 7, "plan": "pro"}, {"exports": 9, "plan": "pro"}, {"exports": 2}),
        ('{"a": 1}', '{"a": 1, "b": 1}', {"(length)": 1}),
        ([4], [4, 5, 6], 2),
        ("$1,200.00", "$1,225.50", 25.5),
        ("2031-01-01T00:00:00.25+00:00", "2031-01-03T00:00:00.25+00:00", 172_800),
        ("paid;", "paid;sent;", 5),
        ("pbkdf2$17ab", "pbkdf2$93cd", True),
    ],
)
def test_a_shared_value_of_any_type_shows_its_change(old, new, change):
    (row,) = rows_after(({"id": 1, "data": old}, {"id": 1, "data": new}))["updated"]
    assert row["data (change)"] == change


def test_a_row_of_the_setup_shows_whether_an_action_has_replaced_a_generated_value():
    first = {"id": 1, "hash": "pbkdf2$17ab"}
    second = {"id": 1, "hash": "pbkdf2$93cd"}
    assert rows_after((None, first), (first, second), setup=1) == {"inserted": [second | {"hash (change)": True}]}
    assert rows_after((None, first), (first, second), (second, first), setup=1) == {"inserted": [first]}
