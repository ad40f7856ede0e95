"""The write behind a value, and the operations that show or miss it. Times are in seconds, and the key is `k`."""

import math

import pytest

from rashomon.checking.checkers.result import Finding, Omission
from rashomon.harness.diagnosis.explanation.written_values import MissedWrite, WrittenValues
from tests.support.timed_trace import ns, operation

OLD, NEW, NEWER = 1_000_020, 1_000_025, 1_000_030


def write(at, value, f="write", ended=None, key="k", **fields):
    return operation(at, ended or at + 1, "n1", f, value, key=key, **fields)


def read(at, result, replica="n2", key="k", **fields):
    return operation(at, at + 1, replica, "read", result=result, key=key, **fields)


def values_of(*operations, history=()):
    for index, numbered in enumerate(operations):
        numbered.index = index
    return WrittenValues(operations, history)


def test_a_value_that_was_written_twice_identifies_no_write():
    once = write(1, OLD)
    assert values_of(once, write(2, NEW), write(3, NEW), write(4, 5)).write_by_tracer == {str(OLD): once}


def test_a_write_was_resent_if_one_of_its_events_counts_attempts():
    values = values_of(history=[{"f": "write", "value": OLD}, {"f": "write", "value": NEW, "attempts": 2}])
    assert (values.was_resent(str(OLD)), values.was_resent(str(NEW))) == (False, True)


@pytest.mark.parametrize(
    ("data", "key", "expected"),
    [
        (b"/kv/k0x1", "k0.1", True),
        (b"k0-1", "k0.1", False),
        (b"k0.123", "k0.1", False),
        (b"k0.12", "k0.1", True),
        (b"k", "", False),
    ],
)
def test_a_key_may_be_spelled_for_a_url_but_is_no_part_of_a_longer_key(data, key, expected):
    assert values_of(read(1, None, key="k0.123")).has_key(data, key) == expected


@pytest.mark.parametrize(
    ("replica", "at", "delay", "expected"),
    [
        ("n2", 1, 0, True),
        ("n2", 0.9, 0, False),
        ("n2", 2.05, 0, True),
        ("n2", 2.050000001, 0, False),
        ("n2", 3, 1, True),
        ("n1", 1, 0, False),
    ],
)
def test_an_operation_may_exchange_messages_until_shortly_after_its_end(replica, at, delay, expected):
    arguments = [ns(delay)] if delay else []
    assert bool(values_of(read(1, None)).in_progress("k", replica, ns(at), *arguments)) == expected


@pytest.mark.parametrize(
    ("f", "other", "at"),
    [
        ("write", write(7, NEWER), 7),
        ("write", write(4, NEWER, ended=5.5), 4),
        ("write", write(4, NEWER), math.inf),
        ("write", read(7, NEW), math.inf),
        ("add", write(7, NEWER, "add"), math.inf),
    ],
)
def test_a_value_may_be_overwritten_by_any_change_that_ends_after_its_write_began(f, other, at):
    written = write(5, NEW, f)
    assert values_of(written, other).overwritten_ns(written) == at * 1e9


def test_other_uses_have_the_value_as_an_argument_on_the_same_key():
    cas = write(3, [NEW, NEWER], "cas")
    values = values_of(write(1, NEW), cas, write(4, [NEW, 5], "cas", key="other"), write(5, OLD))
    assert values.other_uses(str(NEW)) == [cas]


def test_a_value_is_shown_by_a_result_and_by_an_accepted_operation_that_expects_it():
    shown = [read(2, NEW), write(5, [NEW, NEWER], "cas", result=True), write(8, NEW, "contains", result=True)]
    others = [read(1, NEW), read(4, OLD), write(6, [NEW, OLD], "cas", result=False), read(9, NEW)]
    assert values_of(write(3, NEW), *shown, *others).reads_of(str(NEW), ns(9)) == shown


# ---- The write that a finding has missed


def missed_write(update, observer, *others, value=None):
    """Return the missed write of a proof with all these operations."""
    operations = [*filter(None, [update]), observer, *others]
    values = values_of(*operations)
    omission = Omission("n2", observer.index, update and update.index, value)
    finding = Finding("c", "a", "", operations=[{"index": index} for index in range(9)], omission=omission)
    return values.missed_write(finding, dict(enumerate(operations)))


def test_an_acknowledged_write_is_its_own_witness():
    update, observer = write(3, NEW), read(4, OLD)
    assert missed_write(update, observer, write(1, OLD)) == (update, str(NEW), update, observer, str(OLD))


