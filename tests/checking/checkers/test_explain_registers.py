"""Tests that findings about registers, keys with appends and locks are true, are not repeated, and show the operations
that they mention.
"""

from __future__ import annotations

import re

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.models.lock import ReentrantLock
from rashomon.checking.checkers.result import Finding
from rashomon.common.errors import BadInput
from tests.support.snapshots import message_contains, wording
from tests.support.verdicts import verdict_of_checker

Row = tuple[str, object, object, float, float | None]
"""f, value, result, call, return: the processes are `row 0`, `row 1` and so on."""


def findings(model: str, *rows: Row) -> list[Finding]:
    history = [
        {"process": f"row {number}", "f": f, "value": value, "result": result, "call": call, "return": returned}
        for number, (f, value, result, call, returned) in enumerate(rows)
    ]
    found = check(history, model, literal=True).findings
    assert found
    for finding in found:
        named = set(re.findall(r"row \d+", finding.sentence))
        assert named <= {shown["process"] for shown in finding.operations}, finding
    return found


HISTORIES: dict[str, tuple[str, list[Row], str, str]] = {
    "an append behind what was put later": (
        "kv",
        [("append", "b", None, 1, 5), ("put", "a", None, 8, 10), ("get", None, "ab", 11, 12)],
        "order reversed",
        snapshot(
            "A read returned two writes in the opposite of their real-time order.\n"
            'row 0\'s append of "b" was acknowledged at 5.000 s.\n'
            'row 1\'s put of "a" did not begin until 8.000 s.\n'
            'row 2 read "ab" between 11.000 s and 12.000 s.\n'
            'In that value, "b" comes after "a".'
        ),
    ),
    "an append behind what was put later, known by what was appended to it": (
        "kv",
        [
            ("append", "b", None, 1, None),
            ("append", "c", None, 2, 5),
            ("put", "a", None, 8, 10),
            ("get", None, "abc", 11, 12),
        ],
        "order reversed",
        snapshot(
            "A read returned two writes in the opposite of their real-time order.\n"
            'row 1 appended "c" after "b" between 2.000 s and 5.000 s.\n'
            'row 2\'s put of "a" did not begin until 8.000 s.\n'
            'row 3 read "abc" between 11.000 s and 12.000 s.\n'
            'In that value, "b" comes after "a".'
        ),
    ),
    "an append read too early behind another one": (
        "kv",
        [("append", "a", None, 0, 5), ("get", None, "ba", 6, 7), ("append", "b", None, 8, 9)],
        snapshot("value from the future"),
        snapshot(
            "A read returned a value before it was written.\n"
            'row 1 read "ba" between 6.000 s and 7.000 s.\n'
            'row 2\'s append of "b" did not begin until 8.000 s.'
        ),
    ),
    "a read of what was written later": (
        "register",
        [("read", None, 1, 0, 1), ("write", 1, None, 2, 3)],
        snapshot("value from the future"),
        snapshot(
            "A read returned a value before it was written.\n"
            "row 0 read 1 between 0.000 s and 1.000 s.\n"
            "row 1's write of 1 did not begin until 2.000 s."
        ),
    ),
    "a read of a rejected write": (
        "register",
        [("cas", [3, 1], False, 0, 4), ("read", None, 1, 2, 5)],
        snapshot("failed write seen"),
        snapshot(
            "A read returned a value whose write had been rejected.\n"
            "row 0's cas 3 -> 1 was rejected between 0.000 s and 4.000 s, so it must not take effect.\n"
            "row 1 read 1 between 2.000 s and 5.000 s."
        ),
    ),
    "two in a circle": (
        "register",
        [("cas", [1, 2], True, 0, 10), ("cas", [2, 1], True, 0, 10)],
        snapshot("cas in a circle"),
        snapshot(
            "Compare-and-sets replaced each other's values in a cycle.\n"
            "row 0 replaced 1 -> 2 by cas between 0.000 s and 10.000 s.\n"
            "row 1 replaced 2 -> 1 by cas between 0.000 s and 10.000 s.\n"
            "Each of them requires the other to have come first."
        ),
    ),
    "three in a cycle, two without a response": (
        "register",
        [("cas", [1, 2], None, 0, None), ("cas", [2, 3], None, 0, None), ("cas", [3, 1], True, 0, 10)],
        snapshot("cas in a circle"),
        snapshot(
            "Compare-and-sets replaced each other's values in a cycle.\n"
            "row 0's cas 1 -> 2 began at 0.000 s, with unknown outcome.\n"
            "row 1's cas 2 -> 3 began at 0.000 s, with unknown outcome.\n"
            "row 2 replaced 3 -> 1 by cas between 0.000 s and 10.000 s.\n"
            "Each of them requires another of them to have come first."
        ),
    ),
    "a circle that only a read shows": (
        "register",
        [("cas", [1, 2], None, 0, None), ("cas", [2, 1], None, 0, None), ("read", None, 2, 5, 6)],
        snapshot("cas in a circle"),
        snapshot(
            "Compare-and-sets replaced each other's values in a cycle.\n"
            "row 0's cas 1 -> 2 began at 0.000 s, with unknown outcome.\n"
            "row 1's cas 2 -> 1 began at 0.000 s, with unknown outcome.\n"
            "These operations took effect, because row 2 read 2 between 5.000 s and 6.000 s.\n"
            "Each of them requires the other to have come first."
        ),
    ),
    "a token that came back late": (
        "lock",
        [("acquire", "a", 5, 0, 10), ("release", "a", True, 2, 3), ("acquire", "b", 4, 4, 5)],
        snapshot("fencing token went back"),
        snapshot(
            "A later acquire received a smaller fencing token.\n"
            'row 0 acquired the lock for "a" with token 5 between 0.000 s and 10.000 s.\n'
            'row 1 released the lock for "a" between 2.000 s and 3.000 s.\n'
            'row 2 acquired the lock for "b" with token 4 between 4.000 s and 5.000 s.'
        ),
    ),
    "tokens of two that may have held it": (
        "lock",
        [
            ("acquire", "a", 5, 0, 10),
            ("acquire", "a", 6, 0, 9),
            ("release", "a", True, 2, 3),
            ("release", "a", True, 2, 3),
            ("acquire", "b", 4, 4, 5),
        ],
        "no order",
        snapshot("row 3 released the lock (2.000 s to 3.000 s).\nrow 4 acquired the lock with the token 4"),
    ),
    "rejected during an acquire without a response": (
        "lock",
        [("acquire", "a", None, 0, None), ("acquire", "b", False, 2, 3), ("acquire", "b", True, 4, 5)],
        snapshot("acquire refused wrongly"),
        snapshot(
            "An acquire was rejected although the lock was free.\n"
            'row 1\'s acquire for "b" was rejected between 2.000 s and 3.000 s.\n'
            'row 2 acquired the lock for "b" between 4.000 s and 5.000 s.\n'
            "No client can have held the lock during the rejected acquire.\n"
            'That is true whatever the outcome of row 0\'s acquire of "a" at 0.000 s.'
        ),
    ),
    "rejected during an acquire without a response, and a release": (
        "lock",
        [
            ("acquire", "a", None, 0, None),
            ("acquire", "b", False, 2, 3),
            ("acquire", "b", True, 4, 5),
            ("release", "a", None, 6, None),
        ],
        snapshot("acquire refused wrongly"),
        snapshot(
            "An acquire was rejected although the lock was free.\n"
            'row 1\'s acquire for "b" was rejected between 2.000 s and 3.000 s.\n'
            'row 2 acquired the lock for "b" between 4.000 s and 5.000 s.\n'
            "No client can have held the lock during the rejected acquire.\n"
            'That is true whatever the outcome of row 0\'s acquire of "a" at 0.000 s.'
        ),
    ),
    "write-once: found before the write that succeeded": (
        "write-once",
        [("write", 1, None, 0, None), ("read", None, 1, 1, 2), ("write", 1, True, 4, 6)],
        snapshot("value from the future"),
        snapshot(
            "A read returned a value before it was written.\n"
            "row 1 read 1 between 1.000 s and 2.000 s.\n"
            "The successful write, row 2's write of 1, did not begin until 4.000 s."
        ),
    ),
    "write-once: two values": (
        "write-once",
        [("write", 1, None, 0, None), ("write", 2, None, 0, None), ("read", None, 2, 2, 3), ("read", None, 1, 4, 5)],
        "value changed",
        snapshot(
            "A write-once register held two different values.\n"
            "row 2 read 2 between 2.000 s and 3.000 s.\n"
            "row 3 read 1 between 4.000 s and 5.000 s."
        ),
    ),
    "write-once: forgotten": (
        "write-once",
        [("write", 1, True, 0, 1), ("read", None, None, 2, 3), ("read", None, None, 4, 5)],
        "lost write",
        snapshot(
            "A read found the register empty after it had been written.\n"
            "row 0's write of 1 was acknowledged at 1.000 s.\n"
            "row 1 found the register empty between 2.000 s and 3.000 s."
        ),
    ),
    "an append read behind two values": (
        "kv",
        [
            ("append", "a", None, 0, 9),
            ("append", "b", None, 0, 9),
            ("append", "c", None, 0, 9),
            ("get", None, "ac", 2, 3),
            ("get", None, "bc", 4, 5),
        ],
        "appended twice",
        snapshot(
            "A value that was written once was read at two different positions.\n"
            'row 3 read "ac" between 2.000 s and 3.000 s.\n'
            'row 4 read "bc" between 4.000 s and 5.000 s.\n'
            'The value "c" was written only once.'
        ),
    ),
    "a put with something before it": (
        "kv",
        [("append", "a", None, 0, 1), ("put", "b", None, 2, 3), ("get", None, "ab", 4, 5)],
        snapshot("value from nowhere"),
        snapshot(
            "A read returned a value that no order of the writes produces.\n"
            'row 2 read "ab" between 4.000 s and 5.000 s.\n'
            'The part "b" was written by a put, which replaces everything before it.'
        ),
    ),
    "a read with an append that came later": (
        "kv",
        [("append", "a", None, 0, 1), ("get", None, "ab", 2, 3), ("append", "b", None, 4, 5)],
        snapshot("value from the future"),
        snapshot(
            "A read returned a value before it was written.\n"
            'row 1 read "ab" between 2.000 s and 3.000 s.\n'
            'row 2\'s append of "b" did not begin until 4.000 s.'
        ),
    ),
    "rejected although there was no holder": (
        "lock",
        [("acquire", "a", False, 2, 3), ("acquire", "b", None, 5, None)],
        snapshot("acquire refused wrongly"),
        snapshot(
            "An acquire was rejected although the lock was free.\n"
            'row 0\'s acquire for "a" was rejected between 2.000 s and 3.000 s.\n'
            "No client can have held the lock during the rejected acquire."
        ),
    ),
}
"""Maps a case name to the model, the history, the expected anomaly and the expected text."""


