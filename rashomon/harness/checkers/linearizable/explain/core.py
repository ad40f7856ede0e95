"""Finds the core of a violation: a few operations that contradict each other, whatever else happened. For any model.

A part of a history may contradict itself though the whole doesn't: two acquires of a lock, without the release between them.
So operations are not left out, but made OPTIONAL: an optional operation may have happened as it was recorded, or not at all.
Any order that explains the history explains it with optional operations too. If no order does, the operations that are not
optional are a core. It is minimal if none of them can be made optional.

    p1  acquire  |==|                      core
    p2  release         |==| refused       optional
    p3  acquire               |==|         core: no release can have come in between

The test of a core goes through the events and keeps every configuration that is possible at each moment: a state, and which of
the open operations have taken effect. It begins with the first operation of the core. What is possible before, with everything
optional, is computed once. Two tests are made:

    repeated    An optional operation that returned may take effect several times while it is open. So it needn't be remembered
                whether it did. What can't be explained even so is a core.
    exact       Every operation takes effect at most once.

This shares no code with the search that gives the verdict, so every proof is checked twice.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import TypeVar

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.history.operations import HistoryOperation, end_of
from rashomon.harness.history.values import canonical

_T = TypeVar("_T")

_MAX_CONFIGURATIONS = 2000
_MAX_REPEATED = 200
"""The same if operations may be repeated: a queue in which a value can be put again and again has infinitely many states."""
_FEW_OPERATIONS = 10
"""For so few, only the exact test is made."""
_FIRST_WIDTH = 4
_MAX_STARTS = 2000
"""Tests begin at one of the last so many events, or at the first one."""
_STEPS_PER_BUDGET_CHECK = 256

_Configuration = tuple[State, int]
"""A state, and the bits of the open operations that have taken effect."""


class _TooMany(Exception):
    """More configurations are possible than a test keeps."""


@dataclass
class Core:
    """Operations that contradict each other, whatever else happened."""

    operations: list[HistoryOperation]
    """In order of invocation."""
    is_minimal: bool
    """Whether none of them can be made optional. False also if there were too many configurations to tell."""
    possible_states: list[State]
    """The states that are possible when the last of them returns, before it takes effect: it fits none of these."""


def find_core(
    operations: Sequence[HistoryOperation],
    certain: Sequence[HistoryOperation],
    model: Model,
    budget: Budget,
    before: Sequence[State] = (),
) -> Core | None:
    """Find a core among the operations `certain`, which have returned. The first of them are preferred.

    `operations` are these and all others, which are optional. `before`: the states that are possible before them; by default,
    the initial one. Returns None if there is no core, or too many configurations to find it. Raises `Stopped`.
    """
    has_many = len(operations) > _FEW_OPERATIONS
    timeline = _Timeline(operations, model, budget, before or [model.initial()], has_starts=has_many)
    exact = timeline.tests[-1]
    found = next(
        (
            (test, some)
            for test in (timeline.tests if has_many else [exact])
            for some in (_beginnings(certain) if has_many else [certain])
            if test.fails(some)
        ),
        None,
    )
    if found is None:
        return None
    test, some = found
    core = find_smallest(sorted(some, key=lambda one: one.result is False), test.fails)
    is_minimal = test is exact and not exact.was_unsure
    if not is_minimal:
        is_minimal = True
        for one in list(core):
            rest = [other for other in core if other is not one]
            fails = exact.fails(rest)
            core = rest if fails else core
            is_minimal = is_minimal and fails is not None
    if not exact.fails(core):
        test.fails(core)
    return Core(sorted(core, key=lambda one: one.began), is_minimal, timeline.last_states)


def _beginnings(things: Sequence[_T]) -> Iterator[Sequence[_T]]:
    """Yield the first few things, then twice as many each time, up to all of them."""
    width = _FIRST_WIDTH
    while width < len(things):
        yield things[:width]
        width *= 2
    yield things


def is_contradiction(
    certain: Collection[HistoryOperation], operations: Sequence[HistoryOperation], model: Model, budget: Budget
) -> bool | None:
    """Whether these operations contradict each other, if all others are optional; None if that can't be told."""
    repeated, exact = _Timeline(operations, model, budget, [model.initial()], has_starts=False).tests
    return repeated.fails(certain) or exact.fails(certain)


