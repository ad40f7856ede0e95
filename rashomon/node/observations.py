"""THE CONTRACT of observations: what a replica reports of its own state, so that a simulator can check invariants.

Clients notice a broken protocol late, if ever. The reports of all replicas together show it at once: two values in one slot,
a promise that was forgotten, a leader that lacks an acknowledged write::

    n1 reports  Agreed("a slot holds one decree", "slot 7", "write x 1")
    n3 reports  Agreed("a slot holds one decree", "slot 7", "write x 2")     the invariant is violated

`Protocol.observe` returns what has become true of a replica since the last call, and judges nothing itself.
`rashomon.harness.invariants.observations` remembers the observations of all replicas, and compares them.

When `observe` is called
    After the records of a handler are durable, and before its output leaves the replica. So no kill can undo an
    observation, and no message arrives before the observations of the handler that sent it. A replica that is killed
    before its sync has reported nothing. Real replicas are never asked, so a protocol must not collect observations
    without a bound.

What an invariant may demand
    Only what the protocol promises under every fault that can happen to it. An observation that holds only as long as
    no live replica is taken for dead is marked with `assumes_detector`; `IsMember` and `Excludes` tell which replicas are
    taken for dead. After the first wrong suspicion, marked observations are ignored. The simulator itself knows who was
    heard: a protocol that excludes a replica which it still hears switches nothing off. All invariants assume that disks
    keep what was synced, so none is checked any more after a replica was wiped.

Each observation names its `invariant` in a few words, such as `a slot holds one decree`. These words are fixed, because
findings are grouped by them; the key or the replica belongs in `place`. Places, tokens, values and results are JSON values,
or tuples where a list would not be hashable. `format` says how people read the value: see `rashomon.node.describe`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple, Self


class Agreed(NamedTuple):
    """`place` holds `value`, on every replica and for ever."""

    invariant: str
    place: Hashable
    value: Any
    format: str = ""


class NeverDecreases(NamedTuple):
    """`value` of this replica never becomes smaller, not even after a kill: a promised ballot, the number of a view.

    Values are numbers, or tuples of numbers. `place` tells several values of one invariant apart.
    """

    invariant: str
    value: Any
    format: str = ""
    place: Hashable = ""


class Exclusive(NamedTuple):
    """`token` belongs for ever to this incarnation of this replica: the ballot with which it wants to lead."""

    invariant: str
    token: Hashable


class BecomesLeader(NamedTuple):
    """This replica leads under `token`, which it has reported as `Exclusive`, and can now serve clients.

    `known` has the last sequence number that it knows of each client. Every request (queries apart) that was acknowledged
    before the token was first reported must be among them: an acknowledged request is never lost.
    """

    invariant: str
    token: Hashable
    known: Mapping[str, int]
    assumes_detector: bool = False


class IsMember(NamedTuple):
    """Whether this replica counts itself a member. A kill ends the membership."""

    active: bool


class Excludes(NamedTuple):
    """This replica acts, until it reports otherwise, as if `replicas` were dead.

    If one of them is a member while this one is a member, and this one hasn't heard it for `timeout_seconds` by its own
    clock, then the failure detector was wrong.
    """

    replicas: tuple[str, ...]
    timeout_seconds: float = 0.0


Observation = Agreed | NeverDecreases | Exclusive | BecomesLeader | IsMember | Excludes


_FIRST_COMPARED = 16
_COMPARED_EVERY = 8


def is_state_compared(number: int) -> bool:
    """Whether a replica that has applied `number` changes should report a digest of its state.

    Computing a digest takes longer than applying a change, so only the first 16 states and then every eighth are compared.
    """
    return number <= _FIRST_COMPARED or number % _COMPARED_EVERY == 0


class Observations(deque[Observation]):
    """Observations that a protocol collects as they happen, until `observe` returns them.

    Only the latest `LIMIT` are kept: more than happen between two calls, and a bound where nobody calls.
    """

    LIMIT = 1_024

    def __init__(self, observations: Iterable[Observation] = ()) -> None:
        super().__init__(observations, maxlen=self.LIMIT)

    def __reduce__(self) -> tuple[type[Self], tuple[()], None, Iterator[Observation]]:
        """Lets a protocol be copied: that of `deque` passes the limit, which `__init__` doesn't take."""
        return type(self), (), None, iter(self)

    def take(self) -> list[Observation]:
        """Remove all observations and return them."""
        observations = list(self)
        self.clear()
        return observations