@pytest.mark.slow
@pytest.mark.parametrize("name", HISTORIES)
def test_a_finding_gives_its_reason_and_shows_the_operations_it_names(name: str) -> None:
    model, rows, anomaly, words = HISTORIES[name]
    finding = findings(model, *rows)[0]
    assert finding.anomaly == anomaly, finding.sentence
    assert words in wording(finding.sentence), finding.sentence


@pytest.mark.slow
def test_a_wrongly_rejected_acquire_is_explained_with_the_release() -> None:
    rows: list[Row] = [
        ("acquire", "a", True, 0, 1),
        ("release", "a", True, 2, 3),
        ("acquire", "b", None, 2, None),
        ("acquire", "c", False, 4, 5),
        ("acquire", "c", True, 6, 7),
        ("release", "b", None, 8, None),
    ]
    (finding, *_) = findings("lock", *rows)
    assert finding.anomaly == "acquire refused wrongly"


def test_the_same_finding_is_not_reported_twice() -> None:
    rows: list[Row] = [("append", "a", None, 0, 5), ("get", None, "ba", 6, 7), ("append", "b", None, 8, 9)]
    sentences = [finding.sentence for finding in findings("kv", *rows)]
    assert len(sentences) == len(set(sentences))


@pytest.mark.slow
def test_tokens_of_several_locks_in_a_row_show_all_that_they_name() -> None:
    rows: list[Row] = [
        ("acquire", "a", 7, 0, 20),
        ("release", "a", True, 2, 3),
        ("acquire", "b", 8, 4, 5),
        ("release", "b", True, 6, 7),
        ("acquire", "c", 6, 8, 9),
    ]
    assert {finding.anomaly for finding in findings("lock", *rows)} <= {"fencing token went back"}