def find_smallest(things: Sequence[_T], fails: Callable[[Sequence[_T]], object]) -> list[_T]:
    """Return a few of these things, which fail together. None of them can be left out, and the first ones are preferred.

    Looks for the shortest beginning that fails. Its last thing is needed. Together with that one a shorter beginning fails, and
    so on (after Junker, "QuickXplain", 2004).
    """
    found: list[_T] = []
    while things and not (found and fails(found)):
        explained, failing = 0, 1
        while failing < len(things) and not fails([*found, *things[:failing]]):
            explained, failing = failing, 2 * failing
        failing = min(failing, len(things))
        while failing - explained > 1:
            middle = (explained + failing) // 2
            if fails([*found, *things[:middle]]):
                failing = middle
            else:
                explained = middle
        found.append(things[failing - 1])
        things = things[: failing - 1]
    return found


@dataclass(slots=True, eq=False)
class _TimelineEntry:
    """An operation in the timeline."""

    operation: HistoryOperation
    bit: int
    """Different from those of all operations that are open at the same time."""
    is_pure: bool
    steps: dict[State, tuple[State, ...]]
    """The model's answers by state. Equal operations share them."""
    must_follow: int
    """Of equal operations that never return, only the first is tried: this is the bit of the one before, else 0."""


class _Timeline:
    """The events of a history, and the two tests."""

    def __init__(
        self,
        operations: Sequence[HistoryOperation],
        model: Model,
        budget: Budget,
        before: Sequence[State],
        has_starts: bool,
    ) -> None:
        """`before`: the states that are possible at first. `has_starts`: whether tests may begin later, which pays for many of
        them in a long history."""
        self.model = model
        self.budget = budget
        self.before = before
        self.has_starts = has_starts
        self.last_states: list[State] = []
        """The states that were possible at the return at which a test failed last."""
        self.events: list[tuple[_TimelineEntry, bool]] = []
        """Each operation, and whether it returns."""
        steps: dict[object, dict[State, tuple[State, ...]]] = {}
        entries: dict[HistoryOperation, _TimelineEntry] = {}
        last_bit: dict[object, int] = {}
        free: list[int] = []
        used = 0
        moments = [(one.began, False, one) for one in operations]
        moments += [(one.ended, True, one) for one in operations if one.ended is not None]
        for _, returns, one in sorted(moments, key=lambda moment: moment[0]):
            if returns:
                free.append(entries[one].bit)
            else:
                if not free:
                    free.append(1 << used)
                    used += 1
                bit = free.pop()
                identity = one.f, one.key, canonical(one.value), one.type, canonical(one.result)
                must_follow = last_bit.get(identity, 0)
                if one.ended is None:
                    last_bit[identity] = bit
                entries[one] = _TimelineEntry(one, bit, model.pure(one), steps.setdefault(identity, {}), must_follow)
            self.events.append((entries[one], returns))
        self.tests = _Test(self, repeats=True), _Test(self, repeats=False)

    def step(self, entry: _TimelineEntry, state: State) -> tuple[State, ...]:
        known = entry.steps.get(state)
        if known is None:
            answer = self.model.step(state, entry.operation)
            known = entry.steps[state] = () if isinstance(answer, str) else tuple(answer)
        return known


class _Test:
    """Tells whether operations contradict each other if all others are optional."""

    def __init__(self, timeline: _Timeline, repeats: bool) -> None:
        """`repeats`: whether optional operations that returned may take effect several times."""
        self.timeline = timeline
        self.repeats = repeats
        self._starts: list[_Start] = []
        self._is_hopeless = False
        """Whether repeated operations once led to too many configurations, as in a queue that only grows."""
        self.was_unsure = False
        """Whether a test had too many configurations to tell."""

    def fails(self, certain: Collection[HistoryOperation]) -> bool | None:
        """Return whether no order explains these operations; None if there are too many configurations to tell."""
        if not certain:
            return False
        if self._is_hopeless:
            return None
        if not self._starts:
            self._starts = list(self._find_starts())
        first_call, last_return = min(one.began for one in certain), max(map(end_of, certain))
        start = self._starts[bisect_right(self._starts, first_call, key=lambda start: start.position) - 1]
        try:
            walk = _Walk(self.timeline, set(certain), self.repeats, start)
            for entry, returns in self.timeline.events[start.place :]:
                if not walk.pass_event(entry, returns):
                    self.timeline.last_states = walk.last_states
                    return True
                if returns and entry.operation.ended == last_return:
                    break
        except _TooMany:
            self._is_hopeless = self.repeats
            self.was_unsure = True
            return None
        return False

    def _find_starts(self) -> Iterator[_Start]:
        """Yield what is possible before each call, if all operations are optional, as long as it isn't too much."""
        start = _Start(-1, 0, [(state, 0) for state in self.timeline.before], [])
        walk = _Walk(self.timeline, set(), self.repeats, start)
        yield start
        if not self.timeline.has_starts:
            return
        try:
            events = self.timeline.events
            for place, (entry, returns) in enumerate(self.timeline.budget.checking(events)):
                if not returns and entry.operation.type == "ok" and place >= len(events) - _MAX_STARTS:
                    yield _Start(entry.operation.began, place, walk.configurations(), list(walk.writers))
                walk.pass_event(entry, returns)
        except _TooMany:
            self._is_hopeless = self.repeats


