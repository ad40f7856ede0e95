"""The replicated service as the judge executes it, without any code of the replicas' client table.

The judge keeps a copy of the state machine that executes the decided requests in order, each once. This copy never restarts,
and never reads a snapshot. A mistake of the machine itself would be in all copies, so its results are judged by the `Model` of
the workload, which shares no code with it.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Iterable
from typing import Any

from rashomon.harness.checkers.models import MODELS
from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.checkers.models.user_model import guard_model
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.codec import copy
from rashomon.node.machine import Machine, Operation

MAX_STATES = 50  # of one key, if its model leaves choices open; with more of them the key is judged no longer


def model_of(workload: str) -> Model | None:
    """Return the model of a workload; None if it names none."""
    name = getattr(WORKLOADS[workload], "model", None)
    return guard_model(MODELS[name]()) if name else None


class LastRequests(dict[str, list[Any]]):
    """The last executed request of each client, as snapshots have it: `{client: [sequence, result]}`."""

    def has_executed(self, client: str, sequence: int) -> bool:
        """Whether this request of the client, or a later one, was executed."""
        last = self.get(client)
        return last is not None and last[0] >= sequence

    def digest(self) -> int:
        """The checksum that replicas report of such a table."""
        return zlib.crc32(json.dumps(self, sort_keys=True).encode())


class ModelJudge:
    """Follows a model through the operations that a state machine executes, and judges the results."""

    def __init__(self, model: Model) -> None:
        self._model = model
        self._states: dict[str, list[State]] = {}
        """By part of the model's state: the states that are possible now. None are left if the part isn't judged any more."""

    def problem(self, operation: Operation, result: Any, *, changes_state: bool = True) -> str | None:
        """Say why the service can't return this result now; None if it can. Then the state is that after the operation."""
        done = HistoryOperation(
            "", operation["f"], operation["key"], operation["value"], result, "ok", 0, 0, None, 0, 0, 0
        )
        try:
            part = self._model.partition(done)
            before = self._states.get(part)
            if before is None:
                before = self._states[part] = [self._model.initial()]
            steps = [self._model.step(state, done) for state in before]
            if len(steps) == 1 and not isinstance(steps[0], str) and len(steps[0]) == 1:  # mostly, so this is fast
                after = list(steps[0])
            else:
                after = list(dict.fromkeys(state for step in steps if not isinstance(step, str) for state in step))
            is_impossible = bool(before) and not after and self._model.problem(done) is None
        except Exception:  # of somebody's own model: the checker `linearizable` reports it
            return None
        if changes_state or not after:
            self._states[part] = after if len(after) <= MAX_STATES else []
        return next(step for step in steps if isinstance(step, str)) if is_impossible else None


def first_difference(one: Machine, other: Machine, operations: Iterable[Operation]) -> Operation | None:
    """Return the first of these operations that two machines would execute differently now; None if there is none."""
    return next((each for each in operations if copy(one.execute(each)) != copy(other.execute(each))), None)
