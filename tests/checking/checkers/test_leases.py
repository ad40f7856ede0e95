"""`check` on histories of locks with leases."""

from __future__ import annotations

import json

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.common.errors import BadInput
from tests.support.lease_reference import Call, as_events

STALE_WRITE = """\
{"process": 0, "f": "acquire", "value": {"owner": "a", "lease_seconds": 2}, "result": true, "call": 0.1, "return": 0.2}
{"process": 1, "f": "acquire", "value": {"owner": "b", "lease_seconds": 2}, "result": true, "call": 3.1, "return": 3.2}
{"process": 1, "f": "write", "value": "b", "result": true, "call": 3.3, "return": 3.4}
{"process": 0, "f": "write", "value": "a", "result": true, "call": 4.1, "return": 4.2}
"""


def test_a_second_holder_is_allowed_only_after_the_lease():
    calls = [Call("acquire", "a", 0, 1), Call("acquire", "b", 2, 3)]
    assert check(as_events(calls, lease_seconds=3)).verdict == "valid"
    (finding,) = check(as_events(calls, lease_seconds=4), "lock").findings
    assert finding.sentence == snapshot("""\
Two clients held the lock at the same time.
p0 acquired the lock between 0.000 s and 1.000 s.
p0's lease of 4 s was guaranteed until 3.958 s.
p1 acquired the lock between 2.000 s and 3.000 s.
p0 had not released the lock.\
""")


def test_a_former_holder_must_not_overwrite_its_successor(tmp_path):
    path = tmp_path / "leases.jsonl"
    path.write_text(STALE_WRITE)
    (finding,) = check(path).findings
    assert finding.sentence == snapshot("""\
A former holder's write was accepted after its successor's.
p0 acquired the lock between 0.100 s and 0.200 s.
p0's lease of 2 s was guaranteed until 2.078 s.
p1 acquired the lock between 3.100 s and 3.200 s.
The resource accepted p1's write at 3.300 s, and then p0's write at 4.100 s.
The lock has no fencing tokens to prevent this.\
""")
    *rows, late = map(json.loads, STALE_WRITE.splitlines())
    assert check([*rows, {**late, "result": False}]).verdict == "valid"


def test_a_free_lock_may_be_refused_only_under_contention_and_if_the_system_says_so():
    rivals = [Call("acquire", "a", 0, 2, False), Call("acquire", "b", 1, 3, False), Call("acquire", "c", 4, 5)]
    assert check(as_events(rivals, refuses_under_contention=True)).verdict == "valid"
    assert check(as_events(rivals[:2], refuses_under_contention=True)).verdict == "unknown"
    for events in (as_events(rivals, lease_seconds=1), as_events(rivals[1:], refuses_under_contention=True)):
        assert check(events).findings[0].anomaly == "acquire refused wrongly"


def test_a_write_is_not_stale_if_its_owner_may_have_got_the_lock_again():
    calls = [
        Call("acquire", "a", 2, 3),
        Call("acquire", "b", 5, 6),
        Call("write", "b", 7, 8),
        Call("write", "a", 9, 10),
    ]
    assert check(as_events(calls, lease_seconds=2)).verdict == "violation"
    assert check(as_events([Call("acquire", "a", 0, 1, type="info"), *calls], lease_seconds=2)).verdict == "valid"


@pytest.mark.parametrize(
    ("terms", "message"),
    [
        ({"lease_seconds": "2"}, "must be a number"),
        ({"lease_seconds": -1}, "must be a number"),
        ({"lease_seconds": 1, "owner": None}, "does not name an owner"),
        ({"lease_seconds": 1, "refuses": True}, "unknown field"),
        ({"refuses_under_contention": "no"}, "true or false"),
    ],
)
def test_malformed_terms_are_rejected(terms, message):
    with pytest.raises(BadInput, match=message):
        check(as_events([Call("acquire", "a", 0, 1)], **terms))


def test_leases_need_times():
    events = as_events([Call("acquire", "a", 0, 1), Call("acquire", "b", 20, 21)], lease_seconds=10)
    assert check([{name: event[name] for name in event if name != "time"} for event in events]).verdict == "unknown"
