"""Searches an SQL database for violations of its isolation levels, with several generated scenes at a time."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from itertools import groupby, pairwise
from random import Random
from typing import Any, cast

from rashomon.checking.history.scenes import NO_ORDER, SceneLine, SceneProof, SceneReport
from rashomon.common.text import counted, join_names
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.scenes.check import (
    ANY_SNAPSHOTS,
    SERIALIZABLE,
    SNAPSHOT_ISOLATION,
    SNAPSHOTS_OF_ROWS,
    Result,
    Rows,
    SceneObservation,
    SceneTransaction,
    execute,
    is_explained,
    with_writes,
)
from rashomon.harness.scenes.generation import (
    DELETE,
    IGNORED_INSERT,
    INITIAL_VALUES,
    KINDS,
    RANGE_READ,
    READ,
    UPSERT,
    Action,
    Scene,
    generate_scene,
)
from rashomon.harness.scenes.levels import checked_models
from rashomon.harness.scenes.player import TransactionFailed
from rashomon.harness.scenes.session import COMMIT, ROLLBACK
from rashomon.harness.scenes.stage import LOCK_TIMEOUT, PlayedScene, SceneStage, Venue
from rashomon.harness.scenes.statements import SceneTable
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.sql.client import call
from rashomon.systems.sql_products import promises_of
from rashomon.systems.sql_statements import after_creation

REPEATS = 20
_STAGES = 8
_SCENES_PER_BATCH = 25
_MAX_HELD_BACK = 3
_SHARE_BY_MODEL = {SERIALIZABLE: 3, SNAPSHOT_ISOLATION: 1}

_MAX_SECONDS = 20.0
_TRIAL_PLAYS = 3
_PLAYS_IF_RARE = 15
"""Across replicas, a violation depends on the timing of the replication."""

Play = Callable[[Scene], PlayedScene]

_TABLE = "rashomon_scene"
"""A script drops its table, so no table of the user may have this name."""
_DEFINITION = f"CREATE TABLE {_TABLE} (id VARCHAR(64) PRIMARY KEY, val TEXT);"
_BEGIN_BY_SCHEME = {
    "postgresql": "BEGIN ISOLATION LEVEL {};",
    "mysql": "SET SESSION TRANSACTION ISOLATION LEVEL {}; START TRANSACTION;",
}


def find_venue(cluster: RealCluster) -> Venue | None:
    """Return where scenes can be played. None unless the cluster's client is one that executes SQL."""
    system = cast(ExternalSystem, cluster.system)
    address_by_replica = {replica: cluster.address(replica) for replica in writing_replicas(cluster)}
    outcome = call(system.client(), next(iter(address_by_replica.values())), "sql_table", "")
    if outcome.type != "ok":
        return None
    venue = Venue(system, address_by_replica, SceneTable(*outcome.result))
    return venue._replace(
        has_lock_timeout=venue.table.scheme == "postgresql" and _query(venue, LOCK_TIMEOUT) is not None
    )


def _query(venue: Venue, statement: str) -> Any:
    """Return the result of a statement, or None if it fails."""
    with closing(SceneStage(venue, SERIALIZABLE)) as stage, suppress(OSError, TransactionFailed):
        return stage.query(statement)
    return None


def writing_replicas(cluster: RealCluster) -> Sequence[str]:
    replicas = cluster.serving_replicas
    return [replica for replica in replicas if (cluster.status(replica) or {}).get("leader") == replica] or replicas


def promised_levels(venue: Venue) -> dict[str, str]:
    """Return what the manual of the product promises at each level, for a database without a description."""

    def value_of(expression: str) -> str:
        rows = _query(venue, f"SELECT {expression}")
        return "" if not rows or rows[0][0] is None else str(rows[0][0])

    return promises_of(venue.table.scheme, value_of, has_several_writers=False)[1]


