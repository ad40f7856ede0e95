"""Concurrency control for transactions in a cache: optimistic validation or two-phase locking."""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import dataclass, field

from rashomon.node.protocol import Request
from rashomon.node.protocols.cached.client_log import Changes
from rashomon.node.protocols.cached.items import INVALID, READ_LOCK, READ_ONLY, WRITABLE, WRITE_LOCK, WRITE_ONLY, Items
from rashomon.node.protocols.cached.options import CachedOptions
from rashomon.node.protocols.cached.server import READ, WRITE


@dataclass
class Transaction:
    request: Request
    deadline: float
    read: Changes = field(default_factory=dict)
    """The `[version, value]` that the current attempt has read for each key, including the keys that it will write."""
    restarts: int = 0
    pending_request: int = 0
    """The number of the transaction's pending request to the server, or 0 if there is none."""
    is_validated: bool = False
    """Whether the pending request is a `commit`, in which case the server decides if the versions read are still current."""
    may_be_committed: bool = False

    @property
    def steps(self) -> list[tuple[str, str]]:
        """The key and the access mode, read or write, of each step of the transaction."""
        return [(key, READ if f == "r" else WRITE) for f, key, _ in self.request.operation["value"]]


class Concurrency(ABC):
    def __init__(self, items: Items, options: CachedOptions) -> None:
        self.items = items
        self.options = options

    @abstractmethod
    def read(self, transaction: Transaction) -> dict[str, str]:
        """Read as many of the transaction's items as the cache allows. Returns the keys to request, with their access
        modes.
        """

    def is_locked(self, key: str) -> bool:
        """Return whether a callback for this item has to wait."""
        return False

    def is_aborted(self, transaction: Transaction, key: str) -> bool:
        """Return whether the invalidation of `key` forces the running transaction to restart."""
        return False

    def end(self, transaction: Transaction) -> None:
        """Clean up after a transaction has committed or its current attempt has been aborted."""
        transaction.read = {}


class Optimistic(Concurrency):
    """Optimistic concurrency control. A transaction takes no locks, and restarts if an item changes before the commit."""

    def read(self, transaction: Transaction) -> dict[str, str]:
        keys = [key for key, _ in transaction.steps]
        copies = self.items.copies
        if transaction.restarts and not transaction.read and not all(key in copies for key in keys):
            return dict.fromkeys(keys, READ)  # on a retry, fetch all items at once so that none changes in between
        for key in keys:
            if key in copies:
                transaction.read.setdefault(key, copies[key])
        return {key: READ for key in keys if key not in transaction.read}

    def is_aborted(self, transaction: Transaction, key: str) -> bool:
        return key in transaction.read and not transaction.is_validated


class Locking(Concurrency):
    """Two-phase locking: a transaction locks each item before it uses it, and keeps all locks until it ends."""

    def read(self, transaction: Transaction) -> dict[str, str]:
        for key, mode in self.locks_of(transaction):
            state = self.items.state(key)
            if not self.allows(state, mode):
                return {key: mode}
            self.items.move(key, WRITE_LOCK if mode == WRITE or state in WRITABLE else READ_LOCK)
            transaction.read.setdefault(key, self.items.copies[key])
        return {}

    def locks_of(self, transaction: Transaction) -> list[tuple[str, str]]:
        """Return the key and mode of each lock that the transaction needs, in the order in which it takes them."""
        if not self.options.lock_order:
            return transaction.steps
        # Take the strongest lock immediately. Two transactions that upgrade the same read lock would deadlock in any
        # key order.
        return list(dict(sorted(transaction.steps, key=lambda step: (step[0], step[1] == WRITE))).items())

    def allows(self, state: str, mode: str) -> bool:
        return state in WRITABLE if mode == WRITE else state != INVALID

    def is_locked(self, key: str) -> bool:
        return self.items.state(key) in (READ_LOCK, WRITE_LOCK)

    def end(self, transaction: Transaction) -> None:
        for key in transaction.read:
            self.unlock(key)
        super().end(transaction)

    def unlock(self, key: str) -> None:
        state = self.items.state(key)
        self.items.move(key, {READ_LOCK: READ_ONLY, WRITE_LOCK: WRITE_ONLY}.get(state, state))
