"""The `lock` model, and its reentrant variant."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from typing import Any, NamedTuple

from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.models.shared.signatures import ModelWithSignatures
from rashomon.checking.checkers.models.traits import ModelTraits
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical, is_boolean_or_null


class _LockState(NamedTuple):
    held: bool
    owner: Hashable
    """The owner of the lock. None if the lock is free, or if its holder did not name an owner."""
    token: float
    """The greatest known fencing token."""


def _is_acquire_result(result: Any) -> bool:
    return result is None or (isinstance(result, bool | int | float) and result == result)


class Lock(ModelWithSignatures):
    """A mutual-exclusion lock with increasing fencing tokens. The holder cannot acquire it a second time.

    A fencing token is a number, and must be greater than all earlier tokens. If an `acquire` and a `release` both name
    an owner, the two names must match. If either value is null, any client can release the lock. The client's process
    name does not count as the owner.

    An `acquire` with an unknown outcome may hold the lock forever, with an unknown token.

    For a lock that expires, the value of an `acquire` is `{"owner": "a", "lease_seconds": 2}`. Add
    `"refuses_under_contention": true` if competing clients may all be refused. Such a history may also have a `write`
    to the protected resource, whose value names the owner, and which returns false if the resource rejected it.

    For a lock that its holder may acquire again, use the model `rashomon:ReentrantLock`, which requires every
    operation to name the owner:

        rashomon check history.jsonl --model rashomon:ReentrantLock
    """

    name = "lock"
    functions = {
        "acquire": "the value may name the owner; returns true, null or a fencing token, or false if the lock was held",
        "release": "the value may name the owner; returns true or null, or false if there was nothing to release",
    }
    changes = ("acquire", "release")
    result_types = {
        "acquire": (_is_acquire_result, "an acquire returns true, null, a number (the fencing token) or false"),
        "release": (is_boolean_or_null, "a release returns true, null or false"),
    }
    traits = ModelTraits(
        algorithms="rashomon.checking.checkers.models.lock.fast:LockAlgorithms",
        explainer="rashomon.checking.checkers.models.lock.explain:LockExplainer",
        doubt_guess="rashomon.checking.checkers.models.lock.explain:suspect_reentrant_lock",
        variant="rashomon.checking.checkers.models.lock.leases:variant_for",
    )

    def initial(self) -> State:
        return _LockState(False, None, float("-inf"))

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        assert isinstance(state, _LockState)
        if operation.f == "acquire":
            return self._acquire(state, operation)
        is_holder = state.held and self._may_release(state.owner, canonical(operation.value))
        free = _LockState(False, None, state.token)
        if operation.type == "info":
            return [free if is_holder else state]
        if operation.result is False:
            return "the release was rejected although the lock was held" if is_holder else [state]
        if is_holder:
            return [free]
        return "the lock was released by a client that did not own it" if state.held else "the lock was not held"

    def _acquire(self, state: _LockState, operation: HistoryOperation) -> Sequence[State] | str:
        taken = _LockState(True, canonical(operation.value), state.token)
        if operation.type == "info":
            return [state if state.held else taken]
        if operation.result is False:
            return [state] if state.held else "the acquire was rejected although the lock was free"
        if state.held:
            return "the lock was acquired although it was held"
        if operation.result is None or operation.result is True:
            return [taken]
        if operation.result <= state.token:
            return f"the fencing token {operation.result} is not greater than the earlier token {state.token}"
        return [taken._replace(token=operation.result)]

    def _may_release(self, owner: Hashable, requester: Hashable) -> bool:
        return owner is None or requester is None or owner == requester

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.result is False


class ReentrantLock(Lock):
    """A lock that its holder may acquire again. It becomes free once it has been released as often as it was acquired.

    A repeated acquire may return the same fencing token. Every operation must name the owner as its value.
    """

    name = "reentrant-lock"

    def initial(self) -> State:
        return 0, None, float("-inf")

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        """Apply the operation. The state is a tuple of the hold count, the holder, and the greatest known fencing token."""
        assert isinstance(state, tuple)
        hold_count, holder, token = state
        owner = canonical(operation.value)
        is_holder = hold_count > 0 and holder == owner
        if operation.result is False:
            if operation.f == "acquire":
                return [state] if hold_count else "the acquire was rejected although the lock was free"
            return "the release was rejected although the lock was held" if is_holder else [state]
        if operation.f == "release":
            if is_holder:
                return [(hold_count - 1, holder if hold_count > 1 else None, token)]
            return [state] if operation.type == "info" else "the lock was released by a client that did not hold it"
        if hold_count and not is_holder:
            return [state] if operation.type == "info" else "the lock was acquired although another client held it"
        if operation.result is None or operation.result is True:
            return [(hold_count + 1, owner, token)]
        if operation.result < token or (operation.result == token and not is_holder):
            return f"the fencing token {operation.result} is not greater than the earlier token {token}"
        return [(hold_count + 1, owner, operation.result)]

    def problem(self, operation: HistoryOperation) -> str | None:
        if operation.value is None and operation.f in self.functions:
            return f"this {operation.f} does not name an owner; a reentrant lock needs the owner as the value"
        return super().problem(operation)


def holder_of(operation: HistoryOperation) -> Hashable:
    """Return the client on whose behalf a lock operation runs: the owner named in its value, or else its process."""
    return ("process", operation.process) if operation.value is None else canonical(operation.value)
