"""Finds the core of a violation: a few operations that contradict each other regardless of the rest of the history.

This works for any model. Simply removing operations would be unsound, because part of a history can be contradictory
although the whole is not. An example is two acquires of a lock without the release between them. Operations are
therefore made *optional* instead: an optional operation either happened as recorded or did not happen. A linearization
of the history remains valid when operations become optional. So if no linearization exists, the operations that are
still required form a core. The core is minimal if none of its operations can be made optional.

    p1  acquire  |==|                      core
    p2  release         |==| rejected      optional
    p3  acquire               |==|         core: no release can have happened in between

To test a candidate core, we sweep over the events and maintain the set of all possible configurations. A configuration
is a model state together with the set of pending operations that have taken effect. The sweep starts at the first
operation of the core. The configurations before that point, where every operation is optional, are computed only once.
There are two tests:

    repeated    An optional operation that returned may take effect several times while it is pending, so the test
                need not track whether it did. Operations that fail even this relaxed test are a core.
    exact       Every operation takes effect at most once.

This module shares no code with the search that produces the verdict, so every proof is checked independently.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import TypeVar

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.history.operations import HistoryOperation, end_of, in_call_order
from rashomon.checking.history.values import canonical

_T = TypeVar("_T")

_MAX_CONFIGURATIONS = 2000
_MAX_REPEATED = 200
"""The maximum number of configurations in the test that lets operations take effect repeatedly.

The limit is low because this test can have infinitely many states, for example if a value is enqueued again and again.
"""
_FEW_OPERATIONS = 10
"""For histories with at most this many operations, `find_core` runs only the exact test."""
_FIRST_WIDTH = 4
_MAX_STARTS = 2000
"""Limits where a test for a core can start: at the first event, or within this many events of the end of the history."""
_STEPS_PER_BUDGET_CHECK = 128

_Configuration = tuple[State, int]
"""A model state, and a bit mask of the pending operations that have taken effect."""


class _TooManyConfigurations(Exception):
    """Raised when the number of possible configurations exceeds the limit of a test."""


@dataclass
class Core:
    """A set of operations that contradict each other regardless of the rest of the history."""

    operations: list[HistoryOperation]
    """The operations of the core, in order of invocation."""
    is_minimal: bool
    """Whether every operation is needed for the contradiction. Also False if there were too many configurations to decide."""
    possible_states: list[State]
    """The possible model states just before the core's last operation takes effect.

    The model rejects that operation in each of these states.
    """
    assumes_owners: bool = False
    """The value for `Proof.assumes_owners`."""


def find_core(
    operations: Sequence[HistoryOperation],
    certain: Sequence[HistoryOperation],
    model: Model,
    budget: Budget,
    before: Sequence[State] = (),
) -> Core | None:
    """Find a core among the completed operations in `certain`, preferring operations that come earlier in that list.

    `operations` contains the operations in `certain` and all others. The others are treated as optional. `before` lists
    the possible model states at the start, and defaults to the initial state.

    Returns None if there is no core, or if there are too many configurations to find one. Raises `Stopped` when the
    budget is exhausted.
    """
    has_many = len(operations) > _FEW_OPERATIONS
    timeline = _Timeline(operations, model, budget, before or [model.initial()], has_starts=has_many)
    exact = timeline.tests[-1]
    first_failure = next(
        (
            (test, candidates)
            for test in (timeline.tests if has_many else [exact])
            for candidates in (_growing_prefixes(certain) if has_many else [certain])
            if test.fails(candidates)
        ),
        None,
    )
    if first_failure is None:
        return None
    test, candidates = first_failure
    core = find_smallest(sorted(candidates, key=lambda operation: operation.result is False), test.fails)
    is_minimal = test is exact and not exact.was_inconclusive
    if not is_minimal:
        is_minimal = True
        for operation in list(core):
            rest = [other for other in core if other is not operation]
            fails = exact.fails(rest)
            core = rest if fails else core
            is_minimal = is_minimal and fails is not None
    if not exact.fails(core):
        test.fails(core)
    return Core(in_call_order(core), is_minimal, timeline.last_states)


def _growing_prefixes(items: Sequence[_T]) -> Iterator[Sequence[_T]]:
    """Yield prefixes of a sequence, doubling the length each time and ending with the whole sequence."""
    width = _FIRST_WIDTH
    while width < len(items):
        yield items[:width]
        width *= 2
    yield items


def is_contradiction(
    certain: Collection[HistoryOperation], operations: Sequence[HistoryOperation], model: Model, budget: Budget
) -> bool | None:
    """Return whether the operations in `certain` have no linearization when all other operations are optional.

    Returns None if there are too many configurations to decide.
    """
    repeated, exact = _Timeline(operations, model, budget, [model.initial()], has_starts=False).tests
    return repeated.fails(certain) or exact.fails(certain)


def find_smallest(items: Sequence[_T], fails: Callable[[Sequence[_T]], object]) -> list[_T]:
    """Return a minimal subset of `items` for which `fails` is true, preferring earlier items.

    The algorithm finds the shortest prefix that fails. The last item of that prefix is needed, so it is kept, and the
    search is repeated on the items before it. This follows Junker, "QuickXplain", 2004.
    """
    needed: list[_T] = []
    while items and not (needed and fails(needed)):
        passing, failing = 0, 1
        while failing < len(items) and not fails([*needed, *items[:failing]]):
            passing, failing = failing, 2 * failing
        failing = min(failing, len(items))
        while failing - passing > 1:
            middle = (passing + failing) // 2
            if fails([*needed, *items[:middle]]):
                failing = middle
            else:
                passing = middle
        needed.append(items[failing - 1])
        items = items[: failing - 1]
    return needed


@dataclass(slots=True, eq=False)
class _TimelineEntry:
    """An operation in the timeline."""

    operation: HistoryOperation
    bit: int
    """The operation's bit in the mask of a configuration. Concurrent operations have different bits."""
    is_pure: bool
    steps: dict[State, tuple[State, ...]]
    """A cache of the model's successor states for this operation, by state. Identical operations share one cache."""
    must_follow: int
    """The bit of the previous identical operation that never returned, or 0 if there is none.

    That operation must take effect first. This avoids trying interchangeable operations in every order.
    """


