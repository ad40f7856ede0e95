"""Generates scenes of two to four transactions on the rows x and y."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import cycle, groupby
from random import Random
from typing import Final, NamedTuple

from rashomon.harness.scenes.session import COMMIT, ROLLBACK

IGNORED_INSERT: Final = "ignored insert"
LOCKING_READ: Final = "locking read"
RANGE_READ: Final = "range read"
DELETE: Final = "delete"
UPDATE: Final = "update"
READ: Final = "read"
UPSERT: Final = "upsert"
KINDS: Final = (IGNORED_INSERT, LOCKING_READ, RANGE_READ, DELETE, UPDATE, READ, UPSERT)
"""The kinds of statement, the most specific first."""
READS: Final = (READ, LOCKING_READ, RANGE_READ)
MAX_SESSIONS: Final = 4
INITIAL_VALUES: Final = {"x": "1", "y": "2"}
_ROLLBACK_SHARE = 0.05
_TRANSACTION_LENGTHS = (1, 2, 2, 3, 3)
"""Most cycles need transactions that both read and write."""
_INITIAL_KEYS = ("", "x", "x", "xy")
"""Some bugs need a row that exists, and others a row that is missing."""


class Action(NamedTuple):
    """A statement of a session, or the end of its transaction."""

    session: int
    kind: str
    key: str = ""
    value: str = ""
    """The digit that an insert writes, and that an update appends."""


class Scene(NamedTuple):
    rows: str
    """The keys that exist at first."""
    actions: Sequence[Action]

    @property
    def kinds(self) -> list[str]:
        return [kind for kind in KINDS if any(action.kind == kind for action in self.actions)]

    def turns(self, is_exact: bool) -> list[list[Action]]:
        """Group the actions into messages to the client. Unless `is_exact`, a session's consecutive statements share one."""
        if is_exact:
            return [[action] for action in self.actions]
        groups = groupby(self.actions, lambda action: (action.session, action.kind in KINDS))
        return [list(group) for _, group in groups]

    @property
    def may_deadlock(self) -> bool:
        """Whether two transactions lock the rows in opposite orders."""
        keys_by_session: dict[int, str] = {}
        for action in self.actions:
            if action.kind not in (READ, RANGE_READ):
                keys_by_session[action.session] = keys_by_session.get(action.session, "") + action.key
        return all(any(order in keys for keys in keys_by_session.values()) for order in ("xy", "yx"))


def generate_scene(random: Random, kinds: Sequence[str]) -> Scene:
    remaining = {session: random.choice(_TRANSACTION_LENGTHS) for session in range(random.randint(2, MAX_SESSIONS))}
    digits = cycle("3456789")
    actions = []
    session = 0
    while remaining:
        # A session often keeps its turn, so that another transaction stays open for long.
        if session not in remaining or random.random() < 0.5:
            session = random.choice(list(remaining))
        if remaining[session]:
            remaining[session] -= 1
            kind = random.choice(kinds)
            actions.append(Action(session, kind, random.choice("xy"), "" if kind in READS else next(digits)))
        else:
            del remaining[session]
            actions.append(Action(session, ROLLBACK if random.random() < _ROLLBACK_SHARE else COMMIT))
    return Scene(random.choice(_INITIAL_KEYS), actions)
