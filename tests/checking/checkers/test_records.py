"""The `records` model: its findings, and the cases in which missing records prove nothing."""

from __future__ import annotations

from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.models.records import Records, find_missing_records, unsettled_keys
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.conditions import CAUGHT_UP, condition_event
from rashomon.checking.history.events import Event
from tests.checking.checkers.test_rule_models import TIMEOUT, Step, events_of


def create(value: Any, result: Any = None) -> Step:
    return 1, "create", value, result


def listed(values: Any, replica: int = 1) -> Step:
    return replica, "list", None, values


def check_events(events: list[Event], **options: Any) -> CheckResult:
    return CHECKERS["records"]().check(events, CheckOptions(**options))


def test_older_records_and_lists_before_the_end_are_ignored() -> None:
    steps = [create("a"), listed(["a", "a"]), listed([]), create("b", TIMEOUT)]
    events = events_of(steps, [listed(["old", "old", "a"], 2), listed(["a", None], 3)])
    for event in events:
        event["replica"] = "n2" if event.get("replica") == "n1" else event.get("replica")
    result = check_events(events)
    assert result.verdict == "valid"
    assert result.sentence == snapshot(
        "the final lists of both nodes contain every acknowledged record (1 in all) exactly once"
    )


@pytest.mark.parametrize(
    ("attempts", "line"),
    [
        (1, snapshot("The client sent the request only once.")),
        (2, snapshot("The client sent the request 2 times, with the same request ID.")),
    ],
)
def test_a_duplicate_says_who_repeated_the_request(attempts: int, line: str) -> None:
    events = events_of([create("a")], [listed(["a", "a"])])
    events[1]["attempts"] = attempts
    (finding,) = check_events(events).findings
    assert finding.anomaly == "created twice"
    assert finding.sentence.splitlines()[:-1] == snapshot(
        [
            'The record "a" was created twice.',
            'p1\'s create of "a" (n1) was acknowledged at 1.000 s.',
            "The final list of n1 contained it twice at 4.000 s.",
        ]
    )
    assert finding.sentence.splitlines()[-1] == line


def test_a_lost_record() -> None:
    (finding,) = check_events(events_of([create("a"), create("b")], [listed(["b"])])).findings
    assert finding.anomaly == "lost element"
    assert finding.sentence.splitlines() == snapshot(
        [
            'The acknowledged record "a" was lost.',
            'p1\'s create of "a" (n1) was acknowledged at 1.000 s.',
            "The final list of n1 began at 5.000 s, and did not contain it.",
        ]
    )


def test_a_record_that_one_replica_lacks() -> None:
    (finding,) = check_events(events_of([create("a")], [listed(["a"]), listed(None, 2)])).findings
    assert finding.anomaly == "lost element"
    assert finding.sentence.splitlines() == snapshot(
        [
            'The acknowledged record "a" is still missing on n2.',
            'p1\'s create of "a" (n1) was acknowledged at 1.000 s.',
            "The final list of n2 began at 5.000 s, and did not contain it.",
            "The final list of n1 contained it.",
        ]
    )


def test_a_refused_record_must_not_exist() -> None:
    events = events_of([create("a"), create("b")], [listed(["a", "b"])])
    events[1] |= {"type": "fail", "error": "status 409"}
    (finding,) = check_events(events).findings
    assert finding.anomaly == "failed write seen"
    assert finding.sentence.splitlines()[0] == snapshot('The record "a" exists, although creating it failed.')


@pytest.mark.parametrize("size", [1, 7, 24])
@pytest.mark.parametrize("is_newest_first", [False, True])
def test_a_list_that_stops_growing_may_be_a_page(size: int, is_newest_first: bool) -> None:
    def page(count: int) -> Step:
        return listed(sorted(range(count), reverse=is_newest_first)[:size])

    events = events_of([create(0), page(1), *map(create, range(1, 25)), page(25), create(25)], [page(26)])
    result = check_events(events)
    assert (result.verdict, "may return only a page" in result.sentence) == ("unknown", True)
    assert not list(find_missing_records(events, Records()))
    assert unsettled_keys(events), "workers that have fallen behind look the same, so a run has to wait"


@pytest.mark.parametrize(
    ("before", "finals"),
    [
        pytest.param("ab", ["abd"], id="the list has grown"),
        pytest.param("abc", ["ab"], id="the list has shrunk"),
        pytest.param("", [""], id="the list is empty"),
        pytest.param("ab", ["ab", "abcd"], id="another replica lists more"),
        pytest.param("ab", ["ab", "a"], id="one replica lists less than the page"),
        pytest.param("ab", ["aa"], id="the page has a duplicate"),
    ],
)
def test_what_a_page_cannot_explain(before: str, finals: list[str]) -> None:
    lists = [listed([*values], replica) for replica, values in enumerate(finals, 1)]
    events = events_of([*map(create, "abc"), listed([*before]), create("d")], lists)
    assert check_events(events).verdict == "violation"


