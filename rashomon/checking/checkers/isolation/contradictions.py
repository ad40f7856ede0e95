"""Finds anomalies in lists that need no dependency graph, such as aborted reads and lists with incompatible orders."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

import numpy as np

from rashomon.checking.checkers.isolation.lists import Lists
from rashomon.checking.checkers.isolation.models import Contradiction
from rashomon.checking.checkers.isolation.transactions import APPEND, FAIL, NOWHERE, Flags, Numbers
from rashomon.checking.checkers.isolation.writers import Writers


class ContradictingSteps(NamedTuple):
    """An anomaly that is not a cycle, with the transaction steps that contradict each other."""

    kind: Contradiction
    steps: tuple[int, ...]
    """The indexes of the contradicting steps, with reads before writes."""


def find_in_lists(lists: Lists, writers: Writers) -> Iterator[ContradictingSteps]:
    """Yield the anomalies in list reads that are not dependency cycles. Only the first occurrences of each kind are
    yielded.
    """
    yield from _elements(lists)
    yield from _other_lists(lists, writers)
    yield from _within_transactions(lists)
    yield from _intermediate_reads(lists)


def first_of_each(is_wrong_by_kind: Mapping[Contradiction, Flags]) -> Iterator[tuple[Contradiction, int]]:
    """Yield each kind of contradiction that occurs, with the index of its first occurrence."""
    return ((kind, int(is_wrong.argmax())) for kind, is_wrong in is_wrong_by_kind.items() if is_wrong.any())


def _elements(lists: Lists) -> Iterator[ContradictingSteps]:
    """Yield the anomalies among the elements of each key's longest list.

    An element is anomalous if it was never appended, was appended by an aborted transaction, or occurs twice.
    """
    outcome = np.where(lists.writer == NOWHERE, NOWHERE, lists.history.outcome[lists.writer])
    is_first = (lists.step == NOWHERE) | (lists.element_of[lists.step] == np.arange(len(lists.step)))
    for kind, element in first_of_each(
        {"value from nowhere": lists.step == NOWHERE, "aborted read": outcome == FAIL, "element twice": ~is_first}
    ):
        written = [int(lists.step[element])] if kind != "value from nowhere" else []
        yield ContradictingSteps(kind, (int(lists.reads_of(element)[0]), *written))


def _other_lists(lists: Lists, writers: Writers) -> Iterator[ContradictingSteps]:
    """Yield the anomalies in lists that are not a prefix of the longest list of their key."""
    history = lists.history
    steps = lists.other_reads
    if not steps.size:
        return
    key = history.step_key[steps[0]]
    length = lists.first[key + 1] - lists.first[key]
    longest = np.flatnonzero(lists.is_read & (history.step_key == key) & (history.step_value == length))[0]
    yield ContradictingSteps("lists differ", (int(longest), int(steps[0])))
    reported_kinds = set()
    for step, codes in history.other_lists.items():
        written = writers.find(np.full(len(codes), history.step_key[step]), np.array(codes, np.int64))
        is_written = written != NOWHERE
        is_repeated = is_written.copy()
        is_repeated[np.unique(written, return_index=True)[1]] = False
        is_aborted = is_written & (history.outcome[history.step_transaction[written]] == FAIL)
        for kind, index in first_of_each(
            {"value from nowhere": ~is_written, "aborted read": is_aborted, "element twice": is_repeated}
        ):
            if kind not in reported_kinds:
                reported_kinds.add(kind)
                yield ContradictingSteps(kind, (step, int(written[index])) if is_written[index] else (step,))


def latest_in_group(groups: Numbers, is_chosen: Flags) -> Numbers:
    """For each position in the sorted `groups`, return the last chosen position of its group so far, or `NOWHERE`."""
    latest = np.maximum.accumulate(np.where(is_chosen, np.arange(len(groups)), NOWHERE))
    return np.where((latest != NOWHERE) & (groups[latest] == groups), latest, NOWHERE)


def _intermediate_reads(lists: Lists) -> Iterator[ContradictingSteps]:
    """Yield the first intermediate read (G1b): a list that ends between two appends of another transaction."""
    history = lists.history
    reads = np.flatnonzero(lists.is_read & (history.step_value > 0))
    last_seen = lists.step[lists.end_of_reads(reads) - 1]
    is_foreign = (last_seen != NOWHERE) & (history.step_transaction[last_seen] != history.step_transaction[reads])
    wrong = np.flatnonzero(is_foreign & ~history.last_steps(APPEND)[last_seen])
    if wrong.size:
        yield ContradictingSteps("intermediate read", (int(reads[wrong[0]]), int(last_seen[wrong[0]])))


def _within_transactions(lists: Lists) -> Iterator[ContradictingSteps]:
    """Yield internal anomalies: steps of one transaction on one key that contradict each other."""
    history = lists.history
    is_append = (history.step_kind == APPEND) & ~history.has_outcome(FAIL)
    steps, groups = history.by_transaction_and_key(is_append | lists.is_read)
    before, after = steps[:-1], steps[1:]
    is_pair = groups[1:] == groups[:-1]
    before, after = before[is_pair], after[is_pair]
    ends = np.zeros(len(history.step_kind), np.int64)
    """For each step, the length of the list that it read or produced. 0 for an append that was never read."""
    ends[steps] = history.step_value[steps]
    appends = steps[is_append[steps]]
    lengths = lists.element_of[appends] + 1 - lists.first[history.step_key[appends]]
    ends[appends] = np.where(lists.element_of[appends] == NOWHERE, 0, lengths)
    appended, read = is_append[before], ~is_append[after]
    latest = latest_in_group(groups, is_append[steps])
    is_checked = (latest != NOWHERE) & ~is_append[steps]
    reads, own_appends = steps[is_checked], steps[latest[is_checked]]
    if (missed := np.flatnonzero((ends[own_appends] == 0) | (ends[reads] < ends[own_appends]))).size:
        yield ContradictingSteps("own write missed", (int(reads[missed[0]]), int(own_appends[missed[0]])))
    changed = ~appended & read & (ends[before] != ends[after])
    swapped = appended & ~read & (ends[after] > 0) & ((ends[before] == 0) | (ends[after] < ends[before]))
    for kind, first in first_of_each({"read changed": changed, "appends out of order": swapped}):
        yield ContradictingSteps(kind, (int(before[first]), int(after[first])))
    yield from _future_reads(lists, steps, groups, ends, is_append[steps])


def _future_reads(
    lists: Lists, steps: Numbers, groups: Numbers, ends: Numbers, is_append: Numbers
) -> Iterator[ContradictingSteps]:
    """Yield the first read that saw an element that its own transaction appended only later."""
    number = np.cumsum(np.concatenate([[0], groups[1:] != groups[:-1]])) << 32  # keeps the groups apart
    longest_read = (
        np.maximum.accumulate(np.where(is_append, 0, ends[steps]) + number[: len(steps)]) - number[: len(steps)]
    )
    wrong = np.flatnonzero(is_append & (ends[steps] > 0) & (longest_read >= ends[steps]))
    if wrong.size:
        index = int(wrong[0])
        reads = [
            int(step)
            for step in steps[groups == groups[index]]
            if lists.is_read[step] and step < steps[index] and ends[step] >= ends[steps[index]]
        ]
        yield ContradictingSteps("future read", (reads[0], int(steps[index])))