class _Timeline:
    """The calls and returns of a history in real-time order, with the repeated and the exact test for a core."""

    def __init__(
        self,
        operations: Sequence[HistoryOperation],
        model: Model,
        budget: Budget,
        before: Sequence[State],
        has_starts: bool,
    ) -> None:
        """`before` lists the possible model states at the start.

        If `has_starts` is true, tests can start in the middle of the history from precomputed configurations. This is
        faster when many tests run on a long history.
        """
        self.model = model
        self.budget = budget
        self.before = before
        self.has_starts = has_starts
        self.last_states: list[State] = []
        """The model states that were possible at the return where a test most recently failed."""
        self.events: list[tuple[_TimelineEntry, bool]] = []
        """The events in real-time order. Each is an operation and a flag that is True for its return and False for its
        call.
        """
        steps: dict[object, dict[State, tuple[State, ...]]] = {}
        entries: dict[HistoryOperation, _TimelineEntry] = {}
        last_bit: dict[object, int] = {}
        free: list[int] = []
        used = 0
        events = [(operation.began, False, operation) for operation in operations]
        events += [(operation.ended, True, operation) for operation in operations if operation.ended is not None]
        for _, returns, operation in sorted(events, key=lambda event: event[0]):
            if returns:
                free.append(entries[operation].bit)
            else:
                if not free:
                    free.append(1 << used)
                    used += 1
                bit = free.pop()
                identity = (
                    operation.f,
                    operation.key,
                    canonical(operation.value),
                    operation.type,
                    canonical(operation.result),
                )
                must_follow = last_bit.get(identity, 0)
                if operation.ended is None:
                    last_bit[identity] = bit
                entries[operation] = _TimelineEntry(
                    operation, bit, model.pure(operation), steps.setdefault(identity, {}), must_follow
                )
            self.events.append((entries[operation], returns))
        self.tests = _Test(self, repeats=True), _Test(self, repeats=False)

    def step(self, entry: _TimelineEntry, state: State) -> tuple[State, ...]:
        next_states = entry.steps.get(state)
        if next_states is None:
            result = self.model.step(state, entry.operation)
            next_states = entry.steps[state] = () if isinstance(result, str) else tuple(result)
        return next_states