def search_levels(
    venue: Venue, required_by_level: Mapping[str, str], seconds: float, seed: int, must_end: Callable[[], bool] = bool
) -> Iterator[SceneReport]:
    """Share the time between the levels that must be serializable or snapshot isolation, the strongest first."""
    model_by_level = checked_models(required_by_level)
    deadline = time.monotonic() + seconds
    levels = sorted(model_by_level, key=lambda level: -_SHARE_BY_MODEL[model_by_level[level]])
    shares = [_SHARE_BY_MODEL[model_by_level[level]] for level in levels]
    for index, level in enumerate(levels):
        own_seconds = (deadline - time.monotonic()) * shares[index] / sum(shares[index:])
        yield SceneSearch(venue._replace(level=level), model_by_level[level], seed, must_end).run(own_seconds)


class SceneSearch:
    """The search at one level. After a finding, it continues without the kind of statement that the finding needs."""

    def __init__(self, venue: Venue, model: str, seed: int, must_end: Callable[[], bool] = bool) -> None:
        self.kinds = [kind for kind in KINDS if model == SERIALIZABLE or kind not in (DELETE, IGNORED_INSERT)]
        self._venue = venue
        self._model = model
        self._random = Random(f"{seed} {venue.level}")
        self._must_end = must_end
        self.report = SceneReport(venue.level, model)
        self._lock = threading.Lock()
        self._held_back: list[PlayedScene] = []

    def run(self, seconds: float) -> SceneReport:
        """Play scenes for a time. A finding that is being shrunk and repeated at its end is completed."""
        began = time.monotonic()
        with ExitStack() as stack:
            stages = [stack.enter_context(closing(SceneStage(self._venue, self._model))) for _ in range(_STAGES)]
            try:
                self._try_statements(stages[0])
                stages = [stages[0], *filter(SceneStage.connect, stages[1:])]
                while self.kinds and (violations := self._find_violations(stages, began + seconds)):
                    for found in filter(self._is_new, sorted(violations, key=_length)):
                        self._consider(stages[0], found)
                    if time.monotonic() > began + seconds or self._must_end():
                        break
            except (OSError, TransactionFailed) as error:
                self.report.error = str(error)
            if found_earlier := min(filter(self._is_new, self._held_back), key=_length, default=None):
                self._examine(stages[0], found_earlier)
        self.report.seconds = round(time.monotonic() - began, 3)
        return self.report

    def _try_statements(self, stage: SceneStage) -> None:
        """Leave out the kinds of statement that the database rejects."""
        stage.connect()  # before the other stages use up the connections
        scenes = [Scene("", [Action(0, kind, "x", "3"), Action(0, COMMIT)]) for kind in self.kinds]
        for played in stage.play(scenes):
            if (outcome := played.performance.outcomes[0]).type != "ok":
                self.report.unsupported[played.scene.kinds[0]] = outcome.error or ""
        self.kinds = [kind for kind in self.kinds if kind not in self.report.unsupported]

    def _find_violations(self, stages: list[SceneStage], deadline: float) -> list[PlayedScene]:
        """Play on all stages until one has a violation, or the time is up."""
        violations: list[PlayedScene] = []
        stop = threading.Event()

        def work(stage: SceneStage, random: Random) -> None:
            try:
                while not stop.is_set():
                    scenes = [generate_scene(random, self.kinds) for _ in range(_SCENES_PER_BATCH)]
                    played = list(stage.play(scenes, deadline))
                    with self._lock:
                        self.report.scenes += len(played)
                        self.report.conclusive += sum(map(_has_two_commits, played))
                        violations.extend(scene for scene in played if not scene.is_valid)
                    if violations or time.monotonic() > deadline or self._must_end():
                        return
            finally:
                stop.set()

        with ThreadPoolExecutor(len(stages)) as pool:
            futures = [pool.submit(work, stage, Random(self._random.random())) for stage in stages]
            try:
                errors = [error for future in futures if (error := future.exception())]
            finally:
                stop.set()  # after Ctrl-C
        if errors and not violations:
            raise errors[0]
        return violations

    def _consider(self, stage: SceneStage, found: PlayedScene) -> None:
        """Examine a violation, unless a later scene may show its bug more reliably."""
        self._held_back.append(found)  # the violation stands, even if the database fails now
        if len(list(filter(self._is_new, self._held_back))) > _MAX_HELD_BACK or is_steady(found.scene, stage.replay):
            self._examine(stage, self._held_back.pop())

    def _examine(self, stage: SceneStage, found: PlayedScene) -> None:
        """Shrink a violation, report it unless its kind is known, and leave that kind out from now on."""
        shrunk = found
        with suppress(OSError, TransactionFailed):
            shrunk = shrink(found, stage.replay, self._must_end)
        kind = needed_kinds(shrunk.scene)[0]
        if all(proof.needs[0] != kind for proof in self.report.proofs):
            self._add_proof(stage, shrunk)
        # If a kind that is left out has replaced a statement, that statement shows the same bug.
        self.kinds.remove(kind if kind in self.kinds else found.scene.kinds[0])

    def _is_new(self, found: PlayedScene) -> bool:
        return {*found.scene.kinds} <= {*self.kinds}

    def _add_proof(self, stage: SceneStage, found: PlayedScene) -> None:
        repeats: list[PlayedScene] = []
        with suppress(OSError, TransactionFailed):
            while len(repeats) < REPEATS and not self._must_end():
                repeats.append(stage.replay(found.scene))
        recurrences = [played for played in repeats if not played.is_valid]
        proof = build_proof([found, *recurrences][-1], self._venue, self._model, len(recurrences), len(repeats))
        self.report.proofs.append(proof)


