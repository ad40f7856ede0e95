"""Merges the states of a key that has appends, so that the search has fewer states to visit.

Every order of the appends produces a different value, but the history shows which values will be read. All values that
are not a prefix of a value that will be read are equivalent, so they are merged into the single state `NEVER_READ`:

    append "a"       |=====|
    append "b"       |=====|                    distinct states: null, "a" and "ab"
    append "c"       |=====|                    NEVER_READ: "b", "c", "ac", "ba", "abc", ...
    get -> "ab"         |=====|

No get can succeed in that state. An append stays in it, and a put leaves it.

The set of values that will be read changes over time. At a given time, it contains each value that a get returned or a
compare-and-set expected, provided that this operation returns later, and is invoked before the next put or delete has
certainly replaced the value. A delete that reports whether the key existed counts as a read of the initial value.

An *abstraction* is the model with its states merged for one such set. Each abstraction applies to a range of events,
and uses all values that will be read after any event in that range.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import accumulate, pairwise

from rashomon.checking.checkers.linearizable.abstraction import NEVER_READ, Abstraction, ModelWithAbstractions
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.history.operations import NEVER, HistoryOperation, end_of
from rashomon.checking.history.values import canonical

_MIN_EVENTS = 64
"""The minimum number of events that one abstraction covers.

