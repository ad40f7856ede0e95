"""A long list in a proof shows the elements that matter."""

from __future__ import annotations

import pytest

from rashomon.harness.report.operations import operation_of_finding

NUMBERS = list(range(100, 200))


def read(result):
    return {"f": "read", "key": "x", "type": "ok", "value": None, "result": result}


def add(value, key="x"):
    return {"f": "add", "key": key, "type": "ok", "value": value}


@pytest.mark.parametrize(
    ("result", "others", "text"),
    [
        ([*NUMBERS, 150, 7], [add(150)], "[… 50 more, 150, … 49 more, 150, … 1 more]"),
        (NUMBERS, [add(7)], "[100, 101, … 96 more, 198, 199] without 7"),
        (NUMBERS, [add(7), add(199)], "[… 99 more, 199] without 7"),
        (NUMBERS, [add(7, key="y")], "[100, 101, … 96 more, 198, 199]"),
        ([*NUMBERS, 150], [], "[… 50 more, 150, … 49 more, 150]"),
        (NUMBERS, [read([*NUMBERS[:70], 7])], "[… 70 more, 170, … 29 more]"),
        ([[number, 7] for number in NUMBERS], [add(7)], "[[100, 7], [101, 7], … 96 more, [198, 7], [199, 7]]"),
        (NUMBERS[:8], [add(7)], "[100, 101, 102, 103, 104, 105, 106, 107]"),
    ],
)
def test_a_long_list_is_abbreviated_around_the_values_of_the_proof(result, others, text):
    operation = read(result)
    assert operation_of_finding(operation, [*others, operation]).result == text
