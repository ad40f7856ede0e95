"""The reference execution of the replicated service, which shares no code with the replicas' client table.

The invariants keep their own state machine, which executes each committed request once, in log order. It never restarts
and never reads a snapshot. A bug in the state machine class itself would affect this instance too. Its results are
therefore checked against the workload's `Model`, which is a separate implementation.
"""

from __future__ import annotations

import json
import zlib
from typing import Any

from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.checkers.models.user_model import guard_model
from rashomon.checking.history.operations import HistoryOperation
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.machine import Operation

MAX_STATES = 50  # possible states of one key in a nondeterministic model; above this, the key is not checked


def model_of(workload: str) -> Model | None:
    """Return the model of a workload, or None if the workload has no model."""
    name = getattr(WORKLOADS[workload], "model", None)
    return guard_model(MODELS[name]()) if name else None


class LastRequests(dict[str, list[Any]]):
    """The last executed request of each client, in the format that snapshots use: `{client: [sequence, result]}`."""

    def has_executed(self, client: str, sequence: int) -> bool:
        """Whether this request of the client, or a later one, was executed."""
        last = self.get(client)
        return last is not None and last[0] >= sequence

    def digest(self) -> int:
        """Return the checksum of this table, computed the same way as the checksum that replicas report."""
        return zlib.crc32(json.dumps(self, sort_keys=True).encode())


class ModelVerifier:
    """Steps a model through the operations that a state machine executes, and checks each result against the model."""

    def __init__(self, model: Model) -> None:
        self._model = model
        self._states: dict[str, list[State]] = {}
        """The states that each partition of the model may be in now. The list is empty for a partition that is no
        longer checked.
        """

    def problem(self, operation: Operation, result: Any, *, changes_state: bool = True) -> str | None:
        """Return the reason why the model does not allow this result now, or None if it does.

        If `changes_state` is true, the model advances to the state after the operation.
        """
        done = HistoryOperation(
            "", operation["f"], operation["key"], operation["value"], result, "ok", 0, 0, None, 0, 0, 0
        )
        try:
            part = self._model.partition(done)
            before = self._states.get(part)
            if before is None:
                before = self._states[part] = [self._model.initial()]
            steps = [self._model.step(state, done) for state in before]
            # A fast path for the usual case.
            if len(steps) == 1 and not isinstance(steps[0], str) and len(steps[0]) == 1:
                after = list(steps[0])
            else:
                after = list(dict.fromkeys(state for step in steps if not isinstance(step, str) for state in step))
            is_impossible = bool(before) and not after and self._model.problem(done) is None
        except Exception:  # a bug in a user's model, which the checker `linearizable` reports
            return None
        if changes_state or not after:
            self._states[part] = after if len(after) <= MAX_STATES else []
        return next(step for step in steps if isinstance(step, str)) if is_impossible else None
