"""Plays generated scenes on one set of connections, and observes their results."""

from __future__ import annotations

import itertools
import math
import re
import secrets
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from rashomon.harness.scenes.check import Result, SceneObservation, SceneTransaction, is_explained
from rashomon.harness.scenes.generation import KINDS, MAX_SESSIONS, READS, UPSERT, Action, Scene
from rashomon.harness.scenes.player import Performance, SceneTurn, TransactionFailed, run_alone
from rashomon.harness.scenes.session import COMMIT, Step, SteppedSession
from rashomon.harness.scenes.statements import SceneTable, row_key
from rashomon.harness.systems.external import ExternalSystem

LOCK_TIMEOUT: Final = "SET LOCAL lock_timeout = '25ms'"
"""PostgreSQL takes a second to detect a deadlock, and only a superuser can shorten that."""
_ATTEMPTS = 5
_PAUSE_SECONDS = 0.02
_MIN_PATIENCE_SECONDS = 0.002
_MAX_PATIENCE_SECONDS = 0.2
_EXTRA_PATIENCE_SECONDS = 0.02
_LAG_SECONDS = 10.0
_LAG_SECONDS_AFTER_LOSS = 0.1
"""Once a commit has stayed missing for the full time, the repeats of that loss need not wait again."""


class Venue(NamedTuple):
    """A database and an isolation level at which scenes are played."""

    system: ExternalSystem
    address_by_replica: Mapping[str, str]
    """The replicas that take writes."""
    table: SceneTable
    level: str = "read committed"
    has_lock_timeout: bool = False

    def replica_of(self, session: int) -> str:
        return list(self.address_by_replica)[session % len(self.address_by_replica)]


class PlayedScene(NamedTuple):
    scene: Scene
    performance: Performance
    observation: SceneObservation
    is_valid: bool
    is_exact: bool
    """Whether each action had its own turn."""


