"""Chooses the pairs of a recording by the rows that their requests change, the most promising first.

Tables alone would not select: nearly all requests of a large application have some table in common.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Sequence
from enum import IntEnum
from itertools import accumulate
from typing import NamedTuple

from rashomon.flows.checkers.harmless import unqualified
from rashomon.flows.checkers.refusals import is_success
from rashomon.flows.database.journal import RowChange
from rashomon.flows.har.exchanges import RecordedRequest
from rashomon.flows.recordings.replay import ReplayedRequest

MAX_PARTNERS = 60
"""A request is paired with at most this many earlier requests, which keeps the time linear in the recording's length."""
_PARTNERS_OF_ONE_ROUTE = 3
_MIN_UNIQUE_LENGTH = 8
_QUICK_PAIR_SECONDS = 0.3


class PairRelation(IntEnum):
    """Why two requests may race. Lower values are tested first."""

    ITSELF = 1
    SAME_ROW = 2
    """Both change one row, one deletes the parent of the other's new row, or they compete on the same route."""
    CHANGED_PARENT = 3
    SAME_TABLE = 4
    READ_TABLE = 5
    """One writes a table that the other reads, as in write skew."""


class RequestPair(NamedTuple):
    first: RecordedRequest
    second: RecordedRequest
    """The request that was recorded later, or `first` again."""
    is_required: bool = True
    """Whether the verdict `valid` needs this pair."""

    @property
    def name(self) -> str:
        return f"{self.first.name} with {'itself' if self.first is self.second else self.second.name}"


class _RowName(NamedTuple):
    table: str
    key: str


class _Footprint:
    """The data that a request has touched in the replay."""

    def __init__(self, request: ReplayedRequest) -> None:
        self.request = request
        self.recorded = request.recorded
        self.written = set(map(unqualified, request.tables)) if is_success(request.response.status) else set()
        changes = [change for rows in request.changes.values() for change in rows]
        self.inserted = {_name_of(change) for change in changes if change.old is None}
        self.changed = {_name_of(change) for change in changes} - self.inserted
        self.deleted = {_name_of(change) for change in changes if change.new is None}
        self.columns_by_value = defaultdict[str, set[str]](set)
        """The columns in which the request has stored each value. A foreign key has the name ""."""
        for change in changes:
            for column, value in (change.new or {}).items():
                if value != (change.old or {}).get(column):
                    self.columns_by_value[str(value)].add("" if column in change.table.references else column.lower())

    @property
    def behavior(self) -> Hashable:
        """Equal for requests that probably run the same code."""
        return self.recorded.route, self.request.kinds

    def refers_to(self, rows: set[_RowName]) -> bool:
        for table, key in rows:
            is_used = unqualified(table) in self.request.used_tables
            for column in self.columns_by_value.get(key, ()):
                entity = column.removesuffix("id").rstrip("_")
                is_named = bool(entity) and entity in table.lower()
                if is_named or len(key) >= _MIN_UNIQUE_LENGTH or (not column and is_used):
                    return True
        return False

    def reads_from(self, other: _Footprint) -> bool:
        used = self.request.used_tables
        return bool(other.written) and (not any(used) or not used.isdisjoint(other.written))


class _PairRank(NamedTuple):
    """The sort key of a pair."""

    is_optional: bool
    rivalry: int
    """0 if two users do the same to one row, 1 if they change it in different ways, and otherwise 2."""
    level: int
    writers: int
    """How many requests change the rarest common row."""
    distance: int


