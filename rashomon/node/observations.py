"""Observations: facts that a replica reports about its own state, so that the simulator can check invariants.

Clients notice a broken protocol late, if at all. Comparing the observations of all replicas reveals a bug immediately,
such as two values in one slot, a forgotten promise, or a leader that lacks an acknowledged write::

    n1 reports  Agreed("a slot holds one decree", "slot 7", "write x 1")
    n3 reports  Agreed("a slot holds one decree", "slot 7", "write x 2")     the invariant is violated

`Protocol.observe` returns a replica's new observations, and checks nothing itself.
`rashomon.harness.invariants.observations` stores the observations of all replicas and compares them.

**When `observe` is called.** The simulator calls it after a handler's records are durable, and before the handler's
output leaves the replica. So a kill cannot undo an observation, and a message never arrives before the observations of
the handler that sent it. A replica that is killed before its sync reports nothing. Real replicas never call `observe`,
so a protocol must limit the number of observations that it keeps.

**What an invariant may require.** An invariant must hold under every fault that the protocol claims to tolerate. Some
invariants hold only while the failure detector never suspects a live replica. Mark their observations with
`assumes_detector`, and report suspicions with `IsMember` and `Excludes`. After the first false suspicion, marked
observations are ignored. The simulator knows which messages each replica received, so excluding a replica whose
messages still arrive does not disable any check. All invariants assume that disks keep synced data, so checking stops
once a replica's disk is wiped.

**Fields.** `invariant` names the invariant in a few words, such as `a slot holds one decree`. Findings are grouped by
this name, so keep it constant, and put the key or replica in `place`. Places, tokens, values and results are JSON
values. Use tuples instead of lists where a value must be hashable. `format` selects how the value is displayed: see
`rashomon.node.describe`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple, Self


class Agreed(NamedTuple):
    """The observation that `place`, such as a log slot, holds `value`. No replica may ever report another value for
    that place.
    """

    invariant: str
    place: Hashable
    value: Any
    format: str = ""


class NeverDecreases(NamedTuple):
    """The observation of a value, such as a promised ballot, that must never decrease on this replica, even after a
    kill.

    Values are numbers or tuples of numbers. `place` distinguishes several values that belong to the same invariant.
    """

    invariant: str
    value: Any
    format: str = ""
    place: Hashable = ""


class Exclusive(NamedTuple):
    """The observation that this replica owns `token`, such as a ballot. No other replica may ever report the same
    token, and neither may this replica after a restart.
    """

    invariant: str
    token: Hashable


class BecomesLeader(NamedTuple):
    """The observation that this replica is now the leader and can serve clients. It has already reported `token` as
    `Exclusive`.

    `known` maps each client to the last sequence number that the replica knows. It must cover every request, except
    queries, that was acknowledged before the token was first reported. Otherwise an acknowledged request was lost.
    """

    invariant: str
    token: Hashable
    known: Mapping[str, int]
    assumes_detector: bool = False


class IsMember(NamedTuple):
    """The observation of whether this replica considers itself a member of the cluster. A kill ends the membership."""

    active: bool


class Excludes(NamedTuple):
    """The observation that this replica treats `replicas` as dead, until it reports otherwise.

    The simulator counts this as a false suspicion if both replicas are members, and this replica has received nothing
    from the excluded replica for `timeout_seconds` on its own clock.
    """

    replicas: tuple[str, ...]
    timeout_seconds: float = 0.0


Observation = Agreed | NeverDecreases | Exclusive | BecomesLeader | IsMember | Excludes


_FIRST_COMPARED = 16
_COMPARED_EVERY = 8


def is_state_compared(number: int) -> bool:
    """Return whether a replica that has applied `number` changes should report a digest of its state.

    Computing a digest takes longer than applying a change, so only the first 16 states and then every eighth are
    compared.
    """
    return number <= _FIRST_COMPARED or number % _COMPARED_EVERY == 0


class Observations(deque[Observation]):
    """A buffer in which a protocol collects observations until `observe` returns them.

    Only the latest `LIMIT` observations are kept. This bounds the memory of real replicas, which never call `observe`.
    The simulator calls `observe` before the buffer fills up.
    """

    LIMIT = 1_024

    def __init__(self, observations: Iterable[Observation] = ()) -> None:
        super().__init__(observations, maxlen=self.LIMIT)

    def __reduce__(self) -> tuple[type[Self], tuple[()], None, Iterator[Observation]]:
        """Support copying and pickling. The inherited method would pass `maxlen`, which `__init__` does not accept."""
        return type(self), (), None, iter(self)

    def take(self) -> list[Observation]:
        """Remove all observations and return them."""
        observations = list(self)
        self.clear()
        return observations
