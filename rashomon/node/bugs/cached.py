"""Seeded bugs for the `cached` protocol, in validation, locking, callbacks, cache logs and leases.

Each bug replaces one component of the protocol: the server, the cache, the concurrency control, the log or the store.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import Any

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Message
from rashomon.node.protocols.cached.cache import Cache
from rashomon.node.protocols.cached.client_log import Changes, ClientLog
from rashomon.node.protocols.cached.concurrency import Locking, Optimistic, Transaction
from rashomon.node.protocols.cached.items import INVALID, WRITE_LOCK
from rashomon.node.protocols.cached.protocol import Cached
from rashomon.node.protocols.cached.server import CacheServer, Holder, WaitingRequest
from rashomon.node.protocols.cached.store import Store

_LOCKING = {"concurrency": "locking"}
_WRITE_BACK = {"cache": "write-back", "client_log": "replicated"}

# ---- optimistic


class _ValidatesWrites(CacheServer):
    def _first_changed(self, commit: Message) -> str | None:
        return super()._first_changed({"read": {key: commit["read"][key] for key in commit["written"]}})


class ValidatesOnlyWrites(Bug, Cached):
    mistake = "The server compares only the versions of the items that a transaction writes."
    rule = "All that a transaction has read is still current when it commits: else two may each overwrite what the other read."
    server_class = _ValidatesWrites


class _ReservesNothing(CacheServer):
    def _reserved_by(self, command: Mapping[str, Any]) -> list[str]:
        return []


class ValidatedThenOvertaken(Bug, Cached):
    mistake = "The server validates the next transaction while the last one is still on its way into the store."
    rule = "Validation and installation are one step: in between, nobody else gets the keys."
    server_class = _ReservesNothing


class _StampsWithSeconds(Cache):
    def _next_version(self, version: int) -> int:
        return max(version, math.ceil(self.io.now()), 1)


class VersionsByClock(Bug, Cached):
    mistake = "The version of an item is the second in which it was written, like the time of a file."
    rule = "Every write makes a new version: an item that looks the same as before may have changed in between."
    cache_class = _StampsWithSeconds


class _RetriesCommit(Cache):
    def _give_up_commit(self, transaction: Transaction) -> None:
        self._restart(transaction, "its commit has no answer")
        self.items.clear()


class CommitRepeated(Bug, Cached):
    mistake = "A cache whose server is replaced during a commit runs the transaction again."
    rule = "A commit without an answer may have happened."
    shows_under = ("kill", "partition")
    cache_class = _RetriesCommit


# ---- locking


class _UnlocksEarly(Locking):
    def read(self, transaction: Transaction) -> dict[str, str]:
        missing = super().read(transaction)
        for key in transaction.read if missing else ():
            self.unlock(key)
        return missing


class LocksReleasedEarly(Bug, Cached):
    mistake = "A transaction that has to wait for a lock releases those that it has, and takes them again afterwards."
    rule = "Two phases: a transaction that has released a lock takes no other."
    needs_options = _LOCKING
    locking = _UnlocksEarly


class _IgnoresReadLocks(Locking):
    def is_locked(self, key: str) -> bool:
        return self.items.state(key) == WRITE_LOCK


class CallbackWhileReadLocked(Bug, Cached):
    mistake = "A cache answers a callback at once if its transaction has only read the item."
    rule = "A read-lock keeps writers out until its transaction ends."
    needs_options = _LOCKING
    locking = _IgnoresReadLocks


class _UpgradesAlone(Locking):
    def allows(self, state: str, mode: str) -> bool:
        return state != INVALID


class UpgradesWithoutAsking(Bug, Cached):
    mistake = "A cache takes the write-lock on an item that it only holds to read."
    rule = "Other caches may hold a read-only item as well: the server has to call their copies back first."
    needs_options = _LOCKING
    locking = _UpgradesAlone


class _LocksInStepOrder(Locking):
    def locks_of(self, transaction: Transaction) -> list[tuple[str, str]]:
        return transaction.steps


class LockOrderIgnored(Bug, Cached):
    mistake = "In spite of `lock_order`, a transaction takes its locks in the order of its steps."
    rule = "If all take their locks in one order, nobody waits for a transaction that waits for it."
    needs_options = {**_LOCKING, "lock_order": True}
    locking = _LocksInStepOrder


# ---- write-through


class _DoesNotWaitForCallbacks(CacheServer):
    def _call_back(self, waiting: WaitingRequest) -> bool:
        return super()._call_back(waiting) or waiting.message["type"] == "commit"


class CommitsBeforeInvalidated(Bug, Cached):
    mistake = "The server sends its callbacks and commits, without waiting for their answers."
    rule = "A commit is acknowledged when no cache can answer from an older copy any more."
    server_class = _DoesNotWaitForCallbacks


class _FillsDuringCommit(CacheServer):
    def _is_free(self, waiting: WaitingRequest) -> bool:
        return self._call_back(waiting) if waiting.message["type"] == "want" else super()._is_free(waiting)


class LateFill(Bug, Cached):
    mistake = "The server gives out the old version of an item whose copies it has just called back for a commit."
    rule = "Between the callbacks and the commit nobody gets a copy: no callback would ever follow for it."
    server_class = _FillsDuringCommit


class _IgnoresInvalidation(Optimistic):
    def is_aborted(self, transaction: Transaction, key: str) -> bool:
        return False


class InvalidCopyCommits(Bug, Cached):
    mistake = "A transaction goes on although a copy that it has read was called back."
    rule = "A transaction that only reads is validated by nobody else, so it starts again."
    optimistic = _IgnoresInvalidation


# ---- write-back


class _TakesOverSoon(CacheServer):
    def _is_lease_over(self, holder: Holder) -> bool:
        is_silent = holder.has_answered and self.io.now() - holder.heard_at > self.options.failure_timeout_seconds / 2
        return is_silent or super()._is_lease_over(holder)


class TakenOverTooEarly(Bug, Cached):
    mistake = "The server takes the items of a cache as soon as it has missed a few of its heartbeats."
    rule = "Until its lease is over, a cache answers from its items, also if the server believes it dead."
    shows_under = ("partition",)
    needs_options = _WRITE_BACK
    server_class = _TakesOverSoon


class _TakesAnyVersion(Store):
    def newer(self, changes: Changes) -> Changes:
        return changes


class ReplayedOverNewer(Bug, Cached):
    mistake = "The server takes everything from the log of a cache, also items that others have written since."
    rule = "An entry of a log is replayed only if its version is newer than the item's."
    shows_under = ("kill", "partition")
    needs_options = _WRITE_BACK
    store_class = _TakesAnyVersion


class _KeepsItems(Cache):
    def _lose_items(self) -> None:
        pass


class TwoOwners(Bug, Cached):
    mistake = "A cache that comes back after its lease has ended still owns its items."
    rule = "When a lease has ended, the items may have gone to others."
    shows_under = ("partition", "pause")
    needs_options = _WRITE_BACK
    cache_class = _KeepsItems


class _AcknowledgesAtOnce(ClientLog):
    def append(self, changes: Changes, on_stored: Callable[[], None]) -> None:
        super().append(changes, lambda: None)
        on_stored()


class CommittedBeforeCopied(Bug, Cached):
    mistake = "An owner acknowledges a commit when it is in its own log."
    rule = "Another node continues from the copies of the log, so a majority of them has each commit first."
    shows_under = ("kill", "partition")
    needs_options = _WRITE_BACK
    log_class = _AcknowledgesAtOnce


# ---- the leased server


class _ServesAtOnce(CacheServer):
    def _may_serve(self) -> bool:
        return True


class ServesDuringPoll(Bug, Cached):
    mistake = "A new server serves at once, while it is still asking the caches what they hold."
    rule = "Until all caches have answered, the server doesn't know whose copies it has to call back."
    shows_under = ("kill", "partition")
    server_class = _ServesAtOnce


class _DoesNotWaitForLeases(CacheServer):
    def _earlier_leases_end(self, renewed_at: float) -> float:
        return self.io.now() + self.options.heartbeat_seconds


class ForgetsSilentCaches(Bug, Cached):
    mistake = "A new server takes a cache that doesn't answer at once for one that holds nothing."
    rule = "A cache that doesn't answer may have a lease of the last server, and uses its items until that is over."
    shows_under = ("partition",)
    server_class = _DoesNotWaitForLeases