def rank_pairs(requests: Sequence[ReplayedRequest]) -> list[RequestPair]:
    """Rank the pairs of the requests that write, and of those that were refused but may write in another order."""
    footprints = list(map(_Footprint, requests))
    writers = Counter(row for footprint in footprints for row in footprint.changed)
    repetitions = Counter[Hashable]()
    last_by_behavior = {footprint.behavior: footprint for footprint in footprints}
    rank_by_pair = {}
    for first, second in _candidates(footprints):
        if (relation := _relation(first, second)) is None:
            continue
        behavior = relation, frozenset((first.behavior, second.behavior)), first.recorded.user == second.recorded.user
        has_read = first.request.is_reading or second.request.is_reading
        has_login = first.recorded.is_login or second.recorded.is_login
        is_close = relation is PairRelation.ITSELF or (relation is PairRelation.SAME_ROW and not has_read)
        reaches_limit = first is second is last_by_behavior[first.behavior] and not has_read  # such as the last seat
        repetition = min(repetitions[behavior], 2) if reaches_limit else repetitions[behavior]
        pair = RequestPair(first.recorded, second.recorded, reaches_limit or (is_close and not repetition))
        rank_by_pair[pair] = _PairRank(
            is_optional=not pair.is_required,
            rivalry=_rivalry(first, second),
            level=relation + repetition + (2 if has_read or has_login else 0) + _slowness(first, second),
            writers=0 if first is second else min((writers[row] for row in first.changed & second.changed), default=2),
            distance=second.recorded.number - first.recorded.number,
        )
        repetitions[behavior] += 1
    return sorted(rank_by_pair, key=rank_by_pair.__getitem__)


def rank_single_requests(requests: Sequence[ReplayedRequest]) -> list[RequestPair]:
    """Rank the requests for faults. Each half-done request costs a long wait, so logins and page views come last."""
    singles = (pair for pair in rank_pairs(requests) if pair.first is pair.second)
    return sorted(singles, key=lambda pair: (pair.first.request.is_reading, pair.first.has_password))


def count_distant_pairs(requests: Sequence[ReplayedRequest]) -> int:
    """Count the pairs that are not even ranked, because too many requests lie between them."""
    footprints = list(map(_Footprint, requests))
    possible = sum(accumulate(int(bool(footprint.written)) for footprint in footprints))
    return possible - sum(1 for _ in _candidates(footprints))


def _rivalry(first: _Footprint, second: _Footprint) -> int:
    if first.recorded.user == second.recorded.user or first.changed.isdisjoint(second.changed):
        return 2
    return 0 if first.recorded.route == second.recorded.route else 1


def _slowness(first: _Footprint, second: _Footprint) -> int:
    """Return the number of levels by which a pair is postponed. One slow pair can take as long as twenty others."""
    seconds = first.request.seconds + second.request.seconds
    return int(math.log2(max(1.0, seconds / _QUICK_PAIR_SECONDS)))


def _candidates(footprints: Sequence[_Footprint]) -> Iterator[tuple[_Footprint, _Footprint]]:
    """Pair each request with itself, with the previous writers of its rows, and with the latest requests of each route."""
    recent: list[_Footprint] = []
    writer_by_row: dict[_RowName, _Footprint] = {}
    for second in footprints:
        previous_writers = [writer_by_row[row] for row in sorted(second.changed) if row in writer_by_row]
        partners = list(dict.fromkeys([second, *previous_writers, *reversed(recent)]))
        yield from ((first, second) for first in partners[: MAX_PARTNERS + 1] if first.written)
        if second.written:
            writer_by_row |= dict.fromkeys(second.changed, second)
            similar = [other for other in recent if other.behavior == second.behavior]
            if len(similar) == _PARTNERS_OF_ONE_ROUTE:
                recent.remove(similar[0])
            recent = [*recent[-MAX_PARTNERS:], second]


def _relation(first: _Footprint, second: _Footprint) -> PairRelation | None:
    if first is second:
        return PairRelation.ITSELF
    is_same_route = first.recorded.route == second.recorded.route
    if is_same_route and (first.recorded.user != second.recorded.user or first.written != second.written):
        return PairRelation.SAME_ROW
    if (
        first.changed & second.changed
        or first.refers_to(second.deleted - first.inserted)
        or second.refers_to(first.deleted)
    ):
        return PairRelation.SAME_ROW
    if first.refers_to(second.changed - first.inserted) or second.refers_to(first.changed):
        return PairRelation.CHANGED_PARENT
    if first.written & second.written:
        return PairRelation.SAME_TABLE
    return PairRelation.READ_TABLE if first.reads_from(second) or second.reads_from(first) else None


def _name_of(change: RowChange) -> _RowName:
    """Name a row by its key. All rows of a table without a key have the same name."""
    return _RowName(change.table.name, ",".join(change.key))
