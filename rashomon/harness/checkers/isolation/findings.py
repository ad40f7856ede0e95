"""Converts the proof of an isolation anomaly into a `Finding`."""

from __future__ import annotations

from typing import Any, Final

from rashomon.harness.checkers.describe import round_times
from rashomon.harness.checkers.isolation.judge import Judge
from rashomon.harness.checkers.isolation.proofs import Proof
from rashomon.harness.checkers.isolation.sentences import (
    Names,
    explain_contradiction,
    explain_proof,
    explain_witnesses,
    proof_name,
)
from rashomon.harness.checkers.isolation.transactions import FAIL, INFO, OK, Transactions
from rashomon.harness.checkers.result import Finding

NAME: Final = "isolation"
OUTCOME_NAMES: Final = {OK: "ok", INFO: "info", FAIL: "fail"}


def finding_from_proof(judge: Judge, proof: Proof) -> Finding:
    """Return the finding that shows a proof: its anomaly, its explanation and its transactions."""
    history = judge.history
    names = Names(history)
    if proof.contradiction is not None:
        name: str = proof.contradiction.kind
        sentence = explain_contradiction(history, proof.contradiction, names)
    else:
        name, sentence = proof_name(history, proof), explain_proof(history, proof, names)
    sentence += explain_witnesses(history, proof, names)
    transactions = [*proof.transactions(history), *proof.other_writers]
    for transaction in transactions:
        names(transaction)  # numbers those that the sentence does not mention
    before: dict[int, list[str]] = {}
    for link in proof.cycle:
        before.setdefault(link.source, []).append(f"T{names.numbers[link.target]}")
    shown = [
        {**transaction_as_json(history, one), "name": f"T{names.numbers[one]}", "before": before.get(one, [])}
        for one in sorted(transactions, key=lambda one: int(history.called[one]))
    ]
    end = max((one["return"] for one in shown if one["return"] is not None), default=None)
    return Finding(NAME, name, sentence, None, shown, end, proof.is_minimal)


def transaction_as_json(history: Transactions, transaction: int) -> dict[str, Any]:
    """Return a transaction as findings have operations."""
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
        "place": round_times(history.place(transaction)),
    }


def _step_as_json(history: Transactions, step: int) -> list[Any]:
    """Return a step with the store's version number, if it has one: the order of writes may depend on it."""
    version = history.step_version.get(step)
    return history.as_written(step) if version is None else [*history.as_written(step), version]
