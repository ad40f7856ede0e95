"""Translates the history of a key in a key-value store to the history of a register.

If the key has appends, the register holds only the part that was written last:

    key                register
    put "a"            write "a"
    append "b"         cas "a" -> "b"       a get shows that "b" follows "a"
    get -> "ab"        read -> "b"
    append "c"         write "c"            no get shows "c", so its predecessor is unknown

The register is linearizable if and only if the key is, provided that both conditions hold:

- Every value is put or appended only once, and no value is empty. The values are all strings or all arrays. Either no
  value is a suffix of another, or no value is a prefix of another. The result of a get can then be split into the
  written values in only one way.
- Every result starts with a put, or with an append to the initial value, and continues with appends. Any other result
  is a contradiction: it contains a part that was never written, a put in the middle, or an append that follows a
  different value in another result.

The translation raises `Undecided` if the key has deletes, or both appends and compare-and-sets.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from msgspec.structs import replace

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.checking.history.operations import HistoryOperation, in_call_order, indexed
from rashomon.checking.history.values import canonical, is_array, show

_Text = str | tuple[Any, ...]
"""A string, or the items of an array."""


@dataclass
class KeyAsRegister:
    """The operations of a key, translated to operations of a register. Each operation keeps its `index`."""

    operations: list[HistoryOperation]
    original: dict[int, HistoryOperation]
    """The key's untranslated operations, by their `index`."""
    evidence_for: Callable[[HistoryOperation], list[HistoryOperation]] = lambda append: []
    """A function that returns the additional operations that a proof needs if it contains the given operation.

    For a get, these are the puts and appends whose values make up its result. For an append that was translated to a
    cas, they are the get that shows which value the append followed, and the puts and appends in that get's result.
    """

    def original_proof(self, proof: Iterable[HistoryOperation]) -> list[HistoryOperation]:
        """Translate a proof about the register back to a proof that consists of the key's operations."""
        kept = set()
        for operation in proof:
            original = self.original[operation.index]
            kept |= {original, *self.evidence_for(original)}
        return in_call_order(kept)


def as_register(operations: Sequence[HistoryOperation], initial: Hashable, budget: Budget) -> KeyAsRegister:
    """Translate a key to a register that is linearizable if and only if the key is.

    Raises `Contradiction` if the key is certainly not linearizable, and `Undecided` if it cannot be translated.
    """
    functions = {operation.f for operation in operations}
    if "delete" in functions:
        raise Undecided("the key was deleted, so its initial value occurs again")
    if "append" not in functions:
        return KeyAsRegister([renamed(operation) for operation in budget.checking(operations)], indexed(operations))
    if "cas" in functions:
        raise Undecided("the key has both appends and compare-and-sets")
    if initial is not None and initial != "":
        raise Undecided("the key has appends, and its initial value is not empty")
    return _Appends(operations, initial, budget).translate()


def renamed(operation: HistoryOperation) -> HistoryOperation:
    """Return an operation other than an append with the name that it has in a register."""
    if operation.f in ("cas", "delete"):
        return operation
    return replace(operation, f="read" if operation.f == "get" else "write")


