"""Checks queues and stacks with duplicate values, by searching for which copy of a value each operation removed.

In this module, a *put* is an enqueue or a push, and a *taker* is a dequeue or a pop. A *matching* assigns to each taker
the put whose value it removed. Given a matching, the values can be renamed to be unique, so that the fast algorithm for
queues or stacks applies:

    enqueue 1       |==|                                   renamed to 1
    enqueue 2            |==|                              renamed to 2
    enqueue 1                 |==|                         renamed to 3
    dequeue -> 1                   |==|                    first guess 3: impossible, because 2 is ahead of 3
    dequeue -> 2                        |==|               2
    dequeue -> 1                             |==|          second guess 1, 2, 3: linearizable

The history is linearizable if and only if it is linearizable under some matching. The search guesses a matching,
renames the values, and runs the fast algorithm. A contradiction points to a few pairs that cannot occur together in any
matching, which is confirmed by checking their values alone. The search then changes the last of these pairs.

This is conflict-directed backjumping (Prosser, "Hybrid algorithms for the constraint satisfaction problem", 1993;
Ginsberg, "Dynamic backtracking", 1993). Each eliminated option records the earlier pairs that eliminate it, and becomes
available again when one of them changes. If a taker has no option left and no earlier pair is responsible, the history
is not linearizable.

Indeterminate operations are at first left to the fast algorithm. If that is undecided, the search also guesses the
outcome of each indeterminate taker. It either removed nothing, or removed a value and is treated as returning at the
very end.

Two symmetries reduce the number of matchings to try:

- In a queue, take two puts or two takers with equal values. If one of them was both invoked earlier and returned
  earlier, it can come first, even if the two overlap. So the earlier taker is matched with the earlier put.
- Among indeterminate takers, the first to be invoked can stand in for any other.
"""

from __future__ import annotations

from collections.abc import Collection, Generator, Hashable, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import algorithms_of
from rashomon.checking.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.checking.checkers.linearizable.search import SearchResult, Turns
from rashomon.checking.checkers.models.shared.queue_or_stack import QueueOrStack
from rashomon.checking.history.operations import HistoryOperation, end_of, indexed, last_position, precedes
from rashomon.checking.history.values import canonical

_EFFORT_PER_TURN = 200_000
"""The work that this search does before it yields to the other searches. One unit is one comparison between the choices
of two dequeues or pops.
"""
_EFFORT_OF_DECIDING = 20
"""The cost of running the fast algorithm, per operation, in the unit of `_EFFORT_PER_TURN`."""
_MAX_EQUAL_VALUES = 200  # the most dequeues or pops that may return the same value
_MAX_OPTIONS = 20_000  # summed over all indeterminate takers
_NOTHING = -1  # the option that an indeterminate taker removed no value


@dataclass(frozen=True)
class _Reason:
    """The reason why an option of a taker is eliminated."""

    blamed: dict[int, frozenset[int] | None]
    """The takers that are responsible, by their index in `takers`.

    The value is None if the taker's current choice is responsible. Otherwise it is a set of put indexes, and the reason
    is that the taker chose none of these puts.
    """
    values: frozenset[Hashable]
    """The values of the operations that take part in this conflict."""


def match_duplicates(operations: Sequence[HistoryOperation], model: QueueOrStack, budget: Budget) -> Turns:
    """Search for a matching under which an initially empty queue or stack is linearizable.

    If there is none, the proof consists of all operations on a few values. The search ends without a result if there
    are too many ways to match equal values. Raises `Stopped` when the budget is spent.
    """
    try:
        for with_unknown in (False, True):
            result = yield from _TakerMatching(operations, model, budget, with_unknown).find()
            if result is not None:
                yield result
                return
    except Contradiction as contradiction:
        yield SearchResult(False, proof=contradiction.operations)
    except Undecided:
        return


@dataclass(slots=True, eq=False)
class _Taker:
    """A dequeue or pop that removed a value or may have done so, with the enqueues or pushes that may have inserted the
    value.
    """

    operation: HistoryOperation
    options: list[int]
    """The indexes in the history of the puts that may have inserted this taker's value, the most likely first."""
    equals: list[int]
    """The indexes in `takers` of the earlier takers that returned an equal value."""
    chosen: int | None = None
    ruled_out: dict[int, _Reason] = field(default_factory=dict)