@pytest.mark.slow
def test_a_fact_known_only_from_a_read_is_not_reported_as_known_earlier() -> None:
    rows: list[Row] = [("append", "b", None, 1, 5), ("put", "a", None, 8, 10), ("get", None, "ab", 11, 12)]
    assert [finding.prefix_end for finding in findings("kv", *rows)] == [12 * 10**9]


@pytest.mark.parametrize("f", ["put", "append"])
def test_a_failed_write_of_a_key_is_named_and_shown_where_it_is_seen(f: str) -> None:
    failed = {"process": "row 0", "f": f, "value": "b", "call": 2, "return": 7, "type": "fail"}
    result = check([failed, {"process": "row 1", "f": "get", "result": "b", "call": 5, "return": 10}], "kv")
    (finding,) = result.findings
    assert finding.anomaly == snapshot("failed write seen")
    assert finding.sentence.startswith(
        "A read returned a value whose write had failed.\n"
        f'row 0\'s {f} of "b" began at 2.000 s and failed, so it must not take effect.\n'
        'row 1 read "b" between 5.000 s and 10.000 s.'
    )
    assert [shown["process"] for shown in finding.operations] == ["row 0", "row 1"]


@pytest.mark.slow
@pytest.mark.parametrize("owner", ["ann", None])
def test_a_lock_that_its_holder_took_twice_had_one_holder(owner: str | None) -> None:
    functions = ["acquire", "acquire", "release", "release"]
    events = [
        {"process": 1, "f": f, "type": kind, "value": owner, "result": True, "time": 2 * number + (kind == "ok")}
        for number, f in enumerate(functions)
        for kind in ("invoke", "ok")
    ]
    reported = [*check(events, "lock").findings, *CHECKERS["lock"]().check(events, CheckOptions()).findings]
    assert [finding.anomaly for finding in reported] == ["acquired twice", "acquired twice"]
    for finding in reported:
        advice = finding.sentence.rpartition(" ")[2]
        if owner is None:
            with pytest.raises(
                BadInput, check=message_contains(snapshot("a reentrant lock needs the owner as the value"))
            ):
                check(events, advice)
        else:
            assert check(events, advice).verdict == "valid"


