"""Converts the proof of an isolation anomaly into a `Finding`."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from typing import Any, Final

from rashomon.checking.checkers.isolation.cycles import CycleEdge
from rashomon.checking.checkers.isolation.level_checker import LevelChecker
from rashomon.checking.checkers.isolation.lost_writes import LostWrite
from rashomon.checking.checkers.isolation.models import NAME, RW, WW
from rashomon.checking.checkers.isolation.proofs import IsolationProof
from rashomon.checking.checkers.isolation.sentences import (
    TransactionNames,
    explain_contradiction,
    explain_proof,
    explain_witnesses,
    missed_write,
    proof_name,
    show_key,
)
from rashomon.checking.checkers.isolation.transactions import FAIL, INFO, NOWHERE, OK, TransactionHistory
from rashomon.checking.checkers.result import Finding, Omission
from rashomon.checking.checkers.text.describe import round_times, seen

OUTCOME_NAMES: Final = {OK: "ok", INFO: "info", FAIL: "fail"}
LOST_WRITE: Final = "lost write"


def finding_from_proof(
    checker: LevelChecker, proof: IsolationProof, losing_edges: Collection[int] = (WW, RW)
) -> Finding:
    """Return the finding that shows a proof: its anomaly, its explanation and its transactions. See `proof_name`."""
    history = checker.history
    names = TransactionNames(history)
    if proof.contradiction is not None:
        name: str = proof.contradiction.kind
        lines = explain_contradiction(history, proof.contradiction, names)
    else:
        name = proof_name(history, proof, losing_edges)
        lines = explain_proof(history, proof, name, names)
    sentence = "\n".join([*lines, *explain_witnesses(history, proof, names)])
    transactions = [*proof.transactions(history), *proof.other_writers]
    finding = make_finding(history, name, sentence, names, transactions, proof.cycle)
    missed = None if proof.is_example else missed_write(proof)
    omission = _omission(history, missed.edge.step, missed.edge.source) if missed else None
    return replace(finding, minimal=proof.is_minimal, omission=omission)


def _omission(history: TransactionHistory, write: int, reader: int) -> Omission:
    """Return the fact that the transaction `reader` has missed the step `write`."""
    writer = history.transaction_of(write)
    read, update = int(history.line[reader]), int(history.line[writer])
    return Omission(history.replica(reader), read, update, history.as_written(write)[2], history.replica(writer))


def finding_from_lost_write(checker: LevelChecker, lost: LostWrite) -> Finding:
    """Return a finding that shows the lost write, the read that missed it, and the write that the read saw instead."""
    history = checker.history
    names = TransactionNames(history)
    writer, reader = map(history.transaction_of, (lost.write, lost.read))
    f, key, value = history.as_written(lost.write)
    verb = "appended" if f == "append" else "wrote"
    lines = [
        "An acknowledged write was lost.",
        f"{names(writer)} {verb} {seen(value)} to {show_key(key)} and was acknowledged.",
    ]
    other = None if lost.other_write == NOWHERE else history.transaction_of(lost.other_write)
    other_value = "" if other is None else seen(history.as_written(lost.other_write)[2])
    if lost.pattern == "skipped append":
        assert other is not None
        lines.append(f"{names(other)} was called after that, and appended {other_value}.")
        lines.append(f"{names(reader)} read a list that contains {other_value} but not {seen(value)}.")
        if history.is_in_longest_list(lost.write):
            lines.append(f"Other reads found {seen(value)} only after {other_value} in the list.")
    else:
        result = seen(history.as_written(lost.read)[2])
        lines.append(f"{names(reader)}, a later transaction of the same process, read {result}.")
        if other is not None:
            older = f"That value is older: {names(other)} had written it"
            witness = None if lost.earlier_read == NOWHERE else history.transaction_of(lost.earlier_read)
            evidence = "" if witness is None else f", and {names(witness)} had read it,"
            lines.append(f"{older}{evidence} before the write of {seen(value)}.")
        lines.append(f"No read found {seen(value)} from then on.")
    sentence = "\n".join(lines)
    mentioned = list(names.numbers)
    finding = make_finding(history, LOST_WRITE, sentence, names, [*mentioned, *checker.other_writers(mentioned)])
    return replace(finding, omission=_omission(history, lost.write, reader))


def make_finding(
    history: TransactionHistory,
    anomaly: str,
    sentence: str,
    names: TransactionNames,
    transactions: Sequence[int],
    cycle: Iterable[CycleEdge] = (),
) -> Finding:
    """Return a finding that lists the transactions in order of invocation, under the names that its text uses."""
    for transaction in transactions:
        names(transaction)  # assigns a name if the text does not mention the transaction
    before: dict[int, list[str]] = {}
    for edge in cycle:
        before.setdefault(edge.source, []).append(f"T{names.numbers[edge.target]}")
    shown = [
        {
            **transaction_as_json(history, transaction),
            "name": f"T{names.numbers[transaction]}",
            "before": before.get(transaction, []),
        }
        for transaction in sorted(transactions, key=lambda transaction: int(history.called[transaction]))
    ]
    end = max((operation["return"] for operation in shown if operation["return"] is not None), default=None)
    return Finding(NAME, anomaly, sentence, None, shown, end)


def transaction_as_json(history: TransactionHistory, transaction: int) -> dict[str, Any]:
    """Convert a transaction to the format of `Finding.operations`."""
    returned = int(history.return_ns[transaction])
    return {
        "process": history.process_names[int(history.process[transaction])],
        "f": "txn",
        "key": "",
        "value": [_step_as_json(history, step) for step in history.steps_of(transaction)],
        "result": None,
        "type": OUTCOME_NAMES[int(history.outcome[transaction])],
        "replica": history.replica(transaction),
        "call": int(history.call_ns[transaction]),
        "return": None if returned < 0 else returned,
        "index": int(history.line[transaction]),
        "place": round_times(history.location(transaction)),
    }


def _step_as_json(history: TransactionHistory, step: int) -> list[Any]:
    """Return a step with the store's version number, if it has one: the order of writes may depend on it."""
    version = history.step_version.get(step)
    return history.as_written(step) if version is None else [*history.as_written(step), version]
