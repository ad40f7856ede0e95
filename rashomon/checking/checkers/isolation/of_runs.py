"""The `isolation` checker for runs, which checks the isolation level and the durability of the run's transactions."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from operator import attrgetter
from pathlib import Path
from typing import Any, ClassVar

from msgspec import structs
from pydantic import Field, ValidationError, field_validator

from rashomon.checking.checkers.checker import Checker, CheckerTraits, CheckOptions, Limits, run_checker
from rashomon.checking.checkers.isolation.checker import STRONGEST, check_list
from rashomon.checking.checkers.isolation.durability import MissingWrite, find_first_miss, find_missing_writes
from rashomon.checking.checkers.isolation.models import MODEL_OF
from rashomon.checking.checkers.isolation.requirement import RequiredLevel
from rashomon.checking.checkers.isolation.sql_parts import sql_transactions
from rashomon.checking.checkers.isolation.sql_runs import Standbys, check_sql_run
from rashomon.checking.checkers.options import CheckerOptions
from rashomon.checking.checkers.result import CheckResult, Finding, Omission
from rashomon.checking.checkers.run.final_reads import describe_doubt
from rashomon.checking.checkers.run.liveness import silent_replicas
from rashomon.checking.checkers.run.lost_operations import (
    LostOperations,
    describe_lost_operations,
    lost_operation_statistics,
)
from rashomon.checking.checkers.text.describe import called, round_times, seen, who
from rashomon.checking.history.events import BadHistory, Event, read_history
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.operations import TRANSACTION, HistoryOperation, grouped, in_call_order
from rashomon.checking.history.validate import validate
from rashomon.checking.history.values import single_line
from rashomon.common.errors import BadInput
from rashomon.common.yaml_document import problem_error
from rashomon.node.registry import unknown_name

_NO_LEVEL_NAMED = "neither the campaign nor the system's option `isolation` specifies a known level"
_LOST = "the final reads show that acknowledged writes were lost"
_NOUNS = {"append": "append", "w": "write"}


class LevelOptions(CheckerOptions):
    level: str = Field(
        default="",
        description="The isolation level that the transactions must satisfy, such as `snapshot-isolation` or `serializable` "
        "(see `rashomon list models`). By default, this is the level that corresponds to the system's option `isolation`, "
        "or `read-committed` if there is none.",
    )

    @field_validator("level")
    @classmethod
    def _is_known(cls, level: str) -> str:
        if level and level not in MODEL_OF:
            raise problem_error(unknown_name("isolation level", level, MODEL_OF))
        return level


class SqlRequirement(CheckerOptions):
    default: str = Field(description="The SQL level of the transactions whose keys name none.")
    levels: dict[str, str] = Field(description="The required level for each SQL level, unless `level` is set.")
    standbys: Standbys = Field(description="Whether there are standbys, and whether their reads are checked.")


class IsolationOptions(LevelOptions):
    reason: str = Field(
        default="",
        max_length=400,
        description="A clause that explains in the output why this level is required. It is filled in automatically if the "
        "level comes from the system's option `isolation`.",
    )
    durability: bool = Field(
        default=True,
        description="Whether an acknowledged write that the final reads miss is a violation at every level. It is false for "
        "workloads that promise only an isolation level.",
    )
    sql: SqlRequirement | None = Field(
        default=None,
        description="What a cluster with an `sql` section promises at each level. It is filled in from the description.",
    )


class Isolation(Checker):
    """Checks that the transactions satisfy an isolation level, and that no acknowledged write was lost.

    Like Elle, the checker looks for cycles in the dependency graph of list-append or read-write register transactions.
    It reports the weakest levels that are violated. Anomalies that the required `level` permits, such as write skew
    under snapshot isolation, are listed as allowed and do not affect the verdict.
    """

    name = "isolation"
    question = "Do the transactions satisfy the required isolation level, and was an acknowledged write lost?"
    Options: ClassVar[type[LevelOptions]] = IsolationOptions
    traits = CheckerTraits(shown_by_final_reads=("lost write",), needs_one_of=(TRANSACTION,))

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        level = self.options.level
        durability = getattr(self.options, "durability", True)
        sql: SqlRequirement | None = getattr(self.options, "sql", None)

        def check_events(events: Sequence[Event], model: str) -> CheckResult:
            result = check_list(events, model, options.limits, is_run=True)
            findings, allowed = (
                [_in_history(finding, events, history) for finding in own] for own in (result.findings, result.allowed)
            )
            return replace(result, findings=findings, allowed=allowed)

        try:
            if sql is None:
                result = check_events(history, level or STRONGEST)
            else:
                transactions = sql_transactions(history, sql.default, sql.standbys != "none")
                first_fault_ns = min((fault.began for fault in find_injections(history)), default=math.inf)
                result = check_sql_run(
                    transactions, lambda name: level or sql.levels[name], sql.standbys, check_events, first_fault_ns
                )
            missing = find_missing_writes(history) if durability else []
        except (BadInput, BadHistory) as error:
            return self._unknown(str(error))
        result = _with_missing_writes(result, missing, history)
        reason = (self.options.reason or "the campaign specifies that level") if level else _NO_LEVEL_NAMED
        requirement = RequiredLevel.from_name(level).describe(reason, is_run=durability)
        if sql and not level:
            requirement = "required: the `levels` of the description" + (" and no lost write" if durability else "")
        return replace(
            result,
            sentence=f"{result.sentence}; {requirement}",
            statistics={**result.statistics, "demand": requirement},
        )


def check_stored_sql_run(path: Path, stored_options: Mapping[str, Any], model: str, limits: Limits) -> CheckResult:
    """Check the history of an SQL cluster as its run did. A `model` other than `STRONGEST` is required at every SQL level."""
    requested = {} if model == STRONGEST else {"level": model, "reason": "that level was requested"}
    checker = Isolation()
    try:
        checker.options = IsolationOptions.model_validate({**stored_options, **requested})
        history = read_history(path)
    except ValidationError as error:
        raise BadInput(
            f"{path.with_name('run.yaml')}: the options of `isolation` are invalid: restore the file"
        ) from error
    except BadHistory as error:
        raise BadInput(str(error)) from error
    if problems := validate(history):
        raise BadInput(f"{path}: the history is malformed: {problems[0]}")
    return run_checker(checker, history, CheckOptions(limits))


def with_lost_writes_of_run(result: CheckResult, path: Path) -> CheckResult:
    """Add the lost writes that a run's final reads reveal to the result of checking the run's history as a file.

    A lost write is a violation at every isolation level.
    """
    try:
        history = read_history(path)
        missing = find_missing_writes(history)
    except (BadHistory, KeyError, TypeError, ValueError):
        return result  # the file was edited, and no longer has the events of a run
    if not any(write.may_be_lost for write in missing):
        return result
    violations = [finding for finding in result.findings if finding not in result.allowed]
    return _with_missing_writes(replace(result, findings=violations), missing, history)


def _with_missing_writes(result: CheckResult, missing: Sequence[MissingWrite], history: Sequence[Event]) -> CheckResult:
    """Add the writes that the final reads found on no replica to a result. If there are any, the verdict is not `valid`."""
    lost = [write for write in missing if write.is_lost]
    if not lost:
        doubtful = next((write for write in missing if write.may_be_lost), None)
        if doubtful is None:
            return result
        if result.verdict != "valid":
            return replace(result, statistics={**result.statistics, "undecided_keys": [doubtful.key]})
        holders = [str(read.transaction.replica) for read in doubtful.reads if read not in doubtful.missed_by]
        sentence = describe_doubt(doubtful.key, doubtful.client_bug, holders)
        return replace(result, verdict="unknown", sentence=f"{sentence}; {result.sentence}")

    by_key = grouped(
        (structs.replace(write.transaction, f=_NOUNS[write.f], key=write.key) for write in lost), attrgetter("key")
    )
    losses = [LostOperations(key, len(writes), writes) for key, writes in by_key.items()]
    writers = {write.transaction.index for write in lost}

    def marked(finding: Finding) -> Finding:
        is_effect = finding.anomaly != "lost write" and finding.omission and finding.omission.update in writers
        return replace(finding, caused_by="lost write") if is_effect else finding

    return replace(
        result,
        verdict="violation",
        sentence=_LOST if result.verdict == "valid" else f"{_LOST}; {result.sentence}",
        findings=[_finding(lost[0], history), *map(marked, result.findings)],
        allowed=[other for other in result.allowed if writers.isdisjoint(shown["index"] for shown in other.operations)],
        statistics={**result.statistics, "gone": lost_operation_statistics(losses)},
        gone=describe_lost_operations(losses),
    )


def _finding(write: MissingWrite, history: Sequence[Event]) -> Finding:
    """Return the finding of a lost write: its transaction, and the last read of its key on each replica.

    If an earlier read shows the loss, the finding's operations end with that read, so that no later fault is suspected.
    """
    first_miss = find_first_miss(history, write)
    reads = [first_miss, *write.reads] if first_miss else write.reads
    transactions = [write.transaction, *(read.transaction for read in reads), *write.older_writers]
    names = {transaction: f"T{number}" for number, transaction in enumerate(transactions, 1)}

    def location(transaction: HistoryOperation) -> str:
        return f"{who(transaction)} at {called(transaction)}"

    def introduce(transaction: HistoryOperation) -> str:
        replica = f", on {transaction.replica}" if transaction.replica else ""
        return f"{names[transaction]} ({location(transaction)}{replica})"

    verb = "appended" if write.f == "append" else "wrote"
    lines = ["An acknowledged write was lost."]
    lines += [
        f"{introduce(writer)} wrote an older value to {single_line(write.key)}." for writer in write.older_writers
    ]
    lines.append(
        f"{introduce(write.transaction)} {verb} {seen(write.value)} to {single_line(write.key)} and was acknowledged."
    )
    lack = f", without {seen(write.value)}" if write.f == "append" else ""
    lines += [f"{introduce(read.transaction)} read {seen(read.result)}{lack}." for read in reads]
    silent = silent_replicas(history)
    where = f"none of the replicas that responded ({', '.join(silent)} did not respond)" if silent else "no replica"
    lines.append(f"The repeated final reads found the write on {where}.")
    sentence = "\n".join(lines)
    omission = replace(Omission.of(write.transaction, (first_miss or reads[-1]).transaction), value=write.value)
    if first_miss:
        transactions = transactions[:2]
        omission = replace(omission, final_read=reads[-1].transaction.index)
    shown = [
        {**transaction.as_json(), "name": names[transaction], "before": [], "place": round_times(location(transaction))}
        for transaction in in_call_order(transactions)
    ]
    end = max(operation["return"] for operation in shown)
    return Finding(Isolation.name, "lost write", sentence, None, shown, end, omission=omission)


def _in_history(finding: Finding, events: Sequence[Event], history: Sequence[Event]) -> Finding:
    """Return a finding about `events` with the transactions and their indexes as the run's history has them."""
    recorded = {}
    for operation in finding.operations:
        end = operation["index"] - 1
        recorded[operation["index"]] = operation | _as_recorded(history, events[end].get("position", end))
    if omission := finding.omission:
        read, update = recorded[omission.read], recorded[omission.update]
        omission = Omission(read["replica"], read["index"], update["index"], omission.value, update["replica"])
    return replace(finding, operations=list(recorded.values()), omission=omission)


def _as_recorded(history: Sequence[Event], end: int) -> dict[str, Any]:
    """Return the fields of a transaction as its history events recorded them. `end` is the position of its last event."""
    last = history[end]
    begin = next(
        position
        for position in range(end, -1, -1)
        if history[position]["type"] == "invoke" and history[position]["process"] == last["process"]
    )
    fields = {"f": last["f"], "value": last["value"], "result": last.get("result"), "replica": last.get("replica")}
    return {**fields, "index": begin, **({"error": last["error"]} if "error" in last else {})}
