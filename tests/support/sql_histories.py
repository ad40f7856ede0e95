"""Small histories of SQL clusters."""

from __future__ import annotations

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.isolation.of_runs import Isolation

READ, APPEND = "r", "append"
LEVELS = {"read committed": "read-committed", "repeatable read": "snapshot-isolation", "serializable": "serializable"}


def in_order(transactions, order):
    """Return the events of pairs of a replica and steps. `order` has the number of each for its call and its return."""
    events = []
    for position, number in enumerate(order):
        replica, steps = transactions[number]
        value = [[f, key, None if f == READ else value] for f, key, value in steps]
        event = {"type": "invoke", "process": number, "f": "transaction", "key": "", "value": value, "replica": replica}
        completion = {"type": "ok", "result": steps} if number in order[:position] else {}
        events.append({**event, **completion, "time": (position + 1) * 10**6})
    return events


def one_by_one(*transactions):
    return in_order(transactions, sorted(2 * list(range(len(transactions)))))


def lost_update(key):
    writers = [("n1", [[READ, key, None], [APPEND, key, value]]) for value in (1, 2)]
    return in_order([*writers, ("n1", [[READ, key, [1, 2]]])], [0, 1, 0, 1, 2, 2])


def with_standby_anomaly(reader):
    """Return the read-only anomaly of snapshot isolation, whose two writers alone are serializable."""
    transactions = [
        ("n1", [[READ, "x@s", None], [APPEND, "y@s", 1]]),
        ("n1", [[APPEND, "x@s", 2]]),
        (reader, [[READ, "x@s", [2]], [READ, "y@s", None]]),
        ("n1", [[READ, "x@s", [2]], [READ, "y@s", [1]]]),
    ]
    return in_order(transactions, [0, 1, 1, 2, 2, 0, 3, 3])


def checked(history, standbys="none", levels=LEVELS, level=""):
    sql = {"default": "serializable", "levels": levels, "standbys": standbys}
    checker = Isolation()
    checker.options = Isolation.Options(level=level, sql=sql)
    return checker.check(history, CheckOptions())
