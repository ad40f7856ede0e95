"""Keeps the history of a flow small: a statement is stored once, and its repetitions are `#` and a hash of its text."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable

from msgspec.structs import replace

from rashomon.checking.history.flow_trials import FlowTrial, TrialResult

_MARK = "#"


class StatementAbbreviator:
    """Remembers which statements the history already has."""

    def __init__(self) -> None:
        self._reference_by_statement = {"": ""}

    def abbreviate(self, result: TrialResult) -> TrialResult:
        """Return the result as the history stores it."""
        messages = []
        for message in result.messages:
            if message.statement in self._reference_by_statement:
                messages.append(replace(message, statement=self._reference_by_statement[message.statement]))
            else:
                self._reference_by_statement[message.statement] = _reference(message.statement)
                messages.append(message)
        return replace(result, messages=messages)


def with_whole_statements(trial: FlowTrial, trials: Iterable[FlowTrial]) -> FlowTrial:
    """Replace the references in a stored trial with the statements from all `trials` of the history."""
    statements = {message.statement for other in trials for message in other.result.messages}
    statement_by_reference = {_reference(statement): statement for statement in statements}
    messages = [
        replace(message, statement=statement_by_reference.get(message.statement, ""))
        if message.statement.startswith(_MARK)
        else message
        for message in trial.result.messages
    ]
    return trial._replace(result=replace(trial.result, messages=messages))


def _reference(statement: str) -> str:
    return _MARK + hashlib.sha256(statement.encode("utf-8", "replace")).hexdigest()[:12]
