"""Queues and stacks with equal values: finds out which of the equal values each operation took.

    enqueue 1       |==|                                   renamed to 1
    enqueue 2            |==|                              renamed to 2
    enqueue 1                 |==|                         renamed to 3
    dequeue -> 1                   |==|                    first guess 3: contradicts the next dequeue, as 2 came before 3
    dequeue -> 2                        |==|               2
    dequeue -> 1                             |==|          second guess 1, 2, 3: linearizable

If it is known which operation took what another one had put in (a MATCHING), all values can be renamed such that they differ,
and the fast algorithms for queues and stacks decide. The history is linearizable exactly if it is with some matching. So one
is guessed, renamed and decided. A contradiction proves that a few pairs can't be together in any matching, which is verified
by deciding their values alone. Then the last of these pairs is changed.

This is conflict-directed backjumping (Prosser, "Hybrid algorithms for the constraint satisfaction problem", 1993; Ginsberg,
"Dynamic backtracking", 1993). Each option that is ruled out keeps the earlier pairs that rule it out, and is allowed again
when one of them changes. If an operation has no option left and no other pair is to blame, no matching explains the history.

Operations of unknown outcome are left to the fast algorithms. If these are `Undecided`, it is also guessed what each of them
took: a value, as if it had returned at the very end, or nothing.

Fewer matchings have to be tried because some operations can be exchanged in every order that explains the history:

- Of two operations that put equal values into a queue, or took equal values out, the one that was called and returned earlier
  can come first, even if they overlap. So the first to take gets what was put in first.
- Of operations of unknown outcome, the one called first can do whatever another one can.
"""

from __future__ import annotations

from collections.abc import Collection, Generator, Hashable, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.algorithms import algorithms_of
from rashomon.harness.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.harness.checkers.linearizable.search import SearchResult, Turns
from rashomon.harness.checkers.models.shared.queue_or_stack import QueueOrStack
from rashomon.harness.history.operations import HistoryOperation, end_of, precedes
from rashomon.harness.history.values import canonical

_EFFORT_PER_TURN = 200_000
"""Comparisons of two pairs."""
_EFFORT_OF_DECIDING = 20
"""For each operation of a matching."""
_MAX_EQUAL_VALUES = 200  # taken out; with more there are too many choices
_MAX_OPTIONS = 20_000  # of all operations of unknown outcome together
_NOTHING = -1  # the option of an operation of unknown outcome that took no value


@dataclass(frozen=True)
class _Reason:
    """Why an option is ruled out."""

    blamed: dict[int, frozenset[int] | None]
    """By number of the taker to blame: None if its present choice is the reason; or places, if the reason is that it chose none
    of them."""
    values: frozenset[Hashable]
    """The values that the reason is about."""