class _TakerMatching:
    """The backjumping search for a matching between takers and puts.

    Variables named `index` or `option` are indexes into `operations`. Variables named `number` are indexes into
    `takers`.
    """

    def __init__(
        self, operations: Sequence[HistoryOperation], model: QueueOrStack, budget: Budget, with_unknown: bool
    ) -> None:
        """If `with_unknown` is true, the search also guesses which values the indeterminate takers removed."""
        self.operations = operations
        self.budget = budget
        self.effort = 0
        """The work done in the current turn, in the unit of `_EFFORT_PER_TURN`."""
        self.with_unknown = with_unknown
        fast = algorithms_of(model).fast
        assert fast is not None
        self.decide = fast.decide
        self.linearize = fast.linearize
        self.is_queue = model.is_fifo
        self.put = model.put
        self.end = 1 + last_position(operations)
        self.takers: list[_Taker] = []
        """All takers, ordered by return. Only the choices of earlier takers can eliminate an option."""
        self.number_by_index: dict[int, int] = {}
        """Maps a taker's index in `operations` to its index in `takers`."""
        self.takers_by_value: dict[Hashable, list[int]] = {}
        """The indexes in `takers` of the acknowledged takers, grouped by the value that they returned."""
        self.indeterminate: list[int] = []
        """The indexes in `takers` of the indeterminate takers, in the order of invocation."""
        self.taker_by_put: dict[int, int] = {}
        """Maps a put's index in `operations` to the index in `takers` of the first taker that chose this put."""
        self.values: frozenset[Hashable] = frozenset()
        self._collect()

    def find(self) -> Generator[None, None, SearchResult | None]:
        """Run the search, yielding between turns. Returns None if the verdict depends on the outcomes of indeterminate
        takers.

        Raises `Contradiction` if no matching is linearizable.
        """
        self._check_counts()
        yield from self._choose_from(0)
        while True:
            self.budget.check()
            self.effort += _EFFORT_OF_DECIDING * len(self.operations)
            renamed = self._renamed()
            decision = self.decide(renamed, self.budget)
            if decision.linearizable is None:
                return None
            if decision.linearizable:
                original = indexed(self.operations)
                order = self.linearize(renamed, self.budget)
                return SearchResult(True, order=[original[operation.index] for operation in order])
            yield from self._learn(renamed, decision.proof)

    def _collect(self) -> None:
        puts: dict[Hashable, list[int]] = {}
        takes: list[int] = []
        for index, operation in enumerate(self.operations):
            if operation.f == self.put:
                puts.setdefault(canonical(operation.value), []).append(index)
            elif operation.type == "info" or operation.result is not None:
                takes.append(index)
        for index in sorted(takes, key=lambda index: end_of(self.operations[index])):
            if self.operations[index].type == "ok":
                self._add_taker(index, puts)
        self.values = frozenset(puts).union(self.takers_by_value)
        unknown = [index for index in takes if self.operations[index].type == "info"] if self.with_unknown else []
        all_puts = sorted((index for indexes in puts.values() for index in indexes), reverse=not self.is_queue)
        if len(unknown) * len(all_puts) > _MAX_OPTIONS:
            raise Undecided("indeterminate operations may have removed too many different values")
        for index in unknown:
            self.indeterminate.append(len(self.takers))
            self.number_by_index[index] = len(self.takers)
            self.takers.append(_Taker(self.operations[index], [_NOTHING, *all_puts], []))

    def _add_taker(self, index: int, puts: dict[Hashable, list[int]]) -> None:
        operation = self.operations[index]
        value = canonical(operation.result)
        equals = self.takers_by_value.setdefault(value, [])
        if len(equals) >= _MAX_EQUAL_VALUES:
            raise Undecided("the same value was removed too many times for this algorithm")
        self.number_by_index[index] = len(self.takers)
        self.takers.append(_Taker(operation, self._options(operation, puts.get(value, [])), list(equals)))
        equals.append(self.number_by_index[index])

    def _options(self, taker: HistoryOperation, puts: Sequence[int]) -> list[int]:
        possible = [index for index in puts if not precedes(taker, self.operations[index])]
        if self.is_queue:
            return possible
        inside = [index for index in possible if precedes(self.operations[index], taker)]
        inside.sort(key=lambda index: -end_of(self.operations[index]))
        return inside + [index for index in possible if not precedes(self.operations[index], taker)]

    def _check_counts(self) -> None:
        """Raise `Contradiction` if a value was removed more often than it had been inserted by then."""
        for value, numbers in self.takers_by_value.items():
            if any(len(self.takers[number].options) < count for count, number in enumerate(numbers, start=1)):
                raise self._contradiction([value])

    def _choose_from(self, number: int) -> Generator[None, None, None]:
        """Choose a put for each taker in `takers[number:]`. If a taker has no option left, jump back and change an
        earlier choice.

        Raises `Contradiction` if no matching is left.
        """
        while number < len(self.takers):
            self.budget.check()
            if self.effort > _EFFORT_PER_TURN:
                self.effort = 0
                yield
            taker = self.takers[number]
            options = taker.options if taker.chosen is None else [taker.chosen, *taker.options]
            for option in options:
                if option not in taker.ruled_out:
                    other = self._conflicting_taker(number, option)
                    if other is None:
                        break
                    taker.ruled_out[option] = _Reason({other: None}, self._values(taker))
            else:
                number = self._jump_back(self._no_option_left(taker))
                continue
            if option != taker.chosen:
                self._free(number)
                taker.chosen = option
                self._allow_again(number, option)
            if option != _NOTHING:
                self.taker_by_put[option] = number
            number += 1

    def _conflicting_taker(self, number: int, option: int) -> int | None:
        """Return an earlier taker whose choice makes this option impossible or redundant, or None if there is none."""
        taker = self.takers[number]
        self.effort += 1 + len(taker.equals)
        has_unknown_before = self.indeterminate and number > self.indeterminate[0]
        if has_unknown_before and option != _NOTHING and self.takers[number - 1].chosen == _NOTHING:
            return number - 1
        other = self.taker_by_put.get(option, number)
        if other < number:
            return other
        if self.is_queue:
            for equal in taker.equals:
                if self._is_crossed(taker.operation, option, self.takers[equal]):
                    return equal
        return None

    def _is_crossed(self, operation: HistoryOperation, option: int, other: _Taker) -> bool:
        """Return whether the earlier of two takers would be matched with the later put.

        If the interval of one operation contains that of the other, neither counts as earlier.
        """
        assert other.chosen is not None
        put, other_put = self.operations[option], self.operations[other.chosen]
        if _is_earlier(operation, other.operation):
            return _is_earlier(other_put, put)
        return _is_earlier(other.operation, operation) and _is_earlier(put, other_put)

    def _values(self, taker: _Taker) -> frozenset[Hashable]:
        return frozenset() if taker.operation.type == "info" else frozenset([canonical(taker.operation.result)])

    def _no_option_left(self, taker: _Taker) -> _Reason:
        """Combine the reasons for all eliminated options of this taker into a single reason."""
        blamed: dict[int, frozenset[int] | None] = {}
        for reason in taker.ruled_out.values():
            for number, indexes in reason.blamed.items():
                known = blamed.setdefault(number, indexes)
                blamed[number] = None if known is None or indexes is None else known | indexes
        return _Reason(blamed, self._values(taker).union(*(reason.values for reason in taker.ruled_out.values())))

    def _jump_back(self, reason: _Reason) -> int:
        """Eliminate the choice of the last responsible taker, and return that taker's number.

        Raises `Contradiction` if no taker is responsible.
        """
        if not reason.blamed:
            raise self._contradiction(reason.values)
        last = max(reason.blamed)
        taker = self.takers[last]
        assert taker.chosen is not None
        allowed = reason.blamed[last]
        others = {number: indexes for number, indexes in reason.blamed.items() if number != last}
        for option in [taker.chosen] if allowed is None else taker.options:
            if allowed is None or option not in allowed:
                taker.ruled_out.setdefault(option, _Reason(others, reason.values))
        self._free(last)
        taker.chosen = None
        return last

    def _free(self, number: int) -> None:
        chosen = self.takers[number].chosen
        if chosen is not None and self.taker_by_put.get(chosen) == number:
            del self.taker_by_put[chosen]

    def _allow_again(self, changed: int, option: int) -> None:
        """After taker `changed` has switched to `option`, restore the options of later takers that its former choice
        had eliminated.
        """
        for taker in self.takers[changed + 1 :]:
            for other in [other for other, reason in taker.ruled_out.items() if changed in reason.blamed]:
                indexes = taker.ruled_out[other].blamed[changed]
                if indexes is None or option in indexes:
                    del taker.ruled_out[other]

    def _renamed(self) -> list[HistoryOperation]:
        """Return the operations with each value replaced by the index of its put under the current matching."""
        renamed = []
        for index, operation in enumerate(self.operations):
            if operation.f == self.put:
                renamed.append(replace(operation, value=index))
            elif index not in self.number_by_index:
                renamed.append(operation)
            elif operation.type == "ok":
                renamed.append(replace(operation, result=self.takers[self.number_by_index[index]].chosen))
            elif (chosen := self.takers[self.number_by_index[index]].chosen) != _NOTHING:
                end = self.end + index
                renamed.append(replace(operation, type="ok", result=chosen, return_ns=operation.call_ns, ended=end))
        return renamed

    def _learn(
        self, renamed: Sequence[HistoryOperation], proof: Sequence[HistoryOperation]
    ) -> Generator[None, None, None]:
        """Eliminate the matching of takers and puts that led to this proof, and choose a new matching.

        If the operations on the values in the proof are a contradiction on their own, only the takers whose choices
        affect these values are blamed. Otherwise all takers are blamed.
        """
        names = {name for operation in proof if (name := self._name(operation)) is not None}
        subset = [operation for operation in renamed if (name := self._name(operation)) is None or name in names]
        if self.decide(subset, self.budget).linearizable is False:
            reason = self._reason(names)
        else:
            reason = _Reason(dict.fromkeys(range(len(self.takers))), self.values)
        yield from self._choose_from(self._jump_back(reason))

    def _reason(self, names: Collection[int]) -> _Reason:
        """Return a reason that blames the takers whose choices affect the puts with the indexes `names`.

        If a put was chosen, the taker that chose it is blamed. Otherwise every taker that could have chosen it is
        blamed.
        """
        chosen = {self.taker_by_put[name]: None for name in names if name in self.taker_by_put}
        not_chosen: dict[int, frozenset[int]] = {}
        for name in names:
            if name not in self.taker_by_put:
                equals = self.takers_by_value.get(canonical(self.operations[name].value), [])
                for number in equals + self.indeterminate:
                    if name in self.takers[number].options:
                        not_chosen[number] = not_chosen.get(number, frozenset()) | {name}
        values = frozenset(canonical(self.operations[name].value) for name in names)
        return _Reason({**not_chosen, **chosen}, values)

    def _name(self, renamed: HistoryOperation) -> int | None:
        name = renamed.value if renamed.f == self.put else renamed.result if renamed.type == "ok" else None
        assert name is None or isinstance(name, int)
        return name

    def _contradiction(self, values: Collection[Hashable]) -> Contradiction:
        """Return a contradiction that consists of all operations on these values, for which no matching is linearizable."""
        kept = []
        for operation in self.operations:
            value = operation.value if operation.f == self.put else operation.result if operation.type == "ok" else None
            if value is None or canonical(value) in values:
                kept.append(operation)
        return Contradiction("no way of pairing the insertions and removals of equal values is linearizable", kept)


def _is_earlier(first: HistoryOperation, second: HistoryOperation) -> bool:
    """Return whether `first` has both an earlier invocation and an earlier return than `second`. The two may overlap.

    If neither returned, only the invocations count.
    """
    return first.began < second.began and (end_of(first) < end_of(second) or first.ended is second.ended is None)
