"""Selects the parts of an SQL cluster's history that are checked on their own.

Each isolation level has its own keys, and a history without some of its reads is a history too. Every part is a list of events
with their `position` in the whole history.
"""

from __future__ import annotations

from bisect import bisect
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from rashomon.checking.history.events import SERVER_ROLE, Event
from rashomon.checking.history.operations import TRANSACTION
from rashomon.checking.history.sql_levels import PRIMARY, level_of_key
from rashomon.checking.history.values import is_array


@dataclass
class SqlTransaction:
    events: list[dict[str, Any]]
    """The invocation, and the completion if there is one."""
    level: str
    is_on_standby: bool = False

    @property
    def began(self) -> int:
        return int(self.events[0]["position"])

    @property
    def ended(self) -> int:
        return int(self.events[-1]["position"])

    @property
    def is_ok(self) -> bool:
        return bool(self.events[-1]["type"] == "ok")

    @property
    def replica(self) -> str | None:
        return self.events[-1].get("replica")

    @property
    def steps(self) -> Sequence[Sequence[Any]]:
        """With the results of the reads, if the transaction has succeeded."""
        steps: Sequence[Sequence[Any]] = self.events[-1]["result" if self.is_ok else "value"]
        return steps

    @property
    def writes(self) -> bool:
        return any(step[0] != "r" for step in self.steps)


def sql_transactions(history: Iterable[Event], default_level: str, has_standbys: bool) -> list[SqlTransaction]:
    transactions: list[SqlTransaction] = []
    open_by_process: dict[Any, SqlTransaction] = {}
    for position, event in enumerate(history):
        if event.get("f") != TRANSACTION:
            continue
        if event["type"] == "invoke":
            transactions.append(SqlTransaction([], level_of_key(event["value"][0][1]) or default_level))
            open_by_process[event["process"]] = transactions[-1]
        open_by_process[event["process"]].events.append({**event, "position": position})
    if has_standbys:
        _mark_standby_reads(transactions)
    return transactions


def _mark_standby_reads(transactions: Sequence[SqlTransaction]) -> None:
    """Go by the role that the server has reported, which is still `primary` on a deposed primary.

    Without that role, a read counts as one of the primary only if its replica has committed the writes before and after it.
    """
    commits = [transaction for transaction in transactions if transaction.is_ok and transaction.writes]
    by_end = sorted(commits, key=lambda commit: commit.ended)
    for read in (transaction for transaction in transactions if not transaction.writes):
        if role := read.events[-1].get(SERVER_ROLE):
            read.is_on_standby = role != PRIMARY
            continue
        before = bisect(by_end, read.began, key=lambda commit: commit.ended)
        after = bisect(commits, read.ended, key=lambda commit: commit.began)
        neighbors = [*by_end[before - 1 : before], *commits[after : after + 1]]
        read.is_on_standby = {commit.replica for commit in neighbors} != {read.replica}


def events_of(transactions: Iterable[SqlTransaction]) -> list[dict[str, Any]]:
    events = (event for transaction in transactions for event in transaction.events)
    return sorted(events, key=lambda event: event["position"])


def on_key(transactions: Iterable[SqlTransaction], key: str) -> Iterator[SqlTransaction]:
    """Reduce each transaction to its appends to a key, and a read that precedes them.

    Anomalies within a transaction or between keys then no longer hide a lost update or a stale read.
    """
    for transaction in transactions:
        own = [number for number, step in enumerate(transaction.steps) if step[1] == key]
        kept = own[:1] + [number for number in own[1:] if transaction.steps[number][0] != "r"]
        events = [
            event | {name: [event[name][number] for number in kept] for name in ("value", "result") if event.get(name)}
            for event in transaction.events
        ]
        if kept:
            yield SqlTransaction(events, transaction.level, transaction.is_on_standby)


def suspect_keys(transactions: Sequence[SqlTransaction]) -> Iterator[tuple[str, str]]:
    """Yield the lists that seem to show a lost update or a stale read, each with the weakest model that forbids it."""
    committed = [transaction for transaction in transactions if transaction.is_ok]
    longest: dict[str, Sequence[Any]] = defaultdict(list)
    appends: dict[str, list[tuple[int, Any]]] = defaultdict(list)
    for transaction in committed:
        for f, key, value in transaction.steps:
            if f == "append":
                appends[key].append((transaction.ended, value))
            elif f == "r" and is_array(value):
                longest[key] = max(longest[key], value, key=len)
    for transaction in committed:
        first_steps = {key: (f, value) for f, key, value in reversed(transaction.steps)}
        for key, (f, read) in first_steps.items():
            if f != "r" or key not in appends:
                continue
            seen = read if is_array(read) else ()
            own = next((step[2] for step in transaction.steps if step[0] == "append" and step[1] == key), None)
            if own in longest[key][len(seen) + 1 :]:
                yield key, "parallel-snapshot-isolation"
            if any(
                ended < transaction.began and value not in seen and value in longest[key]
                for ended, value in appends[key]
            ):
                yield key, "strong-read-atomic"
