"""The trace of a simulated run: every message and every step of each replica, in order.

Only the last 500,000 steps (`MAX_STEPS`) of a run are kept. `trace.jsonl` has one step per line::

    {"time": 12000000, "what": "send", "replica": "n1", "peer": "n2", "key": "n1->n2 accept 3",
     "message": {"type": "accept", ...}}

`time` is in nanoseconds on the history's clock, and is negative during the cluster's setup. `what` is the kind of step:

- `send`, `lost`: a message from `replica` to `peer` is sent or lost. `deliver`: a message from `peer` arrives at
  `replica`. For client requests and responses, one of the two is `client`. `key` is the message's name (see
  `rashomon.harness.simulator.network`). If a packet fault affected the message, `fate` is `lost`, `late` or
  `duplicated`, and `late_ns` is the delay. `why` is the reason for a loss.
- `request`, `reply`: a client's `operation` reaches the replica, or the replica replies with `outcome`. `client` and
  `sequence` identify the request.
- `change`: the replica receives the membership change request `operation`.
- `timer`: the replica's timer `name` expires.
- `append`, `compact`, `sync`: `record` is appended to the journal, the journal is replaced, or the journal becomes
  durable.
- `log`: the replica logs the line `text`.
- `role`: the replica has a new `role`. Only the trace of a scenario has these steps.
- `state`: the protocol reports that its `subject` changes from the state `before` to the state `after`.
- `start`, `kill`, `die`: the replica's `incarnation` starts, is killed, or exits unexpectedly for the reason `why`.
- `pause`, `resume`, `clock`, `wipe`: a fault changes the replica's state.
- `broken`: the protocol's `invariant` is violated, as `text` describes.
"""

from __future__ import annotations

from collections import deque
from typing import Any

Step = dict[str, Any]

MAX_STEPS = 500_000  # a longer run keeps only its last steps


class Trace:
    """The steps of one run so far."""

    def __init__(self, max_steps: int = MAX_STEPS) -> None:
        self.steps: deque[Step] = deque(maxlen=max_steps)
        self._dropped_faults: list[Step] = []
        self._last_dropped: list[Step] = []
        """The steps that were dropped most recently, which all have the same time."""

    def add(self, time_ns: int, step_kind: str, replica: str, **more: Any) -> None:
        if len(self.steps) == self.steps.maxlen:
            self._drop(self.steps[0])
        self.steps.append({"time": time_ns, "what": step_kind, "replica": replica, **more})

    def dropped_faults(self) -> list[Step]:
        """Return the steps before `steps` that a scenario needs in order to repeat the run.

        These are kills, starts, and messages that were not delivered on time. Other steps with the same time are
        included, because a scenario names a message by its position among simultaneous messages.
        """
        return [*self._dropped_faults, *self._last_dropped]

    def _drop(self, step: Step) -> None:
        if self._last_dropped and self._last_dropped[0]["time"] != step["time"]:
            if any(map(_is_fault, self._last_dropped)):
                self._dropped_faults += self._last_dropped
            self._last_dropped = []
        self._last_dropped.append(step)


def _is_fault(step: Step) -> bool:
    return step["what"] in ("kill", "start") or step.get("fate", "on time") != "on time"