def _length(found: PlayedScene) -> int:
    return len(found.scene.actions)


def _has_two_commits(played: PlayedScene) -> bool:
    return sum(transaction.is_certain for transaction in played.observation.transactions) > 1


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


def needed_kinds(scene: Scene) -> list[str]:
    return [kind for kind in scene.kinds if kind not in (READ, UPSERT)] or scene.kinds


def build_proof(played: PlayedScene, venue: Venue, model: str, recurrences: int, repeats: int) -> SceneProof:
    scene = played.scene
    observation = played.observation
    table = SceneTable(venue.table.scheme, _TABLE, ("id", "val"))
    order = list(dict.fromkeys(action.session for action in scene.actions))
    names = {session: f"T{column}" for column, session in enumerate(order, 1)}
    has_replicas = len(venue.address_by_replica) > 1
    sessions = [f"{name} on {venue.replica_of(session)}" if has_replicas else name for session, name in names.items()]
    setup = [_DEFINITION, *_preparations(venue, table), *([f"{table.insert(scene.rows)};"] if scene.rows else [])]
    lines = list(_lines(played, table, order, venue.level))
    initial_rows = {key: INITIAL_VALUES[key] for key in scene.rows}
    final_rows = _show_rows(observation.final_rows)
    reasons = [f"The table then had {final_rows}. No order of the transactions explains the results."]
    reasons += _contradictions([], initial_rows, observation.transactions, observation.final_rows, names)
    anomaly = _anomaly_of(observation)
    if model == SNAPSHOT_ISOLATION:
        exception = ", unless two concurrent transactions write the same row" if anomaly == "lost update" else ""
        reasons.append(f"Reads from earlier snapshots do not explain the results either{exception}.")
    script = [
        f"-- Open {counted(len(sessions), 'console')}, and paste each block into the console that it names.",
        "-- Continue with the next block if a statement waits. The comments show the results that were observed.",
        *(f"-- {reason}" for reason in reasons),
        f"\n-- {sessions[0]}",
        *setup,
    ]
    for column, block in groupby(lines, lambda line: line.column):
        script.append(f"\n-- {sessions[column]}")
        script += [f"{line.statement}  -- {line.result}" if line.result else line.statement for line in block]
    script += [f"\n-- {sessions[0]}", f"{table.select()};  -- {final_rows}", f"DROP TABLE {_TABLE};\n"]
    needs = needed_kinds(scene)
    return SceneProof(
        venue.level, anomaly, needs, setup, sessions, lines, reasons, recurrences, repeats, "\n".join(script)
    )


