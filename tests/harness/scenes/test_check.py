"""The check of scenes, compared with one that lets SQLite execute every timeline of begins and commits."""

from __future__ import annotations

import sqlite3
from collections import Counter
from contextlib import closing
from functools import cache
from itertools import permutations
from random import Random

import pytest

from rashomon.harness.scenes.check import (
    SERIALIZABLE,
    SNAPSHOT_ISOLATION,
    SceneObservation,
    SceneTransaction,
    is_explained,
)
from rashomon.harness.scenes.generation import INITIAL_VALUES, KINDS, RANGE_READ, READS, UPSERT, Action, generate_scene
from rashomon.harness.scenes.search import _anomaly_of
from rashomon.harness.scenes.statements import SceneTable, row_key

TABLE = SceneTable("postgresql", "scene", ["id", "val"])


@cache
def in_sqlite(rows, actions):
    """Return the results of a transaction, and the new value of each row that it has changed."""
    with closing(sqlite3.connect(":memory:")) as database:
        database.execute("CREATE TABLE scene (id TEXT PRIMARY KEY, val TEXT)")
        database.executemany("INSERT INTO scene VALUES (?, ?)", rows)
        results = []
        keys = set()
        for action in actions:
            cursor = database.execute(TABLE.statement(action).removesuffix(" FOR UPDATE"))
            keys |= {action.key} if cursor.rowcount > 0 else set()
            count = None if action.kind == UPSERT else cursor.rowcount
            results.append([value for (value,) in cursor] if action.kind in READS else count)
        after = dict(database.execute("SELECT * FROM scene"))
        return results, {key: after.get(key) for key in keys}


def test_ranges_have_both_rows_in_a_collation_with_y_before_x():
    def compare(*texts):
        left, right = (text.replace("y", "i") for text in texts)
        return (left > right) - (left < right)

    with closing(sqlite3.connect(":memory:")) as database:
        database.create_collation("lithuanian", compare)
        database.execute("CREATE TABLE scene (id TEXT COLLATE lithuanian PRIMARY KEY, val TEXT)")
        database.execute(TABLE.insert([row_key(prefix, key) for prefix in ("s1", "s2") for key in "xy"]))
        assert database.execute(TABLE.statement(Action(0, RANGE_READ, "x"), "s1")).fetchall() == [("1",), ("2",)]
        assert len(database.execute(TABLE.select("s1", "s2")).fetchall()) == 4


def follow(timeline, transactions):
    """Each transaction appears twice in a timeline. Return the results, the final rows, and whether writers overlapped."""
    rows, results, writes, missed = {}, {}, {}, {}
    has_conflict = False
    for number in timeline:
        if number not in results:
            results[number], writes[number] = in_sqlite(
                tuple(sorted(rows.items())), tuple(transactions[number].actions)
            )
            missed[number] = set()
            continue
        has_conflict |= bool(missed[number] & writes[number].keys())
        for keys in missed.values():
            keys.update(writes[number])
        rows = {key: value for key, value in (rows | writes[number]).items() if value}
    return results, rows, has_conflict


@cache
def timelines(count, model):
    if model == SERIALIZABLE:
        return [[number for number in order for _ in range(2)] for order in permutations(range(count))]
    return set(permutations(2 * list(range(count))))


def with_setup(keys, transactions):
    inserts = [Action(-1, "ignored insert", key, INITIAL_VALUES[key]) for key in keys]
    return [SceneTransaction(inserts, [1] * len(keys)), *transactions] if keys else transactions


def is_possible(observation, model):
    everything = with_setup(observation.initial_keys, observation.transactions)
    for transactions in (everything, [transaction for transaction in everything if transaction.is_certain]):
        for timeline in timelines(len(transactions), model):
            results, rows, has_conflict = follow(timeline, transactions)
            same = all(not own.is_certain or results[number] == own.results for number, own in enumerate(transactions))
            if same and rows == observation.final_rows and not has_conflict:
                return True
    return False


def generate_observation(random, max_transactions):
    """Return what a database without conflict detection would show, in some cases with an unknown outcome or a wrong row."""
    scene = generate_scene(random, KINDS)
    sessions = sorted({action.session for action in scene.actions})[: max_transactions - bool(scene.rows)]
    own_actions = [[action for action in scene.actions if action.session == session][:-1] for session in sessions]
    planned = with_setup(scene.rows, [SceneTransaction(actions, []) for actions in own_actions])
    first = len(planned) - len(sessions)
    timeline = [0, 0][: 2 * first] + random.sample(2 * list(range(first, len(planned))), 2 * len(sessions))
    is_unknown = random.random() < 0.3
    if is_unknown and random.random() < 0.5:
        timeline = [number for number in timeline if number != first]
    results, rows, _ = follow(timeline, planned)
    transactions = [
        SceneTransaction(actions, results.get(number, [])) for number, actions in enumerate(own_actions, first)
    ]
    if is_unknown:
        transactions[0] = SceneTransaction(own_actions[0], [], is_certain=False)
    return SceneObservation(scene.rows, transactions, rows | {"x": "1"} if random.random() < 0.1 else rows)


@pytest.mark.slow
@pytest.mark.parametrize("model", [SERIALIZABLE, SNAPSHOT_ISOLATION])
@pytest.mark.parametrize(
    ("seeds", "max_transactions"), [(100, 3), pytest.param(600, 4, marks=pytest.mark.long)], ids=["few", "many"]
)
def test_the_check_agrees_with_sqlite(model, seeds, max_transactions):
    verdicts = Counter()
    for seed in range(seeds):
        observation = generate_observation(Random(seed), max_transactions)
        verdict = is_explained(observation, model)
        assert verdict == is_possible(observation, model), f"seed {seed}"
        verdicts[verdict] += 1
    assert min(verdicts[True], verdicts[False]) >= seeds / 10


def test_a_stale_final_read_is_told_from_a_wrong_one():
    upsert = SceneTransaction([Action(0, UPSERT, "x", "3")], [None])
    assert not is_explained(SceneObservation("x", [upsert], {"x": "1"}), SERIALIZABLE)
    assert is_explained(SceneObservation("x", [upsert], {"x": "1"}), SERIALIZABLE, may_end_early=True)
    assert not is_explained(SceneObservation("x", [upsert], {"x": "31"}), SERIALIZABLE, may_end_early=True)


@pytest.mark.parametrize(
    ("first", "result", "other", "final_value", "anomaly"),
    [
        ("ignored insert", 0, "delete", "5", "write skew"),
        ("read", ["1"], "update", "145", "lost update"),
        ("read", ["1"], "update", "15", "lost update"),
        ("read", ["9"], "update", "145", "no order"),
    ],
)
def test_an_anomaly_is_named_after_the_strongest_model_that_allows_it(first, result, other, final_value, anomaly):
    late = SceneTransaction([Action(0, first, "x", "3"), Action(0, UPSERT, "x", "5")], [result, None])
    early = SceneTransaction([Action(1, other, "x", "4")], [1])
    observation = SceneObservation("x", [late, early], {"x": final_value})
    assert not is_explained(observation, SERIALIZABLE)
    assert _anomaly_of(observation) == anomaly
