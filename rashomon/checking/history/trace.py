"""The trace of a simulated run: every message and every step of each replica, in order.

Only the last 500,000 steps (`MAX_STEPS`) of a run are kept. `trace.jsonl` has one step per line::

    {"time": 12000000, "what": "send", "replica": "n1", "peer": "n2", "key": "n1->n2 accept 3",
     "message": {"type": "accept", ...}}

`time` is in nanoseconds on the history's clock, and is negative during the cluster's setup. `what` is the kind of step:

- `send`, `lost`: a message from `replica` to `peer` is sent or lost. `deliver`: a message from `peer` arrives at
  `replica`. For client requests and responses, one of the two is `client`. `key` is the message's name (see
  `rashomon.simulation.simulator.network`). If a packet fault affected the message, `fate` is `lost`, `late` or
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
- `dropped`: the first step of a trace of programs whose first `count` steps were not kept.

If the replicas are programs, `message` is the body of the message, and a `replica` or `peer` can be a service such as `lin-kv`.
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from rashomon.node.codec import decode, encode

Step = dict[str, Any]

MAX_STEPS = 500_000  # a longer run keeps only its last steps
MAX_MESSAGE_BYTES = 128 * 2**20  # the total size of the messages in the steps that a `CompactTrace` keeps
DROPPED = "dropped"

_encode_string = msgspec.json.Encoder().encode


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

    def add_message(
        self, time_ns: int, step_kind: str, replica: str, peer: str, key: str, text: bytes, more: Step | None
    ) -> None:
        """Add a `send` or `deliver` step for the encoded message `text`."""
        self.add(time_ns, step_kind, replica, peer=peer, key=key, message=decode(text), **(more or {}))

    def last_step(self) -> Step:
        """Return a mapping through which fields can be added to the last step, now or later."""
        return self.steps[-1]

    def shift(self, offset_ns: int) -> None:
        """Add an offset to the times of all steps so far."""
        for step in self.steps:
            step["time"] += offset_ns

    def all_steps(self) -> list[Step]:
        return list(self.steps)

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


_Entry = tuple[int, str, str, str, str, bytes, Step | None]
"""A step of a `CompactTrace`: its time, kind, replica, peer, key, encoded message, and other fields."""


class CompactTrace(Trace):
    """A trace that keeps messages encoded, so that it is cheap enough to record during a run in real time.

    Programs can send large messages, so the size of the messages is limited as well as the number of steps.
    """

    def __init__(self, max_steps: int = MAX_STEPS, max_bytes: int = MAX_MESSAGE_BYTES) -> None:
        super().__init__(0)
        self._entries: deque[_Entry] = deque()
        self._steps_left = max_steps - 1  # leaves room for the step `dropped`
        self._bytes_left = max_bytes
        self._dropped = 0

    def add(self, time_ns: int, step_kind: str, replica: str, **more: Any) -> None:
        self.add_message(time_ns, step_kind, replica, "", "", b"", more)

    def add_message(
        self, time_ns: int, step_kind: str, replica: str, peer: str, key: str, text: bytes, more: Step | None
    ) -> None:
        self._entries.append((time_ns, step_kind, replica, peer, key, text, more))
        self._steps_left -= 1
        self._bytes_left -= len(text)
        while self._steps_left < 0 or (self._bytes_left < 0 and len(self._entries) > 1):
            self._bytes_left += len(self._entries.popleft()[5])
            self._steps_left += 1
            self._dropped += 1

    def last_step(self) -> Step:
        more = self._entries[-1][6] or {}
        self._entries[-1] = (*self._entries[-1][:6], more)
        return more

    def shift(self, offset_ns: int) -> None:
        self._entries = deque((entry[0] + offset_ns, *entry[1:]) for entry in self._entries)

    def all_steps(self) -> list[Step]:
        return [json.loads(line.decode("utf-8", "replace")) for line in self._lines()]

    def save(self, path: Path) -> None:
        with path.open("wb") as file:
            file.writelines(self._lines())

    def _lines(self) -> Iterator[bytes]:
        if self._dropped:
            yield encode({"time": self._entries[0][0], "what": DROPPED, "replica": "", "count": self._dropped}) + b"\n"
        templates: dict[tuple[str, str, str], bytes] = {}
        for time_ns, step_kind, replica, peer, key, text, more in self._entries:
            if not text:
                yield encode({"time": time_ns, "what": step_kind, "replica": replica, **(more or {})}) + b"\n"
                continue
            template = templates.get((step_kind, replica, peer))
            if template is None:
                fields = encode({"what": step_kind, "replica": replica, "peer": peer})[1:-1].replace(b"%", b"%%")
                template = templates[step_kind, replica, peer] = b'{"time":%d,' + fields + b',"key":%b,"message":%b%b\n'
            line = template % (time_ns, _encode_string(key), text, b"," + encode(more)[1:] if more else b"}")
            yield line.replace(
                b"\r", b" "
            )  # a carriage return is white space in JSON, but would end the line for a reader


def _is_fault(step: Step) -> bool:
    return step["what"] in ("kill", "start") or step.get("fate", "on time") != "on time"
