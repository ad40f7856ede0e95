"""The labels of ballast, and the rule for ballast that vanishes."""

from __future__ import annotations

import zlib

import pytest

from rashomon.checking.history.ballast import label_of_result, value_of_label, vanished_keys

VALUE = value_of_label("7ballast")
WRITE = {"process": 0, "type": "ok", "f": "write", "key": "k0.b1", "value": "7ballast"}
MISS = {"process": 0, "type": "ok", "f": "read", "key": "k0.b1", "result": None}
HIT = {**MISS, "result": "7ballast"}
FAULT = {"process": "nemesis", "type": "invoke", "f": "inject"}


def test_a_value_is_large_even_if_it_is_compressed():
    assert len(VALUE) == 65536
    assert len(zlib.compress(VALUE.encode())) > 40000


def test_only_an_intact_value_gets_its_label():
    assert label_of_result(VALUE) == "7ballast"
    assert label_of_result("7ballast") == "7ballast, cut off at character 8"
    assert label_of_result(VALUE[:4096] + "\0" + VALUE[4097:]) == "7ballast, damaged at character 4096"
    assert label_of_result(VALUE + "g") == "7ballast, damaged at character 65536"
    assert label_of_result(70000 * "x") == 24 * "x" + "... (70000 characters)"
    assert label_of_result(None) is None


@pytest.mark.parametrize(
    ("history", "keys"),
    [
        ([WRITE, MISS], ["k0.b1"]),
        ([WRITE, HIT, MISS, FAULT], ["k0.b1"]),
        ([WRITE, MISS, HIT], []),
        ([WRITE, HIT, FAULT, MISS], []),
        ([{**WRITE, "type": "info"}, MISS], []),
        ([{**WRITE, "key": "k0.w1"}, {**MISS, "key": "k0.w1"}], []),
    ],
)
def test_ballast_has_vanished_if_it_stays_missing_until_the_first_fault(history, keys):
    assert vanished_keys(history) == keys