def _preparations(venue: Venue, table: SceneTable) -> Iterator[str]:
    """Yield the lines for the description's own statements."""
    if section := venue.system.description.sql:
        yield from (f"{statement.rstrip('; ')};" for statement in after_creation(section.after_create, [table.name]))
        for entry in section.sessions:
            statements = entry if isinstance(entry, str) else "; ".join(entry)
            yield f"-- {'Some' if section.sessions[1:] else 'All'} sessions first run: {' '.join(statements.split())}"


def _anomaly_of(observation: SceneObservation) -> str:
    if is_explained(observation, SNAPSHOTS_OF_ROWS):
        return "write skew"
    return "lost update" if is_explained(observation, ANY_SNAPSHOTS) else NO_ORDER


def _lines(played: PlayedScene, table: SceneTable, order: Sequence[int], level: str) -> Iterator[SceneLine]:
    performance = played.performance
    results = {
        transaction.actions[0].session: iter(transaction.results) for transaction in played.observation.transactions
    }
    turns = played.scene.turns(played.is_exact)
    sent = [(turn, action) for turn in performance.sent for action in turns[turn]]
    for index, (turn, action) in enumerate(sent):
        column = order.index(action.session)
        own = [position for position, (_, other) in enumerate(sent) if other.session == action.session]
        if index == own[0]:
            yield SceneLine(column, _BEGIN_BY_SCHEME[table.scheme].format(level.upper()), "")
        outcome = performance.outcomes[action.session]
        remarks = ["waits"] if turn in performance.waited else []
        if (result := next(results.get(action.session, iter(())), None)) is not None:
            remarks.append(_show(result))
        has_failed = index == own[-1] and outcome.type != "ok" and action.kind != ROLLBACK
        if has_failed:
            remarks.append(f"{'fails' if outcome.type == 'fail' else 'unknown outcome'}: {outcome.error}")
        statement = table.statement(action) if action.kind in KINDS else action.kind.upper()
        yield SceneLine(column, f"{statement};", " ".join(", then ".join(remarks).split()))
        if has_failed and action.kind in KINDS:
            yield SceneLine(column, "ROLLBACK;", "")


def _contradictions(
    before: Sequence[str], rows: Rows, remaining: Sequence[SceneTransaction], final_rows: Rows, names: dict[int, str]
) -> Iterator[str]:
    """Yield the first wrong result of each serial order that begins with the transactions `before`."""
    if rows != final_rows and not any(transaction.is_certain for transaction in remaining):
        yield f"After {', '.join(before) or 'no commit'}, the table would have {_show_rows(rows)}."
    for transaction in remaining:
        name = names[transaction.actions[0].session]
        results, written = execute(rows, transaction.actions)
        for action, expected, observed in zip(transaction.actions, results, transaction.results, strict=False):
            if expected != observed:
                position = f"right after {', '.join(before)}" if before else "first"
                statement = action.kind if action.kind == RANGE_READ else f"{action.kind} of {action.key}"
                yield f"If {name} ran {position}, its {statement} would give {_show(expected)} instead of {_show(observed)}."
                break
        else:
            others = [other for other in remaining if other is not transaction]
            yield from _contradictions([*before, name], with_writes(rows, written), others, final_rows, names)


def _show(result: Result) -> str:
    if isinstance(result, int):
        return f"{counted(result, 'row')} affected"
    return join_names([f"'{value}'" for value in result]) if result else "no rows"


def _show_rows(rows: Rows) -> str:
    return join_names([f"{key} = '{value}'" for key, value in sorted(rows.items())]) if rows else "no rows"
