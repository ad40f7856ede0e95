"""Shrinks a scene with a violation, and finds the kinds of statement that the violation needs."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from itertools import pairwise

from rashomon.harness.scenes.generation import KINDS, READ, UPSERT, Scene
from rashomon.harness.scenes.stage import PlayedScene

_MAX_SECONDS = 20.0
_TRIAL_PLAYS = 3
_PLAYS_IF_RARE = 15
"""Across replicas, a violation depends on the timing of the replication."""

Play = Callable[[Scene], PlayedScene]


def is_steady(scene: Scene, play: Play) -> bool:
    """Return whether a scene shows a violation every time. It does not if two statements race for a lock, for example."""
    return not any(play(scene).is_valid for _ in range(_TRIAL_PLAYS))


def shrink(found: PlayedScene, play: Play, must_end: Callable[[], bool]) -> PlayedScene:
    """Return the simplest violation that was seen before the time was up. Once a scene is steady, it stays so."""
    deadline = time.monotonic() + _MAX_SECONDS

    def first_violation(scenes: Iterable[Scene], must_be_steady: bool) -> PlayedScene | None:
        attempts = (play(scene) for scene in scenes if time.monotonic() < deadline and not must_end())
        violations = (played for played in attempts if not played.is_valid)
        return next((played for played in violations if not must_be_steady or is_steady(played.scene, play)), None)

    was_steady = False
    while True:
        if not was_steady and (steady := first_violation(_similar_orders(found.scene), True)):
            found = steady
            was_steady = True
        simpler = first_violation([*_simpler(found.scene)] * (1 if was_steady else _PLAYS_IF_RARE), was_steady)
        if simpler is None:
            return found
        found = simpler


def _similar_orders(scene: Scene) -> Iterator[Scene]:
    """Yield the scene itself, and then with each action moved before the previous one of another session."""
    yield scene
    for index, (first, second) in enumerate(pairwise(scene.actions)):
        if first.session != second.session:
            yield scene._replace(actions=[*scene.actions[:index], second, first, *scene.actions[index + 2 :]])


def _simpler(scene: Scene) -> Iterator[Scene]:
    """Yield the scene without a transaction, without a statement, without an initial row, and with a plainer statement."""
    actions = scene.actions
    sessions = [action.session for action in actions]
    for session in set(sessions) if len(set(sessions)) > 1 else ():
        others = [action for action in actions if action.session != session]
        # An initial row can take the place of the transaction that creates it.
        for rows in dict.fromkeys([scene.rows, "x", "y", "xy"]):
            yield Scene(rows, others)
    statements = [(index, action) for index, action in enumerate(actions) if action.kind in KINDS]
    for index, action in statements:
        if sessions.count(action.session) > 2:
            yield scene._replace(actions=[*actions[:index], *actions[index + 1 :]])
    for key in scene.rows:
        yield scene._replace(rows=scene.rows.replace(key, ""))
    for index, action in statements:
        if action.kind not in (READ, UPSERT):
            # A range read stands for a read of either row, and a write without an effect is a read too.
            reads = [action._replace(kind=READ, key=key) for key in "xy"]
            for plain in (*reads, action._replace(kind=UPSERT, value=action.value or "9")):
                yield scene._replace(actions=[*actions[:index], plain, *actions[index + 1 :]])
