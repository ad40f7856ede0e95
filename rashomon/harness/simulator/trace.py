"""The trace of a simulated run: every message and every step of a replica, in order.

One step a line in `trace.jsonl`::

    {"time": 12000000, "what": "send", "replica": "n1", "peer": "n2", "key": "n1->n2 accept 3",
     "message": {"type": "accept", ...}}

`time` is nanoseconds on the clock of the history, below 0 while the cluster is set up. `what` is one of

    send, lost, deliver      a message from `replica` to `peer` (deliver: to `replica` from `peer`). For requests and answers
                             one of the two is `client`. `key` names the message: see
                             `rashomon.harness.simulator.network`.
                             `fate`: `lost`, `late` or `duplicated`, where packet faults had an effect; `late_ns`: how late;
                             `why`: the reason of a loss
    request, reply           an operation of a client reaches the replica, and its answer; `client`, `sequence`
    change                   the replica is asked that another one joins or leaves: `operation`
    timer                    a timer of the replica expires: `name`
    append, compact, sync    `record` is appended to the journal; the journal is replaced; it is durable
    log                      a line in the replica's log: `text`
    start, kill, die         `incarnation`; `die`: the replica exits on its own, `why`
    pause, resume, clock, disk, wipe
    broken                   an invariant of the protocol is violated: `invariant`, `text`
"""

from __future__ import annotations

from collections import deque
from typing import Any

Step = dict[str, Any]

MAX_STEPS = 500_000  # of a longer run, the last ones are kept


class Trace:
    """The steps of one run so far."""

    def __init__(self, max_steps: int = MAX_STEPS) -> None:
        self.steps: deque[Step] = deque(maxlen=max_steps)

    def add(self, time_ns: int, what: str, replica: str, **more: Any) -> None:
        self.steps.append({"time": time_ns, "what": what, "replica": replica, **more})