def test_an_unfinished_write_needs_an_earlier_read_as_its_witness():
    update, witness = write(1, NEW, ended=9), read(3, NEW)
    assert missed_write(update, read(4, None), read(2, OLD), witness).witness is witness
    assert missed_write(update, read(3.5, None), witness) is None


def test_a_write_with_an_unknown_outcome_is_no_witness():
    assert missed_write(operation(1, None, "n1", "write", NEW, key="k"), read(4, None)) is None


def test_without_its_operation_the_write_is_found_by_its_value():
    update = write(1, NEW)
    assert missed_write(None, read(4, None), update, value=NEW).write is update
    assert missed_write(None, read(4, None), update, value=NEWER) is None
    assert missed_write(None, read(4, None), update) is None


@pytest.mark.parametrize(("f", "result"), [("add", [OLD]), ("write", [OLD, NEWER]), ("write", NEWER)])
def test_only_a_single_written_value_of_a_register_is_the_older_value(f, result):
    assert missed_write(write(3, NEW, f), read(5, result), write(1, OLD, f)).older is None


# ---- Later reads


def with_stale_read(*later, f="write"):
    """Return the values and the missed write of a history in which n2 reads the older value at 10 s."""
    update, stale = write(3, NEW, f), read(10, OLD)
    return values_of(write(1, OLD, f), update, stale, *later), MissedWrite(update, str(NEW), update, stale, str(OLD))


@pytest.mark.parametrize(
    ("later", "others", "expected"),
    [
        (read(11, NEW), [], True),
        (read(10.5, NEW), [], False),
        (read(11, NEW, "n1"), [], False),
        (read(11, OLD), [], False),
        (read(11, NEWER), [write(5, NEWER)], True),
        (read(11, NEWER), [write(4, NEWER)], False),
        (read(11, NEWER), [write(9, NEWER)], False),
        (read(11, NEWER), [operation(5, None, "n1", "write", NEWER, key="k")], False),
    ],
)
def test_a_read_is_current_again_if_it_shows_the_write_or_a_successor_from_before_the_stale_read(
    later, others, expected
):
    values, missed = with_stale_read(later, *others)
    assert values.next_current_read(missed) is (later if expected else None)


def last_misses(*later, **options):
    values, missed = with_stale_read(*later, **options)
    return [(miss.observer.call_ns / 1e9, miss.older) for miss in values.missed_in_the_end(missed)]


def test_the_last_read_of_each_replica_that_misses_the_write_counts():
    ignored = [read(8, OLD, "n4"), operation(15, None, "n5", "read", key="k"), write(16, 5, "append")]
    later = [read(12, OLD, "n1"), read(13, None, "n3"), read(14, OLD, "n1")]
    assert last_misses(*later, *ignored) == [(14, str(OLD)), (13, None), (10, str(OLD))]


@pytest.mark.parametrize("result", [NEW, NEWER, 5])
def test_only_the_reads_since_the_write_or_a_possible_successor_was_seen_count(result):
    assert last_misses(write(2, NEWER), read(12, result, "n1"), read(14, OLD, "n3")) == [(14, str(OLD))]


def test_a_value_from_before_the_write_is_no_successor():
    assert last_misses(write(0, NEWER), read(12, NEWER, "n1")) == [(12, str(NEWER)), (10, str(OLD))]


@pytest.mark.parametrize(("result", "misses"), [([OLD, NEWER], [(12, None), (10, None)]), ([OLD, NEW], [])])
def test_other_elements_do_not_replace_an_element(result, misses):
    assert last_misses(read(12, result, "n1"), f="add") == misses


# ---- Writes that may have taken effect twice


@pytest.mark.parametrize(
    ("anomaly", "results", "tracers"),
    [
        ("no such place", [[OLD, NEW, NEW, NEWER, NEWER]], [str(NEW)]),
        ("no such place", [NEW, NEW], []),
        ("dequeued twice", [NEW, OLD, NEW], [str(NEW)]),
    ],
)
def test_a_written_value_is_repeated_within_a_result_or_across_those_of_a_duplicate(anomaly, results, tracers):
    finding = Finding("c", anomaly, "", operations=[{"result": result} for result in results])
    assert values_of(write(1, OLD), write(2, NEW)).repeated(finding, {}) == tracers


def test_a_rejected_cas_may_have_been_rejected_because_of_its_own_first_attempt():
    operations = [write(1, [None, OLD], "cas", result=True), write(2, [OLD, NEW], "cas", result=False)]
    finding = Finding("c", "a", "", operations=[{"index": 0}, {"index": 1}])
    assert values_of(*operations).repeated(finding, dict(enumerate(operations))) == [str(NEW)]