class _Test:
    """Tests whether a set of operations has no linearization when all other operations are optional."""

    def __init__(self, timeline: _Timeline, repeats: bool) -> None:
        """If `repeats` is true, an optional operation that returned may take effect several times."""
        self.timeline = timeline
        self.repeats = repeats
        self._starts: list[_Start] = []
        self._has_given_up = False
        """Whether this test was abandoned because repeating operations produced too many configurations, as in a
        growing queue.
        """
        self.was_inconclusive = False
        """Whether any call of `fails` had too many configurations to decide."""

    def fails(self, certain: Collection[HistoryOperation]) -> bool | None:
        """Return whether the operations in `certain` have no linearization, or None if there are too many configurations."""
        if not certain:
            return False
        if self._has_given_up:
            return None
        if not self._starts:
            self._starts = list(self._find_starts())
        first_call = min(operation.began for operation in certain)
        last_return = max(map(end_of, certain))
        start = self._starts[bisect_right(self._starts, first_call, key=lambda start: start.position) - 1]
        try:
            sweep = _Sweep(self.timeline, set(certain), self.repeats, start)
            for entry, returns in self.timeline.events[start.event_index :]:
                if not sweep.pass_event(entry, returns):
                    self.timeline.last_states = sweep.last_states
                    return True
                if returns and entry.operation.ended == last_return:
                    break
        except _TooManyConfigurations:
            self._has_given_up = self.repeats
            self.was_inconclusive = True
            return None
        return False

    def _find_starts(self) -> Iterator[_Start]:
        """Yield the points at which a test can start, with the configurations that are possible if all operations are
        optional.

        Stops early if there are too many configurations.
        """
        start = _Start(-1, 0, [(state, 0) for state in self.timeline.before], [])
        sweep = _Sweep(self.timeline, set(), self.repeats, start)
        yield start
        if not self.timeline.has_starts:
            return
        try:
            events = self.timeline.events
            for event_index, (entry, returns) in enumerate(self.timeline.budget.checking(events)):
                if not returns and entry.operation.type == "ok" and event_index >= len(events) - _MAX_STARTS:
                    yield _Start(entry.operation.began, event_index, sweep.configurations(), list(sweep.writers))
                sweep.pass_event(entry, returns)
        except _TooManyConfigurations:
            self._has_given_up = self.repeats


@dataclass(slots=True)
class _Start:
    """A point at which a test can start: the configurations that are possible just before the event at `event_index`."""

    position: int
    event_index: int
    configurations: list[_Configuration]
    writers: list[_TimelineEntry]


class _Sweep:
    """Processes events in real-time order and maintains the set of all possible configurations."""

    def __init__(self, timeline: _Timeline, certain: set[HistoryOperation], repeats: bool, start: _Start) -> None:
        self.timeline = timeline
        self.certain = certain
        self.repeats = repeats
        self.writers = list(start.writers)
        """The pending operations that can change the state. Read-only operations are tracked only if they are required."""
        self.pure: list[_TimelineEntry] = []
        self.optional_bits = sum(writer.bit for writer in start.writers)
        self.pure_bits = 0
        self.last_states: list[State] = []
        self._known: dict[_Configuration, list[int]] = {}
        """The bit masks of the current configurations, grouped by state and by the required writers that have taken
        effect.

        A mask is dropped if another mask in its group dominates it. Mask A dominates mask B if A's optional operations
        are a subset of B's, and A's read-only operations are a superset of B's.
        """
        self._size = 0
        self._steps = 0
        self._reset(start.configurations)

    def configurations(self) -> list[_Configuration]:
        return [(state, mask) for (state, _), masks in self._known.items() for mask in masks]

    def pass_event(self, entry: _TimelineEntry, returns: bool) -> bool:
        """Process one call or return. Returns False if no configuration is possible afterwards."""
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
                self._close([new for new in fitting if self._add(*new)])
            else:
                self.writers.append(entry)
                self.optional_bits |= 0 if is_certain else bit
                self._close(
                    [new for old in self.configurations() for new in self._after(*old, [entry]) if self._add(*new)]
                )
            return True
        (self.pure if entry.is_pure else self.writers).remove(entry)
        before = self.configurations()
        if is_certain:
            self.last_states = list(dict.fromkeys(state for state, _ in before))
            before = [configuration for configuration in before if configuration[1] & bit]
        self.optional_bits &= ~bit
        self.pure_bits &= ~bit
        if is_certain or not self.repeats:
            self._reset([(state, mask & ~bit) for state, mask in before])
        return bool(before)

    def _reset(self, configurations: Iterable[_Configuration]) -> None:
        self._known = {}
        self._size = 0
        for state, mask in configurations:
            self._add(state, mask)

    def _add(self, state: State, mask: int) -> bool:
        """Add a configuration unless an existing configuration dominates it. Returns whether it was added."""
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
            raise _TooManyConfigurations
        return True

    def _close(self, waiting: list[_Configuration]) -> None:
        """Add every configuration that pending operations can reach from the configurations in `waiting`."""
        while waiting:
            waiting += [new for new in self._after(*waiting.pop(), self.writers) if self._add(*new)]

    def _after(self, state: State, mask: int, writers: Sequence[_TimelineEntry]) -> Iterator[_Configuration]:
        """Yield the configurations that result when one of the pending `writers` takes effect."""
        self._steps += len(writers)
        if self._steps >= _STEPS_PER_BUDGET_CHECK:
            self._steps = 0
            self.timeline.budget.check()
        for entry in writers:
            bit = entry.bit
            if mask & bit or mask & entry.must_follow != entry.must_follow:
                continue
            is_optional = bit & self.optional_bits
            for after in self.timeline.step(entry, state):
                if is_optional and after == state:
                    continue
                following = mask if is_optional and self.repeats and entry.operation.type == "ok" else mask | bit
                for reader in self.pure:
                    if self.timeline.step(reader, after):
                        following |= reader.bit
                yield after, following