def match_duplicates(operations: Sequence[HistoryOperation], model: QueueOrStack, budget: Budget) -> Turns:
    """Look for a matching that explains a queue or a stack, empty at first.

    If there is none, the proof is all that was done with a few values. Gives up if there are too many ways to match equal
    values. Raises `Stopped` when the budget is spent.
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
    """An operation that took a value out, with its options: the places of operations that may have put this value in."""

    operation: HistoryOperation
    options: list[int]
    """The most likely first."""
    equals: list[int]
    """The numbers of earlier takers of an equal value."""
    chosen: int | None = None
    ruled_out: dict[int, _Reason] = field(default_factory=dict)


class _TakerMatching:
    """Which taker took what. Places are those in `operations`, numbers those in `takers`."""

    def __init__(
        self, operations: Sequence[HistoryOperation], model: QueueOrStack, budget: Budget, with_unknown: bool
    ) -> None:
        """`with_unknown`: guess also what operations of unknown outcome took."""
        self.operations = operations
        self.budget = budget
        self.effort = 0
        """In this turn."""
        self.with_unknown = with_unknown
        fast = algorithms_of(model).fast
        assert fast is not None
        self.decide, self.linearize = fast
        self.is_queue = model.is_fifo
        self.put = model.put
        self.end = 1 + max((max(one.began, one.ended or 0) for one in operations), default=0)
        self.takers: list[_Taker] = []
        """In the order of their returns. An option is ruled out by the choices of earlier takers only."""
        self.number_of: dict[int, int] = {}
        """By place."""
        self.takers_of: dict[Hashable, list[int]] = {}
        """By value."""
        self.unknown: list[int] = []
        """Takers of unknown outcome, in the order of their calls."""
        self.taker_of: dict[int, int] = {}
        """By place of the operation that put the value in: the first taker that chose it."""
        self.values: frozenset[Hashable] = frozenset()
        self._collect()

    def find(self) -> Generator[None, None, SearchResult | None]:
        """See `match_duplicates`. Returns None if it depends on what operations of unknown outcome took."""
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
                original = {operation.index: operation for operation in self.operations}
                order = self.linearize(renamed, self.budget)
                return SearchResult(True, order=[original[operation.index] for operation in order])
            yield from self._learn(renamed, decision.proof)

    def _collect(self) -> None:
        puts: dict[Hashable, list[int]] = {}
        takes: list[int] = []
        for place, one in enumerate(self.operations):
            if one.f == self.put:
                puts.setdefault(canonical(one.value), []).append(place)
            elif one.type == "info" or one.result is not None:
                takes.append(place)
        for place in sorted(takes, key=lambda place: end_of(self.operations[place])):
            if self.operations[place].type == "ok":
                self._add_taker(place, puts)
        self.values = frozenset(puts).union(self.takers_of)
        unknown = [place for place in takes if self.operations[place].type == "info"] if self.with_unknown else []
        all_puts = sorted((place for places in puts.values() for place in places), reverse=not self.is_queue)
        if len(unknown) * len(all_puts) > _MAX_OPTIONS:
            raise Undecided("too much may have been taken by operations of unknown outcome")
        for place in unknown:
            self.unknown.append(len(self.takers))
            self.number_of[place] = len(self.takers)
            self.takers.append(_Taker(self.operations[place], [_NOTHING, *all_puts], []))

    def _add_taker(self, place: int, puts: dict[Hashable, list[int]]) -> None:
        operation = self.operations[place]
        value = canonical(operation.result)
        equals = self.takers_of.setdefault(value, [])
        if len(equals) >= _MAX_EQUAL_VALUES:
            raise Undecided("too many equal values were taken out")
        self.number_of[place] = len(self.takers)
        self.takers.append(_Taker(operation, self._options(operation, puts.get(value, [])), list(equals)))
        equals.append(self.number_of[place])

    def _options(self, taker: HistoryOperation, puts: Sequence[int]) -> list[int]:
        possible = [place for place in puts if not precedes(taker, self.operations[place])]
        if self.is_queue:
            return possible
        inside = [place for place in possible if precedes(self.operations[place], taker)]
        inside.sort(key=lambda place: -end_of(self.operations[place]))
        return inside + [place for place in possible if not precedes(self.operations[place], taker)]

    def _check_counts(self) -> None:
        """Raises `Contradiction` if a value was taken out more often than it had been put in by then."""
        for value, numbers in self.takers_of.items():
            if any(len(self.takers[number].options) < count for count, number in enumerate(numbers, start=1)):
                raise self._contradiction([value])

    def _choose_from(self, number: int) -> Generator[None, None, None]:
        """Let each taker from this number on choose an option that isn't ruled out. Raises `Contradiction`."""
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
                self.taker_of[option] = number
            number += 1

    def _conflicting_taker(self, number: int, option: int) -> int | None:
        """Return an earlier taker whose choice rules this option out, or makes it needless."""
        taker = self.takers[number]
        self.effort += 1 + len(taker.equals)
        has_unknown_before = self.unknown and number > self.unknown[0]
        if has_unknown_before and option != _NOTHING and self.takers[number - 1].chosen == _NOTHING:
            return number - 1
        other = self.taker_of.get(option, number)
        if other < number:
            return other
        if self.is_queue:
            for equal in taker.equals:
                if self._is_crossed(taker.operation, option, self.takers[equal]):
                    return equal
        return None

    def _is_crossed(self, operation: HistoryOperation, option: int, other: _Taker) -> bool:
        """Return whether the earlier of two takers took what was put in later. Of nested operations none is earlier."""
        assert other.chosen is not None
        put, other_put = self.operations[option], self.operations[other.chosen]
        if _is_earlier(operation, other.operation):
            return _is_earlier(other_put, put)
        return _is_earlier(other.operation, operation) and _is_earlier(put, other_put)

    def _values(self, taker: _Taker) -> frozenset[Hashable]:
        return frozenset() if taker.operation.type == "info" else frozenset([canonical(taker.operation.result)])

    def _no_option_left(self, taker: _Taker) -> _Reason:
        """Combine the reasons that rule out the options of this taker."""
        blamed: dict[int, frozenset[int] | None] = {}
        for reason in taker.ruled_out.values():
            for number, places in reason.blamed.items():
                known = blamed.setdefault(number, places)
                blamed[number] = None if known is None or places is None else known | places
        return _Reason(blamed, self._values(taker).union(*(reason.values for reason in taker.ruled_out.values())))

    def _jump_back(self, reason: _Reason) -> int:
        """Rule out the choice of the last taker to blame, and return its number. Raises `Contradiction` if there is none."""
        if not reason.blamed:
            raise self._contradiction(reason.values)
        last = max(reason.blamed)
        taker = self.takers[last]
        assert taker.chosen is not None
        allowed = reason.blamed[last]
        others = {number: places for number, places in reason.blamed.items() if number != last}
        for option in [taker.chosen] if allowed is None else taker.options:
            if allowed is None or option not in allowed:
                taker.ruled_out.setdefault(option, _Reason(others, reason.values))
        self._free(last)
        taker.chosen = None
        return last

    def _free(self, number: int) -> None:
        chosen = self.takers[number].chosen
        if chosen is not None and self.taker_of.get(chosen) == number:
            del self.taker_of[chosen]

    def _allow_again(self, changed: int, option: int) -> None:
        """Allow the options of later takers that were ruled out by the former choice of the taker that changed."""
        for taker in self.takers[changed + 1 :]:
            for other in [other for other, reason in taker.ruled_out.items() if changed in reason.blamed]:
                places = taker.ruled_out[other].blamed[changed]
                if places is None or option in places:
                    del taker.ruled_out[other]

    def _renamed(self) -> list[HistoryOperation]:
        """Return the operations with each value replaced by the place of the operation that put it in."""
        renamed = []
        for place, one in enumerate(self.operations):
            if one.f == self.put:
                renamed.append(replace(one, value=place))
            elif place not in self.number_of:
                renamed.append(one)
            elif one.type == "ok":
                renamed.append(replace(one, result=self.takers[self.number_of[place]].chosen))
            elif (chosen := self.takers[self.number_of[place]].chosen) != _NOTHING:
                end = self.end + place
                renamed.append(replace(one, type="ok", result=chosen, return_ns=one.call_ns, ended=end))
        return renamed

    def _learn(
        self, renamed: Sequence[HistoryOperation], proof: Sequence[HistoryOperation]
    ) -> Generator[None, None, None]:
        """Rule out the pairs of the proof if they fail alone, else all pairs together. Then choose again."""
        names = {name for one in proof if (name := self._name(one)) is not None}
        few = [one for one in renamed if (name := self._name(one)) is None or name in names]
        if self.decide(few, self.budget).linearizable is False:
            reason = self._reason(names)
        else:
            reason = _Reason(dict.fromkeys(range(len(self.takers))), self.values)
        yield from self._choose_from(self._jump_back(reason))

    def _reason(self, names: Collection[int]) -> _Reason:
        """Blame the takers on whose choices it depends who took the values that were put in at these places."""
        chosen = {self.taker_of[name]: None for name in names if name in self.taker_of}
        not_chosen: dict[int, frozenset[int]] = {}
        for name in names:
            if name not in self.taker_of:
                equals = self.takers_of.get(canonical(self.operations[name].value), [])
                for number in equals + self.unknown:
                    if name in self.takers[number].options:
                        not_chosen[number] = not_chosen.get(number, frozenset()) | {name}
        values = frozenset(canonical(self.operations[name].value) for name in names)
        return _Reason({**not_chosen, **chosen}, values)

    def _name(self, renamed: HistoryOperation) -> int | None:
        name = renamed.value if renamed.f == self.put else renamed.result if renamed.type == "ok" else None
        assert name is None or isinstance(name, int)
        return name

    def _contradiction(self, values: Collection[Hashable]) -> Contradiction:
        """Return all operations on these values: no matching explains them, and no reason for that is about other values."""
        kept = []
        for one in self.operations:
            value = one.value if one.f == self.put else one.result if one.type == "ok" else None
            if value is None or canonical(value) in values:
                kept.append(one)
        return Contradiction("no way to match equal values is explained", kept)


def _is_earlier(one: HistoryOperation, other: HistoryOperation) -> bool:
    """Return whether it was called earlier and, if it returned, returned earlier too."""
    return one.began < other.began and (end_of(one) < end_of(other) or one.ended is other.ended is None)
