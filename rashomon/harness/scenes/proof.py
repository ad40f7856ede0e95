"""Turns a played scene into its proof: the statements with their results, an explanation, and a script."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby

from rashomon.harness.history.scenes import NO_ORDER, SceneLine, SceneProof
from rashomon.harness.scenes.check import (
    ANY_SNAPSHOTS,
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
from rashomon.harness.scenes.generation import INITIAL_VALUES, KINDS, RANGE_READ, READ, UPSERT, Scene
from rashomon.harness.scenes.session import ROLLBACK
from rashomon.harness.scenes.stage import PlayedScene, Venue
from rashomon.harness.scenes.statements import SceneTable
from rashomon.harness.text import counted, join_names
from rashomon.systems.sql_statements import after_creation

_TABLE = "rashomon_scene"
"""A script drops its table, so no table of the user may have this name."""
_DEFINITION = f"CREATE TABLE {_TABLE} (id VARCHAR(64) PRIMARY KEY, val TEXT);"
_BEGIN_BY_SCHEME = {
    "postgresql": "BEGIN ISOLATION LEVEL {};",
    "mysql": "SET SESSION TRANSACTION ISOLATION LEVEL {}; START TRANSACTION;",
}


def needed_kinds(scene: Scene) -> list[str]:
    return [kind for kind in scene.kinds if kind not in (READ, UPSERT)] or scene.kinds


def build_proof(played: PlayedScene, venue: Venue, model: str, recurrences: int, repeats: int) -> SceneProof:
    scene, observation = played.scene, played.observation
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
