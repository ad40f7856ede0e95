"""Seeded bugs for the `cached` protocol, in validation, locking, callbacks, cache logs and leases.

Each bug replaces one component of the protocol: the server, the cache, the concurrency control, the log or the store.
"""

from __future__ import annotations

import math

from rashomon.node.bugs import Bug
from rashomon.node.protocol import Message
from rashomon.node.protocols.cached.cache import Cache
from rashomon.node.protocols.cached.client_log import Changes, ClientLog, OnStored
from rashomon.node.protocols.cached.concurrency import Locking, Optimistic, Transaction
from rashomon.node.protocols.cached.items import INVALID, WRITE_LOCK
from rashomon.node.protocols.cached.protocol import Cached
from rashomon.node.protocols.cached.server import CacheServer, Holder, WaitingRequest
from rashomon.node.protocols.cached.store import Store
from rashomon.node.protocols.group import CommandArguments

_LOCKING = {"concurrency": "locking"}
_WRITE_BACK = {"cache": "write-back", "client_log": "replicated"}

# ---- optimistic


class _ValidatesWrites(CacheServer):
    def _first_changed(self, commit: Message) -> str | None:
        return super()._first_changed({"read": {key: commit["read"][key] for key in commit["written"]}})


class ValidatesOnlyWrites(Bug, Cached):
    mistake = "The server validates only the items that a transaction writes, and ignores the items that it only reads."
    rule = (
        "Everything that a transaction read must still be current when it commits. Otherwise two transactions can "
        "each overwrite an item that the other read (write skew)."
    )
    server_class = _ValidatesWrites


class _ReservesNothing(CacheServer):
    def _reserved_by(self, command: CommandArguments) -> list[str]:
        return []


class ValidatedThenOvertaken(Bug, Cached):
    mistake = (
        "The server validates the next transaction before the previous transaction's writes have reached the store."
    )
    rule = (
        "Validating a transaction and installing its writes must be atomic: no other transaction may use its keys in "
        "between."
    )
    server_class = _ReservesNothing


class _StampsWithSeconds(Cache):
    def _next_version(self, version: int) -> int:
        return max(version, math.ceil(self.io.now()), 1)


class VersionsByClock(Bug, Cached):
    mistake = "An item's version is the second in which it was written, like a file's modification time."
    rule = "Every write must create a new version. Otherwise an item can change without its version changing."
    cache_class = _StampsWithSeconds


class _RetriesCommit(Cache):
    def _give_up_commit(self, transaction: Transaction) -> None:
        self._restart(transaction, "its commit has no answer")
        self.items.clear()


class CommitRepeated(Bug, Cached):
    mistake = "If the server fails over during a commit, the cache runs the transaction again."
    rule = "A commit that got no reply may have taken effect, so it must not be repeated."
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
    mistake = "A transaction that must wait for a lock releases the locks that it holds, and acquires them again later."
    rule = "In two-phase locking, a transaction must not acquire any lock after it has released a lock."
    needs_options = _LOCKING
    locking = _UnlocksEarly


class _IgnoresReadLocks(Locking):
    def is_locked(self, key: str) -> bool:
        return self.items.state(key) == WRITE_LOCK


class CallbackWhileReadLocked(Bug, Cached):
    mistake = "A cache gives up an item as soon as the server asks for it, even if a transaction holds a read lock on the item."
    rule = "A read lock must block writers until its transaction ends."
    needs_options = _LOCKING
    locking = _IgnoresReadLocks


class _UpgradesAlone(Locking):
    def allows(self, state: str, mode: str) -> bool:
        return state != INVALID


class UpgradesWithoutAsking(Bug, Cached):
    mistake = "A cache takes a write lock on an item for which it has only read permission, without asking the server."
    rule = "Other caches may also hold a read-only item, so the server must invalidate their copies before the item is written."
    needs_options = _LOCKING
    locking = _UpgradesAlone


class _LocksInStepOrder(Locking):
    def locks_of(self, transaction: Transaction) -> list[tuple[str, str]]:
        return transaction.steps


class LockOrderIgnored(Bug, Cached):
    mistake = "A transaction locks keys as its steps use them instead of in sorted order, although `lock_order` is set."
    rule = "All transactions must acquire locks in the same order, which prevents deadlocks."
    needs_options = {**_LOCKING, "lock_order": True}
    locking = _LocksInStepOrder


# ---- write-through


