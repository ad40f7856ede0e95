"""How a transaction gets its items from the cache, and when it may commit: optimistically, or with locks."""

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
    """By key: version and value as this attempt has read them. It reads also what it is going to write."""
    restarts: int = 0
    asked: int = 0
    """The number of its open request to the server; 0 if it has none."""
    is_validated: bool = False
    """Whether that request is a `commit`, so that the server decides if what it has read still counts."""
    may_be_committed: bool = False

    @property
    def steps(self) -> list[tuple[str, str]]:
        """Key and mode of each step."""
        return [(key, READ if f == "r" else WRITE) for f, key, _ in self.request.operation["value"]]


class Concurrency(ABC):
    def __init__(self, items: Items, options: CachedOptions) -> None:
        self.items = items
        self.options = options

    @abstractmethod
    def read(self, transaction: Transaction) -> dict[str, str]:
        """Let a transaction read as far as the cache has its items. Returns by key the mode in which it needs more of them."""

    def is_locked(self, key: str) -> bool:
        """Return whether a callback for this item has to wait."""
        return False

    def is_aborted(self, transaction: Transaction, key: str) -> bool:
        """Return whether the running transaction has to start again, now that this item is invalid."""
        return False

    def end(self, transaction: Transaction) -> None:
        """The transaction has committed, or its attempt is over."""
        transaction.read = {}


class Optimistic(Concurrency):
    """A transaction works on copies and holds nobody up. It starts again if one of them changes before it has committed."""

    def read(self, transaction: Transaction) -> dict[str, str]:
        keys, copies = [key for key, _ in transaction.steps], self.items.copies
        if transaction.restarts and not transaction.read and not all(key in copies for key in keys):
            return dict.fromkeys(keys, READ)  # all at once: nothing can change in between again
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
        """Return key and mode of the locks, in the order in which they are taken."""
        if not self.options.lock_order:
            return transaction.steps
        # The strongest lock at once: two transactions that upgrade the same read-lock wait for each other in any order.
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