The range grows with the number of values that will be read, because building an abstraction takes time linear in that
number.
"""
_FIRST_CODE = 0x100
_MAX_CODES = 0x100000
_UNKNOWN_ITEM = "\0"


class LookaheadModel(ModelWithAbstractions):
    """Wraps a model for one specific history, so that the search can merge states that will never be read.

    The search uses the results of `abstractions` one after another.
    """

    name = "lookahead"
    functions = {}

    def __init__(self, model: Model, operations: Sequence[HistoryOperation], texts: _TextEncoder) -> None:
        self.model = model
        self._texts = texts
        self._events = sorted(
            position
            for operation in operations
            for position in (operation.began, operation.ended)
            if position is not None
        )
        self._expected = [
            observation for operation in operations for observation in _expected_value(operation, model, texts)
        ]
        self._values = sorted({text for _, _, text in self._expected})
        replacing = [operation for operation in operations if _replaces_value(operation, model)]
        self._replacing_calls = [operation.began for operation in replacing]
        self._replaced_by = list(accumulate(map(end_of, reversed(replacing)), min, initial=NEVER))[::-1]
        """For each put or delete, the earliest return among that operation and all puts and deletes invoked after it."""

    def abstractions(self) -> Iterator[tuple[int, StateAbstraction]]:
        """Yield each abstraction, together with the position of the first event to which it applies."""
        rank = {text: number for number, text in enumerate(self._values)}
        expected: list[tuple[float, int]] = []
        added = index = 0
        while index < len(self._events):
            length = max(_MIN_EVENTS, len(expected) // 2)
            first, last = self._events[index], self._events[min(index + length, len(self._events)) - 1]
            index += length
            until = self._replaced_by[bisect_right(self._replacing_calls, last)]
            while added < len(self._expected) and self._expected[added][0] < until:
                _, end, text = self._expected[added]
                expected.append((end, rank[text]))
                added += 1
            expected = [entry for entry in expected if entry[0] >= first]
            yield first, self.abstraction(sorted({number for _, number in expected}))

    def abstraction(self, ranks: Iterable[int] | None = None) -> StateAbstraction:
        """Return a model that merges all states that are not a prefix of one of the selected values.

        `ranks` selects the values by their indexes in the sorted list of all values that were read. None selects all
        values.
        """
        values = self._values if ranks is None else [self._values[rank] for rank in ranks]
        # In sorted order, a value that is a prefix of others directly precedes one of them. Only the longest values are
        # needed.
        longest = [value for value, successor in pairwise(values) if not successor.startswith(value)] + values[-1:]
        return StateAbstraction(self.model, longest, self._texts)


class StateAbstraction(Abstraction):
    """A model in which every state that is not a prefix of one of the given values is merged into `NEVER_READ`."""

    name = "abstraction"
    functions = {}

    def __init__(self, model: Model, values: Sequence[str], texts: _TextEncoder) -> None:
        """`values` must be sorted, and none of them may be a prefix of another."""
        self.model = model
        self._values = values
        self._texts = texts

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        if state != NEVER_READ:
            outcome = self.model.step(state, operation)
        elif operation.f == "append":
            return [NEVER_READ]
        elif operation.f == "get":
            return [NEVER_READ] if operation.type == "info" else "the key held a different value than the read returned"
        elif operation.f == "cas":
            return (
                "the cas succeeded although the key held a different value"
                if operation.result is True
                else [NEVER_READ]
            )
        else:  # a put, or a delete: the key certainly has a value
            outcome = self.model.step(NEVER_READ, operation)
        return outcome if isinstance(outcome, str) else [self.abstract(after) for after in outcome]

    def abstract(self, state: State) -> State:
        """Return the state unchanged if it is the initial state or a prefix of a value that will be read. Otherwise
        return `NEVER_READ`.
        """
        if state in (NEVER_READ, self.model.initial()):
            return state
        text = self._texts.encode(state)
        if text is None:
            return NEVER_READ
        index = bisect_left(self._values, text)
        return state if index < len(self._values) and self._values[index].startswith(text) else NEVER_READ


class _TextEncoder:
    """Encodes arrays as strings, with one character for each distinct item, so that prefixes can be compared quickly.

    Strings are left unchanged.
    """

    def __init__(self) -> None:
        self._codes: dict[Hashable, str] = {}

    def add(self, value: Hashable) -> bool:
        """Assign a character to each item of an array. Returns False if there are too many distinct items."""
        if isinstance(value, tuple):
            for item in value[1:]:
                self._codes.setdefault(item, chr(_FIRST_CODE + len(self._codes)))
        return len(self._codes) < _MAX_CODES

    def encode(self, value: Hashable) -> str | None:
        if isinstance(value, str):
            return value
        if not isinstance(value, tuple) or value[0] != "array":
            return None
        return "".join([self._codes.get(item, _UNKNOWN_ITEM) for item in value[1:]])


def with_lookahead(model: Model, operations: Sequence[HistoryOperation]) -> Model:
    """Wrap the model in a `LookaheadModel` if the key has appends and holds only strings or only arrays.

    Otherwise, return the model unchanged. If a key holds both types, an append can fail, so even values that are never
    read matter.
    """
    if not any(operation.f == "append" for operation in operations):
        return model
    written = [
        canonical(operation.value[1] if operation.f == "cas" else operation.value)
        for operation in operations
        if _writes(operation)
    ]
    types = {type(value) for value in written}
    if len(types) > 1 or not types <= {str, tuple}:
        return model
    if any(isinstance(value, tuple) and value[0] != "array" for value in written):
        return model
    if model.initial() is not None and not isinstance(model.initial(), types.pop()):
        return model
    texts = _TextEncoder()
    if not all(map(texts.add, written)) or not texts.add(model.initial()):
        return model
    return LookaheadModel(model, operations, texts)


def with_values_read(model: Model, operations: Sequence[HistoryOperation]) -> Model:
    """Return a model that merges all values that are never read into one state.

    Returns the model unchanged in the cases where `with_lookahead` does.
    """
    lookahead = with_lookahead(model, operations)
    return lookahead.abstraction() if isinstance(lookahead, LookaheadModel) else model


def _writes(operation: HistoryOperation) -> bool:
    return operation.f in ("put", "append") or (operation.f == "cas" and operation.result is not False)


def _replaces_value(operation: HistoryOperation, model: Model) -> bool:
    """Return whether the operation certainly replaced the key's whole value."""
    return operation.f in ("put", "delete") and operation.type == "ok" and not model.pure(operation)


def _expected_value(operation: HistoryOperation, model: Model, texts: _TextEncoder) -> Iterator[tuple[int, float, str]]:
    """If the operation read or expected a value, yield its invocation, its return and the encoded value.

    A delete with a result counts, because it reveals whether the key held its initial value.
    """
    if operation.f == "get" and operation.type == "ok":
        text = texts.encode(canonical(operation.result))
    elif operation.f == "cas":
        text = texts.encode(canonical(operation.value[0]))
    elif operation.f == "delete" and operation.result is not None:
        text = texts.encode(model.initial())
    else:
        return
    if text is not None:
        yield operation.began, end_of(operation), text