@dataclass(slots=True)
class _Start:
    """What is possible right before the event at `place`."""

    position: int
    place: int
    configurations: list[_Configuration]
    writers: list[_TimelineEntry]


class _Walk:
    """Goes through the events, with all configurations that are possible at each moment."""

    def __init__(self, timeline: _Timeline, certain: set[HistoryOperation], repeats: bool, start: _Start) -> None:
        self.timeline = timeline
        self.certain = certain
        self.repeats = repeats
        self.writers = list(start.writers)
        """The open operations that may change the state. All others matter only if they are certain."""
        self.pure: list[_TimelineEntry] = []
        self.optional_bits = sum(one.bit for one in start.writers)
        self.pure_bits = 0
        self.last_states: list[State] = []
        self._known: dict[_Configuration, list[int]] = {}
        """By state and certain writers that took effect, the masks. Only those are kept for which no other one has used fewer
        optional operations and explained more pure ones."""
        self._size = 0
        self._steps = 0
        self._reset(start.configurations)

    def configurations(self) -> list[_Configuration]:
        return [(state, mask) for (state, _), masks in self._known.items() for mask in masks]

    def pass_event(self, entry: _TimelineEntry, returns: bool) -> bool:
        """Go past one event. Returns False if no configuration is possible after it."""
        is_certain = entry.operation in self.certain
        if entry.is_pure and not is_certain:
            return True
        bit = entry.bit
        if not returns:
            if entry.is_pure:
                self.pure.append(entry)
                self.pure_bits |= bit
                fitting = [
                    (state, mask | bit) for state, mask in self.configurations() if self.timeline.step(entry, state)
                ]
                self._close([one for one in fitting if self._add(*one)])
            else:
                self.writers.append(entry)
                self.optional_bits |= 0 if is_certain else bit
                self._close(
                    [one for old in self.configurations() for one in self._after(*old, [entry]) if self._add(*one)]
                )
            return True
        (self.pure if entry.is_pure else self.writers).remove(entry)
        before = self.configurations()
        if is_certain:
            self.last_states = list(dict.fromkeys(state for state, _ in before))
            before = [one for one in before if one[1] & bit]
        self.optional_bits &= ~bit
        self.pure_bits &= ~bit
        if is_certain or not self.repeats:
            self._reset([(state, mask & ~bit) for state, mask in before])
        return bool(before)

    def _reset(self, configurations: Iterable[_Configuration]) -> None:
        self._known, self._size = {}, 0
        for state, mask in configurations:
            self._add(state, mask)

    def _add(self, state: State, mask: int) -> bool:
        """Keep the configuration, unless a known one allows at least as much. Returns whether it was kept."""
        optional, pure = self.optional_bits, self.pure_bits
        masks = self._known.setdefault((state, mask & ~optional & ~pure), [])
        for other in masks:
            if not other & optional & ~mask and not mask & pure & ~other:
                return False
        if masks:
            self._size -= len(masks)
            masks[:] = [other for other in masks if mask & optional & ~other or other & pure & ~mask]
            self._size += len(masks)
        masks.append(mask)
        self._size += 1
        if self._size > (_MAX_REPEATED if self.repeats else _MAX_CONFIGURATIONS):
            raise _TooMany
        return True

    def _close(self, waiting: list[_Configuration]) -> None:
        """Add every configuration that the open operations can lead to from these."""
        while waiting:
            self._steps += 1
            if self._steps % _STEPS_PER_BUDGET_CHECK == 0:
                self.timeline.budget.check()
            waiting += [one for one in self._after(*waiting.pop(), self.writers) if self._add(*one)]

    def _after(self, state: State, mask: int, writers: Iterable[_TimelineEntry]) -> Iterator[_Configuration]:
        """Yield the configurations to which one of these open operations leads."""
        for entry in writers:
            bit = entry.bit
            if mask & bit or mask & entry.must_follow != entry.must_follow:
                continue
            is_optional = bit & self.optional_bits
            for after in self.timeline.step(entry, state):
                if is_optional and after == state:
                    continue
                following = mask if is_optional and self.repeats and entry.operation.type == "ok" else mask | bit
                for one in self.pure:
                    if self.timeline.step(one, after):
                        following |= one.bit
                yield after, following
