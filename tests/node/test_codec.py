"""The simulator's JSON agrees with that of real replicas, and digests do not depend on the order of keys."""

from __future__ import annotations

import json
from decimal import Decimal

import pytest

from rashomon.node.codec import copy, encode
from rashomon.node.machine import Executed, _canonical_json


@pytest.mark.parametrize(
    "value", [2**70 + 1, -(2**63) - 1, 1e16, -0.0, "\ud800", {"b": 1, "a": 2}, {None: 1, True: 2, 3: 4}, Executed(1, 2)]
)
def test_a_copy_equals_that_of_the_standard_library(value):
    assert repr(copy([value])) == repr(json.loads(json.dumps([value])))


@pytest.mark.parametrize("value", [{1}, frozenset(), b"text", Decimal(1), {(1, 2): 3}, object()])
def test_values_that_real_replicas_cannot_send_are_rejected(value):
    with pytest.raises(TypeError):
        encode({"entries": [(1, value)]})


@pytest.mark.parametrize(
    ("state", "text"),
    [
        ({"b": (1,), "a": "é"}, '{"a":"é","b":[1]}'),
        ({None: 0, 2: 0, 10: 0, "a": 0}, '{"10":0,"2":0,"a":0,"null":0}'),
        ({"b": 0, "a": "\ud800"}, '{"a": "\\ud800", "b": 0}'),
    ],
)
def test_digests_hash_the_same_text_as_in_stored_runs(state, text):
    assert _canonical_json(state).decode() == text
