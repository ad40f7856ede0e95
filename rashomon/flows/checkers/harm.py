"""Rates the damage of a trial. The rating orders findings and proofs, and never changes a verdict, so it may use names."""

from __future__ import annotations

import re
from collections.abc import Sequence
from enum import IntEnum

from rashomon.checking.history.flow_trials import FlowTrial
from rashomon.flows.checkers.fields import EQUALITIES, FieldPath
from rashomon.flows.checkers.harmless import unqualified
from rashomon.flows.checkers.serial import Deviation, SerialModel

_LOG_TABLE = re.compile(
    r"(?i)(?<!cata)(?<!b)logs?$|history|audit|events?$|activit|timeline|comments?$|notification|^journals?(_details)?$"
)
_RETRY_COLUMN = re.compile(r"attempt|retr(y|ies)|(^|_)tries|error|exception", re.IGNORECASE)
_CLAIM_COLUMN = re.compile(r"^(claim|lock|lease|batch|worker)(e?d_?by|_?(id|token|name))?$", re.IGNORECASE)


class Harm(IntEnum):
    """How bad a deviation probably is. The worst has the lowest value."""

    WRONG_DATA = 0
    """Data that other requests read is wrong or missing, or is repeated although a serial order refuses that."""
    REPEATED_DATA = 1
    UNREAD_DATA = 2
    """Only a log is wrong, or a table that no other request reads."""
    WRONG_RESPONSE = 3
    TRIVIAL = 4
    """A log or an unread table has a repeated row, or the wrong fields look like the bookkeeping of a queue."""


def harm_of(model: SerialModel, deviation: Deviation) -> Harm:
    if is_queue_bookkeeping(deviation.trial, deviation.fields):
        return Harm.TRIVIAL
    return min((harm_of_field(model, deviation, path) for path in deviation.fields), default=Harm.WRONG_RESPONSE)


def harm_of_field(model: SerialModel, deviation: Deviation, path: FieldPath) -> Harm:
    plan = model.plan
    if path[0] not in plan.databases:
        return Harm.WRONG_DATA
    observer, table, *part = path
    seen, usual = (
        len(trial.result.state[observer].body.get(table, {}).get("inserted", ()))
        for trial in (deviation.trial, deviation.closest)
    )
    is_repeated = part[:1] == ["inserted"] and seen > usual > 0
    is_usual = set(model.kinds.of(deviation.trial)) == set(model.kinds.of(deviation.closest))
    is_read = unqualified(table) not in plan.unread_tables
    if (is_usual and not is_read) or _LOG_TABLE.search(table):
        return Harm.TRIVIAL if is_repeated else Harm.UNREAD_DATA
    has_bypassed_check = is_read and not is_usual
    return Harm.REPEATED_DATA if is_repeated and not has_bypassed_check else Harm.WRONG_DATA


def is_queue_bookkeeping(trial: FlowTrial, fields: Sequence[FieldPath]) -> bool:
    """Return whether the fields are named like a job's retries after a fault, or like a worker's claim of several jobs."""
    if not fields:
        return False
    if (fault := trial.schedule.fault) is not None:
        hits_worker = fault.is_background or trial.schedule.hold is None
        return hits_worker and all(any(map(_RETRY_COLUMN.search, _columns_of(path))) for path in fields)
    return all(path[-1] in EQUALITIES and _CLAIM_COLUMN.search(path[-2]) for path in fields)


def _columns_of(path: FieldPath) -> FieldPath:
    """Return the part of a path that lies within a row, or else its last name."""
    return path[path.index("*") + 1 :] if "*" in path else path[-1:]