class SceneStage:
    """The connections for one scene at a time. The methods raise `OSError` or `TransactionFailed` if the database fails."""

    def __init__(self, venue: Venue, model: str) -> None:
        self._patience_seconds = 2 * _MIN_PATIENCE_SECONDS
        """The time after which a statement counts as waiting. It adapts so that about one scene in twenty guesses wrong."""
        self._lag_seconds = _LAG_SECONDS
        self._venue = venue
        self._model = model
        self._sessions: dict[int, SteppedSession] = {}
        # The keys of two stages lie apart, because PostgreSQL tracks the reads of serializable transactions by index page.
        name = f"{venue.system.key_prefix}s{secrets.token_hex(4)}"
        self._prefixes = (f"{name}{number:09}" for number in itertools.count())

    def session(self, number: int) -> SteppedSession:
        if number in self._sessions and not self._sessions[number].is_reusable:
            self._sessions.pop(number).close()
        if number not in self._sessions:
            venue = self._venue
            options = {"isolation": venue.level, "pause_ms": 0, "has_standbys": False}
            address = venue.address_by_replica[venue.replica_of(number)]
            self._sessions[number] = SteppedSession(venue.system, address, options)
        return self._sessions[number]

    def connect(self) -> bool:
        """Connect all sessions, and return whether the database has accepted that many."""
        try:
            for number in range(MAX_SESSIONS):
                self.session(number)
        except OSError:
            self.close()
            return False
        return True

    def close(self) -> None:
        while self._sessions:
            self._sessions.popitem()[1].close()

    def query(self, statement: str) -> Any:
        """Return the rows of a statement that runs in its own transaction."""
        return run_alone(self.session(0), [["sql", None, statement]])[0][2]

    def replay(self, scene: Scene) -> PlayedScene:
        """Play a scene in its exact order, however long that takes."""
        (played,) = self.play([scene], is_exact=True)
        return played

    def play(self, scenes: Sequence[Scene], until: float = math.inf, is_exact: bool = False) -> Iterator[PlayedScene]:
        """Play scenes on fresh rows, at least one. They share one insert of the initial rows, and one final read.

        That read is repeated for a while if it only lacks the last commits, because the replica may be behind.
        """
        table = self._venue.table
        prefixes = self._insert_rows(scenes)
        performances = []
        for scene, prefix in zip(scenes, prefixes, strict=True):
            performances.append(self._perform(scene, prefix, is_exact))
            if time.monotonic() > until:
                break
        final_read = table.select(prefixes[0], prefixes[-1])
        rows = self._read(final_read)
        deadline = time.monotonic() + self._lag_seconds
        for scene, prefix, performance in zip(scenes, prefixes, performances, strict=False):
            transactions = list(_transactions_of(scene, performance))
            while True:
                final_rows = {key: rows[stored] for key in "xy" if (stored := row_key(prefix, key)) in rows}
                observation = SceneObservation(scene.rows, transactions, final_rows)
                is_valid = is_explained(observation, self._model)
                if is_valid or not is_explained(observation, self._model, may_end_early=True):
                    break
                if time.monotonic() > deadline:
                    self._lag_seconds = _LAG_SECONDS_AFTER_LOSS
                    break
                time.sleep(_PAUSE_SECONDS)
                rows = self._read(final_read)
            yield PlayedScene(scene, performance, observation, is_valid, is_exact)

    def _insert_rows(self, scenes: Sequence[Scene]) -> list[str]:
        """Create the initial rows, and return the prefix of each scene. A failed insert may still take effect."""
        for attempts_left in reversed(range(_ATTEMPTS)):
            prefixes = [next(self._prefixes) for _ in scenes]
            keys = [row_key(prefix, key) for scene, prefix in zip(scenes, prefixes, strict=True) for key in scene.rows]
            if not keys or self._try(self._venue.table.insert(keys), attempts_left) is not None:
                break
        return prefixes

    def _read(self, statement: str) -> dict[str, str]:
        results = (self._try(statement, attempts_left) for attempts_left in reversed(range(_ATTEMPTS)))
        value_by_key: dict[str, str] = {}
        for key, value in next(rows for rows in results if rows is not None):
            value_by_key[key] = f"{value_by_key[key]} and {_digits(value)}" if key in value_by_key else _digits(value)
        return value_by_key

    def _try(self, statement: str, attempts_left: int) -> Any:
        """Return the result of a statement, or None if it has failed and may be repeated. Other stages can cause a rollback."""
        try:
            return self.query(statement)
        except TransactionFailed:
            if not attempts_left:
                raise
            time.sleep(_PAUSE_SECONDS)
            return None

    def _perform(self, scene: Scene, prefix: str, is_exact: bool) -> Performance:
        sessions: dict[int, SteppedSession] = {}
        turns = []
        for actions in scene.turns(is_exact):
            session = actions[0].session
            steps = [self._step(action, prefix) for action in actions]
            if session not in sessions:
                sessions[session] = self.session(session)
                if self._venue.has_lock_timeout and scene.may_deadlock and not is_exact:
                    steps.insert(0, ["sql", None, LOCK_TIMEOUT])
            turns.append(SceneTurn(session, steps))
        seconds = self._patience_seconds
        if is_exact:
            return Performance(sessions, turns, seconds + _EXTRA_PATIENCE_SECONDS)
        performance = Performance(sessions, turns, seconds)
        seconds *= 1.2 if performance.was_slow else 0.99
        self._patience_seconds = min(max(seconds, _MIN_PATIENCE_SECONDS), _MAX_PATIENCE_SECONDS)
        return performance

    def _step(self, action: Action, prefix: str) -> Step:
        return ["sql", None, self._venue.table.statement(action, prefix)] if action.kind in KINDS else action.kind


def _transactions_of(scene: Scene, performance: Performance) -> Iterator[SceneTransaction]:
    for session, outcome in sorted(performance.outcomes.items()):
        *actions, end = (action for action in scene.actions if action.session == session)
        if outcome.type == "ok":
            steps = outcome.result[-len(actions) :]
            results = [_result_of(action.kind, step[2]) for action, step in zip(actions, steps, strict=True)]
            yield SceneTransaction(actions, results)
        elif outcome.type == "info" and end.kind == COMMIT:
            yield SceneTransaction(actions, [], is_certain=False)


def _result_of(kind: str, returned: Any) -> Result:
    if kind in READS:
        return [_digits(value) for (value,) in returned]
    return None if kind == UPSERT else int(returned)


def _digits(value: Any) -> str:
    """Return a value as a text column would have it. In a JSON column, `||` builds a list."""
    return re.sub(r"[\[\], ]", "", str(value))