class _Appends:
    """Translates a key that has appends to a register. In this class, a *writer* is a put or an append."""

    def __init__(self, operations: Sequence[HistoryOperation], initial: Hashable, budget: Budget) -> None:
        self.operations = operations
        self.initial = initial
        self.budget = budget
        self.writer_of: dict[_Text, HistoryOperation] = {}
        self.lengths: list[int] = []
        """The distinct lengths of the written values, the most frequent first."""
        self.split_from_end = True
        """True if results are split from the end, because no value is a suffix of another. If False, no value is a
        prefix of another, and results are split from the start.
        """
        self.split_prefix: _Text = ""
        """The text that `_split_from_beginning` split most recently, cached because later results often extend it."""
        self.writer_by_end: dict[int, HistoryOperation] = {}
        """The writer of each value in `split_prefix`, by the offset at which the value ends."""
        self.predecessor_by_writer: dict[HistoryOperation, HistoryOperation | None] = {}
        """Maps each writer whose value was read to the writer of the preceding value, or to None if its value came first."""
        self.sighting_by_writer: dict[HistoryOperation, tuple[_Text, int, HistoryOperation]] = {}
        """Maps each writer whose value was read to the first get that returned it, as (whole result, end offset of the
        value, get).
        """

    def translate(self) -> KeyAsRegister:
        self._collect_writers()
        self._check_values()
        results: dict[HistoryOperation, Any] = {}
        for operation in self.budget.checking(self.operations):
            if operation.f == "get" and operation.type == "ok":
                results[operation] = self._last_value(operation)
        translated = [self._translated(operation, results) for operation in self.budget.checking(self.operations)]
        return KeyAsRegister(translated, indexed(self.operations), self._evidence_for)

    def _collect_writers(self) -> None:
        for operation in self.budget.checking(self.operations):
            if operation.f == "get":
                continue
            value = _text(operation.value)
            if not value:
                raise Undecided("a written value is empty, or is neither a string nor a flat array")
            if value in self.writer_of:
                raise Undecided(f"the value {show(operation.value)} was written more than once")
            self.writer_of[value] = operation
        self.lengths = [length for length, _ in Counter(map(len, self.writer_of)).most_common()]

    def _check_values(self) -> None:
        """Choose the direction in which results are split. Raises `Undecided` if a result could be split in several ways."""
        kinds = {type(value) for value in self.writer_of}
        if len(kinds) > 1 or (self.initial == "" and kinds == {tuple}):
            raise Undecided("the same key holds both strings and arrays")
        for step in (-1, 1):
            values: list[Any] = [value[::step] for value in self.budget.checking(self.writer_of)]
            try:
                values.sort()
            except TypeError:
                raise Undecided("the written arrays contain items of different types") from None
            if not any(longer[: len(shorter)] == shorter for shorter, longer in pairwise(values)):
                self.split_from_end = step == -1
                return
        raise Undecided("some written value is a suffix of another, and some written value is a prefix of another")

    def _last_value(self, get: HistoryOperation) -> Any:
        """Split the result of a get into written values, record their order, and return the last value.

        Raises `Contradiction` if the result is impossible.
        """
        whole = _text(get.result)
        if not whole:
            if get.result in (None, ""):
                return get.result
            raise self._impossible_result(get)
        end = len(whole)
        later = None
        last = None
        while True:
            writer = self._writer_at(whole, end)
            if writer is None:
                raise self._impossible_result(get)
            if later is None:
                last = writer
            elif self.predecessor_by_writer.setdefault(later, writer) is not writer:
                raise self._appended_twice(later, get)
            sighting = self.sighting_by_writer.setdefault(writer, (whole, end, get))
            if sighting[2] is not get and sighting[1] == end and sighting[0][:end] == whole[:end]:
                break  # an earlier get with the same prefix has been checked
            end -= len(writer.value)
            if writer.f == "put" and end:
                raise self._impossible_result(get)
            if not end:
                if self.predecessor_by_writer.setdefault(writer, None) is not None:
                    raise self._appended_twice(writer, get)
                break
            later = writer
        assert last is not None
        return last.value

    def _writer_at(self, whole: _Text, end: int) -> HistoryOperation | None:
        """Return the writer of the value that ends at offset `end` of `whole`, or None if there is none."""
        if not self.split_from_end:
            return self._split_from_beginning(whole).get(end)
        for length in self.lengths:
            if length <= end and (writer := self.writer_of.get(whole[end - length : end])) is not None:
                return writer  # unique, since no value is a suffix of another
        return None

    def _split_from_beginning(self, whole: _Text) -> dict[int, HistoryOperation]:
        """Split `whole` from its start as far as possible. Return the writer of each value, by the value's end offset."""
        if self.split_prefix[: len(whole)] == whole:
            return self.writer_by_end
        end = len(self.split_prefix)
        if whole[:end] != self.split_prefix:
            end = 0
            self.writer_by_end = {}
        while writer := self._writer_from(whole, end):
            end += len(writer.value)
            self.writer_by_end[end] = writer
        self.split_prefix = whole[:end]
        return self.writer_by_end

    def _writer_from(self, whole: _Text, start: int) -> HistoryOperation | None:
        """Return the writer of the value that begins at offset `start` of `whole`, or None if there is none."""
        for length in self.lengths:
            if (writer := self.writer_of.get(whole[start : start + length])) is not None:
                return writer  # unique, since no value is a prefix of another
        return None

    def _translated(self, operation: HistoryOperation, results: dict[HistoryOperation, Any]) -> HistoryOperation:
        if operation.f == "get":
            return replace(operation, f="read", result=results.get(operation))
        if operation.f == "put" or operation not in self.predecessor_by_writer:
            return replace(operation, f="write", result=None)
        before = self.predecessor_by_writer[operation]
        expected = self.initial if before is None else before.value
        return replace(
            operation, f="cas", value=[expected, operation.value], result=True if operation.type == "ok" else None
        )

    def _evidence_for(self, operation: HistoryOperation) -> list[HistoryOperation]:
        if operation.f == "get":
            return self._writers_in(operation) if operation.type == "ok" else []
        if operation.f == "append" and operation in self.predecessor_by_writer:
            get = self.sighting_by_writer[operation][2]
            return [*self._writers_in(get), get]
        return []

    def _writers_in(self, *gets: HistoryOperation) -> list[HistoryOperation]:
        """Return the writers of all values that these gets returned, in the order of invocation."""
        writers = set()
        for get in gets:
            whole = _text(get.result) or ""
            end = len(whole)
            while end and (writer := self._writer_at(whole, end)) is not None:
                writers.add(writer)
                end -= len(writer.value)
        return in_call_order(writers)

    def _impossible_result(self, get: HistoryOperation) -> Contradiction:
        proof = [*self._writers_in(get), get]
        return Contradiction("no order of the writes produces the value that was read", proof)

    def _appended_twice(self, append: HistoryOperation, get: HistoryOperation) -> Contradiction:
        gets = in_call_order({self.sighting_by_writer[append][2], get})
        proof = [*self._writers_in(*gets), *gets]
        return Contradiction("an appended value was read at two different positions", proof)


def _text(value: Any) -> _Text | None:
    """Return a string unchanged, and a flat array as a tuple of its items. Return None for any other value."""
    if isinstance(value, str):
        return value
    if is_array(value):
        items = tuple(map(canonical, value))
        return None if any(isinstance(item, tuple) for item in items) else items
    return None
