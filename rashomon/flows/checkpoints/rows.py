"""The checkpoints of an SQL server. Their cost depends on the changed rows, and not on the size of the tables."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

from rashomon.common.text import list_names
from rashomon.faults.cluster import ClusterError
from rashomon.flows.checkers.harmless import unqualified
from rashomon.flows.checkpoints.store import (
    INITIAL,
    RETRY_SECONDS,
    USE_FLOWS,
    CheckpointStore,
    DeltaTree,
    RestoreError,
)
from rashomon.flows.database.client import SqlError
from rashomon.flows.database.journal import (
    MATERIALIZED_VIEW,
    TOO_MANY_ROWS,
    IdRanges,
    RowChange,
    RowDelta,
    RowJournal,
    RowRestorer,
    UnrestorableRows,
)

Result = TypeVar("Result")


class RowStore(CheckpointStore):
    """The rows of one service, whose journal is installed. The methods raise `RestoreError`."""

    def __init__(self, service: str, journal: RowJournal) -> None:
        super().__init__()
        self.service = service
        self._journal = journal
        self._trees: dict[RowRestorer, DeltaTree[RowDelta]] = {}
        self._initial_installations = len(journal.installations)
        self.new_tables: set[str] = set()
        """The tables that got triggers during the latest `save`. The journal lacks their earlier changes."""
        self._failure: UnrestorableRows | None = None
        journal.altered.clear()

    def changes(self) -> list[RowChange]:
        return self._retry(lambda _: self._journal.read())

    def move_ids(self, ranges: IdRanges) -> None:
        self._retry(lambda _: self._journal.move_ids(ranges))

    def save(self, number: int) -> list[str]:
        saved = set[RowRestorer]()
        known = len(self._journal.installations)

        def save_remaining(_: int) -> None:
            self._install()
            for restorer in self._trees.keys() - saved:
                self._trees[restorer].add(number, restorer.take_delta())
                saved.add(restorer)

        self._retry(save_remaining)
        self.new_tables = set(self._journal.installations[known:])
        return []

    def restore(self, number: int) -> None:
        self._retry(lambda attempt: self._restore(number, attempt))

    def reset(self) -> None:
        def reset_all(attempt: int) -> None:
            self._restore(INITIAL, attempt)
            for restorer in self._trees:
                restorer.reset_ids()
                self._trees[restorer] = DeltaTree()
            self._restore(INITIAL, attempt)  # a worker may have just used an ID that will be issued again

        self._retry(reset_all)

    def notes(self) -> list[str]:
        notes = [f"{table} in {self.service} {caveat}" for table, caveat in sorted(self._journal.caveats.items())]
        if late := sorted(set(self._journal.installations[self._initial_installations :]) - self._journal.altered):
            notes.append(
                f"{list_names(late)} in {self.service} appeared or got a partition after the start, "
                "and the first rows there always remain"
            )
        return notes

    def unrestored_behind(self, table: str) -> list[str]:
        """Return the parts of `unrestored` that a write to a table may change.

        An unknown name may be that of a view, and an unreadable statement has an empty name. Both may reach any part.
        """
        name = unqualified(table)
        named = [part for part in self.unrestored if unqualified(part.removesuffix(f" in {self.service}")) == name]
        is_known = bool(named) or name in map(unqualified, self._journal.observed)
        return named if is_known else list(self.unrestored)

    def _restore(self, number: int, attempt: int) -> None:
        self._install()
        for restorer, tree in self._trees.items():
            undone, redone = tree.path_to(number)
            total = RowDelta()
            for delta in undone:
                total.subtract(delta)
            for delta in redone:
                total.update(delta)
            restorer.restore(total, attempt)
            tree.move_to(number)

    def _install(self) -> None:
        self._journal.install()
        for restorer in self._journal.restorers():
            if restorer not in self._trees:
                restorer.prepare()
                self._trees[restorer] = DeltaTree()

    def _list_gaps(self) -> None:
        self.unrestored = {
            f"{table} in {self.service}": "a table that was altered or dropped" for table in self._journal.altered
        }
        for part, reason in self._journal.unobserved.items():
            if reason.startswith((MATERIALIZED_VIEW, TOO_MANY_ROWS)):
                self.left_out[f"{part} in {self.service}"] = reason
            else:
                self.unrestored[f"{part} in {self.service}"] = f"data without a journal ({reason})"

    def _retry(self, action: Callable[[int], Result]) -> Result:
        """Call `action` with the number of the attempt until it succeeds. The server may be locked or recovering."""
        deadline = time.monotonic() + RETRY_SECONDS
        attempt = 0
        while self._failure is None:
            try:
                result = action(attempt)
            except UnrestorableRows as error:
                self._failure = error
            except (SqlError, ClusterError) as error:
                if time.monotonic() > deadline:
                    raise RestoreError(
                        f"the database {self.service} cannot be restored ({error}): "
                        f"check that it is running and that no transaction stays open, or {USE_FLOWS}"
                    ) from None
                time.sleep(min(0.01 * attempt, 0.2))
                attempt += 1
            else:
                self._list_gaps()
                return result
        raise RestoreError(f"the database {self.service} cannot be restored ({self._failure}): {USE_FLOWS}")