def test_a_page_needs_a_later_create_that_was_acknowledged() -> None:
    events = events_of([*map(create, "abc"), listed([*"ab"]), create("d", TIMEOUT)], [listed([*"ab"])])
    assert check_events(events).verdict == "violation"


def test_a_record_that_was_listed_must_stay() -> None:
    events = events_of([create("a"), create("b", TIMEOUT), listed([*"ab"])], [listed(["a"])])
    (finding,) = check_events(events).findings
    assert finding.sentence.splitlines() == snapshot(
        [
            'The listed record "b" was lost.',
            "A list of n1 contained it at 5.000 s.",
            "The final list of n1 began at 7.000 s, and did not contain it.",
        ]
    )
    assert [gap.write.value for gap in find_missing_records(events, Records())] == ["b"]


@pytest.mark.parametrize(
    ("outcome", "error", "has_listed", "verdict"),
    [
        ("fail", "NotDone: status 307 for GET /orders", False, "valid"),
        ("info", "RuntimeError: status 503 for GET /orders: standby", False, "valid"),
        ("fail", "NotPrimary (client.py:9): ask n1", False, "valid"),
        ("fail", "NotDone: status 503 for GET /orders", True, "unknown"),
        ("info", "RuntimeError: status 500 for GET /orders", False, "unknown"),
        ("info", "TimeoutError: timed out", False, "unknown"),
        ("fail", "cannot connect: ConnectionRefusedError: nothing listens at port 80", False, "unknown"),
    ],
)
def test_only_a_standby_needs_no_final_list(outcome: str, error: str, has_listed: bool, verdict: str) -> None:
    events = events_of([create("a"), *[listed(["a"], 2)] * has_listed], [listed(["a"]), listed(None, 2)])
    events[-1] |= {"type": outcome, "error": error}
    assert check_events(events).verdict == verdict


def test_a_list_of_the_wrong_field_is_not_blamed_on_the_system() -> None:
    result = check_events(events_of([listed([]), *map(create, "abc")], [listed([1, 2, 3])]))
    assert result.verdict == "unknown"
    assert result.sentence == snapshot(
        '`list` returned values such as 1, but never a value that was created, such as "a": make its result the array of the created values'
    )


def test_older_records_may_fill_the_page() -> None:
    assert check_events(events_of([listed([1, 2]), *map(create, "abc")], [listed([1, 2])])).verdict == "unknown"


@pytest.mark.parametrize("condition", [[], [condition_event(CAUGHT_UP, "its cache may keep a value")]])
def test_a_run_that_could_not_wait_for_a_record_proves_only_duplicates(condition: list[Event]) -> None:
    def anomalies(final: list[str]) -> tuple[str, list[str]]:
        events = events_of([create("a"), create("b")], [listed(final)])
        events += [{**event, "index": len(events), "time": events[-1]["time"]} for event in condition]
        result = check_events(events, verifies_recovery=True)
        return result.verdict, [finding.anomaly for finding in result.findings]

    assert anomalies(["a"]) == ("unknown", [])
    assert anomalies(["a", "a"]) == ("violation", ["created twice"])


def test_check_recognizes_the_model_and_needs_unique_values() -> None:
    assert check(events_of([create("a")], [listed(["a"])])).verdict == "valid"
    assert check(events_of([create("a")], [listed(["a", "a"])])).verdict == "violation"
    assert check(events_of([create("a"), create("a")], [listed(["a"])])).verdict == "unknown"


@pytest.mark.parametrize(
    ("results", "verdict", "sentence"),
    [
        (
            ["a", "b"],
            "valid",
            snapshot("every acknowledged record (2 in all) was read back; duplicates cannot be seen without a list"),
        ),
        (
            ["a", None],
            "violation",
            snapshot("""\
The acknowledged record "b" was lost.
p1's create of "b" (n1) was acknowledged at 3.000 s.
The final read of its ID 1 on n1 began at 7.000 s, and returned null.\
"""),
        ),
        (
            ["a", "a"],
            "violation",
            snapshot("""\
The acknowledged record "b" was lost.
p1's create of "b" (n1) was acknowledged at 3.000 s.
The final read of its ID 1 on n1 began at 7.000 s, and returned "a".\
"""),
        ),
        (
            ["a", TIMEOUT],
            "unknown",
            snapshot(
                "1 of 2 acknowledged records have no successful final read: raise `recovery_seconds`, or create fewer records"
            ),
        ),
        (
            [None, None],
            "unknown",
            snapshot(
                '`read_back` never returned a record that was created: for "a", it returned null. Check its request and its `result`'
            ),
        ),
    ],
)
def test_records_that_are_read_back_by_their_ids(results: list[Any], verdict: str, sentence: str) -> None:
    reads = [(1, "read_back", number, result) for number, result in enumerate(results)]
    events = events_of([create("a", 0), create("b", 1)], reads)
    for event in events:
        if "f" in event and event["f"] in ("create", "read_back"):
            event["key"] = event["value"] if event["f"] == "create" else "ab"[event["value"]]
    result = check_events(events)
    assert result.verdict == verdict
    assert (result.findings[0] if result.findings else result).sentence == sentence