@pytest.mark.slow
def test_a_lock_that_two_owners_of_one_process_took_had_two_holders() -> None:
    rows = [
        {"process": 1, "f": "acquire", "value": owner, "call": call, "return": call + 1}
        for call, owner in enumerate("ab")
    ]
    assert [finding.anomaly for finding in check(rows, "lock").findings] == ["two holders"]


REENTRANT: dict[str, tuple[list[Row], str]] = {
    "free after as many releases": (
        [
            ("acquire", "a", 1, 0, 1),
            ("acquire", "a", 1, 2, 3),
            ("release", "a", True, 4, 5),
            ("acquire", "b", False, 6, 7),
            ("release", "a", True, 8, 9),
            ("acquire", "b", 2, 10, 11),
            ("release", "a", False, 12, 13),
        ],
        "valid",
    ),
    "still held": (
        [
            ("acquire", "a", True, 0, 1),
            ("acquire", "a", True, 2, 3),
            ("release", "a", True, 4, 5),
            ("acquire", "b", True, 6, 7),
        ],
        "violation",
    ),
    "released too often": (
        [("acquire", "a", True, 0, 1), ("release", "a", True, 2, 3), ("release", "a", True, 4, 5)],
        "violation",
    ),
    "the token of another holder": (
        [("acquire", "a", 2, 0, 1), ("release", "a", True, 2, 3), ("acquire", "b", 2, 4, 5)],
        "violation",
    ),
    "an acquire without a response": (
        [("acquire", "a", None, 0, None), ("acquire", "b", False, 2, 3), ("release", "b", None, 4, None)],
        "valid",
    ),
    "rejected while the lock was free": ([("acquire", "a", False, 0, 1)], "violation"),
    "a release by the holder is rejected": ([("acquire", "a", True, 0, 1), ("release", "a", False, 2, 3)], "violation"),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", REENTRANT)
def test_a_reentrant_lock(name: str) -> None:
    rows, verdict = REENTRANT[name]
    history = [
        {"f": f, "value": value, "result": result, "call": call, "return": returned}
        for f, value, result, call, returned in rows
    ]
    assert verdict_of_checker(check(history, ReentrantLock)) == verdict


@pytest.mark.slow
def test_times_that_look_equal_get_enough_digits_to_differ() -> None:
    rows: list[Row] = [("write", 1, None, 1, 1.90712), ("read", None, None, 1.90738, 2.5)]
    (found,) = findings("register", *rows)
    assert "1.9071 s" in found.sentence
    assert "1.9074 s" in found.sentence
    assert "1.907 s" not in found.sentence