class _DoesNotWaitForCallbacks(CacheServer):
    def _call_back(self, waiting: WaitingRequest) -> bool:
        return super()._call_back(waiting) or waiting.message["type"] == "commit"


class CommitsBeforeInvalidated(Bug, Cached):
    mistake = (
        "The server sends callbacks to invalidate cached copies, and commits without waiting for the acknowledgments."
    )
    rule = "A commit may be acknowledged only when no cache can still serve a stale copy."
    server_class = _DoesNotWaitForCallbacks


class _FillsDuringCommit(CacheServer):
    def _is_free(self, waiting: WaitingRequest) -> bool:
        return self._call_back(waiting) if waiting.message["type"] == "want" else super()._is_free(waiting)


class LateFill(Bug, Cached):
    mistake = "After invalidating an item's cached copies for a commit, the server hands out the old version again."
    rule = (
        "No cache may get a copy between the invalidation and the commit, because that copy would never be invalidated."
    )
    server_class = _FillsDuringCommit


class _IgnoresInvalidation(Optimistic):
    def is_aborted(self, transaction: Transaction, key: str) -> bool:
        return False


class InvalidCopyCommits(Bug, Cached):
    mistake = "A transaction continues although a cached copy that it read has been invalidated."
    rule = (
        "A transaction must restart when a copy that it read is invalidated, because the server does not validate "
        "read-only transactions."
    )
    optimistic = _IgnoresInvalidation


# ---- write-back


class _TakesOverSoon(CacheServer):
    def _is_lease_over(self, holder: Holder) -> bool:
        is_silent = holder.has_reported and self.io.now() - holder.heard_at > self.options.failure_timeout_seconds / 2
        return is_silent or super()._is_lease_over(holder)


class TakenOverTooEarly(Bug, Cached):
    mistake = (
        "The server takes over a cache's items after a few missed heartbeats, before the cache's lease has expired."
    )
    rule = (
        "The server must wait for the lease to expire, because the cache may serve its items until then, even if it "
        "seems dead."
    )
    shows_under = ("partition",)
    needs_options = _WRITE_BACK
    server_class = _TakesOverSoon


class _TakesAnyVersion(Store):
    def newer(self, changes: Changes) -> Changes:
        return changes


class ReplayedOverNewer(Bug, Cached):
    mistake = "The server replays a cache's whole log, and overwrites items that other caches have written since."
    rule = "A log entry may be replayed only if its version is newer than the stored item's version."
    shows_under = ("kill", "partition")
    needs_options = _WRITE_BACK
    store_class = _TakesAnyVersion


class _KeepsItems(Cache):
    def _lose_items(self) -> None:
        pass


class TwoOwners(Bug, Cached):
    mistake = "A cache that reconnects after its lease has expired still acts as the owner of its items."
    rule = "A cache must drop its items when its lease expires, because they may have been given to other caches."
    shows_under = ("partition", "pause")
    needs_options = _WRITE_BACK
    cache_class = _KeepsItems


class _AcknowledgesAtOnce(ClientLog):
    def append(self, changes: Changes, on_stored: OnStored) -> None:
        super().append(changes, lambda: None)
        on_stored()


class CommittedBeforeCopied(Bug, Cached):
    mistake = "A cache acknowledges a commit as soon as it is in the cache's own log, before it is replicated."
    rule = "A commit must reach a majority of the log's copies before it is acknowledged, because recovery uses those copies."
    shows_under = ("kill", "partition")
    needs_options = _WRITE_BACK
    log_class = _AcknowledgesAtOnce


# ---- the leased server


class _ServesAtOnce(CacheServer):
    def _may_serve(self) -> bool:
        return True


class ServesDuringPoll(Bug, Cached):
    mistake = "A new server starts serving while it is still asking the caches which items they hold."
    rule = "A new server must wait for the caches' replies, because until then it does not know which copies to invalidate."
    shows_under = ("kill", "partition")
    server_class = _ServesAtOnce


class _DoesNotWaitForLeases(CacheServer):
    def _earlier_leases_end(self, renewed_at: float) -> float:
        return self.io.now() + self.options.heartbeat_seconds


class ForgetsSilentCaches(Bug, Cached):
    mistake = "A new server assumes that a cache which does not reply promptly holds no items."
    rule = (
        "A silent cache may still have a lease from the previous server, so the new server must wait for that lease "
        "to expire."
    )
    shows_under = ("partition",)
    server_class = _DoesNotWaitForLeases
